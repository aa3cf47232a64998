//! Starts, kills, freezes, resumes and stops the processes of one cluster.

use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::Duration;

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, waitid};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::addresses::{node_address, own_address};
use super::command::{binary, command_of, finish};
use super::plan::{CALM_DEADLINE, Plan};
use super::process::{NodeProcess, read_log};
use super::turn::Turn;
use super::user;
use super::view::{Digests, NodeView, ShardView};
use super::wire::{Answer, Caller, Lost, Sent};
use super::{Finished, Metrics, SOON, wait_for};

/// One node's addresses and, while it runs, its process.
#[derive(Debug)]
struct Place {
    http: SocketAddr,
    peer: SocketAddr,
    dir: PathBuf,
    binary: PathBuf,
    child: Option<NodeProcess>,
    /// Configuration of this node alone.
    set: Vec<(String, String)>,
    /// Environment of this node alone.
    environment: Vec<(String, String)>,
    /// The soft and the hard limit of open files.
    open_files: Option<(u32, u32)>,
}

/// A cluster of processes, all killed on drop.
#[derive(Debug)]
pub(crate) struct Fleet {
    /// The first field, so that the processes end before `dir` is removed and the turn passes.
    places: Vec<Place>,
    pub(crate) plan: Plan,
    dir: tempfile::TempDir,
    _turn: Turn,
}

impl Fleet {
    /// Starts nodes and makes a cluster of them with `holdfast cluster init`.
    pub(crate) async fn start(plan: Plan) -> Fleet {
        let mut fleet = Fleet::prepare(plan);
        fleet.unite().await;
        fleet
    }

    /// Runs `holdfast cluster init`, and retries after a timeout.
    pub(crate) async fn found(&self) {
        wait_for("cluster init", SOON, async || {
            let init = self.init("plan.json");
            match init.code {
                Some(0) => Ok(()),
                Some(3) => Err(init.output()),
                code => panic!("cluster init: {code:?} {}", init.output()),
            }
        })
        .await;
    }

    /// Starts nodes that belong to no cluster yet.
    pub(crate) async fn start_empty(plan: Plan) -> Fleet {
        let mut fleet = Fleet::prepare(plan);
        fleet.start_founders().await;
        fleet
    }

    async fn start_founders(&mut self) {
        for id in self.founders() {
            self.start_node(id);
        }
        for id in self.founders() {
            self.wait_up(id).await;
        }
    }

    /// Starts the nodes that were prepared, makes a cluster of them and waits until all serve.
    pub(crate) async fn unite(&mut self) {
        self.start_founders().await;
        self.found().await;
        self.wait_ready().await;
    }

    /// Chooses directories and ports, and starts nothing.
    pub(crate) fn prepare(plan: Plan) -> Fleet {
        let turn = Turn::wait(plan.undisturbed);
        let dir = tempfile::Builder::new().prefix("holdfast-cluster-").tempdir();
        let dir = dir.expect("a temporary directory");
        let ip = own_address();
        let places = (1..=plan.nodes).map(|id| Place {
            http: node_address(ip),
            peer: node_address(ip),
            dir: dir.path().join(format!("n{id}")),
            binary: binary(),
            child: None,
            set: Vec::new(),
            environment: Vec::new(),
            open_files: None,
        });
        Fleet { places: places.collect(), plan, dir, _turn: turn }
    }

    pub(crate) fn ids(&self) -> std::ops::RangeInclusive<usize> {
        1..=self.places.len()
    }

    /// The ids of the nodes that make the cluster.
    fn founders(&self) -> std::ops::RangeInclusive<usize> {
        1..=self.places.len() - self.plan.spares
    }

    /// The ids of the nodes that have a process.
    pub(crate) fn running(&self) -> Vec<usize> {
        self.ids().filter(|id| self.places[id - 1].child.is_some()).collect()
    }

    pub(crate) fn dir(&self) -> &Path {
        self.dir.path()
    }

