//! Reads which tenants exist, and what each of them has.

use std::collections::BTreeSet;

use holdfast_ledger::cluster::access::TenantStage;
use holdfast_ledger::events::{ALL_TENANTS, EventPosition};
use holdfast_ledger::{DoomedItem, Ledger, ROSTER_SHARD, TenantFigures};

use super::pace::ReadPace;
use crate::access::Denial;
use crate::service::gateway::Gateway;

impl Gateway {
    /// Returns the tenants that have items, orders, a token, limits or a webhook, or are barred.
    pub(crate) fn tenant_names(&self) -> Option<BTreeSet<String>> {
        let mut names = BTreeSet::new();
        let read = |ledger: &Ledger| {
            let barred = ledger.access().removals().filter(|it| it.stage != TenantStage::Open);
            let others = barred.map(|it| &*it.tenant).chain(ledger.tenants_with_data());
            let named = ledger.webhooks().map(|hook| &*hook.spec.tenant).chain(others);
            Vec::from_iter(named.map(str::to_owned).chain(ledger.access().tenants().into_keys()))
        };
        for shard in self.node.shards() {
            names.extend(self.read_local(shard, read)?);
        }
        names.remove(ALL_TENANTS);
        Some(names)
    }

    pub(crate) fn tenant_stage(&self, tenant: &str) -> Option<TenantStage> {
        self.read_local(ROSTER_SHARD, |ledger| {
            let removal = ledger.access().removals().find(|it| it.tenant == tenant);
            removal.map_or_default(|it| it.stage)
        })
    }

    /// As `AccessControl::is_barred`, which follows a starting replica only at intervals.
    pub(crate) fn is_barred(&self, tenant: &str) -> Result<bool, Denial> {
        self.access.is_barred(tenant).or_else(|_| {
            self.read_local(ROSTER_SHARD, |ledger| self.access.follow(ledger.access()));
            self.access.is_barred(tenant)
        })
    }

    pub(crate) fn has_data_of(&self, tenant: &str) -> bool {
        let mut shards = self.node.shards().into_iter();
        shards.any(|shard| self.read_local(shard, |it| it.has_data_of(tenant)) == Some(true))
    }

    pub(crate) async fn tenant_figures(
        &self,
        tenant: &str,
        pace: &mut ReadPace,
    ) -> Option<TenantFigures> {
        let mut figures = TenantFigures::default();
        for shard in self.node.shards() {
            let mut after = None;
            loop {
                let step = |ledger: &Ledger| {
                    let mut sum = figures;
                    (ledger.add_tenant_figures(tenant, after.as_deref(), &mut sum), sum)
                };
                (after, figures) = self.read_local(shard, step)?;
                pace.end_step().await;
                if after.is_none() {
                    break;
                }
            }
        }
        Some(figures)
    }

    /// Returns the next items that a tenant's deletion takes. The order book comes last, because
    /// its orders must end first.
    pub(crate) fn items_to_delete(&self, tenant: &str) -> Option<Vec<DoomedItem>> {
        let mut items = Vec::new();
        for shard in self.node.shards() {
            items.extend(self.read_local(shard, |ledger| ledger.first_items_of(tenant))?);
        }
        if items.len() > 1 {
            items.retain(|item| item.name.stock_item().is_some());
        }
        Some(items)
    }

    /// Returns the end of the entries that each replica has applied.
    pub(crate) fn applied_positions(&self) -> Option<Vec<EventPosition>> {
        let end = |ledger: &Ledger| EventPosition::end_of(ledger.applied().0);
        self.node.shards().into_iter().map(|shard| self.read_local(shard, end)).collect()
    }
}
