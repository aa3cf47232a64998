//! Answers queries, each at one applied index and its ledger time.
//!
//! A hold reads as expired exactly when its units read as available.

use std::collections::BTreeSet;
use std::ops::Bound;

use super::audit::{AuditSource, RECOUNT_HOLDS_MAX};
use crate::collect::CollectTree;
use crate::holds::bucket::Bucket;
use crate::holds::item::StoredItem;
use crate::holds::record::HoldRecord;
use crate::holds::slot::HoldSlot;
use crate::{
    Availability, BucketStock, Found, HoldState, ItemName, ItemRef, Ledger, NameRef, Query,
    Receipt, RecordAddress, ScopeRef, ShardId, StockFacts,
};

/// The maximum number of results: one more than the largest page, to detect a next page.
const ANSWERS_MAX: usize = 10_001;

impl Ledger {
    /// Answers a query from applied state, at applied ledger time.
    pub fn run_query(&self, query: &Query) -> Found {
        self.find(query).unwrap_or(Found::NotFound)
    }

    fn find(&self, query: &Query) -> Option<Found> {
        let named = |name: &ItemName| self.named(name.borrowed());
        Some(match query {
            Query::Hold { id, tenant } => {
                let hold = self.hold(id, tenant).ok()?;
                // The lines could be filed before a second read.
                let is_leaving = hold.record.is_retained() && self.has_history();
                Found::Hold(if is_leaving {
                    self.view_with_lines(&hold)
                } else {
                    self.view_of(&hold)
                })
            }
            Query::Receipt(scope) => self.find_receipt(scope.borrowed())?,
            Query::Item(name) => {
                let (key, item) = named(name)?;
                Found::Item(Box::new(item.view(key)?))
            }
            Query::Items { tenant, after, limit } => {
                let items = self.items_of_tenant(tenant, after.as_deref());
                let views = items.filter_map(|(key, item)| item.view(key));
                Found::Items(views.take(bounded(*limit)).collect())
            }
            Query::Availability(name) => {
                Found::Availability(Box::new(self.availability(named(name)?)))
            }
            Query::Stock(name) => {
                Found::Availability(Box::new(self.availability_with_facts(named(name)?)))
            }
            Query::Links(name) => Found::Links(Box::new(self.links_of(named(name)?.0)?)),
            Query::Audit(name) => self.find_audit(named(name)?, AuditSource::Records),
            Query::Sums(name) => self.find_audit(named(name)?, AuditSource::SlotSums),
            Query::Recount { name, from } => {
                Found::Recount(self.recount(named(name)?.0, *from, RECOUNT_HOLDS_MAX))
            }
            Query::Holds { name, buyer, state, after, limit } => {
                let wanted = HoldFilter { buyer: buyer.as_deref(), state: *state };
                self.find_holds(named(name)?, &wanted, after.as_ref(), bounded(*limit))
            }
            Query::SoldOut { tenant, after, limit } => {
                self.find_sold_out(tenant, after.as_deref(), *limit)
            }
            Query::Levels(item) => Found::Levels(Box::new(self.levels(*item)?)),
            Query::Copy { item, shard } => Found::Copy(Box::new(self.desired_copy(*item, *shard)?)),
            Query::Duties { after, limit } => self.find_duties(*after, *limit),
            Query::Roster => {
                Found::Roster { roster: Box::new(self.roster().clone()), now: self.now() }
            }
        })
    }

    /// Returns the name of an item's default region, when the item is known here.
    pub fn default_region(&self, name: NameRef<'_>) -> Option<&str> {
        let (_, item) = self.named(name)?;
        item.region(None).map(|region| &*region.name)
    }

    /// Returns whether a placing key has a record here. Filed keys have none.
    pub fn knows_key(&self, scope: ScopeRef<'_>) -> bool {
        let found = self.locate(self.hashes(scope.buyer, scope.key), scope);
        found.is_ok_and(|(location, ..)| location.sequence.is_some())
    }

    fn find_receipt(&self, scope: ScopeRef<'_>) -> Option<Found> {
        let found = self.locate(self.hashes(scope.buyer, scope.key), scope).ok()?;
        let Ok((location, ..)) = self.admit_key(found, scope, &[]) else {
            return self.referral_of(scope).map(Found::Referred);
        };
        let Some(sequence) = location.sequence else {
            return Some(Found::Receipt(Receipt::Unknown));
        };
        let hold =
            self.view_at(RecordAddress { bucket: location.bucket, slot: location.slot, sequence });
        Some(Found::Receipt(hold.map_or(Receipt::Voided, Receipt::Committed)))
    }

