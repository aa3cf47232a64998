//! The rule that gives each item its home shard.
//!
//! The rule is chosen at the founding and is part of a node's identity, so no replica's progress
//! affects it. Only `regroup` moves items, into a cluster with a new id. A moved item keeps its
//! key, so the `home` of an `ItemRef`, a `BucketRef` or a `HoldId` names the shard that has
//! *numbered* the item. [`Homes::of_item`] says where it lives.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{Ledger, NameRef, OrderBook, Settings, ShardId, home_shard};

/// The tenant of a request that names none. The first node leads its home.
pub const DEFAULT_TENANT: &str = "default";

/// The name that chooses an item's home shard. The order of the variants is stored data.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum HomeRule {
    /// Each item has a home of its own. Data that names no rule has this one.
    #[default]
    Item,
    /// All items of a tenant share a home.
    Tenant,
}

impl HomeRule {
    /// Returns whether this is the rule of data that names none.
    pub fn is_implied(&self) -> bool {
        *self == HomeRule::Item
    }

    /// Returns the rule's value in `cluster.homes`.
    pub fn word(self) -> &'static str {
        match self {
            HomeRule::Item => "item",
            HomeRule::Tenant => "tenant",
        }
    }
}

/// A cluster's number of shards, and its rule.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Homes {
    pub shards: u16,
    pub rule: HomeRule,
}

impl Homes {
    /// Returns the homes of the cluster that has these ledgers.
    pub fn among(ledgers: &[Ledger]) -> Homes {
        ledgers.first().map_or_default(Ledger::homes)
    }

    /// Returns the home shard of a name.
    #[inline]
    pub fn of(self, name: NameRef<'_>) -> ShardId {
        self.of_tenant(name.tenant).unwrap_or_else(|| home_shard(name, self.shards))
    }

    /// Returns the home shard of a tenant's item whose key begins with `numbered_by`.
    #[inline]
    pub fn of_item(self, tenant: &str, numbered_by: ShardId) -> ShardId {
        self.of_tenant(tenant).unwrap_or(numbered_by)
    }

    /// Returns the home of all items of a tenant, under the rule that gives it one.
    #[inline]
    pub fn of_tenant(self, tenant: &str) -> Option<ShardId> {
        match self.rule {
            HomeRule::Item => None,
            HomeRule::Tenant if tenant == DEFAULT_TENANT => Some(ShardId(0)),
            HomeRule::Tenant => Some(home_shard(OrderBook::of(tenant), self.shards)),
        }
    }

    /// Returns whether a tenant's items share a home for certain. Items that share one of several
    /// shards by their own names do so by chance, and a shop must not come to rely on that.
    pub fn keeps_tenants_whole(self) -> bool {
        self.rule == HomeRule::Tenant || self.shards == 1
    }

    /// Returns the effect of a limit for each shard. A tenant's home gets the share of all shards,
    /// so that the rule takes no capacity away.
    pub fn effective(self, limit: u64) -> u64 {
        if self.rule.is_implied() { limit } else { limit.saturating_mul(self.shards.into()) }
    }
}

impl Ledger {
    /// Returns an empty ledger that follows `rule`.
    pub fn founded(shard: ShardId, settings: Settings, rule: HomeRule) -> Ledger {
        let mut ledger = Ledger::new(shard, settings);
        if !rule.is_implied() {
            ledger.home_rule.update(&mut ledger.context, |stored| *stored = rule);
        }
        ledger
    }

    /// Returns the homes of the ledger's cluster.
    #[inline]
    pub fn homes(&self) -> Homes {
        Homes { shards: self.context.settings.shards, rule: *self.home_rule.get() }
    }

    /// Returns the other shards with buckets of a tenant's items that are at home here.
    pub fn shards_with_copies(&self, tenant: &str) -> BTreeSet<ShardId> {
        let spread = self.context.totals.spread.iter().filter_map(|key| self.items.get(key));
        let mut shards = BTreeSet::new();
        for item in spread.filter(|item| item.record.name.tenant == tenant) {
            shards.extend(item.record.layout.iter().map(|bucket| bucket.shard));
            if shards.len() == usize::from(self.context.settings.shards) {
                break;
            }
        }
        shards.remove(&self.context.shard);
        shards
    }

    pub fn keeps_tenants_whole(&self) -> bool {
        self.homes().keeps_tenants_whole()
    }

    /// Returns whether an item of this name can have a key that begins with `numbered_by`.
    pub(crate) fn may_have_numbered(&self, name: NameRef<'_>, numbered_by: ShardId) -> bool {
        self.homes().of(name) == self.homes().of_item(name.tenant, numbered_by)
    }
}