    pub(crate) fn data_dir(&self, id: usize) -> PathBuf {
        self.places[id - 1].dir.join("data")
    }

    /// Returns the data directory that [`Fleet::set_on`] has chosen, or else the usual one.
    pub(crate) fn served_dir(&self, id: usize) -> PathBuf {
        let set = self.places[id - 1].set.iter().rfind(|(key, _)| key == "node.data_dir");
        set.map_or_else(|| self.data_dir(id), |(_, dir)| dir.into())
    }

    pub(crate) fn http(&self, id: usize) -> SocketAddr {
        self.places[id - 1].http
    }

    pub(crate) fn peer(&self, id: usize) -> SocketAddr {
        self.places[id - 1].peer
    }

    pub(crate) fn all_http(&self) -> Vec<SocketAddr> {
        self.places.iter().map(|place| place.http).collect()
    }

    pub(crate) fn url(&self, id: usize) -> String {
        format!("http://{}", self.http(id))
    }

    /// Sets a key of one node, for its next start.
    pub(crate) fn set_on(&mut self, id: usize, key: &str, value: impl ToString) {
        self.places[id - 1].set.push((key.to_owned(), value.to_string()));
    }

    /// Gives a node a port for probes from its next start, and returns its address.
    pub(crate) fn open_probe_port(&mut self, id: usize) -> SocketAddr {
        let address = node_address(self.http(id).ip());
        self.set_on(id, "http.probe_port", address.port());
        address
    }

    /// Makes a node serve HTTP on every address, from its next start.
    pub(crate) fn listen_publicly(&mut self, id: usize) {
        // Another test process may have the node's usual port on another loopback address.
        let public =
            TcpListener::bind("0.0.0.0:0").and_then(|it| it.local_addr()).expect("a free port");
        self.places[id - 1].http.set_port(public.port());
        self.set_on(id, "http.listen", public);
        self.set_on(id, "http.advertise", self.http(id));
    }

    /// As [`Fleet::listen_publicly`], for the peer port.
    pub(crate) fn listen_publicly_for_peers(&mut self, id: usize) {
        let public =
            TcpListener::bind("0.0.0.0:0").and_then(|it| it.local_addr()).expect("a free port");
        self.places[id - 1].peer.set_port(public.port());
        self.set_on(id, "peer.listen", public);
        self.set_on(id, "peer.advertise", self.peer(id));
    }

    /// Sets the build of one node, for its next start. That of node 1 also founds the cluster.
    pub(crate) fn binary_on(&mut self, id: usize, binary: PathBuf) {
        self.places[id - 1].binary = binary;
    }

    /// Sets a variable of one node's environment, for its next start.
    pub(crate) fn environment_on(&mut self, id: usize, name: &str, value: impl ToString) {
        self.places[id - 1].environment.push((name.to_owned(), value.to_string()));
    }

    /// Sets a node's soft and hard limit of open files, for its next start.
    pub(crate) fn limit_open_files(&mut self, id: usize, limits: (u32, u32)) {
        self.places[id - 1].open_files = Some(limits);
    }

    /// Gives a node other addresses, for its next start.
    pub(crate) fn move_node(&mut self, id: usize) {
        let place = &mut self.places[id - 1];
        let ip = place.http.ip();
        (place.http, place.peer) = (node_address(ip), node_address(ip));
    }

    pub(crate) fn caller(&self, id: usize) -> Caller {
        let mut caller = Caller::new(self.http(id));
        caller.deadline = self.plan.is_calm.then_some(CALM_DEADLINE);
        caller
    }

