//! Tests of the checkers: they must accept histories that are valid by construction, and each
//! property must reject the mutations that break it.

mod cancel;
mod changes;
mod collapse;
mod coverage;
mod floors;
mod local_regions;
mod majority;
mod mutations;
mod old_orders;
mod orders;
mod output;
mod pauses;
mod regions;
mod restraint;
mod seats;
mod shedding;
mod spread;
mod starved;
mod stock_keeping;
mod verbs;
mod waiting;
mod world;

use std::collections::BTreeMap;

use crate::check::{self, Property};
use crate::history::{Action, Commit, Event, History, Kind, Value};
use crate::rng::Rng;

/// The number of valid histories.
const VALID: u64 = 60;
/// The number of histories per mutation.
const REJECTED: u64 = 24;
/// How many seeds are tried to find histories to which a mutation applies.
const SEEDS_MAX: u64 = 4_000;
/// Operations of a history.
const OPERATIONS: u64 = 260;

#[test]
fn valid_histories_are_accepted_and_put_every_property_to_the_test() {
    let mut checked: BTreeMap<Property, u64> = BTreeMap::new();
    let histories = (0..VALID).flat_map(|seed| {
        let mut history = world::history(seed, OPERATIONS);
        verbs::append(&mut history, &mut Rng::new(seed, "verbs"));
        let list = waiting::history(&mut Rng::new(seed, "waiting"), None);
        [
            history,
            list,
            stock_keeping::history(),
            orders::history(),
            changes::history(),
            pauses::history(),
            majority::history(),
            restraint::history(),
            regions::history(),
            floors::history(),
            local_regions::history(),
            collapse::history(),
            old_orders::history(),
            cancel::history(),
            shedding::history(),
        ]
        .map(|history| (seed, history))
    });
    for (seed, history) in histories {
        let report = check::judge(&history);
        let broken = report.broken();
        let why = broken.first().map(|first| &report.properties[first].examples);
        assert!(broken.is_empty(), "seed {seed}: {broken:?}: {why:#?}");
        assert!(report.undecided.is_empty(), "seed {seed}: {:?}", report.undecided);
        assert!(report.unreplayed.is_empty(), "seed {seed}: {:?}", report.unreplayed);
        assert!(report.unread.is_empty(), "seed {seed}: {:?}", report.unread);
        for (property, outcome) in report.properties {
            *checked.entry(property).or_default() += outcome.checked;
        }
    }
    for property in Property::ALL {
        let times = checked.get(&property).copied().unwrap_or(0);
        assert!(times >= VALID, "{} was put to the test {times} times", property.name());
    }
}

/// Applies each mutation to many histories. The property must reject all of them.
fn assert_rejected(property: Property, mutations: &[mutations::Mutation]) {
    assert!(!mutations.is_empty(), "no lie is known about {}", property.name());
    'mutations: for (name, mutation) in mutations {
        let (mut rejected, mut last) = (0, Vec::new());
        for seed in 0..SEEDS_MAX {
            let mut history = world::history(seed, OPERATIONS);
            let mut rng = Rng::new(seed, name);
            if verbs::is_scripted(property) {
                verbs::append(&mut history, &mut rng);
            }
            if mutation(&mut history, &mut rng).is_none() {
                continue;
            }
            renumber(&mut history.events);
            if history.events == last {
                // A script is the same for every seed.
                continue 'mutations;
            }
            let report = check::judge(&history);
            let found = report.properties[&property].violations;
            assert!(found > 0, "{}: `{name}` is believed, seed {seed}", property.name());
            (rejected, last) = (rejected + 1, history.events);
            if rejected == REJECTED {
                break;
            }
        }
        assert_eq!(rejected, REJECTED, "`{name}` can be told too seldom");
    }
}

fn renumber(events: &mut [Event]) {
    for (at, event) in events.iter_mut().enumerate() {
        event.index = at as u64;
    }
}

