//! A worker that calls the client library instead of owning a connection.

use holdfast_client::{CallError, Client, ConfirmOptions, HoldOrder, Placing, Selection};
use holdfast_server::runtime::{Instant, now};

use super::Worker;
use crate::bench::tally::KeyRange;

impl Worker {
    /// Places single units or carts through a shared client until the load is over.
    pub(super) async fn place_through(&mut self, client: &Client) {
        let shared = self.shared.clone();
        while let Some(_permit) = shared.next_request().await {
            let number = self.shared.take_keys(1);
            let requests = &shared.plan.requests;
            let (item, key) = (requests.item(number), requests.key(number));
            let (new, begun) = (requests.new_hold(number), now());
            let (lines, deadline) = (requests.lines(number).len() as u64, client.deadline());
            let placing = if lines == 0 {
                client.place(&item, &new, &key, deadline).await
            } else {
                let mut cart = HoldOrder::new(Selection::any(1), requests.buyer(number));
                cart.ttl_ms = new.ttl_ms;
                let add = |cart: HoldOrder, item| cart.with_line(item, Selection::any(1));
                let cart = requests.lines(number).fold(cart, add);
                Box::pin(client.place_order(&item, &cart, &key, deadline)).await.0
            };
            let time = begun..now();
            match placing {
                Placing::Placed { hold, .. } => {
                    self.granted(&time, 1, 1);
                    self.tally.lines += lines;
                    self.tally.keep(&hold.id);
                }
                Placing::Refused(problem) if problem.status == 409 => {
                    self.refused(&time, &problem.slug);
                }
                Placing::Refused(problem) if problem.status == 429 => {
                    self.tally.refused(&problem.slug, 1);
                }
                Placing::Refused(problem) => {
                    return self.tally.fault(format!("a placement failed with {problem}"));
                }
                Placing::GaveUp { .. } => self.tally.refused("gave up", 1),
                Placing::Unresolved { .. } => {
                    self.tally.unknown.push(KeyRange { first: number, count: 1 });
                }
                Placing::Invalid(message) => return self.tally.fault(message),
            }
        }
    }

    /// Places an order and confirms it. Returns whether both were acknowledged.
    pub(super) async fn sell_through(&mut self, client: &Client, number: u64) -> bool {
        let shared = self.shared.clone();
        let requests = &shared.plan.requests;
        let (purchase, key, begun) = (requests.purchase(number), requests.key(number), now());
        let placed = client.reserve(&purchase, &key, client.deadline()).await;
        if matches!(placed, Err(CallError::Unknown { .. })) {
            self.tally.unknown.push(KeyRange { first: number, count: 1 });
        }
        let Ok(order) = placed.map_err(|e| self.record_error(begun, &e)) else { return false };
        self.granted(&(begun..now()), 1, 1);
        self.tally.lines += requests.lines(number).len() as u64;

        let (options, key, begun) = (ConfirmOptions::default(), requests.key(number + 1), now());
        if let Err(error) = client.confirm(&order.id, &options, &key, client.deadline()).await {
            self.tally.unknown_changes += u64::from(matches!(error, CallError::Unknown { .. }));
            self.record_error(begun, &error);
            return false;
        }
        self.measure(&(begun..now()), 1);
        self.tally.sold(&order.id);
        true
    }

    /// Records a definite failure of a call. The caller records an unknown outcome.
    fn record_error(&mut self, begun: Instant, error: &CallError) {
        match error {
            CallError::Refused(problem) if matches!(problem.status, 409 | 410) => {
                self.refused(&(begun..now()), &problem.slug);
            }
            CallError::Refused(problem) if problem.status == 429 => {
                self.tally.refused(&problem.slug, 1);
            }
            CallError::Refused(_) | CallError::Invalid(_) => {
                self.tally.fault(format!("an order failed with {error}"));
            }
            CallError::Unavailable(_) => self.tally.refused("gave up", 1),
            CallError::Unknown { .. } => {}
        }
    }
}
