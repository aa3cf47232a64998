//! A consumer of events as `docs/guides/events.md` describes it, without I/O. The simulator and the
//! tests of real processes send its requests to any node.
//!
//! It checks the feed as it reads: each shard's events are in order and without a missing step, and
//! after each entry the holds add up to the buckets' figures.

use std::collections::BTreeMap;

use serde_json::Value;

#[derive(Debug, Default)]
enum Phase {
    #[default]
    Following,
    KeepingCursor,
    ListingItems,
    /// The items that remain, and the query of the last one's next page.
    ListingHolds(Vec<String>, String),
}

#[derive(Debug, Default)]
pub(crate) struct Consumer {
    phase: Phase,
    cursor: Option<String>,
    /// Each hold with its revision and step.
    holds: BTreeMap<String, ((u64, u64), Value)>,
    /// Units held and sold, by shard, hash of the item and bucket.
    stock: BTreeMap<[u64; 3], [i64; 2]>,
    /// By shard: the last revision and step, and the units in holds minus those in buckets.
    shards: BTreeMap<u64, ((u64, u64), [i64; 2])>,
    pub(crate) events: u64,
    pub(crate) snapshots: u32,
    /// Whether the last response ended a snapshot or reached its node's newest change.
    pub(crate) is_caught_up: bool,
}

fn units(hold: &Value) -> [i64; 2] {
    let number = |name: &str| hold[name].as_i64().unwrap_or(0);
    [if hold["state"] == "held" { number("quantity") } else { 0 }, number("sold")]
}

fn text(value: &Value) -> String {
    value.as_str().expect("text").to_owned()
}

impl Consumer {
    /// Returns a consumer that begins with a snapshot.
    pub(crate) fn by_snapshot() -> Consumer {
        Consumer { phase: Phase::KeepingCursor, ..Consumer::default() }
    }

    /// Returns the path of the next request.
    pub(crate) fn request(&self, limit: u64) -> String {
        const FRESH: &str = "consistency=linearizable";
        match (&self.phase, &self.cursor) {
            (Phase::Following, None) => format!("/v1/events?limit={limit}"),
            (Phase::Following, Some(after)) => {
                format!("/v1/events?limit={limit}&wait_ms=100&after={after}")
            }
            (Phase::KeepingCursor, _) => "/v1/events?after=now".to_owned(),
            (Phase::ListingItems, _) => format!("/v1/items?{FRESH}"),
            (Phase::ListingHolds(items, page), _) => {
                let item = items.last().expect("an item remains");
                format!("/v1/holds?item={item}&limit={limit}&{FRESH}{page}")
            }
        }
    }

    /// Takes the response to the last request. The error describes a broken promise.
    pub(crate) fn receive(&mut self, status: u16, body: &Value) -> Result<(), String> {
        self.is_caught_up = false;
        match status {
            200 => return self.advance(body),
            410 if body["reason"] == "other-cluster" => {
                self.holds.values_mut().for_each(|(version, _)| *version = (0, 0));
                self.phase = Phase::KeepingCursor;
            }
            410 => self.phase = Phase::KeepingCursor,
            503 => {}
            _ => return Err(format!("a consumer gets {body}")),
        }
        Ok(())
    }

    fn advance(&mut self, body: &Value) -> Result<(), String> {
        let list = |name: &str| body[name].as_array().expect("a list").iter();
        match &mut self.phase {
            Phase::Following => {
                list("events").try_for_each(|event| self.apply(event))?;
                self.cursor = Some(text(&body["next"]));
                self.is_caught_up = body["more"] == false;
            }
            Phase::KeepingCursor => {
                self.snapshots += 1;
                self.shards.clear();
                (self.cursor, self.phase) = (Some(text(&body["next"])), Phase::ListingItems);
            }
            Phase::ListingItems => {
                let items = list("items").map(|item| text(&item["item"])).collect();
                self.phase = Phase::ListingHolds(items, String::new());
            }
            Phase::ListingHolds(items, page) => {
                for hold in list("holds") {
                    let version = (hold["revision"].as_u64().expect("a revision"), u64::MAX);
                    self.holds.insert(text(&hold["id"]), (version, hold.clone()));
                }
                let next = body["next_cursor"].as_str();
                *page = next.map(|next| format!("&cursor={next}")).unwrap_or_default();
                items.pop_if(|_| next.is_none());
                if items.is_empty() {
                    (self.phase, self.is_caught_up) = (Phase::Following, true);
                }
            }
        }
        Ok(())
    }

    fn apply(&mut self, event: &Value) -> Result<(), String> {
        let (data, id) = (&event["data"], text(&event["id"]));
        let number = |name: &str| data[name].as_u64().expect("a number");
        let shard = id.split('-').next().and_then(|shard| shard.parse().ok()).expect("a shard");
        let version = (number("revision"), number("step"));
        let (last, surplus) = self.shards.entry(shard).or_default();
        let begins_entry = version.0 > last.0 && version.1 == 0;
        if !begins_entry && version != (last.0, last.1 + 1) {
            return Err(format!("event {id} follows {last:?}"));
        }
        if begins_entry && self.snapshots == 0 && *surplus != [0, 0] {
            return Err(format!("before event {id}, holds and figures differ by {surplus:?}"));
        }
        *last = version;
        self.events += 1;
        let (mut plus, mut minus) = ([0; 2], [0; 2]);
        if event["type"] == "stock.changed" {
            minus = ["held", "sold"].map(|name| number(name) as i64);
            let item = xxhash_rust::xxh3::xxh3_64(text(&data["item"]).as_bytes());
            plus = self.stock.insert([shard, item, number("bucket")], minus).unwrap_or_default();
        } else if text(&event["type"]).starts_with("hold.") {
            let row = self.holds.entry(text(&data["id"])).or_default();
            if row.0 < version {
                (plus, minus) = (units(data), units(&row.1));
                let came_back = (event["type"] == "hold.returned").then(|| minus[1] - plus[1]);
                if self.snapshots == 0 && data["returned"].as_i64() != came_back {
                    return Err(format!("event {id} does not say that {came_back:?} came back"));
                }
                *row = (version, data.clone());
            }
        }
        *surplus = [0, 1].map(|at| surplus[at] + plus[at] - minus[at]);
        Ok(())
    }

    /// Compares the table with that of a snapshot. Rows of revision 0 were lost in a recovery.
    pub(crate) fn equals(&self, snapshot: &Consumer) -> Result<(), String> {
        let row = |of: &Consumer, id: &String| {
            let (_, hold) = of.holds.get(id).filter(|(version, _)| version.0 > 0)?;
            let mut hold = hold.as_object()?.clone();
            let of_the_moment = [
                "step",
                "returned",
                "after_shipment",
                "restock",
                "parcel",
                "revision",
                "expires_in_ms",
                "returning",
            ];
            hold.retain(|name, _| !of_the_moment.contains(&name.as_str()));
            Some(hold)
        };
        let mut ids = self.holds.keys().chain(snapshot.holds.keys());
        match ids.find(|id| row(self, id) != row(snapshot, id)) {
            Some(id) => Err(format!("{:?} in the ledger: {:?}", row(self, id), row(snapshot, id))),
            None => Ok(()),
        }
    }
}
