//! Rules for rows whose sales may have left memory. Such a row is lost if history lacks it, unless:
//!
//! | the sale may be | because |
//! |---|---|
//! | forgotten | it is older than the history, or no newer than a volume that was given up |
//! | erased | it is older than its item, so a deleted item of that name may have had it |
//! | in a missing volume | it is no newer than that volume |
//! | filed in another spelling | a filed record looks like it, or was not searched |
//!
//! No index knows other spellings. A restore reads every volume, and a running node the newest.

use std::collections::{BTreeMap, BTreeSet};

use super::spelling::{KeyForm, damaged_forms, loose};
use super::{PaidSale, SalesMatch, Shards};
use crate::holds::hold::substitutes::is_paid_key;
use crate::holds::record::HoldRecord;
use crate::shop::history::{FiledHit, KnownRecords, Sought};
use crate::shop::order::references::references;
use crate::{HoldView, Ledger, RecordAddress, UnixMs};

const MAY_BE_FORGOTTEN: &str = "it was paid so long ago that its sale may be forgotten, and a \
    forgotten sale still counts as sold. Delete the row. If the sale is really lost, empty its \
    `checkout_paid_at`";

const OLDER_THAN_ITEM: &str = "it was paid before its item was created, so its sale may be \
    forgotten with a deleted item of that name. Delete the row. If the sale is really lost, empty \
    its `checkout_paid_at`";

const NOT_SEARCHED: &str = "the history lacks its key, and the node could not search that far \
    back for another spelling. Look for the sale by its buyer, and correct the row. If the sale is \
    really lost, empty its `checkout_paid_at`";

pub(super) type OrdersByReference = BTreeMap<String, Vec<HoldView>>;

/// Selects the filed records that some paid sales name, and their lookalikes.
#[derive(Default)]
pub struct WantedRows {
    keys: BTreeSet<Sought>,
    addresses: BTreeSet<RecordAddress>,
    /// The buyers of each key, both in their [`loose`] form.
    buyers_by_key: BTreeMap<KeyForm, BTreeSet<Option<String>>>,
    /// The references of each buyer's orders.
    references_by_buyer: BTreeMap<String, BTreeSet<String>>,
}

impl WantedRows {
    /// Selects the records that are `named` by key or id, and the lookalikes of `sales`.
    pub fn new(named: impl IntoIterator<Item = Sought>, sales: &[PaidSale]) -> WantedRows {
        let mut wanted = WantedRows::default();
        for sought in named {
            match sought {
                Sought::Id(id) => wanted.addresses.insert(id.address()),
                Sought::Key(_) | Sought::Adjustment(_) => wanted.keys.insert(sought),
            };
        }
        for PaidSale { scope, order_reference, .. } in sales {
            for key in KeyForm::of_row(&scope.key) {
                let buyers = wanted.buyers_by_key.entry(key).or_default();
                buyers.insert(scope.buyer.as_deref().map(loose));
            }
            if let Some(buyer) = scope.buyer.clone() {
                let references = wanted.references_by_buyer.entry(buyer).or_default();
                references.extend(order_reference.clone());
            }
        }
        wanted
    }

    pub(crate) fn has_address(&self, at: RecordAddress) -> bool {
        self.addresses.contains(&at)
    }

    /// Returns whether a row of a history volume is wanted, judging by its first record and by
    /// that record's placing `key`.
    ///
    /// The keys of substitutes and of lines on another shard are not known yet. So this takes all
    /// substitutes, which are few, and all lines of the sales' buyers.
    pub(crate) fn has_head(&self, key: Option<Sought>, record: &HoldRecord<'_>) -> bool {
        if let Some(key) = key
            && (is_paid_key(record.key) || self.keys.contains(&key))
        {
            return true;
        }
        self.is_line_or_order_of_a_buyer(record) || self.may_be_lookalike(record)
    }

    /// Returns whether a record has a sale's buyer, and is a line or has that buyer's reference.
    fn is_line_or_order_of_a_buyer(&self, record: &HoldRecord<'_>) -> bool {
        let Some(buyer) = record.buyer else { return false };
        let Some(wanted) = self.references_by_buyer.get(buyer) else { return false };
        record.is_line()
            || references(record).into_iter().flatten().any(|reference| wanted.contains(reference))
    }

    /// Returns whether a record has a sale's key and buyer in any spelling. A missing buyer, on
    /// either side, matches every buyer.
    fn may_be_lookalike(&self, record: &HoldRecord<'_>) -> bool {
        KeyForm::of_record(record.key).any(|key| {
            let Some(buyers) = self.buyers_by_key.get(&key) else { return false };
            let Some(buyer) = record.buyer else { return true };
            buyers.contains(&None) || damaged_forms(buyer).any(|form| buyers.contains(&Some(form)))
        })
    }
}