macro_rules! mutation_tests {
    ($($test:ident $property:ident;)*) => {
        $(
            #[test]
            fn $test() {
                assert_rejected(Property::$property, &mutations::about(Property::$property));
            }
        )*

        #[test]
        fn every_property_has_its_lies() {
            let tested = [$(Property::$property),*];
            for property in Property::ALL {
                assert!(tested.contains(&property), "{} is not tested", property.name());
            }
        }
    };
}

mutation_tests! {
    second_hold_of_a_key_is_found OneKeyOneHold;
    hold_of_a_refused_key_is_found RefusedLeftNothing;
    hold_of_a_voided_key_is_found VoidIsFinal;
    second_holder_of_a_seat_is_found OneHolderPerSeat;
    wrong_seat_is_found SeatsAsAsked;
    wrong_map_is_found MapMatchesHolds;
    cart_in_parts_is_found CartIsWhole;
    line_that_leaves_its_cart_is_found LinesFollowCart;
    offer_out_of_order_is_found OffersInOrder;
    newcomer_that_passes_the_list_is_found NewcomersComeLast;
    unit_that_idles_beside_a_wait_is_found NoUnitIdles;
    wrong_place_in_the_list_is_found AheadIsExact;
    changed_wait_is_found OneKeyOneWait;
    wrong_shipped_figure_is_found ShippedNeverFalls;
    grant_beyond_the_shelf_is_found GrantsFitTheShelf;
    inexact_count_is_found CountIsExact;
    read_against_the_formulas_is_found ShelfFormulasHold;
    second_live_hold_of_a_chain_is_found OneHoldPerChain;
    refused_replacement_with_an_effect_is_found RefusalKeepsTheHold;
    confirm_beside_a_replacement_is_found ConfirmOrReplace;
    pass_beyond_a_capacity_is_found PassesFitTheParts;
    bundle_without_its_parts_is_found BundleHasItsParts;
    refund_that_misses_its_parts_is_found ReturnFreesParts;
    order_in_parts_is_found OrderIsWhole;
    second_sale_of_a_basket_is_found OneVersionSells;
    second_verdict_of_a_key_is_found OneVerdictPerKey;
    half_of_an_exchange_or_a_move_is_found OrdersConserveUnits;
    line_of_a_stopped_item_is_found StoppedGrantsNoLine;
    change_in_parts_or_after_its_refusal_is_found ChangeActsOnce;
    change_that_passes_the_list_is_found ChangeWaitsItsTurn;
    paid_order_without_an_explanation_is_found CallsExplainOrder;
    late_ship_of_an_appended_line_is_found LateShipSparesLines;
    shipped_or_destroyed_voucher_is_found VoucherNeverShips;
    wrong_list_of_orders_to_ship_is_found ListMatchesLines;
    missing_old_order_is_found OldOrderIsFound;
    old_key_without_its_verdict_is_found OldKeyNeverBuys;
    second_return_of_an_old_unit_is_found OldUnitReturnsOnce;
    wrong_stock_of_old_orders_is_found OldStockAddsUp;
    sale_of_a_cancelled_item_is_found CancelledSellsNothing;
    paid_order_that_a_cancellation_ends_is_found PaidOrderStaysPaid;
    missed_or_second_bulk_return_is_found SaleReturnsOnce;
    cancellation_that_hits_another_item_is_found OtherItemsSellOn;
    pause_of_the_wrong_shard_is_found ShardPausesAlone;
    healthy_node_without_sales_is_found HealthyMajoritySells;
    voter_that_stays_behind_is_found SlowVoterCatchesUp;
    needless_handover_is_found LeadersStay;
    barred_healthy_node_is_found OnlyOldCopyIsBarred;
    lent_floor_is_found FloorIsKept;
    unfilled_floor_is_found FloorIsFilled;
    grant_of_a_closed_region_is_found ClosedRegionRefuses;
    transfer_above_its_bound_is_found TransitIsBounded;
    false_sold_out_of_a_spread_item_is_found SoldOutIsTrue;
    stranded_unit_is_found RestCanBeBought;
    false_refusal_in_a_local_region_is_found LocalRefusalIsTrue;
    lost_hold_is_found NothingLost;
    second_end_of_a_hold_is_found HoldEndsOnce;
    confirm_after_expiry_is_found NoConfirmAfterExpiry;
    oversold_item_is_found NeverOversold;
    unit_from_nowhere_is_found Conservation;
    buyer_above_the_limit_is_found BuyerLimit;
    second_leader_of_an_index_is_found OneLeaderPerIndex;
    leader_of_the_past_is_found LeadersInOrder;
    answer_from_the_past_is_found RealTimeOrder;
    time_that_goes_back_is_found LedgerTime;
    figures_that_the_log_does_not_explain_are_found Replay;
    digest_of_its_own_is_found DigestsEqual;
    replica_of_its_own_mind_is_found ReplicasAgree;
    slow_recovery_is_found Recovers;
    node_that_dies_by_itself_is_found StaysUp;
    damaged_node_that_serves_is_found DamageStaysOut;
    operation_without_an_end_is_found OperationsEnd;
    node_with_another_list_is_found MembersAgree;
    drained_leader_is_found DrainedLeadsNothing;
    removed_node_that_serves_is_found RemovedServesNothing;
    answers_without_an_order_are_found Linearizable;
    stale_read_is_found FreshReads;
    sale_of_a_stopped_item_is_found StoppedSellsNothing;
    repeated_or_lost_move_is_found MovesOnce;
    unclean_deletion_is_found DeletionIsClean;
}

