//! A local cluster of `holdfast serve` child processes, for `demo` and `bench`.
//!
//! The nodes are real processes, so they can be killed. They stop when their stdin closes, and so
//! never outlive the parent. A busy port is reported and replaced by a free one, unless it was
//! requested. A directory that already holds a cluster is restarted with its stored layout.

mod process;

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{fs, io};

use holdfast_server::http;
use holdfast_server::runtime::{now, sleep};
use holdfast_server::whole_file::write_whole;
use rustix::process::Signal;
use serde::{Deserialize, Serialize};
use socket2::Socket;
use tempfile::TempDir;

use super::credentials::CredentialArgs;
use super::json::read_file;
use super::output::Console;
use super::output::progress::spinner;
use super::{CliError, GlobalArgs, cluster, paths};
use process::{NodeProcess, read_log};

/// The default HTTP port of node 1. Further nodes count up.
pub(super) const HTTP_PORT_FIRST: u16 = 7101;
/// A node's peer port is this far above its HTTP port.
const PEER_PORT_OFFSET: u16 = 100;
/// How long a node may take to start.
const UP_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a node may take to stop before it is killed.
const DOWN_TIMEOUT: Duration = Duration::from_secs(10);
/// The interval between polls of a starting or stopping node.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The lines of its log that are shown for a node that exited.
const LOG_TAIL_LINES: usize = 15;
/// The file in the data directory that records the shard count and the ports.
const LAYOUT_FILE: &str = "local-cluster.json";

