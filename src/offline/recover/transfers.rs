//! The counters between an item's buckets, after each shard was taken to an end of its own.
//!
//! The log of a receiver may go further than that of its donor: it has accepted units that the
//! donor has not sent (R > S, `escrow.md`), and both can sell them. Here the donor sends what it
//! lacks, by the very steps by which stock always travels. Never makes a unit, nor writes one off.

use std::collections::BTreeMap;

use super::Doubt;
use super::pause::asked;
use crate::ledger::{
    AcceptStock, Answer, BucketId, BucketRef, Command, Found, ItemName, ItemRef, Ledger, Level,
    PairLevel, Query, SendStock, SettleStock, ShardId,
};

/// A bucket, and where it is.
struct Lot {
    shard: ShardId,
    level: Level,
}

/// What a donor has not sent of what its receiver has accepted.
struct Lack {
    donor: BucketId,
    receiver: BucketId,
    units: u64,
}

/// Makes every donor send what was accepted from it. Returns the items of which more is held and
/// sold than there is, so that no bucket has units to send.
pub(super) fn square(ledgers: &mut [Ledger]) -> Vec<Doubt> {
    let mut items: BTreeMap<ItemRef, (ItemName, Vec<ShardId>)> = BTreeMap::new();
    for (shard, ledger) in (0_u16..).map(ShardId).zip(&*ledgers) {
        for entry in ledger.roll() {
            items.entry(entry.item).or_insert((entry.name, Vec::new())).1.push(shard);
        }
    }
    // Within one shard stock travels in one entry. Without its home an item sells nothing.
    items.retain(|item, (_, shards)| shards.len() > 1 && shards.contains(&item.home));
    let mut doubts = Vec::new();
    for (item, (name, _)) in items {
        let units = square_item(ledgers, item);
        if units > 0 {
            let why = format!(
                "{units} more units are held and sold than it has: the log of a donor ends before \
                 they were sent on, and they were taken in both buckets. Before you resume it, \
                 release as many holds and lower its total by {units}, or find as many units more"
            );
            doubts.push(Doubt::new(&name, units, why));
        } else if let Some((from, to)) = blocked(&lots_of(ledgers, item)) {
            let why = format!(
                "bucket {to} knows of more floor than bucket {from} has sent it, and takes no \
                 stock from it. It never sells too much, but some units may not be sold: create it \
                 again under another name for them"
            );
            doubts.push(Doubt::new(&name, 0, why));
        }
    }
    doubts
}

/// Finds a donor and a receiver that refuses what it sends, because the floor's counter went back.
fn blocked(lots: &[Lot]) -> Option<(BucketId, BucketId)> {
    lots.iter().find_map(|lot| {
        let to = lot.level.bucket;
        let went_back = |pair: &&PairLevel| {
            let donor = lots.iter().find(|donor| donor.level.bucket == pair.peer);
            donor.is_some_and(|donor| donor.with(to).floor_sent < pair.floor_accepted)
        };
        lot.level.pairs.iter().find(went_back).map(|pair| (pair.peer, to))
    })
}

/// Returns how many units are still lacking.
fn square_item(ledgers: &mut [Ledger], item: ItemRef) -> u64 {
    let mut lacks = lacks_of(&lots_of(ledgers, item));
    let mut before = units_of(&lacks);
    if before == 0 {
        return 0;
    }
    for shard in (0_u16..).map(ShardId).take(ledgers.len()) {
        // Due holds give their units back first.
        while let Some(Answer::Advanced { swept: 1.. }) = asked(ledgers, shard, Command::Advance) {}
    }
    // What is on its way may be just what a donor lacks.
    let lots = lots_of(ledgers, item);
    for donor in &lots {
        for pair in &donor.level.pairs {
            carry(ledgers, item, (donor.level.bucket, pair.peer), 0);
        }
    }
    loop {
        for lack in &lacks {
            make_good(ledgers, item, lack);
        }
        lacks = lacks_of(&lots_of(ledgers, item));
        let now = units_of(&lacks);
        if now == 0 || now >= before {
            return now;
        }
        before = now;
    }
}

