//! Disk faults: slow, hung, failing and full disks, and power cuts.

use std::path::PathBuf;
use std::process::Stdio;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};

use super::{Fault, Injection, Nemesis, Undo};
use crate::cluster::{Cluster, POLL_INTERVAL};

/// How long an injected fault may take to show in the tracer's file.
const PROOF_TIMEOUT: Duration = Duration::from_millis(2_500);

/// An attached strace, which delays or fails a node's system calls.
#[derive(Debug)]
pub(crate) struct Tracer {
    child: Child,
    file: PathBuf,
}

impl Tracer {
    /// Counts the system calls that were delayed or made to fail.
    pub(super) fn hits(&self) -> usize {
        let text = std::fs::read_to_string(&self.file).unwrap_or_default();
        text.matches("INJECTED").count() + text.matches("DELAYED").count()
    }
}

impl Nemesis {
    #[expect(clippy::wildcard_enum_match_arm, reason = "the caller chose by the family")]
    pub(super) async fn disk(
        &mut self,
        cluster: &mut Cluster,
        fault: Fault,
    ) -> Result<Injection, String> {
        let any = self.any(cluster);
        let node =
            if fault == Fault::SlowDiskLeader { self.leader_or_any(cluster).await } else { any };
        match fault {
            Fault::SlowDisk | Fault::SlowDiskLeader => {
                let us = self.rng.between(30, 120) * 1_000;
                trace(cluster, node, "fdatasync,fsync", &format!("delay_enter={us}"), false).await
            }
            Fault::SyncError => {
                trace(cluster, node, "fdatasync,fsync", "error=EIO:when=1+", true).await
            }
            Fault::WriteError => trace(cluster, node, "pwrite64", "error=EIO:when=1+", true).await,
            Fault::DiskFull => {
                let disk = &cluster.node(node).disk;
                // A failed fault is not healed later, so clean up now.
                let proof = disk.fill().inspect_err(|_| disk.free())?;
                Ok(Injection::proven(vec![node], proof, Undo::Full(node)))
            }
            Fault::DiskFullLong => {
                let leader = self.leader_or_any(cluster).await;
                super::full_disk::inject(cluster, leader).await
            }
            Fault::DiskHungLong => hang(cluster, node).await,
            Fault::PowerCut => power_cut(cluster, vec![node]).await,
            Fault::PowerCutAll => power_cut(cluster, cluster.ids()).await,
            other => Err(format!("{} is not a disk fault", other.name())),
        }
    }
}

/// Attaches strace to a node and injects a delay or an error into `calls`.
pub(super) fn attach(
    cluster: &mut Cluster,
    node: u64,
    calls: &str,
    inject: &str,
) -> Result<Tracer, String> {
    let target = cluster.node_mut(node);
    let pid = target.pid().filter(|_| target.is_running());
    let pid = pid.ok_or(format!("node {node} does not run"))?;
    let file = cluster.plan.scratch.join(format!("n{node}.strace"));
    let _ = std::fs::remove_file(&file);
    let child = Command::new("strace")
        .args(["-f", "-qq", "-p", &pid.to_string(), "-e", &format!("trace={calls}")])
        .args(["-e", &format!("inject={calls}:{inject}"), "-o"])
        .arg(&file)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .map_err(|e| format!("strace: {e}"))?;
    Ok(Tracer { child, file })
}

/// Blocks a node's syncs until the tracer detaches. The node's own report is the proof.
async fn hang(cluster: &mut Cluster, node: u64) -> Result<Injection, String> {
    let tracer = attach(cluster, node, "fdatasync,fsync", "delay_enter=120000000")?;
    let (began, mut hangs) = (Instant::now(), false);
    while !hangs && began.elapsed() < 2 * PROOF_TIMEOUT {
        tokio::time::sleep(POLL_INTERVAL).await;
        hangs = cluster.ready(node).await.is_err_and(|why| why.contains("hangs"));
    }
    let verb = if hangs { "reports" } else { "does not report" };
    let proof = format!("node {node} {verb} that its disk hangs");
    Ok(Injection::new(vec![node], proof, hangs, Undo::Hang(tracer)))
}

