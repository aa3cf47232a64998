//! Reconciles the transfer counters of buckets whose shards were recovered to different moments.
//!
//! If a receiver's log is ahead of its donor's, it has accepted units that the donor has not sent,
//! and both could sell them. The donor is made to send the shortfall with ordinary transfer
//! commands. If the receiver's log is behind, it lacks units that the donor may have settled, and
//! would never deliver again; the receiver is made to accept them. No unit is created or written
//! off.

use std::collections::BTreeMap;

use holdfast_ledger::{
    AcceptStock, Answer, BucketId, BucketRef, Command, Found, ItemName, ItemRef, Ledger, Level,
    NoteWriteOffs, PairLevel, Precheck, Query, SendStock, SettleStock, ShardId,
};

use super::ItemWarning;
use super::pause::{apply_command, home_of};

struct LocatedBucket {
    shard: ShardId,
    level: Level,
}

/// Units that a receiver has accepted but its donor has not sent.
struct UnsentStock {
    donor: BucketId,
    receiver: BucketId,
    units: u64,
}

/// Delivers all stock in transit and makes every donor send its shortfall. Returns the items that
/// are overcommitted, or whose transfers remain blocked.
pub(super) fn reconcile(ledgers: &mut [Ledger]) -> Vec<ItemWarning> {
    let mut items: BTreeMap<ItemRef, (ItemName, Vec<ShardId>)> = BTreeMap::new();
    for (shard, ledger) in (0_u16..).map(ShardId).zip(&*ledgers) {
        for entry in ledger.roll() {
            items.entry(entry.item).or_insert((entry.name, Vec::new())).1.push(shard);
        }
    }
    // Transfers within a shard are atomic, and an item without its home shard sells nothing.
    items.retain(|_, (name, shards)| shards.len() > 1 && shards.contains(&home_of(ledgers, name)));
    let mut doubts = Vec::new();
    for (item, (name, _)) in items {
        // Either side may have lost a write-off. The bucket that has the units decides.
        for LocatedBucket { level, .. } in buckets_of(ledgers, item) {
            let at = BucketRef { home: item.home, item: item.item, bucket: BucketId(0) };
            let note =
                NoteWriteOffs { at, from: level.bucket, units: level.written_off, may_fall: true };
            let home = home_of(ledgers, &name);
            let note = Command::NoteWriteOffs(note);
            if matches!(ledgers[usize::from(home.0)].precheck(&note), Precheck::Admit(_)) {
                apply_command(ledgers, home, note);
            }
        }
        let units = reconcile_item(ledgers, item);
        if units > 0 {
            let why = format!(
                "{units} more units are held and sold than it has: a donor's log ends before \
                 their transfer, and both buckets granted them. Before you resume the item, \
                 release that many units and lower its total by {units}, or supply that many \
                 more"
            );
            doubts.push(ItemWarning::new(&name, units, why));
        } else if let Some((from, to)) = blocked(&buckets_of(ledgers, item)) {
            let why = format!(
                "bucket {to} has accepted more floor than bucket {from} has sent, and refuses its \
                 stock. The item cannot oversell, but some units may be stranded: create a new \
                 item for them"
            );
            doubts.push(ItemWarning::new(&name, 0, why));
        }
    }
    doubts
}

/// Finds a donor whose floor counter went backwards, and the receiver that therefore refuses it.
fn blocked(buckets: &[LocatedBucket]) -> Option<(BucketId, BucketId)> {
    buckets.iter().find_map(|located| {
        let to = located.level.bucket;
        let went_back = |pair: &&PairLevel| {
            let donor = buckets.iter().find(|donor| donor.level.bucket == pair.peer);
            donor.is_some_and(|donor| donor.with(to).floor_sent < pair.floor_accepted)
        };
        located.level.pairs.iter().find(went_back).map(|pair| (pair.peer, to))
    })
}

