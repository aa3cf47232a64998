//! Runs a node on real threads: shard threads, HTTP threads and the caller's control thread.
//!
//! Each thread has its own single-threaded runtime, so a shard's Raft core, batcher and apply never
//! wait for HTTP, and watchdogs never run on the thread they watch. With fewer cores than shards,
//! shards share threads, which saves cross-thread wake-ups. `storage` owns the threads for the log
//! and the pages.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::watch;

use super::certificates::{self, CertificateWatcher};
use super::descriptors::DescriptorBudget;
use super::http_ports::HttpPorts;
use super::memory::warm;
use super::startup_log::log_startup;
use crate::clock::WallClock;
use crate::config::NodeConfig;
use crate::http::{self, ServiceStage};
use crate::node::NodeError;
use crate::node::access::exposure;
use crate::node::controller::{NodeController, StopReason};
use crate::node::handle::NodeHandle;
use crate::node::health::full_disk;
use crate::node::health::overload::watch_overload;
use crate::node::limits;
use crate::node::parts::{NetworkOf, Parts, PlaceOf, sled_pages};
use crate::node::webhooks::WebhookDuty;
use crate::peer::{Network, PeerLimits, Spawner};
#[cfg(feature = "sim")]
use crate::peer::{SimDefaults, SimNetwork};
use crate::runtime::{self, vital};
use crate::storage::read_only::RETIRED_FILE;
use crate::storage::{DataDir, Disk, PageWorker, RealDisk};
use crate::tls::port::PortTls;
use crate::trace::Tracer;

/// A running node of this process.
pub struct Node {
    controller: Arc<NodeController>,
    state: Arc<http::HttpState>,
    /// Signals the HTTP threads to stop.
    stop: watch::Sender<bool>,
    http: Vec<std::thread::JoinHandle<()>>,
    drain_max: Duration,
    _certificates: Option<CertificateWatcher>,
    _data_dir: DataDir,
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node").field("controller", &self.controller).finish_non_exhaustive()
    }
}

/// Time allowed for each of two shutdown steps: transferring leaderships and stopping the shards.
const SHUTDOWN_STEP_TIMEOUT: Duration = Duration::from_millis(900);
/// Time allowed for the HTTP threads beyond their drain timeout.
const GRACE: Duration = Duration::from_millis(200);

pub(super) fn event_loop() -> std::io::Result<Runtime> {
    // By default, a busy thread runs only one task in 31 that another thread has woken. The calls
    // that wait for a replica or a new leader would starve behind a crowd.
    Builder::new_current_thread().global_queue_interval(2).enable_all().build()
}

/// Starts a thread with a runtime of its own, which lives as long as the process.
fn thread(name: String, warm_bytes: u64) -> std::io::Result<Spawner> {
    let (ready, handle) = std::sync::mpsc::sync_channel(1);
    std::thread::Builder::new().name(name).spawn(move || {
        warm(warm_bytes);
        let made = event_loop();
        let handle = made.as_ref().map(|runtime| runtime.handle().clone());
        let sent = ready
            .send(handle.map_err(|error| std::io::Error::new(error.kind(), error.to_string())));
        if let (Ok(()), Ok(runtime)) = (sent, made) {
            runtime.block_on(std::future::pending::<()>());
        }
    })?;
    let handle = handle.recv().map_err(std::io::Error::other)??;
    Ok(spawner(handle))
}

/// Returns the number of shard threads: `wanted`, or the core count if that is 0, at most `shards`.
fn shard_thread_count(wanted: u16, shards: u16) -> u16 {
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let cores = u16::try_from(cores).unwrap_or(u16::MAX);
    let wanted = if wanted > 0 { wanted } else { cores };
    wanted.min(shards).max(1)
}