/// Ends a hang by killing the tracer, which does not react to SIGINT while it delays a call.
pub(super) async fn end_hang(mut tracer: Tracer) -> Result<String, String> {
    tracer.child.kill().await.map(|()| String::new()).map_err(|e| format!("strace: {e}"))
}

/// Injects a delay or an error, and waits until strace reports an affected call.
async fn trace(
    cluster: &mut Cluster,
    node: u64,
    calls: &str,
    inject: &str,
    restart: bool,
) -> Result<Injection, String> {
    let tracer = attach(cluster, node, calls, inject)?;
    let began = Instant::now();
    let injected = loop {
        let count = tracer.hits();
        if count > 0 || began.elapsed() > PROOF_TIMEOUT {
            break count;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    let delay_us = inject.strip_prefix("delay_enter=").and_then(|us| us.parse::<u64>().ok());
    let effect =
        delay_us.map_or("failed with EIO".to_owned(), |us| format!("delayed by {} ms", us / 1_000));
    let proof = format!("strace reports {injected} system calls {effect}");
    let undo = Undo::Trace(tracer, node, restart);
    Ok(Injection::new(vec![node], proof, injected > 0, undo))
}

/// Detaches the tracer. A node whose log has failed exits and needs a restart.
pub(super) async fn untrace(
    cluster: &mut Cluster,
    mut tracer: Tracer,
    node: u64,
    restart: bool,
) -> Result<String, String> {
    let pid = tracer.child.id().and_then(|pid| i32::try_from(pid).ok()).and_then(Pid::from_raw);
    if let Some(pid) = pid {
        // Only a clean exit of the tracer resumes the traced process.
        let _ = kill_process(pid, Signal::INT);
    }
    if tokio::time::timeout(Duration::from_secs(5), tracer.child.wait()).await.is_err() {
        let _ = tracer.child.start_kill();
        let _ = tracer.child.wait().await;
    }
    let hits = tracer.hits();
    let message = cluster.ready(node).await.err().unwrap_or_else(|| "ready".to_owned());
    if restart {
        cluster.node_mut(node).kill().await;
        cluster.start(node)?;
    } else {
        cluster.node_mut(node).signal(Signal::CONT);
    }
    Ok(format!("{hits} calls were hit; the node reports: {message}"))
}

/// Frees a full disk, and restarts the node if its log has failed.
pub(super) async fn make_room(cluster: &mut Cluster, node: u64) -> Result<String, String> {
    let message = cluster.ready(node).await.err().unwrap_or_else(|| "ready".to_owned());
    cluster.node(node).disk.free();
    let running = cluster.node_mut(node).is_running();
    let needs =
        !running || message.contains("log takes nothing") || message.contains("has stopped");
    if needs {
        cluster.node_mut(node).kill().await;
        cluster.start(node)?;
    }
    let then = if needs { "; it was restarted" } else { "" };
    Ok(format!("the node reports: {message}{then}"))
}

/// Simulates a power cut: pauses the nodes, copies their images from the device, kills them, and
/// mounts the copies.
async fn power_cut(cluster: &mut Cluster, nodes: Vec<u64>) -> Result<Injection, String> {
    for node in &nodes {
        if !cluster.node_mut(*node).signal(Signal::STOP) {
            return Err(format!("node {node} does not run"));
        }
    }
    let mut copies = Vec::new();
    for node in &nodes {
        match cluster.node(*node).disk.snapshot().await {
            Ok(copy) => copies.push(copy),
            Err(why) => {
                super::process::resume(cluster, &nodes)?;
                return Err(why);
            }
        }
    }
    let mut proof = Vec::new();
    let mut effective = true;
    for (node, copy) in nodes.iter().zip(&copies) {
        cluster.node_mut(*node).kill().await;
        let disk = &cluster.node(*node).disk;
        disk.unmount().await?;
        let dirty = disk.replace(copy).await?;
        disk.mount().await?;
        effective &= dirty;
        let label = if dirty { "has to be replayed" } else { "was clean" };
        proof.push(format!("the journal of node {node}'s disk {label}"));
    }
    let undo = Undo::Start(nodes.clone());
    Ok(Injection::new(nodes, proof.join("; "), effective, undo))
}
