//! `POST /v1/sales:check`: compares paid sales with the tenant's records, and changes nothing.
//!
//! Each replica first catches up with its leader, because a stale one would call a sale missing.

mod request;

use std::collections::BTreeSet;

use holdfast_client::api::ProblemKind;
use holdfast_client::path_segment;
use holdfast_ledger::shop::cart::CartOrder;
use holdfast_ledger::shop::paid::{CheckedRow, RowResult, RowWarning, SaleCall, SalesCheck};
use holdfast_ledger::shop::seats::UnitIds;
use holdfast_ledger::{KeyScope, Place};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use utoipa::ToSchema;
use utoipa::openapi::Required;

use self::request::{SalesCheckRequest, cursor_text, parse_cursor, read_rows};
use super::search::catch_up_on_tenant;
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::problem::HttpError;
use crate::http::request::HttpCall;
use crate::http::response::{self, HandlerResult, without_nulls};
use crate::http::state::HttpState;
use crate::service::SalesCheckError;
use crate::shard::Consistency;

/// The comparison of paid sales with the cluster.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = CheckedSales)]
pub struct SalesCheckBody {
    /// The rows, in the order of their numbers.
    pub rows: Vec<CheckedRowBody>,
    /// The calls that record missing rows and shipments. Send them, and check again.
    pub calls: Vec<SaleCallBody>,
    /// Present while rows are `pending`. Repeat the request with this `cursor`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub next_cursor: Option<String>,
}

/// The finding for one row.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = CheckedRow)]
pub struct CheckedRowBody {
    /// The row's number.
    pub row: usize,
    /// The row's relation to the cluster.
    pub result: CheckResult,
    /// The cause of a doubt, or the reason why a missing row has no call yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub why: Option<String>,
    /// The id of a hold or line that the row stands for.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub hold: Option<String>,
    /// The facts to check if the row is recorded.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<CheckWarning>,
}

/// The cluster has the row (`known`) or lacks it (`missing`). A `doubtful` row must not be
/// recorded. A `pending` one waits for the search for other spellings.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum CheckResult {
    Known,
    Missing,
    Doubtful,
    Pending,
}

/// `undated`: the row has no time, and its item has forgotten sales. `unknown_predecessor`: its
/// `returns` takes nothing back. `restock_assumed`: a parcel came back, and `restock` is absent.
/// `misspelt`: its key or buyer seems changed by a spreadsheet. This counts on any page.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum CheckWarning {
    Undated,
    UnknownPredecessor,
    RestockAssumed,
    Misspelt,
}

/// A `POST` that records a sale, a refund or a shipment. It is safe to repeat.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = SaleCall)]
pub struct SaleCallBody {
    /// The numbers of its rows.
    pub rows: Vec<usize>,
    /// The path.
    pub path: String,
    /// The `Idempotency-Key` of a sale.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub key: Option<String>,
    /// The body.
    #[schema(value_type = Object)]
    pub body: Value,
}

/// `POST /v1/sales:check`
pub(crate) async fn run(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let tenant = call.tenant()?;
    let deadline = call.deadline()?;
    let (sales, resumed) = call.fields()?.parse(|fields| {
        let resumed = fields.read("cursor", |json| {
            let cursor = json.into_text().and_then(|text| parse_cursor(&text));
            let cursor = cursor.filter(|((shard, _), _)| state.node.shards().contains(shard));
            cursor.ok_or("must be the `next_cursor` of the last answer")
        });
        Some((read_rows(fields, tenant)?, resumed))
    })?;
    catch_up_on_tenant(state, call, Consistency::Linearizable).await?;
    let checked = Box::pin(state.gateway.check_sales((tenant, &sales), resumed, deadline)).await;
    let (SalesCheck { rows, mut calls }, next) = checked.map_err(failure)?;
    let is_final = next.is_none();
    calls.retain(|(_, call)| is_final || matches!(call, SaleCall::Shipment(..)));
    let rows: Vec<_> = rows.into_iter().map(|row| row_body(row, is_final)).collect();
    let doubted = rows.iter().filter(|it| it.result == CheckResult::Doubtful).map(|it| it.row);
    let next = next.filter(|_| rows.iter().any(|it| it.result == CheckResult::Pending));
    let next_cursor = next.map(|next| cursor_text(next, &Vec::from_iter(doubted)));
    let calls = calls.into_iter().map(call_body).collect();
    response::ok(&SalesCheckBody { rows, calls, next_cursor })
}

