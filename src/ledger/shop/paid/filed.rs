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
use crate::shop::cart::{LinePart, RecordAddress};
use crate::shop::history::Sought;
use crate::shop::order::references::references;
use crate::{HoldView, Ledger, UnixMs};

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
    /// The loose buyers of each loose key.
    spellings: BTreeMap<KeyForm, BTreeSet<Option<String>>>,
    /// The references of each buyer's orders.
    buyers: BTreeMap<String, BTreeSet<String>>,
}

impl WantedRows {
    pub fn new(named: impl IntoIterator<Item = Sought>, sales: &[PaidSale]) -> WantedRows {
        let mut wanted = WantedRows::default();
        for sought in named {
            match sought {
                Sought::Id(id) => wanted.addresses.insert(id.address()),
                Sought::Key(_) => wanted.keys.insert(sought),
            };
        }
        for PaidSale { scope, order_reference, .. } in sales {
            for key in KeyForm::of_row(&scope.key) {
                wanted.spellings.entry(key).or_default().insert(scope.buyer.as_deref().map(loose));
            }
            if let Some(buyer) = scope.buyer.clone() {
                wanted.buyers.entry(buyer).or_default().extend(order_reference.clone());
            }
        }
        wanted
    }

    pub(crate) fn has_address(&self, at: RecordAddress) -> bool {
        self.addresses.contains(&at)
    }

    /// Returns whether a filed record is wanted. The keys of substitutes and of lines on another
    /// shard are not known yet, so this takes all substitutes, which are few, and the buyers'
    /// lines.
    pub(crate) fn has_head(&self, key: Option<Sought>, head: &HoldRecord<'_>) -> bool {
        let is_related = |numbers: &BTreeSet<String>| {
            head.parts.has::<LinePart>()
                || references(head).into_iter().flatten().any(|it| numbers.contains(it))
        };
        let has_buyer = |buyers: &BTreeSet<Option<String>>| {
            let is_like = |own| damaged_forms(own).any(|it| buyers.contains(&Some(it)));
            buyers.contains(&None) || head.buyer.is_none_or(is_like)
        };
        key.is_some_and(|key| is_paid_key(head.key) || self.keys.contains(&key))
            || head.buyer.and_then(|buyer| self.buyers.get(buyer)).is_some_and(is_related)
            || KeyForm::of_record(head.key).any(|it| self.spellings.get(&it).is_some_and(has_buyer))
    }
}

impl Shards<'_> {
    /// Returns the earliest time at which a row's sale can have been placed on its present item: a
    /// hold's lifetime before the payment, and the retention of receipts more for a late confirm.
    fn placed_since(self, sale: &PaidSale) -> Option<UnixMs> {
        let (paid_at, name) = (sale.paid_at?, &sale.scope.name);
        self.at_home(name, |ledger| {
            let item = &ledger.named(name.borrowed())?.1.record;
            let receipts_ms = ledger.context.settings.receipt_retention_ms;
            let since = paid_at.0.saturating_sub(item.lifetime_ms_ever).saturating_sub(receipts_ms);
            (item.created_at <= paid_at).then_some(item.created_at.max(UnixMs(since)))
        })
    }

    /// Returns the reason to list a row with a time if its key may be absent because of its age.
    pub(super) fn why_too_old(self, sale: &PaidSale) -> Option<&'static str> {
        sale.paid_at?;
        let since = self.placed_since(sale);
        self.find(|ledger| match since {
            _ if !sale.may_have_left(ledger) => None,
            _ if !ledger.has_history() => Some(MAY_BE_FORGOTTEN),
            None => Some(OLDER_THAN_ITEM),
            Some(since) if since <= ledger.forgotten_until(ledger.now()) => Some(MAY_BE_FORGOTTEN),
            Some(since) => (since <= self.fetched()?.unsearched?).then_some(NOT_SEARCHED),
        })
    }

    /// Returns the reason to list a row whose records may be in a volume that could not be read.
    pub(super) fn missing_volume(self, sale: &PaidSale) -> Option<String> {
        // A predecessor may have any age.
        let since = self.placed_since(sale).filter(|_| sale.predecessor.is_none());
        let (tenant, since) = (&sale.scope.name.tenant, since.unwrap_or_default());
        let (shard, volume) = self.find_record(|it| it.unread_volume(tenant, since))?;
        Some(format!(
            "its key may be in volume {volume} of shard {shard}, which is missing. On the new \
             cluster, run `holdfast history restore` or `holdfast history give-up`, and then \
             `holdfast sales record`"
        ))
    }
}

impl PaidSale {
    fn may_have_left(&self, ledger: &Ledger) -> bool {
        self.paid_at.is_some_and(|at| ledger.may_have_left_memory(self.scope.name.borrowed(), at))
    }
}

impl SalesMatch<'_> {
    /// Returns the time from which filed sales must be searched for the spellings of lost rows.
    pub fn lookalikes_since(&self, ledgers: Shards<'_>) -> Option<UnixMs> {
        let unknown = self.lost.iter().filter(|lost| lost.is_unknown).map(|lost| &lost.sale);
        let old = unknown.filter(|sale| ledgers.any(|it| sale.may_have_left(it)));
        old.filter_map(|sale| ledgers.placed_since(sale)).min()
    }

    /// Lists the lost rows that look like a fetched sale. Returns the fetched orders without rows.
    pub(super) fn search_fetched(&mut self, ledgers: Shards<'_>) -> OrdersByReference {
        let mut orders = OrdersByReference::new();
        for (shard, hit) in ledgers.fetched().into_iter().flat_map(|rows| rows.heads()) {
            let found = ledgers.records_at(shard, |records| {
                let head = records.record(hit).filter(|it| !it.record.parts.has::<LinePart>())?;
                let numbers =
                    references(&head.record).map(|it| head.order().and(it).map(str::to_owned));
                Some((head.record.key.to_owned(), numbers, *records.ledger.view_of(&head)))
            });
            let Some((key, numbers, hold)) = found else { continue };
            self.list_lookalikes(ledgers, &key, &hold);
            if !self.paid_carts.contains(&hold.id) {
                for number in numbers.into_iter().flatten() {
                    orders.entry(number).or_default().push(hold.clone());
                }
            }
        }
        orders
    }
}
