//! The escrow protocol, checked exhaustively on small models that drive the real ledger.
//!
//! A model has two or three buckets on separate shards and a few units. Leaders lose all state
//! outside the ledger, and the network delays, reorders and duplicates any message. The search
//! visits every reachable state, up to a limit, and checks: conservation with stock in transit
//! counted once, no oversell, floors, an audit without a consistent cut, no false sold-out for an
//! item or region, and no holds on a deleted item. From every state, redelivery alone must reach S
//! = A = R (sent, acknowledged, received). Each trap, a deliberately wrong rule, must be found.
//!
//! `ESCROW_MODEL_STATES=2000000 make escrow` raises the limit. The tests print the number of
//! visited states.

mod client;
mod gate;
#[path = "../../../../tests/kit/ledger/mod.rs"]
mod kit;
mod lands;
mod relayout;
mod scenes;
mod search;
mod shelf;
mod tail;
mod trade;
mod traps;

use std::time::Instant;

use client::Client;
use gate::Gate;
use relayout::Relayout;
use search::{Machine, Report, explore};
use tail::Tail;
use trade::{Scene, Trade};
use traps::Trap;

/// The default limit on states per scenario.
const STATES: usize = 120_000;

fn limit() -> usize {
    let requested = std::env::var("ESCROW_MODEL_STATES");
    requested.map_or(STATES, |text| text.parse().expect("a number of states"))
}

fn run<M: Machine>(called: &str, machine: &mut M, limit: usize) -> Report {
    let begun = Instant::now();
    let report = explore(machine, limit);
    let all = if report.whole && report.fault.is_none() { ", all of them" } else { "" };
    let (states, moves, depth) = (report.states, report.moves, report.depth);
    println!("{called}: {states} states{all}, {moves} moves, depth {depth}, {:?}", begun.elapsed());
    report
}

/// Asserts that a model with the correct rules has no fault. Returns its number of states.
fn is_right<M: Machine>(called: &str, mut machine: M) -> usize {
    let report = run(called, &mut machine, limit());
    assert!(report.fault.is_none(), "{called}: {:#?}", report.fault);
    report.states
}

/// Asserts that a model has a fault with the trap, and none within the same bound without it.
fn finds<M: Machine>(trap: Trap, machine: impl Fn(Option<Trap>) -> M) {
    let called = format!("{trap:?}");
    let report = run(&called, &mut machine(Some(trap)), limit());
    let Some((why, path)) = report.fault else { panic!("{trap:?} is not found") };
    println!("    found after {} moves: {why}", path.len());
    let right = explore(&mut machine(None), report.states.max(1_000) * 2);
    assert!(right.fault.is_none(), "found without {trap:?} too: {:#?}", right.fault);
}

#[test]
fn buckets_that_trade_keep_every_law_in_every_state() {
    let mut states = 0;
    for scene in scenes::right() {
        let called = scene.called;
        let mut trade = Trade::new(scene);
        let report = run(called, &mut trade, limit());
        let (ledgers, commands) = trade.shelf.counts();
        println!("    {ledgers} ledgers, {commands} different commands to them");
        assert!(report.fault.is_none(), "{called}: {:#?}", report.fault);
        states += report.states;
    }
    println!("{states} states in all");
}

#[test]
fn regions_that_open_close_and_change_their_floors_keep_every_law_in_every_state() {
    let mut states = 0;
    for scene in lands::right() {
        states += is_right(scene.called, Relayout::new(scene));
    }
    println!("{states} states in all");
}

#[test]
fn gate_refuses_only_what_was_gone() {
    is_right("a gate and its leaders", Gate::new(None));
}

#[test]
fn client_that_retries_knows_whether_it_has_a_hold() {
    is_right("a client and its attempts", Client::new(None));
}

#[test]
fn last_units_reach_those_who_wait_or_they_are_told() {
    let mut states = 0;
    for stock in [[1, 1, 0], [1, 1, 1], [2, 1, 0], [0, 2, 1], [0, 0, 3], [2, 2, 2]] {
        for wants in [[2, 2, 0], [2, 2, 2], [1, 2, 3], [3, 2, 1], [0, 0, 3], [4, 1, 1]] {
            let called = format!("{stock:?} units for {wants:?}");
            states += is_right(&called, Tail::new(stock, wants, None));
        }
    }
    println!("{states} states in all");
}

