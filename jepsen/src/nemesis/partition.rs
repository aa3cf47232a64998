//! Partitions and packet loss.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use super::{Fault, Injection, Nemesis, Undo};
use crate::cluster::Cluster;
use crate::net::{Link, Net, address};

/// The shortest and longest time that a flapping link stays up or down.
const FLAP_MS: (u64, u64) = (80, 350);

/// Returns all links between two groups, in both directions.
pub(super) fn between(left: &[u64], right: &[u64]) -> BTreeSet<Link> {
    let both = |a: &u64, b: &u64| [(*a, *b), (*b, *a)];
    left.iter().flat_map(|a| right.iter().flat_map(move |b| both(a, b))).collect()
}

impl Nemesis {
    pub(super) async fn partition(
        &mut self,
        cluster: &mut Cluster,
        fault: Fault,
        id: u64,
    ) -> Result<Injection, String> {
        let leader = cluster.leader().await;
        let ids = cluster.ids();
        let net = cluster.net.as_ref().ok_or("there is no network to cut")?;
        if fault == Fault::Loss {
            return self.loss(net).await;
        }
        let (nodes, links) = self.links(fault, leader, &ids)?;
        if fault == Fault::Flapping {
            return self.flap(net, id, nodes, links).await;
        }
        self.cut(net, id, nodes, links).await
    }

    /// Cuts these links beside those of other faults.
    pub(super) async fn cut(
        &mut self,
        net: &Net,
        id: u64,
        nodes: Vec<u64>,
        links: BTreeSet<Link>,
    ) -> Result<Injection, String> {
        self.cuts.insert(id, links.clone());
        net.cut(&self.all_cuts()).await?;
        let began = Instant::now();
        let (proof, effective) = prove(net, &links).await;
        Ok(Injection { began, ..Injection::new(nodes, proof, effective, Undo::Cuts) })
    }

    pub(super) fn all_cuts(&self) -> BTreeSet<Link> {
        self.cuts.values().flatten().copied().collect()
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "the caller chose by the family")]
    /// Returns the nodes that a partition targets and the links that it cuts.
    fn links(
        &mut self,
        fault: Fault,
        leader: Option<u64>,
        ids: &[u64],
    ) -> Result<(Vec<u64>, BTreeSet<Link>), String> {
        let mut order = ids.to_vec();
        self.rng.shuffle(&mut order);
        let leader = leader.unwrap_or(order[0]);
        let others: Vec<u64> = order.iter().copied().filter(|id| *id != leader).collect();
        let minority = (ids.len() - 1) / 2;
        Ok(match fault {
            Fault::PartFollower => {
                let alone = others[0];
                let rest: Vec<u64> = ids.iter().copied().filter(|id| *id != alone).collect();
                (vec![alone], between(&[alone], &rest))
            }
            Fault::PartLeader | Fault::PartLong | Fault::Flapping => {
                let (with, against) = others.split_at(minority - 1);
                let few = [&[leader], with].concat();
                let links = between(&few, against);
                (few, links)
            }
            Fault::Split => {
                (order[..minority].to_vec(), between(&order[..minority], &order[minority..]))
            }
            Fault::OneWayOut => {
                (vec![leader], others.iter().map(|other| (leader, *other)).collect())
            }
            Fault::OneWayIn => {
                (vec![leader], others.iter().map(|other| (*other, leader)).collect())
            }
            Fault::Bridge => {
                let (middle, rest) = (order[0], &order[1..]);
                let half = rest.len() / 2;
                (vec![middle], between(&rest[..half], &rest[half..]))
            }
            Fault::Ring => {
                let count = order.len();
                let apart = |a: usize, b: usize| {
                    let far = a.abs_diff(b);
                    far > 1 && far < count - 1
                };
                let mut links = BTreeSet::new();
                for a in 0..count {
                    for b in (0..count).filter(|b| apart(a, *b)) {
                        links.insert((order[a], order[b]));
                    }
                }
                (ids.to_vec(), links)
            }
            other => return Err(format!("{} is not a partition", other.name())),
        })
    }

    async fn flap(
        &mut self,
        net: &Net,
        id: u64,
        nodes: Vec<u64>,
        links: BTreeSet<Link>,
    ) -> Result<Injection, String> {
        let Injection { nodes, proof, effective, .. } =
            self.cut(net, id, nodes, links.clone()).await?;
        let (net, mut rng) = (net.clone(), self.rng.clone());
        let _ = self.rng.next_u64();
        let task = tokio::spawn(async move {
            loop {
                for links in [&BTreeSet::new(), &links] {
                    let pause = rng.between(FLAP_MS.0, FLAP_MS.1);
                    tokio::time::sleep(Duration::from_millis(pause)).await;
                    let _ = net.cut(links).await;
                }
            }
        });
        Ok(Injection::new(nodes, proof, effective, Undo::Flaps(task)))
    }

    async fn loss(&mut self, net: &Net) -> Result<Injection, String> {
        let percent = self.rng.between(15, 40);
        let before = net.dropped().await.unwrap_or(0);
        net.filter(Some(&format!("numgen random mod 100 < {percent}"))).await?;
        // Heartbeats alone lose some packets in this time.
        tokio::time::sleep(Duration::from_millis(300)).await;
        let dropped = net.dropped().await.unwrap_or(0).saturating_sub(before);
        let proof = format!("{percent} % loss; {dropped} packets dropped in 300 ms");
        Ok(Injection::new(vec![], proof, dropped > 0, Undo::Filter))
    }

    /// Ends one fault's cuts and leaves those of others.
    pub(super) async fn repair(&mut self, cluster: &Cluster, id: u64) -> Result<String, String> {
        let links = self.cuts.remove(&id).unwrap_or_default();
        let Some(net) = cluster.net.as_ref() else { return Ok(String::new()) };
        let dropped = net.dropped().await;
        net.cut(&self.all_cuts()).await?;
        let open = links.difference(&self.all_cuts()).next().copied();
        // Another fault may affect the target, so this probe is only informative.
        let mut text = dropped.map_or_else(String::new, |n| format!("{n} packets dropped; "));
        if let Some((from, to)) = open {
            let reached = net.reaches(from, to).await;
            let can = if reached { "reaches" } else { "does not yet reach" };
            text.push_str(&format!("node {from} {can} node {to} again"));
        }
        Ok(text)
    }
}

/// Proves a cut by connection attempts that must fail.
async fn prove(net: &Net, links: &BTreeSet<Link>) -> (String, bool) {
    // One direction per pair suffices, because a connection needs both.
    let pairs: BTreeSet<Link> = links.iter().map(|(a, b)| (*a.min(b), *a.max(b))).collect();
    let mut text = Vec::new();
    let mut effective = !pairs.is_empty();
    for (a, b) in pairs.into_iter().take(2) {
        let (from, to) = if links.contains(&(a, b)) { (a, b) } else { (b, a) };
        let reached = net.reaches(from, to).await;
        effective &= !reached;
        let can = if reached { "still reaches" } else { "cannot connect to" };
        text.push(format!("node {from} {can} {} of node {to}", address(to)));
    }
    (text.join("; "), effective)
}
