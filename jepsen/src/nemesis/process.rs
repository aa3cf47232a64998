//! Process faults: kills, pauses, restarts and changes of build.

use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use super::{Fault, Injection, Nemesis, Undo};
use crate::cluster::{Cluster, POLL_INTERVAL};

/// The shortest and longest time that a stuttering process is paused, and that it runs.
#[derive(Debug, Clone, Copy)]
pub(super) struct Rhythm {
    pub(super) paused_ms: (u64, u64),
    pub(super) runs_ms: (u64, u64),
}

const STUTTER: Rhythm = Rhythm { paused_ms: (60, 260), runs_ms: (10, 60) };

impl Nemesis {
    /// Returns the leader, or a random node if none reports leading.
    pub(super) async fn leader_or_any(&mut self, cluster: &mut Cluster) -> u64 {
        let any = self.any(cluster);
        cluster.leader().await.unwrap_or(any)
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "the caller chose by the family")]
    pub(super) async fn process(
        &mut self,
        cluster: &mut Cluster,
        fault: Fault,
    ) -> Result<Injection, String> {
        let any = self.any(cluster);
        match fault {
            Fault::KillOne => kill(cluster, vec![any]).await,
            Fault::KillLeader | Fault::KillLong => {
                let leader = self.leader_or_any(cluster).await;
                kill(cluster, vec![leader]).await
            }
            Fault::KillAll => kill(cluster, cluster.ids()).await,
            Fault::Pause => pause(cluster, any).await,
            Fault::PauseLeader | Fault::PauseLong => {
                let leader = self.leader_or_any(cluster).await;
                pause(cluster, leader).await
            }
            Fault::Stutter => {
                let leader = self.leader_or_any(cluster).await;
                self.stutter(cluster, leader, STUTTER).await
            }
            Fault::Transfer => {
                let leader = self.leader_or_any(cluster).await;
                transfer(cluster, leader).await
            }
            Fault::Upgrade | Fault::Downgrade => self.change_build(cluster, fault).await,
            Fault::RollingRestart => rolling_restart(cluster, cluster.ids()).await,
            other => Err(format!("{} is not a process fault", other.name())),
        }
    }

    /// Restarts one of the nodes that are furthest behind in a rolling upgrade or downgrade.
    async fn change_build(
        &mut self,
        cluster: &mut Cluster,
        fault: Fault,
    ) -> Result<Injection, String> {
        let mut ids = cluster.ids();
        self.rng.shuffle(&mut ids);
        ids.sort_by_key(|id| cluster.node(*id).build);
        let (id, step) =
            if fault == Fault::Upgrade { (ids[0], 1) } else { (ids[ids.len() - 1], -1) };
        let build = cluster.node(id).build.checked_add_signed(step);
        let build = build.filter(|build| *build < cluster.plan.binaries.len());
        let build = build.ok_or("all nodes already run the target build")?;
        cluster.node_mut(id).stop().await?;
        cluster.node_mut(id).build = build;
        cluster.start(id)?;
        cluster.wait_until(id, "it answers", |view| view.is_some()).await?;
        let link = format!("/proc/{}/exe", cluster.node(id).pid().unwrap_or(0));
        let running = std::fs::read_link(&link).map_err(|e| format!("{link}: {e}"))?;
        let proof = format!("node {id} now runs {}", running.display());
        Ok(Injection::new(vec![id], proof, running == cluster.plan.binaries[build], Undo::Nothing))
    }

    pub(super) async fn stutter(
        &mut self,
        cluster: &mut Cluster,
        node: u64,
        rhythm: Rhythm,
    ) -> Result<Injection, String> {
        let pause = pause(cluster, node).await?;
        let pid = cluster.node(node).pid().and_then(|pid| i32::try_from(pid).ok());
        let pid = pid.and_then(Pid::from_raw).ok_or("it has no process")?;
        let mut rng = self.rng.clone();
        let _ = self.rng.next_u64();
        let task = tokio::spawn(async move {
            loop {
                for (signal, (least, most)) in
                    [(Signal::CONT, rhythm.runs_ms), (Signal::STOP, rhythm.paused_ms)]
                {
                    if kill_process(pid, signal).is_err() {
                        return;
                    }
                    tokio::time::sleep(Duration::from_millis(rng.between(least, most))).await;
                }
            }
        });
        Ok(Injection { undo: Undo::Stutter(node, task), ..pause })
    }
}

