//! Restores a directory at every mark, and checks the items of each restored state.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use holdfast_ledger::{
    BucketId, Found, HoldState, HoldView, ItemSummary, Ledger, Mode, PairLevel, Query,
};
use holdfast_server::backup::BackupMark;
use holdfast_server::clock::WallClock;
use holdfast_server::offline::backup::{BackupDirectory, BackupState, ReplayOptions};
use holdfast_server::offline::recover::{ClusterRecovery, RecoveryOptions};
use holdfast_server::offline::volumes::OfflineVolumes;

use super::super::side_sale::{holds_in, name_of};
use super::super::world::World;
use super::orders::{RestoredOrders, paid_sales, seats_of};
use super::readers::describe;
use super::shoppers::{ITEMS, OrderRecord};

/// One mark in this many is also restored with the paid sales of the whole run.
const MARKS_PER_SALES: usize = 3;

pub(super) fn check_all(
    world: &World,
    dir: &Path,
    marks: &[BackupMark],
    orders: &[OrderRecord],
) -> Result<(), String> {
    let directory = BackupDirectory::read(dir).map_err(|error| error.to_string())?;
    if let Some(fault) = directory.check(&|_| ()).first() {
        return Err(format!("a backup does not verify: {fault}"));
    }
    for (number, mark) in marks.iter().enumerate() {
        let has_sales = number.is_multiple_of(MARKS_PER_SALES);
        check_mark(world, &directory, mark, orders, has_sales)
            .map_err(|law| format!("{law}, at {}", describe(mark)))?;
    }
    Ok(())
}

fn check_mark(
    world: &World,
    directory: &BackupDirectory,
    mark: &BackupMark,
    orders: &[OrderRecord],
    has_sales: bool,
) -> Result<(), String> {
    let (promise, restored) = restore(directory, mark, &RecoveryOptions::default())?;
    let (listed, is_confirmed) = (check_items(&restored)?, promise.unconfirmed.is_empty());
    let found = RestoredOrders::of(&restored, &promise);
    orders.iter().try_for_each(|order| found.check(order))?;
    world.ordered("restored marks", !is_confirmed);
    let label =
        if is_confirmed { "items at confirmed marks" } else { "items at unconfirmed marks" };
    for entry in restored.ledgers().iter().flat_map(Ledger::roll).filter(|entry| entry.is_home) {
        world.ordered(label, listed.contains(&entry.name.item));
    }
    for doubt in &restored.left().doubts {
        world.trace.say("restore", format!("{}: {}: {}", describe(mark), doubt.item, doubt.why));
    }
    if has_sales {
        let sales = paid_sales(orders);
        let options = Some((sales.clone(), WallClock::system()));
        let (_, paid) =
            restore(directory, mark, &RecoveryOptions { sales: options, ..Default::default() })?;
        check_items(&paid).map_err(|law| format!("with the paid sales, {law}"))?;
        RestoredOrders::of(&paid, &promise).check_sales(orders, &sales, &listed)?;
        let report = paid.sales();
        (0..sales.len()).for_each(|row| world.ordered("paid sales", row < report.unfit.len()));
        (0..report.placed).for_each(|_| world.ordered("lost sale", true));
    }
    Ok(())
}

/// Restores up to the time of a mark. Also returns the mark whose promise the state must keep.
fn restore(
    directory: &BackupDirectory,
    mark: &BackupMark,
    options: &RecoveryOptions,
) -> Result<(BackupMark, ClusterRecovery), String> {
    let until = ReplayOptions { until: Some(mark.to), accepts_damage: false };
    let state = BackupState::read(directory, until, OfflineVolumes::bound_for(None), &|_, _| ());
    let state = state.map_err(|error| format!("a backup does not restore: {error}"))?;
    let mut promise = state.mark.clone();
    if promise.reaches(&mark.indexes()) {
        promise.from = promise.from.max(mark.from);
    } else if mark.reaches(&promise.indexes()) {
        // Only the other job's mark, which is ahead in some shard, may take this one's place.
        return Err(format!("a restore stops early: at {}", describe(&promise)));
    }
    if promise.to > mark.to {
        return Err(format!("a restore goes too far: to {}", describe(&promise)));
    }
    let restored = ClusterRecovery::from_backup(state, options);
    Ok((promise, restored.map_err(|error| format!("a restore fails: {error}"))?))
}

