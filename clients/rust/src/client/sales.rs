//! Reads sales by their item and time, and takes back those of a cancelled item.

use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::encoding::{not_a, query_of, resource};
use super::{CallError, Client, Listing, PAGE_ORDERS_MAX, Reservation, path_segment};
use crate::api::Timestamp;

/// The units of one item that a hold, a line or a bundle's part has sold.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ItemSale {
    /// The id of the hold, line or part.
    pub id: String,
    /// For a line or a part, the id of its order.
    pub order: Option<String>,
    /// The reference of the order, or of the single hold.
    pub reference: Option<String>,
    /// The buyer.
    pub buyer: Option<String>,
    /// The time of the sale.
    pub sold_at: Timestamp,
    /// Whether that time is unknown, so that `sold_at` is the time of the placement.
    pub undated: bool,
    /// Whether this is a part of a bundle, such as one date of a season ticket.
    pub included: bool,
    /// The units that were paid for.
    pub quantity: u64,
    /// The units that are sold now.
    pub sold: u64,
    /// The sold units that have shipped.
    pub shipped: u64,
    /// The running total of the units that [`Client::return_sales`] has taken back.
    pub returned_in_bulk: u64,
}

/// One item's sales of some days.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SalesReportRow {
    /// The item.
    pub item: String,
    /// The units that were sold on those days.
    pub sold: u64,
    /// The units of `sold` that have come back since.
    pub returned: u64,
    /// The units of `sold` whose time of sale is unknown. They count at their placement.
    pub undated: u64,
}

/// A range of times of sale. The default has all.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SoldBetween {
    /// The first time within the range.
    pub from: Option<Timestamp>,
    /// The first time after the range.
    pub until: Option<Timestamp>,
}

impl SoldBetween {
    /// Always has `sold_from`, which selects the paid orders.
    fn times(self) -> (String, Option<String>) {
        (self.from.unwrap_or(Timestamp(0)).to_string(), self.until.map(|time| time.to_string()))
    }
}

#[derive(Deserialize)]
struct ReturnedPage {
    sales: Vec<ItemSale>,
    next_cursor: Option<String>,
}

impl Client {
    /// Lists an item's sales, oldest first. Filed ones are included.
    pub fn list_sales(&self, item: &str, range: SoldBetween) -> Listing<ItemSale> {
        let (from, until) = range.times();
        let filters = [("sold_from", Some(&*from)), ("sold_until", until.as_deref())];
        let route = format!("/v1/items/{}/sales", path_segment(item));
        self.listing(&route, &filters, "sales", serde_json::from_value)
    }

    /// Lists the paid orders, or those with an item, oldest first. Filed ones are included.
    pub fn list_paid_orders(&self, item: Option<&str>, range: SoldBetween) -> Listing<Reservation> {
        let (from, until) = range.times();
        let filters =
            [("item", item), ("sold_from", Some(&*from)), ("sold_until", until.as_deref())];
        let path = format!("/v1/orders?limit={PAGE_ORDERS_MAX}{}", query_of(&filters));
        self.listing_at(path, "orders", serde_json::from_value)
    }

    /// Sums each item's sales from `day` to `last_day`, such as `2027-01-05`, by the clocks of a
    /// zone such as `Europe/Berlin`.
    pub fn sales_report(
        &self,
        day: &str,
        last_day: Option<&str>,
        zone: &str,
    ) -> Listing<SalesReportRow> {
        let filters = [("day", Some(day)), ("last_day", last_day), ("zone", Some(zone))];
        self.listing("/v1/sales-report", &filters, "items", serde_json::from_value)
    }

    /// Takes back every sale of a cancelled item, and returns all its sales afterwards. Refund each
    /// [`ItemSale::returned_in_bulk`] once, by its id. Shipped units stay sold, unless `shipped`
    /// writes them off.
    ///
    /// # Errors
    ///
    /// As [`Client::send`]; each page has its own deadline. Repeat the call after any error: no
    /// sale comes back twice, and the repeat lists the earlier returns too.
    pub async fn return_sales(
        &self,
        item: &str,
        shipped: bool,
    ) -> Result<Vec<ItemSale>, CallError> {
        let route = format!("{}/returns", resource("items", item)?);
        let terms = json!({"shipped": shipped});
        let mut all = Vec::new();
        let mut path = route.clone();
        loop {
            let answer =
                self.send(Method::POST, &path, Some(&terms), None, self.deadline()).await?;
            let page: ReturnedPage =
                serde_json::from_value(answer.body).map_err(|e| not_a("a page of sales", e))?;
            all.extend(page.sales);
            let Some(cursor) = page.next_cursor else { return Ok(all) };
            path = format!("{route}?cursor={}", path_segment(&cursor));
        }
    }
}
