//! The closed-loop load: each connection sends its next request after the previous response.
//!
//! Each key is used for one operation. A request without a response is never repeated: its keys are
//! recorded as unknown and looked up after the run.

mod worker;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use holdfast_client::Client;
use holdfast_server::runtime::{Instant, now, spawn, timeout};
use parking_lot::Mutex;
use tokio::sync::oneshot::Receiver;
use tokio::sync::oneshot::error::RecvError;
use tokio::sync::{RwLock, RwLockReadGuard, watch};

use super::connection::LoadTls;
use super::report::per_second;
use super::request::RequestWriter;
use super::routes::BuyerRoutes;
use super::tally::{IDS_MAX, LoadTally};
use super::timeline::{SelloutTimer, Timeline};
use super::{Bench, Workload, on_thread};
use crate::CliError;
use crate::output::format::grouped;
use crate::output::progress::spinner;
use worker::Worker;

/// The interval between progress updates.
const TICK: Duration = Duration::from_millis(250);

#[derive(Clone, Default)]
pub(super) struct LoadPlan {
    pub(super) mode: Workload,
    pub(super) requests: RequestWriter,
    pub(super) connections: usize,
    pub(super) threads: usize,
    pub(super) warm_up: Duration,
    pub(super) duration: Duration,
    /// Ends the load early after this many holds.
    pub(super) holds: Option<u64>,
    /// The units whose sale `tail` and `rush` time.
    pub(super) total: u64,
    /// In `shop`, the orders that are due each second. Without it, each is due at once.
    pub(super) rate: Option<f64>,
    /// The number of the first key.
    pub(super) first_key: u64,
    /// Distributes connections over all nodes instead of following one leader.
    pub(super) round_robin: bool,
    /// Sends each single placement directly to the leader of its buyer's bucket.
    pub(super) routes: Option<Arc<BuyerRoutes>>,
    pub(super) tls: Option<LoadTls>,
    /// With `--client-batching` or `--client-unbatched`, the client of each thread.
    pub(super) clients: Vec<Client>,
    /// A request to repeat instead of placing holds.
    pub(super) read: Option<Vec<u8>>,
    /// The number of dashboards that poll beside the load.
    pub(super) dashboards: u16,
    /// Each request holds a read lock, so a writer pauses the load and waits for its responses.
    pub(super) gate: Option<Arc<RwLock<()>>>,
}

impl LoadPlan {
    pub(super) fn new(bench: &Bench, item: &str, tenant: Option<&str>) -> LoadPlan {
        let mut requests = RequestWriter::new(item, tenant, bench.buyers, bench.batch);
        if bench.is_spread() {
            requests = requests.spread(bench.regions.into(), bench.skew.into());
        }
        requests.goods = bench.goods;
        requests.items = bench.items;
        LoadPlan {
            mode: bench.mode,
            requests,
            connections: bench.connections as usize,
            threads: usize::from(bench.threads),
            warm_up: bench.warm_up,
            duration: bench.duration,
            holds: bench.goods.hall_seats(),
            total: bench.total,
            round_robin: bench.spans_shards(),
            dashboards: bench.dashboards,
            ..LoadPlan::default()
        }
    }

    /// Turns the plan into one that places `holds` holds in batches.
    pub(super) fn preload(self, holds: u64) -> LoadPlan {
        LoadPlan { mode: Workload::Preload, holds: Some(holds), ..self.open_ended() }
    }

    /// Lets the load run until it is stopped, for an hour at most.
    pub(super) fn open_ended(self) -> LoadPlan {
        LoadPlan { warm_up: Duration::ZERO, duration: Duration::from_secs(3_600), ..self }
    }
}

