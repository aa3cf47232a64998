//! Finds the rows that are lines of an order, and the line that an exchange has given back.

use super::{SaleRows, hold_of_key, receipt_of};
use crate::cli::hold::outline::HoldOutline;
use crate::cli::request::find_as;
use crate::client::{CallError, Client};
use crate::server::offline::recover::{PaidSale, PredecessorName, SalePredecessor};

/// Removes an order's rows from those of one buyer and key, and returns them. The rows whose key
/// has a hold on their own item stay.
pub(super) async fn take_lines<'a>(
    client: &Client,
    rows: &mut SaleRows<'a>,
) -> Result<SaleRows<'a>, CallError> {
    let mut lines = Vec::new();
    if is_order(client, rows).await? {
        for sale in std::mem::take(rows) {
            match hold_of_key(client, &sale.scope).await? {
                Some(_) => rows.push(sale),
                None => lines.push(sale),
            }
        }
    }
    // The first row of a call names its predecessor.
    lines.sort_by_key(|sale| sale.predecessor.is_none());
    Ok(lines)
}

async fn is_order(client: &Client, rows: &[&PaidSale]) -> Result<bool, CallError> {
    if rows[0].scope.buyer.is_none() {
        return Ok(false);
    } else if rows.iter().any(|sale| sale.as_order) {
        return Ok(true);
    } else if let Some(named) = rows.iter().find_map(|sale| sale.predecessor.as_ref())
        && predecessor(client, named).await?.is_some_and(|old| old.order)
    {
        return Ok(true);
    }
    let receipt = receipt_of(client, &rows[0].scope.in_book()).await?;
    Ok(receipt.is_some_and(|it| !it.is_unused()))
}

/// Finds the hold that a row has replaced. For a line of an expired order, that is its counterpart
/// in the order's substitute.
pub(super) async fn predecessor(
    client: &Client,
    named: &SalePredecessor,
) -> Result<Option<HoldOutline>, CallError> {
    let (own, order, item) = match &named.hold {
        PredecessorName::Id(id) => {
            let Some(own) = hold(client, Some(&id.to_string())).await? else { return Ok(None) };
            if own.was_sold() {
                return Ok(Some(own));
            }
            let (order, item) = (hold(client, own.cart.as_deref()).await?, own.item.clone());
            (Some(own), order, item)
        }
        PredecessorName::Key(scope) => match hold_of_key(client, scope).await? {
            None if scope.buyer.is_some() => {
                (None, hold_of_key(client, &scope.in_book()).await?, scope.name.item.clone())
            }
            own => return Ok(own),
        },
    };
    let Some(order) = order.filter(|it| it.order) else { return Ok(own) };
    let id = if order.was_sold() { Some(order.id) } else { order.replaced_by };
    let Some(sale) = hold(client, id.as_deref()).await? else { return Ok(own) };
    let lines = sale.lines.iter().filter(|it| it.item == item && !it.included);
    let has_units = |line: &&HoldOutline| {
        line.sold >= named.returned && named.seats.iter().all(|seat| line.units.contains(seat))
    };
    Ok(lines.max_by_key(has_units).cloned().or(own))
}

/// Reads a hold with its lines, if `id` is present.
async fn hold(client: &Client, id: Option<&str>) -> Result<Option<HoldOutline>, CallError> {
    let Some(id) = id else { return Ok(None) };
    find_as(client, &format!("/v1/holds/{id}")).await
}
