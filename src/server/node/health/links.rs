//! Measures this node's links to the members, and fetches their reports of fitness.
//!
//! The measured call is larger than a packet, so it fails on a link that passes only heartbeats.
//! It has a connection of its own, which it would block on such a link.
//!
//! A firewall usually lets established connections live. If another link fails to dial a member
//! that answers these calls, all members are dialled anew: a successor needs new connections too.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join;
use holdfast_client::collect::CollectTree;
use holdfast_ledger::{NodeId, format::codec};

use super::clocks::QUERY_INTERVAL;
use crate::node::running::RunningNode;
use crate::peer::{Lane, Link, PeerError};
use crate::routing::address_of;
use crate::runtime::{self, Stopwatch};
use crate::shard::leadership::{Fitness, LinkSample, PeerReport};

/// The frame kind of a request for a report. The body is empty. Older nodes refuse it.
pub(crate) const FITNESS_FRAME: u16 = 37;
/// The frame kind of a call that is answered with its body. Older nodes refuse it.
pub(crate) const ECHO_FRAME: u16 = 38;

/// The body of an echo, which exceeds Ethernet's 1,500 bytes.
static ECHO: [u8; 2_000] = [0; 2_000];
/// A call is waited for in steps of this length, so that this node's own stalls do not fail it.
const PATIENCE_STEP: Duration = Duration::from_millis(100);
/// A call's deadline is this many times its patience, as a step can last much longer.
const DEADLINE_TIMES: u32 = 5;

/// Polls each member twice a second, until the node stops. A call fails after one `lease`.
pub(super) async fn watch_links(running: Weak<RunningNode>, lease: Duration) {
    // A poll in flight holds a clone of its member's entry.
    let mut echo_links: BTreeMap<NodeId, Arc<Link>> = BTreeMap::new();
    while let Some(live) = running.upgrade() {
        let members = live.service.router.others();
        let nodes: BTreeSet<NodeId> = members.iter().map(|member| member.node).collect_tree();
        echo_links.retain(|node, _| nodes.contains(node));
        live.fitness.begin_poll(&nodes);
        for node in &nodes {
            if live.network.addresses().take_failed_dial(*node)
                && live.fitness.has_just_reached(*node)
            {
                echo_links.clear();
            }
        }
        for member in &members {
            let dial = || Arc::new(live.network.link(address_of(member), None, Lane::Forward));
            let echo_link = echo_links.entry(member.node).or_insert_with(dial);
            if Arc::strong_count(echo_link) == 1
                && let Some(report_link) = live.clocks.link(member, &live.network)
            {
                let (echo_link, fitness) = (Arc::clone(echo_link), live.fitness.clone());
                runtime::spawn(poll(echo_link, report_link, fitness, lease));
            }
        }
        drop(live);
        runtime::tick(QUERY_INTERVAL).await;
    }
}

async fn poll(echo_link: Arc<Link>, report_link: Link, fitness: Fitness, patience: Duration) {
    let (round_trip, report) =
        join(round_trip(&echo_link, patience), fetch_report(&report_link, patience)).await;
    fitness.note_sample(echo_link.to().node, LinkSample { round_trip, report });
}

async fn round_trip(link: &Link, patience: Duration) -> Option<Duration> {
    let stopwatch = Stopwatch::start();
    let answer = call(link, ECHO_FRAME, Bytes::from_static(&ECHO), patience).await?;
    (answer.is_ok() || is_unsupported(link, &answer)).then(|| stopwatch.read().waited())
}

async fn fetch_report(link: &Link, patience: Duration) -> PeerReport {
    match call(link, FITNESS_FRAME, Bytes::new(), patience).await {
        Some(Ok(body)) => codec::decode(&body).map_or(PeerReport::Unsupported, PeerReport::Given),
        Some(answer) if is_unsupported(link, &answer) => PeerReport::Unsupported,
        Some(Err(_)) | None => PeerReport::Missing,
    }
}

/// Returns whether the member has refused the frame, and not the whole connection.
fn is_unsupported(link: &Link, answer: &Result<Bytes, PeerError>) -> bool {
    matches!(answer, Err(PeerError::Refused(_))) && !link.is_down()
}

/// Returns `None` if no answer comes while this node runs for `patience`.
async fn call(
    link: &Link,
    kind: u16,
    body: Bytes,
    patience: Duration,
) -> Option<Result<Bytes, PeerError>> {
    let mut answer = link.send(kind, body, runtime::now() + patience * DEADLINE_TIMES);
    for _ in 0..patience.as_millis().div_ceil(PATIENCE_STEP.as_millis()) {
        let step_end = runtime::next_tick(runtime::now(), PATIENCE_STEP);
        if let Ok(answer) = runtime::timeout_at(step_end, &mut answer).await {
            return Some(answer);
        }
    }
    None
}
