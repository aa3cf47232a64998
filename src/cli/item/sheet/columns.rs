//! The columns of a stock list, and their places in an item's JSON.

use std::collections::BTreeMap;

use holdfast_client::ItemInfo;
use holdfast_client::api::{TTL_MS_MAX, Timestamp, UNITS_MAX};
use holdfast_ledger::HoldRules;
use holdfast_ledger::cluster::capacity::SOLD_RETENTION_MS_MAX;
use holdfast_server::http::{EXTENDS_MAX, METADATA_BYTES_MAX};
use serde_json::{Value, json};

use super::cells;
use super::table::TableRow;
use crate::item::outline::buckets_of;

/// The columns that an export adds. An import only compares them.
pub(crate) const STOCK_COLUMNS: [&str; 3] = ["available", "held", "sold"];
/// The columns that an export ends with if they explain some item's `available`. An import compares
/// the first three.
pub(crate) const DETAIL_COLUMNS: [&str; 5] =
    ["on_hand", "allowance", "shipped", "earmarked", "limited_by"];
/// The column in which an export names the state and the settings that it cannot carry.
pub(crate) const OMITTED_COLUMN: &str = "holdfast_omitted";
/// The most shards of a cluster, and therefore the most buckets of a region.
const BUCKETS_MAX: u64 = 64;

/// Every column that an import reads besides `item`, in the order of an export.
pub(crate) static COLUMNS: [SheetColumn; 14] = [
    column(None, "total", CellKind::Number(0, UNITS_MAX)),
    column(None, "limit_per_buyer", CellKind::Number(1, UNITS_MAX)),
    column(None, "buyer_required", CellKind::Flag),
    column(Some("sale"), "opens_at", CellKind::Time),
    column(Some("sale"), "closes_at", CellKind::Time),
    column(Some("hold"), "ttl_ms", CellKind::Number(1, TTL_MS_MAX)),
    column(Some("hold"), "max_ttl_ms", CellKind::Number(1, TTL_MS_MAX)),
    column(Some("hold"), "max_extends", CellKind::Number(0, EXTENDS_MAX as u64)),
    column(Some("hold"), "max_lifetime_ms", CellKind::Number(1, TTL_MS_MAX)),
    column(None, "buckets", CellKind::Number(1, BUCKETS_MAX)),
    column(None, "metadata", CellKind::Metadata),
    column(None, "sold_retention_ms", CellKind::Retention),
    column(None, "holdfast_ships", CellKind::OptOut),
    column(None, "limit_period_ms", CellKind::Retention),
];

#[derive(Debug)]
pub(crate) struct SheetColumn {
    /// The object of the item's JSON that has this field, unless it is at the top.
    parent: Option<&'static str>,
    pub(crate) name: &'static str,
    kind: CellKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CellKind {
    /// A whole number within inclusive bounds.
    Number(u64, u64),
    Flag,
    Time,
    Metadata,
    /// A time in ms. `PUT` keeps it if it is absent, and removes it for 0.
    Retention,
    /// A flag that is true unless it is set. `PUT` keeps it if it is absent.
    OptOut,
}

const fn column(parent: Option<&'static str>, name: &'static str, kind: CellKind) -> SheetColumn {
    SheetColumn { parent, name, kind }
}

impl SheetColumn {
    /// Returns the field's name. A column has a prefix if shops' files may use that name otherwise.
    fn member(&self) -> &'static str {
        self.name.trim_start_matches("holdfast_")
    }

    /// Converts a row's cell to the JSON of its field.
    pub(super) fn parse(&self, row: &TableRow<'_>) -> Result<Value, String> {
        let text = row.cell(self.name).unwrap_or_default();
        if text.is_empty() {
            return Ok(Value::Null);
        }
        Ok(match self.kind {
            CellKind::Number(least, most) => {
                cells::number(&row.number_text(self.name)?, least, most)?.into()
            }
            CellKind::Retention => {
                let ms = cells::number(&row.number_text(self.name)?, 0, SOLD_RETENTION_MS_MAX)?;
                (ms > 0).then_some(ms).into()
            }
            CellKind::Flag => cells::flag(text)?.into(),
            CellKind::OptOut => (!cells::flag(text)?).then_some(false).into(),
            CellKind::Time => Timestamp::read(&with_joined_zone(text))?.to_string().into(),
            CellKind::Metadata => metadata(text)?,
        })
    }

