//! Gray faults of nodes that return: after a change of members, at a new address, or far behind.
//!
//! A step that fails leaves nodes stopped. The recovery after every round starts them.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde_json::json;
use tokio::task::JoinSet;

use super::{Roles, write_briefly};
use crate::check::majority::CATCH_UP_MS_MAX;
use crate::client::{HttpClient, Request, Timeouts};
use crate::cluster::{CHECKPOINT_MS, Cluster, NODE_TIMEOUT, POLL_INTERVAL};
use crate::history::{Action, Value, millis};
use crate::nemesis::members::{list, without};
use crate::nemesis::{Injection, Nemesis, Undo, long, process};
use crate::operator::MemberChange;
use crate::tool;

/// The writers and the writes of each that a stopped voter misses: 1.6 MB, which is more than the
/// largest append.
const WRITERS: u64 = 8;
const WRITES: u64 = 50;
/// An interval between checkpoints that outlasts the fault, in ms.
const RARE_CHECKPOINT_MS: u64 = 600_000;
/// The slow link. Its queue is short, so that the suite's own polls still pass.
const THROTTLE: &str = "tbf rate 2mbit burst 16kb latency 200ms";
/// How long the suite waits for the slow voter: clearly longer than its limit.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(CATCH_UP_MS_MAX * 3 / 2);
/// How often a node is told of the new address before the suite gives up.
const ANNOUNCEMENTS_MAX: u32 = 3;

impl Nemesis {
    /// Stops a minority, replaces another node, kills the rest of the old members, and starts the
    /// minority. Its only majority includes the new node, of which it has never heard.
    pub(super) async fn sleep_through_change(
        &mut self,
        cluster: &mut Cluster,
        roles: &Roles,
    ) -> Result<Injection, String> {
        let (sleepers, awake) = roles.followers.split_at(roles.spare);
        let replaced = awake[0];
        for node in sleepers {
            cluster.node_mut(*node).stop().await?;
        }
        let (joined, summary) =
            self.join_node(cluster, MemberChange::Replace(replaced), false).await?;
        self.await_removal(cluster, replaced).await?;
        cluster.decommission(replaced).await?;
        cluster.wait_until_ready(joined).await?;
        let victims = [&[roles.leader], &awake[1..roles.spare]].concat();
        let killed = process::kill(cluster, victims).await?;
        start_and_await(cluster, sleepers).await?;
        let proof = format!(
            "node {} slept while node {joined} replaced node {replaced} ({summary}); {}",
            list(sleepers),
            killed.proof
        );
        let nodes = [&killed.nodes, sleepers].concat();
        Ok(Injection::new(nodes, proof, killed.effective, killed.undo))
    }

    /// Waits until a voter has applied all that the others have applied by now, and records that.
    pub(in crate::nemesis) async fn await_catch_up(
        &mut self,
        cluster: &mut Cluster,
        voter: u64,
    ) -> String {
        let (began, mut wanted) = (Instant::now(), BTreeMap::new());
        for node in cluster.ids() {
            for (shard, index) in cluster.applied(node).await {
                wanted.entry(shard).and_modify(|it| *it = index.max(*it)).or_insert(index);
            }
        }
        let mut is_level = false;
        while !is_level && began.elapsed() < CATCH_UP_TIMEOUT {
            tokio::time::sleep(10 * POLL_INTERVAL).await;
            let own = cluster.applied(voter).await;
            is_level = !own.is_empty()
                && wanted.iter().all(|(shard, index)| own.get(shard) >= Some(index));
        }
        let ms = millis(began.elapsed());
        let value =
            Value { span_ms: Some(ms), recovery_ms: is_level.then_some(ms), ..Value::default() };
        self.record_info(Action::CaughtUp, Some(voter), value);
        let verb = if is_level { "had" } else { "had not" };
        format!("node {voter} {verb} caught up after {ms} ms")
    }
}