#[test]
fn silence_of_a_drained_node_is_no_leadership() {
    let mut history = world::history(7, OPERATIONS);
    for event in history.events.iter_mut().filter(|event| event.f == Action::Drained) {
        event.value.leads = None;
    }
    let outcome = &check::judge(&history).properties[&Property::DrainedLeadsNothing];
    assert_eq!(outcome.violations, 0, "{:?}", outcome.examples);
}

#[test]
fn repeated_creation_needs_no_entry_of_its_own() {
    for (second, violations) in [(200, 0), (202, 0), (201, 1)] {
        let mut history = History::default();
        for status in [201, second].map(Some) {
            verbs::push(
                &mut history,
                Action::Create,
                Kind::Ok,
                Value { status, ..Value::default() },
            );
        }
        history.events.iter_mut().for_each(|event| event.commit = Commit::parse("0:1.1:20"));
        let outcome = &check::judge(&history).properties[&Property::RealTimeOrder];
        assert_eq!(outcome.violations, violations, "{second}");
    }
}

/// A node repeats a forwarded placement at a new leader, so the first attempt can be answered as a
/// replay. The search took a later, unanswered attempt for the origin of the hold.
#[test]
fn unanswered_repeat_did_not_place_a_hold_that_was_seen_before_it() {
    let mut history = world::history(7, OPERATIONS);
    let is_grant = |event: &&mut Event| {
        event.f == Action::Place && event.kind == Kind::Ok && event.value.replayed != Some(true)
    };
    let mut repeats = Vec::new();
    for grant in history.events.iter_mut().filter(is_grant) {
        let Value { item, key, buyer, quantity, workload, .. } = grant.value.clone();
        repeats.push(Value { item, key, buyer, quantity, workload, ..Value::default() });
        grant.value.replayed = Some(true);
    }
    assert!(!repeats.is_empty());
    for repeat in repeats {
        verbs::push(&mut history, Action::Place, Kind::Info, repeat);
    }
    let outcome = &check::judge(&history).properties[&Property::Linearizable];
    assert!(outcome.checked > 0);
    assert_eq!(outcome.violations, 0, "{:?}", outcome.examples);
}

#[test]
fn history_survives_its_file() {
    let history = world::history(7, OPERATIONS);
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("history.jsonl");
    let lines: Vec<String> = history
        .events
        .iter()
        .map(|event| serde_json::to_string(event).expect("plain data"))
        .collect();
    std::fs::write(&path, lines.join("\n")).expect("written");
    let read = History::read(&path).expect("read");
    assert_eq!(read.events, history.events);
}