impl Shards<'_> {
    /// Returns the earliest time at which a row's sale can have been placed on its present item: a
    /// hold's lifetime before the payment, and the retention of receipts more for a late confirm.
    ///
    /// Returns `None` if the row has no time, or if its item is unknown or newer than the payment.
    fn placed_since(self, sale: &PaidSale) -> Option<UnixMs> {
        let paid_at = sale.paid_at?;
        let name = &sale.scope.name;
        self.at_home(name, |ledger| {
            let (_, item) = ledger.named(name.borrowed())?;
            let item = &item.record;
            if item.created_at > paid_at {
                return None;
            }
            let receipts_ms = ledger.context.settings.receipt_retention_ms;
            let since = paid_at.0.saturating_sub(item.lifetime_ms_ever).saturating_sub(receipts_ms);
            Some(item.created_at.max(UnixMs(since)))
        })
    }

    /// Returns the reason to list a row with a time if its key may be absent because of its age.
    pub(super) fn why_too_old(self, sale: &PaidSale) -> Option<&'static str> {
        sale.paid_at?;
        let placed_since = self.placed_since(sale);
        self.find(|ledger| {
            if !sale.may_have_left_memory(ledger) {
                return None;
            }
            if !ledger.has_history() {
                return Some(MAY_BE_FORGOTTEN);
            }
            let Some(placed_since) = placed_since else { return Some(OLDER_THAN_ITEM) };
            if placed_since <= ledger.forgotten_until(ledger.now()) {
                return Some(MAY_BE_FORGOTTEN);
            }
            let unsearched_until = self.fetched()?.unsearched?;
            (placed_since <= unsearched_until).then_some(NOT_SEARCHED)
        })
    }

    /// Returns the reason to list a row whose records may be in a volume that could not be read.
    pub(super) fn missing_volume(self, sale: &PaidSale) -> Option<String> {
        let since = match self.placed_since(sale) {
            Some(since) if sale.predecessor.is_none() => since,
            // A predecessor may have any age, and so may a sale whose time is unknown.
            _ => UnixMs::default(),
        };
        let tenant = &sale.scope.name.tenant;
        let (shard, volume) = self.find_record(|records| records.unread_volume(tenant, since))?;
        Some(format!(
            "its key may be in volume {volume} of shard {shard}, which is missing. On the new \
             cluster, run `holdfast history restore` or `holdfast history give-up`, and then \
             `holdfast sales record`"
        ))
    }
}

impl PaidSale {
    fn may_have_left_memory(&self, ledger: &Ledger) -> bool {
        self.paid_at.is_some_and(|at| ledger.may_have_left_memory(self.scope.name.borrowed(), at))
    }
}

impl SalesMatch<'_> {
    /// Returns the time from which filed sales must be searched for the spellings of lost rows.
    pub fn lookalikes_since(&self, ledgers: Shards<'_>) -> Option<UnixMs> {
        let unknown = self.lost.iter().filter(|lost| lost.is_unknown).map(|lost| &lost.sale);
        let old = unknown.filter(|sale| ledgers.any(|ledger| sale.may_have_left_memory(ledger)));
        old.filter_map(|sale| ledgers.placed_since(sale)).min()
    }

    /// Lists the lost rows that look like a fetched sale. Returns the fetched orders without rows.
    pub(super) fn search_fetched(&mut self, ledgers: Shards<'_>) -> OrdersByReference {
        let mut orders = OrdersByReference::new();
        let Some(fetched) = ledgers.fetched() else { return orders };
        for (shard, hit) in fetched.heads() {
            let found = ledgers.records_at(shard, |records| FetchedHold::read(records, hit));
            let Some(FetchedHold { key, order_references, hold }) = found else { continue };
            self.list_lookalikes(ledgers, &key, &hold);
            if self.paid_carts.contains(&hold.id) {
                continue;
            }
            for reference in order_references {
                orders.entry(reference).or_default().push(hold.clone());
            }
        }
        orders
    }
}

/// A filed hold, cart or order, copied so that it can be used after the read of its shard.
struct FetchedHold {
    key: String,
    /// Empty unless the hold is an order.
    order_references: Vec<String>,
    hold: HoldView,
}

impl FetchedHold {
    /// Returns `None` for a line or a voided key.
    fn read<'a>(records: KnownRecords<'a>, hit: &'a FiledHit) -> Option<FetchedHold> {
        let found = records.record(hit)?;
        if found.record.is_line() {
            return None;
        }
        let mut order_references = Vec::new();
        if found.order().is_some() {
            let references = references(&found.record).into_iter().flatten();
            order_references.extend(references.map(str::to_owned));
        }
        let hold = *records.ledger.view_of(&found);
        Some(FetchedHold { key: found.record.key.to_owned(), order_references, hold })
    }
}
