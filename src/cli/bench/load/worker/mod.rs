//! The request loop of one connection.

mod dashboard;
mod library;

use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use holdfast_client::Client;
use holdfast_server::runtime::{Instant, now, sleep, sleep_until, timeout};

use super::LoadState;
use crate::bench::Workload;
use crate::bench::connection::{ExchangeError, HttpConnection, ResponseHead};
use crate::bench::request::{field, scan_results, slug_of};
use crate::bench::tally::LoadTally;

/// How long a response may take before the outcome counts as unknown.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The back-off after a connection error, a redirect or a transient failure.
const PAUSE: Duration = Duration::from_millis(5);

pub(super) struct Worker {
    shared: Arc<LoadState>,
    connection: Option<HttpConnection>,
    /// Open connections to other nodes.
    parked: Vec<HttpConnection>,
    request: Vec<u8>,
    tally: LoadTally,
    /// This worker's position in the node list, for requests that follow no leader.
    turn: usize,
    /// The index in [`LoadState::leaders`] of the leader that the current request follows.
    shard: Option<usize>,
}

struct TimedResponse {
    time: Range<Instant>,
    head: ResponseHead,
}

impl TimedResponse {
    /// Returns the body, which stays in the connection's buffer until the next request.
    fn body<'a>(&self, connection: &'a Option<HttpConnection>) -> &'a str {
        connection.as_ref().map_or("", |open| open.body(&self.head))
    }
}

impl Worker {
    /// Creates worker `number`, which keeps at most `ids_max` hold ids.
    pub(super) fn new(shared: Arc<LoadState>, number: usize, ids_max: usize) -> Worker {
        let shard = (!shared.plan.round_robin).then_some(0);
        let tally = LoadTally::new(ids_max);
        let connection = None;
        let parked = Vec::new();
        let request = Vec::new();
        Worker { shared, connection, parked, request, tally, turn: number, shard }
    }

    /// Sends requests until the load is over, and returns their tally.
    pub(super) async fn run(mut self, client: Option<Client>) -> LoadTally {
        let shared = Arc::clone(&self.shared);
        let mode = shared.plan.mode;
        let client = client.as_ref();
        while let Some(_permit) = shared.next_request().await {
            if shared.plan.read.is_some() {
                self.read().await;
            } else if matches!(mode, Workload::Batch | Workload::Preload | Workload::Restart) {
                self.place_batch().await;
            } else if mode == Workload::LifeCycle {
                self.life_cycle().await;
            } else if mode == Workload::Shop {
                self.order(client).await;
            } else if mode == Workload::Rush {
                let key = shared.take_keys(1);
                let buyers = shared.plan.requests.buyers;
                if key >= buyers {
                    break;
                }
                if self.sell(client, key, key.wrapping_add(buyers)).await {
                    shared.tail.sold(now());
                }
            } else if let Some(id) = self.place(client, shared.take_keys(1)).await {
                self.tally.keep(id);
            }
        }
        self.tally
    }

    /// Sends `self.request` until a node responds with something other than a redirect. A request
    /// that may have arrived is never repeated. Fails with `NotSent` only when the load is over.
    async fn send(&mut self) -> Result<TimedResponse, ExchangeError> {
        loop {
            let target = self.target();
            match self.send_to(target).await {
                Ok(sent) if (300..400).contains(&sent.head.status) => {
                    self.follow(target, sent.head.location);
                    sleep(PAUSE).await;
                }
                Ok(sent) => {
                    self.follow(target, sent.head.leader);
                    return Ok(sent);
                }
                Err(error) => {
                    self.leave(target);
                    sleep(PAUSE).await;
                    if error == ExchangeError::Unanswered || self.shared.is_over() {
                        return Err(error);
                    }
                }
            }
        }
    }

    async fn send_to(&mut self, target: SocketAddr) -> Result<TimedResponse, ExchangeError> {
        self.connection.take_if(|open| open.is_closed);
        if self.connection.as_ref().is_none_or(|open| open.address != target) {
            let previous = self.connection.take().filter(|_| self.shared.plan.routes.is_some());
            self.parked.extend(previous);
            self.connection = match self.parked.iter().position(|open| open.address == target) {
                Some(index) => Some(self.parked.swap_remove(index)),
                None => {
                    let opening = HttpConnection::connect(target, self.shared.plan.tls.as_ref());
                    let opened = timeout(RESPONSE_TIMEOUT, Box::pin(opening)).await;
                    opened.ok().and_then(Result::ok)
                }
            };
        }
        let connection = self.connection.as_mut().ok_or(ExchangeError::NotSent)?;
        let begun = now();
        let head = timeout(RESPONSE_TIMEOUT, connection.exchange(&self.request)).await;
        Ok(TimedResponse { time: begun..now(), head: head.or(Err(ExchangeError::Unanswered))?? })
    }

