//! A tenant's order book: its rules, and the search for its orders.

use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::encoding::not_a;
use super::{CallError, Client, Listing, Reservation, path_segment};
use crate::api::{HoldRules, HoldState};
use crate::runtime::Instant;

/// The most orders that a node puts on one page.
pub const PAGE_ORDERS_MAX: u32 = 100;

/// The rules for all orders of a tenant. In a change, an absent member keeps its value.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct OrderRules {
    /// The lifetimes and extensions of new orders. Its own absent members get their defaults.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hold: Option<HoldRules>,
    /// The least time for which sold orders are remembered, in ms; 0 for that of the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sold_retention_ms: Option<u64>,
    /// The longest time for which an order keeps its units while its payment is open, in ms. It
    /// overrides every `max_lifetime_ms`; 0 removes it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hold_for_payment_ms: Option<u64>,
}

impl Client {
    /// Lists the orders, or those in one state, newest first. The list has no filed orders, which
    /// [`Client::find_orders`] and [`Client::list_paid_orders`] find.
    pub fn list_orders(&self, state: Option<HoldState>) -> Listing<Reservation> {
        let mut path = format!("/v1/orders?limit={PAGE_ORDERS_MAX}");
        if let Some(state) = json!(state).as_str() {
            path.push_str(&format!("&state={state}"));
        }
        self.listing_at(path, "orders", serde_json::from_value)
    }

    /// Lists the orders with this reference in their placement or confirm, newest first. The list
    /// has every version of an edited order, and its exchanges.
    pub fn find_orders(&self, reference: &str) -> Listing<Reservation> {
        let path =
            format!("/v1/orders?limit={PAGE_ORDERS_MAX}&reference={}", path_segment(reference));
        self.listing_at(path, "orders", serde_json::from_value)
    }

    /// Lists the paid orders with a line whose [`Reservation::to_ship`] is above 0, oldest first.
    pub fn orders_to_ship(&self) -> Listing<Reservation> {
        let path = format!("/v1/orders?limit={PAGE_ORDERS_MAX}&unshipped=true");
        self.listing_at(path, "orders", serde_json::from_value)
    }

    /// Reads the rules for orders.
    ///
    /// # Errors
    ///
    /// As [`Client::get`].
    pub async fn order_book(&self) -> Result<OrderRules, CallError> {
        let answer = self.get("/v1/order-book?consistency=leader").await?;
        serde_json::from_value(answer.body).map_err(|e| not_a("an order book", e))
    }

    /// Changes the rules for orders, and returns all of them.
    ///
    /// # Errors
    ///
    /// As [`Client::send`]. The call is safe to repeat.
    pub async fn put_order_book(
        &self,
        rules: &OrderRules,
        deadline: Instant,
    ) -> Result<OrderRules, CallError> {
        let answer = self.send(Method::PUT, "/v1/order-book", Some(rules), None, deadline).await?;
        serde_json::from_value(answer.body).map_err(|e| not_a("an order book", e))
    }
}
