//! Finds the carts that `holdfast recover` leaves sold only in part.
//!
//! A record can be absent for three reasons: its item was deleted, its retention is over, or its
//! shard's log ends too early. Only the last is a loss. A shard places a cart or line only before
//! the cart's latest deadline plus the retention of receipts, and forgets it only afterwards, so
//! the time at which the shard's log ends tells the last two apart.

use std::collections::BTreeMap;

use serde::Serialize;

use super::{CartPart, KEY_SEPARATOR, LinePart, LineRef};
use crate::holds::record::{HoldRecord, RecordStatus};
use crate::shop::paid::Shards;
use crate::{BucketRef, HoldId, HoldState, HoldView, Ledger, RecordAddress, UnixMs};

/// A cart of which some holds are sold and others are not.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct BrokenCart {
    pub tenant: String,
    /// The cart's id.
    pub cart: String,
    pub buyer: String,
    /// The reference of the cart's placement, unless the cart's own hold is lost.
    pub reference: Option<String>,
    /// The holds that are sold or returned. Never empty.
    pub sold: Vec<CartHold>,
    /// The holds that should be sold too. Only the cart's own hold knows of lost lines.
    pub missing: Vec<CartHold>,
}

/// A cart's own hold, or one of its lines.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct CartHold {
    /// The line's index, from 0, or `None` for the cart's own hold.
    pub line: Option<usize>,
    /// `None` if no shard knows the item. Empty for an order itself, as in the API.
    pub item: Option<String>,
    /// The name of the hold's state, or `lost`.
    pub state: &'static str,
    /// `None` if the hold is lost, as is `quantity`.
    pub id: Option<String>,
    pub quantity: Option<u64>,
}

/// Returns every broken cart, in the order of their ids. `ledgers` are all shards, in order, each
/// still at the time at which its log ends.
pub(super) fn broken_carts(ledgers: &[Ledger]) -> Vec<BrokenCart> {
    let mut broken: BTreeMap<HoldId, BrokenCart> = BTreeMap::new();
    for ledger in ledgers {
        for (at, record) in ledger.sold_records() {
            if record.parts.has::<CartPart>() {
                let cart = ledger.view_at(at);
                broken.extend(cart.and_then(|cart| Some((cart.id, inspect(ledgers, &cart)?))));
            }
            let Some(part) = record.parts.get::<LinePart>() else { continue };
            let Some(line) = ledger.view_at(at) else { continue };
            let tenant = &line.name.tenant;
            if let Some(cart) = ledgers.iter().find_map(|it| it.hold_view(&part.cart, tenant)) {
                // A sold cart is inspected at its own record.
                if cart.sells_lines() != Some(true) {
                    broken.extend(inspect(ledgers, &cart).map(|found| (cart.id, found)));
                }
            } else if let Some(lost) =
                lost_hold(ledgers, None, tenant, part.cart.address().bucket, part.latest)
            {
                let number = record
                    .key
                    .split_once(KEY_SEPARATOR)
                    .and_then(|(_, number)| number.parse().ok());
                let orphans =
                    || BrokenCart { missing: vec![lost], ..BrokenCart::of(part.cart, &line) };
                broken.entry(part.cart).or_insert_with(orphans).add(number, &line);
            }
        }
    }
    for cart in broken.values_mut() {
        cart.sold.sort_by_key(|hold| hold.line);
    }
    broken.into_values().collect()
}

/// Returns whether a cart's absent line is lost, rather than deleted or forgotten.
pub(crate) fn is_lost_line(ledgers: Shards<'_>, cart: &HoldView, line: &LineRef) -> bool {
    let life_ms = cart.cart().map_or(0, |cart| cart.terms.life_ms);
    is_lost(
        ledgers,
        &cart.name.tenant,
        line.site.bucket,
        UnixMs(cart.placed_at.0.saturating_add(life_ms)),
    )
}

fn is_lost(ledgers: Shards<'_>, tenant: &str, bucket: BucketRef, latest: UnixMs) -> bool {
    !ledgers.any(|ledger| {
        let is_home = ledger.context.shard == ledger.homes().of_item(tenant, bucket.home);
        let is_erased = is_home && bucket.item.0 < ledger.next_item;
        let is_deleted =
            ledger.items.get(&bucket.item_ref()).map_or(is_erased, |item| item.record.retired);
        let kept_until = latest.0.saturating_add(ledger.context.settings.receipt_retention_ms);
        is_deleted || (ledger.buckets.contains_key(&bucket) && ledger.now().0 >= kept_until)
    })
}

/// Compares a cart with its lines. The cart or one of its lines must be sold.
fn inspect(ledgers: &[Ledger], cart: &HoldView) -> Option<BrokenCart> {
    let latest = UnixMs(cart.placed_at.0.saturating_add(cart.cart()?.terms.life_ms));
    let reference = cart.reference.clone();
    let mut found = BrokenCart { reference, ..BrokenCart::of(cart.id, cart) };
    found.add(None, cart);
    for (number, line) in cart.lines().iter().enumerate() {
        match ledgers.get(usize::from(line.site.shard.0)).and_then(|it| it.line_view(line)) {
            Some(hold) => found.add(Some(number), &hold),
            None => found.missing.extend(lost_hold(
                ledgers,
                Some(number),
                &cart.name.tenant,
                line.site.bucket,
                latest,
            )),
        }
    }
    (!found.missing.is_empty()).then_some(found)
}

/// Describes a hold that `bucket` does not have, unless it was deleted or forgotten. `latest` is
/// the cart's latest deadline.
fn lost_hold(
    ledgers: &[Ledger],
    line: Option<usize>,
    tenant: &str,
    bucket: BucketRef,
    latest: UnixMs,
) -> Option<CartHold> {
    if !is_lost(Shards::Offline(ledgers), tenant, bucket, latest) {
        return None;
    }
    let item = ledgers.iter().find_map(|ledger| ledger.items.get(&bucket.item_ref()));
    let item = item.map(|item| item.record.name.stock_item().unwrap_or_default().to_owned());
    Some(CartHold { line, item, state: "lost", id: None, quantity: None })
}

impl BrokenCart {
    /// Starts a description, with the tenant and the buyer of one of the cart's holds.
    fn of(cart: HoldId, hold: &HoldView) -> BrokenCart {
        BrokenCart {
            tenant: hold.name.tenant.clone(),
            cart: cart.to_string(),
            buyer: hold.buyer.clone().unwrap_or_default(),
            reference: None,
            sold: Vec::new(),
            missing: Vec::new(),
        }
    }

    fn add(&mut self, line: Option<usize>, hold: &HoldView) {
        let is_sold = matches!(hold.state, HoldState::Sold | HoldState::Returned);
        let holds = if is_sold { &mut self.sold } else { &mut self.missing };
        holds.push(CartHold {
            line,
            item: Some(hold.name.stock_item().unwrap_or_default().to_owned()),
            state: hold.state.word(),
            id: Some(hold.id.to_string()),
            quantity: Some(hold.quantity),
        });
    }
}

impl Ledger {
    /// Iterates over the records that are sold or returned. Visits every record of the shard.
    pub(super) fn sold_records(&self) -> impl Iterator<Item = (RecordAddress, HoldRecord<'_>)> {
        let all = self.buckets.values().flat_map(|bucket| bucket.records());
        all.filter(|(_, record)| {
            matches!(record.status, RecordStatus::Sold | RecordStatus::Returned)
        })
    }
}
