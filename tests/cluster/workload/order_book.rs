//! The workload's part of schema version 7: customers send some of their carts as orders.
//!
//! Such an order keeps the laws of a cart. No item lists its own hold, so the search finds that.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::link::Link;
use super::record::{Effect, Order, SeenHold};
use super::{Market, Workload};

impl Workload {
    pub(crate) fn use_order_book(&mut self) {
        self.market.has_book = true;
    }

    /// Tells the record that the items now share a home.
    pub(crate) fn allow_late_confirms(&self) {
        self.market.record.borrow_mut().has_late_confirms = true;
    }
}

impl Order {
    /// Turns a cart into an order whose last line is the cart's own item.
    pub(super) fn into_book(mut self, market: &Market) -> Order {
        let own = self.wares[0].take().expect("a new cart has its item");
        let mut line = self.ask.body.take().expect("a placement");
        let members = line.as_object_mut().expect("an object");
        let lifted = ["buyer", "reference", "ttl_ms", "lines"].into_iter();
        let mut body: Value = lifted.filter_map(|name| members.remove_entry(name)).collect();
        line["item"] = json!(market.name(own));
        line["reference"] = json!(format!("{}/{}", self.ask.key, self.wares.len()));
        body["lines"].as_array_mut().expect("a cart has lines").push(line);
        self.wares.push(Some(own));
        self.void.body = Some(json!({"order": true, "buyer": body["buyer"]}));
        (self.ask.path, self.ask.body) = ("/v1/orders".to_owned(), Some(body));
        Order { is_in_book: true, ..self }
    }
}

impl Link {
    /// Finds the orders with a reference, by linearizable reads.
    pub(super) async fn orders(&mut self, reference: &str) -> Vec<SeenHold> {
        let path = format!("/v1/orders?reference={reference}&consistency=linearizable");
        self.pages(&path, "orders").await.iter().map(SeenHold::of).collect()
    }
}

impl Market {
    /// Returns the own holds of all orders in the book, by id.
    pub(super) async fn list_book(&self, link: &mut Link) -> BTreeMap<String, SeenHold> {
        let key = |order: &Order| order.is_in_book.then(|| order.ask.key.clone());
        let keys: Vec<_> = self.record.borrow().orders.values().filter_map(key).collect();
        let mut listed = BTreeMap::new();
        for key in keys {
            for hold in link.orders(&format!("{key}%2F0")).await {
                assert_eq!(hold.origin(), (&*key, 0), "the search finds another order");
                listed.insert(hold.id.clone(), SeenHold { lines: Vec::new(), ..hold });
            }
        }
        listed
    }

    /// Checks that the search finds every acknowledged order, and records their states.
    pub(super) async fn judge_book(&self, link: &mut Link) {
        let listed = self.list_book(link).await;
        let mut record = self.record.borrow_mut();
        for known in record.holds.values().filter(|hold| hold.order) {
            assert!(listed.contains_key(&known.id), "an order is not found: {known:?}");
        }
        listed.into_values().for_each(|hold| record.observe(hold, &Effect::Nothing));
    }
}
