//! What is in flight: keys whose outcome is not decided, and the units that they would take.
//!
//! A key leaves only when its entry is applied here, or an entry of a greater leader id is (then
//! the receipt decides); never because a deadline passed or a client went away.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasherDefault, Hasher};
use std::num::NonZeroU64;
use std::sync::atomic::{AtomicU32, Ordering};

use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64;

use super::call::QueuedQuestion;
use crate::ledger::{
    BucketId, BucketRef, Demand, HoldId, ItemNumber, KeyNames, NameRef, Scope, Seen, ShardId,
};

/// Names a command's idempotency scope by a hash of it. Two commands with one name are mostly one
/// operation, so only one of them may be in flight: the other waits for its outcome, and is judged
/// by itself then.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct FlightKey(NonZeroU64);

/// Passes through a number that is a hash already, and spreads small ones.
#[derive(Debug, Default)]
pub(crate) struct PassThroughHasher(u64);

impl Hasher for PassThroughHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = self.0.rotate_left(8) ^ u64::from(*byte);
        }
    }

    fn write_u64(&mut self, number: u64) {
        self.0 = (self.0.rotate_left(5) ^ number).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }

    fn write_u16(&mut self, number: u16) {
        self.write_u64(u64::from(number));
    }
}

type PassThrough = BuildHasherDefault<PassThroughHasher>;

/// The parts of a scope in a row, to be hashed in one go. Sound scopes fit without an allocation.
struct ScopeBytes(SmallVec<[u8; 704]>);

impl ScopeBytes {
    fn new(kind: u8) -> ScopeBytes {
        ScopeBytes(SmallVec::from_slice(&[kind]))
    }

    /// Adds a part with its length, so that parts cannot run into each other.
    fn part(&mut self, part: &str) -> &mut ScopeBytes {
        self.0.extend_from_slice(&(part.len() as u64).to_le_bytes());
        self.0.extend_from_slice(part.as_bytes());
        self
    }

    fn item(&mut self, name: NameRef<'_>) -> &mut ScopeBytes {
        self.part(name.tenant).part(name.item)
    }

    fn hold(&mut self, hold: &HoldId) -> &mut ScopeBytes {
        for number in [hold.item.0, hold.sequence, hold.tag] {
            self.0.extend_from_slice(&number.to_le_bytes());
        }
        for number in [hold.home.0, hold.region.0, hold.bucket.0, hold.slot] {
            self.0.extend_from_slice(&number.to_le_bytes());
        }
        self
    }

    fn key(&self) -> FlightKey {
        FlightKey(never_zero(xxh3_64(&self.0)))
    }
}

impl FlightKey {
    /// Names a placing key by its hash ([`KeyNames`]).
    pub(crate) fn placing(hash: u64) -> FlightKey {
        FlightKey(never_zero(hash))
    }

    /// Names a scope in which only one command may be in flight; `None` for those that need none,
    /// because the ledger answers a second copy by state.
    pub(crate) fn of<'s>(scope: Scope<'s>, names: &mut KeyNames<'_, 's>) -> Option<FlightKey> {
        Some(match scope {
            Scope::Placing(scope) => FlightKey::placing(names.of(scope, Seen::default())),
            Scope::Hold { hold, key } => ScopeBytes::new(1).hold(hold).part(key).key(),
            Scope::Adjustment { name, key } => ScopeBytes::new(2).item(name).part(key).key(),
            Scope::Item(name) => ScopeBytes::new(3).item(name).key(),
            Scope::State => return None,
        })
    }
}

/// Lets a thread that is not the shard's ask whether a key may be in flight: counts by hash, so a
/// `false` is certain and a `true` is a maybe.
#[derive(Debug)]
pub(crate) struct InFlightFilter {
    cells: Box<[AtomicU32]>,
}

impl Default for InFlightFilter {
    fn default() -> InFlightFilter {
        InFlightFilter { cells: (0..4096).map(|_| AtomicU32::new(0)).collect() }
    }
}

impl InFlightFilter {
    fn cell(&self, key: FlightKey) -> &AtomicU32 {
        &self.cells[key.0.get() as usize % self.cells.len()]
    }

    /// Changes the count of a key. Only the shard's own thread does, so it needs no exchange.
    fn change(&self, key: FlightKey, change: impl FnOnce(u32) -> u32) {
        let cell = self.cell(key);
        cell.store(change(cell.load(Ordering::Relaxed)), Ordering::Release);
    }

    /// Tells whether the key may be in flight.
    pub(crate) fn may_hold(&self, key: FlightKey) -> bool {
        self.cell(key).load(Ordering::Acquire) > 0
    }
}

/// What one admitted command keeps in flight.
#[derive(Debug, Clone, Copy)]
pub(crate) struct InFlightClaim {
    key: Option<FlightKey>,
    buyer: Option<BuyerHash>,
    quantity: u64,
    /// The bucket in parts: whole it takes twice the room, and thousands are in flight.
    item: ItemNumber,
    bucket: Option<(ShardId, BucketId)>,
}

impl InFlightClaim {
    pub(crate) fn new(key: Option<FlightKey>, demand: &Demand) -> InFlightClaim {
        InFlightClaim {
            key,
            buyer: demand.buyer.map(|(buyer, _)| never_zero(buyer)),
            quantity: demand.quantity,
            item: demand.bucket.map(|bucket| bucket.item).unwrap_or_default(),
            bucket: demand.bucket.map(|bucket| (bucket.home, bucket.bucket)),
        }
    }

