//! The simulator's tests: a cluster in one thread of virtual time, driven by a seed. They need
//! `--features sim`. `tests/tools/simulate` runs the same code over more seeds.
//!
//! `SIM_SEEDS` sets the number of seeds and `SIM_FIRST` the first one. A failing seed prints the
//! command that replays it.
#![cfg(feature = "sim")]

mod executor;
mod peer;
#[path = "mod.rs"]
mod simulation;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use simulation::cut::{Cut, Keep};
use simulation::shrink::shrink;
use simulation::trace::Trace;
use simulation::verdict::Verdict;
use simulation::{long_faults, majority, run, scale, senders, stage};

/// The default number of seeds.
const SEEDS: u64 = 260;
/// Threads that run seeds.
const THREADS: usize = 2;

fn number(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{variable} is a number, not {text:?}")))
}

fn quietly(seed: u64) -> Verdict {
    run(seed, &Cut::default(), Trace::new(false))
}

/// Every hundredth seed is run again in another process, which must leave the same trace.
#[test]
fn every_seed_keeps_the_laws_and_leaves_the_same_trace_in_any_process() {
    if let Some(seed) = number("SIM_HASH_OF") {
        println!("seed {seed}: trace hash {}", quietly(seed).hash);
        return;
    }
    let first = number("SIM_FIRST").unwrap_or(1);
    let seeds = number("SIM_SEEDS").unwrap_or(SEEDS);
    let next = AtomicU64::new(first);
    let (failed, done) = (Mutex::new(Vec::new()), Mutex::new(Vec::new()));
    let began = Instant::now();
    std::thread::scope(|scope| {
        for _ in 0..THREADS {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= first + seeds || !failed.lock().is_empty() {
                        return;
                    }
                    let verdict = quietly(seed);
                    if !verdict.is_clean() {
                        failed.lock().push(verdict.report());
                    } else if seed.is_multiple_of(100) {
                        assert_eq!(verdict.hash, hash_elsewhere(seed), "seed {seed} elsewhere");
                    }
                    done.lock().push(verdict);
                }
            });
        }
    });
    let done = done.into_inner();
    let sum = |of: fn(&Verdict) -> u64| done.iter().map(of).sum::<u64>();
    println!(
        "{} seeds from {first} in {:?}: {} calls, {} faults, {} entries, {} units moved, {} s of \
         virtual time",
        done.len(),
        began.elapsed(),
        sum(|one| one.calls),
        sum(|one| u64::from(one.fault_count())),
        sum(|one| one.entries),
        sum(|one| one.moved),
        sum(|one| one.virtual_ms) / 1_000,
    );
    let failed = failed.into_inner();
    assert!(failed.is_empty(), "{}", failed.join("\n"));
    let watched = sum(|one| u64::from(one.majority_gap_ms > 0));
    assert!(2 * watched >= seeds, "a healthy majority was watched in only {watched} seeds");
}

/// Runs a seed in a process of its own and returns its trace hash.
fn hash_elsewhere(seed: u64) -> String {
    let own = std::env::current_exe().expect("a test knows its own path");
    let output = std::process::Command::new(own)
        .args([
            "every_seed_keeps_the_laws_and_leaves_the_same_trace_in_any_process",
            "--exact",
            "--nocapture",
        ])
        .env("SIM_HASH_OF", seed.to_string())
        .output()
        .expect("this test runs, so it can run again");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let found = text.lines().find_map(|line| line.split("trace hash ").nth(1));
    found.unwrap_or_else(|| panic!("seed {seed} printed no hash: {text}")).trim().to_owned()
}

#[test]
fn trace_is_decided_by_the_seed_and_by_what_is_left_out_of_it() {
    let plain = quietly(7);
    assert_eq!(plain.hash, quietly(7).hash, "the same seed again, on a thread that ran others");
    assert_ne!(plain.hash, quietly(8).hash, "another seed has another trace");
    let cut = Cut { faults: Keep::only([0, 2]), decisions: Keep::only(0..40), ..Cut::default() };
    let smaller = run(7, &cut, Trace::new(false));
    assert!(smaller.fault_count() <= 2 && smaller.decisions <= 40, "{smaller:?}");
    assert_eq!(smaller.hash, run(7, &cut, Trace::new(false)).hash);
}

