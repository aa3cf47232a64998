//! The index of a shard's volumes: an ordered set of the keys of `ledger/shop/history/terms.rs`.
//!
//! Each volume also has a *mark*, with its name, the fingerprints of its placing keys, and a last
//! byte for its [`KeyLevel`] above the basic one. A mark is written after its keys and flushed with
//! them, so the marks say which volumes an index has.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io;

use holdfast_ledger::shop::history::{IndexRange, KeyLevel, VolumeName};
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};

/// The first byte of a mark's key.
const MARK: u8 = 0;

/// The volumes that an index has: all listed ones below `end`, except for the gaps.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct IndexCoverage {
    pub(crate) end: u32,
    /// In ascending order.
    pub(crate) gaps: Vec<u32>,
}

/// The first keys of a range in an index.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct IndexScan {
    pub(crate) keys: Vec<Vec<u8>>,
    pub(crate) coverage: IndexCoverage,
}

/// Gets a key and its value, and returns whether to go on.
pub(super) type EntryVisitor<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> bool;

type MarkVisitor<'a> = &'a mut dyn FnMut(VolumeName, &[[u8; 4]], KeyLevel);

/// An ordered map with one writer and any readers. Every call blocks.
pub(super) trait HistoryIndex: Debug + Send + Sync {
    /// Sets a key's value, or removes the key.
    fn set(&self, key: &[u8], value: Option<&[u8]>);

    /// Visits a range that is not empty, in order. Damage is an error, never a missing key.
    fn visit(&self, range: &IndexRange, visit: EntryVisitor<'_>) -> io::Result<()>;

    /// Makes all changes since the last flush durable, together.
    fn flush(&self) -> io::Result<()>;

    fn keys(&self, range: &IndexRange, limit: usize) -> io::Result<Vec<Vec<u8>>> {
        let mut keys = Vec::new();
        if range.from < range.until {
            self.visit(range, &mut |key, _| {
                keys.push(key.to_vec());
                keys.len() < limit
            })?;
        }
        Ok(keys)
    }

    /// Sets the mark of a volume, or removes it.
    fn mark(&self, name: VolumeName, fingerprints: Option<&[u32]>) {
        let key = [&[MARK][..], &name.number.to_be_bytes(), &name.hash.to_be_bytes()].concat();
        let bytes = fingerprints.map(|all| all.iter().flat_map(|it| it.to_le_bytes()));
        let value = bytes.map(|bytes| Vec::from_iter(bytes.chain([KeyLevel::NEWEST as u8])));
        self.set(&key, value.as_deref());
    }

    /// Visits each mark, with its fingerprints in little-endian bytes.
    fn marks(&self, visit: MarkVisitor<'_>) -> io::Result<()> {
        self.visit(&IndexRange { from: vec![MARK], until: vec![MARK + 1] }, &mut |key, value| {
            if let Some((number, hash)) = key[1..].first_chunk().zip(key.last_chunk()) {
                let number = u32::from_be_bytes(*number);
                let hash = u128::from_be_bytes(*hash);
                let (fingerprints, rest) = value.as_chunks();
                let mut levels = [KeyLevel::Reasons, KeyLevel::Sales].into_iter();
                let level = levels.find(|level| rest == [*level as u8]).unwrap_or_default();
                visit(VolumeName { number, hash }, fingerprints, level);
            }
            true
        })
    }
}

/// The index on a disk without real paths. Each start rebuilds it.
#[derive(Debug, Default)]
pub(super) struct MemoryIndex(RwLock<BTreeMap<Vec<u8>, Vec<u8>>>);

impl HistoryIndex for MemoryIndex {
    fn set(&self, key: &[u8], value: Option<&[u8]>) {
        match value {
            Some(value) => self.0.write().insert(key.to_vec(), value.to_vec()),
            None => self.0.write().remove(key),
        };
    }

    fn visit(&self, range: &IndexRange, visit: EntryVisitor<'_>) -> io::Result<()> {
        self.0.read().range(range.from.clone()..range.until.clone()).all(|it| visit(it.0, it.1));
        Ok(())
    }

    fn flush(&self) -> io::Result<()> {
        Ok(())
    }
}
