//! Reads the limits of the shards, and the effects that a change would have on their sales.

use std::collections::BTreeSet;

use holdfast_ledger::cluster::capacity::ShardCapacity;
use holdfast_ledger::{ItemName, Ledger, LimitChange, ShardId, UnixMs};

use super::pace::ReadPace;
use crate::runtime::{self, Instant};
use crate::service::gateway::Gateway;

/// The effects of a new retention or history on all shards.
#[derive(Debug, Default)]
pub(crate) struct LimitEffects {
    /// The sales that leave memory, and are too old for the history.
    pub(crate) forgotten: u64,
    /// The other sales that leave memory.
    pub(crate) filed: u64,
    /// The filed rows that are too old for the history.
    pub(crate) rows_forgotten: u64,
    /// The first items whose limit counts a buyer's sales for a shorter time.
    pub(crate) limited: BTreeSet<ItemName>,
    /// The first items with sales that leave memory unshipped.
    pub(crate) unshipped: BTreeSet<ItemName>,
}

impl LimitEffects {
    fn add(&mut self, ledger: &Ledger, change: LimitChange, now: UnixMs, items_max: usize) {
        let history_ms = change.history_ms.unwrap_or(ledger.capacity().history_ms);
        let history = ledger.history();
        self.rows_forgotten += history.figures_of(history.older_than(history_ms, now)).rows;
        if ledger.capacity().keeps_every_sale {
            if !change.decides_on_old_sales() {
                return;
            }
            let fate = if history_ms > 0 { &mut self.filed } else { &mut self.forgotten };
            *fate += ledger.sales_beyond_retention();
        }
        let Some(ms) = change.sold_retention_ms else { return };
        let leaving = ledger.sales_older_than(ms, now);
        let gone = if history_ms > ms { ledger.sales_older_than(history_ms, now) } else { leaving };
        self.forgotten += gone;
        self.filed += leaving - gone;
        self.limited.extend(ledger.limits_shortened_by(ms).take(items_max).cloned());
        self.unshipped.extend(ledger.unshipped_older_than(ms, now).take(items_max).cloned());
    }
}

impl Gateway {
    pub(crate) fn capacity(&self, shard: ShardId) -> Option<ShardCapacity> {
        self.read_local(shard, Ledger::capacity)
    }

    /// Names the items whose unshipped sales will soon count as shipped, until it has `enough`.
    /// Returns `None` if the deadline passes, or a replica is missing.
    pub(crate) async fn unshipped_due_soon(
        &self,
        now: UnixMs,
        enough: usize,
        deadline: Instant,
    ) -> Option<BTreeSet<ItemName>> {
        let mut items = BTreeSet::new();
        let mut pace = ReadPace::before(deadline);
        for shard in self.node.shards() {
            let mut next = Some(Default::default());
            while let Some(from) = next.filter(|_| items.len() < enough) {
                let step = self.read_local(shard, |it| it.unshipped_due_soon(from, now));
                let (found, after) = step.filter(|_| runtime::now() < deadline)?;
                items.extend(found);
                next = after;
                pace.end_step().await;
            }
        }
        Some(items)
    }

    /// Names up to `items_max` items of each kind and shard.
    pub(crate) fn effects_of(
        &self,
        change: LimitChange,
        now: UnixMs,
        items_max: usize,
    ) -> LimitEffects {
        let mut effects = LimitEffects::default();
        for shard in self.node.shards() {
            self.node.read_replica(shard, &mut |ledger, _| {
                effects.add(ledger, change, now.max(ledger.now()), items_max);
            });
        }
        effects
    }
}
