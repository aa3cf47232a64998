//! Certificates for a fleet. Each node has its files in `tls-<id>` under the fleet's directory.

use std::path::PathBuf;

use holdfast::client::{Client, ClientConfig, Credentials};

use super::command::{command, finish};
use super::{Finished, Fleet, SOON, wait_for};

impl Fleet {
    pub(crate) fn https(&self, id: usize) -> String {
        format!("https://{}", self.http(id))
    }

    pub(crate) fn tls_file(&self, id: usize, name: &str) -> PathBuf {
        self.dir().join(format!("tls-{id}/{name}"))
    }

    /// Runs a command line in the fleet's directory, against node 1 by https.
    pub(crate) fn run_tls(&self, line: &str) -> Finished {
        let mut command = command(&line.split(' ').collect::<Vec<_>>());
        command.env("HOLDFAST_URL", self.https(1)).env("HOLDFAST_CA", "tls-1/ca.pem");
        finish(command.current_dir(self.dir()))
    }

    /// Repeats a command line until it succeeds, and returns its stdout.
    pub(crate) async fn succeed(&self, line: &str) -> String {
        wait_for(line, SOON, async || {
            let done = self.run_tls(line);
            if done.code == Some(0) { Ok(done.stdout) } else { Err(done.output()) }
        })
        .await
    }

    /// Gives a node a new certificate from the CA in the directory `ca`.
    pub(crate) async fn certify(&self, id: usize, ca: &str) {
        let host = self.http(id).ip();
        self.succeed(&format!("tls node {ca} --host {host} --to tls-{id} --renew")).await;
    }

    /// Makes a node trust exactly the CAs in these directories.
    pub(crate) fn trust(&self, id: usize, cas: &[&str]) {
        let read = |ca| std::fs::read_to_string(self.dir().join(ca).join("ca.pem")).expect("a CA");
        let bundle: String = cas.iter().map(read).collect();
        std::fs::write(self.tls_file(id, "ca.pem"), bundle).expect("a writable directory");
    }

    /// Creates the CA `ca`, and configures TLS on both ports for each node's next start.
    pub(crate) async fn enable_tls(&mut self) {
        self.succeed("tls ca ca").await;
        for id in self.ids() {
            self.certify(id, "ca").await;
            for (key, name) in [
                ("http.tls_cert", "node.pem"),
                ("http.tls_key", "node.key"),
                ("peer.tls_cert", "node.pem"),
                ("peer.tls_key", "node.key"),
                ("peer.tls_ca", "ca.pem"),
            ] {
                self.set_on(id, key, self.tls_file(id, name).display());
            }
        }
    }

    /// Starts the first `nodes` nodes and founds a cluster of one shard.
    pub(crate) async fn found_by(&mut self, scheme: &str, nodes: usize) {
        (1..=nodes).for_each(|id| self.start_node(id));
        let urls: Vec<_> = (1..=nodes).map(|id| format!("{scheme}://{}", self.http(id))).collect();
        let ca = if scheme == "https" { "ca/ca.pem" } else { "system" };
        self.succeed(&format!("cluster init --shards 1 --ca {ca} --nodes {}", urls.join(",")))
            .await;
        self.wait_ready().await;
    }

    /// Waits until a node has logged `text` this many times.
    pub(crate) async fn wait_logged(&self, id: usize, text: &str, times: usize) {
        wait_for(text, SOON, async || {
            let log = self.stderr_of(id);
            if log.matches(text).count() >= times { Ok(()) } else { Err(log) }
        })
        .await;
    }
}

/// Returns a patient client of one node.
pub(crate) fn client(url: &str, credentials: &Credentials) -> Client {
    let config =
        ClientConfig { operation_within: SOON, attempt_within: SOON, ..ClientConfig::new([url]) };
    Client::with_credentials(config, credentials.clone()).expect("a valid URL")
}