/// The parameters of a local cluster.
pub(super) struct LocalSpec {
    /// Number of nodes.
    pub(super) nodes: u16,
    /// Number of shards.
    pub(super) shards: u16,
    /// The rule for the homes of items, if the user has spelt it out.
    pub(super) rule: Option<holdfast_ledger::HomeRule>,
    /// The data directory. `None` uses a temporary directory that is removed on drop.
    pub(super) data: Option<PathBuf>,
    /// The first HTTP port. `None` uses the default ports, or free ones.
    pub(super) http_port: Option<u16>,
    /// Configuration overrides for every node: `section.key` and value.
    pub(super) set: Vec<(String, String)>,
    /// The nodes' binary. `None` uses this one.
    pub(super) binary: Option<PathBuf>,
    /// Whether each founding node gets a port for probes.
    pub(super) has_probe_ports: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct LocalLayout {
    shards: u16,
    nodes: Vec<NodePorts>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct NodePorts {
    http: SocketAddr,
    peer: SocketAddr,
}

/// The ports of a cluster, kept from other clusters also while no node listens on them.
#[derive(Default)]
struct PortClaims(Vec<(Socket, Option<UdpSocket>)>);

impl PortClaims {
    /// Claims a port, or any free one for port 0. The system gives no other process a port that has
    /// a bound socket, but any can bind it by number, as the node must. So the UDP port of the same
    /// number serves as a lock.
    fn claim(&mut self, port: u16) -> io::Result<SocketAddr> {
        let wanted = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let lock = (port != 0).then(|| UdpSocket::bind(wanted)).transpose()?;
        let socket = http::bind(wanted)?;
        let address = socket.local_addr()?.as_socket().unwrap_or(wanted);
        self.0.push((socket, lock));
        Ok(address)
    }
}

/// The running cluster; its nodes are killed when it is dropped.
pub(super) struct LocalCluster {
    layout: LocalLayout,
    ports: PortClaims,
    data: PathBuf,
    credentials: CredentialArgs,
    set: Vec<(String, String)>,
    binary: PathBuf,
    /// The probes' address of each founding node, if they have one.
    probes: Vec<SocketAddr>,
    children: Vec<Option<NodeProcess>>,
    /// Dropped last, because the nodes must be gone before their directories are.
    _temporary: Option<TempDir>,
}

impl LocalCluster {
    /// Starts the nodes, initialises the cluster if it is new, and waits until every shard has a
    /// leader. `default_port` is the first HTTP port unless one is requested.
    pub(super) async fn start(
        wanted: LocalSpec,
        default_port: u16,
        global: &GlobalArgs,
    ) -> Result<LocalCluster, CliError> {
        let console = global.console();
        let mut _temporary = None;
        let data = match &wanted.data {
            Some(data) => data.clone(),
            None => _temporary.insert(paths::temporary_dir("holdfast-")?).path().to_owned(),
        };
        let mut ports = PortClaims::default();
        let layout = match LocalLayout::read(&data)? {
            Some(layout) => {
                layout.check_first_port(wanted.http_port)?;
                for port in layout.nodes.iter().flat_map(|it| [it.http.port(), it.peer.port()]) {
                    let taken = |e| format!("port {port} of the cluster in --data is taken ({e})");
                    ports.claim(port).map_err(|e| CliError::Unavailable(taken(e)))?;
                }
                console.message(&format!("starting the cluster in {} again", data.display()));
                layout
            }
            None => {
                let layout = LocalLayout::choose(&wanted, default_port, &mut ports, console)?;
                fs::create_dir_all(&data).map_err(|e| CliError::file(&data, e))?;
                layout.write(&data)?;
                layout
            }
        };
        let children = layout.nodes.iter().map(|_| None).collect();
        let probed = layout.nodes.iter().filter(|_| wanted.has_probe_ports);
        let probes = probed.map(|_| ports.claim(0)).collect::<Result<_, _>>()?;
        let credentials = global.credentials.clone();
        let set = wanted.set;
        let binary = wanted.binary.map_or_else(std::env::current_exe, Ok)?;
        let mut cluster = LocalCluster {
            layout,
            ports,
            data,
            credentials,
            set,
            binary,
            probes,
            children,
            _temporary,
        };
        let bar = spinner("starting the nodes");
        for id in cluster.ids() {
            cluster.start_node(id)?;
        }
        for id in cluster.ids() {
            bar.set_message(format!("waiting for node {id}"));
            cluster.wait_until_up(id, global).await?;
        }
        bar.finish_and_clear();
        let shards = Some(cluster.layout.shards);
        let plan = cluster.data.join("init.json");
        let choice = cluster::FoundingChoice { shards, rule: wanted.rule };
        let made =
            cluster::initialise(global, &cluster.urls(), choice, Default::default(), &plan).await?;
        cluster::lacking(made.homes).inspect(|it| console.message(it));
        Ok(cluster)
    }

    /// Returns the node ids, which start at 1.
    pub(super) fn ids(&self) -> std::ops::RangeInclusive<usize> {
        1..=self.layout.nodes.len()
    }

    /// Returns the nodes' base URLs, in id order.
    pub(super) fn urls(&self) -> Vec<String> {
        self.layout.nodes.iter().map(|ports| self.credentials.url_of(ports.http)).collect()
    }

    /// Returns the addresses of the ports for probes, in id order. It is empty without them.
    pub(super) fn probe_addresses(&self) -> &[SocketAddr] {
        &self.probes
    }

    /// Returns the data directory.
    pub(super) fn data(&self) -> &Path {
        &self.data
    }

    /// Returns the process ids of the running nodes.
    pub(super) fn pids(&self) -> Vec<u32> {
        self.children.iter().flatten().map(|child| child.0.id()).collect()
    }

    fn dir(&self, id: usize) -> PathBuf {
        self.data.join(format!("n{id}"))
    }

    /// Starts one node.
    pub(super) fn start_node(&mut self, id: usize) -> Result<(), CliError> {
        self.spawn(id, &[])
    }

    /// Starts a stopped node and waits until it responds.
    pub(super) async fn restart(&mut self, id: usize, global: &GlobalArgs) -> Result<(), CliError> {
        self.start_node(id)?;
        self.wait_until_up(id, global).await
    }

    /// Starts an additional node, which joins through node 1.
    pub(super) fn start_new_node(&mut self, token: &str) -> Result<(), CliError> {
        let first = self.urls().swap_remove(0);
        self.layout
            .nodes
            .push(NodePorts { http: self.ports.claim(0)?, peer: self.ports.claim(0)? });
        self.layout.write(&self.data)?;
        self.children.push(None);
        self.spawn(self.layout.nodes.len(), &["--join", &first, "--token", token])
    }

    fn spawn(&mut self, id: usize, more: &[&str]) -> Result<(), CliError> {
        let dir = self.dir(id);
        let cannot = |e: io::Error| CliError::Usage(format!("cannot start node {id}: {e}"));
        fs::create_dir_all(&dir).map_err(cannot)?;
        let config = dir.join("node.toml");
        let ports = &self.layout.nodes[id - 1];
        fs::write(&config, node_config(ports, &dir, self.layout.shards)).map_err(cannot)?;
        let mut command = Command::new(&self.binary);
        command.arg("serve").arg("--config").arg(&config).args(more).env_remove("HOLDFAST_CA");
        // The nodes share this machine's cores.
        let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        let threads = (cores / self.layout.nodes.len()).max(1);
        command.arg("--set").arg(format!("node.shard_threads={threads}"));
        command.arg("--set").arg(format!("node.name=n{id}"));
        if let Some(probes) = self.probes.get(id - 1) {
            command.arg("--set").arg(format!("http.probe_port={}", probes.port()));
        }
        for (key, value) in &self.set {
            command.arg("--set").arg(format!("{key}={value}"));
        }
        self.children[id - 1] = Some(NodeProcess::spawn(&mut command, &dir).map_err(cannot)?);
        Ok(())
    }

    /// Waits until a node answers.
    ///
    /// # Errors
    ///
    /// [`CliError::Unavailable`] on a timeout, or with the tail of the log if the node exited.
    async fn wait_until_up(&mut self, id: usize, global: &GlobalArgs) -> Result<(), CliError> {
        let client = global.with_timeout_ms(200).client_for(&self.urls()[id - 1..id])?;
        let until = now() + UP_TIMEOUT;
        while now() < until {
            if let Some(child) = self.children[id - 1].as_mut()
                && let Some(status) = child.0.try_wait()?
            {
                let log = read_log(&self.dir(id));
                let lines: Vec<_> = log.lines().collect();
                let tail = lines[lines.len().saturating_sub(LOG_TAIL_LINES)..].join("\n");
                let message = format!("node {id} stopped ({status}); the end of its log:\n{tail}");
                return Err(CliError::Unavailable(message));
            }
            // `/livez` would answer before the data is loaded.
            if client.get_text("/").await.is_ok() {
                return Ok(());
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(CliError::Unavailable(format!("node {id} does not answer")))
    }

    /// Kills one node with SIGKILL.
    pub(super) fn kill(&mut self, id: usize) -> Result<(), CliError> {
        Ok(self.children[id - 1].take().map_or(Ok(()), |mut child| child.kill())?)
    }

    /// Sends SIGTERM to one node.
    pub(super) fn terminate(&self, id: usize) -> Result<(), CliError> {
        Ok(self.children[id - 1].as_ref().map_or(Ok(()), |child| child.signal(Signal::TERM))?)
    }

    /// Returns whether a node's process is still running.
    pub(super) fn is_running(&mut self, id: usize) -> Result<bool, CliError> {
        let Some(child) = &mut self.children[id - 1] else { return Ok(false) };
        if child.0.try_wait()?.is_some() {
            self.children[id - 1] = None;
            return Ok(false);
        }
        Ok(true)
    }

    /// Stops all nodes gracefully. A temporary data directory is removed.
    pub(super) async fn stop(mut self) -> Result<(), CliError> {
        let _spinner = spinner("stopping the nodes");
        for child in self.children.iter_mut().flatten() {
            drop(child.0.stdin.take());
        }
        let until = now() + DOWN_TIMEOUT;
        for id in self.ids() {
            while self.is_running(id)? && now() < until {
                sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }
}

impl LocalLayout {
    fn read(data: &Path) -> Result<Option<LocalLayout>, CliError> {
        let file = data.join(LAYOUT_FILE);
        file.exists().then(|| read_file(&file)).transpose()
    }

    fn write(&self, data: &Path) -> Result<(), CliError> {
        let text = serde_json::to_vec_pretty(self).map_err(|e| CliError::Usage(e.to_string()))?;
        Ok(write_whole(&data.join(LAYOUT_FILE), &text, 0o666)?)
    }

    /// Refuses to move a stored cluster: its nodes know each other by their ports.
    fn check_first_port(&self, requested: Option<u16>) -> Result<(), CliError> {
        match requested.zip(self.nodes.first().map(|node| node.http.port())) {
            Some((requested, stored)) if requested != stored => Err(CliError::Usage(format!(
                "the cluster in this directory starts at port {stored}, not {requested}: omit \
                 --http-port, or use another --data"
            ))),
            Some(_) | None => Ok(()),
        }
    }

    /// Chooses ports. A busy port is replaced by a free one, unless it is a requested HTTP port.
    fn choose(
        &LocalSpec { nodes, shards, http_port, .. }: &LocalSpec,
        default_port: u16,
        ports: &mut PortClaims,
        console: Console,
    ) -> Result<LocalLayout, CliError> {
        let mut choose = |wanted: u16, is_fixed: bool| match ports.claim(wanted) {
            Ok(address) => Ok(address),
            Err(e) if is_fixed => Err(CliError::Usage(format!(
                "port {wanted} cannot be used ({e}): choose another --http-port"
            ))),
            Err(e) => {
                let free = ports.claim(0)?;
                console.message(&format!("port {wanted} is taken ({e}): using {}", free.port()));
                Ok(free)
            }
        };
        let mut layout = LocalLayout { shards, nodes: Vec::new() };
        for port in (0..nodes).map(|n| http_port.unwrap_or(default_port) + n) {
            let http = choose(port, http_port.is_some())?;
            layout.nodes.push(NodePorts { http, peer: choose(port + PEER_PORT_OFFSET, false)? });
        }
        Ok(layout)
    }
}

/// Returns the text of a node's configuration file.
fn node_config(ports: &NodePorts, dir: &Path, shards: u16) -> String {
    let data = toml::Value::String(dir.display().to_string());
    format!(
        "[cluster]\nshards = {shards}\n\n[node]\ndata_dir = {data}\n\n[http]\nlisten = \"{}\"\n\
         \n[peer]\nlisten = \"{}\"\n",
        ports.http, ports.peer
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Chooses five nodes' ports, from `first` on.
    fn choose(first: u16, ports: &mut PortClaims) -> LocalLayout {
        let wanted = LocalSpec {
            nodes: 5,
            shards: 4,
            rule: None,
            data: None,
            http_port: None,
            set: Vec::new(),
            binary: None,
            has_probe_ports: false,
        };
        LocalLayout::choose(&wanted, first, ports, Console::new(true)).expect("free ports")
    }

    /// Two commands that started together both chose the default ports, before any node listened.
    #[test]
    fn clusters_share_no_port_with_each_other_or_a_listener_and_nodes_can_bind_theirs() {
        let taken = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
        let first = taken.local_addr().expect("it is bound");
        let mut claims = [PortClaims::default(), PortClaims::default()];
        let nodes = claims.iter_mut().flat_map(|ports| choose(first.port(), ports).nodes);
        let all = std::collections::BTreeSet::from_iter(nodes.flat_map(|it| [it.http, it.peer]));
        assert!(all.len() == 20 && !all.contains(&first), "{all:?}");
        for address in all {
            http::bind(address).and_then(http::listen).expect("a node can listen");
        }
    }

    #[test]
    fn the_file_of_a_local_node_is_a_valid_configuration() {
        let at = |port| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let ports = NodePorts { http: at(7301), peer: at(7302) };
        let text = node_config(&ports, Path::new("/d/\"quoted\" dir"), 2);
        let config =
            holdfast_server::config::NodeConfig::from_parts(Some(&text), [], []).expect("valid");
        assert_eq!(config.http.listen, ports.http);
        assert_eq!(config.peer.listen, ports.peer);
        assert_eq!(config.cluster.shards, 2);
        assert_eq!(config.node.data_dir, Path::new("/d/\"quoted\" dir"));
    }

    #[test]
    fn a_directory_remembers_its_cluster() {
        let dir = tempfile::tempdir().expect("a directory");
        assert_eq!(LocalLayout::read(dir.path()).expect("empty"), None);
        let layout = choose(HTTP_PORT_FIRST, &mut PortClaims::default());
        layout.write(dir.path()).expect("written");
        assert_eq!(LocalLayout::read(dir.path()).expect("read"), Some(layout));
    }
}
