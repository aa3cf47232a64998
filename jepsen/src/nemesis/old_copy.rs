//! A node's directory is put back to an earlier copy, while the other nodes run.
//!
//! The node must find out, stop taking part for good, and stay up to say so. It is then replaced.

use std::path::Path;
use std::time::Instant;

use super::members::without;
use super::{Fault, Injection, Nemesis, Undo, corruption, gray, process};
use crate::client::{Request, Timeouts};
use crate::cluster::{Cluster, NODE_TIMEOUT, POLL_INTERVAL};
use crate::history::{Action, Value};
use crate::observer::{LOST_WRITES, VERBOSE_READINESS};
use crate::tool;

impl Nemesis {
    pub(super) async fn put_back(
        &mut self,
        cluster: &mut Cluster,
        fault: Fault,
    ) -> Result<Injection, String> {
        let node = self.any(cluster);
        let witness =
            *self.rng.pick(&without(&cluster.ids(), node)).ok_or("it is the only node")?;
        let (data, old) = (cluster.node(node).disk.data(), cluster.plan.scratch.join("old-copy"));
        let _ = std::fs::remove_dir_all(&old);
        if fault == Fault::OldCopyRunning {
            let frozen = process::pause(cluster, node).await?;
            let copied = if frozen.effective { copy(&data, &old).await } else { Err(frozen.proof) };
            process::resume(cluster, &[node])?;
            copied?;
        } else {
            cluster.node_mut(node).stop().await?;
            copy(&data, &old).await?;
            cluster.start(node)?;
        }
        cluster.wait_until_ready(node).await?;
        acknowledge_more(cluster, node, witness).await?;

        cluster.node_mut(node).kill().await;
        std::fs::remove_dir_all(&data).map_err(|e| e.to_string())?;
        copy(&old, &data).await?;
        corruption::sync(&data).await?;
        let _ = std::fs::remove_dir_all(&old);
        let barred = self.await_bar(cluster, node).await;
        let stayed_out = Some(barred.is_ok());
        let report = barred.unwrap_or_else(|why| why);
        // The history must name the node even if its replacement fails, which halts the run.
        let injection = match self.replace_node(cluster, node).await {
            Ok(replaced) => {
                let proof = format!("{report}; {}", replaced.proof);
                Injection { proof, ..replaced }
            }
            Err(why) => {
                Injection::new(vec![node], format!("{report}; {why}"), false, Undo::Nothing)
            }
        };
        Ok(Injection { stayed_out, ..injection })
    }

    /// Starts the node, and waits for its report. It must give the same after a restart.
    async fn await_bar(&mut self, cluster: &mut Cluster, node: u64) -> Result<String, String> {
        cluster.start(node)?;
        let report = await_report(cluster, node).await?;
        let value = Value { proof: Some(report.clone()), ..Value::default() };
        self.record_info(Action::Barred, Some(node), value);
        if !cluster.node(node).disk.data().join("removed").exists() {
            return Err(format!("node {node} has not stored the file `removed`: {report}"));
        }
        cluster.node_mut(node).kill().await;
        cluster.start(node)?;
        await_report(cluster, node).await.map_err(|why| format!("after a restart, {why}"))?;
        Ok(format!("on its old copy node {node} reports, also after a restart: {report}"))
    }
}

async fn copy(from: &Path, to: &Path) -> Result<(), String> {
    let (from, to) = (from.to_string_lossy(), to.to_string_lossy());
    tool::run("cp", &["-a", "--sparse=always", &from, &to]).await.map(drop)
}

/// Lets the witness lead, and waits until the node has applied its entries on every shard.
async fn acknowledge_more(cluster: &mut Cluster, node: u64, witness: u64) -> Result<(), String> {
    cluster.gather_shards(witness).await?;
    gray::write_briefly(cluster, witness, u128::from(cluster.node(node).pid().unwrap_or(0))).await;
    let wanted = cluster.applied(witness).await;
    let began = Instant::now();
    while began.elapsed() < NODE_TIMEOUT {
        let own = cluster.applied(node).await;
        if !wanted.is_empty() && wanted.iter().all(|(shard, index)| own.get(shard) >= Some(index)) {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Err(format!("node {node} has not applied the entries of node {witness}"))
}

/// Waits until a running node says that it takes no part because it has lost writes.
async fn await_report(cluster: &mut Cluster, node: u64) -> Result<String, String> {
    let began = Instant::now();
    let mut report = String::new();
    while began.elapsed() < NODE_TIMEOUT {
        if !cluster.node_mut(node).is_running() {
            return Err(format!("node {node} has ended: {}", cluster.node(node).log_tail(2)));
        }
        let request = Request::get(VERBOSE_READINESS);
        if let Ok(answer) = cluster.http.send(node, &request, Timeouts::of_ms(300)).await {
            report = answer.text.replace('\n', " ").chars().take(400).collect();
            let says = |words| answer.text.contains(words);
            if answer.status == 503 && says("takes no part") && says(LOST_WRITES) {
                return Ok(report);
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Err(format!("on its old copy node {node} only reports: {report}"))
}
