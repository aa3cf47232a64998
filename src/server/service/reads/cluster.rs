//! Reads the cluster's own records (access, webhooks), and the figures of a replica.

use std::collections::BTreeMap;

use holdfast_ledger::cluster::access::{ActionRecord, TenantLimits, TokenRecord};
use holdfast_ledger::cluster::webhooks::{WebhookProgress, WebhookRecord};
use holdfast_ledger::{Ledger, ROSTER_SHARD, ShardId, UnixMs, WaitingFigures};

use crate::service::gateway::Gateway;

/// The figures of a replica that `ShardStatus` lacks.
#[derive(Debug, Default)]
pub(crate) struct ReplicaFigures {
    /// The holds placed in runs since the ledger was loaded.
    pub(crate) placed_in_runs: u64,
    pub(crate) waiting: WaitingFigures,
    /// The ended carts whose lines have not all acknowledged the end.
    pub(crate) carts_owing: usize,
    /// When the oldest of those carts ended.
    pub(crate) owing_since: Option<UnixMs>,
}

impl Gateway {
    pub(crate) fn tokens(&self) -> Option<Vec<TokenRecord>> {
        self.read_local(ROSTER_SHARD, |ledger| ledger.access().tokens().cloned().collect())
    }

    pub(crate) fn tenant_limits(&self) -> Option<BTreeMap<String, TenantLimits>> {
        self.read_local(ROSTER_SHARD, |ledger| ledger.access().tenants())
    }

    /// Returns the first `limit` tenants that have items, each with the most holds that one shard
    /// remembers for it.
    pub(crate) fn tenants_with_items(&self, limit: usize) -> Vec<(String, u64)> {
        let read = |ledger: &Ledger| {
            let names = ledger.tenants_with_items().take(limit);
            Vec::from_iter(names.map(|name| (name.to_owned(), ledger.remembered_holds(name))))
        };
        let mut tenants = BTreeMap::new();
        let shards = self.node.shards().into_iter();
        for (name, holds) in shards.filter_map(|shard| self.read_local(shard, read)).flatten() {
            let most = tenants.entry(name).or_insert(0);
            *most = holds.max(*most);
        }
        tenants.into_iter().take(limit).collect()
    }

    /// Returns up to `limit` audited actions numbered below `before`, newest first.
    pub(crate) fn actions(&self, before: u64, limit: usize) -> Option<Vec<(u64, ActionRecord)>> {
        self.read_local(ROSTER_SHARD, |ledger| {
            let page = ledger.access().actions().filter(|(number, _)| *number < before).take(limit);
            page.map(|(number, action)| (number, action.clone())).collect()
        })
    }

    /// Returns the key from which the webhooks' secrets are derived.
    pub(crate) fn cluster_key(&self) -> Option<[u8; 16]> {
        self.read_local(ROSTER_SHARD, Ledger::cluster_key)
    }

    pub(crate) fn webhooks_of(&self, tenant: &str) -> Option<Vec<WebhookRecord>> {
        self.read_local(ROSTER_SHARD, |ledger| {
            ledger.webhooks().filter(|hook| hook.spec.tenant == tenant).cloned().collect()
        })
    }

    pub(crate) fn webhook_progress(&self) -> Vec<WebhookProgress> {
        let read = |ledger: &Ledger| ledger.webhooks().map(|hook| hook.progress.clone()).collect();
        self.read_local(ROSTER_SHARD, read).unwrap_or_default()
    }

    /// Returns the time of the restore or recovery that made this cluster, and all webhooks.
    pub(crate) fn restore_with_webhooks(&self) -> Option<(UnixMs, Vec<WebhookRecord>)> {
        self.read_local(ROSTER_SHARD, |it| {
            Some((it.recovered_at()?, it.webhooks().cloned().collect()))
        })?
    }

    pub(crate) fn retained_records(&self) -> u64 {
        let shards = self.node.shards().into_iter();
        shards.filter_map(|shard| self.read_local(shard, Ledger::retained_records)).sum()
    }

    pub(crate) fn replica_figures(&self, shard: ShardId) -> ReplicaFigures {
        let read = |ledger: &Ledger| {
            let placed_in_runs = ledger.placed_in_runs();
            let waiting = ledger.waiting_figures();
            let (carts_owing, owing_since) = ledger.cart_backlog();
            ReplicaFigures { placed_in_runs, waiting, carts_owing, owing_since }
        };
        self.read_local(shard, read).unwrap_or_default()
    }
}
