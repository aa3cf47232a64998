//! A consumer of events that hops between nodes. The checker treats its table as one more replica.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde_json::Value as Json;

use crate::client::{HttpClient, Request, Timeouts};
use crate::history::{Action, HoldRow, Process, Value};
use crate::recorder::Recorder;
use crate::roster::Roster;
use crate::wire;

/// The note that carries the consumer's holds of one item, or its orders of one buyer.
pub(crate) const TABLE: &str = "holds by events";
/// The pause after catching up. It outlasts most faults, so that their events are read afterwards.
const PAUSE: Duration = Duration::from_secs(12);
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Longer than a silent node can delay a 410.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(crate) struct Consumer {
    http: HttpClient,
    requests: usize,
    /// The `after` parameter of each tenant's next request.
    after: BTreeMap<String, String>,
    /// The last event of each hold, by item. Events out of order leave a wrong row.
    items: BTreeMap<String, BTreeMap<String, HoldRow>>,
    /// The reason that the consumer cannot go on, although no promise is broken.
    ended: Option<String>,
}

impl Consumer {
    pub(crate) fn new(roster: &Roster) -> Consumer {
        let (http, after) = (HttpClient::new(roster), BTreeMap::new());
        Consumer { http, requests: 0, after, items: BTreeMap::new(), ended: None }
    }

    /// Reads until the future is dropped.
    pub(crate) async fn follow(&mut self) {
        loop {
            self.catch_up().await;
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Reads the rest and records the table. Returns the reason if there is none to check.
    pub(crate) async fn finish(mut self, recorder: &Recorder) -> Option<String> {
        self.catch_up().await;
        if let Some(why) = self.ended {
            return Some(format!("the consumer of events: {why}"));
        }
        for (item, rows) in self.items {
            let (note, rows) = (Some(TABLE.to_owned()), Some(rows.into_values().collect()));
            let value = Value { item: Some(item), note, rows, ..Value::default() };
            recorder.record_info(Process::observer(), Action::Note, value);
        }
        None
    }

    /// Reads the new events of every tenant.
    pub(crate) async fn catch_up(&mut self) {
        for tenant in self.http.roster().tenants.clone().all() {
            self.read_tenant(tenant).await;
        }
    }

    /// Sends each request to the next node, until one has no more events.
    async fn read_tenant(&mut self, tenant: &str) {
        let began = Instant::now();
        while self.ended.is_none() && began.elapsed() < CATCH_UP_TIMEOUT {
            let members = self.http.roster().members();
            self.requests += 1;
            let node = members[self.requests % members.len()];
            let after = self.after.get(tenant).map_or("", String::as_str);
            let path = format!("/v1/events?type=hold,item{after}");
            let request = Request { tenant: Some(tenant.to_owned()), ..Request::get(path) };
            let response = self.http.send(node, &request, Timeouts::of_ms(2_000)).await;
            let response = response.unwrap_or_default();
            match response.status {
                200 if self.apply(tenant, &response.body) => {}
                200 => return,
                404 => self.ended = Some(format!("node {node} has no such call")),
                410 => self.ended = Some(format!("node {node} reports an expired cursor")),
                _ => tokio::time::sleep(RETRY_DELAY).await,
            }
        }
    }

    /// Applies a page. Returns whether more follow.
    fn apply(&mut self, tenant: &str, page: &Json) -> bool {
        for event in page["events"].as_array().into_iter().flatten() {
            let data = &event["data"];
            let owner = if data["order"] == true { &data["buyer"] } else { &event["subject"] };
            let item = owner.as_str().unwrap_or_default().to_owned();
            let row = wire::row(data).map(|row| (row.id.clone(), row));
            self.items.entry(item).or_default().extend(row);
        }
        let next = page["next"].as_str().unwrap_or_default();
        self.after.insert(tenant.to_owned(), format!("&after={next}"));
        page["more"] == true
    }
}
