//! `--client-batching`: a worker that calls the client library instead of owning a connection.

use super::Worker;
use crate::cli::bench::tally::KeyRange;
use crate::client::{Client, HoldOrder, Placing, Selection};
use crate::server::runtime::now;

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
}
