//! One connection of the load: it sends its next request when it has its last answer.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::LoadState;
use crate::cli::bench::Workload;
use crate::cli::bench::connection::{ExchangeError, HttpConnection, ResponseHead};
use crate::cli::bench::request::{field, results_of, slug_of};
use crate::cli::bench::routes::BuyerRoutes;
use crate::cli::bench::tally::{KeyRange, LoadTally};
use crate::runtime::{Instant, now, sleep, timeout};

/// How long an answer may take before its outcome counts as unknown.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause after a node could not be reached or could not act.
const PAUSE: Duration = Duration::from_millis(5);

/// One connection.
pub(super) struct Worker {
    shared: Arc<LoadState>,
    connection: Option<(SocketAddr, HttpConnection)>,
    /// Open connections to other nodes.
    parked: Vec<(SocketAddr, HttpConnection)>,
    request: Vec<u8>,
    tally: LoadTally,
    /// Its turn among the nodes, when connections go round them.
    round_robin: Option<usize>,
    /// The shard that the request belongs to, when that is known.
    shard: Option<usize>,
}

/// An answered request.
struct TimedResponse {
    begun: Instant,
    ended: Instant,
    head: ResponseHead,
}

impl Worker {
    /// Connection `number`, which keeps `ids_max` ids of holds.
    pub(super) fn new(shared: Arc<LoadState>, number: usize, ids_max: usize) -> Worker {
        let round_robin = shared.plan.round_robin.then_some(number);
        let (connection, parked, request, shard) = (None, Vec::new(), Vec::new(), None);
        Worker {
            shared,
            connection,
            parked,
            request,
            tally: LoadTally::new(ids_max),
            round_robin,
            shard,
        }
    }

    /// Sends until the load is over, and returns what came of it.
    pub(super) async fn run(mut self) -> LoadTally {
        while !self.shared.over() && now() < self.shared.until {
            match self.shared.plan.mode {
                Workload::Unary
                | Workload::SoldOut
                | Workload::Tail
                | Workload::Empty
                | Workload::Rolling
                | Workload::Resize => {
                    self.place_one().await;
                }
                Workload::Batch | Workload::Preload | Workload::Restart => self.place_batch().await,
                Workload::LifeCycle => self.life_cycle().await,
            }
        }
        self.tally
    }

    /// Sends `self.request`; `None` when there is no answer (then it says whether it was sent).
    async fn send(&mut self) -> Result<TimedResponse, bool> {
        let target = self.target();
        self.switch_connection(target);
        if self.connection.as_ref().is_none_or(|(address, _)| *address != target) {
            match timeout(RESPONSE_TIMEOUT, HttpConnection::connect(target)).await {
                Ok(Ok(connection)) => self.connection = Some((target, connection)),
                Ok(Err(_)) | Err(_) => return Err(self.lost(target, false).await),
            }
        }
        let Some((_, connection)) = self.connection.as_mut() else { return Err(false) };
        let begun = now();
        match timeout(RESPONSE_TIMEOUT, connection.exchange(&self.request)).await {
            Ok(Ok(head)) => Ok(TimedResponse { begun, ended: now(), head }),
            Ok(Err(ExchangeError::NotSent(_))) => Err(self.lost(target, false).await),
            Ok(Err(ExchangeError::Unanswered(_))) | Err(_) => Err(self.lost(target, true).await),
        }
    }

    /// Goes on with the connection to this node that was opened before, if any.
    fn switch_connection(&mut self, target: SocketAddr) {
        if self.connection.as_ref().is_some_and(|(address, _)| *address == target) {
            return;
        }
        let known = self.parked.iter().position(|(address, _)| *address == target);
        let known = known.map(|at| self.parked.swap_remove(at));
        if let Some(left) = std::mem::replace(&mut self.connection, known)
            && self.shared.plan.routes.is_some()
        {
            self.parked.push(left);
        }
    }

    /// Where the request goes straight to.
    fn route(&self) -> Option<(&BuyerRoutes, usize)> {
        self.shared.plan.routes.as_deref().zip(self.shard)
    }

    fn target(&self) -> SocketAddr {
        if let Some(leader) = self.route().and_then(|(routes, shard)| routes.leader(shard)) {
            return leader;
        }
        let nodes = &self.shared.nodes;
        let local = self.round_robin.and_then(|turn| nodes.get(turn % nodes.len().max(1)));
        local.copied().unwrap_or_else(|| self.shared.target())
    }

