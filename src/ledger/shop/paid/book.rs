//! The rows of an order, whose key lies in the order book instead of on their items.
//!
//! | the book has, for the rows' buyer and key | result |
//! |---|---|
//! | a sold or held order | as for a cart |
//! | an expired order | a substitute with all its lines, which also answers a late confirm |
//! | nothing, and a row has `as_order` or replaces an order | a new order |
//! | nothing | separate sales, because the rows may as well be holds or a cart |
//!
//! A new order has all its rows or none: no line can be added to it later.

use std::collections::BTreeSet;

use super::PaidSale;
use super::filed::OrdersByReference;
use super::orders::{OrderCarts, members_of};
use super::shards::{Shards, is_cancelled, is_sold, receipt};
use crate::shop::cart::CartOrder;
use crate::{HoldId, HoldState, HoldView, KeyScope, Ledger, Receipt, SchemaVersion};

pub(super) fn reference_of<'a>(rows: &[&'a PaidSale]) -> Option<&'a str> {
    rows.iter().find_map(|sale| sale.order_reference.as_deref())
}

/// Checks the order of a purchase. The error lists each row that has no hold on its own item.
pub(super) fn check_order(
    ledgers: Shards<'_>,
    carts: &OrderCarts<'_>,
    rows: &[&PaidSale],
) -> Result<(), String> {
    let Some((_, order)) = &carts.order else {
        let found = rows.first().and_then(|sale| receipt(ledgers, &sale.scope.in_book()));
        let is_voided = matches!(found, Some((_, Receipt::Voided)));
        return if is_voided { Err("its order's key was voided".to_owned()) } else { Ok(()) };
    };
    let id = order.id;
    match order.replaced_by() {
        Some(edit) if is_cancelled(order) => Err(format!(
            "its order was replaced by {edit}. Give the row the key of the order's last edit"
        )),
        None if is_cancelled(order) => Err(format!(
            "its order {id} was released. If the payment was refunded, say so in \
             `checkout_refunded`"
        )),
        _ if carts.is_other_version(rows) => Err(format!(
            "order {id} has its key, but other items or units. Give the order a row for each \
             item that it has got, with the key of its last edit"
        )),
        _ => Ok(()),
    }
}

/// Returns the reason to list rows that share buyer, reference and a line with an order that is
/// sold under another key, and has no rows.
pub(super) fn sold_under_other_key(
    ledgers: Shards<'_>,
    rows: &[&PaidSale],
    paid: &BTreeSet<HoldId>,
    filed: &OrdersByReference,
) -> Option<String> {
    // An exchange inherits its reference.
    let reference = reference_of(rows)
        .filter(|_| rows.iter().all(|it| it.predecessor.is_none() && !it.is_refunded))?;
    let KeyScope { name, buyer, .. } = &rows[0].scope;
    let has_row = |line: HoldView| {
        rows.iter().any(|it| it.scope.name == line.name && it.quantity == line.quantity)
    };
    let search = |it: &Ledger| Some(it.find_orders((&name.tenant, reference), None, 100).orders);
    let found = ledgers.at_home(&rows[0].scope.in_book().name, search)?.into_iter();
    let filed = filed.get(reference).into_iter().flatten();
    let mut sold = found
        .chain(filed.filter(|it| it.name.tenant == name.tenant).cloned())
        .filter(|it| it.state == HoldState::Sold && it.buyer == *buyer && !paid.contains(&it.id));
    let lines = |order: &HoldView| members_of(ledgers, order).into_iter().filter_map(|it| it.hold);
    let order = sold.find(|order| lines(order).any(has_row))?.id;
    Some(format!(
        "order {order} has its buyer, reference and units, but another key. Correct the key, or \
         for a further sale, give that order its rows too"
    ))
}

/// Returns whether the lost units of these rows are sold as one order.
pub(super) fn needs_new_order(
    ledgers: Shards<'_>,
    carts: &OrderCarts<'_>,
    rows: &[&PaidSale],
) -> bool {
    if let Some((_, order)) = &carts.order {
        return !is_sold(order);
    }
    let replaces_order = |PaidSale { predecessor, scope, .. }: &PaidSale| {
        let old = predecessor.as_ref().and_then(|it| it.find(ledgers, &scope.name.tenant));
        old.is_some_and(|old| old.is_order())
    };
    // The backup may predate orders. One upgraded shard suffices, as an idle one keeps old rules.
    rows.iter().any(|sale| sale.as_order || replaces_order(sale))
        && ledgers.any(|it| it.schema().max(it.rules_version()) >= SchemaVersion::SEVENTH)
}

/// Returns the paid order of some rows, without the parts of its bundles.
pub fn order_from(ledgers: Shards<'_>, rows: &[&PaidSale]) -> Result<CartOrder, String> {
    let first = rows.iter().find(|sale| sale.predecessor.is_some()).unwrap_or(&rows[0]);
    let own = PaidSale::new(first.row, first.scope.in_book(), 1, Vec::new());
    let mut cart = PaidSale { predecessor: first.predecessor.clone(), ..own }.placement(ledgers)?;
    cart.reference = reference_of(rows).map(str::to_owned);
    let lines = rows.iter().flat_map(|sale| sale.lines()).map(|line| line.placement(ledgers));
    Ok(CartOrder { cart, lines: lines.collect::<Result<_, _>>()? })
}
