//! A shard that a program assembles itself: its Raft group and its service.

use std::path::Path;
use std::sync::Arc;

use holdfast::ledger::{
    Answer, Found, NodeId, PauseReason, Query, Refusal, SchemaRange, SchemaVersion, ShardId, UnixMs,
};
use holdfast::peer::{LocalIdentity, Network, PeerId, PeerLimits};
use holdfast::raft::{
    EntryBuilder, Group, Member, PeerDirectory, StartOptions, packed, start_group,
};
use holdfast::service::Service;
use holdfast::shard::{Abstaining, Outcome, Reply, ShardLimits, open_shard};
use holdfast::storage::pages::SimPages;
use holdfast::storage::{CheckpointOrigin, Checkpoints, LogOptions, NodeLog, PageWorker, SimDisk};
use holdfast::transfer::{SalesRatePolicy, TransferLimits};

use super::*;
use crate::node_parts::eventually;

const NODE: NodeId = NodeId(1);
const SHARD: ShardId = ShardId(0);
const UUID: [u8; 16] = [1; 16];
const HEARTBEAT: Duration = Duration::from_millis(50);
const SECOND: Duration = Duration::from_secs(1);

fn network() -> Network {
    let id = PeerId { node: NODE, log_uuid: UUID };
    Network::tcp(LocalIdentity { cluster_id: UUID, id }, PeerLimits::default())
}

/// Founds a group of one voter, in memory.
async fn found_group(log: &NodeLog) -> Group {
    let members = BTreeMap::from([(NODE, Member { log_uuid: UUID, ..Member::default() })]);
    let worker = PageWorker::start().expect("a thread");
    let origin = CheckpointOrigin::new(UUID, &settings(1), SHARD);
    let checkpoints = Checkpoints::open(Arc::new(SimPages::new(1)), origin, worker.clone()).await;
    let options = StartOptions {
        node: NODE,
        shard: SHARD,
        settings: settings(1),
        peers: PeerDirectory::new(members.clone()),
        heartbeat: HEARTBEAT,
        election_min: SECOND,
        election_max: 2 * SECOND,
        append_bytes_max: 1 << 20,
        cut_pages: 64,
        chunk_timeout: SECOND,
        electable: true,
        fetch_max: Duration::ZERO,
        reads: SchemaRange::up_to(SchemaVersion::NEWEST),
    };
    let checkpoints = checkpoints.expect("the databases open");
    let group = start_group(log.shard(SHARD), checkpoints, worker, network(), options).await;
    let group = group.expect("it starts");
    group.found(members).await.expect("it is founded");
    group
}

fn service_of(group: &Group) -> Arc<Service> {
    let limits = ShardLimits {
        pause_after: 60 * SECOND,
        entry_bytes_max: 64 << 10,
        entries_in_flight_max: 2,
        queue_max: 64,
        finish_lane: 16,
        queue_age_max: 60 * SECOND,
        park_max: 16,
        lease: 2 * SECOND,
        heartbeat: HEARTBEAT,
    };
    let shard = open_shard(group.clone(), limits, Arc::new(|| None), Abstaining::default());
    let limits = TransferLimits {
        wait_max: SECOND,
        waiters_max: 16,
        sold_out_age_max: SECOND,
        collect_every: SECOND,
        transit_percent_max: 50,
    };
    Service::open(NODE, &[shard], Vec::new(), network(), limits, Arc::new(SalesRatePolicy))
}

#[tokio::test]
async fn group_applies_a_proposal_and_its_service_answers_requests() {
    let options = LogOptions {
        segment_bytes: 1 << 20,
        payload_bytes_max: 128 << 10,
        ..LogOptions::default()
    };
    let log = NodeLog::create(SimDisk::new().mount(), Path::new("/log"), UUID, options);
    let log = log.expect("a log");
    let group = found_group(&log).await;
    let leader = eventually("leadership", async || group.leadership()).await.id;
    let mut entry = EntryBuilder::new(usize::MAX, SchemaVersion::FIRST);
    assert!(entry.push(&packed(Command::Define(shirt()))));
    let proposal = group.propose(entry.finish(UnixMs(1_000)), leader).await.expect("it leads");
    let applied = proposal.await.expect("it is applied");
    assert_eq!((applied.position.leader, applied.now), (leader, UnixMs(1_000)));
    let [Answer::Item { item, created: true, .. }] = &applied.answers[..] else {
        panic!("{applied:?}")
    };

    let service = service_of(&group);
    let query = Question::query(Query::Item(name("shirt")), None);
    let found = Arc::clone(&service).answer(request(query)).await;
    assert_eq!(
        (found.outcome, found.leader),
        (Outcome::Found(Found::Item(item.clone())), Some(NODE))
    );
    #[expect(deprecated, reason = "the method is released, and converts its command")]
    let placed = service.command_on(SHARD, placing("a", 1), deadline()).await;
    assert!(matches!(placed.outcome, Outcome::Answered(Answer::Placed(_))), "{placed:?}");
    assert!(placed.commit.is_some_and(|commit| commit.index > applied.position.index));
    let replies =
        service.answer_all(vec![request(placing("a", 1)), request(placing("b", 4))]).await;
    let replay = &replies[0].outcome;
    assert!(matches!(replay, Outcome::Answered(Answer::Hold { replayed: true, .. })), "{replay:?}");
    let refusal = Answer::Refused(Refusal::InsufficientStock { available: 3 });
    assert_eq!(replies[1].outcome, Outcome::Answered(refusal));
    group.shutdown().await;
    log.close().await.expect("the log closes");
}

#[test]
fn outcome_without_an_answer_converts_to_the_engines_and_back() {
    for outcome in [
        Outcome::InFlight,
        Outcome::Paused(PauseReason::Moving),
        Outcome::Overloaded,
        Outcome::Late,
        Outcome::Unknown,
        Outcome::Elsewhere { node: NODE, http: "n1:7101".to_owned() },
        Outcome::NotServing("stopped".to_owned()),
    ] {
        let reply = Reply { outcome, commit: None, leader: Some(NODE) };
        let converted = holdfast::server::shard::Reply::from(reply.clone());
        assert_eq!(format!("{converted:?}"), format!("{reply:?}"));
        assert_eq!(Reply::from(converted), reply);
    }
}