/// Returns the placement of shards on `threads` threads. Each starts on first use, and pre-faults
/// `warm_bytes`.
fn shard_threads(threads: u16, warm_bytes: u64, stopped: watch::Receiver<bool>) -> PlaceOf {
    let started = Mutex::new(vec![None; usize::from(threads)]);
    Arc::new(move |shard| {
        let at = usize::from(shard.0 % threads);
        match &mut started.lock()[at] {
            Some(thread) => Ok(Spawner::clone(thread)),
            vacant => {
                let new = thread(format!("shard-{at}"), warm_bytes)?;
                Ok(vacant.insert(ticking(new, &stopped)).clone())
            }
        }
    })
}

/// Runs [`runtime::keep_next_tick`] on a thread until the node is gone.
fn ticking(thread: Spawner, stopped: &watch::Receiver<bool>) -> Spawner {
    let stopped = stopped.clone();
    thread(Box::pin(runtime::keep_next_tick(move || stopped.has_changed().is_ok())));
    thread
}

fn spawner(handle: Handle) -> Spawner {
    Arc::new(move |work| {
        handle.spawn(work);
    })
}

impl Node {
    /// Starts a node on its own threads, and returns once its data is loaded. The caller's tokio
    /// runtime then serves the peer port and runs phase changes.
    ///
    /// The future is boxed so that only this crate compiles it. Each crate that awaits an
    /// `async fn` compiles it again, with the tasks that it starts: here, all of Raft.
    pub fn start(config: NodeConfig) -> BoxFuture<'static, Result<Node, NodeError>> {
        Box::pin(Node::assemble(config))
    }

    async fn assemble(config: NodeConfig) -> Result<Node, NodeError> {
        if cfg!(feature = "sim") {
            let message = "this binary was built for the simulator, which runs no real node";
            return Err(NodeError::Mismatch(message.to_owned()));
        }
        let tls = certificates::load(&config)?;
        exposure::check(&config, &RealDisk)?;
        let sending = WebhookDuty::configure(&config.events)?;
        let _certificates = CertificateWatcher::start(tls.clone())?;
        let threads = shard_thread_count(config.node.shard_threads, config.cluster.shards);
        let budget = DescriptorBudget::claim(&config, threads)?;
        // Even the lock would change the directory.
        if config.node.data_dir.is_dir() {
            crate::node::schema::check(&config, &RealDisk)?;
        }
        let data_dir = DataDir::lock(config.node.data_dir.clone())?;
        if data_dir.path().join(RETIRED_FILE).exists() {
            return Err(NodeError::Retired { dir: data_dir.path().to_path_buf() });
        }
        data_dir.claim()?;
        let disk: Arc<dyn Disk> = Arc::new(RealDisk);
        let ports = HttpPorts::bind(&config)?;
        if let Err(error) = full_disk::ballast(&config, &disk).restore() {
            crate::warn!(%error, "no ballast: a full disk will have no room for a checkpoint");
        }
        let page_worker =
            PageWorker::start().map_err(|e| NodeError::io("starting the page worker", e))?;
        let limits = limits::peer(&config);
        let (stop, stopped) = watch::channel(false);
        let warm_bytes = config.memory.warm_bytes / u64::from(threads);
        let parts = Parts {
            disk,
            pages: Arc::new(sled_pages),
            desk: page_worker,
            network: network_factory(limits, tls.peer.clone()),
            clock: WallClock::system(),
            place: shard_threads(threads, warm_bytes, stopped.clone()),
            random: Arc::new(rand::random),
        };
        let control = ticking(spawner(Handle::current()), &stopped);
        let (controller, members) =
            NodeController::prepare(config.clone(), parts, Arc::clone(&control))?;
        controller.configure_access(members.is_some())?;
        let state = http::HttpState::of_node(
            Arc::new(NodeHandle(Arc::clone(&controller))),
            limits::http(&config),
        );
        if let Some(endpoint) = &config.trace.endpoint {
            let tracer =
                Tracer::start(endpoint, config.http.advertised()).map_err(NodeError::Mismatch)?;
            state.tracer.get_or_init(|| tracer);
        }
        state.connections().set_ceiling(budget.clients());
        state.tls.get_or_init(|| tls);
        state.webhooks.get_or_init(|| Arc::clone(&sending.webhooks));
        if members.is_some() {
            state.lifecycle.enter(ServiceStage::Loading);
        }
        let http = ports.serve(&config, &state, &stopped)?;
        let drain_max = Duration::from_millis(config.http.drain_ms);
        let node =
            Node { controller, state, stop, http, drain_max, _certificates, _data_dir: data_dir };
        let loaded = match members {
            Some(members) => node.controller.start(members).await.map(drop),
            None => Ok(()),
        };
        node.state.lifecycle.enter(ServiceStage::Serving);
        if let Err(error) = loaded {
            node.shutdown().await;
            return Err(error);
        }
        let weak = Arc::downgrade(&node.controller);
        control(Box::pin(vital::task("webhooks", sending.run(weak.clone()))));
        control(Box::pin(log_startup(weak.clone())));
        control(Box::pin(watch_overload(weak.clone(), node.state.connections())));
        control(Box::pin(budget.enforce(weak, node.state.connections())));
        Ok(node)
    }

    /// Makes `/readyz` answer 503 and every response close its connection, while the node goes on
    /// serving. Call it some seconds before [`Node::shutdown`], so that balancers can react.
    pub fn announce_shutdown(&self) {
        self.state.lifecycle.enter(ServiceStage::Stopping);
    }

    /// While set, `/readyz` answers 503 and calls under `/v1` wait.
    pub fn set_founding(&self, is_founding: bool) {
        let stage = if is_founding { ServiceStage::Founding } else { ServiceStage::Serving };
        self.state.lifecycle.enter(stage);
    }

    /// Returns the node's controller.
    pub fn office(&self) -> &Arc<NodeController> {
        &self.controller
    }

    /// Waits until the node has failed and the process should exit.
    pub async fn failed(&self) -> StopReason {
        tokio::select! {
            end = self.controller.failed() => end,
            why = vital::lost() => StopReason { why, is_fatal: true },
        }
    }

    /// Transfers leaderships, answers requests in flight and stops the node, within `http.drain_ms`
    /// plus two seconds.
    pub async fn shutdown(self) {
        self.stop().await;
    }

    /// Boxed for the same reason as [`Node::start`].
    fn stop(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            if runtime::timeout(SHUTDOWN_STEP_TIMEOUT, self.controller.drain()).await.is_err() {
                crate::warn!("a leadership was not handed over in time");
            }
            self.stop.send_replace(true);
            let threads = self.http;
            let (done, joined) = tokio::sync::oneshot::channel();
            // Detached, so that a stuck HTTP thread cannot block the exit.
            std::thread::spawn(move || {
                for thread in threads {
                    if thread.join().is_err() {
                        crate::error!("an HTTP thread had panicked");
                    }
                }
                done.send(()).ok();
            });
            if runtime::timeout(self.drain_max + GRACE, joined).await.is_err() {
                crate::warn!("requests were still in flight when the node stopped");
            }
            if runtime::timeout(SHUTDOWN_STEP_TIMEOUT, self.controller.stop()).await.is_err() {
                crate::warn!("the shards did not stop in time");
            }
        })
    }
}

#[cfg(not(feature = "sim"))]
pub(crate) fn network_factory(limits: PeerLimits, tls: Option<Arc<PortTls>>) -> NetworkOf {
    let taken = limits::taken_frames(&limits);
    Arc::new(move |local| Network::tcp_with(local, limits.clone(), taken, tls.clone()))
}

/// Returns a factory for an empty network: [`Node::start`] refuses to run in a simulated
/// build.
#[cfg(feature = "sim")]
pub(crate) fn network_factory(limits: PeerLimits, _: Option<Arc<PortTls>>) -> NetworkOf {
    let nobody = SimNetwork::new(0, SimDefaults::default());
    Arc::new(move |local| Network::sim(&nobody, local, limits.clone()))
}