    /// Returns a tenant's items on this shard from `after` on, by name.
    pub(super) fn items_of_tenant<'a>(
        &'a self,
        tenant: &'a str,
        after: Option<&str>,
    ) -> impl Iterator<Item = (ItemRef, &'a StoredItem)> {
        let names = self.names.of_tenant(tenant, after.map_or(Bound::Unbounded, Bound::Excluded));
        names.filter_map(|(_, key)| Some((key, self.items.get(&key)?)))
    }

    /// Returns up to `limit` names of items at home here that begin with `prefix`, in order.
    pub fn names_at_home(
        &self,
        tenant: &str,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Vec<String> {
        let first = prefix.max(after.unwrap_or_default());
        self.names
            .of_tenant(tenant, Bound::Included(first))
            .take_while(|(name, _)| name.starts_with(prefix))
            .filter(|(name, key)| {
                self.homes().of_item(tenant, key.home) == self.context.shard && after != Some(*name)
            })
            .map(|(name, _)| name.to_owned())
            .take(limit)
            .collect()
    }

    /// Returns an item's stock on this shard, and the other shards that have buckets of it.
    pub fn stock_here(&self, name: NameRef<'_>) -> Option<(Availability, BTreeSet<ShardId>)> {
        let (key, item) = self.named(name)?;
        let shards = item.record.layout.iter().map(|bucket| bucket.shard);
        let others = shards.filter(|shard| *shard != self.context.shard);
        Some((self.availability_with_facts((key, item)), others.collect_tree()))
    }

    fn availability_with_facts(&self, (key, item): (ItemRef, &StoredItem)) -> Availability {
        let shipped = self.buckets_of(key).map(Bucket::shipped).fold(0, u64::saturating_add);
        let on_request = self.hall(key).and_then(|hall| hall.free_on_request());
        let facts = StockFacts {
            revision: item.record.revision,
            shipped,
            shelf: self.shelf_of(key),
            on_request,
            untracked_short: self.untracked_short(key),
        };
        Availability { facts: Some(facts), ..self.availability((key, item)) }
    }

    fn availability(&self, (key, item): (ItemRef, &StoredItem)) -> Availability {
        let now = self.context.now.0;
        let buckets = self.buckets_of(key).map(|bucket| BucketStock {
            bucket: bucket.key.bucket,
            region: (*item.region_name(bucket.region)).to_owned(),
            available: bucket.sellable(now),
            held: bucket.live(now),
            sold: bucket.stock.sold(),
            in_transit_out: bucket.stock.unsettled(),
            earmarked: bucket.earmarked(now),
        });
        Availability {
            number: key.item,
            total: item.record.home.as_ref().map(|home| home.total),
            mode: item.record.mode,
            invariant_broken: item.record.invariant_broken,
            opens_at: item.opening(&self.context),
            closes_at: item.closing(&self.context),
            buckets: buckets.collect(),
            as_of: self.context.now,
            facts: None,
        }
    }

    fn find_sold_out(&self, tenant: &str, after: Option<&str>, limit: u32) -> Found {
        let items = self.items_of_tenant(tenant, after);
        let sold_out = items.filter_map(|(key, item)| self.sold_out_entry(key, item));
        Found::SoldOut(sold_out.take(bounded(limit)).collect())
    }
}

pub(super) struct HoldFilter<'a> {
    pub(super) buyer: Option<&'a str>,
    pub(super) state: Option<HoldState>,
}

impl HoldFilter<'_> {
    /// Returns whether a slot has no match, however many sales it keeps.
    pub(super) fn skips(&self, slot: &HoldSlot) -> bool {
        self.state == Some(HoldState::Held) && slot.units.held == 0
    }

    pub(super) fn names(&self, record: &HoldRecord<'_>, now: u64) -> bool {
        let Some(state) = record.status_at(now).hold_state() else { return false };
        self.state.is_none_or(|wanted| wanted == state)
            && self.buyer.is_none_or(|buyer| record.buyer == Some(buyer))
    }
}

fn bounded(limit: u32) -> usize {
    usize::try_from(limit).unwrap_or(ANSWERS_MAX).min(ANSWERS_MAX)
}