/// A run that fails when it keeps one fault and two decisions is shrunk to these.
#[test]
fn failing_run_is_shrunk_to_what_it_needs() {
    let mut attempts = 0;
    let mut attempt = |cut: &Cut| {
        attempts += 1;
        let fails = cut.faults.has(3) && cut.decisions.has(17) && cut.decisions.has(140);
        let broken = if fails { vec![format!("a unit is missing: {attempts}")] } else { vec![] };
        let faults = [("Kill".to_owned(), 12)].into();
        Verdict { broken, decisions: 200, faults, ..Verdict::default() }
    };
    let limit = Duration::from_secs(60);
    let (cut, verdict) = shrink(&mut attempt, Cut::default(), limit, &mut |_, _| {});
    assert_eq!((cut.faults, cut.decisions), (Keep::only([3]), Keep::only([17, 140])));
    assert_eq!(cut.clients, Some(1));
    assert_eq!(verdict.law().as_deref(), Some("a unit is missing:"));
}

/// Plays a scene under several seeds; `simulate scene` replays one.
fn play(name: &str) {
    play_seeds(name, 24);
}

fn play_seeds(name: &str, seeds: u64) -> Vec<Verdict> {
    let play = |seed| {
        let verdict = stage::scene(name, seed, Trace::new(false)).expect("there is such a scene");
        let (tail, broken) = (verdict.tail.join("\n"), verdict.broken.join("\n  "));
        assert!(verdict.is_clean(), "{tail}\nseed {seed} of {name} breaks:\n  {broken}");
        verdict
    };
    let runs: Vec<Verdict> = (1..=seeds).map(play).collect();
    for (operation, _) in senders::claims().filter(|it| it.1 == format!("scene {name}")) {
        let is_sent = runs.iter().flat_map(|run| &run.operations).any(|it| it == operation);
        assert!(is_sent, "{operation} never succeeded under faults in {name}: see tests/senders");
    }
    runs
}

/// Checks that the runs together counted each of these events at least ten times.
fn assert_reached(runs: &[Verdict], labels: &[&str]) {
    for label in labels {
        let times: u32 = runs.iter().filter_map(|run| run.orders.get(*label)).map(|it| it.1).sum();
        assert!(times >= 10, "`{label}` occurred only {times} times");
    }
}

/// Checks that most kinds of fault took effect, and that operators moved leaders and members.
fn assert_disturbed(runs: &[Verdict]) {
    let kinds: BTreeSet<_> = runs.iter().flat_map(|run| run.effects.keys()).collect();
    assert!(kinds.len() >= 20, "only these faults took effect: {kinds:?}");
    let took =
        |label: &str| runs.iter().any(|run| run.orders.get(label).is_some_and(|it| it.1 > 0));
    assert!(took("leader") && ["drain", "demote", "replace"].into_iter().any(took));
}

#[test]
fn retry_that_would_take_a_second_unit_after_exhaustion_takes_none() {
    play("retry-after-exhaustion");
}

#[test]
fn leader_that_stood_still_answers_nothing_from_the_past() {
    play("stopped-leader");
}

#[test]
fn attempt_that_arrives_after_its_key_was_given_up_makes_no_hold() {
    play("attempt-after-its-void");
}

#[test]
fn shard_is_led_again_when_a_drained_node_alone_has_all_of_its_log() {
    play("newest-on-the-drained");
}

#[test]
fn leader_that_is_cut_off_answers_nothing_by_an_acknowledgement_that_comes_late() {
    play("late-acknowledgement");
}

#[test]
fn machine_that_takes_the_place_of_a_lost_node_serves_and_votes() {
    play("another-machine");
}

#[test]
fn next_grant_comes_within_two_seconds_of_the_leaders_death() {
    play("failover");
}

#[test]
fn healthy_majority_sells_beside_a_slow_deaf_or_unreachable_leader() {
    play_seeds("majority", majority::trials::SEEDS);
}

#[test]
fn voter_catches_up_over_two_megabits() {
    play_seeds("narrow-link", 1);
}

