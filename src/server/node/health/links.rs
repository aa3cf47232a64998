//! Measures this node's links to the members, and fetches their reports of fitness.
//!
//! The measured call is larger than a packet, so it fails on a link that passes only heartbeats.
//! It has a connection of its own, which it would block on such a link.
//!
//! A firewall usually lets established connections live. If another link fails to dial a member
//! that answers these calls, all members are dialled anew: a successor needs new connections too.
//! A working connection stays until the new one has answered. If that takes long, the member's
//! calls count as failed, unless the resolver or lost packets can explain it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join3;
use holdfast_client::collect::CollectTree;
use holdfast_ledger::{NodeId, format::codec};
use parking_lot::Mutex;

use super::clocks::QUERY_INTERVAL;
use crate::node::running::RunningNode;
use crate::peer::{Lane, Link, PeerError, Pending};
use crate::routing::{MemberSpec, address_of};
use crate::runtime::{self, Stopwatch};
use crate::shard::leadership::{Fitness, LinkSample, PeerReport};

/// The frame kind of a request for a report. The body is empty.
pub(crate) const FITNESS_FRAME: u16 = 37;
/// The frame kind of a call that is answered with its body.
pub(crate) const ECHO_FRAME: u16 = 38;

/// The body of an echo, which exceeds Ethernet's 1,500 bytes.
static ECHO: [u8; 2_000] = [0; 2_000];
/// A call is waited for in steps of this length, so that this node's own stalls do not fail it.
const PATIENCE_STEP: Duration = Duration::from_millis(100);
/// A call's deadline is this many times its patience, as a step can last much longer. A late
/// answer still tells an operator the round trip.
const DEADLINE_TIMES: u32 = 5;
/// The polls that a new connection may leave unanswered. A lost packet delays a dial by a second.
const DIAL_POLLS: u32 = 2;

/// The connections that measure one member.
#[derive(Debug, Clone)]
struct EchoLinks {
    present: Link,
    /// A new connection that has not answered yet.
    replacement: Option<Link>,
    /// The polls that it has left unanswered.
    unanswered: u32,
}

impl EchoLinks {
    fn of(present: Link) -> EchoLinks {
        EchoLinks { present, replacement: None, unanswered: 0 }
    }
}

/// One poll of a member.
struct LinkPoll {
    /// The watch starts no other poll of the member while this clone exists.
    echo_links: Arc<Mutex<EchoLinks>>,
    report_link: Link,
    fitness: Fitness,
    patience: Duration,
    /// Whether the member's name resolves.
    resolves: bool,
}

/// Polls each member twice a second, until the node stops. A call fails after one `lease`.
pub(super) async fn watch_links(running: Weak<RunningNode>, lease: Duration) {
    let mut echo_links: BTreeMap<NodeId, Arc<Mutex<EchoLinks>>> = BTreeMap::new();
    while let Some(live) = running.upgrade() {
        let members = live.service.router.others();
        let nodes: BTreeSet<NodeId> = members.iter().map(|member| member.node).collect_tree();
        echo_links.retain(|node, _| nodes.contains(node));
        live.fitness.begin_poll(&nodes);
        let resolves = |member: &MemberSpec| live.network.name_fault(&member.peer_addr).is_none();
        let mut suspects_firewall = false;
        for member in &members {
            suspects_firewall |= live.network.addresses().take_failed_dial(member.node)
                && live.fitness.has_just_reached(member.node)
                && resolves(member);
        }
        for member in &members {
            let dial = || live.network.link(address_of(member), None, Lane::Forward);
            let first = || Arc::new(Mutex::new(EchoLinks::of(dial())));
            let links = echo_links.entry(member.node).or_insert_with(first);
            if suspects_firewall {
                links.lock().replacement.get_or_insert_with(dial);
            }
            if Arc::strong_count(links) == 1
                && let Some(report_link) = live.clocks.link(member, &live.network)
            {
                let poll = LinkPoll {
                    echo_links: Arc::clone(links),
                    report_link,
                    fitness: live.fitness.clone(),
                    patience: lease,
                    resolves: resolves(member),
                };
                runtime::spawn(poll.run());
            }
        }
        drop(live);
        runtime::tick(QUERY_INTERVAL).await;
    }
}

impl LinkPoll {
    async fn run(self) {
        let LinkPoll { echo_links, report_link, fitness, patience, resolves } = self;
        let EchoLinks { present, replacement, unanswered } = echo_links.lock().clone();
        let mut echo = Echo::send(&present, patience);
        let of_replacement =
            async { Echo::send(replacement.as_ref()?, patience).round_trip(patience).await };
        let (of_present, of_replacement, report) =
            join3(echo.round_trip(patience), of_replacement, fetch_report(&report_link, patience))
                .await;
        let mut round_trip = of_present;
        if let Some(replacement) = replacement {
            // A firewall leaves the old connection flawless.
            let is_flawless = of_present.is_some_and(|time| time <= patience / 2);
            if of_replacement.is_some() {
                *echo_links.lock() = EchoLinks::of(replacement);
            } else if is_flawless && resolves {
                echo_links.lock().unanswered = unanswered.saturating_add(1);
                round_trip = of_present.filter(|_| unanswered < DIAL_POLLS);
            } else {
                *echo_links.lock() = EchoLinks::of(present.clone());
            }
        }
        let node = present.to().node;
        fitness.note_sample(node, LinkSample { round_trip, report });
        drop(echo_links);
        if of_present.is_none() {
            fitness.note_late_answer(node, echo.round_trip(patience * DEADLINE_TIMES).await);
        }
    }
}

/// A measured call.
struct Echo {
    stopwatch: Stopwatch,
    /// `None` once the call has ended.
    pending: Option<Pending>,
}

impl Echo {
    fn send(link: &Link, patience: Duration) -> Echo {
        let stopwatch = Stopwatch::start();
        let pending = Some(send(link, ECHO_FRAME, Bytes::from_static(&ECHO), patience));
        Echo { stopwatch, pending }
    }

    /// Returns `None` if the call has failed, or is still unanswered after `patience`.
    async fn round_trip(&mut self, patience: Duration) -> Option<Duration> {
        let answer = wait_for(self.pending.as_mut()?, patience).await?;
        self.pending = None;
        answer.is_ok().then(|| self.stopwatch.read().waited())
    }
}

async fn fetch_report(link: &Link, patience: Duration) -> PeerReport {
    match wait_for(&mut send(link, FITNESS_FRAME, Bytes::new(), patience), patience).await {
        Some(Ok(body)) => codec::decode(&body).map_or(PeerReport::Missing, PeerReport::Given),
        Some(Err(_)) | None => PeerReport::Missing,
    }
}

fn send(link: &Link, kind: u16, body: Bytes, patience: Duration) -> Pending {
    link.send(kind, body, runtime::now() + patience * DEADLINE_TIMES)
}

/// Returns `None` if no answer comes while this node runs for `patience`.
async fn wait_for(answer: &mut Pending, patience: Duration) -> Option<Result<Bytes, PeerError>> {
    for _ in 0..patience.as_millis().div_ceil(PATIENCE_STEP.as_millis()) {
        let step_end = runtime::next_tick(runtime::now(), PATIENCE_STEP);
        if let Ok(answer) = runtime::timeout_at(step_end, &mut *answer).await {
            return Some(answer);
        }
    }
    None
}
