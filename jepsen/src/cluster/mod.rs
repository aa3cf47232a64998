//! The nodes of a run: starts, stops, kills and polls real `holdfast serve` processes.
//!
//! The suite ends only processes that it started, by their ids, and waits until they are gone.

#[cfg(test)]
mod fake;
mod past;
mod readiness;
mod settings;
mod shards;
mod user;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value as Json;
use tokio::process::{Child, Command};

pub(crate) use self::settings::CHECKPOINT_MS;
use self::user::NodeUser;
use crate::client::{HttpClient, Request, Timeouts};
use crate::disk::{Disk, DiskKind};
use crate::names::{self, Names};
use crate::net::{self, HTTP_PORT, Net, PEER_PORT};
use crate::roster::Roster;
use crate::security::Security;
use crate::tenants::ShardTenants;
use crate::tool;

/// How long a node may take to start or stop, or to become ready unless it is catching up.
pub(crate) const NODE_TIMEOUT: Duration = Duration::from_secs(20);
/// The interval between polls of a process.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The network on which the nodes run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Isolation {
    /// Each node has its own network namespace.
    Namespaces,
    /// Each node has its own loopback address. Partitions are impossible.
    Loopback,
}

/// The parameters of a cluster.
#[derive(Debug, Clone)]
pub(crate) struct ClusterPlan {
    /// The builds under test, oldest first.
    pub(crate) binaries: Vec<PathBuf>,
    pub(crate) nodes: u64,
    pub(crate) shards: u64,
    pub(crate) isolation: Isolation,
    /// Whether the nodes require TLS and tokens.
    pub(crate) secure: bool,
    /// Whether the cluster is a shop, with homes by tenant.
    pub(crate) is_shop: bool,
    /// How far the clock of a new node is behind, in ms. This needs libfaketime.
    pub(crate) past_ms: u64,
    /// The run's temporary directory.
    pub(crate) scratch: PathBuf,
    /// Bytes of each node's disk.
    pub(crate) disk_bytes: u64,
    /// The output directory, which receives the nodes' logs.
    pub(crate) out: PathBuf,
    /// The seed, which gives loopback runs addresses of their own.
    pub(crate) seed: u64,
}

/// One node.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) id: u64,
    pub(crate) http: SocketAddr,
    pub(crate) peer: SocketAddr,
    /// The name or address by which the other nodes know it.
    host: String,
    /// The keys that a fault sets at the next start, as `section.key=value`.
    pub(crate) other_settings: &'static [&'static str],
    pub(crate) disk: Disk,
    /// The index in [`ClusterPlan::binaries`] of the build that the node starts with.
    pub(crate) build: usize,
    config: PathBuf,
    log: PathBuf,
    clock: PathBuf,
    /// The URLs and token with which the node joined. Restarts pass them again.
    join: Option<(String, String)>,
    child: Option<Child>,
    pid: Option<u32>,
    /// Whether the suite has signalled this process to exit.
    exit_expected: bool,
}

/// The cluster.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) plan: ClusterPlan,
    /// Members, joining nodes, and removed nodes that still run, by id.
    pub(crate) nodes: BTreeMap<u64, Node>,
    /// The membership as clients see it.
    pub(crate) roster: Roster,
    pub(crate) net: Option<Net>,
    /// `None` if the nodes know each other by their addresses.
    pub(crate) names: Option<Names>,
    /// The path of libfaketime, if it is installed.
    faketime: Option<PathBuf>,
    user: NodeUser,
    pub(crate) http: HttpClient,
}

impl ClusterPlan {
    fn http(&self, node: u64) -> SocketAddr {
        match self.isolation {
            Isolation::Namespaces => Net::http(node),
            Isolation::Loopback => {
                let [run, other, ..] = crate::rng::mix(self.seed).to_le_bytes();
                let last = u8::try_from(node).expect("a few nodes");
                let ip = std::net::Ipv4Addr::new(127, 100 + run % 100, other, last);
                SocketAddr::new(ip.into(), HTTP_PORT)
            }
        }
    }
}