#[test]
fn voter_that_slept_through_a_replacement_sells_with_the_new_node() {
    play_seeds("sleeper", 6);
}

#[test]
fn wiped_or_removed_newcomer_completes_no_majority_with_a_sleeper() {
    play_seeds("stranger", 6);
}

#[test]
fn new_address_completes_a_majority_only_after_the_operators_step() {
    play_seeds("moved", 6);
}

#[test]
fn node_on_an_old_copy_of_its_directory_sells_nothing_twice() {
    play_seeds("old-copy", 36);
}

#[test]
fn restarted_witness_that_returns_late_keeps_its_sales() {
    play_seeds("late-witness", 6);
}

#[test]
fn twins_from_a_rehearsal_bar_no_healthy_node() {
    play_seeds("rehearsed-twins", 8);
}

#[test]
fn node_acknowledges_nothing_a_second_after_its_files_were_removed() {
    play_seeds("lost-files", 9);
}

#[test]
fn disks_without_inodes_shed_new_holds_and_say_so() {
    play_seeds("no-inodes", 2);
}

#[test]
fn sale_windows_follow_the_clocks_and_holds_do_not() {
    play_seeds("clock-steps", 12);
}

#[test]
fn timers_change_node_by_node_without_a_stale_refusal() {
    play_seeds("other-timers", 9);
}

#[test]
fn sale_resumes_after_two_disks_were_full_for_30_seconds() {
    play_seeds("long-full-disk", 4);
}

#[test]
fn hopping_consumers_of_events_end_with_the_ledgers_state() {
    play_seeds("event-consumers", 16);
}

#[test]
fn events_outlive_holes_on_every_node_until_all_are_replaced() {
    play_seeds("event-holes", 2);
}

#[test]
fn cut_off_node_sends_readers_of_events_away() {
    play_seeds("event-lag", 6);
}

#[test]
fn linearizable_reads_are_fresh_through_handovers() {
    play_seeds("freshness", 4);
}

#[test]
fn restarted_replicas_forget_as_running_ones_do_after_26_hours() {
    play_seeds("beyond-retention", 4);
}

#[test]
fn shorter_retention_forgets_alike_on_restarted_and_running_replicas() {
    play_seeds("shorter-retention", 4);
}

#[test]
fn every_node_resumes_after_a_fault_of_10_to_60_seconds() {
    play_seeds("long-faults", 8);
}

/// No status shows the queue's length, but its limit changes a trace only if the queue fills.
#[test]
fn long_faults_fill_the_queue_of_the_log() {
    let hash = |seed, queue_max| long_faults::with_queue(seed, queue_max, Trace::new(false)).hash;
    let mut one_full_disk = (0..64).step_by(8);
    assert!(one_full_disk.any(|seed| hash(seed, long_faults::SHORT_QUEUE) != hash(seed, 4_096)));
}

#[test]
fn revoked_token_changes_nothing_after_ten_seconds() {
    play_seeds("revocation", 6);
}

#[test]
fn seat_has_one_holder_at_any_moment_under_faults() {
    play_seeds("seats", 8);
}

#[test]
fn one_of_two_crossing_carts_wins() {
    play_seeds("crossing-carts", 3);
}

#[test]
fn lines_end_as_their_carts_do_under_all_faults() {
    play_seeds("carts", number("SIM_CART_SEEDS").unwrap_or(10));
}

#[test]
fn waiting_list_serves_in_order_and_leaves_no_unit_idle_under_all_faults() {
    let runs = play_seeds("waiting", 9);
    assert_reached(&runs, &["wait", "offer", "lapse", "newcomer", "ahead"]);
    assert_disturbed(&runs);
}

#[test]
fn waiting_list_is_served_before_newcomers_after_an_outage() {
    assert_reached(&play_seeds("waiting-outage", 6), &["offer", "lapse", "backlog"]);
}

/// Plays a scene of stock keeping under the seeds that `SIM_STOCK_SEEDS` asks for.
fn play_stock(name: &str, seeds: u64) -> Vec<Verdict> {
    play_seeds(name, number("SIM_STOCK_SEEDS").unwrap_or(seeds))
}

