//! Each fault beside which a cluster once looked healthy, with what the probes and `status` say.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::json;

use crate::harness::{Fleet, LinkFault, Plan, SOON, Sluices, holdfast, pass, wait_for};

/// A fault, and the operator's view while it lasts.
struct Row {
    fault: Fault,
    /// The statuses of that node's `/readyz` and `/readyz?shards=any`, if they are steady.
    probes: Option<[u16; 2]>,
    exit_code: i32,
    /// Parts of the output of `status`, in which `#` stands for the node's id.
    findings: &'static [&'static str],
}

#[derive(Debug, Clone, Copy)]
enum Fault {
    FollowerIsFarAway,
    FollowerLosesLargePackets,
    FollowerMissesEntries,
    FollowerIsStarved,
    FollowerIsFrozen,
    NoLinkCarriesLargePackets,
}

const ROWS: [Row; 6] = [
    Row {
        fault: Fault::FollowerIsFarAway,
        probes: Some([200, 200]),
        exit_code: 4,
        findings: &["node #: its network to the other nodes is slow", "ping"],
    },
    Row {
        fault: Fault::FollowerLosesLargePackets,
        probes: Some([503, 503]),
        exit_code: 4,
        findings: &["node #: calls between it and the other nodes fail", "MTU"],
    },
    Row {
        fault: Fault::FollowerMissesEntries,
        probes: Some([503, 200]),
        exit_code: 4,
        findings: &["node # is catching up", "BEHIND", "0 more may fail"],
    },
    Row {
        fault: Fault::FollowerIsStarved,
        probes: None,
        exit_code: 4,
        findings: &["node #: its process is starved", "vmstat"],
    },
    Row {
        fault: Fault::FollowerIsFrozen,
        probes: None,
        exit_code: 4,
        findings: &["DOWN", "replace #", "0 more may fail"],
    },
    Row {
        fault: Fault::NoLinkCarriesLargePackets,
        probes: None,
        exit_code: 3,
        findings: &["shard 0: an entry of node", "does not commit", "COMMITS NOTHING"],
    },
];

#[tokio::test]
async fn probes_and_status_name_each_fault_and_recover_with_it() {
    let (fleet, sluices) = Sluices::start(Plan::new(3, 1).brisk().undisturbed()).await;
    fleet.put_units("ticket", 1_000).await;
    for row in ROWS {
        let leader = fleet.leader_of("ticket").await;
        let node = fleet.others(leader)[0];
        let stutter = row.fault.inflict(&fleet, &sluices, leader, node).await;
        wait_for(&format!("the findings of {:?}", row.fault), SOON, async || {
            row.check(&fleet, node).await
        })
        .await;
        drop(stutter);
        sluices.mend_links();
        fleet.thaw(node);
        wait_for(&format!("the end of {:?}", row.fault), SOON, async || {
            let status = holdfast(&["status", "--url", &all_urls(&fleet)]);
            if status.code == Some(0) { Ok(()) } else { Err(status.output()) }
        })
        .await;
    }
}

fn all_urls(fleet: &Fleet) -> String {
    Vec::from_iter(fleet.ids().map(|id| fleet.url(id))).join(",")
}

impl Row {
    async fn check(&self, fleet: &Fleet, node: usize) -> Result<(), String> {
        let status = holdfast(&["status", "--url", &all_urls(fleet)]);
        let words = Vec::from_iter(status.stdout.split_whitespace()).join(" ");
        let is_named = |finding: &&str| words.contains(&finding.replace('#', &node.to_string()));
        if status.code != Some(self.exit_code) || !self.findings.iter().all(is_named) {
            return Err(status.output());
        }
        assert!(!words.contains("disk hangs"), "{words}");
        for (path, wanted) in
            ["/readyz", "/readyz?shards=any"].iter().zip(self.probes.iter().flatten())
        {
            let probed = fleet.caller(node).get(path).await;
            if !probed.as_ref().is_ok_and(|answer| answer.status == *wanted) {
                return Err(format!("{path}: {probed:?}"));
            }
        }
        Ok(())
    }
}

impl Fault {
    /// Starts the fault. A starved node stays so until the result is dropped.
    async fn inflict(
        self,
        fleet: &Fleet,
        sluices: &Sluices,
        leader: usize,
        node: usize,
    ) -> Option<Stutter> {
        let large_batch = |batch: usize| {
            let place = |number: usize| {
                let key = format!("{self:?}-{batch}-{number:0>80}");
                json!({"op": "place", "item": "ticket", "key": key, "buyer": key, "quantity": 1})
            };
            Vec::from_iter((0..20).map(place))
        };
        match self {
            Fault::FollowerIsFarAway => {
                sluices.impair(node, LinkFault::Delay(Duration::from_millis(75)));
            }
            Fault::FollowerLosesLargePackets => sluices.impair(node, LinkFault::LosesLargePackets),
            Fault::FollowerMissesEntries => {
                sluices.impair(node, LinkFault::LosesLargeEntries);
                fleet.freeze(node);
                for batch in 0..20 {
                    let results = fleet.place_batch(leader, &large_batch(batch)).await;
                    assert_eq!(results[0]["status"], 201, "{results:?}");
                }
                pass(Duration::from_secs(1)).await;
                fleet.thaw(node);
            }
            Fault::FollowerIsStarved => return Some(Stutter::start(fleet, node)),
            Fault::FollowerIsFrozen => fleet.freeze(node),
            Fault::NoLinkCarriesLargePackets => {
                fleet.ids().for_each(|id| sluices.impair(id, LinkFault::LosesLargePackets));
                // Until the nodes know, the leader gives way, and its successor discards the entry.
                wait_for("every node's finding", SOON, async || {
                    let status = holdfast(&["status", "--url", &all_urls(fleet)]);
                    let count = status.stdout.matches("and the other nodes fail").count();
                    if count == 3 { Ok(()) } else { Err(status.output()) }
                })
                .await;
                let batch = json!({"operations": large_batch(0)});
                let sent = fleet.caller(leader).post("/v1/holds:batch", "-", &batch).await;
                sent.expect("an answer at the deadline");
            }
        }
        None
    }
}

/// Stops a node for 450 of every 500 ms, until it is dropped.
struct Stutter {
    has_ended: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Stutter {
    fn start(fleet: &Fleet, node: usize) -> Stutter {
        let (pid, has_ended) = (fleet.pid(node), Arc::new(AtomicBool::new(false)));
        let watched = Arc::clone(&has_ended);
        let stutter = async move {
            while !watched.load(Ordering::Relaxed) {
                for (signal, ms) in [(Signal::STOP, 450), (Signal::CONT, 50)] {
                    rustix::process::kill_process(pid, signal).expect("the node runs");
                    pass(Duration::from_millis(ms)).await;
                }
            }
        };
        // The test's own thread blocks while a command runs.
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
        let thread = std::thread::spawn(move || runtime.expect("an event loop").block_on(stutter));
        Stutter { has_ended, thread: Some(thread) }
    }
}

impl Drop for Stutter {
    fn drop(&mut self) {
        self.has_ended.store(true, Ordering::Relaxed);
        // The thread's last signal must not meet the next fault.
        self.thread.take().map(JoinHandle::join);
    }
}
