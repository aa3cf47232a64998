//! The rows and the cursor of a check.

use std::collections::BTreeSet;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use holdfast_client::api::{Timestamp, UNITS_MAX};
use holdfast_ledger::shop::order::ORDER_LINES_MAX;
use holdfast_ledger::shop::paid::{
    CHECKED_ROWS_MAX, LookalikeCursor, PaidSale, PredecessorName, RowKind, SalePredecessor,
    purchases,
};
use holdfast_ledger::shop::seats::HOLD_UNITS_MAX;
use holdfast_ledger::{ItemName, KeyScope, REFERENCE_BYTES_MAX, SearchPoint, unquoted};
use serde::Serialize;
use utoipa::ToSchema;

use crate::http::NameRule;
use crate::http::holds::replacements::hold_id;
use crate::http::openapi::parameter::unicode_name;
use crate::http::request::fields::{Fields, whole_number};

/// The greatest number of a row.
const ROW_MAX: usize = 1_000_000_000;
/// The most rows of one buyer and key. They are compared with each other in one step.
const PURCHASE_ROWS_MAX: usize = 250;

/// Paid sales to compare with the cluster (`POST /v1/sales:check`).
#[derive(Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = CheckSales)]
pub(super) struct SalesCheckRequest {
    /// The rows. Send all rows of a key together; one buyer and key has at most 250.
    #[schema(min_items = 1, max_items = 2000)]
    rows: Vec<PaidRowRequest>,
    /// The `next_cursor` of the last answer to the same rows.
    cursor: Option<String>,
}

/// The units of one item in a paid hold, cart or order.
#[derive(Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = PaidRow)]
struct PaidRowRequest {
    /// A number that no other row has; by default its position, from 0.
    #[schema(maximum = 1_000_000_000)]
    row: Option<u64>,
    #[schema(schema_with = unicode_name)]
    item: String,
    /// The idempotency key of the placement.
    key: String,
    /// The buyer that the placement named.
    buyer: Option<String>,
    /// The region that the placement named.
    region: Option<String>,
    /// The units that were paid for.
    #[schema(minimum = 1)]
    quantity: u64,
    /// The ids of those units, if they have names.
    #[schema(max_items = 6400)]
    seats: Option<Vec<String>>,
    /// The quantities of their lines, if the order has several on this item.
    #[schema(max_items = 100)]
    lines: Option<Vec<u64>>,
    /// Whether the units came with a bundle. With this member, all parts need rows.
    line_included: Option<bool>,
    /// The number of the change that has added the units. Such a row is not recorded either.
    #[schema(maximum = 255)]
    line_change: Option<u64>,
    /// The units that have left.
    shipped: Option<u64>,
    /// Whether the row belongs to an order.
    as_order: Option<bool>,
    /// The reference of that order, at most 128 bytes.
    order_reference: Option<String>,
    /// The time of the payment.
    #[schema(nullable = false)]
    checkout_paid_at: Option<Timestamp>,
    /// Whether the checkout has refunded the payment. Equal in all rows of a buyer and key.
    checkout_refunded: Option<bool>,
    /// The hold that the placement has replaced or exchanged.
    #[schema(nullable = false)]
    replaces: Option<PaidPredecessorRequest>,
}

/// The predecessor of a paid sale, named by `hold` or by the item and key of its placement.
#[derive(Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = PaidPredecessor)]
struct PaidPredecessorRequest {
    /// The hold's id.
    hold: Option<String>,
    /// The item.
    item: Option<String>,
    /// The key of its placement.
    key: Option<String>,
    /// The buyer of its placement.
    buyer: Option<String>,
    /// The region of its placement.
    region: Option<String>,
    /// The sold units that it gave back.
    returns: Option<u64>,
    /// The ids of those units, if they have names.
    seats: Option<Vec<String>>,
    /// Whether those units went on sale again.
    restock: Option<bool>,
}

pub(super) fn read_rows(fields: &mut Fields<'_>, tenant: &str) -> Option<Vec<PaidSale>> {
    let list = fields.required().list("rows")?;
    if !(1..=CHECKED_ROWS_MAX).contains(&list.len()) {
        fields.reject("rows", format!("must have 1 to {CHECKED_ROWS_MAX} elements"));
        return None;
    }
    let read = |(at, json)| fields.element(("rows", at), json, |it| read_row(it, tenant, at))?;
    let sales: Vec<_> = list.into_iter().enumerate().filter_map(read).collect();
    let mut numbers = BTreeSet::new();
    let purchases = purchases(&sales);
    if !sales.iter().all(|sale| numbers.insert(sale.row)) {
        fields.reject("rows", "must have different numbers in `row`");
    } else if purchases.iter().any(|rows| rows.len() > PURCHASE_ROWS_MAX) {
        fields
            .reject("rows", format!("must have at most {PURCHASE_ROWS_MAX} of one buyer and key"));
    } else if purchases.iter().any(|all| all.iter().any(|it| it.is_refunded != all[0].is_refunded))
    {
        fields.reject("rows", "must have the same `checkout_refunded` for one buyer and key");
    }
    Some(sales)
}