#[test]
fn chain_of_replacements_has_one_live_hold_and_one_lifetime_under_all_faults() {
    let runs = play_stock("replacements", 9);
    assert_reached(&runs, &["successor of a live hold", "successor of an expired hold"]);
    assert_reached(&runs, &["successor beside a list", "successor in a hall", "spread successor"]);
    assert_reached(&runs, &["passed on", "refused successor", "void", "end of a lifetime"]);
    assert_disturbed(&runs);
}

#[test]
fn successor_of_an_unswept_hold_gets_its_units_only_once_after_an_outage() {
    assert_reached(&play_stock("replacements-outage", 4), &["successor of an expired hold"]);
}

#[test]
fn no_grant_exceeds_the_shelf_and_its_allowance_under_all_faults() {
    let runs = play_stock("warehouse", 18);
    assert_reached(&runs, &["grant of the last unit", "entry with an excess"]);
    assert_reached(&runs, &["report of a parcel", "count", "allowance"]);
    assert_disturbed(&runs);
}

#[test]
fn pre_order_outlives_the_retention_of_sales_until_it_ships() {
    assert_reached(&play_stock("pre-orders", 4), &["report of a parcel", "count"]);
}

#[test]
fn passes_have_exactly_their_parts_and_never_exceed_a_day_under_all_faults() {
    let runs = play_stock("bundles", 9);
    assert_reached(&runs, &["sold pass", "full day", "refund", "refund of a cart", "other parts"]);
    assert_disturbed(&runs);
}

/// Plays a scene of orders, and checks the floors that apply to any number of shards.
fn play_orders(name: &str, seeds: u64) -> Vec<Verdict> {
    let runs = play_seeds(name, number("SIM_ORDER_SEEDS").unwrap_or(seeds));
    let again = stage::scene(name, 1, Trace::new(false)).expect("there is such a scene");
    assert_eq!(runs[0].hash, again.hash, "the same seed again");
    assert_reached(&runs, &["sold order", "short line", "paused line", "closed line"]);
    assert_reached(&runs, &["callback of a sold key", "callback of an ended key", "voided key"]);
    assert_reached(&runs, &["renewal", "renewal by a payment's start", "refused renewal"]);
    assert_reached(&runs, &["shipment", "return of a unit", "return after a shipment"]);
    assert_reached(&runs, &["whole return", "adjustment in a batch", "refused move"]);
    assert_reached(&runs, &["recorded sale of a paused item", "recorded refund"]);
    assert_reached(&runs, &["record of an expired order"]);
    assert_disturbed(&runs);
    runs
}

#[test]
fn orders_on_one_shard_are_whole_and_sell_once_under_all_faults() {
    let runs = play_orders("orders", 12);
    assert_reached(&runs, &["edit", "edit that beats a payment", "payment that beats an edit"]);
    assert_reached(&runs, &["late confirm", "exchange", "later item of `from`", "joint move"]);
}

#[test]
fn orders_across_shards_are_whole_and_sell_once_under_all_faults() {
    let runs = play_orders("orders-across-shards", 12);
    assert_reached(&runs, &["gathering order", "end of an incomplete order"]);
}

#[test]
fn orders_of_a_shop_are_whole_and_sell_once_beside_a_spread_line_under_all_faults() {
    let runs = play_orders("orders-in-a-shop", 18);
    assert_reached(&runs, &["edit", "late confirm", "exchange", "joint move", "gathering order"]);
}

#[test]
fn orders_are_whole_and_sell_once_across_a_collapse_under_all_faults() {
    let runs = play_seeds("orders-collapse", number("SIM_ORDER_SEEDS").unwrap_or(6));
    assert_reached(&runs, &["gathering order", "sold order", "whole return"]);
}

#[test]
fn collapse_in_a_rush_keeps_keys_and_limits_and_strands_no_unit_under_all_faults() {
    let runs = play_stock("collapse", 9);
    let again = stage::scene("collapse", 1, Trace::new(false)).expect("there is such a scene");
    assert_eq!(runs[0].hash, again.hash, "the same seed again");
    assert_reached(&runs, &["collapse", "grant after a collapse", "repeat of a dormant key"]);
    assert_reached(&runs, &["grant to a buyer with dormant units"]);
    assert_disturbed(&runs);
}