    /// Runs `holdfast cluster init` over all nodes, with a plan file of this name.
    pub(crate) fn init(&self, plan_file: &str) -> Finished {
        let urls: Vec<_> = self.founders().map(|id| self.url(id)).collect();
        let plan = self.dir().join(plan_file).display().to_string();
        let shards = self.plan.shards.to_string();
        let nodes = urls.join(",");
        let init = ["cluster", "init", "--nodes", &nodes, "--shards", &shards, "--plan", &plan];
        let mut init = command_of(&self.places[0].binary, &init);
        // The last release founds a shop only on request.
        if !self.plan.is_shop || self.places[0].binary != binary() {
            init.env("HOLDFAST_CLUSTER__HOMES", if self.plan.is_shop { "tenant" } else { "item" });
        }
        // The command also asks the node at this address, which defaults to a fixed local port.
        finish(init.env("HOLDFAST_URL", self.url(1)))
    }

    /// The command line that runs one node.
    fn serve_arguments(&self, id: usize) -> Vec<String> {
        let place = &self.places[id - 1];
        let mut arguments = vec!["serve".to_owned()];
        let mut set = vec![
            ("cluster.shards".to_owned(), self.plan.shards.to_string()),
            ("node.data_dir".to_owned(), self.data_dir(id).display().to_string()),
            ("http.listen".to_owned(), place.http.to_string()),
            ("peer.listen".to_owned(), place.peer.to_string()),
        ];
        set.extend(self.plan.set.iter().chain(&place.set).cloned());
        for (key, value) in set {
            arguments.extend(["--set".to_owned(), format!("{key}={value}")]);
        }
        arguments
    }

    /// Starts one node's process.
    pub(crate) fn start_node(&mut self, id: usize) {
        self.start_node_with(id, &[]);
    }

    /// Starts one node's process with extra arguments.
    pub(crate) fn start_node_with(&mut self, id: usize, more: &[String]) {
        self.start_node_under(id, &[], more);
    }

    /// As [`Fleet::start_node_with`], behind the command line of a program that becomes the node.
    pub(crate) fn start_node_under(&mut self, id: usize, wrapper: &[String], more: &[String]) {
        let mut arguments = self.serve_arguments(id);
        arguments.extend_from_slice(more);
        fs::create_dir_all(&self.places[id - 1].dir).expect("a directory for a node");
        self.hand_files_to_nodes();
        let place = &mut self.places[id - 1];
        assert!(place.child.is_none(), "node {id} runs already");
        let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
        let mut serve = command_of(&place.binary, &arguments);
        serve.envs(place.environment.iter().cloned());
        if user::is_root() {
            serve = user::as_nobody(&serve);
        }
        if let Some(limits) = place.open_files {
            serve = super::command::with_open_files(&serve, limits);
        }
        if !wrapper.is_empty() {
            serve = super::command::wrapped(&serve, wrapper);
        }
        place.child = Some(NodeProcess::spawn(&mut serve, &place.dir).expect("the binary starts"));
    }

    /// Lets the nodes use the files that a test has written as root. Each start does this too.
    pub(crate) fn hand_files_to_nodes(&self) {
        if user::is_root() {
            user::hand_over(self.dir());
            let served = self.ids().flat_map(|id| self.served_dir(id).canonicalize());
            served.for_each(|dir| user::hand_over(&dir));
        }
    }

    /// Runs a node that must refuse to start. Returns its exit status and output.
    pub(crate) async fn start_refused(&mut self, id: usize) -> (ExitStatus, String) {
        let before = self.stderr_of(id).len();
        self.start_node(id);
        let status = self.wait_exit(id, SOON).await;
        (status, self.stderr_of(id)[before..].to_owned())
    }

    /// Returns a node's stderr since its first start.
    pub(crate) fn stderr_of(&self, id: usize) -> String {
        read_log(&self.places[id - 1].dir)
    }

    /// Waits until a node has loaded its data and answers.
    pub(crate) async fn wait_up(&mut self, id: usize) {
        let deadline = Instant::now() + SOON;
        loop {
            let up = self.caller(id).get("/").await;
            if up.as_ref().is_ok_and(|answer| answer.status == 200) {
                return;
            }
            let child = self.places[id - 1].child.as_mut().expect("it was started");
            let ended = child.0.try_wait().expect("a child of ours");
            let output = self.stderr_of(id);
            assert!(ended.is_none(), "node {id} ended ({ended:?}): {output}");
            assert!(Instant::now() < deadline, "node {id} is not up ({up:?}): {output}");
            super::pass(super::LOOK_AGAIN).await;
        }
    }

