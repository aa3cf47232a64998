//! The simulated buyers of `demo --crowd`, and the shop that sends their calls in batches.
//!
//! The shop computes every number as a CDN worker would, and calls a buyer in once the mark has
//! passed. Meanwhile the other buyers try their luck at the nodes, as fast as the machine allows.
//! The sale therefore takes the same course on a slow machine.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_client::Client;
use holdfast_ledger::shop::draw::Numbering;
use holdfast_server::runtime::{Instant, now};
use serde_json::{Value, json};

use super::post;
use crate::CliError;
use crate::json::JsonFields;
use crate::request::for_each_listed;

/// The lifetime of a hold: short, so that abandoned holds expire during the demo.
pub(super) const TTL_MS: u64 = 6_000;
const WAIT_MS: u64 = 3_600_000;
/// The time that a buyer takes to come in after being admitted, in ms.
const REACTION_MS: std::ops::Range<u64> = 5_000..12_000;
/// The time that a buyer with a hold takes to decide, in ms.
const DECISION_MS: std::ops::Range<u64> = 500..3_000;
/// A step ends after this many batches or this time.
const BATCHES_PER_STEP: usize = 10;
const STEP_TIME_MAX: Duration = Duration::from_millis(250);
const OPERATIONS_PER_BATCH: usize = 100;

#[derive(Clone, Copy)]
struct Shopper {
    id: u32,
    number: u64,
}

fn buyer_name(id: u32) -> String {
    format!("buyer-{id}")
}

enum BuyerCall {
    /// A placement before the buyer's turn.
    TryEarly(Shopper),
    Place(Shopper),
    Confirm(String),
    Release(String),
}

#[derive(Default)]
pub(super) struct Crowd<'a> {
    item: &'a str,
    mark: u64,
    /// All buyers, by number. The first `admitted` were called in, and the last `tried` have tried
    /// early.
    buyers: Vec<Shopper>,
    pub(super) admitted: usize,
    tried: usize,
    /// The highest number that got a hold.
    highest_served: u64,
    /// The calls to make, each with its earliest time.
    planned: Vec<(Instant, BuyerCall)>,
    /// The ids of the holds that wait, and of those that have had their unit.
    waiting: BTreeSet<String>,
    served: BTreeSet<String>,
    /// The counts of the report, which [`Crowd::figures`] describes.
    pub(super) refused: usize,
    waited: usize,
    served_from_list: usize,
    confirmed: usize,
    released: usize,
    /// Counts responses that break a rule, by description.
    faults: BTreeMap<String, usize>,
}

