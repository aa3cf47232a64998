//! Slow networks: delay, jitter and reordering between pairs of nodes, through [`crate::delay`].

use std::process::Stdio;
use std::time::{Duration, Instant};

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

use super::members::without;
use super::{Fault, Injection, Nemesis, Undo};
use crate::client::HttpClient;
use crate::cluster::{Cluster, POLL_INTERVAL};
use crate::delay::{QUEUE, Shape};
use crate::net::{self, Link};
use crate::prober::Prober;
use crate::{operator, tool};

/// How long a delay program may take to print its next line.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a successor may take to lead.
const HANDOVER_TIMEOUT: Duration = Duration::from_millis(1_500);
/// One late heartbeat makes the leader refuse, so a handover is retried.
const HANDOVER_ATTEMPTS: u32 = 5;

/// A slowed direction between two nodes. A node sends on at most one.
#[derive(Debug)]
pub(crate) struct SlowLink {
    pub(super) pair: Link,
    program: Child,
    output: Lines<BufReader<ChildStdout>>,
}

impl Nemesis {
    #[expect(clippy::wildcard_enum_match_arm, reason = "the caller chose by the family")]
    pub(super) async fn slow_network(
        &mut self,
        cluster: &mut Cluster,
        fault: Fault,
    ) -> Result<Injection, String> {
        let leader = self.leader_or_any(cluster).await;
        let others = without(&cluster.ids(), leader);
        let peer = *self.rng.pick(&others).expect("a cluster has several nodes");
        let inbound: Vec<Link> = others.iter().map(|other| (*other, leader)).collect();
        let both = [&inbound[..], &[(leader, peer)]].concat();
        let (pairs, delay_ms, jitter_ms) = match fault {
            Fault::Delay => (both, self.rng.between(10, 80), self.rng.between(0, 60)),
            Fault::Reorder => (both, 1, self.rng.between(20, 120)),
            // Above the clients' deadline, below the peers' TCP timeout.
            Fault::DelaySpike => (vec![(leader, peer)], self.rng.between(950, 1_200), 0),
            // A leader hands over only to a node that has answered within two heartbeats.
            Fault::SlowHandOver => (inbound, self.rng.between(25, 40), 0),
            other => return Err(format!("{} is not a slow network", other.name())),
        };
        let shape = Shape { delay_ms, jitter_ms, reorder: fault == Fault::Reorder };
        delay(leader, pairs, shape).await
    }