/// Kills a minority, and restarts a further follower at another peer address. The fault begins with
/// the operator's step, which tells every running node of that address.
pub(super) async fn return_at_new_address(
    cluster: &mut Cluster,
    roles: &Roles,
) -> Result<Injection, String> {
    let (mover, victims) = (roles.followers[0], &roles.followers[1..=roles.spare]);
    cluster.node_mut(mover).stop().await?;
    // With a shorter log, the mover cannot lead through its outgoing connections.
    write_briefly(cluster, roles.leader, u128::from(cluster.node(mover).pid().unwrap_or(0))).await;
    let killed = process::kill(cluster, victims.to_vec()).await?;
    let old = cluster.node(mover).peer;
    let new = cluster.node_mut(mover).move_peer_port()?;
    start_and_await(cluster, &[mover]).await?;
    let listens = |address| async move { tokio::net::TcpStream::connect(address).await.is_ok() };
    let has_moved = listens(new).await && !listens(old).await;
    let advertised = cluster.node(mover).advertised();
    let (began, mut answers) = (Instant::now(), Vec::new());
    for node in cluster.ids().into_iter().filter(|node| !victims.contains(node)) {
        answers.push(announce(&mut cluster.http, node, mover, &advertised).await);
    }
    let verb = if has_moved { "listens" } else { "does not listen" };
    let proof = format!(
        "{}; node {mover} {verb} at {new} instead of {old}; the operator's step got {}",
        killed.proof,
        list(&answers)
    );
    let (nodes, effective) = ([victims, &[mover]].concat(), killed.effective && has_moved);
    Ok(Injection { began, ..Injection::new(nodes, proof, effective, killed.undo) })
}

/// Sends the request of `holdfast node moved` to one node. Returns its status or its failure.
async fn announce(http: &mut HttpClient, via: u64, mover: u64, address: &str) -> String {
    let body = Some(json!({"peer_addr": address, "old_process_is_gone": true}));
    let path = format!("/admin/v1/nodes/{mover}/address");
    let request = Request { method: "POST", path, body, ..Request::default() };
    let mut outcome = String::new();
    for _ in 0..ANNOUNCEMENTS_MAX {
        match http.send(via, &request, Timeouts::of_ms(1_000)).await {
            Ok(answer) if answer.status < 500 => return answer.status.to_string(),
            Ok(answer) => outcome = answer.status.to_string(),
            Err(lost) => lost.why().clone_into(&mut outcome),
        }
        tokio::time::sleep(5 * POLL_INTERVAL).await;
    }
    outcome
}

/// Stops a follower, lengthens one shard's log, and starts the follower behind a slow link.
pub(super) async fn return_over_slow_link(
    cluster: &mut Cluster,
    roles: &Roles,
) -> Result<Injection, String> {
    let voter = roles.followers[0];
    let others = without(&cluster.ids(), voter);
    // Otherwise they soon purge their logs, and a small checkpoint replaces the large appends.
    others.iter().try_for_each(|node| cluster.node(*node).configure(RARE_CHECKPOINT_MS))?;
    let restarted = process::rolling_restart(cluster, others.clone()).await;
    others.iter().try_for_each(|node| cluster.node(*node).configure(CHECKPOINT_MS))?;
    restarted?;
    cluster.node_mut(voter).stop().await?;
    let until = tokio::time::Instant::now() + NODE_TIMEOUT;
    let writer = |_| {
        let (http, tenant) = (HttpClient::new(&cluster.roster), cluster.roster.tenants.of_shard(0));
        long::write(http, roles.leader, tenant, 0, WRITES, until)
    };
    let written: u64 = JoinSet::from_iter((0..WRITERS).map(writer)).join_all().await.iter().sum();
    qdisc("add", voter, THROTTLE).await?;
    let started = start_and_await(cluster, &[voter]).await;
    let proof = match &started {
        Ok(()) => format!("node {voter} missed {written} writes of 4 KB, and receives 2 Mbit/s"),
        Err(why) => why.clone(),
    };
    let effective = started.is_ok() && written == WRITERS * WRITES;
    let undo = Undo::Several(vec![Undo::Throttle(voter), Undo::Restart(others)]);
    Ok(Injection::new(vec![voter], proof, effective, undo))
}

/// Returns a node's link to full speed, and reports the kernel's counters.
pub(in crate::nemesis) async fn unthrottle(node: u64) -> Result<String, String> {
    let counters = qdisc("show", node, "").await?;
    qdisc("del", node, "").await?;
    let sent = counters.lines().map(str::trim).find(|line| line.starts_with("Sent"));
    Ok(format!("the slow link: {}", sent.unwrap_or("no counters")))
}

/// Runs `tc qdisc` on the bridge's port that leads to a node.
async fn qdisc(verb: &str, node: u64, discipline: &str) -> Result<String, String> {
    let line = format!("-s qdisc {verb} dev v{node} root {discipline}");
    tool::run("tc", &Vec::from_iter(line.split_whitespace())).await
}

pub(super) async fn start_and_await(cluster: &mut Cluster, nodes: &[u64]) -> Result<(), String> {
    process::start(cluster, nodes)?;
    for node in nodes {
        cluster.wait_until(*node, "it answers", |view| view.is_some()).await?;
    }
    Ok(())
}
