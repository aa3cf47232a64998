//! Tests leadership changes, quorum loss and forwarding with three nodes on the loopback.

// A test expects one answer and panics on any other.
#![allow(clippy::wildcard_enum_match_arm)]

use std::sync::Arc;
use std::time::Duration;

use holdfast_ledger::shop::draw::DrawRules;
use holdfast_ledger::{
    Answer, Command, Confirm, Found, HoldId, KeyScope, PauseReason, Place, Query, Receipt, Refusal,
    ShardId, UnixMs,
};

use super::entrance::Service;
use super::peers::ForwardConversation;
use crate::kit;
use crate::raft::fixtures::{
    PATIENCE as LONG, Three, apply_on, define, eventually, item, run, until, uuid, within,
};
use crate::routing::{MemberSpec, uuid_hex};
use crate::runtime;
use crate::runtime::suspend::tests::suspend_for_an_hour;
use crate::shard::leadership::HandoverCause;
use crate::shard::{
    Addressed, Consistency, Hop, Outcome, Reply, Request, ShardHandle, ShardLimits, Statement,
    open_shard,
};
use crate::transfer::{NoTransfers, TransferLimits};

/// Three nodes with one shard and one item.
struct Cluster {
    three: Three,
    shards: Vec<ShardHandle>,
    services: Vec<Arc<Service>>,
}

impl Cluster {
    async fn open(total: u64) -> Cluster {
        let three = Three::start().await;
        let members: Vec<MemberSpec> = three
            .directory
            .members()
            .into_iter()
            .map(|(node, member)| MemberSpec {
                node,
                log_uuid: uuid_hex(&uuid(node)),
                peer_addr: member.peer_addr,
                ..MemberSpec::default()
            })
            .collect();
        let (mut shards, mut services) = (Vec::new(), Vec::new());
        for (seat, forward) in three.seats.iter().zip(&three.forwards) {
            let shard = open_shard(
                seat.group.clone(),
                ShardLimits::for_tests(),
                Arc::new(|| None),
                Default::default(),
            );
            let network = seat.network.clone();
            let handles = std::slice::from_ref(&shard);
            let policy = Arc::new(NoTransfers);
            let service = Service::open(
                seat.node,
                handles,
                members.clone(),
                network,
                TransferLimits::for_tests(),
                policy,
            );
            let answering = Arc::downgrade(&service);
            *forward.lock() = Some(Box::new(move || {
                let service = answering.upgrade().expect("the node is up");
                Box::new(ForwardConversation::new(service))
            }));
            shards.push(shard);
            services.push(service);
        }
        let cluster = Cluster { three, shards, services };
        let leader = cluster.leader().await;
        apply_on(&cluster.three.seats[leader].group, &define(item(1), total)).await;
        cluster.three.agreed().await;
        cluster
    }

    /// Waits until a node may answer as leader, and returns its index.
    async fn leader(&self) -> usize {
        let place = || {
            self.shards.iter().position(|shard| {
                let applied = shard.replica().read().applied;
                shard.fence.may_answer(applied).is_ok()
            })
        };
        eventually("a leader that grants", async || place()).await
    }

    /// Hands the leadership over, and returns the new leader once the old one follows it.
    async fn hand_over(&self, old: usize) -> usize {
        let (shard, seats) = (&self.shards[old], &self.three.seats);
        let own = seats[old].node;
        until("a successor", || seats.iter().any(|to| shard.could_lead(own, to.node))).await;
        let applied = shard.replica().read().applied;
        shard.hand_over(own, None).await.expect("somebody has caught up");
        assert_eq!(shard.fence.may_answer(applied), Err(PauseReason::Moving));
        let new = self.leader().await;
        assert_ne!(new, old);
        until("news of the leader", || {
            shard.group.leader() == Some(seats[new].node) && !shard.fence.leader_is_silent()
        })
        .await;
        new
    }

    /// Stops the followers. The leader's quorum stays fresh until the test moves the clock.
    async fn isolate(&mut self, leader: usize) {
        let last = self.three.seats.split_off(leader + 1);
        for seat in self.three.seats.drain(..leader).chain(last) {
            seat.stop().await;
        }
    }

    /// Places on an isolated leader with a short deadline. Repeats a call that a stall has made
    /// late before the gate took it.
    async fn place_briefly(&self, leader: usize, key: &str) -> Outcome {
        let time = Duration::from_millis(150);
        for _ in 0..100 {
            let answer = self.serve(leader, place(key), time);
            let outcome = within(time + Duration::from_millis(400), answer).await.outcome;
            if outcome != Outcome::Late {
                return outcome;
            }
        }
        Outcome::Late
    }