    fn target(&self) -> SocketAddr {
        let leader = self.shard.and_then(|shard| self.shared.leaders.lock().get(shard).copied());
        leader.unwrap_or_else(|| self.shared.nodes[self.turn % self.shared.nodes.len()])
    }

    /// Drops the connection to a node that failed, and chooses another node.
    fn leave(&mut self, target: SocketAddr) {
        let nodes = &self.shared.nodes;
        self.connection = None;
        self.turn = nodes.iter().position(|node| *node == target).unwrap_or(self.turn) + 1;
        self.follow(target, Some(nodes[self.turn % nodes.len()]));
    }

    /// Sends later requests to the leader that a response from `target` named.
    fn follow(&self, target: SocketAddr, leader: Option<SocketAddr>) {
        if let Some((shard, leader)) = self.shard.zip(leader.filter(|leader| *leader != target)) {
            self.shared.redirect(shard, target, leader);
        }
    }

    /// Sends the placements of `keys`. Returns the response if it decides them, and otherwise
    /// records the failure.
    async fn send_placements(&mut self, keys: Range<u64>) -> Option<TimedResponse> {
        let sent = self.send().await;
        if let Err(ExchangeError::Unanswered) = sent {
            self.tally.unknown.push(keys.clone());
        }
        let sent = sent.ok()?;
        if matches!(sent.head.status, 200 | 201 | 409) {
            return Some(sent);
        }
        let slug = slug_of(sent.body(&self.connection));
        match sent.head.status {
            503 | 429 if !slug.is_empty() => self.tally.refused(slug, keys.end - keys.start),
            500.. => self.tally.unknown.push(keys),
            status => self.tally.fault(format!("a placement failed with {status} {slug}")),
        }
        sleep(PAUSE).await;
        None
    }

    fn measure(&mut self, time: &Range<Instant>, decisions: u64) -> bool {
        self.shared.decided.fetch_add(decisions, Ordering::Relaxed);
        let within = time.start >= self.shared.measure_from
            && time.end <= self.shared.until
            && !self.shared.is_warming_up.load(Ordering::Relaxed);
        if within {
            self.tally.measured(time.end - time.start, decisions);
        }
        within
    }

    /// Records a response with one refusal.
    fn refused(&mut self, sent: &TimedResponse) {
        if self.measure(&sent.time, 1) {
            self.tally.refused(slug_of(sent.body(&self.connection)), 1);
        }
    }

    /// Records a response with `decisions` decisions, of which `units` are grants.
    fn granted(&mut self, time: &Range<Instant>, decisions: u64, units: u64) {
        let within = self.measure(time, decisions);
        self.tally.placed += units;
        self.shared.timeline.granted(units, time.end);
        self.shared.placed.fetch_add(units, Ordering::Relaxed);
        if self.shared.plan.mode == Workload::Tail {
            self.shared.tail.sold(time.end);
        }
        if within {
            self.tally.granted += units;
        }
        if let Some(killed) = self.shared.killed.get()
            && time.start > *killed
        {
            self.shared.granted_again.get_or_init(|| time.end);
        }
    }

    /// Places one unit of each item of placement `key`. Returns the hold's id if it was granted.
    async fn place(&mut self, client: Option<&Client>, key: u64) -> Option<String> {
        let id = match client {
            Some(client) => self.place_through(client, key).await?,
            None => self.place_directly(key).await?,
        };
        self.tally.lines += self.shared.plan.requests.goods.line_count(key);
        Some(id)
    }

    async fn place_directly(&mut self, key: u64) -> Option<String> {
        let plan = &self.shared.plan;
        plan.requests.place(key, &mut self.request);
        self.shard = plan.routes.as_ref().map(|it| it.shard_of(&plan.requests, key)).or(self.shard);
        let sent = self.send_placements(key..key + 1).await?;
        if sent.head.status == 409 {
            self.refused(&sent);
        } else if self.shared.plan.mode == Workload::Empty {
            self.measure(&sent.time, 1);
        } else if let Some(id) = field(sent.body(&self.connection), "id").map(str::to_owned) {
            self.granted(&sent.time, 1, 1);
            return Some(id);
        } else {
            self.tally.fault("a granted hold has no id".into());
        }
        None
    }

