//! Reads the sales of the last hour, and the steps of the catalogue.

use holdfast_ledger::holds::recent_sales::{MINUTES_KEPT, SECONDS_KEPT, SalesPoint, SalesRate};
use holdfast_ledger::{CatalogFigures, Ledger, NameRef, ShardId, UnixMs};
use serde::{Deserialize, Serialize};

use crate::service::gateway::Gateway;

/// The units sold up to a moment. Part of the peer format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SalesHistory {
    pub(crate) until: UnixMs,
    /// Sales up to this time may be missing.
    pub(crate) complete_from: UnixMs,
    /// By minute. The last one contains `until`.
    pub(crate) minutes: Vec<u64>,
    /// By second. The last one contains `until`.
    pub(crate) seconds: Vec<u64>,
    /// The share of the units that are parts of bundles, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) parts: Option<Box<SalesHistory>>,
}

/// Returns the step that lies `back` steps before the last.
fn step_at(steps: &mut [u64], back: u64) -> Option<&mut u64> {
    steps.iter_mut().nth_back(usize::try_from(back).ok()?)
}

impl SalesHistory {
    fn empty(until: UnixMs) -> SalesHistory {
        let minutes = vec![0; MINUTES_KEPT as usize];
        let seconds = vec![0; SECONDS_KEPT as usize];
        SalesHistory { until, complete_from: UnixMs(0), minutes, seconds, parts: None }
    }

    fn parts_mut(&mut self) -> &mut SalesHistory {
        self.parts.get_or_insert_with(|| Box::new(SalesHistory::empty(self.until)))
    }

    fn add(&mut self, SalesPoint { second, units }: SalesPoint) {
        let last = self.until.0 / 1000;
        let second = second.min(last);
        let minute = step_at(&mut self.minutes, last / 60 - second / 60);
        for step in [minute, step_at(&mut self.seconds, last - second)].into_iter().flatten() {
            *step = step.saturating_add(units);
        }
    }

    /// Adds the sales that only another node knows. Both have counted the same entries at the same
    /// ledger times, so the greater count of a step is the more complete one.
    pub(crate) fn complete_with(&mut self, other: &SalesHistory) {
        // The other node lags, and lacks some of the same sales.
        if other.until < self.complete_from {
            return;
        }
        self.complete_from = self.complete_from.min(other.complete_from);
        if let Some(parts) = &other.parts {
            self.parts_mut().complete_with(parts);
        }
        let series = [
            (&mut self.minutes, &other.minutes, 60_000),
            (&mut self.seconds, &other.seconds, 1000),
        ];
        for (own, theirs, step_ms) in series {
            let own_last = self.until.0 / step_ms;
            let their_last = other.until.0 / step_ms;
            for (step, units) in (0..=their_last).rev().zip(theirs.iter().rev()) {
                if let Some(known) = own_last.checked_sub(step).and_then(|it| step_at(own, it)) {
                    *known = (*known).max(*units);
                }
            }
        }
    }
}

impl Gateway {
    /// Returns the later of the node's time and that of its replicas.
    pub(crate) fn sales_time(&self, shards: &[ShardId]) -> UnixMs {
        let applied = shards.iter().filter_map(|shard| self.read_local(*shard, Ledger::now));
        applied.fold(self.access.now(), UnixMs::max)
    }

    /// Returns the sales of a tenant or of one of its items, given every shard of the cluster.
    pub(crate) fn sales_history(
        &self,
        tenant: &str,
        item: Option<&str>,
        shards: &[ShardId],
    ) -> SalesHistory {
        let mut history = SalesHistory::empty(self.sales_time(shards));
        let bundles = if item.is_none() { self.bundle_names(tenant) } else { Vec::new() };
        for item in &bundles {
            self.add_parts(&mut history, NameRef { tenant, item }, shards);
        }
        for shard in shards {
            self.node.read_replica(*shard, &mut |ledger, _| {
                history.complete_from = history.complete_from.max(ledger.sales_complete_from());
                ledger.recent_sales(tenant, item).iter().for_each(|point| history.add(*point));
            });
        }
        history
    }

    /// Adds the parts of a bundle's recent sales to `history.parts`.
    fn add_parts(&self, history: &mut SalesHistory, bundle: NameRef<'_>, shards: &[ShardId]) {
        let Some(parts) = self.included_units(bundle) else { return };
        for shard in shards {
            self.node.read_replica(*shard, &mut |ledger, _| {
                for point in ledger.recent_sales(bundle.tenant, Some(bundle.item)) {
                    let units = point.units.saturating_mul(parts);
                    history.parts_mut().add(SalesPoint { units, ..*point });
                }
            });
        }
    }

    /// Returns the units of parts in one unit of an item, if it is a bundle.
    pub(crate) fn included_units(&self, name: NameRef<'_>) -> Option<u64> {
        self.read_local(self.home_of(name), |ledger| {
            ledger.includes_of(name)?.iter().map(|part| part.quantity).reduce(u64::saturating_add)
        })?
    }

    /// Returns an item's recent sales, given every shard of the cluster.
    pub(crate) fn sales_rate(
        &self,
        name: NameRef<'_>,
        shards: &[ShardId],
        now: UnixMs,
    ) -> SalesRate {
        let read = |it: &Ledger| SalesRate::of(it.recent_sales(name.tenant, Some(name.item)), now);
        let rates = shards.iter().filter_map(|shard| self.read_local(*shard, read));
        rates.fold(SalesRate::default(), SalesRate::plus)
    }

    /// Runs [`Ledger::catalog_step`] on a shard.
    pub(crate) fn catalog_step(
        &self,
        shard: ShardId,
        names: (&str, &str),
        (after, now): (Option<&str>, UnixMs),
        visit: &mut dyn FnMut(&str, Option<CatalogFigures>),
    ) -> Option<String> {
        let mut next = None;
        self.node
            .read_replica(shard, &mut |it, _| next = it.catalog_step(names, after, now, visit));
        next
    }
}