impl Cluster {
    /// Builds the network and the disks, starts the nodes and makes them a cluster.
    ///
    /// # Errors
    ///
    /// Any failure here is a harness failure, not a verdict.
    pub(crate) async fn bootstrap(plan: ClusterPlan) -> Result<Cluster, String> {
        let net = match plan.isolation {
            Isolation::Namespaces => Some(Net::create(plan.nodes).await?),
            Isolation::Loopback => None,
        };
        let names = if net.is_some() { Names::create(&plan.scratch).await.ok() } else { None };
        let mut security = None;
        if plan.secure {
            let clock = past::variables(faketime().as_deref(), plan.past_ms);
            security = Some(Security::create(&plan.binaries[0], &plan.scratch, clock).await?);
        }
        let roster = Roster::new(security);
        let (nodes, http, faketime) = (BTreeMap::new(), HttpClient::new(&roster), faketime());
        let user = NodeUser::choose().await;
        let mut cluster = Cluster { plan, nodes, roster, net, names, faketime, user, http };
        for id in 1..=cluster.plan.nodes {
            cluster.provision(id, None).await?;
            cluster.roster.add_member(id);
            cluster.start(id)?;
        }
        for id in 1..=cluster.plan.nodes {
            cluster.wait_until(id, "it answers", |node| node.is_some()).await?;
            cluster.node(id).pid.map_or(Ok(()), user::expect_unprivileged)?;
        }
        cluster.init().await?;
        for id in 1..=cluster.plan.nodes {
            cluster.wait_until_ready(id).await?;
        }
        Ok(cluster)
    }

    /// Creates a node's disk and configuration. `join` holds the URLs and token for joining a
    /// running cluster.
    async fn provision(&mut self, id: u64, join: Option<(String, String)>) -> Result<(), String> {
        let mounts = self.plan.isolation == Isolation::Namespaces;
        let disk = Disk::make(&self.plan.scratch, id, self.plan.disk_bytes, mounts).await?;
        let file = |name: &str| self.plan.scratch.join(format!("n{id}.{name}"));
        let log = self.plan.out.join(format!("n{id}.log"));
        let (config, clock) = (file("toml"), file("clock"));
        write(&clock, &(past::offset(self.plan.past_ms) + "\n"))?;
        let http = self.plan.http(id);
        if let Some(security) = &self.roster.security {
            security.certify(id, http.ip()).await?;
        }
        let peer = SocketAddr::new(http.ip(), PEER_PORT);
        let (child, pid, exit_expected) = (None, None, false);
        // With every build among the founders, the cluster picks a schema version that all read.
        let build = usize::try_from(id - 1).expect("a few nodes") % self.plan.binaries.len();
        let node = Node {
            id,
            http,
            peer,
            host: if self.names.is_some() { names::host(id) } else { http.ip().to_string() },
            other_settings: &[],
            disk,
            build,
            config,
            log,
            clock,
            join,
            child,
            pid,
            exit_expected,
        };
        node.configure(CHECKPOINT_MS)?;
        self.nodes.insert(id, node);
        self.roster.register(id, http);
        Ok(())
    }

    /// Starts a new node that joins with a token, under the id that the cluster assigned.
    ///
    /// # Errors
    ///
    /// Fails if the node cannot be provisioned or started.
    pub(crate) async fn join(&mut self, id: u64, token: &str) -> Result<(), String> {
        if let Some(net) = &mut self.net {
            net.connect(id).await?;
        }
        let urls = self.roster.members().into_iter().filter_map(|node| self.roster.address(node));
        let urls: Vec<String> = urls.map(|address| self.roster.url(address)).collect();
        self.provision(id, Some((urls.join(","), token.to_owned()))).await?;
        self.start(id)
    }

    /// Kills a removed node and deletes its disk and namespace.
    ///
    /// # Errors
    ///
    /// Fails if the disk is still in use or `ip` fails.
    pub(crate) async fn decommission(&mut self, id: u64) -> Result<(), String> {
        self.roster.forget(id);
        let Some(mut node) = self.nodes.remove(&id) else { return Ok(()) };
        node.signal(Signal::CONT);
        node.kill().await;
        node.disk.discard().await?;
        match &mut self.net {
            Some(net) => net.disconnect(id).await,
            None => Ok(()),
        }
    }

