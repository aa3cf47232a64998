//! The limits that an operator can change: a shard's items, its retention and its history.
//!
//! They are a page of their own. Raising [`ITEMS_MAX`] instead would make a replay accept a
//! creation that was once refused, and the origin of a checkpoint hashes the cluster's settings.
//!
//! Schema version 7 keeps all sales behind an unshipped one. Version 8 would forget those at once,
//! and history can be turned on only afterwards. A shard that has such sales therefore begins
//! version 8 with a *grace period*, in which it retains each old sale and `Archive` takes none.
//!
//! A forgotten key buys again. Under `Rule::ForgettingNeedsChoice`, a shard without history
//! therefore keeps every sale in that way, until an operator sets a history, turns it off, or
//! shortens the retention.

use serde::{Deserialize, Serialize};

use crate::shop::history::SHOP_HISTORY_MS;
use crate::validate::{Checked, invalid};
use crate::{Ledger, Rule, UnixMs};

/// The maximum number of items of a shard until an operator changes it. Part of the log format.
const ITEMS_MAX: u64 = 65_536;

/// The greatest limit on a shard's items. So many take a node about 30 GB for each shard.
pub const ITEMS_PER_SHARD_MAX: u64 = 16_000_000;
/// The longest retention of sales, in ms: 3,660 days, as in the configuration.
pub const SOLD_RETENTION_MS_MAX: u64 = 3_660 * 86_400_000;

/// The length of the grace period, in days. Part of the rules of schema version 8.
const GRACE_DAYS: u64 = 7;

/// The default retention, in ms. A shorter one is a choice to forget. Part of the rules of schema
/// version 12.
const USUAL_RETENTION_MS: u64 = 90 * 86_400_000;

/// New limits. An absent one stays as it is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LimitChange {
    /// Counts copies, and deleted items that are not yet erased.
    pub items_max: Option<u64>,
    pub sold_retention_ms: Option<u64>,
    /// The age up to which a sale is filed instead of forgotten. Zero ends the history.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history_ms: Option<u64>,
}

impl LimitChange {
    /// Returns whether the limits say what becomes of old sales.
    pub fn decides_on_old_sales(self) -> bool {
        self.history_ms.is_some()
            || self.sold_retention_ms.is_some_and(|ms| ms < USUAL_RETENTION_MS)
    }
}

#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct StoredLimits {
    set: LimitChange,
    /// A sale of this age may have been forgotten, although the retention is longer again.
    shortest_retention_ms: Option<u64>,
    /// The history may lack the sales that were placed until this time, however long it is now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    forgotten_until: Option<UnixMs>,
    /// The ledger time at which the grace period ends, unless the history is set before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    grace_until: Option<u64>,
}

/// A shard's limits and its use of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShardCapacity {
    pub items: u64,
    pub items_max: u64,
    /// The sold holds that are remembered.
    pub sales: u64,
    pub sold_retention_ms: u64,
    /// The least retention of sales: that of receipts.
    pub sold_retention_ms_min: u64,
    pub history_ms: u64,
    /// Whether no sale leaves memory, because there is no history and nobody has chosen to forget.
    pub keeps_every_sale: bool,
}

impl Ledger {
    pub(crate) fn items_max(&self) -> u64 {
        self.limits.get().0.set.items_max.unwrap_or(ITEMS_MAX)
    }

    /// Returns the number that the limit applies to. Order books do not count.
    fn counted_items(&self) -> u64 {
        self.items.len().saturating_sub(self.names.order_books()) as u64
    }

    /// Refuses a new item on a full shard.
    pub(crate) fn check_room_for_item(&self) -> Checked<()> {
        let most = self.homes().effective(self.items_max());
        if self.counted_items() < most {
            return Ok(());
        }
        if !self.follows(Rule::ItemLimitCanBeRaised) {
            let rule = format!(
                "cannot be created: its shard has {most} items. Close and delete finished items; \
                 a deleted item frees its place once its records are erased"
            );
            return invalid("item", &rule);
        }
        let rule = format!(
            "cannot be created: its shard has reached its limit of {most} items. Raise it with \
             `holdfast cluster limits`, or close and delete finished items; a deleted item frees \
             its place once its records are erased"
        );
        invalid("item", &rule)
    }

    pub(crate) fn sold_retention_ms(&self) -> u64 {
        let first = self.context.settings.sold_retention_ms;
        self.limits.get().0.set.sold_retention_ms.unwrap_or(first)
    }

    pub(crate) fn history_ms(&self) -> u64 {
        let first = if self.homes().rule.is_implied() { 0 } else { SHOP_HISTORY_MS };
        self.limits.get().0.set.history_ms.unwrap_or(first)
    }

    /// Returns whether the history may ever have differed from the cluster's first one.
    pub(crate) fn is_history_set(&self) -> bool {
        self.limits.get().0.set.history_ms.is_some()
    }

    /// Returns whether old sales are filed instead of forgotten.
    pub(crate) fn has_history(&self) -> bool {
        self.history_ms() > 0 && self.follows(Rule::OldSalesAreFiled)
    }