    /// Waits until every running node is ready.
    pub(crate) async fn wait_ready(&mut self) {
        for id in self.running() {
            self.wait_up(id).await;
        }
        for id in self.running() {
            wait_for(&format!("node {id} is ready"), SOON, async || {
                match self.caller(id).get("/readyz").await {
                    Ok(answer) if answer.status == 200 => Ok(()),
                    Ok(answer) => Err(answer.text),
                    Err(lost) => Err(format!("{lost:?}")),
                }
            })
            .await;
        }
    }

    pub(crate) fn signal(&self, id: usize, signal: Signal) {
        let child = self.places[id - 1].child.as_ref();
        let child = child.unwrap_or_else(|| panic!("node {id} does not run"));
        child.signal(signal).expect("a child of ours");
    }

    /// Returns a running node's folder in `/proc`.
    pub(crate) fn proc_dir(&self, id: usize) -> PathBuf {
        format!("/proc/{}", self.places[id - 1].child.as_ref().expect("it runs").0.id()).into()
    }

    /// Kills a node with SIGKILL.
    pub(crate) fn kill(&mut self, id: usize) {
        self.places[id - 1].child.take().expect("it runs").kill().expect("a child of ours");
    }

    /// Kills several nodes, signalling all before waiting for any.
    pub(crate) fn kill_all(&mut self, ids: &[usize]) {
        for id in ids {
            self.signal(*id, Signal::KILL);
        }
        for id in ids {
            self.kill(*id);
        }
    }

    pub(crate) fn pid(&self, id: usize) -> Pid {
        Pid::from_child(&self.places[id - 1].child.as_ref().expect("it runs").0)
    }

    /// Freezes a node with SIGSTOP, like a long pause of its machine, and waits until it has
    /// stopped. On a busy machine its threads go on for tens of milliseconds after the signal.
    pub(crate) fn freeze(&self, id: usize) {
        self.signal(id, Signal::STOP);
        // `NOWAIT` leaves an exit for the child's owner to collect.
        let changes = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        waitid(WaitId::Pid(self.pid(id)), changes).expect("a child of ours");
    }

    /// Resumes a frozen node.
    pub(crate) fn thaw(&self, id: usize) {
        self.signal(id, Signal::CONT);
    }

    /// Sends SIGTERM to a node.
    pub(crate) fn terminate(&self, id: usize) {
        self.signal(id, Signal::TERM);
    }

    /// Waits for the end of a node's process.
    pub(crate) async fn wait_exit(&mut self, id: usize, within: Duration) -> ExitStatus {
        let deadline = Instant::now() + within;
        loop {
            let child = self.places[id - 1].child.as_mut().expect("it was started");
            if let Some(status) = child.0.try_wait().expect("a child of ours") {
                self.places[id - 1].child = None;
                return status;
            }
            let late = Instant::now() >= deadline;
            assert!(!late, "node {id} has not ended within {within:?}: {}", self.stderr_of(id));
            super::pass(super::LOOK_AGAIN).await;
        }
    }

    /// A node's view of the cluster.
    pub(crate) async fn view(&self, id: usize) -> Result<NodeView, String> {
        let answer = self.caller(id).get("/admin/v1/cluster").await;
        let answer = answer.map_err(|lost| format!("node {id}: {lost:?}"))?;
        serde_json::from_value(answer.body).map_err(|error| format!("node {id}: {error}"))
    }