/// State shared by all connections.
pub(super) struct LoadState {
    pub(super) plan: LoadPlan,
    nodes: Vec<SocketAddr>,
    /// The last known leader of each shard of the routes, or else of the only shard.
    leaders: Mutex<Vec<SocketAddr>>,
    next_key: AtomicU64,
    stop: AtomicBool,
    pub(super) measure_from: Instant,
    until: Instant,
    /// Excludes responses from the figures, for a warm-up that does not end at `measure_from`.
    pub(super) is_warming_up: AtomicBool,
    /// Decisions so far, for the display.
    pub(super) decided: AtomicU64,
    /// Holds placed so far.
    pub(super) placed: AtomicU64,
    /// When the leader was killed.
    pub(super) killed: OnceLock<Instant>,
    /// When the first request sent after the kill was granted.
    pub(super) granted_again: OnceLock<Instant>,
    /// Used by `tail` and `rush` only.
    pub(super) tail: SelloutTimer,
    pub(super) timeline: Timeline,
}

impl LoadState {
    /// Creates the state of a load that begins at `target`, one of the `nodes`.
    pub(super) fn new(plan: LoadPlan, nodes: Vec<SocketAddr>, target: SocketAddr) -> LoadState {
        let measure_from = now() + plan.warm_up;
        LoadState {
            until: measure_from + plan.duration,
            timeline: Timeline::of(plan.warm_up + plan.duration),
            next_key: AtomicU64::new(plan.first_key),
            leaders: Mutex::new(plan.routes.as_ref().map_or(vec![target], |it| it.leaders.clone())),
            tail: SelloutTimer::of(plan.total),
            plan,
            nodes,
            stop: AtomicBool::new(false),
            measure_from,
            is_warming_up: AtomicBool::new(false),
            decided: AtomicU64::new(0),
            placed: AtomicU64::new(0),
            killed: OnceLock::new(),
            granted_again: OnceLock::new(),
        }
    }

    /// Reserves `count` consecutive key numbers and returns the first.
    fn take_keys(&self, count: u64) -> u64 {
        self.next_key.fetch_add(count, Ordering::Relaxed)
    }

    /// Waits while the load is paused. Returns `None` once it is over.
    async fn next_request(&self) -> Option<Option<RwLockReadGuard<'_, ()>>> {
        let permit = match &self.plan.gate {
            Some(gate) => Some(gate.read().await),
            None => None,
        };
        (!self.is_over()).then_some(permit)
    }

    pub(super) fn is_over(&self) -> bool {
        let enough = |holds| self.placed.load(Ordering::Relaxed) >= holds;
        self.stop.load(Ordering::Relaxed)
            || self.plan.holds.is_some_and(enough)
            || now() >= self.until
    }

    /// Ends the load early.
    pub(super) fn stop(&self) {
        self.stop.store(true, Ordering::Relaxed);
    }

    /// Sends a shard's requests to `leader`, unless another connection has moved them from `old`.
    fn redirect(&self, shard: usize, old: SocketAddr, leader: SocketAddr) {
        if let Some(known) = self.leaders.lock().get_mut(shard).filter(|known| **known == old) {
            *known = leader;
        }
    }
}

/// A load that runs on its own threads. Dropping it (Ctrl-C) stops the load.
pub(super) struct RunningLoad {
    pub(super) shared: Arc<LoadState>,
    /// Arrives when all connections have finished.
    tally: Receiver<LoadTally>,
}

impl RunningLoad {
    pub(super) fn start(state: LoadState) -> Result<RunningLoad, CliError> {
        let threads = state.plan.threads;
        let shared = Arc::new(state);
        let running = (0..threads).map(|thread| {
            let connections = (shared.plan.connections + threads - 1 - thread) / threads;
            let client = shared.plan.clients.get(thread).cloned();
            on_thread(connect_all(shared.clone(), connections, client))
        });
        let tally = on_thread(accompany(shared.clone(), running.collect::<Result<_, _>>()?))?;
        Ok(RunningLoad { shared, tally })
    }

