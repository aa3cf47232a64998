//! The shop's records, its payment provider, and its checkouts of both protocols.

use std::time::Duration;

use holdfast_client::{Checkout, CheckoutOutcome, Payment, Purchase};
use holdfast_ledger::{HoldId, ItemName, KeyScope};
use serde_json::{Value, json};

use super::wire::ModelWire;
use super::{BUYER, TENANT};
use crate::offline::recover::{PaidSale, PredecessorName, SalePredecessor};

/// One version of the basket, and its payment.
#[derive(Debug, Clone, Default)]
pub(super) struct KeyRecord {
    pub(super) key: String,
    pub(super) purchase: Purchase,
    /// The units of each of its lines.
    pub(super) units: u64,
    /// The provider's answer to a charge. A refund leaves it, as a repeated callback does.
    pub(super) payment: Option<Payment>,
    /// Whether a checkout has said "sold", has called `refund`, and has paid money back with it.
    pub(super) is_sold: bool,
    pub(super) is_cancelled: bool,
    pub(super) is_refunded: bool,
    /// Whether the checkout that returned last was pending.
    pub(super) is_pending: bool,
    /// Whether something has happened after which the manual allows a refund.
    pub(super) may_end: bool,
    /// Lower bounds of its first placement, its first `pay_within_ms` and its verdict, in ms.
    pub(super) placed_at: u64,
    pub(super) pay_from: Option<u64>,
    pub(super) decided_at: Option<u64>,
    /// The id of its order when the model last looked.
    pub(super) id: Option<HoldId>,
    /// Whether the shop has made its last call, because the book may forget the key.
    pub(super) is_retired: bool,
}

impl KeyRecord {
    pub(super) fn is_paid(&self) -> bool {
        self.payment == Some(Payment::Paid)
    }

    pub(super) fn scope(&self, name: ItemName) -> KeyScope {
        KeyScope { name, region: None, buyer: Some(BUYER.into()), key: self.key.clone() }
    }

    /// Appends its rows to a file of paid sales.
    pub(super) fn export(&self, file: &mut Vec<PaidSale>) {
        for item in self.purchase.lines.iter().filter_map(|line| line.item.clone()) {
            let scope = self.scope(ItemName { tenant: TENANT.into(), item });
            let mut row = PaidSale::new(file.len() + 2, scope, self.units, Vec::new());
            (row.as_order, row.is_refunded) = (true, self.is_refunded);
            row.order_reference.clone_from(&self.purchase.reference);
            row.predecessor = self.purchase.replaces.as_ref().map(|id| {
                let hold = PredecessorName::Id(id.parse().expect("an id"));
                SalePredecessor { hold, returned: 0, seats: Vec::new(), restock: None }
            });
            file.push(row);
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CheckoutProtocol {
    /// The Rust client of schema version 7.
    Released,
    /// Today's client, with its `pay_within_ms` if it has one.
    Today(Option<u64>),
}

/// One call of the checkout.
#[derive(Debug, Clone, Copy)]
pub(super) struct CheckoutCall {
    pub(super) version: usize,
    pub(super) protocol: CheckoutProtocol,
    pub(super) is_paid: bool,
}

impl ModelWire {
    /// Runs a checkout. Returns whether it has sold, or `None` if it is pending.
    pub(super) async fn check_out(&self, call: CheckoutCall) -> Option<bool> {
        let KeyRecord { key, purchase, .. } = self.state().keys[call.version].clone();
        let is_sold = match call.protocol {
            CheckoutProtocol::Released => self.released(call, &key, &json!(purchase)).await?,
            CheckoutProtocol::Today(pay_within_ms) => {
                let mut checkout = Checkout::new(purchase, key);
                if let Some(ms) = pay_within_ms {
                    checkout = checkout.pay_within(Duration::from_millis(ms));
                }
                self.today(call, if call.is_paid { checkout.paid() } else { checkout }).await?
            }
        };
        self.state().keys[call.version].is_sold |= is_sold;
        Some(is_sold)
    }

    async fn today(&self, call: CheckoutCall, checkout: Checkout) -> Option<bool> {
        let charge = |_, _| async move { Ok(self.charge(call).await) };
        let refund = |_| async move {
            self.refund(call).await;
            Ok(())
        };
        match Box::pin(self.client().checkout(checkout, charge, refund)).await.expect("valid") {
            CheckoutOutcome::Sold(_) => Some(true),
            CheckoutOutcome::NotSold(_) => Some(false),
            CheckoutOutcome::Pending(_) => None,
        }
    }

    /// Sends the requests of [`CheckoutProtocol::Released`].
    async fn released(&self, call: CheckoutCall, key: &str, body: &Value) -> Option<bool> {
        let is_lasting = |status| matches!(status, 404 | 409 | 410 | 422);
        let (status, mut answer) = self.call("POST /v1/orders", key, body).await;
        let mut hold = match slug(&answer) {
            "" => answer,
            "hold-confirmed" => return Some(true),
            "hold-released" | "hold-expired" => answer["hold"].take(),
            "key-voided" => Value::Null,
            other if other == "idempotency-key-reused" || !is_lasting(status) => return None,
            _ => {
                let (line, scope) = (
                    format!("POST /v1/receipts/{key}/void"),
                    json!({"order": true, "buyer": BUYER}),
                );
                let (status, mut voided) = self.call(&line, key, &scope).await;
                (status == 200).then(|| voided["hold"].take())?
            }
        };
        if let Value::String(id) = hold["id"].take() {
            let payment = match hold["state"].as_str()? {
                "sold" => return Some(true),
                "held" | "expired" if call.is_paid => Payment::Paid,
                "held" => Some(self.charge(call).await).filter(|it| *it != Payment::Open)?,
                _ => Payment::Declined,
            };
            if payment == Payment::Paid {
                let (status, _) = self.change(&id, "confirm", json!({"reacquire": true})).await;
                if !is_lasting(status) {
                    return (status == 200).then_some(true);
                }
            }
            match slug(&self.change(&id, "release", json!({})).await.1) {
                "" | "hold-released" => {}
                other => return (other == "hold-confirmed").then_some(true),
            }
        }
        self.refund(call).await;
        Some(false)
    }

    pub(super) async fn change(&self, id: &str, verb: &str, body: Value) -> (u16, Value) {
        self.call(&format!("POST /v1/holds/{id}/{verb}"), &format!("{id}-{verb}"), &body).await
    }

    async fn charge(&self, call: CheckoutCall) -> Payment {
        self.cluster.yield_turn().await;
        let mut state = self.state();
        let first = [Payment::Declined, Payment::Paid, Payment::Paid].get(state.below(14)).copied();
        let record = &mut state.keys[call.version];
        let payment = *record.payment.get_or_insert(first.unwrap_or(Payment::Open));
        record.may_end |= payment == Payment::Declined;
        state.trace.push(format!("{}: charge -> {payment:?}", self.sender));
        payment
    }

    async fn refund(&self, call: CheckoutCall) {
        self.cluster.yield_turn().await;
        let mut state = self.state();
        state.trace.push(format!("{}: refund", self.sender));
        let record = &mut state.keys[call.version];
        (record.is_cancelled, record.is_refunded) = (true, record.is_paid());
        if record.payment == Some(Payment::Open) {
            record.payment = Some(Payment::Declined);
        }
    }
}

fn slug(answer: &Value) -> &str {
    answer["type"].as_str().unwrap_or_default().trim_start_matches("/problems/")
}
