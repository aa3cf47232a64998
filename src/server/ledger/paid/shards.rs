//! Reads all shards of a cluster, one short read at a time.

use crate::server::ledger::cart::{BundlePart, RECOVERY_NOTE};
use crate::server::ledger::seats::UnitIds;
use crate::server::ledger::{
    Found, HoldId, HoldState, HoldView, ItemName, KeyScope, Ledger, PAID_NOTE, Query, Receipt,
    ShardId,
};

/// Passes one shard's ledger to a function.
type ReplicaReader<'a> = dyn Fn(ShardId, &mut dyn FnMut(&Ledger)) + Sync + 'a;

/// The ledgers of a cluster. A read may lock its replica, so it must not start another read.
#[derive(Clone, Copy)]
pub(crate) enum Shards<'a> {
    /// Ledgers that nothing else changes, indexed by shard.
    Offline(&'a [Ledger]),
    /// This many replicas of a running node.
    Replicas(u16, &'a ReplicaReader<'a>),
}

impl Shards<'_> {
    pub(super) fn count(self) -> u16 {
        match self {
            Shards::Offline(ledgers) => u16::try_from(ledgers.len()).unwrap_or(u16::MAX),
            Shards::Replicas(count, _) => count,
        }
    }

    /// Reads one shard.
    pub(crate) fn at<T>(self, shard: ShardId, read: impl Fn(&Ledger) -> Option<T>) -> Option<T> {
        match self {
            Shards::Offline(ledgers) => read(ledgers.get(usize::from(shard.0))?),
            Shards::Replicas(_, reader) => {
                let mut found = None;
                reader(shard, &mut |ledger| found = read(ledger));
                found
            }
        }
    }

    /// Returns the result of the first shard that has one.
    pub(crate) fn find<T>(self, read: impl Fn(&Ledger) -> Option<T>) -> Option<T> {
        (0..self.count()).find_map(|shard| self.at(ShardId(shard), &read))
    }

    pub(crate) fn any(self, test: impl Fn(&Ledger) -> bool) -> bool {
        self.find(|ledger| test(ledger).then_some(())).is_some()
    }

    /// Reads the home shard of an item.
    pub(super) fn at_home<T>(
        self,
        name: &ItemName,
        read: impl Fn(&Ledger) -> Option<T>,
    ) -> Option<T> {
        self.at(self.find(|it| Some(it.homes()))?.of(name.borrowed()), read)
    }

    pub(super) fn has_item(self, name: &ItemName) -> bool {
        self.at_home(name, |it| it.named(name.borrowed()).map(drop)).is_some()
    }
}

/// Returns the parts of a bundle. Any other item has none.
pub(crate) fn includes_of(ledgers: Shards<'_>, name: &ItemName) -> Vec<BundlePart> {
    ledgers.at_home(name, |it| Some(it.includes_of(name.borrowed())?.to_vec())).unwrap_or_default()
}

/// Returns the region that a placement with this scope has used, unless its item is unknown.
pub(super) fn region_of(ledgers: Shards<'_>, scope: &KeyScope) -> Option<String> {
    let default = |it: &Ledger| it.default_region(scope.name.borrowed()).map(str::to_owned);
    scope.region.clone().or_else(|| ledgers.find(default))
}

/// Finds the shard that owns a key, and the key's receipt. A whole cart that a running cluster has
/// recorded as a substitute counts as the key's own.
pub(crate) fn receipt(ledgers: Shards<'_>, scope: &KeyScope) -> Option<(ShardId, Receipt)> {
    let query = Query::Receipt(scope.clone());
    ledgers.find(|ledger| {
        let Found::Receipt(receipt) = ledger.run_query(&query) else { return None };
        let cart =
            ledger.substitute_view(scope.borrowed(), 0).filter(|it| it.requested_lines() > 0);
        Some((ledger.context.shard, cart.map_or(receipt, Receipt::Committed)))
    })
}

/// Finds the hold of a key, and its shard.
pub(crate) fn hold_of(ledgers: Shards<'_>, scope: &KeyScope) -> Option<(ShardId, Box<HoldView>)> {
    let (shard, Receipt::Committed(hold)) = receipt(ledgers, scope)? else { return None };
    Some((shard, hold))
}

/// Finds the order of a row's buyer and key, or its substitute.
pub(crate) fn order_of(ledgers: Shards<'_>, row: &KeyScope) -> Option<(ShardId, Box<HoldView>)> {
    hold_of(ledgers, &row.in_book())
}

/// Finds a hold and its shard.
pub(crate) fn hold_by_id(
    ledgers: Shards<'_>,
    id: HoldId,
    tenant: &str,
) -> Option<(ShardId, Box<HoldView>)> {
    let query = Query::Hold { id, tenant: tenant.to_owned() };
    ledgers.find(|ledger| {
        let Found::Hold(hold) = ledger.run_query(&query) else { return None };
        Some((ledger.context.shard, hold))
    })
}

pub(super) fn is_sold(hold: &HoldView) -> bool {
    matches!(hold.state, HoldState::Sold | HoldState::Returned)
}

/// Returns whether the shop has released a hold. A release by a recovery is no verdict.
pub(super) fn is_cancelled(hold: &HoldView) -> bool {
    hold.state == HoldState::Released
        && !matches!(hold.note.as_deref(), Some(PAID_NOTE | RECOVERY_NOTE))
}

pub(crate) fn seats_of(hold: &HoldView) -> &[String] {
    hold.facts.as_ref().and_then(|facts| facts.units.as_deref()).unwrap_or_default()
}

pub(crate) fn unit_ids(seats: &[String]) -> Option<UnitIds> {
    (!seats.is_empty()).then(|| UnitIds(seats.join("\n")))
}