    async fn init(&mut self) -> Result<(), String> {
        let urls: Vec<String> =
            self.nodes.values().map(|node| self.roster.url(node.http)).collect();
        let binary = self.plan.binaries[0].to_string_lossy();
        let (urls, shards) = (urls.join(","), self.plan.shards.to_string());
        let plan = self.plan.scratch.join("init.json");
        let plan = plan.to_string_lossy();
        let arguments = ["cluster", "init", "--shards", &shards, "--plan", &plan, "--nodes", &urls];
        // Release 0.1.1 needs --shop, and lacks --homes.
        let homes: &[&str] = if self.plan.is_shop { &["--shop"] } else { &["--homes", "item"] };
        let arguments = [&arguments[..], homes].concat();
        match &self.roster.security {
            Some(security) => security.operate(&urls, &arguments).await?,
            None => tool::run(&binary, &arguments).await?,
        };
        if self.plan.is_shop {
            self.roster.tenants = ShardTenants::find(&mut self.http, self.plan.shards).await?;
            self.http = HttpClient::new(&self.roster);
        }
        let Some(security) = &self.roster.security else { return Ok(()) };
        security.create_tenant_tokens(&urls, &self.roster.tenants.all()).await
    }

    pub(crate) fn node(&self, id: u64) -> &Node {
        self.nodes.get(&id).expect("the node exists")
    }

    pub(crate) fn node_mut(&mut self, id: u64) -> &mut Node {
        self.nodes.get_mut(&id).expect("the node exists")
    }

    /// The ids of all members.
    pub(crate) fn ids(&self) -> Vec<u64> {
        self.roster.members()
    }

    /// Returns the kind of the nodes' disks.
    pub(crate) fn medium(&self) -> Option<DiskKind> {
        self.nodes.values().next().map(|node| node.disk.medium)
    }

    /// Whether the nodes' clocks can be set.
    pub(crate) fn has_clocks(&self) -> bool {
        self.faketime.is_some()
    }

    /// Starts a node's process.
    ///
    /// # Errors
    ///
    /// Fails if the process cannot start or already runs.
    pub(crate) fn start(&mut self, id: u64) -> Result<(), String> {
        if self.node_mut(id).is_running() {
            return Err(format!("node {id} is already running"));
        }
        self.user.hand_over(&self.node(id).disk.mounted)?;
        if let Some(security) = &self.roster.security {
            self.user.hand_over(security.dir())?;
        }
        let mut command = self.serve_command(id);
        let node = self.node_mut(id);
        let open = std::fs::OpenOptions::new().create(true).append(true).open(&node.log);
        let log = open.map_err(|e| format!("{}: {e}", node.log.display()))?;
        let again = log.try_clone().map_err(|e| e.to_string())?;
        command.stdin(Stdio::null()).stdout(log).stderr(again).kill_on_drop(true);
        let child = command.spawn().map_err(|e| format!("starting node {id}: {e}"))?;
        node.pid = child.id();
        node.child = Some(child);
        node.exit_expected = false;
        Ok(())
    }

    /// Returns the command that runs a node in its namespace, as its user and with its clock.
    fn serve_command(&self, id: u64) -> Command {
        let node = self.node(id);
        let binary = &self.plan.binaries[node.build];
        let mut command = Command::new("env");
        // The way to the binary's folder may be closed to the node's user.
        command.arg("--chdir").arg(binary.parent().expect("the path is absolute"));
        if self.plan.isolation == Isolation::Namespaces {
            command.arg("nsenter").arg(net::enter(id));
        }
        // libfaketime must not load before the change of user, or root would own its shared memory.
        command.args(self.user.launcher()).arg("env");
        if let Some(library) = &self.faketime {
            command.arg(format!("LD_PRELOAD={}", library.display()));
            command
                .env("FAKETIME_TIMESTAMP_FILE", &node.clock)
                .env("FAKETIME_NO_CACHE", "1")
                .env("FAKETIME_DONT_FAKE_MONOTONIC", "1")
                .env("DONT_FAKE_MONOTONIC", "1");
        }
        command.arg(Path::new(".").join(binary.file_name().expect("the path is a file's")));
        command.arg("serve").arg("--config").arg(&node.config);
        if let Some(security) = &self.roster.security {
            command.args(security.serve_flags(id));
        }
        command.args(node.other_settings.iter().map(|setting| format!("--set={setting}")));
        if let Some((urls, token)) = &node.join {
            command.args(["--join", urls, "--token", token]);
        }
        command
    }

