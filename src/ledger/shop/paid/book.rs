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
use super::orders::{PurchaseCarts, members_of};
use super::shards::{Shards, is_cancelled, is_sold, receipt};
use crate::shop::cart::CartOrder;
use crate::{HoldId, HoldState, HoldView, Ledger, Receipt, SchemaVersion};

/// The most orders in memory with one reference that are compared with a purchase.
const SAME_REFERENCE_ORDERS_MAX: usize = 100;

/// Returns the first order reference that the rows of a purchase name.
pub(super) fn reference_of<'a>(rows: &[&'a PaidSale]) -> Option<&'a str> {
    rows.iter().find_map(|sale| sale.order_reference.as_deref())
}

/// Checks a purchase that was placed as an order. The error lists each row that has no hold on its
/// own item.
pub(super) fn check_order(
    ledgers: Shards<'_>,
    carts: &PurchaseCarts<'_>,
    rows: &[&PaidSale],
) -> Result<(), String> {
    let Some(order) = carts.order() else {
        let found = rows.first().and_then(|sale| receipt(ledgers, &sale.scope.in_book()));
        if matches!(found, Some((_, Receipt::Voided))) {
            return Err("its order's key was voided".to_owned());
        }
        return Ok(());
    };
    let id = order.id;
    if is_cancelled(order) {
        return Err(match order.replaced_by() {
            Some(edit) => format!(
                "its order was replaced by {edit}. Give the row the key of the order's last edit"
            ),
            None => format!(
                "its order {id} was released. If the payment was refunded, say so in \
                 `checkout_refunded`"
            ),
        });
    }
    if carts.is_other_version(rows) {
        return Err(format!(
            "order {id} has its key, but other items or units. Give the order a row for each \
             item that it has got, with the key of its last edit"
        ));
    }
    Ok(())
}

/// Returns the reason to list a purchase that may be a sold order with another key. Such an order
/// has the purchase's buyer and reference, a line that equals one of its rows, and no row itself.
pub(super) fn sold_under_other_key(
    ledgers: Shards<'_>,
    rows: &[&PaidSale],
    paid_carts: &BTreeSet<HoldId>,
    filed_orders: &OrdersByReference,
) -> Option<String> {
    let reference = reference_of(rows)?;
    // An exchange inherits its reference, and a refunded row sells nothing.
    if rows.iter().any(|sale| sale.predecessor.is_some() || sale.is_refunded) {
        return None;
    }
    let scope = &rows[0].scope;
    let tenant = &scope.name.tenant;
    let in_memory = ledgers.at_home(&scope.in_book().name, |ledger| {
        Some(ledger.find_orders((tenant, reference), None, SAME_REFERENCE_ORDERS_MAX).orders)
    })?;
    let filed = filed_orders.get(reference).into_iter().flatten();
    let filed = filed.filter(|order| order.name.tenant == *tenant);
    let order = in_memory.iter().chain(filed).find(|order| {
        order.state == HoldState::Sold
            && order.buyer == scope.buyer
            && !paid_carts.contains(&order.id)
            && has_line_like_a_row(ledgers, order, rows)
    })?;
    Some(format!(
        "order {} has its buyer, reference and units, but another key. Correct the key, or \
         for a further sale, give that order its rows too",
        order.id
    ))
}

/// Returns whether an order has a line with the item and the quantity of one of the rows.
fn has_line_like_a_row(ledgers: Shards<'_>, order: &HoldView, rows: &[&PaidSale]) -> bool {
    let mut lines = members_of(ledgers, order).into_iter().filter_map(|member| member.hold);
    lines.any(|line| {
        rows.iter().any(|sale| sale.scope.name == line.name && sale.quantity == line.quantity)
    })
}

/// Returns whether the lost units of these rows are sold as one order.
pub(super) fn needs_new_order(
    ledgers: Shards<'_>,
    carts: &PurchaseCarts<'_>,
    rows: &[&PaidSale],
) -> bool {
    if let Some(order) = carts.order() {
        return !is_sold(order);
    }
    let was_order = rows.iter().any(|sale| sale.as_order || replaces_order(ledgers, sale));
    // The backup may predate orders. One upgraded shard suffices, as an idle one keeps old rules.
    let knows_orders =
        |ledger: &Ledger| ledger.schema().max(ledger.rules_version()) >= SchemaVersion(7);
    was_order && ledgers.any(knows_orders)
}

fn replaces_order(ledgers: Shards<'_>, sale: &PaidSale) -> bool {
    let Some(predecessor) = &sale.predecessor else { return false };
    predecessor.find(ledgers, &sale.scope.name.tenant).is_some_and(|old| old.is_order())
}

/// Returns the paid order of some rows, without the parts of its bundles.
pub fn order_from(ledgers: Shards<'_>, rows: &[&PaidSale]) -> Result<CartOrder, String> {
    // The order's own hold makes the replacement, whichever row names the predecessor.
    let sale = rows.iter().find(|sale| sale.predecessor.is_some()).unwrap_or(&rows[0]);
    let mut own_hold = PaidSale::new(sale.row, sale.scope.in_book(), 1, Vec::new());
    own_hold.predecessor = sale.predecessor.clone();
    let mut cart = own_hold.placement(ledgers)?;
    cart.reference = reference_of(rows).map(str::to_owned);
    let mut lines = Vec::new();
    for line in rows.iter().flat_map(|sale| sale.lines()) {
        lines.push(line.placement(ledgers)?);
    }
    Ok(CartOrder { cart, lines })
}
