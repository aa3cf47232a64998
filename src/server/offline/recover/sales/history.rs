//! Finds the filed sales that the rows name, and recalls the few that a command needs.
//!
//! There is no index, so each volume is read once. Only the named records stay in memory.

use holdfast_ledger::shop::history::FetchedRows;
use holdfast_ledger::shop::paid::{PaidSale, PredecessorName, WantedRows};
use holdfast_ledger::{KeyScope, Ledger, Place, Query, ShardId};

use super::decide;
use crate::offline::volumes::{OfflineVolumes, VolumeProgress};

/// The most records of a shard that one command names: a key, a predecessor, and their substitutes.
const RECALLS_MAX: usize = 4;

/// Reads the filed records of the sales' keys and predecessors, and their lookalikes.
pub(in super::super) fn fetch_filed(
    ledgers: &[Ledger],
    volumes: &OfflineVolumes,
    sales: &[PaidSale],
    progress: &VolumeProgress,
) -> FetchedRows {
    let mut filed = FetchedRows::default();
    for (shard, history) in (0..).map(ShardId).zip(ledgers.iter().map(Ledger::history)) {
        if history.is_empty() || sales.is_empty() {
            continue;
        }
        let named = sales.iter().flat_map(named_by);
        let wanted = WantedRows::new(named.flat_map(|it| history.use_by_query(&it).absent), sales);
        for name in
            progress.pass("looking for the paid sales in", history.volumes_from(0).collect())
        {
            let unsaved = || history.unsaved().find(|it| it.name() == name).cloned();
            match volumes.read(shard, name).or_else(unsaved) {
                Some(volume) => filed.pick(history, &volume, &wanted),
                None => filed.note_unread(history, name.number),
            }
        }
    }
    filed
}

/// Returns a query for each record that a row may name.
fn named_by(PaidSale { scope, predecessor, .. }: &PaidSale) -> Vec<Query> {
    let keys = |scope: &KeyScope| [scope.clone(), scope.in_book()].map(Query::Receipt);
    let mut queries = Vec::from(keys(scope));
    match predecessor.as_ref().map(|it| &it.hold) {
        Some(&PredecessorName::Id(id)) => {
            queries.push(Query::Hold { id, tenant: scope.name.tenant.clone() });
        }
        Some(PredecessorName::Key(old)) => queries.extend(keys(old)),
        None => {}
    }
    queries
}

/// Brings the key and the predecessor of a placement back into memory, as a running cluster does.
pub(super) fn recall_for(
    ledgers: &mut [Ledger],
    filed: &FetchedRows,
    place: &Place,
) -> Result<(), String> {
    for (shard, at) in (0..).map(ShardId).zip(0..ledgers.len()) {
        for _ in 0..RECALLS_MAX {
            let Some(recall) = filed.recall_for(&ledgers[at], place.borrowed()) else { break };
            decide(ledgers, shard, recall)
                .map_err(|why| format!("it names a filed sale that is refused: {why}"))?;
        }
    }
    Ok(())
}
