//! Finds the rows that are lines of an order, and the line that an exchange has given back.

use serde_json::{Value, json};

use super::{SaleRows, hold_of_key, receipt_of};
use crate::api::ReceiptState;
use crate::cli::json::JsonFields;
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
        && predecessor(client, named).await?.is_some_and(|old| old.has("order"))
    {
        return Ok(true);
    }
    let receipt = receipt_of(client, &rows[0].scope.in_book()).await?;
    Ok(receipt.is_some_and(|it| it["state"] != json!(ReceiptState::NotFound)))
}

/// Finds the hold that a row has replaced. For a line of an expired order, that is its counterpart
/// in the order's substitute.
pub(super) async fn predecessor(
    client: &Client,
    named: &SalePredecessor,
) -> Result<Option<Value>, CallError> {
    let (own, order, item) = match &named.hold {
        PredecessorName::Id(id) => {
            let Some(own) = hold(client, &json!(id.to_string())).await? else { return Ok(None) };
            if is_sold(&own) {
                return Ok(Some(own));
            }
            let (order, item) = (hold(client, &own["cart"]).await?, own.text("item").to_owned());
            (Some(own), order, item)
        }
        PredecessorName::Key(scope) => match hold_of_key(client, scope).await? {
            None if scope.buyer.is_some() => {
                (None, hold_of_key(client, &scope.in_book()).await?, scope.name.item.clone())
            }
            own => return Ok(own),
        },
    };
    let Some(order) = order.filter(|it| it.has("order")) else { return Ok(own) };
    let id = &order[if is_sold(&order) { "id" } else { "replaced_by" }];
    let sale = hold(client, id).await?.unwrap_or_default();
    let lines =
        sale.list("lines").iter().filter(|it| it.text("item") == item && !it.has("included"));
    let has_units = |line: &&Value| {
        line.count("sold") >= named.returned
            && named.seats.iter().all(|seat| line.list("units").iter().any(|it| it == seat))
    };
    Ok(lines.max_by_key(has_units).cloned().or(own))
}

pub(super) fn is_sold(hold: &Value) -> bool {
    matches!(hold.text("state"), "sold" | "returned")
}

/// Reads a hold with its lines, if `id` is present.
async fn hold(client: &Client, id: &Value) -> Result<Option<Value>, CallError> {
    let Some(id) = id.as_str() else { return Ok(None) };
    client.find(&format!("/v1/holds/{id}")).await
}