    /// Returns the node that reports itself as a shard's leader, and its view of the shard.
    pub(crate) async fn leader_of_shard(&self, shard: u16) -> (usize, ShardView) {
        wait_for(&format!("somebody leads shard {shard}"), SOON, async || {
            let mut leading = None;
            for id in self.running() {
                let Ok(view) = self.view(id).await else { continue };
                let own = view.shards.into_iter().find(|own| own.shard == shard);
                if let Some(own) = own.filter(|own| own.role == "leader" && own.paused.is_none()) {
                    leading = Some((id, own));
                }
            }
            leading.ok_or_else(|| "nobody".to_owned())
        })
        .await
    }

    /// Finds the node that leads an item's home shard.
    pub(crate) async fn leader_of(&self, item: &str) -> usize {
        let shard = self.shard_of(item).await;
        self.leader_of_shard(shard).await.0
    }

    /// Finds an item's home shard.
    pub(crate) async fn shard_of(&self, item: &str) -> u16 {
        let path = format!("/v1/items/{item}?consistency=local");
        wait_for(&format!("the shard of {item}"), SOON, async || {
            for id in self.running() {
                if let Ok(answer) = self.caller(id).get(&path).await
                    && let Some(shard) = answer.body["layout"]["home_shard"].as_u64()
                {
                    return u16::try_from(shard).map_err(|error| error.to_string());
                }
            }
            Err("no node knows it".to_owned())
        })
        .await
    }

    /// The running nodes but one.
    pub(crate) fn others(&self, id: usize) -> Vec<usize> {
        self.running().into_iter().filter(|other| *other != id).collect()
    }

    /// A node's metrics.
    pub(crate) async fn metrics(&self, id: usize) -> Metrics {
        let answer = self.caller(id).get("/metrics").await.expect("a node that answers");
        assert_eq!(answer.status, 200, "{}", answer.text);
        Metrics(answer.text)
    }

    /// Creates an item, retrying through elections.
    pub(crate) async fn put_item(&self, item: &str, body: &Value) {
        let path = format!("/v1/items/{item}");
        let headers = [("Idempotency-Key", "made-by-the-test")];
        wait_for(&format!("{item} is made"), SOON, async || {
            let id = *self.running().first().expect("a node that runs");
            let made = self.caller(id).send("PUT", &path, &headers, Some(body)).await;
            match made {
                Ok(answer) if answer.status == 200 || answer.status == 201 => Ok(()),
                Ok(answer) if answer.status < 500 && answer.status != 202 => {
                    panic!("{item}: {answer:?}")
                }
                other => Err(format!("{other:?}")),
            }
        })
        .await;
    }

    /// Creates an item of `total` units, whose holds outlive the test.
    pub(crate) async fn put_units(&self, item: &str, total: u64) {
        self.put_item(item, &json!({"total": total, "hold": {"ttl_ms": 600_000}})).await;
    }

    /// Retries on one node with the same key until the answer is definite. On a busy machine a
    /// shard can briefly lose its quorum.
    pub(crate) async fn insist(&self, id: usize, path: &str, key: &str, body: &Value) -> Answer {
        let within = if self.plan.is_calm { CALM_DEADLINE } else { Duration::from_secs(1) };
        wait_for(&format!("{path} is answered"), SOON, async || {
            let sent = self.caller(id).post_within(path, key, body, within).await;
            if try_again(&sent) { Err(format!("{sent:?}")) } else { Ok(sent.expect("definite")) }
        })
        .await
    }

    /// Places a batch of holds, retrying until all exist.
    pub(crate) async fn place_batch(&self, id: usize, operations: &[Value]) -> Vec<Value> {
        let body = json!({"operations": operations});
        wait_for("a batch is placed", SOON, async || {
            let sent = self.caller(id).post("/v1/holds:batch", "batch", &body).await;
            let answer = sent.map_err(|lost| format!("{lost:?}"))?;
            let results = answer.body["results"].as_array().cloned().unwrap_or_default();
            let is_open = |result: &&Value| {
                result["status"].as_u64() != Some(201) && result["status"].as_u64() != Some(200)
            };
            match results.iter().find(is_open) {
                Some(open) => Err(open.to_string()),
                None if results.len() == operations.len() => Ok(results),
                None => Err(answer.text),
            }
        })
        .await
    }

