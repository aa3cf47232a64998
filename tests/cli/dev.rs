//! `serve --dev` as a shop's tests use it: real processes, ports and signals.

use std::io::{BufRead, BufReader, Read};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use holdfast::client::{CallError, Client, ClientConfig, Credentials, Purchase, Selection};
use http::Method;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

/// A running `serve --dev`. Dropping it kills it.
pub(crate) struct DevNode {
    child: Child,
    stdout: BufReader<ChildStdout>,
}

/// Returns the command, with `tmp` as its working and its temporary directory.
pub(crate) fn dev(tmp: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
    command.args(["serve", "--dev"]).env("TMPDIR", tmp).current_dir(tmp);
    command
}

fn entries(dir: &Path) -> usize {
    dir.read_dir().expect("a directory").count()
}

impl DevNode {
    pub(crate) fn start(command: &mut Command) -> DevNode {
        let mut child = command.stdout(Stdio::piped()).spawn().expect("the binary runs");
        let stdout = BufReader::new(child.stdout.take().expect("a pipe"));
        DevNode { child, stdout }
    }

    pub(crate) fn line(&mut self) -> String {
        let mut line = String::new();
        self.stdout.read_line(&mut line).expect("text");
        line.strip_suffix('\n').expect("the node prints a line").to_owned()
    }

    /// Stops the node, checks that it succeeds, and returns the rest of its stdout.
    fn stop(mut self, signal: Signal) -> String {
        kill_process(Pid::from_child(&self.child), signal).expect("the node runs");
        let mut rest = String::new();
        self.stdout.read_to_string(&mut rest).expect("text");
        assert_eq!(self.child.wait().expect("an exit").code(), Some(0), "{signal:?}");
        rest
    }
}

impl Drop for DevNode {
    fn drop(&mut self) {
        self.child.kill().ok();
        self.child.wait().ok();
    }
}

fn client(url: &str) -> Client {
    Client::new(ClientConfig::new([url])).expect("a URL")
}

async fn sell_the_only_mug(client: &Client) {
    let (path, body) = ("/v1/items/mug", json!({"total": 1}));
    let made = client.send(Method::PUT, path, Some(&body), None, client.deadline()).await;
    assert_eq!(made.expect("an item").status, 201);
    let placed = client
        .reserve(&Purchase::of("mug", Selection::any(1), "ann"), "k", client.deadline())
        .await;
    assert!(placed.as_ref().is_ok_and(|hold| !hold.replayed), "{placed:?}");
}

#[tokio::test]
async fn dev_nodes_sell_side_by_side_and_each_signal_leaves_nothing_behind() {
    let tmp = tempfile::tempdir().expect("a directory");
    let signals = [Signal::INT, Signal::TERM, Signal::HUP];
    let mut nodes = signals.map(|_| DevNode::start(&mut dev(tmp.path())));
    for node in &mut nodes {
        let client = client(&node.line());
        let schema = client.get("/admin/v1/cluster").await.expect("a view").body["schema"].take();
        assert_eq!(schema["active"], schema["reads"]["newest"]);
        sell_the_only_mug(&client).await;
    }
    assert_eq!(entries(tmp.path()), 3);
    for (node, signal) in nodes.into_iter().zip(signals) {
        assert_eq!(node.stop(signal), "");
    }
    assert_eq!(entries(tmp.path()), 0);
}

/// A caller with a fixed port does not wait for the URL. It found the node ready, or had its order
/// refused, while the founding still raised the schema version.
#[tokio::test]
async fn dev_node_is_not_ready_and_refuses_nothing_until_it_is_founded() {
    let tmp = tempfile::tempdir().expect("a directory");
    let port = holdfast_server::http::bind(([127, 0, 0, 1], 0).into()).expect("a free port");
    let address = port.local_addr().expect("it is bound").as_socket().expect("an address");
    let mut node = DevNode::start(dev(tmp.path()).arg(format!("--set=http.listen={address}")));
    let mut config = ClientConfig::new([format!("http://{address}")]);
    config.operation_within = Duration::from_secs(60);
    config.unreachable_within = config.operation_within;
    let client = Client::new(config).expect("a URL");
    let first_order = async {
        let (path, body) = ("/v1/items/mug", json!({"total": 1}));
        client.send(Method::PUT, path, Some(&body), None, client.deadline()).await?;
        let mug = Purchase::order("ann").with_line("mug", Selection::any(1));
        client.reserve(&mug, "k", client.deadline()).await
    };
    let first_ready = async {
        while !client.probe("/readyz").await.is_ok_and(|it| it.status == 200) {
            assert!(node.child.try_wait().expect("a status").is_none());
        }
        client.get("/admin/v1/cluster").await.expect("a view").body["schema"].take()
    };
    let (order, schema) = tokio::join!(Box::pin(first_order), Box::pin(first_ready));
    assert!(order.is_ok(), "{order:?}");
    assert_eq!(schema["active"], schema["reads"]["newest"]);
}

