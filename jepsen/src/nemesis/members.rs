//! Membership changes under load: drain, demote, promote, add, remove and replace. The proofs are
//! every node's list of voters and the affected node's own status.

use std::time::{Duration, Instant};

use super::{Fault, Injection, Nemesis, Undo};
use crate::cluster::{Cluster, POLL_INTERVAL};
use crate::history::{Action, Kind, Process, Value};
use crate::operator::{self, MemberChange};
use crate::recorder::EventDetails;

/// How long nodes may take to learn of a membership change, including their own removal.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(10);
/// How long clients keep sending to a removed node.
const STALE_CLIENT_PERIOD: Duration = Duration::from_millis(900);
/// The share of joins during which the leader is killed.
const KILLS_PERCENT: u64 = 40;
/// How long that leader stays down.
const DEAD_FOR: Duration = Duration::from_millis(500);
/// How long a drained node may take to hand over a vacant shard that it has won.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(2);
/// The states of nodes that vote.
const VOTES: [&str; 3] = ["voter", "drained", "draining"];

pub(super) fn list(ids: &[impl ToString]) -> String {
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

fn describe_leads(leads: Option<u64>) -> String {
    leads.map_or_else(|| "does not answer".to_owned(), |leads| format!("leads {leads}"))
}

pub(super) fn without(nodes: &[u64], node: u64) -> Vec<u64> {
    nodes.iter().copied().filter(|other| *other != node).collect()
}

impl Nemesis {
    #[expect(clippy::wildcard_enum_match_arm, reason = "the caller chose by the family")]
    pub(super) async fn members(
        &mut self,
        cluster: &mut Cluster,
        fault: Fault,
    ) -> Result<Injection, String> {
        match fault {
            Fault::Drain => self.drain(cluster).await,
            Fault::Demote => self.demote(cluster).await,
            Fault::Resize => self.grow(cluster).await,
            Fault::RemoveLeader => self.remove_leader(cluster).await,
            Fault::Replace => self.replace(cluster).await,
            Fault::HandOver => self.hand_over(cluster).await,
            other => Err(format!("{} is not a membership change", other.name())),
        }
    }

    pub(super) fn record_info(&self, action: Action, node: Option<u64>, value: Value) {
        let details = EventDetails { node, ..EventDetails::default() };
        self.recorder.note(Kind::Info, Process::nemesis(), action, value, details);
    }

    /// Records an operation's result. An unfinished operation is a violation and halts the faults.
    fn end(
        &mut self,
        change: MemberChange,
        node: u64,
        ended: Result<(Duration, String), String>,
    ) -> Result<String, String> {
        let operation = Some(change.label().to_owned());
        let value = Value { operation, nodes: Some(vec![node]), ..Value::default() };
        match ended {
            Ok((took, note)) => {
                let ms = u64::try_from(took.as_millis()).unwrap_or(u64::MAX);
                let noted = (!note.is_empty()).then_some(note);
                let value = Value { recovery_ms: Some(ms), note: noted, ..value };
                self.record_info(Action::Operation, Some(node), value);
                Ok(format!("{} of node {node} took {ms} ms", change.label()))
            }
            Err(why) => {
                let value = Value { note: Some(why.clone()), ..value };
                self.record_info(Action::Operation, Some(node), value);
                self.halted = true;
                Err(why)
            }
        }
    }

    /// Submits a change of an existing node and waits for its completion.
    async fn apply_change(
        &mut self,
        cluster: &mut Cluster,
        change: MemberChange,
    ) -> Result<String, String> {
        self.set_activity(change.label());
        let begun = cluster.submit(change).await?;
        let ended = cluster.done(begun.id).await;
        self.end(change, begun.node, ended)
    }

    /// Joins a new node, and sometimes kills the leader meanwhile. Returns the node's id.
    pub(super) async fn join_node(
        &mut self,
        cluster: &mut Cluster,
        change: MemberChange,
        may_kill: bool,
    ) -> Result<(u64, String), String> {
        self.set_activity(change.label());
        let begun = cluster.submit(change).await?;
        let token = begun.token.ok_or("the operation has no token")?;
        cluster.join(begun.node, &token).await?;
        let mut text = String::new();
        if may_kill && self.rng.percent(KILLS_PERCENT) {
            tokio::time::sleep(Duration::from_millis(self.rng.between(200, 900))).await;
            let leader = self.leader_or_any(cluster).await;
            cluster.node_mut(leader).kill().await;
            tokio::time::sleep(DEAD_FOR).await;
            cluster.start(leader)?;
            text = format!(", though node {leader}, which led, was killed meanwhile");
        }
        let ended = cluster.done(begun.id).await;
        if ended.is_err() && !cluster.node_mut(begun.node).is_running() {
            let last = cluster.node(begun.node).log_tail(2);
            text.push_str(&format!("; the new node has ended: {last}"));
        }
        let ended = ended.map_err(|why| format!("{why}{text}"));
        let summary = self.end(change, begun.node, ended)?;
        cluster.roster.add_member(begun.node);
        Ok((begun.node, format!("{summary}{text}")))
    }

    /// Polls every node until it lists the `wanted` voters, and records its last response.
    async fn await_voters(&mut self, cluster: &mut Cluster, wanted: &[u64]) -> (String, bool) {
        let mut all = true;
        for node in cluster.ids() {
            let began = Instant::now();
            let mut voters = Vec::new();
            // A member that lists nothing may be receiving a checkpoint, as a new one does.
            while began.elapsed()
                < if voters.is_empty() { operator::OPERATION_TIMEOUT } else { PROPAGATION_TIMEOUT }
            {
                if let Some(listed_nodes) = cluster.listed_nodes(node).await {
                    let votes = |(_, state): &&(u64, String)| VOTES.contains(&state.as_str());
                    voters = listed_nodes.iter().filter(votes).map(|(id, _)| *id).collect();
                    voters.sort_unstable();
                }
                if voters == wanted {
                    break;
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            all &= voters == wanted;
            let wanted = Some(wanted.to_vec());
            let value = Value { voters: Some(voters), wanted, ..Value::default() };
            self.record_info(Action::Members, Some(node), value);
        }
        let label = if all { "every node lists" } else { "not every node lists" };
        (format!("{label} the voters {}", list(wanted)), all)
    }

    /// Marks a node as removed and waits until it reports its removal. Some clients keep using it.
    pub(super) async fn await_removal(
        &mut self,
        cluster: &mut Cluster,
        node: u64,
    ) -> Result<String, String> {
        if !cluster.node_mut(node).is_running() {
            cluster.start(node)?;
        }
        cluster.roster.mark_removed(node);
        let began = Instant::now();
        let (mut message, mut out) = (String::new(), false);
        while began.elapsed() < PROPAGATION_TIMEOUT && !out {
            message = cluster.ready(node).await.err().unwrap_or_else(|| "ready".to_owned());
            out = message.contains("was removed");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let value = Value {
            nodes: Some(vec![node]),
            stayed_out: Some(out),
            proof: Some(message.clone()),
            ..Value::default()
        };
        self.record_info(Action::Removed, Some(node), value);
        tokio::time::sleep(STALE_CLIENT_PERIOD).await;
        let message: String = message.chars().take(120).collect();
        Ok(format!("node {node} reports: {message}"))
    }

    /// Records how many shards a drained node leads, or `None` on a timeout. At the end of the
    /// drain it gets time to hand over a vacant shard.
    async fn note_drained(
        &mut self,
        cluster: &mut Cluster,
        node: u64,
        drained: bool,
    ) -> Option<u64> {
        let began = Instant::now();
        let mut leads = cluster.leads(node).await;
        while leads.is_none() && began.elapsed() < PROPAGATION_TIMEOUT {
            tokio::time::sleep(POLL_INTERVAL).await;
            leads = cluster.leads(node).await;
        }
        let began = Instant::now();
        while !drained && leads > Some(0) && began.elapsed() < HANDOVER_TIMEOUT {
            tokio::time::sleep(POLL_INTERVAL).await;
            leads = cluster.leads(node).await.or(leads);
        }
        let value =
            Value { nodes: Some(vec![node]), leads, drained: Some(drained), ..Value::default() };
        self.record_info(Action::Drained, Some(node), value);
        leads
    }

    async fn drain(&mut self, cluster: &mut Cluster) -> Result<Injection, String> {
        let leader = self.leader_or_any(cluster).await;
        let node = if self.rng.percent(75) { leader } else { self.any(cluster) };
        let led = cluster.leads(node).await.unwrap_or_default();
        let summary = self.apply_change(cluster, MemberChange::Drain(node)).await?;
        let leads = self.note_drained(cluster, node, true).await;
        let proof = format!("{summary}; it led {led} shards and now {}", describe_leads(leads));
        Ok(Injection::new(vec![node], proof, leads == Some(0), Undo::Drained(node)))
    }

    pub(super) async fn undrain(
        &mut self,
        cluster: &mut Cluster,
        node: u64,
    ) -> Result<String, String> {
        let leads = self.note_drained(cluster, node, false).await;
        let summary = self.apply_change(cluster, MemberChange::Undrain(node)).await?;
        Ok(format!("at the end of the drain it {}; {summary}", describe_leads(leads)))
    }

    async fn demote(&mut self, cluster: &mut Cluster) -> Result<Injection, String> {
        let ids = cluster.ids();
        let leader = self.leader_or_any(cluster).await;
        let node = if self.rng.percent(50) { leader } else { self.any(cluster) };
        let mut text = String::new();
        if ids.len() == 3 {
            let rule = cluster.refused(MemberChange::Demote(node, false)).await?;
            text = format!("refused by the rule {rule}, then forced; ");
        }
        text.push_str(&self.apply_change(cluster, MemberChange::Demote(node, true)).await?);
        let (listed, agreed) = self.await_voters(cluster, &without(&ids, node)).await;
        let proof = format!("{text}; {listed}");
        Ok(Injection::new(vec![node], proof, agreed, Undo::Demoted(node)))
    }

    pub(super) async fn promote(
        &mut self,
        cluster: &mut Cluster,
        node: u64,
    ) -> Result<String, String> {
        let summary = self.apply_change(cluster, MemberChange::Promote(node)).await?;
        let (listed, _) = self.await_voters(cluster, &cluster.ids()).await;
        Ok(format!("{summary}; {listed}"))
    }

    /// Grows three nodes to five, or five to six. The first new node joins as a learner.
    async fn grow(&mut self, cluster: &mut Cluster) -> Result<Injection, String> {
        let (first, mut text) = self.join_node(cluster, MemberChange::AddLearner, true).await?;
        let mut joined = vec![first];
        let summary = self.apply_change(cluster, MemberChange::Promote(first)).await?;
        text.push_str(&format!("; {summary}"));
        if cluster.ids().len() == 4 {
            let (second, summary) = self.join_node(cluster, MemberChange::Add, true).await?;
            joined.push(second);
            text.push_str(&format!("; {summary}"));
        }
        let (listed, agreed) = self.await_voters(cluster, &cluster.ids()).await;
        let (proof, count) = (format!("{text}; {listed}"), joined.len());
        Ok(Injection::new(joined, proof, agreed, Undo::Grown(count)))
    }

    /// Removes `count` random nodes, and restarts the last to check that it stays removed.
    pub(super) async fn shrink(
        &mut self,
        cluster: &mut Cluster,
        count: usize,
    ) -> Result<String, String> {
        let mut text = Vec::new();
        let mut gone = Vec::new();
        for _ in 0..count {
            let node = self.any(cluster);
            text.push(self.remove(cluster, node).await?);
            gone.push(node);
        }
        let last = gone.last().copied().unwrap_or_default();
        cluster.node_mut(last).kill().await;
        text.push(format!("after a restart, {}", self.await_removal(cluster, last).await?));
        decommission(cluster, &gone).await?;
        Ok(text.join("; "))
    }

    async fn remove(&mut self, cluster: &mut Cluster, node: u64) -> Result<String, String> {
        let summary = self.apply_change(cluster, MemberChange::Remove(node)).await?;
        let message = self.await_removal(cluster, node).await?;
        let (listed, _) = self.await_voters(cluster, &cluster.ids()).await;
        Ok(format!("{summary}; {message}; {listed}"))
    }

    /// Adds a node, then removes the one that leads the most shards.
    async fn remove_leader(&mut self, cluster: &mut Cluster) -> Result<Injection, String> {
        let (joined, summary) = self.join_node(cluster, MemberChange::Add, true).await?;
        let leader = self.leader_or_any(cluster).await;
        let led = cluster.leads(leader).await.unwrap_or_default();
        let removed = self.remove(cluster, leader).await?;
        let proof = format!("{summary}; node {leader} led {led} shards; {removed}");
        let effective = led > 0 && !cluster.ids().contains(&leader);
        Ok(Injection::new(vec![joined, leader], proof, effective, Undo::Decommission(vec![leader])))
    }

    /// Removes a node's log. The node must refuse to start and name the remedy. After its
    /// replacement it returns with its log, and must serve nothing.
    async fn replace(&mut self, cluster: &mut Cluster) -> Result<Injection, String> {
        let node = self.any(cluster);
        let disk = &cluster.node(node).disk;
        let (log, kept) = (disk.data().join("log"), disk.mounted.join("log-kept"));
        cluster.node_mut(node).kill().await;
        let moved = |from, to| std::fs::rename(from, to).map_err(|e| e.to_string());
        moved(&log, &kept)?;
        cluster.start(node)?;
        let (message, out) = super::corruption::watch(cluster, node).await;
        cluster.node_mut(node).kill().await;
        if log.exists() {
            std::fs::remove_dir_all(&log).map_err(|e| e.to_string())?;
        }
        moved(&kept, &log)?;
        let helps = message.contains("node replace");
        let replaced = self.replace_node(cluster, node).await?;
        let back = self.await_removal(cluster, node).await?;
        let message: String = message.chars().take(500).collect();
        let proof =
            format!("without its log node {node} reports: {message}; {}; {back}", replaced.proof);
        let effective = helps && replaced.effective;
        let began = Instant::now();
        Ok(Injection { proof, effective, stayed_out: Some(out), began, ..replaced })
    }

    /// Replaces a node that takes no part by a fresh one.
    pub(super) async fn replace_node(
        &mut self,
        cluster: &mut Cluster,
        node: u64,
    ) -> Result<Injection, String> {
        let rest = without(&cluster.ids(), node);
        cluster.roster.forget(node);
        let brought = self.join_node(cluster, MemberChange::Replace(node), rest.len() > 2).await;
        let (joined, summary) = brought.inspect_err(|_| cluster.roster.add_member(node))?;
        let (listed, agreed) = self.await_voters(cluster, &cluster.ids()).await;
        let proof = format!("{summary}; {listed}");
        Ok(Injection::new(vec![node, joined], proof, agreed, Undo::Decommission(vec![node])))
    }

    /// Hands every shard's leadership to another voter.
    async fn hand_over(&mut self, cluster: &mut Cluster) -> Result<Injection, String> {
        let (mut text, mut moved) = (Vec::new(), 0);
        let mut nodes = Vec::new();
        for shard in 0..cluster.plan.shards {
            let Some(from) = cluster.leader_of(shard).await else { continue };
            let others = without(&cluster.ids(), from);
            let to = *self.rng.pick(&others).expect("a cluster has several nodes");
            let message = operator::hand_over(&mut cluster.http, to, shard, to).await;
            let began = Instant::now();
            let mut now = cluster.leader_of(shard).await;
            while message == "done" && now != Some(to) && began.elapsed() < STALE_CLIENT_PERIOD {
                tokio::time::sleep(POLL_INTERVAL).await;
                now = cluster.leader_of(shard).await;
            }
            moved += u64::from(now == Some(to));
            let now = now.map_or_else(|| "nobody".to_owned(), |node| format!("node {node}"));
            text.push(format!("shard {shard} from node {from} to {to}: {message}, {now} leads"));
            nodes.push(to);
        }
        nodes.sort_unstable();
        nodes.dedup();
        Ok(Injection::new(nodes, text.join("; "), moved > 0, Undo::Nothing))
    }
}

/// Deletes the processes, disks and namespaces of removed nodes.
pub(super) async fn decommission(cluster: &mut Cluster, nodes: &[u64]) -> Result<String, String> {
    for node in nodes {
        cluster.decommission(*node).await?;
    }
    Ok(format!("decommissioned node {}", list(nodes)))
}