    /// Shows progress until the load ends.
    pub(super) async fn watch(mut self, message: &str) -> Result<LoadTally, CliError> {
        let indicator = spinner(message.to_owned());
        let mut last = (now(), 0);
        loop {
            if let Ok(ended) = timeout(TICK, &mut self.tally).await {
                return ended.map_err(died);
            }
            let decided = self.shared.decided.load(Ordering::Relaxed);
            let rate = per_second(decided - last.1, now() - last.0);
            indicator.set_message(format!("{message}: {}/s", grouped(rate)));
            last = (now(), decided);
        }
    }
}

impl Drop for RunningLoad {
    fn drop(&mut self) {
        self.shared.stop();
    }
}

/// Returns the failure of a load that ended without a tally.
pub(super) fn died(_: RecvError) -> CliError {
    CliError::Unavailable("the load generator died".into())
}

/// Lets the dashboards poll until the threads of the load have ended, and adds up all tallies.
async fn accompany(shared: Arc<LoadState>, threads: Vec<Receiver<LoadTally>>) -> LoadTally {
    let count = shared.plan.dashboards;
    let phases = (0..count).map(|at| f64::from(at) / f64::from(count));
    let (is_selling, sale_ended) = watch::channel(());
    let open =
        |phase| spawn(Worker::new(shared.clone(), 0, 0).watch_sale(phase, sale_ended.clone()));
    let viewers = phases.map(open).collect();
    let mut tally = sum(threads).await;
    drop(is_selling);
    tally.add(sum(viewers).await);
    tally
}

async fn connect_all(shared: Arc<LoadState>, count: usize, client: Option<Client>) -> LoadTally {
    let ids_each = IDS_MAX / shared.plan.connections.max(1) + 1;
    let start = |number| spawn(Worker::new(shared.clone(), number, ids_each).run(client.clone()));
    sum((0..count).map(start).collect()).await
}

