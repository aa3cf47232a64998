//! Reads the stock of many items, and reports counts and allowances.
//!
//! A count takes the row that was read before it. With that row's `shipped`, a parcel that leaves
//! during the stock-take can only make the item sell less, until the next count.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::adjustments::adjustment;
use super::encoding::{not_a, query_of};
use super::{Answered, CallError, Client, Listing, StockRow, path_segment};
use crate::runtime::Instant;

/// The most items that one read of `/v1/stock` may name.
const ITEMS_MAX: usize = 100;
/// The longest query, in bytes. Many proxies refuse a request line above 8 KiB.
const QUERY_BYTES_MAX: usize = 7_000;

/// A count of the shelf, an allowance, or both.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct StockReport {
    /// The units on the shelf, including those that are held or sold but not shipped.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_hand: Option<i64>,
    /// The units to sell beyond the shelf. A negative allowance is safety stock. If absent, the
    /// item keeps its allowance.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub allowance: Option<i64>,
    /// The reason to record, at most 256 bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

impl StockReport {
    /// Reports the units on the shelf.
    pub fn on_hand(units: i64) -> StockReport {
        StockReport { on_hand: Some(units), allowance: None, reason: None }
    }

    /// Sets only the allowance.
    pub fn allowance(units: i64) -> StockReport {
        StockReport { on_hand: None, allowance: Some(units), reason: None }
    }

    /// Sets the allowance too.
    #[must_use]
    pub fn with_allowance(self, units: i64) -> StockReport {
        StockReport { allowance: Some(units), ..self }
    }

    /// Adds the reason that the item's list of adjustments shows.
    #[must_use]
    pub fn with_reason(self, reason: impl Into<String>) -> StockReport {
        StockReport { reason: Some(reason.into()), ..self }
    }

    pub(super) fn body(&self, row: &StockRow) -> ReportBody<'_> {
        ReportBody { report: self, shipped: self.on_hand.and(Some(row.shipped)) }
    }
}

#[derive(Serialize)]
pub(super) struct ReportBody<'a> {
    #[serde(flatten)]
    report: &'a StockReport,
    #[serde(skip_serializing_if = "Option::is_none")]
    shipped: Option<u64>,
}

/// An item after a count or an allowance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Counted {
    /// The item.
    pub item: String,
    /// The item's revision.
    pub revision: u64,
    /// The units on the shelf now: the count, less the units that have shipped since its row.
    pub on_hand: i64,
    /// The units that may be sold beyond the shelf.
    pub allowance: i64,
    /// Sold units that have left the shelf.
    pub shipped: u64,
    /// The held and unshipped units that the shelf lacks.
    pub short: u64,
    /// Whether the response replays an earlier one.
    #[serde(default)]
    pub replayed: bool,
}

#[derive(Deserialize)]
struct StockRows {
    items: Vec<StockRow>,
}

impl Client {
    /// Reads the figures of any number of items, by name. Unknown items are left out. The figures
    /// are one node's, and may lag by a moment.
    ///
    /// # Errors
    ///
    /// As [`Client::get`]; `Invalid` for an empty name.
    pub async fn stock(
        &self,
        items: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Result<BTreeMap<String, StockRow>, CallError> {
        self.read_stock(items, None).await
    }

    /// As [`Client::stock`], with `available` and `state` for a buyer of `region`.
    ///
    /// An item without regions counts as usual. An item that has closed this region, or has only
    /// others, is closed.
    ///
    /// # Errors
    ///
    /// As [`Client::stock`]. A node that does not know the parameter refuses it.
    pub async fn stock_in_region(
        &self,
        items: impl IntoIterator<Item = impl AsRef<str>>,
        region: &str,
    ) -> Result<BTreeMap<String, StockRow>, CallError> {
        self.read_stock(items, Some(region)).await
    }

    async fn read_stock(
        &self,
        items: impl IntoIterator<Item = impl AsRef<str>>,
        region: Option<&str>,
    ) -> Result<BTreeMap<String, StockRow>, CallError> {
        let region = query_of(&[("region", region)]);
        let mut rows = BTreeMap::new();
        for query in queries(items)? {
            let body = self.get(&format!("/v1/stock?{query}{region}")).await?.body;
            let page: StockRows =
                serde_json::from_value(body).map_err(|e| not_a("a stock list", e))?;
            rows.extend(page.items.into_iter().map(|row| (row.item.clone(), row)));
        }
        Ok(rows)
    }

    /// Lists the figures of the items whose names begin with `prefix`, or of all, by name.
    pub fn list_stock(&self, prefix: Option<&str>) -> Listing<StockRow> {
        self.stock_listing(prefix, None)
    }

    /// As [`Client::list_stock`], for a buyer of `region` as in [`Client::stock_in_region`].
    pub fn list_stock_in_region(&self, prefix: Option<&str>, region: &str) -> Listing<StockRow> {
        self.stock_listing(prefix, Some(region))
    }

    fn stock_listing(&self, prefix: Option<&str>, region: Option<&str>) -> Listing<StockRow> {
        let filters = [("prefix", prefix.filter(|prefix| !prefix.is_empty())), ("region", region)];
        self.listing("/v1/stock", &filters, "items", serde_json::from_value)
    }

    /// Records a count or an allowance under `key`.
    ///
    /// Read `row` with [`Client::stock`] before the units are counted: a later row can oversell.
    ///
    /// ```no_run
    /// use holdfast_client::{CallError, Client, StockReport};
    ///
    /// # async fn ask_the_warehouse(_: &str) -> i64 { 3 }
    /// # async fn stock_take(client: &Client) -> Result<(), CallError> {
    /// for (item, row) in client.stock(["mug", "cup"]).await? {
    ///     let report = StockReport::on_hand(ask_the_warehouse(&item).await);
    ///     let key = client.fresh_key();
    ///     let counted = client.count(&row, &report, &key, client.deadline()).await?;
    ///     println!("{item} is {} short", counted.short);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Client::send`]. After `revision-mismatch`, read the row again and then count again.
    pub async fn count(
        &self,
        row: &StockRow,
        report: &StockReport,
        key: &str,
        deadline: Instant,
    ) -> Result<Counted, CallError> {
        let request = adjustment(&row.item, &report.body(row), key, Some(row.revision))?;
        counted(self.send_adjustment(request, false, deadline).await?)
    }
}

pub(super) fn counted(answer: Answered) -> Result<Counted, CallError> {
    let item: Counted =
        serde_json::from_value(answer.body).map_err(|e| not_a("a counted item", e))?;
    Ok(Counted { replayed: answer.replayed, ..item })
}

/// Returns the queries that together name each item once.
fn queries(items: impl IntoIterator<Item = impl AsRef<str>>) -> Result<Vec<String>, CallError> {
    let mut names = BTreeSet::new();
    names.extend(items.into_iter().map(|item| path_segment(item.as_ref())));
    if names.contains("") {
        return Err(CallError::Invalid("the name of an item must not be empty".into()));
    }
    let mut queries = Vec::<String>::new();
    let mut named = 0;
    for name in names {
        let pair = format!("item={name}");
        match queries.last_mut() {
            Some(last) if named < ITEMS_MAX && last.len() + pair.len() < QUERY_BYTES_MAX => {
                last.extend(["&", &pair]);
                named += 1;
            }
            Some(_) | None => {
                queries.push(pair);
                named = 1;
            }
        }
    }
    Ok(queries)
}