    async fn serve(&self, at: usize, statement: Statement, time: Duration) -> Reply {
        self.serve_with(at, statement, time, Consistency::Leader).await
    }

    async fn serve_with(
        &self,
        at: usize,
        statement: Statement,
        time: Duration,
        consistency: Consistency,
    ) -> Reply {
        let deadline = runtime::now() + time;
        let request = Request { statement, deadline, consistency, hop: Hop::Forward };
        let answer = Arc::clone(&self.services[at]).serve(request);
        runtime::timeout(time + LONG, answer).await.expect("an answer by its deadline")
    }
}

fn place(key: &str) -> Statement {
    Statement::from(Command::Place(kit::place(item(1), None, key, 1)))
}

fn availability() -> Statement {
    Statement::query(Query::Availability(item(1)), None)
}

fn held(reply: Reply) -> HoldId {
    match reply.outcome {
        Outcome::Answered(Answer::Placed(placed)) => placed.id,
        Outcome::Answered(Answer::Hold { hold, .. }) => hold.id,
        other => panic!("no hold: {other:?}"),
    }
}

fn available(reply: Reply) -> u64 {
    match reply.outcome {
        Outcome::Found(Found::Availability(stock)) => stock.buckets[0].available,
        other => panic!("no stock: {other:?}"),
    }
}

#[test]
fn a_request_goes_to_the_leader_in_one_hop_and_a_read_index_shows_its_effect() {
    run(async {
        let cluster = Cluster::open(5).await;
        let leader = cluster.leader().await;
        let other = (leader + 1) % 3;
        let hold = held(cluster.serve(other, place("k"), LONG).await);
        assert_eq!(cluster.shards[other].meter.traffic().forwarded, 1);
        assert_eq!(held(cluster.serve(leader, place("k"), LONG).await), hold);
        for at in 0..3 {
            let linearizable = Consistency::Linearizable;
            let read = cluster.serve_with(at, availability(), LONG, linearizable).await;
            assert_eq!(available(read), 4, "asked at {at}");
        }
    });
}

#[test]
fn short_deadline_in_a_healthy_shard_is_late_and_no_lost_quorum() {
    run(async {
        let cluster = Cluster::open(5).await;
        // The leader's read index, then a follower's forward. Either may also win its race.
        for offset in [0, 1] {
            let until = runtime::now() + LONG;
            loop {
                let at = (cluster.leader().await + offset) % 3;
                let deadline = runtime::now() - Duration::from_millis(5);
                let (statement, consistency) = (availability(), Consistency::Linearizable);
                let request = Request { statement, deadline, consistency, hop: Hop::Forward };
                let reply = Arc::clone(&cluster.services[at]).serve(request).await;
                if reply.outcome == Outcome::Late {
                    break;
                }
                assert!(runtime::now() < until, "{reply:?}");
                cluster.serve_with(at, availability(), LONG, consistency).await;
            }
        }
    });
}

#[test]
fn a_former_leader_answers_nothing_and_forwards_its_requests() {
    run(async {
        let cluster = Cluster::open(1).await;
        let old = cluster.leader().await;
        let hold = held(cluster.serve(old, place("k"), LONG).await);
        let new = cluster.hand_over(old).await;
        // The old leader forwards, so the receipt and the refusal come from the new one.
        assert_eq!(held(cluster.serve(old, place("k"), LONG).await), hold);
        let refused = cluster.serve(old, place("other"), LONG).await;
        let commit = refused.commit.clone().expect("it rests on a shard's state");
        assert_eq!(commit.leader.node, cluster.three.seats[new].node);
        let sold_out =
            matches!(refused.outcome, Outcome::Answered(Answer::Refused(Refusal::SoldOut { .. })));
        assert!(sold_out, "{refused:?}");
    });
}

#[test]
fn many_requests_during_a_handover_go_to_the_next_leader() {
    run(async {
        let cluster = Cluster::open(5).await;
        let old = cluster.leader().await;
        let keys = ["a", "b", "c"];
        let requests = || {
            let deadline = runtime::now() + LONG;
            let request = |key: &&str| Request {
                statement: place(key),
                deadline,
                consistency: Consistency::Leader,
                hop: Hop::Forward,
            };
            keys.iter().map(request).collect::<Vec<_>>()
        };
        let first = Arc::clone(&cluster.services[old]).serve_all(requests()).await;
        cluster.hand_over(old).await;
        let second = Arc::clone(&cluster.services[old]).serve_all(requests()).await;
        let holds = |replies: Vec<Reply>| replies.into_iter().map(held).collect::<Vec<_>>();
        assert_eq!(holds(first), holds(second));
    });
}

