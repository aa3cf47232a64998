//! The driver's calls about items, sections, lists, tenants and events.

use holdfast::client::{
    AdjustOptions, Adjusted, CallError, Client, EventQuery, HoldFilter, HoldState, ItemDefinition,
    Section, SoldBetween, StockChange, StockReport, StockRow,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{Call, Options, failed};

/// Makes the call. Returns `None` if it is none of these.
pub(super) async fn run(client: &Client, call: &Call) -> Option<Value> {
    let (name, options, until) = (call.name(), &call.options, client.deadline());
    let sold = SoldBetween { from: options.sold_from, until: options.sold_until };
    Some(match call.call.as_str() {
        "get_item" => typed(client.get_item(name).await),
        "put_item" => {
            let definition = ItemDefinition::deserialize(&call.value).expect("a definition");
            typed(client.put_item(name, &definition, options.if_match, until).await)
        }
        "pause_item" => typed(client.pause_item(name, until).await),
        "resume_item" => typed(client.resume_item(name, until).await),
        "close_item" => typed(client.close_item(name, until).await),
        "cancel_item" => typed(client.cancel_item(name, until).await),
        "return_sales" => typed(client.return_sales(name, options.shipped == true).await),
        "delete_item" if options.erase_sales => {
            typed(client.delete_item_and_sales(name, until).await)
        }
        "delete_item" => typed(client.delete_item(name, until).await),
        "adjust" | "set_total" => adjust(client, call).await.map_or_else(failed, |adjusted| {
            let mut result = json!(adjusted);
            result["outcome"] = json!("adjusted");
            result
        }),
        "put_section" => {
            let section = Section::deserialize(&call.value).expect("a section");
            typed(client.put_section(name, &section, options.if_match, until).await)
        }
        "sections" => typed(client.sections(name).await),
        "units" => typed(client.units(name).await),
        "list_items" => typed(client.list_items().collect().await),
        "list_stock" => {
            let prefix = options.prefix.as_deref();
            let rows = match &options.region {
                Some(region) => client.list_stock_in_region(prefix, region),
                None => client.list_stock(prefix),
            };
            typed(rows.collect().await)
        }
        "list_adjustments" => {
            let stream = client.list_adjustments(name).into_stream();
            typed(futures_util::TryStreamExt::try_collect::<Vec<_>>(stream).await)
        }
        "adjust_many" => adjust_many(client, call).await,
        "list_movements" => typed(client.list_movements(name).collect().await),
        "movements" => typed(client.movements(name, None).await),
        "list_sales" => typed(client.list_sales(name, sold).collect().await),
        "list_paid_orders" => {
            typed(client.list_paid_orders(options.item.as_deref(), sold).collect().await)
        }
        "sales_report" => {
            let zone = call.value.as_str().expect("a zone");
            typed(client.sales_report(name, options.last_day.as_deref(), zone).collect().await)
        }
        "list_tenants" => typed(client.list_tenants().await),
        "delete_tenant" => typed(client.delete_tenant(name, options.erase_sales, until).await),
        "free_tenant" => typed(client.free_tenant(name, until).await),
        "events" => typed(events(client, options).await),
        _ => return None,
    })
}

pub(super) fn typed(result: Result<impl Serialize, CallError>) -> Value {
    let reason = match result {
        Ok(value) => return json!(value),
        Err(CallError::Refused(problem)) => problem.slug,
        Err(CallError::Unavailable(_)) => "unavailable".to_owned(),
        Err(CallError::Unknown { .. }) => "outcome-unknown".to_owned(),
        Err(CallError::Invalid(detail)) => detail,
    };
    json!({"outcome": "error", "reason": reason})
}

pub(super) fn filter(options: &Options) -> HoldFilter {
    let filter = if options.state == "waiting" {
        HoldFilter::default().waiting()
    } else {
        let state = Option::<HoldState>::deserialize(&options.state).expect("a state");
        state.into_iter().fold(HoldFilter::default(), HoldFilter::in_state)
    };
    if options.buyer.is_empty() { filter } else { filter.of_buyer(&options.buyer) }
}

fn adjust_options(given: &Options) -> AdjustOptions {
    let options = given.reason.as_ref().map_or_default(AdjustOptions::because);
    let options = given.region.iter().fold(options, AdjustOptions::in_region);
    let options = if given.only_free { options.only_free() } else { options };
    let options = if given.protect { options.protect() } else { options };
    if given.again { options.again() } else { options }
}

fn stock_change(change: &Value) -> StockChange {
    let given = Options::deserialize(change).expect("a change");
    let (options, key) = (adjust_options(&given), &given.key);
    if let Some(item) = &given.item {
        return StockChange::delta(item, change["delta"].as_i64().expect("a delta"), &options, key);
    }
    let row = StockRow::deserialize(&change["row"]).expect("a row");
    if let Some(total) = change["set_total"].as_u64() {
        return StockChange::set_total(&row, total, &options, key);
    }
    let report = StockReport::on_hand(change["on_hand"].as_i64().expect("a count"));
    StockChange::count(&row, &report, key)
}

async fn adjust_many(client: &Client, call: &Call) -> Value {
    let changes = call.target.as_array().expect("a list").iter().map(stock_change);
    let changes = changes.map(|change| if call.options.again { change.again() } else { change });
    let results = client.adjust_many(&changes.collect::<Vec<_>>()).await;
    results.into_iter().map(|result| result.map_or_else(failed, |item| json!(item))).collect()
}

async fn adjust(client: &Client, call: &Call) -> Result<Adjusted, CallError> {
    let (item, given, until) = (call.name(), &call.options, client.deadline());
    let options = adjust_options(given);
    if call.call == "adjust" {
        let delta = call.value.as_i64().expect("a delta");
        return client.adjust(item, delta, &options, &given.key, until).await;
    }
    let total = call.value.as_u64().expect("a total");
    client.set_total(item, total, given.revision, &options, &given.key, until).await
}

async fn events(client: &Client, options: &Options) -> Result<Value, CallError> {
    let query = EventQuery::default().of_types(&options.types);
    let query = options.after.iter().fold(query, EventQuery::after);
    let query = options.item.iter().fold(query, EventQuery::of_item);
    let query = if options.follow == Some(false) { query.without_following() } else { query };
    let (mut reader, mut events) = (client.events(query), Vec::new());
    while options.take != Some(events.len())
        && let Some(event) = reader.next().await?
    {
        let (mut shown, hold) = (json!(event), event.reservation());
        shown["hold"] = json!(hold);
        events.push(shown);
    }
    Ok(json!({"events": events, "cursor": reader.cursor()}))
}