/// Lets a donor send what it lacks: of its own units, then of the receiver's, which has them twice,
/// then of those of any other bucket.
fn make_good(ledgers: &mut [Ledger], item: ItemRef, lack: &Lack) {
    let Lack { donor, receiver, units } = *lack;
    carry(ledgers, item, (donor, receiver), units);
    let buckets = lots_of(ledgers, item).into_iter().map(|lot| lot.level.bucket);
    let others = buckets.filter(|bucket| *bucket != donor && *bucket != receiver);
    let lenders: Vec<BucketId> = std::iter::once(receiver).chain(others).collect();
    for lender in lenders {
        let lacks = lacks_of(&lots_of(ledgers, item));
        let left = lacks.iter().find(|lack| lack.donor == donor && lack.receiver == receiver);
        let Some(units) = left.map(|lack| lack.units) else { return };
        carry(ledgers, item, (lender, donor), units);
        carry(ledgers, item, (donor, receiver), units);
    }
}

/// Sends up to so many units from one bucket to another, as far as the one may give them, and
/// delivers all that was ever sent between them.
fn carry(ledgers: &mut [Ledger], item: ItemRef, pair: (BucketId, BucketId), units: u64) {
    let (from, to) = pair;
    let lots = lots_of(ledgers, item);
    let of = |bucket| lots.iter().find(|lot| lot.level.bucket == bucket);
    let (Some(donor), Some(receiver)) = (of(from), of(to)) else { return };
    let at = |bucket| BucketRef { home: item.home, item: item.item, bucket };
    let (known, taken) = (donor.with(to), receiver.with(from));
    let same_region = donor.level.region == receiver.level.region;
    let free = if same_region { donor.level.free } else { donor.level.lendable };
    // Where the receiver knows of more floor than was sent, it takes nothing new.
    let most = match known.floor_sent < taken.floor_accepted {
        true => taken.accepted.saturating_sub(known.sent),
        false => u64::MAX,
    };
    let quantity = units.min(free).min(most);
    let (mut sent, mut floor_sent) = (known.sent, known.floor_sent);
    if quantity > 0 {
        let (if_sent, bound) = (sent, u64::MAX);
        let (from, acked) = (at(from), 0);
        let send = SendStock { from, to, quantity, acked, if_sent, same_region, bound };
        let answer = asked(ledgers, donor.shard, Command::SendStock(send));
        if let Some(Answer::Sent { sent: units, floor_sent: floor }) = answer {
            (sent, floor_sent) = (units, floor);
        }
    }
    let accept = AcceptStock { to: at(to), from, sent, floor_sent };
    let answer = asked(ledgers, receiver.shard, Command::AcceptStock(accept));
    if let Some(Answer::Accepted { accepted }) = answer {
        let settle = SettleStock { from: at(from), to, accepted: accepted.min(sent) };
        asked(ledgers, donor.shard, Command::SettleStock(settle));
    }
}

impl Lot {
    /// Returns its counters with another bucket.
    fn with(&self, peer: BucketId) -> PairLevel {
        let found = self.level.pairs.iter().find(|pair| pair.peer == peer).copied();
        let (sent, floor_sent, acked, accepted, floor_accepted) = (0, 0, 0, 0, 0);
        found.unwrap_or(PairLevel { peer, sent, floor_sent, acked, accepted, floor_accepted })
    }
}

fn lots_of(ledgers: &[Ledger], item: ItemRef) -> Vec<Lot> {
    let mut lots = Vec::new();
    for (shard, ledger) in (0_u16..).map(ShardId).zip(ledgers) {
        if let Found::Levels(levels) = ledger.query(&Query::Levels(item)) {
            lots.extend(levels.buckets.into_iter().map(|level| Lot { shard, level }));
        }
    }
    lots
}

fn lacks_of(lots: &[Lot]) -> Vec<Lack> {
    let sent = |donor: BucketId, receiver: BucketId| {
        let lot = lots.iter().find(|lot| lot.level.bucket == donor);
        lot.map_or(0, |lot| lot.with(receiver).sent)
    };
    let pairs = lots.iter().flat_map(|lot| {
        let receiver = lot.level.bucket;
        lot.level.pairs.iter().map(move |pair| (pair.peer, receiver, pair.accepted))
    });
    let lacks = pairs.map(|(donor, receiver, accepted)| {
        let units = accepted.saturating_sub(sent(donor, receiver));
        Lack { donor, receiver, units }
    });
    lacks.filter(|lack| lack.units > 0).collect()
}

fn units_of(lacks: &[Lack]) -> u64 {
    lacks.iter().fold(0, |sum, lack| sum.saturating_add(lack.units))
}