fn read_row(fields: &mut Fields<'_>, tenant: &str, at: usize) -> Option<PaidSale> {
    let as_order = fields.flag("as_order");
    if as_order && !fields.has("buyer") {
        fields.reject("buyer", "must be given for an order");
    }
    let scope = read_scope(fields, tenant);
    let quantity = fields.required().units("quantity");
    Some(PaidSale {
        row: fields.integer("row", 0, ROW_MAX).unwrap_or(at),
        seats: read_seats(fields, quantity, HOLD_UNITS_MAX * ORDER_LINES_MAX),
        shipped: fields.integer("shipped", 0, quantity.unwrap_or(UNITS_MAX)).unwrap_or(0),
        predecessor: fields.object("replaces", |it| read_predecessor(it, tenant)).flatten(),
        line_units: read_line_units(fields, quantity),
        shows_parts: fields.has("line_included"),
        kind: RowKind::of(fields.flag("line_included"), fields.integer("line_change", 0, 255)),
        as_order,
        order_reference: fields.text("order_reference", REFERENCE_BYTES_MAX).map(String::from),
        paid_at: fields.time("checkout_paid_at"),
        is_refunded: fields.flag("checkout_refunded"),
        scope: scope?,
        quantity: quantity?,
    })
}

fn read_scope(fields: &mut Fields<'_>, tenant: &str) -> Option<KeyScope> {
    let item = fields.required().id("item");
    let key = fields.required().id("key");
    let buyer = fields.id("buyer");
    let region = fields.id("region");
    let name = ItemName { tenant: tenant.to_owned(), item: item? };
    let key = key?;
    Some(KeyScope { name, region, buyer, key: unquoted(&key).unwrap_or(&key).to_owned() })
}

fn read_seats(fields: &mut Fields<'_>, quantity: Option<u64>, most: usize) -> Vec<String> {
    let Some(list) = fields.list("seats") else { return Vec::new() };
    let names =
        list.into_iter().map(|it| Some(NameRule::Unicode.read(it.into_text()?).ok()?.into_owned()));
    let seats: Vec<_> = names.collect::<Option<_>>().unwrap_or_default();
    if seats.len() > most || Some(seats.len() as u64) != quantity {
        fields.reject("seats", format!("must have one id for each unit, and at most {most}"));
    }
    seats
}

fn read_line_units(fields: &mut Fields<'_>, quantity: Option<u64>) -> Vec<u64> {
    let Some(list) = fields.list("lines") else { return Vec::new() };
    let units =
        list.iter().map(|it| whole_number(it.number()?).filter(|it| (1..=UNITS_MAX).contains(it)));
    let units: Vec<u64> = units.collect::<Option<_>>().unwrap_or_default();
    if units.len() > ORDER_LINES_MAX || Some(units.iter().sum()) != quantity {
        fields.reject("lines", "must have up to 100 quantities, whose sum is `quantity`");
    }
    units
}

fn read_predecessor(fields: &mut Fields<'_>, tenant: &str) -> Option<SalePredecessor> {
    let by_id = hold_id(fields, "hold").map(PredecessorName::Id);
    let hold = by_id.or_else(|| Some(PredecessorName::Key(Box::new(read_scope(fields, tenant)?))));
    let returned = fields.integer("returns", 0, UNITS_MAX);
    let restock = fields.boolean("restock");
    let seats = read_seats(fields, returned, HOLD_UNITS_MAX);
    Some(SalePredecessor { hold: hold?, returned: returned.unwrap_or(0), seats, restock })
}

/// Writes a cursor. It carries the doubtful rows, so that no later page offers a call for them.
pub(super) fn cursor_text((shard, point): LookalikeCursor, doubted: &[usize]) -> String {
    let content = (shard, point.item, point.bucket, point.slot, point.sequence, doubted);
    BASE64_URL_SAFE_NO_PAD.encode(serde_json::to_vec(&content).unwrap_or_default())
}

pub(super) fn parse_cursor(text: &str) -> Option<(LookalikeCursor, BTreeSet<usize>)> {
    let bytes = BASE64_URL_SAFE_NO_PAD.decode(text).ok()?;
    let (shard, item, bucket, slot, sequence, doubted) = serde_json::from_slice(&bytes).ok()?;
    Some(((shard, SearchPoint { item, bucket, slot, sequence }), doubted))
}
