//! Calls that meet on one distant line of two units: the known traps, and every interleaving.

use std::collections::BTreeSet;

use super::*;
use crate::shop::cart::{reconcile_returns, reconcile_totals};
use crate::shop::order::Carried;

fn sale() -> (DistantShop, HoldView, HoldId) {
    let mut shop = DistantShop::of(SchemaVersion::NEWEST, &CATALOG[..2], &[("a", 1)]);
    let (order, lines) = shop.sell("a*2");
    (shop, order, lines[0])
}

#[test]
fn shipment_does_not_use_a_reading_from_before_a_change() {
    let (mut shop, order, _) = sale();
    let packer = shop.begin(packed(&order, 2), 2);
    shop.grant(shop.change(&order, "a", ""));
    assert!(matches!(refused(shop.finish(packer)), Refusal::OrderChanged { .. }));
    assert_eq!((shop.sums("a"), shop.list_to_ship()), ([200, 199, 1, 0], vec![order.id]));
}

#[test]
fn returns_by_the_order_and_by_the_lines_id_add_up_and_each_acts_once() {
    let mut shop = DistantShop::new(&[("a", 1)]);
    let (order, lines) = shop.sell("a*5");
    shop.grant(shop.give_back(lines[0], Some(1), RESTOCK));
    let mut late = Vec::new();
    for sold in [3, 2] {
        late.push(shop.begin(shop.change(&order, "a", ""), 3));
        shop.do_duties();
        assert_eq!(shop.each(&order, |it| it.sold), [sold]);
    }
    late.into_iter().rev().for_each(|call| _ = granted(shop.finish(call)));
    assert_eq!(shop.sums("a"), [200, 198, 2, 0]);
}

#[test]
fn late_acknowledgement_does_not_end_a_later_round() {
    let (mut shop, order, _) = sale();
    let mut first = shop.begin(shop.change(&order, "a", ""), 4);
    shop.do_duties();
    shop.begin(shop.change(&order, "a", ""), 3);
    first.step(&mut shop);
    shop.do_duties();
    assert_eq!(shop.sums("a"), [200, 200, 0, 0]);
}

#[test]
fn shipment_is_refused_if_the_lines_id_cancels_a_unit_before_the_delivery() {
    let (mut shop, order, line) = sale();
    let packer = shop.begin(packed(&order, 2), 3);
    granted(shop.send(shop.give_back(line, Some(1), RESTOCK)));
    assert!(matches!(refused(shop.finish(packer)), Refusal::OrderChanged { .. }));
    assert!(matches!(refused(shop.call(packed(&order, 2))), Refusal::OrderChanged { .. }));
    assert_eq!(shop.sums("a"), [200, 199, 1, 1]);
}

#[test]
fn change_reports_a_line_whose_own_id_has_taken_the_units_first() {
    let (mut shop, order, line) = sale();
    let change = shop.begin(shop.change(&order, "a*2", "b"), 3);
    granted(shop.send(shop.give_back(line, Some(1), RESTOCK)));
    assert_eq!(stayed_sold(&granted(shop.finish(change))), [0]);
    assert_eq!(shop.each(&order, |it| it.sold), [0, 1]);
}

#[test]
fn return_after_a_restore_acts_whichever_shard_has_lost_the_last_change() {
    for (distance, warnings) in [(0, vec![1]), (1, vec![])] {
        let (mut shop, order, _) = sale();
        let backup = shop.backup(distance);
        shop.grant(shop.change(&order, "a", ""));
        shop.restore(backup);
        let lost = Vec::from_iter(reconcile_totals(&mut shop.ledgers).into_iter().map(|it| it.1));
        assert_eq!((lost, reconcile_returns(&mut shop.ledgers)), (warnings, vec![]));
        assert_eq!(shop.each(&order, |it| it.sold), [1]);
        shop.grant(shop.change(&order, "a", ""));
        assert_eq!(shop.sums("a"), [200, 200, 0, 0]);
    }
}

#[test]
fn buyer_never_gets_both_a_lines_parcel_and_its_replacement() {
    for (steps, sold) in [(2, vec![2]), (3, vec![0, 2])] {
        let (mut shop, order, line) = sale();
        let change = shop.begin(shop.change(&order, "a*2", "b*2"), steps);
        let answers = [shop.call(ship(line, 2)), shop.finish(change)];
        assert_eq!(answers.map(|it| matches!(it, Answer::Hold { .. })), [steps == 2, steps == 3]);
        assert_eq!(shop.each(&order, |it| it.sold), sold);
    }
}