    /// Fetches a node's view of the cluster.
    pub(crate) async fn view(&mut self, id: u64) -> Option<Json> {
        let request = Request::get("/admin/v1/cluster");
        let answer = self.http.send(id, &request, Timeouts::of_ms(300)).await.ok()?;
        (answer.status == 200).then_some(answer.body)
    }

    /// Returns the node that reports leading the most shards.
    pub(crate) async fn leader(&mut self) -> Option<u64> {
        let mut led = BTreeMap::new();
        for id in self.ids() {
            let Some(view) = self.view(id).await else { continue };
            let shards = view["shards"].as_array().cloned().unwrap_or_default();
            let leads = shards.iter().filter(|shard| shard["role"] == "leader").count();
            led.insert(id, leads);
        }
        let best = led.into_iter().max_by_key(|(_, leads)| *leads);
        best.filter(|(_, leads)| *leads > 0).map(|(id, _)| id)
    }

    /// Returns the node that reports leading a shard. The higher term wins a conflict.
    pub(crate) async fn leader_of(&mut self, shard: u64) -> Option<u64> {
        let mut found = None;
        for id in self.ids() {
            let Some(view) = self.view(id).await else { continue };
            let own = view["shards"].as_array()?.iter().find(|one| one["shard"] == shard)?;
            if own["role"] == "leader" && own["paused"].is_null() {
                found = found.max(own["term"].as_u64().map(|term| (term, id)));
            }
        }
        found.map(|(_, id)| id)
    }