#[test]
fn filed_orders_are_found_and_come_back_once_under_faults() {
    let runs = play_seeds("history", number("SIM_ORDER_SEEDS").unwrap_or(9));
    let again = stage::scene("history", 1, Trace::new(false)).expect("there is such a scene");
    assert_eq!(runs[0].hash, again.hash, "the same seed again");
    assert_reached(&runs, &["filed order", "recalled order"]);
    assert_reached(&runs, &["lookup of an old order", "return of an old order"]);
}

#[test]
fn draw_grants_only_below_a_mark_that_never_falls_under_all_faults() {
    let runs = play_seeds("draws", 9);
    assert_reached(&runs, &["before the value", "above the mark", "raise"]);
    assert_reached(&runs, &["grant at home", "grant on a copy"]);
    assert_disturbed(&runs);
}

#[test]
fn webhook_delivers_every_event_in_order_under_all_faults() {
    let runs = play_seeds("webhooks", 9);
    assert_reached(&runs, &["delivery", "failed delivery", "late delivery", "lost response"]);
    assert_reached(&runs, &["too large", "repeated id", "rotation", "compared"]);
    assert_disturbed(&runs);
}

#[test]
fn webhook_resumes_when_its_sender_is_in_step_with_every_shard_again() {
    play_seeds("webhook-out-of-step", 2);
}

#[test]
fn cut_off_leader_posts_nothing_to_a_removed_webhook() {
    play_seeds("webhook-removal", 2);
}

#[test]
fn backup_restores_at_every_mark_all_that_was_acknowledged_before_it() {
    let runs = play_seeds("backup", number("SIM_BACKUP_SEEDS").unwrap_or(10));
    // Carts that waited for one replica once woke in a random order.
    assert_eq!(runs[0].hash, play_seeds("backup", 1)[0].hash, "the same seed again");
    let counted = [
        ("restored marks", "with an unconfirmed shard"),
        ("items at confirmed marks", "listed"),
        ("items at unconfirmed marks", "listed"),
        ("paid sales", "listed"),
    ];
    for (label, part) in counted {
        let counts = runs.iter().filter_map(|run| run.orders.get(label));
        let (all, some) = counts.fold((0, 0), |sum, run| (sum.0 + run.0, sum.1 + run.1));
        println!("{} seeds: {all} {label}, {some} {part}", runs.len());
    }
    assert_reached(&runs, &["cart", "seats", "wait", "base", "continued stream"]);
    assert_reached(&runs, &["restored marks", "lost sale"]);
}

#[test]
fn late_and_reordered_messages_break_no_law() {
    play_seeds("slow-links", 6);
}

#[test]
fn items_are_deleted_created_again_and_closed_under_faults() {
    play_seeds("item-lifecycle", 10);
}

#[test]
fn item_created_again_sells_at_once_on_every_bucket() {
    play_seeds("stale-layout", 2);
}

#[test]
fn late_vote_of_a_failed_handover_makes_no_refusal_stale() {
    play_seeds("late-vote", 4);
}

#[test]
fn far_region_without_quota_borrows_and_then_says_sold_out() {
    play_seeds("far-regions", 3);
}

#[test]
fn moved_floor_is_filled_while_a_node_is_down() {
    play_seeds("moved-floors", 16);
}

/// Tests the checks: corrupt stock is detected at the next entry, by the digest if one replica has
/// it and by the sums if all do.
#[test]
fn units_from_nowhere_are_seen_at_once() {
    let one = stage::units_from_nowhere(1).broken;
    assert!(one.iter().any(|law| law.contains("another digest")), "{one:?}");
    let all = stage::units_from_nowhere(3).broken;
    let sums = ["are not", "the equation", "broken law"];
    assert!(all.iter().any(|law| sums.iter().any(|label| law.contains(label))), "{all:?}");
}

/// Uses the cost model that `simulate scale-out` describes.
#[test]
fn eight_buckets_sell_six_times_what_one_sells_and_seldom_trade() {
    let figures = scale::measure();
    println!("{}", figures.report());
    assert!(figures.is_good(), "{figures:?}");
}