impl<'a> Crowd<'a> {
    pub(super) fn new(item: &'a str, buyers: u32, rule: &Numbering) -> Crowd<'a> {
        let numbered = |id| Shopper { id, number: rule.of(&buyer_name(id)) };
        let mut buyers: Vec<_> = (0..buyers).map(numbered).collect();
        buyers.sort_unstable_by_key(|buyer| buyer.number);
        Crowd { item, buyers, ..Crowd::default() }
    }

    /// Calls in the buyers below `mark`, and makes the calls that are due.
    pub(super) async fn step(&mut self, client: &Client, mark: u64) -> Result<(), CliError> {
        if mark < std::mem::replace(&mut self.mark, mark) {
            self.fault("the mark fell");
        }
        if self.highest_served >= mark {
            self.fault("a buyer above the mark got a hold");
        }
        while let Some(&buyer) = self.buyers.get(self.admitted).filter(|next| next.number < mark) {
            self.admitted += 1;
            self.plan(rand::random_range(REACTION_MS), BuyerCall::Place(buyer));
        }
        let until = now() + STEP_TIME_MAX;
        for _ in 0..BATCHES_PER_STEP {
            if now() >= until || !self.send_batch(client).await? {
                break;
            }
        }
        self.find_offers(client).await
    }

    /// Takes the remaining buyers off the waiting list.
    pub(super) async fn dismiss(&mut self, client: &Client) -> Result<(), CliError> {
        self.tried = self.buyers.len();
        let waiting = std::mem::take(&mut self.waiting);
        self.planned = waiting.into_iter().map(|hold| (now(), BuyerCall::Release(hold))).collect();
        while self.send_batch(client).await? {}
        Ok(())
    }

    /// Sends the calls that are due, and fills the batch with early tries. Returns whether there
    /// was any call.
    async fn send_batch(&mut self, client: &Client) -> Result<bool, CliError> {
        // Payments go first, or on a slow machine their holds would expire behind the placements.
        self.planned.sort_by_key(|(_, call)| matches!(call, BuyerCall::Place(_)));
        let now = now();
        let due = self.planned.extract_if(.., |(at, _)| *at <= now).map(|(_, call)| call);
        // The mark may rise while the batch is under way.
        let untried = self.buyers.iter().rev().skip(self.tried).copied();
        let early = untried.take_while(|buyer| buyer.number >= 2 * self.mark);
        let calls = due.chain(early.inspect(|_| self.tried += 1).map(BuyerCall::TryEarly));
        let calls: Vec<_> = calls.take(OPERATIONS_PER_BATCH).collect();
        if calls.is_empty() {
            return Ok(false);
        }
        let operations: Vec<_> = calls.iter().map(|call| self.operation(call)).collect();
        let body = Value::from_iter([("operations", operations)]);
        let response = post(client, "/v1/holds:batch", &body).await?;
        for (call, result) in calls.into_iter().zip(response.list("results")) {
            self.record(call, result);
        }
        Ok(true)
    }

    fn operation(&self, call: &BuyerCall) -> Value {
        match call {
            BuyerCall::TryEarly(buyer) | BuyerCall::Place(buyer) => {
                json!({"op": "place", "item": self.item, "key": "order", "quantity": 1,
                    "buyer": buyer_name(buyer.id), "wait_ms": WAIT_MS})
            }
            BuyerCall::Confirm(hold) => json!({"op": "confirm", "hold": hold, "key": "pay"}),
            BuyerCall::Release(hold) => json!({"op": "release", "hold": hold, "key": "leave"}),
        }
    }

    fn record(&mut self, call: BuyerCall, result: &Value) {
        let hold = &result["hold"];
        let problem = &result["problem"];
        let slug = problem.text("type").trim_start_matches("/problems/");
        let is_undecided = result.count("status") >= 500 || slug == "sale-not-open";
        match (call, slug) {
            (BuyerCall::TryEarly(_), _) if is_undecided => {}
            (call, _) if is_undecided => self.plan(200, call),
            (BuyerCall::TryEarly(buyer), "not-admitted") => {
                self.refused += 1;
                if problem["number"] != buyer.number {
                    self.fault("a node's number differs from the public rule");
                }
            }
            (BuyerCall::TryEarly(buyer), "") => {
                self.highest_served = self.highest_served.max(buyer.number);
            }
            (BuyerCall::Place(_), "") if hold["state"] == "waiting" => {
                self.waited += 1;
                self.waiting.insert(hold.text("id").to_owned());
            }
            (BuyerCall::Place(_), "") => self.decide(hold.text("id")),
            (BuyerCall::Confirm(_), "") => self.confirmed += 1,
            (BuyerCall::Release(id), "") => {
                self.released += usize::from(self.served.contains(&id));
            }
            (_, "hold-expired" | "waiting-list-full") => {}
            (_, other) => self.fault(&format!("a call was refused as `{other}`")),
        }
    }

    /// Finds the waiting holds that have got their unit. A real shop reads `hold.placed` events.
    async fn find_offers(&mut self, client: &Client) -> Result<(), CliError> {
        if self.waiting.is_empty() {
            return Ok(());
        }
        let path = format!("/v1/holds?item={}&state=held&limit=1000", self.item);
        for_each_listed(client, &path, async |hold| {
            if self.waiting.remove(hold.text("id")) {
                self.served_from_list += 1;
                self.decide(hold.text("id"));
            }
            Ok(())
        })
        .await
    }

    /// Of ten buyers with a unit, eight pay, one releases the hold and one abandons it.
    fn decide(&mut self, hold: &str) {
        self.served.insert(hold.to_owned());
        let call = match self.served.len() % 10 {
            0 => return,
            5 => BuyerCall::Release(hold.to_owned()),
            _ => BuyerCall::Confirm(hold.to_owned()),
        };
        self.plan(rand::random_range(DECISION_MS), call);
    }

    fn plan(&mut self, after_ms: u64, call: BuyerCall) {
        self.planned.push((now() + Duration::from_millis(after_ms), call));
    }

    fn fault(&mut self, what: &str) {
        *self.faults.entry(what.to_owned()).or_default() += 1;
    }

    /// Returns whether no further step can sell a unit. `stock` is the item's availability.
    pub(super) fn is_done(&self, stock: &Value) -> bool {
        let is_sold_out = stock["sold"] == stock["total"];
        self.planned.is_empty()
            && (is_sold_out || (self.admitted == self.buyers.len() && stock.count("held") == 0))
    }

    /// Returns the report's rows: JSON member, label and count.
    pub(super) fn figures(&self) -> [(&'static str, &'static str, usize); 9] {
        let Crowd { refused, waited, served_from_list, confirmed, released, .. } = *self;
        [
            ("refused", "early tries, refused without a write", refused),
            ("not_admitted", "never admitted", self.buyers.len() - self.admitted),
            ("admitted", "admitted by the draw", self.admitted),
            ("waited", "  joined the waiting list", waited),
            ("served_from_list", "  got a unit from the list", served_from_list),
            ("placed", "held a unit", self.served.len()),
            ("confirmed", "  confirmed", confirmed),
            ("released", "  released", released),
            ("walked_away", "  let it expire", self.served.len() - confirmed - released),
        ]
    }

    /// Returns the violations that the buyers saw, given the units that the audit shows as sold.
    pub(super) fn faults(&self, sold: u64) -> Vec<String> {
        let seen = self.faults.iter().map(|(what, times)| format!("{what} ({times} times)"));
        let paid = self.confirmed as u64;
        let unequal = || format!("{paid} sales were acknowledged, but {sold} units are sold");
        seen.chain((paid != sold).then(unequal)).collect()
    }
}