    /// Reads a path, retrying after temporary errors and lost connections.
    pub(crate) async fn read(&self, id: usize, path: &str) -> Answer {
        wait_for(path, SOON, async || match self.caller(id).get(path).await {
            Ok(answer) if answer.status < 500 => Ok(answer),
            other => Err(format!("{other:?}")),
        })
        .await
    }

    /// Waits until all running nodes have applied the whole log, then compares their digests.
    ///
    /// # Panics
    ///
    /// When two replicas at the same index differ.
    pub(crate) async fn settle(&self) {
        let running = self.running();
        wait_for("all nodes have applied everything", SOON, async || {
            let mut shards: Vec<Vec<ShardView>> = Vec::new();
            for id in &running {
                shards.push(self.view(*id).await?.shards);
            }
            for shard in 0..usize::from(self.plan.shards) {
                let views: Option<Vec<_>> = shards.iter().map(|all| all.get(shard)).collect();
                let views = views.ok_or_else(|| format!("shard {shard} is missing"))?;
                let leads = views.iter().any(|view| view.role == "leader");
                let first = views[0];
                let even = views.iter().all(|view| {
                    view.applied == view.last_log
                        && view.applied == first.applied
                        && view.term == first.term
                        && view.failed.is_none()
                        && view.paused.is_none()
                });
                if !leads || !even {
                    return Err(format!("{views:?}"));
                }
            }
            Ok(())
        })
        .await;
        self.digests_equal().await;
    }

    /// Waits until the replicas of every shard were seen at one index, and their digests were equal
    /// there.
    pub(crate) async fn digests_equal(&self) {
        let running = self.running();
        wait_for("all replicas at one index", SOON, async || {
            let mut all = Vec::new();
            for id in &running {
                let answer = self.caller(*id).get("/admin/v1/digest").await;
                let answer = answer.map_err(|lost| format!("{lost:?}"))?;
                let report: Digests =
                    serde_json::from_value(answer.body).map_err(|error| error.to_string())?;
                all.push(report.shards);
            }
            for at in &all[1..] {
                for (one, other) in all[0].iter().zip(at) {
                    if one.applied != other.applied {
                        return Err(format!("{one:?} and {other:?}"));
                    }
                    assert_eq!(one.digest, other.digest, "two replicas differ: {all:?}");
                }
            }
            Ok(())
        })
        .await;
    }

    /// Checks an item's audit on every running node's own replica.
    ///
    /// # Panics
    ///
    /// When a law is broken.
    pub(crate) async fn audit(&self, item: &str) -> Answer {
        let path = format!("/v1/items/{item}/audit?consistency=local");
        let mut last = None;
        for id in self.running() {
            let audit = self.read(id, &path).await;
            assert_eq!(audit.status, 200, "node {id}: {audit:?}");
            assert_eq!(audit.body["conserved"], json!(true), "node {id}: {}", audit.text);
            let units = |name| audit.body[name].as_i64().expect("a number");
            let all = units("available") + units("in_transit") + units("held") + units("sold");
            assert_eq!(all, units("total"), "node {id}: {}", audit.text);
            last = Some(audit);
        }
        last.expect("a node runs")
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for id in self.ids() {
                let output = self.stderr_of(id);
                let from = output.len().saturating_sub(3_000);
                let from = (from..output.len()).find(|at| output.is_char_boundary(*at));
                println!("--- the end of node {id}'s stderr\n{}", &output[from.unwrap_or(0)..]);
            }
        }
    }
}

/// Returns whether the request may be retried with the same key.
pub(crate) fn try_again(sent: &Sent) -> bool {
    match sent {
        Ok(answer) => answer.is_not_taken() || answer.is_unknown(),
        Err(Lost::NotSent(_) | Lost::Unknown(_)) => true,
    }
}