#[test]
fn whole_return_without_a_reading_follows_the_totals_that_are_still_owed() {
    let (mut shop, order, _) = sale();
    shop.begin(shop.change(&order, "!a", ""), 3);
    let mut whole = shop.give_back(order.id, None, RESTOCK);
    whole.carry(Carried::Nothing);
    assert_eq!(granted(shop.send(whole)).state, Returned);
    shop.do_duties();
    assert_eq!(shop.sums("a"), [199, 199, 0, 0]);
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Racer {
    /// Ships the order, with a `unit_count` of two.
    Packer,
    /// Ships both units by the line's id.
    Parcel,
    /// Replaces this many units by one of another item.
    Swap(u64),
    /// Cancels one unit by the line's id.
    Refund,
    /// Cancels the whole order.
    Cancel,
}

/// Checks that the answers of finished calls explain the line.
fn judge(shop: &DistantShop, order: &HoldView, racers: &[Racer], calls: &[NodeCall]) {
    let (lines, [_, free, sold, shipped]) = (shop.each(order, |it| it.sold), shop.sums("a"));
    let (mut taken, mut swaps, mut has_missed, mut is_cancelled) = (0, 0, false, false);
    let mut has_shipped = false;
    for (racer, call) in racers.iter().zip(calls) {
        let Some(Answer::Hold { hold, .. }) = &call.answer else { continue };
        match racer {
            Racer::Packer | Racer::Parcel => has_shipped = true,
            Racer::Swap(units) => {
                (taken, swaps) = (taken + units, swaps + 1);
                has_missed |= !stayed_sold(hold).is_empty();
            }
            Racer::Refund => taken += 1,
            Racer::Cancel => {
                assert_eq!((sold, stayed_sold(hold).is_empty()), (shipped, sold == 0));
                is_cancelled = true;
            }
        }
    }
    assert_eq!((free + sold, lines.len(), has_missed), (TOTAL, 1 + swaps, taken > 2));
    assert_eq!(has_shipped, shipped == 2, "a granted shipment has all its units");
    assert!(is_cancelled || sold == 2_u64.saturating_sub(taken), "{sold} after {taken}");
    // Only the line's own id can act between a reading and the delivery.
    assert!(racers.contains(&Racer::Refund) || (!has_missed && shipped != 1));
}

/// Takes the racers' steps in every order, with a restart before each.
fn search(racers: &[Racer]) {
    let (shop, order, line) = sale();
    let command = |racer: &Racer| match racer {
        Racer::Packer => packed(&order, 2),
        Racer::Parcel => ship(line, 2),
        Racer::Swap(units) => shop.change(&order, &format!("a*{units}"), "b"),
        Racer::Refund => shop.give_back(line, Some(1), RESTOCK),
        Racer::Cancel => shop.give_back(order.id, None, RESTOCK),
    };
    let calls = Vec::from_iter(racers.iter().map(command).map(NodeCall::new));
    let (mut open, mut seen) = (vec![(shop, calls, String::new())], BTreeSet::new());
    let mut has_won = vec![false; racers.len()];
    while let Some((mut shop, calls, path)) = open.pop() {
        assert!(path.len() < 60, "{racers:?} never end: {path}");
        if calls.iter().all(NodeCall::is_done) {
            println!("{racers:?}: {path}");
            assert!(!shop.ledgers.iter().any(Ledger::has_owing_carts));
            judge(&shop, &order, racers, &calls);
            for (has_won, call) in has_won.iter_mut().zip(&calls) {
                *has_won |= matches!(call.answer, Some(Answer::Hold { .. }));
            }
        }
        for at in (0..calls.len()).filter(|at| !calls[*at].is_done()) {
            let (mut shop, mut calls) = (shop.restarted(), calls.clone());
            calls[at].step(&mut shop);
            let digests = Vec::from_iter(shop.ledgers.iter().map(Ledger::digest));
            if seen.insert(xxhash_rust::xxh3::xxh3_64(format!("{digests:?}{calls:?}").as_bytes())) {
                open.push((shop, calls, format!("{path}{at}")));
            }
        }
    }
    println!("{racers:?} have {} states", seen.len());
    assert!(!has_won.contains(&false), "{racers:?}: {has_won:?}");
}

#[test]
fn any_two_calls_are_explained_by_their_answers_in_every_interleaving() {
    use Racer::*;
    let all = [Packer, Parcel, Swap(1), Swap(2), Refund, Cancel];
    for (at, first) in all.iter().enumerate() {
        all[at..].iter().for_each(|second| search(&[*first, *second]));
    }
}

#[test]
fn shipment_change_and_refund_are_explained_by_their_answers_in_every_interleaving() {
    for shipment in [Racer::Packer, Racer::Parcel] {
        search(&[shipment, Racer::Swap(1), Racer::Refund]);
    }
}