    async fn lost(&mut self, target: SocketAddr, sent: bool) -> bool {
        self.connection = None;
        if let Some((routes, shard)) = self.route() {
            routes.leave(shard, target);
        }
        match &mut self.round_robin {
            Some(turn) => *turn += 1,
            None => self.shared.leave(target),
        }
        sleep(PAUSE).await;
        sent
    }

    /// Follows a redirect or a hint; drops a connection that closes. Returns whether the request
    /// must be sent again because it was only redirected.
    fn follow(&mut self, head: &ResponseHead) -> bool {
        let Some((address, connection)) = self.connection.as_ref() else { return false };
        let redirected = (300..400).contains(&head.status);
        let leader = if redirected { connection.location(head) } else { connection.leader(head) };
        let stays = self.round_robin.is_some();
        if let (Some((routes, shard)), Some(leader)) = (self.route(), leader) {
            routes.learn(shard, leader);
        }
        if let Some(leader) = leader.filter(|leader| leader != address && !stays) {
            self.shared.follow_leader(leader);
        }
        if head.closes() {
            self.connection = None;
        }
        redirected
    }

    fn body<'a>(
        connection: &'a Option<(SocketAddr, HttpConnection)>,
        head: &ResponseHead,
    ) -> &'a str {
        connection.as_ref().map(|(_, connection)| connection.body(head)).unwrap_or_default()
    }

    fn measure(&mut self, sent: &TimedResponse, decisions: u64) -> bool {
        self.shared.decided.fetch_add(decisions, Ordering::Relaxed);
        let within = sent.begun >= self.shared.measure_from && sent.ended <= self.shared.until;
        if within {
            self.tally.measured(sent.ended - sent.begun, decisions);
        }
        within
    }

    fn granted(&mut self, sent: &TimedResponse, units: u64, within: bool) {
        self.tally.placed += units;
        self.shared.timeline.granted(units, sent.ended);
        let placed = self.shared.placed.fetch_add(units, Ordering::Relaxed) + units;
        if self.shared.plan.mode == Workload::Tail {
            self.shared.tail.granted(placed, sent.ended);
        }
        if within {
            self.tally.granted += units;
        }
        if let Some(killed) = self.shared.killed.get()
            && sent.begun > *killed
        {
            self.shared.granted_again.get_or_init(|| sent.ended);
        }
    }

    async fn place_one(&mut self) {
        if let Some(id) = self.place().await {
            self.tally.keep(&id);
        }
    }

    /// Places one unit; returns the hold's id when it was granted.
    async fn place(&mut self) -> Option<String> {
        let key = self.shared.next_key.fetch_add(1, Ordering::Relaxed);
        let plan = &self.shared.plan;
        plan.requests.place(key, &mut self.request);
        self.shard = plan
            .routes
            .as_ref()
            .map(|routes| routes.shard_of(plan.requests.region_at(key), &plan.requests.buyer(key)));
        loop {
            let sent = match self.send().await {
                Ok(sent) => sent,
                Err(true) => {
                    self.tally.unknown.push(KeyRange { first: key, count: 1 });
                    return None;
                }
                Err(false) if self.shared.over() || now() >= self.shared.until => return None,
                Err(false) => continue,
            };
            let status = sent.head.status;
            let body = Self::body(&self.connection, &sent.head);
            let id = field(body, "id").map(str::to_owned);
            let slug = if status >= 400 { slug_of(body).to_owned() } else { String::new() };
            if self.follow(&sent.head) {
                sleep(PAUSE).await;
                continue;
            }
            return self.record_placement(key, &sent, id, &slug).await;
        }
    }

    async fn record_placement(
        &mut self,
        key: u64,
        sent: &TimedResponse,
        id: Option<String>,
        slug: &str,
    ) -> Option<String> {
        match sent.head.status {
            200 if self.shared.plan.mode == Workload::Empty => {
                self.measure(sent, 1);
                None
            }
            200 | 201 => {
                let within = self.measure(sent, 1);
                self.granted(sent, 1, within);
                if id.is_none() {
                    self.tally.fault("a granted hold without an id".into());
                }
                id
            }
            503 | 429 if !slug.is_empty() => {
                self.tally.refused(slug, 1);
                sleep(PAUSE).await;
                None
            }
            status if status >= 500 => {
                self.tally.unknown.push(KeyRange { first: key, count: 1 });
                sleep(PAUSE).await;
                None
            }
            409 => {
                if self.measure(sent, 1) {
                    self.tally.refused(slug, 1);
                }
                None
            }
            status => {
                self.tally.fault(format!("a placement was answered {status} {slug}"));
                sleep(PAUSE).await;
                None
            }
        }
    }

    async fn place_batch(&mut self) {
        let count = self.shared.plan.requests.batch();
        let first = self.shared.next_key.fetch_add(count, Ordering::Relaxed);
        self.shared.plan.requests.place_batch(first, &mut self.request);
        self.shard = None;
        loop {
            let sent = match self.send().await {
                Ok(sent) => sent,
                Err(true) => {
                    self.tally.unknown.push(KeyRange { first, count });
                    return;
                }
                Err(false) if self.shared.over() || now() >= self.shared.until => return,
                Err(false) => continue,
            };
            let (head, body) = (&sent.head, Self::body(&self.connection, &sent.head));
            if head.status != 200 {
                let slug = slug_of(body).to_owned();
                if self.follow(&sent.head) {
                    sleep(PAUSE).await;
                    continue;
                }
                self.record_failed_batch(first, count, sent.head.status, &slug).await;
                return;
            }
            let keep = self.tally.has_room();
            let results = results_of(body, first, keep);
            self.follow(&sent.head);
            if results.count != count {
                let message = format!("{} results for {count} operations", results.count);
                self.tally.fault(message);
            }
            let within = self.measure(&sent, results.count - results.unknown_count());
            self.granted(&sent, results.granted, within);
            for (reason, times) in &results.refused {
                self.tally.refused(reason, *times);
            }
            self.tally.unknown.extend(results.unknown);
            for id in results.ids {
                self.tally.keep(&id);
            }
            return;
        }
    }

    /// A batch that was answered as a whole.
    async fn record_failed_batch(&mut self, first: u64, count: u64, status: u16, slug: &str) {
        if matches!(status, 503 | 429) && !slug.is_empty() {
            self.tally.refused(slug, count);
        } else if status >= 500 {
            self.tally.unknown.push(KeyRange { first, count });
        } else {
            self.tally.fault(format!("a batch was answered {status} {slug}"));
        }
        sleep(PAUSE).await;
    }

    /// One hold's life: placed, extended, then sold (two of three) or given back.
    async fn life_cycle(&mut self) {
        let Some(id) = self.place().await else { return };
        self.change(&id, "extend").await;
        let sells = !self.tally.placed.is_multiple_of(3);
        let done = self.change(&id, if sells { "confirm" } else { "release" }).await;
        match (done, sells) {
            (true, true) => {
                self.tally.confirmed += 1;
                self.tally.keep(&id);
            }
            (true, false) => self.tally.released += 1,
            (false, _) => {}
        }
    }

    /// Changes a hold; returns whether that was acknowledged.
    async fn change(&mut self, id: &str, verb: &str) -> bool {
        let key = self.shared.next_key.fetch_add(1, Ordering::Relaxed);
        self.shared.plan.requests.change(id, verb, key, &mut self.request);
        loop {
            let sent = match self.send().await {
                Ok(sent) => sent,
                Err(true) => {
                    self.tally.unknown_changes += 1;
                    return false;
                }
                Err(false) if self.shared.over() || now() >= self.shared.until => return false,
                Err(false) => continue,
            };
            let slug = slug_of(Self::body(&self.connection, &sent.head)).to_owned();
            if self.follow(&sent.head) {
                sleep(PAUSE).await;
                continue;
            }
            match sent.head.status {
                200 | 201 => {
                    self.measure(&sent, 1);
                    return true;
                }
                503 | 429 if !slug.is_empty() => {
                    self.tally.refused(&slug, 1);
                    sleep(PAUSE).await;
                }
                status if status >= 500 => {
                    self.tally.unknown_changes += 1;
                    return false;
                }
                409 | 410 | 422 => {
                    if self.measure(&sent, 1) {
                        self.tally.refused(&slug, 1);
                    }
                    return false;
                }
                status => {
                    self.tally.fault(format!("{verb} was answered {status} {slug}"));
                    return false;
                }
            }
            if self.shared.over() || now() >= self.shared.until {
                return false;
            }
        }
    }
}
