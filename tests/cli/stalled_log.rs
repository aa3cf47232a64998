//! Real nodes whose stderr is full or closed. One log line used to block every thread that logged.

use std::io::{BufRead, BufReader, PipeReader, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use holdfast::client::{Client, ClientConfig, Purchase, Selection};
use http::Method;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::dev::dev;

/// A node that hangs is killed after this time, so that its test fails.
const PATIENCE: Duration = Duration::from_secs(120);
/// Each sale then logs many kilobytes, which soon fills the pipe and the queue.
const VERBOSE: &str = "--set=log_output.level=trace";
const LOST: &str = "holdfast_log_output_lines_lost_total ";
const REPORT: &str = "log lines are missing here";

/// A node's process. It is killed when this is dropped, or after [`PATIENCE`].
struct WatchedNode {
    child: Child,
    watchdog: Option<(mpsc::SyncSender<()>, JoinHandle<()>)>,
}

impl WatchedNode {
    /// Takes the command, so that only the node keeps the writing end of its stderr.
    fn start(mut command: Command, stderr: impl Into<Stdio>) -> WatchedNode {
        let child = command.stdout(Stdio::piped()).stderr(stderr).spawn().expect("the binary runs");
        let (pid, (cancel, cancelled)) = (Pid::from_child(&child), mpsc::sync_channel(0));
        let watchdog = thread::spawn(move || {
            if cancelled.recv_timeout(PATIENCE) == Err(RecvTimeoutError::Timeout) {
                kill_process(pid, Signal::KILL).ok();
            }
        });
        WatchedNode { child, watchdog: Some((cancel, watchdog)) }
    }

    /// Waits for the URL that `serve --dev` prints.
    fn client(&mut self) -> Client {
        let mut stdout = BufReader::new(self.child.stdout.as_mut().expect("a pipe")).lines();
        let url = stdout.next().expect("the node prints its URL").expect("text");
        Client::new(ClientConfig { operation_within: PATIENCE, ..ClientConfig::new([url]) })
            .expect("a URL")
    }

    fn terminate(&self) {
        kill_process(Pid::from_child(&self.child), Signal::TERM).expect("the node runs");
    }

    fn exit_code(mut self) -> Option<i32> {
        self.child.wait().expect("an exit").code()
    }
}

impl Drop for WatchedNode {
    fn drop(&mut self) {
        if let Some((cancel, watchdog)) = self.watchdog.take() {
            drop(cancel);
            watchdog.join().ok();
        }
        self.child.kill().ok();
        self.child.wait().ok();
    }
}

/// Starts a verbose `serve --dev` whose stderr is a pipe, and returns the pipe unread.
fn start_unread(tmp: &Path, format: &str) -> (WatchedNode, PipeReader) {
    let (log, stderr) = std::io::pipe().expect("a pipe");
    let mut command = dev(tmp);
    command.args([VERBOSE, "--shards=1", &format!("--set=log_output.format={format}")]);
    (WatchedNode::start(command, stderr), log)
}

/// Returns `serve` without `--dev`, with its data in `tmp`.
fn serve(tmp: &Path, http_address: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
    command.env_clear().current_dir(tmp).arg("serve");
    command.arg(format!("--set=http.listen={http_address}"));
    command.args(["--set=node.data_dir=data", "--set=peer.listen=127.0.0.1:0"]);
    command.args(["--set=log.segment_bytes=4194304", "--set=log.ballast_bytes=0"]);
    command
}

/// Returns both ends of a full socket, like that of a journal that hangs. The second is to write.
fn full_socket() -> (UnixStream, std::os::fd::OwnedFd) {
    let (reader, mut writer) = UnixStream::pair().expect("two sockets");
    writer.set_nonblocking(true).expect("a socket");
    while writer.write(b"\n").is_ok() {}
    writer.set_nonblocking(false).expect("a socket");
    (reader, writer.into())
}

async fn lost_lines(client: &Client) -> f64 {
    let metrics = client.probe("/metrics").await.expect("the node answers");
    let text = String::from_utf8_lossy(&metrics.body);
    let count = text.lines().find_map(|line| line.strip_prefix(LOST)).expect("the metric");
    count.parse().expect("a count")
}

/// Creates an item, which writes an audit record, and sells its unit.
async fn sell_new_item(client: &Client, item: &str) {
    let (path, body) = (format!("/v1/items/{item}"), json!({"total": 1}));
    client.send(Method::PUT, &path, Some(&body), None, client.deadline()).await.expect("an item");
    let placed = client
        .reserve(&Purchase::of(item, Selection::any(1), "ann"), item, client.deadline())
        .await;
    assert!(placed.is_ok(), "{placed:?}");
}

/// Sells until the node has lost log lines, and once more. Returns the items.
async fn sell_beyond_a_loss(client: &Client) -> Vec<String> {
    let mut items = Vec::new();
    loop {
        let has_lost = lost_lines(client).await > 0.0;
        let item = format!("item-{}", items.len());
        sell_new_item(client, &item).await;
        items.push(item);
        if has_lost {
            return items;
        }
    }
}

#[tokio::test]
async fn node_sells_audits_and_stops_while_nobody_reads_its_log() {
    let tmp = tempfile::tempdir().expect("a directory");
    let (mut node, _unread) = start_unread(tmp.path(), "text");
    let client = node.client();
    // The audit log begins with the cluster's first token.
    let token = json!({"name": "reader", "scopes": ["read"], "tenant": "default"});
    let deadline = client.deadline();
    let made = client.send(Method::POST, "/admin/v1/tokens", Some(&token), Some("k"), deadline);
    made.await.expect("a token");
    let items = sell_beyond_a_loss(&client).await;

    // The node stores audit records in the background.
    let last = format!("PUT /v1/items/{}", items.last().expect("an item"));
    let stored = loop {
        let mut page = client.get("/admin/v1/actions?limit=1000").await.expect("a page").body;
        if page["actions"][0]["call"] == last {
            break page["actions"].take();
        }
    };
    for item in &items {
        let call = format!("PUT /v1/items/{item}");
        let mut actions = stored.as_array().expect("a list").iter();
        assert!(actions.any(|action| action["call"] == call), "{call}");
    }
    node.terminate();
    assert_eq!(node.exit_code(), Some(0));
}

/// Loses lines, drains the pipe, and returns the report of the loss and the metric before it.
async fn report_of_a_loss(format: &str) -> (String, f64) {
    let tmp = tempfile::tempdir().expect("a directory");
    let (mut node, log) = start_unread(tmp.path(), format);
    let client = node.client();
    sell_beyond_a_loss(&client).await;
    let counted = lost_lines(&client).await;
    let mut lines = BufReader::new(log).lines().map(|line| line.expect("text"));
    let report = lines.find(|line| line.contains(REPORT)).expect("a report");
    node.terminate();
    lines.for_each(drop);
    assert_eq!(node.exit_code(), Some(0));
    (report, counted)
}

#[tokio::test]
async fn drained_log_reports_its_loss_as_text() {
    let (report, counted) = report_of_a_loss("text").await;
    let (_, reported) = report.split_once(" lost_lines=").expect("a field");
    assert!(reported.parse::<f64>().expect("a count") >= counted, "{counted}: {report}");
}

#[tokio::test]
async fn drained_log_reports_its_loss_as_json() {
    let (report, counted) = report_of_a_loss("json").await;
    let report: Value = serde_json::from_str(&report).expect("JSON");
    assert_eq!(report["level"], "ERROR");
    assert!(report["fields"]["lost_lines"].as_f64() >= Some(counted), "{counted}: {report}");
}

#[tokio::test]
async fn node_with_a_closed_stderr_sells_and_counts_the_loss() {
    let tmp = tempfile::tempdir().expect("a directory");
    let (mut node, log) = start_unread(tmp.path(), "text");
    drop(log);
    sell_beyond_a_loss(&node.client()).await;
    node.terminate();
    assert_eq!(node.exit_code(), Some(0));
}

#[test]
fn failing_node_exits_although_its_stderr_is_full() {
    let tmp = tempfile::tempdir().expect("a directory");
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let command = serve(tmp.path(), &taken.local_addr().expect("an address").to_string());
    let (_unread, stderr) = full_socket();
    assert_eq!(WatchedNode::start(command, stderr).exit_code(), Some(3));
}

#[test]
fn failing_node_prints_its_log_and_then_the_cause() {
    let tmp = tempfile::tempdir().expect("a directory");
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let mut command = serve(tmp.path(), &taken.local_addr().expect("an address").to_string());
    let log = String::from_utf8(command.output().expect("the binary runs").stderr).expect("text");
    assert!(log.contains(", data in ") && !log.contains(REPORT), "{log}");
    let last = log.lines().last().expect("a line");
    assert!(last.starts_with("holdfast: ") && last.contains("cannot listen on"), "{log}");
}
