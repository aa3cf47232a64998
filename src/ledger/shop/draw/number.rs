//! A buyer's number in a draw. The rule is public, and other programs compute it: never change it.

use ring::{digest, hmac};

use crate::{ItemRef, UnixMs};

/// Numbers have 52 bits, so they are exact in JavaScript.
const NUMBER_BITS: u32 = 52;
/// Every number is below this. A mark of this value admits every buyer.
pub const NUMBER_RANGE: u64 = 1 << NUMBER_BITS;

/// The secret of one item's draw. It reveals nothing about the cluster's secret.
pub struct DrawKey(hmac::Tag);

impl DrawKey {
    /// Derives an item's key. The time of creation counts because a recovered cluster may reuse
    /// an item's number.
    pub(super) fn derive(secret: &[u8; 16], item: ItemRef, created_at: UnixMs) -> DrawKey {
        let mut mac = keyed(secret);
        mac.update(b"draw");
        for part in [item.home.0.into(), item.item.0, created_at.0] {
            mac.update(&u64::to_be_bytes(part));
        }
        DrawKey(mac.sign())
    }

    pub fn to_hex(&self) -> String {
        hex(self.0.as_ref())
    }

    /// Returns the hash that binds the operator to the key without revealing it.
    pub fn commitment(&self) -> String {
        format!("sha256:{}", hex(digest::digest(&digest::SHA256, self.0.as_ref()).as_ref()))
    }

    pub(super) fn numbering(&self, value: &str) -> Numbering {
        Numbering::new(self.0.as_ref(), value)
    }
}

/// Computes the first 52 bits of HMAC-SHA-256(key, value ‖ 0 ‖ buyer). The key and the value are
/// hashed once, which leaves two blocks for a typical buyer.
#[derive(Debug)]
pub struct Numbering(hmac::Context);

impl Numbering {
    pub fn new(key: &[u8], value: &str) -> Numbering {
        let mut mac = keyed(key);
        mac.update(value.as_bytes());
        mac.update(&[0]);
        Numbering(mac)
    }

    pub fn of(&self, buyer: &str) -> u64 {
        let mut mac = self.0.clone();
        mac.update(buyer.as_bytes());
        let first = *mac.sign().as_ref().first_chunk().expect("a tag has 32 bytes");
        u64::from_be_bytes(first) >> (u64::BITS - NUMBER_BITS)
    }
}

fn keyed(key: &[u8]) -> hmac::Context {
    hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, key))
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ItemNumber, ShardId};

    /// The expected values come from Python's `hmac`.
    #[test]
    fn key_and_numbers_never_change() {
        let item = ItemRef { home: ShardId(1), item: ItemNumber(2) };
        let key = DrawKey::derive(b"sixteen bytes of", item, UnixMs(3));
        assert!(key.to_hex().starts_with("54e777f50b3bf191"));
        let numbers = ["ann", "Zoë"].map(|buyer| key.numbering("5f0c").of(buyer));
        assert_eq!(numbers, [1_672_454_002_642_751, 2_195_056_030_066_440]);
    }
}