    /// Hands over each shard that `old` leads, writes at the successor and reads at `old` at once.
    ///
    /// The slow `links` to `old` stall as soon as the successor campaigns, so `old` has not heard
    /// of the election and still has a lease. Returns the number of handovers.
    pub(super) async fn race_handovers(
        &mut self,
        cluster: &mut Cluster,
        prober: &mut Prober,
        old: u64,
        links: &mut [SlowLink],
    ) -> u64 {
        let mut http = HttpClient::new(&cluster.roster);
        let mut handovers = 0;
        for shard in 0..cluster.plan.shards {
            if cluster.leader_of(shard).await != Some(old) {
                continue;
            }
            let new = *self.rng.pick(&without(&cluster.ids(), old)).expect("several nodes");
            let Some((old_term, _)) = term_and_lead(cluster, new, shard).await else { continue };
            let request = async {
                for _ in 0..HANDOVER_ATTEMPTS {
                    if operator::hand_over(&mut http, old, shard, new).await == "done" {
                        break;
                    }
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
            };
            let probe = async {
                let (began, mut stalled) = (Instant::now(), false);
                while began.elapsed() < HANDOVER_TIMEOUT {
                    let (term, leads) =
                        term_and_lead(cluster, new, shard).await.unwrap_or_default();
                    if term > old_term && !std::mem::replace(&mut stalled, true) {
                        stall(links).await;
                    }
                    if leads {
                        prober.write_then_read(shard, new, old).await;
                        return 1;
                    }
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
                0
            };
            handovers += tokio::join!(request, probe).1;
        }
        handovers
    }
}

/// Slows these links of the leader, and waits until each has delayed a packet.
pub(super) async fn delay(
    leader: u64,
    pairs: Vec<Link>,
    shape: Shape,
) -> Result<Injection, String> {
    let Shape { delay_ms, jitter_ms, .. } = shape;
    let mut links = Vec::new();
    for pair in pairs {
        match SlowLink::open(pair, shape).await {
            Ok(link) => links.push(link),
            Err(why) => return restore(links).await.and(Err(why)),
        }
    }
    let began = Instant::now();
    let mut proven = Vec::new();
    for link in &mut links {
        if link.next_line().await.is_some() {
            proven.push(link.name());
        }
    }
    let longest = delay_ms + jitter_ms;
    let range = if jitter_ms == 0 { String::new() } else { format!("{delay_ms} to ") };
    let proof = if proven.is_empty() {
        "no packet was affected".to_owned()
    } else {
        format!("packets waited {range}{longest} ms: {}", proven.join(", "))
    };
    let injection = Injection::new(vec![leader], proof, !proven.is_empty(), Undo::Slow(links));
    Ok(Injection { began, ..injection })
}

/// Returns a node's term for a shard, and whether it serves as that shard's leader.
async fn term_and_lead(cluster: &mut Cluster, node: u64, shard: u64) -> Option<(u64, bool)> {
    let view = cluster.view(node).await?;
    let replica = view["shards"].as_array()?.iter().find(|replica| replica["shard"] == shard)?;
    Some((replica["term"].as_u64()?, replica["role"] == "leader" && replica["paused"].is_null()))
}

async fn stall(links: &mut [SlowLink]) {
    for input in links.iter_mut().filter_map(|link| link.program.stdin.as_mut()) {
        // A program that has exited shows up when its link is restored.
        let _ = input.write_all(b"\n").await;
    }
}

/// Returns the links to full speed and reports their totals.
pub(super) async fn restore(links: Vec<SlowLink>) -> Result<String, String> {
    let mut reports = Vec::new();
    for mut link in links {
        link.rule("--delete").await?;
        drop(link.program.stdin.take());
        let mut totals = "no totals".to_owned();
        while let Some(line) = link.next_line().await {
            totals = line;
        }
        let _ = link.program.kill().await;
        reports.push(format!("{}: {totals}", link.name()));
    }
    Ok(reports.join("; "))
}

impl SlowLink {
    async fn open(pair: Link, shape: Shape) -> Result<SlowLink, String> {
        let mut program = Command::new("nsenter")
            .arg(net::enter(pair.0))
            .arg(std::env::current_exe().map_err(|e| e.to_string())?)
            .args(["delay", &shape.delay_ms.to_string(), &shape.jitter_ms.to_string()])
            .args(shape.reorder.then_some("--reorder"))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .map_err(|e| format!("nsenter: {e}"))?;
        let output = BufReader::new(program.stdout.take().expect("it was piped")).lines();
        let mut link = SlowLink { pair, program, output };
        link.next_line().await.ok_or("the delay program did not start; it needs NFQUEUE")?;
        link.rule("--append").await?;
        Ok(link)
    }

    /// Appends or deletes the rule that queues this link's packets.
    async fn rule(&self, action: &str) -> Result<(), String> {
        let (namespace, target) = (net::enter(self.pair.0), net::address(self.pair.1));
        let rule = format!("OUTPUT -d {target} -j NFQUEUE --queue-num {QUEUE} --queue-bypass");
        let mut arguments = vec![namespace.as_str(), "iptables", "--wait", action];
        arguments.extend(rule.split(' '));
        tool::run("nsenter", &arguments).await.map(drop)
    }

    async fn next_line(&mut self) -> Option<String> {
        tokio::time::timeout(REPORT_TIMEOUT, self.output.next_line()).await.ok()?.ok()?
    }

    fn name(&self) -> String {
        format!("node {} to {}", self.pair.0, self.pair.1)
    }
}