    async fn read(&mut self) {
        if self.request.is_empty() {
            self.request = self.shared.plan.read.clone().unwrap_or_default();
        }
        if let Some(time) = self.send_read().await {
            self.measure(&time, 1);
        }
    }

    /// Sends `self.request`, which must succeed. Returns its start and end.
    async fn send_read(&mut self) -> Option<Range<Instant>> {
        match self.send().await {
            Ok(sent) if sent.head.status == 200 => return Some(sent.time),
            Ok(sent) => self.tally.fault(format!("a read failed with {}", sent.head.status)),
            Err(_) => self.tally.fault("a read got no response".into()),
        }
        None
    }

    async fn place_batch(&mut self) {
        let count = self.shared.plan.requests.batch;
        let first = self.shared.take_keys(count);
        self.shared.plan.requests.place_batch(first, &mut self.request);
        let Some(sent) = self.send_placements(first..first + count).await else { return };
        let results = scan_results(sent.body(&self.connection), first, &mut self.tally);
        if results.count != count {
            self.tally.fault(format!("{} results for {count} operations", results.count));
        }
        self.granted(&sent.time, results.count - results.unknown, results.granted);
    }

    /// Places and extends a hold, then confirms it (two in three) or releases it.
    async fn life_cycle(&mut self) {
        let key = self.shared.take_keys(3);
        let Some(id) = self.place(None, key).await else { return };
        self.change(&id, "extend", key + 1).await;
        let sells = !self.tally.placed.is_multiple_of(3);
        if sells && self.change(&id, "confirm", key + 2).await {
            self.tally.sold(id);
        } else if !sells && self.change(&id, "release", key + 2).await {
            self.tally.released += 1;
        }
    }

    /// Waits until the next order is due, then places and confirms it. Its time counts from then,
    /// so a wait for a free connection is included.
    async fn order(&mut self, client: Option<&Client>) {
        let key = self.shared.take_keys(2);
        let plan = &self.shared.plan;
        let after = |rate| Duration::from_secs_f64(((key - plan.first_key) / 2) as f64 / rate);
        let begun = self.shared.measure_from - plan.warm_up;
        let due = plan.rate.map_or_else(now, |rate| begun + after(rate));
        if plan.rate.is_some() {
            sleep_until(due.min(self.shared.until)).await;
        }
        if due >= self.shared.until {
            return;
        }
        if self.sell(client, key, key + 1).await && due >= self.shared.measure_from {
            self.tally.orders.record(now() - due);
        }
    }

    /// Places an order and confirms it. Returns whether both were acknowledged.
    async fn sell(&mut self, client: Option<&Client>, key: u64, confirm_key: u64) -> bool {
        let Some(id) = self.place(client, key).await else { return false };
        let is_sold = match client {
            Some(client) => self.confirm_through(client, &id, confirm_key).await,
            None => self.change(&id, "confirm", confirm_key).await,
        };
        if is_sold {
            self.tally.sold(id);
        }
        is_sold
    }

    /// Changes a hold. Returns whether the change was acknowledged.
    async fn change(&mut self, id: &str, verb: &str, key: u64) -> bool {
        self.shared.plan.requests.change(id, verb, key, &mut self.request);
        loop {
            let sent = match self.send().await {
                Ok(sent) => sent,
                Err(error) => {
                    self.tally.unknown_changes += u64::from(error == ExchangeError::Unanswered);
                    return false;
                }
            };
            if matches!(sent.head.status, 200 | 201) {
                self.measure(&sent.time, 1);
                return true;
            }
            let slug = slug_of(sent.body(&self.connection));
            match sent.head.status {
                503 | 429 if !slug.is_empty() => {
                    self.tally.refused(slug, 1);
                    sleep(PAUSE).await;
                    if !self.shared.is_over() {
                        continue;
                    }
                }
                500.. => self.tally.unknown_changes += 1,
                409 | 410 | 422 => self.refused(&sent),
                status => self.tally.fault(format!("{verb} failed with {status} {slug}")),
            }
            return false;
        }
    }
}