pub(super) async fn kill(cluster: &mut Cluster, nodes: Vec<u64>) -> Result<Injection, String> {
    // A node that has already exited must not count as killed.
    if let Some(dead) = nodes.iter().find(|node| !cluster.node_mut(**node).is_running()) {
        return Err(format!("node {dead} does not run"));
    }
    let pids: Vec<u32> = nodes.iter().filter_map(|node| cluster.node(*node).pid()).collect();
    // Signal all nodes first, so that none can react to another's exit.
    for node in &nodes {
        cluster.node_mut(*node).signal(Signal::KILL);
    }
    for node in &nodes {
        cluster.node_mut(*node).kill().await;
    }
    let there = |pid: &u32| std::path::Path::new(&format!("/proc/{pid}")).exists();
    let gone = !pids.is_empty() && !pids.iter().any(there);
    let state = if gone { "gone" } else { "still running" };
    let proof = format!("{state}: process {}", super::members::list(&pids));
    let undo = Undo::Start(nodes.clone());
    Ok(Injection::new(nodes, proof, gone, undo))
}

pub(super) async fn pause(cluster: &mut Cluster, node: u64) -> Result<Injection, String> {
    let target = cluster.node_mut(node);
    if !target.signal(Signal::STOP) {
        return Err(format!("node {node} does not run"));
    }
    let mut state = target.state();
    for _ in 0..50 {
        if state == Some('T') {
            break;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        state = target.state();
    }
    let (pid, letter) = (target.pid().unwrap_or(0), state.unwrap_or('?'));
    let proof = format!("the state of process {pid} is {letter}");
    let undo = Undo::Continue(vec![node]);
    Ok(Injection::new(vec![node], proof, state == Some('T'), undo))
}

async fn transfer(cluster: &mut Cluster, node: u64) -> Result<Injection, String> {
    let took = cluster.node_mut(node).stop().await?;
    let next = cluster.leader().await;
    let leads = next.map_or_else(|| "nobody leads".to_owned(), |n| format!("node {n} leads"));
    let proof = format!("node {node} exited cleanly after {} ms; {leads}", took.as_millis());
    let effective = next.is_some_and(|next| next != node);
    Ok(Injection::new(vec![node], proof, effective, Undo::Start(vec![node])))
}

/// Restarts the nodes in turn, waiting for each to become ready.
pub(super) async fn rolling_restart(
    cluster: &mut Cluster,
    nodes: Vec<u64>,
) -> Result<Injection, String> {
    let mut text = Vec::new();
    for node in &nodes {
        let stopped = cluster.node_mut(*node).stop().await?;
        cluster.start(*node)?;
        let ready = cluster.wait_until_ready(*node).await?;
        let (stopped, ready) = (stopped.as_millis(), ready.as_millis());
        text.push(format!("node {node} stopped in {stopped} ms and was ready {ready} ms later"));
    }
    Ok(Injection::proven(nodes, text.join("; "), Undo::Nothing))
}

/// Starts nodes that do not run.
pub(super) fn start(cluster: &mut Cluster, nodes: &[u64]) -> Result<String, String> {
    for node in nodes {
        if !cluster.node_mut(*node).is_running() {
            cluster.start(*node)?;
        }
    }
    Ok(String::new())
}

/// Resumes paused nodes.
pub(super) fn resume(cluster: &mut Cluster, nodes: &[u64]) -> Result<String, String> {
    for node in nodes {
        cluster.node_mut(*node).signal(Signal::CONT);
    }
    Ok(String::new())
}