    /// Polls a node's view until a condition holds.
    ///
    /// # Errors
    ///
    /// Fails on a timeout, or if the process exits.
    pub(crate) async fn wait_until(
        &mut self,
        id: u64,
        condition: &str,
        holds: impl Fn(Option<&Json>) -> bool,
    ) -> Result<(), String> {
        let deadline = Instant::now() + NODE_TIMEOUT;
        loop {
            let view = self.view(id).await;
            if holds(view.as_ref()) {
                return Ok(());
            }
            if !self.node_mut(id).is_running() {
                return Err(format!("node {id} has ended; waited until {condition}"));
            }
            if Instant::now() > deadline {
                return Err(format!(
                    "node {id} timed out after {NODE_TIMEOUT:?}; waited until {condition}"
                ));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Kills every node.
    pub(crate) async fn end(&mut self) {
        for node in self.nodes.values_mut() {
            node.signal(Signal::CONT);
            node.kill().await;
        }
    }
}

impl Node {
    /// Returns whether the process runs.
    pub(crate) fn is_running(&mut self) -> bool {
        match self.child.as_mut().map(Child::try_wait) {
            Some(Ok(None)) => true,
            Some(Ok(Some(_)) | Err(_)) | None => false,
        }
    }

    /// Returns the exit status if the process exited without a signal from the suite.
    pub(crate) fn unexpected_exit(&mut self) -> Option<String> {
        if self.exit_expected {
            return None;
        }
        match self.child.as_mut()?.try_wait() {
            Ok(None) => None,
            Ok(Some(status)) => Some(status.to_string()),
            Err(why) => Some(why.to_string()),
        }
    }

    /// Returns the process id.
    pub(crate) fn pid(&self) -> Option<u32> {
        self.pid
    }

    /// Signals the process. Returns whether the signal was sent.
    pub(crate) fn signal(&mut self, signal: Signal) -> bool {
        if !self.is_running() {
            return false;
        }
        self.exit_expected |= [Signal::KILL, Signal::TERM].contains(&signal);
        let pid = self.pid.and_then(|pid| i32::try_from(pid).ok()).and_then(Pid::from_raw);
        pid.is_some_and(|pid| kill_process(pid, signal).is_ok())
    }

    /// The state letter of its process in /proc: T is stopped, Z is dead.
    pub(crate) fn state(&self) -> Option<char> {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.pid?)).ok()?;
        stat.rsplit_once(')')?.1.trim_start().chars().next()
    }

    /// Sends SIGKILL and waits for the exit. Returns whether the process was running.
    pub(crate) async fn kill(&mut self) -> bool {
        let was = self.is_running();
        self.exit_expected |= was;
        if let Some(mut child) = self.child.take() {
            let _ = child.start_kill();
            let _ = child.wait().await;
        }
        was
    }

    /// Sends SIGTERM and waits for the exit.
    ///
    /// # Errors
    ///
    /// Fails if the process was not running, exits with an error, or times out and is killed.
    pub(crate) async fn stop(&mut self) -> Result<Duration, String> {
        let began = Instant::now();
        if !self.signal(Signal::TERM) {
            return Err(format!("node {} does not run", self.id));
        }
        let Some(child) = self.child.as_mut() else {
            return Err("the node is not running".to_owned());
        };
        let ended = tokio::time::timeout(NODE_TIMEOUT, child.wait()).await;
        match ended {
            Ok(Ok(status)) => {
                self.child = None;
                if status.success() {
                    Ok(began.elapsed())
                } else {
                    Err(format!("node {} ended with {status}", self.id))
                }
            }
            Ok(Err(why)) => Err(why.to_string()),
            Err(_) => {
                self.kill().await;
                Err(format!("node {} did not stop within {NODE_TIMEOUT:?}", self.id))
            }
        }
    }

    /// Returns a handle to the node's wall clock.
    pub(crate) fn clock(&self) -> Clock {
        Clock(self.clock.clone())
    }

    /// Sets the offset of the node's wall clock from this machine's.
    ///
    /// # Errors
    ///
    /// Fails if the clock file cannot be written.
    pub(crate) fn set_clock(&self, offset_ms: i64) -> Result<(), String> {
        self.clock().set(offset_ms)
    }

    /// Returns the last lines of the node's log.
    pub(crate) fn log_tail(&self, lines: usize) -> String {
        let text = std::fs::read(&self.log).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        // The errors of a stopping Raft core would displace the cause of the exit.
        let all: Vec<&str> = text.lines().filter(|line| !line.contains(" openraft::")).collect();
        all[all.len().saturating_sub(lines)..].join(" | ")
    }
}

/// A node's wall clock: a file that libfaketime reads on every call.
#[derive(Debug, Clone)]
pub(crate) struct Clock(PathBuf);

impl Clock {
    /// Sets the offset from this machine's clock.
    ///
    /// # Errors
    ///
    /// Fails if the clock file cannot be written.
    pub(crate) fn set(&self, offset_ms: i64) -> Result<(), String> {
        let sign = if offset_ms < 0 { '-' } else { '+' };
        let ms = offset_ms.unsigned_abs();
        let next = self.0.with_extension("next");
        write(&next, &format!("{sign}{}.{:03}\n", ms / 1000, ms % 1000))?;
        std::fs::rename(&next, &self.0).map_err(|e| e.to_string())
    }
}

/// Uses small segments, the shortest log queue and frequent checkpoints, so that a short run
/// reaches states that take days in production.
fn configuration(node: &Node, checkpoint_ms: u64) -> String {
    let (Node { id, http, peer, .. }, data) = (node, node.disk.data());
    let data = data.display();
    let advertised = node.advertised();
    format!(
        "[node]\nname = \"n{id}\"\ndata_dir = \"{data}\"\n\n\
         [http]\nlisten = \"{http}\"\n\n\
         [peer]\nlisten = \"{peer}\"\nadvertise = \"{advertised}\"\n\n\
         [access]\ninsecure = \"on\"\n\n\
         [log]\nsegment_bytes = 4194304\nballast_bytes = 8388608\nqueue_max = 16\n\n\
         [checkpoint]\ninterval_ms = {checkpoint_ms}\n"
    )
}

fn write(path: &Path, text: &str) -> Result<(), String> {
    std::fs::write(path, text).map_err(|e| format!("{}: {e}", path.display()))
}

/// Finds libfaketime where Debian puts it.
fn faketime() -> Option<PathBuf> {
    let dirs = [
        "/usr/lib/x86_64-linux-gnu/faketime",
        "/usr/lib/aarch64-linux-gnu/faketime",
        "/usr/lib/faketime",
        "/usr/local/lib/faketime",
    ];
    let paths = dirs.iter().map(|dir| Path::new(dir).join("libfaketimeMT.so.1"));
    paths.into_iter().find(|path| path.is_file())
}