    /// Returns the field of an item, with one spelling for a rule that is not set.
    pub(crate) fn read(&self, item: &Value) -> Value {
        let value = &self.parent.map_or(item, |parent| &item[parent])[self.member()];
        match self.kind {
            CellKind::Flag => (*value == true).into(),
            CellKind::OptOut => (*value == false).then_some(false).into(),
            CellKind::Metadata if *value == json!({}) => Value::Null,
            CellKind::Retention if *value == 0 => Value::Null,
            CellKind::Number(..) | CellKind::Retention | CellKind::Time | CellKind::Metadata => {
                value.clone()
            }
        }
    }

    /// Sets the field of an item, or removes it for `null`.
    pub(crate) fn write(&self, item: &mut Value, value: &Value) {
        let parent = match self.parent {
            Some(parent) => &mut item[parent],
            None => item,
        };
        if !value.is_null() {
            parent[self.member()] = value.clone();
        } else if self.kind == CellKind::Retention && !parent[self.member()].is_null() {
            parent[self.member()] = 0.into();
        } else if self.kind == CellKind::OptOut && !parent[self.member()].is_null() {
            parent[self.member()] = true.into();
        } else if let Some(fields) = parent.as_object_mut() {
            fields.remove(self.member());
        }
    }
}

/// Shops write a space before the zone, as in `2030-01-01 10:00:00 -0500`.
fn with_joined_zone(time: &str) -> String {
    match time.rsplit_once(' ') {
        Some((local, zone)) if zone.starts_with(['+', '-']) => format!("{local}{zone}"),
        Some((local, "UTC" | "Z")) => format!("{local}Z"),
        Some(_) | None => time.to_owned(),
    }
}

fn metadata(text: &str) -> Result<Value, String> {
    let pairs: BTreeMap<String, String> = serde_json::from_str(text)
        .map_err(|_| r#"must be a JSON object of strings, like {"size": "M"}"#)?;
    let bytes: usize = pairs.iter().map(|(name, value)| name.len() + value.len()).sum();
    if bytes > METADATA_BYTES_MAX {
        return Err(format!("must have at most {METADATA_BYTES_MAX} bytes of names and values"));
    }
    Ok(json!(pairs))
}

/// Adds the field `buckets` to an item from the server, unless the item has several regions.
pub(in crate::item) fn with_buckets(mut item: Value, info: &ItemInfo) -> Value {
    if let Some(buckets) = buckets_of(info) {
        item["buckets"] = buckets.into();
    }
    item
}

/// Writes a row's cells over an item, or over `null` for a new one. An empty cell restores the
/// default. A field without a column keeps its value.
///
/// # Errors
///
/// A column and its rule, if the resulting rules contradict each other.
pub(crate) fn overlay(
    mut item: Value,
    cells: &[(&'static SheetColumn, Value)],
) -> Result<Value, (&'static str, String)> {
    for (column, value) in cells {
        // The number of buckets is fixed, so there is no default to restore.
        if column.name != "buckets" || !value.is_null() {
            column.write(&mut item, value);
        }
    }
    let given = |name: &str| item["hold"][name].as_u64();
    let rules = HoldRules::fitted(given("ttl_ms"), given("max_ttl_ms"), given("max_lifetime_ms"));
    let longest = rules.ttl_ms_max;
    if rules.ttl_ms > longest {
        return Err(("ttl_ms", format!("must be at most max_ttl_ms ({longest})")));
    }
    if longest > rules.lifetime_ms_max {
        return Err(("max_lifetime_ms", format!("must be at least max_ttl_ms ({longest})")));
    }
    // Times are in UTC and of one length, so they sort as text.
    let window = item["sale"]["opens_at"].as_str().zip(item["sale"]["closes_at"].as_str());
    if let Some((opens, _)) = window.filter(|(opens, closes)| opens >= closes) {
        return Err(("closes_at", format!("must be after opens_at ({opens})")));
    }
    item["hold"] = json!({
        "ttl_ms": rules.ttl_ms,
        "max_ttl_ms": longest,
        "max_extends": given("max_extends").unwrap_or(rules.extends_max.into()),
        "max_lifetime_ms": rules.lifetime_ms_max,
    });
    Ok(item)
}