#[test]
fn dev_node_says_so_if_it_cannot_edit_orders() {
    let tmp = tempfile::tempdir().expect("a directory");
    for (flags, is_lacking) in
        [(&[][..], false), (&["--shop"], false), (&["--set=cluster.homes=item"], true)]
    {
        let mut node = DevNode::start(dev(tmp.path()).args(flags).stderr(Stdio::piped()));
        let log = node.child.stderr.take().expect("a pipe");
        node.line();
        node.stop(Signal::TERM);
        let log = std::io::read_to_string(log).expect("text");
        assert_eq!(log.contains("homes by item, orders sell more slowly"), is_lacking, "{log}");
    }
}

#[test]
fn commands_of_the_banner_sell_an_order() {
    let tmp = tempfile::tempdir().expect("a directory");
    let mut node = DevNode::start(dev(tmp.path()).arg("--shop").stderr(Stdio::piped()));
    let log = BufReader::new(node.child.stderr.take().expect("a pipe"));
    let url = node.line();
    let mut lines = log.lines().map_while(Result::ok);
    for line in lines.by_ref().take_while(|line| !line.ends_with("/docs")) {
        if let Some(command) = line.strip_prefix("  holdfast ") {
            assert!(command.ends_with(&url), "{command}");
            crate::with_ledger::json(&url, command, 0);
        }
    }
    assert_eq!(crate::with_ledger::json(&url, "item availability mug", 0)["sold"], 2);
}

/// Filters of users name these targets, which are older than the crates.
#[test]
fn log_lines_keep_their_released_targets() {
    let tmp = tempfile::tempdir().expect("a directory");
    let mut command = dev(tmp.path());
    command.args(["--set=log_output.level=info", "--set=log_output.format=json"]);
    let mut node = DevNode::start(command.stderr(Stdio::piped()));
    let mut stderr = node.child.stderr.take().expect("a pipe");
    node.line();
    node.stop(Signal::TERM);
    let mut log = String::new();
    stderr.read_to_string(&mut log).expect("text");
    assert!(log.contains(r#""target":"holdfast::server::node::"#), "{log}");
    assert!(!log.contains(r#""target":"holdfast_"#), "{log}");
}

#[test]
fn signal_during_the_start_leaves_nothing_behind() {
    let tmp = tempfile::tempdir().expect("a directory");
    let mut command = dev(tmp.path());
    command.arg("--set=log_output.level=info").stderr(Stdio::piped());
    let mut node = DevNode::start(&mut command);
    let mut log = BufReader::new(node.child.stderr.take().expect("a pipe")).lines();
    assert!(log.any(|line| line.expect("text").contains("peers on")));
    node.stop(Signal::TERM);
    assert_eq!(entries(tmp.path()), 0);
}

#[tokio::test]
async fn dev_node_ignores_the_variables_of_a_real_node() {
    let [tmp, real] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let taken = taken.local_addr().expect("an address").to_string();
    let mut command = dev(tmp.path());
    command.env("HOLDFAST_NODE__DATA_DIR", real.path()).env("HOLDFAST_HTTP__LISTEN", &taken);
    command.env("HOLDFAST_URL", &taken).env("HOLDFAST_ACCESS__MODE", "required");
    for name in ["HOLDFAST_CONFIG", "HOLDFAST_TOKEN_FILE", "HOLDFAST_CA"] {
        command.env(name, real.path().join("missing"));
    }
    let mut node = DevNode::start(&mut command);
    let url = node.line();
    assert_ne!(url, format!("http://{taken}"));
    sell_the_only_mug(&client(&url)).await;
    node.stop(Signal::TERM);
    assert_eq!((entries(tmp.path()), entries(real.path())), (0, 0));
}

#[tokio::test]
async fn set_configures_a_dev_node_and_json_names_its_directory() {
    let tmp = tempfile::tempdir().expect("a directory");
    let flags = ["--json", "--set=cluster.shards=2", "--set=access.mode=required"];
    let mut node = DevNode::start(dev(tmp.path()).args(flags));
    let printed: Value = serde_json::from_str(&node.line()).expect("JSON");
    let [url, dir] = ["url", "data_dir"].map(|name| printed[name].as_str().expect("text"));
    let refused = client(url).get("/v1/items").await;
    assert!(matches!(&refused, Err(CallError::Refused(no)) if no.status == 401), "{refused:?}");
    let token = Credentials::default().token_file(Path::new(dir).join("operator-token"));
    let operator = Client::with_credentials(ClientConfig::new([url]), token.expect("a token"));
    let cluster = operator.expect("a client").get("/admin/v1/cluster").await.expect("a view");
    assert_eq!(cluster.body["shards"].as_array().map(Vec::len), Some(2));
    node.stop(Signal::TERM);
}

#[test]
fn dev_node_that_cannot_start_names_the_cause_and_leaves_nothing_behind() {
    let tmp = tempfile::tempdir().expect("a directory");
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let listen = format!("--set=http.listen={}", taken.local_addr().expect("an address"));
    for (flag, code, cause) in [
        ("--set=node.data_dir=data", 2, "takes no node.data_dir"),
        ("--config=node.toml", 2, "reads no configuration file"),
        ("--set=http.lisen=1", 2, "http.listen"),
        (listen.as_str(), 3, "cannot listen on"),
    ] {
        let output = dev(tmp.path()).arg(flag).output().expect("the binary runs");
        assert_eq!((output.status.code(), output.stdout.len()), (Some(code), 0), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(cause), "{output:?}");
        assert_eq!(entries(tmp.path()), 0);
    }
}