/// Reconciles one item and returns the remaining shortfall.
fn reconcile_item(ledgers: &mut [Ledger], item: ItemRef) -> u64 {
    // Stock in transit may cover a shortfall.
    deliver(ledgers, item);
    let mut shortfalls = shortfalls_of(&buckets_of(ledgers, item));
    let mut before = units_of(&shortfalls);
    if before == 0 {
        return 0;
    }
    for shard in (0_u16..).map(ShardId).take(ledgers.len()) {
        // Expire due holds first, to free their units.
        while let Some(Answer::Advanced { swept: 1.. }) =
            apply_command(ledgers, shard, Command::Advance)
        {}
    }
    loop {
        for shortfall in &shortfalls {
            cover(ledgers, item, shortfall);
        }
        shortfalls = shortfalls_of(&buckets_of(ledgers, item));
        let now = units_of(&shortfalls);
        if now == 0 || now >= before {
            return now;
        }
        before = now;
    }
}

/// Completes every transfer that the receiver has not accepted or the donor has not settled.
fn deliver(ledgers: &mut [Ledger], item: ItemRef) {
    let buckets = buckets_of(ledgers, item);
    for donor in &buckets {
        for receiver in &buckets {
            let from = donor.level.bucket;
            let to = receiver.level.bucket;
            let known = donor.with(to);
            if known.sent > known.acked.min(receiver.with(from).accepted) {
                transfer(ledgers, item, (from, to), 0);
            }
        }
    }
}

/// Covers a shortfall from the donor's own units, then from the receiver's duplicates, then from
/// any other bucket.
fn cover(ledgers: &mut [Ledger], item: ItemRef, shortfall: &UnsentStock) {
    let UnsentStock { donor, receiver, units } = *shortfall;
    transfer(ledgers, item, (donor, receiver), units);
    let buckets = buckets_of(ledgers, item).into_iter().map(|located| located.level.bucket);
    let others = buckets.filter(|bucket| *bucket != donor && *bucket != receiver);
    let lenders: Vec<BucketId> = std::iter::once(receiver).chain(others).collect();
    for lender in lenders {
        let shortfalls = shortfalls_of(&buckets_of(ledgers, item));
        let left = shortfalls.iter().find(|one| one.donor == donor && one.receiver == receiver);
        let Some(&UnsentStock { units, .. }) = left else { return };
        transfer(ledgers, item, (lender, donor), units);
        transfer(ledgers, item, (donor, receiver), units);
    }
}

/// Moves free units until each bucket has those that it `needs`, or no other one can give more.
pub(super) fn gather(ledgers: &mut [Ledger], item: ItemRef, needs: &BTreeMap<BucketId, u64>) {
    for (&to, &units) in needs {
        let mut donors = levels_of(ledgers, item);
        let Some(at) = donors.iter().position(|level| level.bucket == to) else { continue };
        let own = donors.remove(at);
        // Only this region can use the units that its floor keeps, so they go first.
        donors.sort_by_key(|donor| donor.region != own.region);
        let mut missing = lack_at(ledgers, item, to, units);
        for donor in donors {
            let unneeded =
                donor.free.saturating_sub(needs.get(&donor.bucket).copied().unwrap_or(0));
            if missing > 0 && unneeded > 0 {
                transfer(ledgers, item, (donor.bucket, to), missing.min(unneeded));
                missing = lack_at(ledgers, item, to, units);
            }
        }
    }
}

/// Returns the units that a bucket must receive before it has `units` free ones.
fn lack_at(ledgers: &[Ledger], item: ItemRef, bucket: BucketId, units: u64) -> u64 {
    let buckets = buckets_of(ledgers, item);
    let Some(own) = buckets.iter().find(|located| located.level.bucket == bucket) else { return 0 };
    let deficit = ledgers[usize::from(own.shard.0)].deficit_of(item);
    units.saturating_add(deficit).saturating_sub(own.level.free)
}

/// Returns the levels of an item's buckets on all shards.
pub(super) fn levels_of(ledgers: &[Ledger], item: ItemRef) -> Vec<Level> {
    buckets_of(ledgers, item).into_iter().map(|located| located.level).collect()
}