/// Asserts that a trap is found in its model and scenario.
fn is_found(trap: Trap) {
    if let Some((_, scene)) = scenes::traps().into_iter().find(|(known, _)| *known == trap) {
        return finds(trap, |trap| Trade::new(Scene { trap, ..scene.clone() }));
    }
    if let Some((_, scene)) = lands::traps().into_iter().find(|(known, _)| *known == trap) {
        return finds(trap, |trap| Relayout::new(relayout::Scene { trap, ..scene.clone() }));
    }
    if trap == Trap::RefusalEndsTheOperation {
        return finds(trap, Client::new);
    }
    if [Trap::DonorsGiveAll, Trap::DonorsKeepForTheirOwn].contains(&trap) {
        return finds(trap, |trap| Tail::new([1, 1, 0], [2, 2, 0], trap));
    }
    assert!([Trap::RefusalOnInFlight, Trap::RefusalBeforeOwnEntry].contains(&trap), "{trap:?}");
    finds(trap, Gate::new);
}

/// A test for each trap; one without a test does not compile.
macro_rules! traps {
    ($($name:ident: $trap:ident,)*) => {
        $(
            #[test]
            fn $name() {
                is_found(Trap::$trap);
            }
        )*

        #[allow(dead_code, reason = "that it compiles is what it is for")]
        fn has_a_test(trap: Trap) {
            match trap {
                $(Trap::$trap => {})*
            }
        }
    };
}

traps! {
    highest_sequence_seen_would_lose_a_unit: HighestSequenceSeen,
    refusal_that_is_not_logged_would_double_a_unit: RefusalNotLogged,
    taking_back_by_timeout_would_double_a_unit: TakeBackByTimeout,
    settle_that_does_not_say_how_much_would_lose_a_unit: SettleWithoutHowMuch,
    sequence_chosen_at_proposal_would_lose_a_unit: SequenceChosenAtProposal,
    counters_that_start_again_with_a_leader_would_double_a_unit: CountersStartAgainWithLeader,
    counters_forgotten_when_a_bucket_closes_would_double_a_unit: CountersForgottenAtClose,
    bucket_number_used_again_would_double_a_unit: BucketNumberUsedAgain,
    message_sent_at_proposal_would_make_a_unit_from_nothing: SentAtProposal,
    message_that_carries_the_difference_would_double_a_unit: MessageCarriesDifference,
    pull_that_names_no_counter_would_drain_its_donor: PullWithoutCounter,
    total_lowered_before_it_is_gathered_would_be_oversold: TotalLoweredFirst,
    mode_without_a_revision_would_delete_an_open_hold: ModeWithoutRevision,
    answer_for_another_revision_would_delete_an_open_hold: AnswerForAnotherRevision,
    message_without_the_items_number_would_mix_two_lives: MessageWithoutItemNumber,
    collect_over_transfer_counters_would_be_a_false_sold_out: CollectOverTransferCounters,
    one_round_of_zeros_would_be_a_false_sold_out: OneRoundOfZeros,
    joining_a_running_collect_would_be_a_false_sold_out: JoiningARunningCollect,
    credits_in_a_leaders_memory_would_be_a_false_sold_out: CreditsInMemory,
    due_holds_left_out_would_be_a_false_sold_out: DueHoldsLeftOut,
    bucket_zero_left_out_would_be_a_false_sold_out: BucketZeroLeftOut,
    stock_in_transit_left_out_would_be_a_false_sold_out: InTransitLeftOut,
    answer_of_another_round_would_be_a_false_sold_out: AnswerOfAnotherRound,
    audit_by_donors_counters_would_miss_units: AuditByDonorsCounters,
    floor_left_behind_by_its_stock_would_be_lent_twice: FloorLentTwice,
    old_image_taken_again_would_grant_a_floor_twice: FloorGrantedByAnOldImage,
    erasing_a_closed_region_would_lose_its_stock: StockOfClosedRegionLost,
    late_transfer_to_a_closed_region_would_be_lost: LateTransferToClosedRegion,
    copy_that_never_answered_would_outlive_its_item: CopyThatNeverAnsweredPassedOver,
    closed_regions_left_out_would_be_a_false_sold_out: ClosedRegionsLeftOut,
    lifted_floor_that_is_no_credit_would_be_a_false_sold_out: LiftedFloorIsNoCredit,
    refusal_on_what_is_in_flight_would_be_a_false_sold_out: RefusalOnInFlight,
    refusal_before_an_entry_of_its_own_would_be_a_false_sold_out: RefusalBeforeOwnEntry,
    refusal_that_ends_an_operation_would_hide_a_hold: RefusalEndsTheOperation,
    donors_that_give_all_would_swap_one_unit_for_ever: DonorsGiveAll,
    donors_that_keep_for_their_own_would_serve_nobody: DonorsKeepForTheirOwn,
}