    /// Begins the grace period if the switch to [`Rule::SalesAreRetainedAlone`] calls for one.
    pub(crate) fn begin_grace(&mut self) {
        if self.has_overdue_shipment() && !self.has_history() {
            let until = self.now().0.saturating_add(GRACE_DAYS * 86_400_000);
            self.limits.update(&mut self.context, |stored| stored.0.grace_until = Some(until));
        }
    }

    pub(crate) fn keeps_every_sale(&self) -> bool {
        let sold_retention_ms = Some(self.sold_retention_ms());
        let limits = LimitChange { sold_retention_ms, ..self.limits.get().0.set };
        self.follows(Rule::ForgettingNeedsChoice)
            && self.history_ms() == 0
            && !limits.decides_on_old_sales()
    }

    /// Returns whether old sales stay in memory, because history may yet begin.
    pub(crate) fn awaits_choice(&self) -> bool {
        let grace_until = self.limits.get().0.grace_until;
        grace_until.is_some_and(|until| self.settled_time().0 < until) || self.keeps_every_sale()
    }

    /// Returns the operator's warning if [`Rule::SalesAreRetainedAlone`] would begin with a grace
    /// period on this shard. `allows_history` says whether the cluster can then have a history
    /// without a regroup.
    pub fn grace_warning(&self, allows_history: bool) -> Option<String> {
        if self.follows(Rule::SalesAreRetainedAlone) || !self.has_overdue_shipment() {
            return None;
        }
        let verb = if allows_history { "cluster limits --history 3660d" } else { "regroup" };
        Some(format!(
            "Unshipped sales have kept the later sales of their items beyond the retention. \
             Version 8 forgets those later sales after {GRACE_DAYS} days. To keep them, run \
             `holdfast {verb}` within that time"
        ))
    }

    /// Returns the shortest retention of sales that this shard has ever had, in ms.
    pub(crate) fn shortest_retention_ms(&self) -> u64 {
        let first = self.context.settings.sold_retention_ms;
        self.limits.get().0.shortest_retention_ms.unwrap_or(first)
    }

    /// Returns a time after which every sale of a live item is in memory or filed, as of `now`.
    pub fn forgotten_until(&self, now: UnixMs) -> UnixMs {
        let kept_ms = self.shortest_retention_ms().max(self.history_ms());
        let noted = self.limits.get().0.forgotten_until.unwrap_or_default();
        noted.max(UnixMs(now.0.saturating_sub(kept_ms)))
    }

    /// Notes that sales which were placed until this time may be gone for good.
    pub(crate) fn note_forgotten(&mut self, until: UnixMs) {
        self.limits.update(&mut self.context, |stored| {
            stored.0.forgotten_until = stored.0.forgotten_until.max(Some(until));
        });
    }

    pub fn capacity(&self) -> ShardCapacity {
        ShardCapacity {
            items: self.counted_items(),
            items_max: self.items_max(),
            sales: self.figures().holds_sold,
            sold_retention_ms: self.sold_retention_ms(),
            sold_retention_ms_min: self.context.settings.receipt_retention_ms,
            history_ms: self.history_ms(),
            keeps_every_sale: self.keeps_every_sale(),
        }
    }

    /// Sets limits under which this shard can keep everything that one of `others` does.
    pub(crate) fn take_greatest_limits(&mut self, others: &[Ledger]) {
        let of = |limit: fn(&Ledger) -> u64| others.iter().map(limit);
        let items_max = of(Ledger::items_max).max();
        let sold_retention_ms = of(Ledger::sold_retention_ms).max();
        let limits = StoredLimits {
            set: LimitChange {
                items_max,
                sold_retention_ms,
                history_ms: of(Ledger::history_ms).max(),
            },
            shortest_retention_ms: of(Ledger::shortest_retention_ms).min(),
            forgotten_until: others.iter().map(|it| it.forgotten_until(it.now())).max(),
            grace_until: others.iter().filter_map(|it| it.limits.get().0.grace_until).max(),
        };
        self.limits.update(&mut self.context, |stored| stored.0 = limits);
    }

    pub(crate) fn change_limits(&mut self, change: LimitChange) {
        if change.history_ms > Some(self.history_ms()) {
            self.note_forgotten(self.forgotten_until(self.now()));
        }
        let before_ms = self.sold_retention_ms();
        let shortest_ms = self.shortest_retention_ms();
        self.limits.update(&mut self.context, |stored| {
            let StoredLimits { set, shortest_retention_ms, grace_until, .. } = &mut stored.0;
            *grace_until = grace_until.filter(|_| change.history_ms.is_none());
            set.items_max = change.items_max.or(set.items_max);
            set.history_ms = change.history_ms.or(set.history_ms);
            if let Some(ms) = change.sold_retention_ms {
                (set.sold_retention_ms, *shortest_retention_ms) =
                    (Some(ms), Some(ms.min(shortest_ms)));
            }
        });
        if self.sold_retention_ms() != before_ms {
            self.reschedule_all_forgetting();
        }
    }
}
