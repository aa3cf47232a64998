//! Paid orders on real nodes: changes, shipments, and the list of orders to ship. The slow cases
//! are in `drills/changes.rs`.
//!
//! Most cases share one cluster, in which each has a tenant of its own. They run here through a
//! follower. A drill repeats them on the leader and in batches.

pub(crate) mod choices;
pub(crate) mod clerk;
mod features;
mod lasting;
mod listing;
mod money;
mod parcels;
mod refusals;
pub(crate) mod restore;
mod shipping;
mod wishes;

use std::panic::AssertUnwindSafe;

use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use holdfast::client::{
    Checkout, CheckoutOutcome, Client, ClientConfig, Payment, Purchase, Selection,
};

use self::clerk::Clerk;
pub(crate) use self::clerk::{lines_of, swap};
use crate::harness::{Fleet, Plan, SOON, wait_for};
use crate::shipments::hand_over;

pub(crate) type OrderCase = for<'a> fn(Clerk<'a>) -> LocalBoxFuture<'a, ()>;

macro_rules! cases {
    ($($case:path),* $(,)?) => { &[$((stringify!($case), |clerk| Box::pin($case(clerk)))),*] };
}
pub(crate) use cases;

pub(crate) const CASES: &[(&str, OrderCase)] = cases![
    wishes::one_call_changes_a_size_drops_a_mug_and_adds_a_cap,
    wishes::shipment_names_an_unshipped_exchange,
    wishes::emptied_order_does_not_ship,
    wishes::tickets_and_cents_are_never_packed,
    wishes::broken_parcel_keeps_the_cents_of_its_gift_card,
    wishes::guest_signs_in_and_keeps_the_ticket,
    shipping::late_copy_of_a_shipment_leaves_later_lines,
    features::cancelled_unit_of_a_spread_item_stops_the_parcel,
    shipping::cancelled_rest_takes_no_later_line,
    shipping::part_that_shipped_alone_comes_back_with_its_order,
    shipping::line_keeps_the_setting_of_its_placement,
    shipping::pages_have_each_order_once_while_orders_ship,
    features::bundles_keep_their_parts_among_appended_lines,
    features::seats_move_within_a_full_hall,
    features::waiting_list_gets_only_the_units_that_a_change_leaves,
    features::choice_takes_the_credit_of_a_short_item_last,
    features::change_adds_no_line_of_a_draw_or_a_spread_item,
    features::events_and_movements_tell_one_change,
    listing::orders_are_listed_newest_first_and_by_state,
    money::line_has_the_deadline_of_its_order,
    money::every_page_marks_the_units_that_the_shelf_lacks,
    money::deletion_names_its_sales_and_their_orders_say_so,
    money::order_waits_if_it_cannot_list_its_erased_lines,
    choices::card_stays_spent_while_the_buyer_keeps_goods,
    choices::refused_change_is_final_and_takes_no_room,
    choices::exchange_says_whether_it_is_sold,
    choices::second_payment_is_told_apart,
    choices::limit_needs_a_buyer,
    choices::definition_drops_no_rule_unasked,
    choices::close_allows_nothing_that_the_pause_refused,
    choices::sold_bundles_get_other_parts_only_on_request,
    choices::exchange_keeps_the_parts_that_were_bought,
    choices::deletion_erases_no_unshipped_sale_unasked,
    parcels::changed_order_ships_only_with_its_counts,
    parcels::hold_with_a_cancelled_unit_ships_only_by_its_total,
    parcels::empty_shelf_ships_only_units_that_have_left,
    parcels::list_counts_the_single_holds_to_ship,
    refusals::only_a_paid_order_of_the_tenant_changes,
    refusals::return_names_one_line_and_units_that_it_has,
    refusals::key_acts_once_and_shows_the_present_order,
    refusals::final_refusal_outlasts_its_cause,
];

/// These cases are slow, so only the drill runs them.
pub(crate) const LONG_CASES: &[(&str, OrderCase)] =
    cases![refusals::order_has_at_most_100_lines, refusals::order_without_room_still_comes_back];

/// Some cases, their node, and whether they use batches. Node 1 leads, and node 2 follows.
pub(crate) type CaseRound = (&'static [(&'static str, OrderCase)], usize, bool);

#[tokio::test]
async fn paid_order_keeps_its_id_and_its_rules_through_a_follower() {
    let fleet = run_cases(&[(CASES, 2, false)]).await;
    Box::pin(checkout_of_its_own_order_writes_two_entries(&fleet)).await;
}

/// Runs all cases on a new `--shop` cluster.
pub(crate) async fn run_cases(rounds: &[CaseRound]) -> Fleet {
    let plan = Plan::new(2, 2).calm().set("stock.transit_percent_max", 100);
    let fleet = Fleet::start(plan.set("raft.prefer_every_ms", 86_400_000)).await;
    for shard in 0..2 {
        hand_over(&fleet, shard, 1).await;
    }
    run_on(&fleet, rounds).await;
    fleet
}

/// Runs each case for a tenant of its own, and then fails with the names of the failed ones.
pub(crate) async fn run_on(fleet: &Fleet, rounds: &[CaseRound]) {
    let mut failed = Vec::new();
    for (round, &(cases, node, is_batched)) in rounds.iter().enumerate() {
        for (number, (name, case)) in cases.iter().enumerate() {
            let tenant = format!("shop-{round}-{number}");
            let clerk = Clerk { node, is_batched, ..Clerk::of(fleet, &tenant) };
            if AssertUnwindSafe(case(clerk)).catch_unwind().await.is_err() {
                failed.push(format!("{name} at node {node}, batched: {is_batched}"));
            }
        }
    }
    assert!(failed.is_empty(), "{failed:#?}");
    fleet.settle().await;
}

/// A leader's own entry can fall between the readings, so the checkout is repeated.
async fn checkout_of_its_own_order_writes_two_entries(fleet: &Fleet) {
    Clerk::of(fleet, "default").stock("mug=9000 card=9000").await;
    let client = Client::new(ClientConfig::new([fleet.url(2)])).expect("a valid URL");
    let entries = async || {
        fleet.settle().await;
        fleet.view(1).await.expect("a view").shards.iter().map(|it| it.last_log).sum::<u64>()
    };
    let mug = Purchase::order("ann").with_line("mug", Selection::any(1));
    let purchase = mug.with_line("card", Selection::any(1));
    wait_for("a checkout is two entries", SOON, async || {
        let before = entries().await;
        let checkout = Checkout::new(purchase.clone(), format!("k{before}")).pay_within(SOON);
        let run = client.checkout(checkout, async |_, _| Ok(Payment::Paid), async |_| Ok(()));
        let outcome = Box::pin(run).await.expect("a valid checkout");
        match (outcome, entries().await - before) {
            (CheckoutOutcome::Sold(_), 2) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
}
