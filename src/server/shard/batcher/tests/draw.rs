//! Tests the mark of a draw, which only the gate enforces.

use std::ops::Range;

use holdfast_ledger::DrawValue;
use holdfast_ledger::shop::draw::DrawRules;

use super::*;
use crate::raft::fixtures::{Three, apply, entry, eventually, limit_attempts, propose_after};
use crate::runtime::suspend::tests::suspend_for_an_hour;
use crate::service::fixtures::open_access;
use crate::shard::fence::FenceCause;

const OPENS_AT: UnixMs = UnixMs(10);
/// With this total, the first mark admits a tenth of all buyers.
const TOTAL: u64 = 1_000_000;

/// The placements of three kinds of buyer.
struct Buyers {
    admitted: Command,
    /// The next raise of the mark may admit this buyer.
    next: Command,
    far_behind: Command,
}

/// Defines an item and draws its value. No entry has opened its sale yet.
async fn draw_on(leader: &Group) -> Buyers {
    let Command::Define(mut drawn) = define(item(1), TOTAL) else { panic!("no definition") };
    drawn.definition.settings.draw = Some(DrawRules { source: "dice".to_owned() });
    drawn.definition.opens_at = Some(OPENS_AT);
    let value = DrawValue { name: item(1), value: "6".to_owned() };
    propose_after(leader, 1, &[Command::Define(drawn), Command::DrawValue(value)]).await;
    let (state, name) = (leader.replica().read(), item(1));
    let draw = state.ledger.draw_named(name.borrowed()).expect("it has a draw");
    let numbered = |numbers: Range<u64>| {
        let fits = |buyer: &String| draw.number(buyer).is_some_and(|it| numbers.contains(&it));
        let buyer = (0..10_000).map(|n| format!("b{n}")).find(fits).expect("such a buyer");
        Command::Place(kit::place(item(1), Some(&buyer), "k", 1))
    };
    let (level, ceiling) = (draw.mark().level, draw.mark().ceiling());
    Buyers {
        admitted: numbered(0..level),
        next: numbered(level..ceiling),
        far_behind: numbered(ceiling..u64::MAX),
    }
}

async fn drawn() -> (Harness, Buyers) {
    let alone = Alone::start().await;
    let buyers = draw_on(&alone.group).await;
    let harness = Harness::on(alone, limits());
    (harness, buyers)
}

fn is_not_admitted(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Answered(Answer::Refused(Refusal::NotAdmitted(_))))
}

#[test]
fn gate_admits_only_the_buyers_below_the_mark() {
    run(async {
        let (mut harness, buyers) = drawn().await;
        propose_after(&harness.alone.group, OPENS_AT.0, &[Command::Advance]).await;
        held(harness.execute(buyers.admitted).await);
        for placement in [buyers.next, buyers.far_behind] {
            let outcome = harness.execute(placement).await;
            assert!(is_not_admitted(&outcome), "{outcome:?}");
        }
    });
}

/// The applied state says `sale-not-open`, and the next entry would grant to anybody.
#[test]
fn mark_holds_between_the_opening_of_a_sale_and_its_first_entry() {
    run(async {
        let (mut harness, buyers) = drawn().await;
        until("the opening", || harness.handle.ledger_time() > Some(OPENS_AT)).await;
        let outcome = harness.execute(buyers.next).await;
        assert!(is_not_admitted(&outcome), "{outcome:?}");
    });
}

/// Only a follower that keeps up knows the mark to within one raise.
#[test]
fn paused_leader_refuses_no_buyer_from_memory() {
    run(async {
        let (mut harness, buyers) = drawn().await;
        harness.handle.admission.attach(&[Arc::clone(harness.handle.replica())]);
        propose_after(&harness.alone.group, OPENS_AT.0, &[Command::Advance]).await;
        held(harness.execute(buyers.admitted).await);
        let outcome = harness.outcome_from_memory(buyers.far_behind.clone());
        assert!(outcome.as_ref().is_some_and(is_not_admitted), "{outcome:?}");
        harness.handle.bar(FenceCause::Node, Some(PauseReason::QuorumLost));
        assert_eq!(harness.outcome_from_memory(buyers.far_behind), None);
    });
}

#[test]
fn follower_that_keeps_up_refuses_only_a_buyer_whom_the_next_raise_cannot_admit() {
    run(async {
        let three = Three::start().await;
        let leader = &three.seats[three.led().await].group;
        let buyers = draw_on(leader).await;
        propose_after(leader, OPENS_AT.0, &[Command::Advance]).await;
        three.agreed().await;
        let (follower, ..) =
            assemble(three.seats[1].group.clone(), limits(), Arc::new(|| None), Default::default());
        follower.admission.attach(&[Arc::clone(follower.replica())]);
        let outcome = |placement: &Command| {
            let reply = follower.answer_from_memory(&placement.clone().into(), Consistency::Leader);
            reply.map(|reply| reply.outcome)
        };
        // A follower takes the ledger's time only from an entry that arrives while it keeps up.
        let refusal = eventually("an early refusal", async || {
            propose_after(leader, 1, &[Command::Advance]).await;
            outcome(&buyers.far_behind)
        })
        .await;
        assert!(is_not_admitted(&refusal), "{refusal:?}");
        assert_eq!(outcome(&buyers.admitted), None);
        assert_eq!(outcome(&buyers.next), None);
        let access = open_access();
        follower.tenant_limits.attach(&access);
        for per_minute in [Some(5), None] {
            propose_after(leader, 1, &[limit_attempts("t", per_minute)]).await;
            access.follow(leader.replica().read().ledger.access());
            three.agreed().await;
            let is_left_to_leader = outcome(&buyers.far_behind).is_none();
            assert_eq!(is_left_to_leader, per_minute.is_some(), "only a leader counts attempts");
        }
        follower.replica().set_suspect(true);
        assert_eq!(outcome(&buyers.far_behind), None, "its state may be wrong");
        follower.replica().set_suspect(false);
        suspend_for_an_hour();
        assert_eq!(outcome(&buyers.far_behind), None, "it may have missed several raises");
    });
}

/// An earlier leader's entry may create the item with a draw, and the log does not check the mark.
#[test]
fn new_leader_proposes_no_placement_for_an_item_that_it_does_not_know_yet() {
    run(async {
        let mut harness = Harness::open(limits(), 1).await;
        let brief = PlaceCommand { ttl_ms: Some(1), ..place_of("brief", 1) };
        held(harness.execute(Command::Place(brief)).await);
        let replica = Arc::clone(harness.handle.replica());
        apply(&replica, &entry(0, 0));
        until("the hold's deadline", || replica.read().is_behind()).await;
        let unknown = harness.take(Command::Place(kit::place(item(2), Some("ann"), "k", 1))).await;
        assert_eq!(harness.queued(), 0);
        assert_eq!(one(unknown).await, Outcome::Paused(PauseReason::Restoring));
        let _known = harness.take(place("next", 1)).await;
        assert_eq!(harness.queued(), 1, "the log decides whether the hold has expired");
    });
}