/// The change may be stuck because of this very leader.
#[test]
fn leader_that_serves_badly_gives_way_during_a_change_of_members() {
    run(async {
        let cluster = Cluster::open(5).await;
        let old = cluster.leader().await;
        let (shard, seats) = (&cluster.shards[old], &cluster.three.seats);
        let (own, heir) = (seats[old].node, seats[(old + 1) % 3].node);
        let _change = eventually("the members' lock", async || shard.group.keep_members()).await;
        for can_wait in [HandoverCause::Preferred, HandoverCause::Drained] {
            assert!(shard.give_way(can_wait, &[heir]).await.is_err(), "{can_wait}");
        }
        assert!(shard.hand_over(own, None).await.is_err());
        eventually("the handover", async || {
            shard.give_way(HandoverCause::Slow, &[heir]).await.ok()
        })
        .await;
        assert_eq!(seats[cluster.leader().await].node, heir);
    });
}

#[test]
fn lost_quorum_refuses_new_calls_and_leaves_proposals_unknown() {
    run(async {
        let mut cluster = Cluster::open(5).await;
        let leader = cluster.leader().await;
        let hold = held(cluster.serve(leader, place("before"), LONG).await);
        cluster.isolate(leader).await;
        assert_eq!(cluster.place_briefly(leader, "proposed").await, Outcome::Unknown);
        suspend_for_an_hour();
        for statement in [place("before"), place("new"), availability()] {
            let reply =
                within(Duration::from_secs(5), cluster.serve(leader, statement, LONG)).await;
            assert!(matches!(reply.outcome, Outcome::Paused(_)), "{reply:?}");
        }
        let linearizable = Consistency::Linearizable;
        let short = Duration::from_millis(300);
        let read = cluster.serve_with(leader, availability(), short, linearizable).await;
        assert!(matches!(read.outcome, Outcome::Paused(_)), "{read:?}");
        // Stale reads still work.
        let stale = cluster.serve_with(leader, availability(), LONG, Consistency::Local).await;
        assert_eq!(available(stale), 4);
        let query = Query::Hold { id: hold, tenant: "t".to_owned() };
        let query = Statement::query(query, None);
        let stale = cluster.serve_with(leader, query, LONG, Consistency::Local).await;
        assert!(matches!(stale.outcome, Outcome::Found(Found::Hold(_))));
    });
}

/// After `not-owner`, a node asks the home shard for the layout. If that shard has no leader, the
/// receipt may still exist, and a 404 would mislead the caller.
#[test]
fn failed_layout_lookup_does_not_report_a_missing_receipt() {
    run(async {
        let mut cluster = Cluster::open(1).await;
        let leader = cluster.leader().await;
        let receipt = || {
            let key = "k".to_owned();
            let scope = KeyScope { name: item(1), region: None, buyer: None, key };
            let statement = Statement::query(Query::Receipt(scope), None);
            vec![(7, Addressed { shard: ShardId(0), statement, consistency: Consistency::Leader })]
        };
        let service = Arc::clone(&cluster.services[leader]);
        let reroute = async |time| {
            Box::pin(service.reroute(receipt(), runtime::now() + time, Hop::Forward)).await
        };
        let answered = reroute(LONG).await;
        assert_eq!(answered, [], "the home knows no better place: what it said stands");
        cluster.isolate(leader).await;
        suspend_for_an_hour();
        let answered = reroute(LONG).await;
        let [(7, Reply { outcome, .. })] = &answered[..] else { panic!("{answered:?}") };
        assert_eq!(*outcome, Outcome::Paused(PauseReason::Moving));
    });
}

#[test]
fn retry_of_a_key_in_flight_without_quorum_is_unknown_too() {
    run(async {
        let mut cluster = Cluster::open(1).await;
        let leader = cluster.leader().await;
        cluster.isolate(leader).await;
        assert_eq!(cluster.place_briefly(leader, "k").await, Outcome::Unknown);
        let in_flight = cluster.shards[leader].meter.traffic().in_flight;
        assert_eq!(in_flight, 1, "a deadline does not decide");
        let retry = cluster.place_briefly(leader, "k").await;
        assert_eq!(retry, Outcome::Unknown, "it joined the first");
    });
}

