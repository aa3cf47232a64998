//! `holdfast item get` and `list`: definitions, with the shelf of tracked items.

use serde_json::{Value, json};

use super::includes::parts_of;
use crate::cli::CliError;
use crate::cli::json::JsonFields;
use crate::cli::output::format::exact_span;
use crate::cli::output::{Console, list_in, present, rows};
use crate::cli::request::item_path;
use crate::client::{CallError, Client};

/// Reads one item.
pub(super) async fn read(client: &Client, item: &str) -> Result<Value, CliError> {
    let mut items = [client.get(&item_path(item, "")).await?.body];
    add_shelves(client, &mut items).await?;
    let [item] = items;
    Ok(item)
}

/// Shows the first page of the tenant's items.
pub(super) async fn list(client: &Client, console: Console) -> Result<(), CliError> {
    let mut list = client.get("/v1/items").await?.body;
    if let Some(items) = list.get_mut("items").and_then(Value::as_array_mut) {
        add_shelves(client, items).await?;
    }
    console.data(&list, || {
        let mut items = list_in(&list).to_vec();
        for item in items.iter_mut().filter(|item| item.has("includes")) {
            item["includes"] = json!(parts_of(item));
        }
        for item in items.iter_mut().filter(|item| item.has("sold_retention_ms")) {
            item["sold_retention"] = exact_span(item.count("sold_retention_ms")).into();
        }
        let mut columns = vec!["item", "state", "total", "limit_per_buyer", "revision"];
        columns.extend(present(&items, &["on_hand", "allowance", "short", "shipped", "includes"]));
        columns.extend(present(&items, &["sold_retention"]));
        rows(&items, &columns)
    });
    if list.has("next_cursor") {
        console.message("there are more items: `holdfast item export` lists all");
    }
    Ok(())
}

/// Adds the figures of each tracked item to its definition, and any other item's `short`.
async fn add_shelves(client: &Client, items: &mut [Value]) -> Result<(), CallError> {
    let stock = match client.stock(items.iter().map(|item| item.text("item"))).await {
        // An older node cannot be asked for items by name, and tracks none.
        Err(CallError::Refused(problem)) if problem.status == 400 => return Ok(()),
        stock => stock?,
    };
    for item in items {
        let Some(row) = stock.get(item.text("item")) else { continue };
        if row.on_hand.is_some() {
            (item["on_hand"], item["allowance"]) = (json!(row.on_hand), json!(row.allowance));
            (item["short"], item["shipped"]) = (json!(row.short), json!(row.shipped));
        } else if row.short.is_some() {
            item["short"] = json!(row.short);
        }
    }
    Ok(())
}
