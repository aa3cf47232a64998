//! `holdfast item get` and `list`: definitions, with the shelf of tracked items.

use holdfast_client::{CallError, Client, ItemInfo};
use serde_json::{Value, json};

use super::includes::spelled;
use super::layout::mark_dormant;
use super::outline::{ListedName, decode_item};
use crate::CliError;
use crate::output::format::exact_span;
use crate::output::{Console, list_in, present, rows};
use crate::request::{item_path, next_cursor};
use crate::response::decode;

pub(super) async fn read(client: &Client, item: &str) -> Result<Value, CliError> {
    let mut items = [client.get(&item_path(item, "")).await?.body];
    add_shelves(client, &mut items).await?;
    let [mut item] = items;
    if decode_item(&item).is_ok_and(|item| item.collapsed) {
        mark_dormant(&mut item["layout"]);
    }
    Ok(item)
}

/// Shows the first page of the tenant's items.
pub(super) async fn list(client: &Client, console: Console) -> Result<(), CliError> {
    let mut list = client.get("/v1/items").await?.body;
    if let Some(items) = list.get_mut("items").and_then(Value::as_array_mut) {
        add_shelves(client, items).await?;
    }
    let mut items = list_in(&list).to_vec();
    for item in &mut items {
        let ItemInfo { includes, sold_retention_ms, limit_period_ms, cancelled, .. } =
            decode_item(item)?;
        if cancelled {
            item["state"] = "cancelled".into();
        }
        if !includes.is_empty() {
            item["includes"] = json!(spelled(&includes));
        }
        if let Some(period_ms) = limit_period_ms {
            item["limit_period"] = exact_span(period_ms).into();
        }
        if let Some(retention_ms) = sold_retention_ms {
            item["sold_retention"] = exact_span(retention_ms).into();
        }
    }
    console.data(&list, || {
        let mut columns = vec!["item", "state", "total", "limit_per_buyer", "revision"];
        columns.extend(present(&items, &["limit_period", "limit_per_region"]));
        columns.extend(present(&items, &["on_hand", "allowance", "short", "shipped", "includes"]));
        columns.extend(present(&items, &["sold_retention", "ships", "collapsed", "local_regions"]));
        rows(&items, &columns)
    });
    if next_cursor(&list).is_some() {
        console.message("there are more items: `holdfast item export` lists all");
    }
    Ok(())
}

/// Adds the figures of each tracked item to its definition, and any other item's `short`.
async fn add_shelves(client: &Client, items: &mut [Value]) -> Result<(), CallError> {
    let names = items.iter().map(decode).collect::<Result<Vec<ListedName>, _>>()?;
    let stock = client.stock(names.iter().map(|name| name.item.as_str())).await?;
    for (item, name) in items.iter_mut().zip(&names) {
        let Some(row) = stock.get(&name.item) else { continue };
        if row.on_hand.is_some() {
            item["on_hand"] = json!(row.on_hand);
            item["allowance"] = json!(row.allowance);
            item["short"] = json!(row.short);
            item["shipped"] = json!(row.shipped);
        } else if row.short.is_some() {
            item["short"] = json!(row.short);
        }
    }
    Ok(())
}
