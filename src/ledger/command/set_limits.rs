//! Changes one shard's limits. `capacity.rs` stores them.

use super::prelude::*;
use crate::cluster::capacity::{ITEMS_PER_SHARD_MAX, SOLD_RETENTION_MS_MAX};
use crate::shop::history::HISTORY_MS_MAX;

/// Changes a shard's limits. A repetition changes nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetLimits {
    pub shard: ShardId,
    pub change: LimitChange,
}

impl Handler for SetLimits {
    type Plan = ();

    fn since(set: &Self) -> SchemaVersion {
        set.change.history_ms.map_or(SchemaVersion(6), |_| SchemaVersion(8))
    }

    fn destination(set: &Self) -> Destination<'_> {
        Destination::Shard(set.shard)
    }

    fn check(set: &Self, ledger: &Ledger) -> Checked<()> {
        ledger.check_shard(set.shard)?;
        let items = ledger.items_max();
        let least_ms = ledger.context.settings.receipt_retention_ms;
        let LimitChange { items_max, sold_retention_ms, history_ms } = set.change;
        if items_max.is_some_and(|items| !(1..=ITEMS_PER_SHARD_MAX).contains(&items)) {
            return invalid("items_per_shard", &format!("must be from 1 to {ITEMS_PER_SHARD_MAX}"));
        }
        if sold_retention_ms.is_some_and(|ms| !(least_ms..=SOLD_RETENTION_MS_MAX).contains(&ms)) {
            let rule = format!("must be from {least_ms} to {SOLD_RETENTION_MS_MAX}");
            return invalid("sold_retention_ms", &rule);
        }
        if let Some(ms @ 1..) = history_ms {
            require(ms <= HISTORY_MS_MAX, "history_ms", "must be at most 36,600 days")?;
            require(ledger.keeps_tenants_whole(), "history_ms", "needs a cluster with --shop")?;
        }
        let is_known = history_ms
            .is_none_or(|new| new == ledger.history_ms() && !ledger.awaits_choice())
            && items_max.is_none_or(|new| new == items)
            && sold_retention_ms.is_none_or(|new| new == ledger.sold_retention_ms());
        if is_known { answer_now(Answer::Noted) } else { Ok(()) }
    }

    fn apply(set: &Self, (): (), ledger: &mut Ledger) -> Answer {
        ledger.change_limits(set.change);
        Answer::Noted
    }
}