/// Sends up to `units`, as far as the donor may give them, and settles all stock in transit from
/// the donor to the receiver.
fn transfer(ledgers: &mut [Ledger], item: ItemRef, pair: (BucketId, BucketId), units: u64) {
    let (from, to) = pair;
    let buckets = buckets_of(ledgers, item);
    let of = |bucket| buckets.iter().find(|located| located.level.bucket == bucket);
    let (Some(donor), Some(receiver)) = (of(from), of(to)) else { return };
    let at = |bucket| BucketRef { home: item.home, item: item.item, bucket };
    let known = donor.with(to);
    let taken = receiver.with(from);
    let same_region = donor.level.region == receiver.level.region;
    let free = if same_region { donor.level.free } else { donor.level.lendable };
    // A receiver that has accepted more floor than was sent takes no new stock.
    let most = match known.floor_sent < taken.floor_accepted {
        true => taken.accepted.saturating_sub(known.sent),
        false => u64::MAX,
    };
    let quantity = units.min(free).min(most);
    let mut sent = known.sent;
    let mut floor_sent = known.floor_sent;
    if quantity > 0 {
        let if_sent = sent;
        let bound = u64::MAX;
        let from = at(from);
        let acked = 0;
        let send = SendStock { from, to, quantity, acked, if_sent, same_region, bound };
        let answer = apply_command(ledgers, donor.shard, Command::SendStock(send));
        if let Some(Answer::Sent { sent: units, floor_sent: floor }) = answer {
            sent = units;
            floor_sent = floor;
        }
    }
    let accept = AcceptStock { to: at(to), from, sent, floor_sent };
    let answer = apply_command(ledgers, receiver.shard, Command::AcceptStock(accept));
    if let Some(Answer::Accepted { accepted }) = answer {
        let settle = SettleStock { from: at(from), to, accepted: accepted.min(sent) };
        apply_command(ledgers, donor.shard, Command::SettleStock(settle));
    }
}

impl LocatedBucket {
    /// Returns the transfer counters for `peer`.
    fn with(&self, peer: BucketId) -> PairLevel {
        let found = self.level.pairs.iter().find(|pair| pair.peer == peer).copied();
        let sent = 0;
        let floor_sent = 0;
        let acked = 0;
        let accepted = 0;
        let floor_accepted = 0;
        found.unwrap_or(PairLevel { peer, sent, floor_sent, acked, accepted, floor_accepted })
    }
}

fn buckets_of(ledgers: &[Ledger], item: ItemRef) -> Vec<LocatedBucket> {
    let mut buckets = Vec::new();
    for (shard, ledger) in (0_u16..).map(ShardId).zip(ledgers) {
        if let Found::Levels(levels) = ledger.run_query(&Query::Levels(item)) {
            buckets.extend(levels.buckets.into_iter().map(|level| LocatedBucket { shard, level }));
        }
    }
    buckets
}

fn shortfalls_of(buckets: &[LocatedBucket]) -> Vec<UnsentStock> {
    let sent = |donor: BucketId, receiver: BucketId| {
        let located = buckets.iter().find(|located| located.level.bucket == donor);
        located.map_or(0, |located| located.with(receiver).sent)
    };
    let pairs = buckets.iter().flat_map(|located| {
        let receiver = located.level.bucket;
        located.level.pairs.iter().map(move |pair| (pair.peer, receiver, pair.accepted))
    });
    let shortfalls = pairs.map(|(donor, receiver, accepted)| {
        let units = accepted.saturating_sub(sent(donor, receiver));
        UnsentStock { donor, receiver, units }
    });
    shortfalls.filter(|shortfall| shortfall.units > 0).collect()
}

fn units_of(shortfalls: &[UnsentStock]) -> u64 {
    shortfalls.iter().fold(0, |sum, shortfall| sum.saturating_add(shortfall.units))
}