/// Checks every item, also those of the seed's usual clients. Returns the listed ones.
fn check_items(restored: &ClusterRecovery) -> Result<BTreeSet<String>, String> {
    let (ledgers, resumable) = (restored.ledgers(), restored.resumable());
    let doubts = &restored.left().doubts;
    let mut balanced = BTreeSet::new();
    for entry in ledgers.iter().flat_map(Ledger::roll) {
        let item = &entry.name.item;
        if entry.mode == Mode::Open {
            return Err(format!("a restored item is on sale: {entry:?}"));
        }
        let is_listed = doubts.iter().any(|doubt| doubt.item == *item);
        // The usual clients' operators may have paused their items.
        let is_resumable = resumable.contains(&name_of(item));
        if is_listed == is_resumable && (is_listed || ITEMS.contains(&item.as_str())) {
            return Err(format!("the items to resume are wrong: {item}, {doubts:?}"));
        }
        let is_excused = doubts.iter().any(|doubt| doubt.item == *item && doubt.units_over > 0)
            || (is_listed && !has_home(ledgers, &entry));
        if balanced.insert(entry.item) && !is_excused {
            let holds: Vec<_> = ledgers.iter().flat_map(|it| holds_in(it, item)).collect();
            check_seats(&holds)?;
            check_balance(ledgers, &entry, &holds)
                .map_err(|law| format!("an item does not balance: {item}: {law}"))?;
        }
    }
    Ok(doubts.iter().map(|doubt| doubt.item.clone()).collect())
}

fn has_home(ledgers: &[Ledger], entry: &ItemSummary) -> bool {
    let home = &ledgers[usize::from(entry.item.home.0)];
    matches!(home.run_query(&Query::Levels(entry.item)), Found::Levels(_))
}

fn check_seats(holds: &[HoldView]) -> Result<(), String> {
    let mut holders = BTreeMap::new();
    for hold in holds.iter().filter(|it| matches!(it.state, HoldState::Held | HoldState::Sold)) {
        for seat in seats_of(hold) {
            if let Some(other) = holders.insert(seat, hold) {
                return Err(format!("a seat has two holders: {hold:?}, {other:?}"));
            }
        }
    }
    Ok(())
}

/// Checks that the buckets and the stock in transit have each unit once, and agree with the holds.
fn check_balance(
    ledgers: &[Ledger],
    entry: &ItemSummary,
    holds: &[HoldView],
) -> Result<(), String> {
    let (mut total, mut buckets) = (None, Vec::new());
    for ledger in ledgers {
        if let Found::Levels(levels) = ledger.run_query(&Query::Levels(entry.item)) {
            if levels.invariant_broken {
                return Err(format!("the ledger itself found a broken law: {levels:?}"));
            }
            total = total.or(levels.total);
            buckets.extend(levels.buckets);
        }
    }
    let total = total.ok_or("its home shard lacks it")?;
    let mut pairs: BTreeMap<(BucketId, BucketId), PairLevel> = BTreeMap::new();
    for level in &buckets {
        pairs.extend(level.pairs.iter().map(|pair| ((level.bucket, pair.peer), *pair)));
    }
    let mut units: u64 = buckets.iter().map(|it| it.free + it.earmarked + it.held + it.sold).sum();
    for ((own, peer), pair) in &pairs {
        let (sent, accepted) =
            pairs.get(&(*peer, *own)).map_or((0, 0), |it| (it.sent, it.accepted));
        if pair.accepted > sent || !(pair.acked..=pair.sent).contains(&accepted) {
            return Err(format!("the transfers of {own} and {peer} disagree: {buckets:?}"));
        }
        units += pair.sent - accepted;
    }
    let held = holds.iter().filter(|hold| hold.state == HoldState::Held);
    let held: u64 = held.map(|hold| hold.quantity).sum();
    let sold: u64 = holds.iter().map(|hold| hold.sold).sum();
    let counted: u64 = buckets.iter().map(|level| level.sold).sum();
    if units != total || held + sold > total || sold != counted {
        return Err(format!("{units} of {total} units, {held} held, {sold} sold: {buckets:?}"));
    }
    Ok(())
}