/// Waits for threads or tasks and adds up their tallies.
async fn sum<E>(parts: Vec<impl Future<Output = Result<LoadTally, E>>>) -> LoadTally {
    let mut sum = LoadTally::new(IDS_MAX);
    for part in parts {
        match part.await {
            Ok(tally) => sum.add(tally),
            Err(_) => sum.fault("the load generator panicked".into()),
        }
    }
    sum
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::{TcpListener, TcpStream};

    use super::*;

    /// Starts a server that responds with `answer(turn)`, or closes the connection on `None`.
    /// Returns its address and request counter.
    fn server(
        answer: impl Fn(u64) -> Option<String> + Send + Sync + 'static,
    ) -> (SocketAddr, Arc<AtomicU64>) {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("an address");
        let (count, answer) = (Arc::new(AtomicU64::new(0)), Arc::new(answer));
        let counted = count.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let (count, answer) = (counted.clone(), answer.clone());
                std::thread::spawn(move || serve(stream, &count, &*answer));
            }
        });
        (address, count)
    }

    fn serve(mut stream: TcpStream, count: &AtomicU64, answer: &dyn Fn(u64) -> Option<String>) {
        let mut bytes = Vec::new();
        let mut part = [0; 64 << 10];
        loop {
            match stream.read(&mut part) {
                Ok(read) if read > 0 => bytes.extend_from_slice(&part[..read]),
                Ok(_) | Err(_) => return,
            }
            // Requests arrive one at a time, and every body ends with a brace.
            let whole = bytes.ends_with(b"}") && bytes.windows(4).any(|four| four == b"\r\n\r\n");
            if !whole {
                continue;
            }
            bytes.clear();
            let Some(text) = answer(count.fetch_add(1, Ordering::SeqCst)) else { return };
            if stream.write_all(text.as_bytes()).is_err() {
                return;
            }
        }
    }

    fn http(status: u16, headers: &str, body: &str) -> String {
        format!("HTTP/1.1 {status} x\r\ncontent-length: {}\r\n{headers}\r\n{body}", body.len())
    }

    fn granted(turn: u64) -> String {
        http(201, "", &format!(r#"{{"id":"hld_{turn}","item":"x","state":"held"}}"#))
    }

    fn run(mode: Workload, connections: usize, holds: u64, target: SocketAddr) -> LoadTally {
        let plan = LoadPlan {
            mode,
            requests: RequestWriter::new("x", None, 100, 10),
            connections,
            threads: 1,
            duration: Duration::from_secs(60),
            holds: Some(holds),
            ..LoadPlan::default()
        };
        let load = RunningLoad::start(LoadState::new(plan, vec![target], target));
        crate::event_loop()
            .expect("a runtime")
            .block_on(load.expect("it starts").watch(""))
            .expect("it ends")
    }

    #[test]
    fn leader_that_is_gone_is_replaced_once_for_all_connections() {
        let nodes = [1, 2, 3].map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
        let shared = LoadState::new(LoadPlan::default(), nodes.to_vec(), nodes[0]);
        shared.redirect(0, nodes[0], nodes[2]);
        shared.redirect(0, nodes[0], nodes[1]);
        assert_eq!(*shared.leaders.lock(), [nodes[2]]);
    }

    #[test]
    fn every_request_is_answered_for_or_unknown_and_none_is_sent_twice() {
        let (address, count) = server(|turn| (turn % 10 != 3).then(|| granted(turn)));
        let tally = run(Workload::Unary, 4, 200, address);
        assert!(tally.faults.is_empty(), "{:?}", tally.faults);
        assert!(tally.placed >= 200);
        assert!(tally.unknown_keys() >= 20, "{}", tally.unknown_keys());
        assert_eq!(tally.placed + tally.unknown_keys(), count.load(Ordering::SeqCst));
        assert_eq!(tally.ids.len() as u64, tally.placed);
        let mut keys: Vec<_> = tally.unknown.iter().map(|range| range.start).collect();
        keys.sort_unstable();
        keys.dedup();
        assert_eq!(keys.len() as u64, tally.unknown_keys(), "each unknown key is another");
    }

    #[test]
    fn a_redirect_moves_all_connections_to_the_leader() {
        let (leader, led) = server(|turn| Some(granted(turn)));
        let (follower, redirected) = server(move |_| {
            Some(http(307, &format!("location: http://{leader}/v1/items/x/holds\r\n"), ""))
        });
        let tally = run(Workload::Unary, 1, 50, follower);
        assert!(tally.faults.is_empty(), "{:?}", tally.faults);
        assert_eq!((tally.placed, tally.unknown_keys()), (50, 0));
        assert_eq!((redirected.load(Ordering::SeqCst), led.load(Ordering::SeqCst)), (1, 50));
    }

    #[test]
    fn a_batch_that_is_not_answered_leaves_all_its_keys_unknown() {
        let (address, _) = server(|turn| {
            let result = |n: u64| format!(r#"{{"status":201,"hold":{{"id":"hld_{turn}_{n}"}}}}"#);
            let results = (0..10).map(result).collect::<Vec<_>>().join(",");
            (turn != 1).then(|| http(200, "", &format!(r#"{{"results":[{results}]}}"#)))
        });
        let tally = run(Workload::Batch, 1, 40, address);
        assert!(tally.faults.is_empty(), "{:?}", tally.faults);
        assert_eq!((tally.placed, tally.unknown_keys()), (40, 10));
        assert_eq!(tally.unknown[0], 10..20);
        assert_eq!(tally.decisions, 40);
    }

    #[test]
    fn a_batch_with_too_few_results_is_a_fault() {
        let short = r#"{"results":[{"status":201,"hold":{"id":"hld_1"}}]}"#;
        let (address, _) = server(move |_| Some(http(200, "", short)));
        let tally = run(Workload::Batch, 1, 1, address);
        assert_eq!(tally.faults, ["1 results for 10 operations"]);
    }
}