    fn bucket(&self) -> Option<BucketRef> {
        self.bucket.map(|(home, bucket)| BucketRef { home, item: self.item, bucket })
    }
}

/// A hash of a buyer whose count is limited.
type BuyerHash = NonZeroU64;

fn never_zero(hash: u64) -> NonZeroU64 {
    NonZeroU64::new(hash).unwrap_or(NonZeroU64::MIN)
}

/// Units in flight by bucket. A sale is of one bucket for many commands in a row, so the one asked
/// for last lies apart from the others.
#[derive(Debug, Default)]
struct UnitsByBucket {
    recent: Option<(BucketRef, u64)>,
    others: HashMap<BucketRef, u64, PassThrough>,
}

impl UnitsByBucket {
    fn of(&self, bucket: &BucketRef) -> u64 {
        match &self.recent {
            Some((recent, units)) if recent == bucket => *units,
            Some(_) | None => self.others.get(bucket).copied().unwrap_or(0),
        }
    }

    fn change(&mut self, bucket: BucketRef, change: impl FnOnce(u64) -> u64) {
        match &mut self.recent {
            Some((recent, units)) if *recent == bucket => *units = change(*units),
            Some(_) | None => {
                let units = change(self.others.remove(&bucket).unwrap_or(0));
                if let Some((recent, units)) = self.recent.replace((bucket, units))
                    && units > 0
                {
                    self.others.insert(recent, units);
                }
            }
        }
    }
}

/// The in-flight table of one shard.
#[derive(Debug, Default)]
pub(crate) struct InFlightTable {
    keys: HashSet<FlightKey, PassThrough>,
    /// Those who wait for the outcome of a key, if any do.
    joined: HashMap<FlightKey, Vec<QueuedQuestion>, PassThrough>,
    units: UnitsByBucket,
    buyers: HashMap<BuyerHash, u64, PassThrough>,
}

impl InFlightTable {
    /// Tells whether a key is in flight.
    #[inline]
    pub(crate) fn holds(&self, key: FlightKey) -> bool {
        self.keys.contains(&key)
    }

    /// Returns how many keys are in flight.
    pub(crate) fn len(&self) -> usize {
        self.keys.len()
    }

    /// Lets a question wait for the outcome of the key that is in flight.
    pub(crate) fn join(&mut self, key: FlightKey, ask: QueuedQuestion) {
        self.joined.entry(key).or_default().push(ask);
    }

    /// Returns whether the demand fits the stock and the buyer's limit, given all in-flight claims.
    pub(crate) fn has_room_for(&self, demand: &Demand) -> bool {
        let fits = |left: u64, claimed| left.saturating_sub(claimed) >= demand.quantity;
        let claimed_by = |buyer| self.buyers.get(&never_zero(buyer)).copied().unwrap_or(0);
        demand.bucket.is_none_or(|bucket| fits(demand.free, self.units.of(&bucket)))
            && demand.buyer.is_none_or(|(buyer, left)| fits(left, claimed_by(buyer)))
    }

    /// Takes what an admitted command claims.
    pub(crate) fn take(&mut self, claim: &InFlightClaim, filter: &InFlightFilter) {
        if let Some(key) = claim.key {
            filter.change(key, |count| count + 1);
            self.keys.insert(key);
        }
        if let Some(bucket) = claim.bucket() {
            self.units.change(bucket, |units| units + claim.quantity);
        }
        if let Some(buyer) = claim.buyer {
            *self.buyers.entry(buyer).or_default() += claim.quantity;
        }
    }

    /// Gives a claim back, since its command is decided, and returns those who waited for it.
    pub(crate) fn give_back(
        &mut self,
        claim: &InFlightClaim,
        filter: &InFlightFilter,
    ) -> Vec<QueuedQuestion> {
        if let Some(bucket) = claim.bucket() {
            self.units.change(bucket, |units| units.saturating_sub(claim.quantity));
        }
        if let Some(buyer) = claim.buyer
            && let Some(units) = self.buyers.get_mut(&buyer)
        {
            *units = units.saturating_sub(claim.quantity);
            if *units == 0 {
                self.buyers.remove(&buyer);
            }
        }
        let Some(key) = claim.key else { return Vec::new() };
        filter.change(key, |count| count - 1);
        self.keys.remove(&key);
        if self.joined.is_empty() {
            Vec::new()
        } else {
            self.joined.remove(&key).unwrap_or_default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_in_flight_are_those_of_their_bucket_whichever_was_asked_for_last() {
        let bucket = |number| BucketRef {
            home: ShardId(number % 2),
            item: ItemNumber(u64::from(number / 4)),
            bucket: BucketId(number % 4 / 2),
        };
        let (mut units, mut plain) = (UnitsByBucket::default(), [0_u64; 8]);
        let mut state = 1_u64;
        for _ in 0..2_000 {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let (number, more) = ((state >> 33) as u16 % 8, state >> 63 == 0);
            let change = |units: u64| if more { units + 3 } else { units.saturating_sub(2) };
            units.change(bucket(number), change);
            let own = &mut plain[usize::from(number)];
            *own = change(*own);
            for number in 0..8_u16 {
                assert_eq!(units.of(&bucket(number)), plain[usize::from(number)]);
            }
        }
        assert!(units.others.values().all(|units| *units > 0), "what is over takes no room");
    }
}
