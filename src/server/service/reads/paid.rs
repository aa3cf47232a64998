//! Runs the matcher of `ledger/paid/` on this node's replicas, in steps between which they apply.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::server::ledger::paid::{
    LookalikeCursor, PaidSale, SalesCheck, SalesMatch, Shards, purchases,
};
use crate::server::ledger::{Ledger, ShardId};
use crate::server::runtime::{self, Instant};
use crate::server::service::gateway::Gateway;

/// The steps of a first call after each shard's first. They cover about 8,000 records, so that a
/// caller soon learns which rows need the whole search.
const FIRST_STEPS_MAX: usize = 4;
/// The steps of a later call. They cover about two million records.
const STEPS_MAX: usize = 1_024;

impl Gateway {
    /// Checks the rows of one tenant, and returns the position of an unfinished search. `resumed`
    /// has that position from an earlier call, and the rows that were doubtful then. Returns `None`
    /// if the node lacks a replica, because its records would pass for missing.
    pub(crate) async fn check_sales(
        &self,
        (tenant, sales): (&str, &[PaidSale]),
        resumed: Option<(LookalikeCursor, BTreeSet<usize>)>,
        deadline: Instant,
    ) -> Option<(SalesCheck, Option<LookalikeCursor>)> {
        let is_complete = AtomicBool::new(true);
        let reader = |shard: ShardId, read: &mut dyn FnMut(&Ledger)| {
            let mut exists = false;
            self.node.read_replica(shard, &mut |ledger, _| {
                exists = true;
                read(ledger);
            });
            is_complete.fetch_and(exists, Ordering::Relaxed);
        };
        let count = u16::try_from(self.node.shards().len()).ok().filter(|count| *count > 0)?;
        let (ledgers, mut found) = (Shards::Replicas(count, &reader), SalesMatch::new(sales));
        for rows in purchases(sales) {
            found.screen(ledgers, &rows);
            found.compare(ledgers, &rows);
            // The thread also serves the sale.
            runtime::yield_now().await;
        }
        let steps = if resumed.is_some() { STEPS_MAX } else { FIRST_STEPS_MAX };
        let (from, doubted) = resumed.unwrap_or_default();
        let mut next = found.begin_search(ledgers).then_some(from);
        let start = runtime::now();
        let until = start + (deadline.max(start) - start) / 2;
        for _ in 0..usize::from(count) + steps {
            next = next.and_then(|from| found.search(ledgers, tenant, from));
            if next.is_none() || runtime::now() >= until {
                break;
            }
            runtime::yield_now().await;
        }
        for sale in sales.iter().filter(|sale| doubted.contains(&sale.row)) {
            found.doubt(sale, "an earlier page of this check has the reason".to_owned());
        }
        let check = found.into_check(ledgers);
        is_complete.load(Ordering::Relaxed).then_some((check, next))
    }
}