fn failure(error: SalesCheckError) -> HttpError {
    match error {
        SalesCheckError::Late => HttpError::late_read(),
        SalesCheckError::Lookup(reply) => reply.into(),
        SalesCheckError::TooManyFiled => HttpError::new(
            ProblemKind::TooLarge,
            "The rows name more filed sales than the node can read within the deadline. Send fewer \
             rows at a time.",
        ),
    }
}

pub(crate) fn run_doc() -> RouteDoc {
    RouteDoc::read("orders", "Compares up to 2,000 rows of paid sales with the cluster")
        .body::<SalesCheckRequest>(Required::True)
        .returns::<SalesCheckBody>(200, "The result of each row. Nothing has changed.")
        .or(&[ProblemKind::BodyTimeout, ProblemKind::TooLarge])
}

fn row_body((row, found): (usize, CheckedRow), is_final: bool) -> CheckedRowBody {
    let result = match found.result {
        Some(RowResult::Known) => CheckResult::Known,
        Some(_) if is_final => CheckResult::Missing,
        Some(_) => CheckResult::Pending,
        None => CheckResult::Doubtful,
    };
    let warnings = found.warnings.into_iter().map(|warning| match warning {
        RowWarning::Undated => CheckWarning::Undated,
        RowWarning::UnknownPredecessor => CheckWarning::UnknownPredecessor,
        RowWarning::RestockAssumed => CheckWarning::RestockAssumed,
        RowWarning::Misspelt => CheckWarning::Misspelt,
    });
    let hold = found.hold.map(|id| id.to_string());
    CheckedRowBody { row, result, why: found.why, hold, warnings: warnings.collect() }
}

fn call_body((rows, call): (BTreeSet<usize>, SaleCall)) -> SaleCallBody {
    let (path, key, body) = match call {
        SaleCall::Sale(order) => {
            let path = match order.cart.name.stock_item() {
                None => "/v1/sales".to_owned(),
                Some(item) => format!("/v1/items/{}/sales", path_segment(item)),
            };
            (path, Some(order.cart.key.clone()), sale_body(&order))
        }
        SaleCall::Refund(KeyScope { name, region, buyer, key }) => {
            let body = match name.stock_item() {
                None => json!({"order": true, "buyer": buyer}),
                Some(item) => json!({"item": item, "buyer": buyer, "region": region}),
            };
            (format!("/v1/receipts/{}/refund", path_segment(&key)), None, body)
        }
        SaleCall::Shipment(hold, shipped) => {
            (format!("/v1/holds/{hold}/ship"), None, json!({"shipped": shipped, "lines": true}))
        }
    };
    SaleCallBody { rows: Vec::from_iter(rows), path, key, body: without_nulls(body) }
}

fn sale_body(CartOrder { cart, lines }: &CartOrder) -> Value {
    let ids = |ids: &UnitIds| json!(Vec::from_iter(ids.iter()));
    let units = |place: &Place, item: Option<&str>| {
        let named = place.options.named_seats().map(ids);
        let Place { quantity, region, .. } = place;
        without_nulls(json!({"item": item, "quantity": quantity, "units": named, "region": region}))
    };
    let mut body = cart.name.stock_item().map_or(json!({}), |_| units(cart, None));
    body["buyer"] = json!(cart.buyer);
    body["reference"] = json!(cart.reference);
    body["replaces"] = json!(cart.options.replaces.map(|id| id.to_string()));
    if let Some(returned) = &cart.options.returns {
        body["returns"] = without_nulls(json!({
            "hold": returned.hold.to_string(),
            "quantity": returned.quantity,
            "units": returned.units.as_ref().map(ids),
            "restock": returned.write_off.then_some(false),
        }));
    }
    if !lines.is_empty() {
        body["lines"] = lines.iter().map(|line| units(line, Some(&line.name.item))).collect();
    }
    body
}