#[test]
fn dropping_the_service_drops_the_pending_calls() {
    run(async {
        let mut cluster = Cluster::open(1).await;
        let leader = cluster.leader().await;
        held(cluster.serve(leader, place("k"), LONG).await);
        let service = cluster.services.remove(leader);
        let home = Arc::downgrade(&service.router.pending_calls());
        assert!(
            Arc::ptr_eq(&home.upgrade().expect("open"), &service.router.pending_calls()),
            "one a thread"
        );
        drop(service);
        until("its end", || home.upgrade().is_none()).await;
    });
}

#[test]
fn thread_with_a_new_runtime_gets_new_pending_calls() {
    let alone = run(async {
        let cluster = Cluster::open(1).await;
        let service = Arc::clone(&cluster.services[0]);
        service.router.pending_calls();
        service
    });
    assert!(alone.router.calls_are_closed());
    run(async {
        let command = Statement::from(Command::Advance);
        let consistency = Consistency::Leader;
        let addressed = Addressed { shard: ShardId(0), statement: command, consistency };
        let sent = alone
            .router
            .pending_calls()
            .send(vec![addressed], runtime::now() + LONG)
            .expect("a slot");
        // The shard's runtime has ended too, so the call is rejected.
        let replies =
            runtime::timeout(LONG, sent.answers).await.expect("in time").expect("an answer");
        assert_eq!(replies[0].outcome, Outcome::Paused(PauseReason::Restoring));
    });
}

#[test]
fn leader_that_was_suspended_answers_nothing_from_memory() {
    run(async {
        let cluster = Cluster::open(1).await;
        let leader = &cluster.shards[cluster.three.led().await];
        let may_answer = || leader.fence.may_answer(leader.replica().read().applied);
        until("a fresh quorum", || may_answer().is_ok()).await;
        suspend_for_an_hour();
        assert_eq!(may_answer(), Err(PauseReason::QuorumLost));
        until("a fresh quorum again", || cluster.shards.iter().any(ShardHandle::leads)).await;
    });
}

#[test]
fn long_silence_makes_a_leader_stale_and_is_noticed_by_its_follower() {
    run(async {
        let cluster = Cluster::open(1).await;
        let at = cluster.leader().await;
        let (leader, follower) = (&cluster.shards[at].fence, &cluster.shards[(at + 1) % 3].fence);
        assert!(!leader.is_stale());
        assert!(!follower.leader_is_silent());
        suspend_for_an_hour();
        assert!(leader.is_stale());
        assert!(follower.leader_is_silent());
        assert!(!follower.is_stale(), "a follower has no quorum of its own");
        assert!(!leader.leader_is_silent(), "a leader listens to no other");
    });
}

/// A shard's copy of a spread item can have holds from before its draw. Here they bypass the gate.
#[test]
fn buyer_whom_a_draw_has_not_admitted_cannot_reacquire() {
    run(async {
        let cluster = Cluster::open(5).await;
        let leader = cluster.leader().await;
        let group = &cluster.three.seats[leader].group;
        let Command::Define(mut drawn) = define(item(2), 5) else { panic!("a definition") };
        let draw = Some(DrawRules { source: "dice".to_owned() });
        drawn.definition.settings.draw = draw;
        drawn.drops = vec![holdfast_ledger::ItemRule::OpensAt];
        for opens_at in [Some(UnixMs(1 << 45)), None] {
            drawn.definition.opens_at = opens_at;
            apply_on(group, &Command::Define(drawn.clone())).await;
        }
        let (buyer, key) = (Some("ann".to_owned()), "k".to_owned());
        let (name, ttl_ms) = (item(2), Some(1));
        let brief = Place { name, buyer, key, quantity: 1, ttl_ms, ..Place::default() };
        apply_on(group, &Command::Place(brief.clone())).await;
        apply_on(group, &Command::Advance).await;
        let receipt = Query::Receipt(brief.borrowed().key_scope().owned());
        let found = group.replica().read().ledger.run_query(&receipt);
        let Found::Receipt(Receipt::Committed(hold)) = found else { panic!("{found:?}") };
        let (hold, tenant, key) = (hold.id, hold.name.tenant, "pay".to_owned());
        let again = Confirm {
            hold,
            tenant,
            key,
            quantity: None,
            reacquire: true,
            reference: None,
            units: None,
        };
        for at in 0..3 {
            let reply = cluster.serve(at, Command::Confirm(again.clone()).into(), LONG).await;
            let Outcome::Answered(Answer::Refused(why)) = &reply.outcome else {
                panic!("{reply:?}")
            };
            assert!(matches!(why, Refusal::NotAdmitted(_)), "{why:?}");
        }
    });
}
