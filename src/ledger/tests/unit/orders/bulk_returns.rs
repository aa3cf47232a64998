//! The return of a cancelled item's sales.

use super::filing::FilingShop;
use super::*;
use crate::shop::seats::UnitIds;

/// Returns a sale's sold units, and those that the bulk return has taken.
fn sold_and_taken(sale: &HoldView) -> (u64, u64) {
    (sale.sold, sale.facts.as_ref().map_or(0, |facts| facts.returned_in_bulk))
}

impl OrderShop {
    /// Returns a sale, and checks that a repeat takes nothing and shows the same.
    #[track_caller]
    fn return_in_bulk(&mut self, sale: &HoldView, takes_shipped: bool) -> (u64, u64) {
        let command = return_cancelled(sale.id, takes_shipped);
        let first = sold_and_taken(&self.grant(command.clone()));
        let digest = self.ledger.digest();
        let Answer::Hold { hold, replayed: true } = self.send(command) else { panic!("no replay") };
        assert_eq!((sold_and_taken(&hold), self.ledger.digest()), (first, digest));
        first
    }

    /// Sells a `pass` of two `a` and one `b`. Returns the order's line and both parts.
    fn sell_passes(&mut self, buyer: &str, lines: &str) -> [HoldView; 3] {
        self.define("pass", Some(9), bundle_of(&[("a", 2), ("b", 1)]));
        let order = self.sell(buyer, lines);
        self.lines(&order).try_into().expect("a line and two parts")
    }
}

#[test]
fn bulk_return_takes_what_a_line_still_has_once_and_leaves_the_other_lines() {
    let mut shop = OrderShop::new(9, &unlimited());
    let order = shop.sell("ann", "a*3 b");
    // These units would cover a second return.
    shop.sell("bob", "a*4");
    let line = shop.lines(&order).remove(0);
    shop.grant(take_back(line.id, Some(1), RESTOCK));
    shop.cancel_item("a");
    shop.apply(vec![return_cancelled(line.id, false), return_cancelled(line.id, true)]);
    for ms in [0, AFTER_RETENTION] {
        shop.wait(ms, 99);
        assert_eq!(shop.return_in_bulk(&line, true), (0, 2));
    }
    assert_eq!((shop.states(&order), shop.free("a")), (vec![Sold, Returned, Sold], 5));
    shop.grant(take_back(order.id, None, RESTOCK));
    assert_eq!((shop.free("a"), shop.free("b")), (5, 9));
}

#[test]
fn bulk_return_counts_no_unit_that_the_shop_has_returned_itself() {
    let mut shop = OrderShop::new(9, &unlimited());
    let order = shop.sell("ann", "a*2");
    shop.cancel_item("a");
    shop.grant(take_back(order.id, None, RESTOCK));
    assert_eq!(shop.return_in_bulk(&shop.lines(&order)[0], true), (0, 0));
    assert_eq!(shop.free("a"), 9);
}

#[test]
fn bulk_return_takes_only_a_sale_of_its_tenants_cancelled_item() {
    let mut shop = OrderShop::new(9, &unlimited());
    let order = shop.sell("ann", "a b");
    let lines = shop.lines(&order);
    let held = shop.grant(shop.single("bob", "a", false));
    shop.set_mode("b", Mode::Closed);
    shop.cancel_item("a");
    for hold in [order.id, lines[1].id] {
        assert!(is_invalid(&shop.refusal(return_cancelled(hold, true)), "item"));
    }
    let foreign = ReturnCancelled { hold: lines[0].id, tenant: "u".into(), takes_shipped: true };
    assert_eq!(shop.refusal(Command::ReturnCancelled(foreign)), Refusal::HoldNotFound);
    assert_eq!(shop.return_in_bulk(&held, true), (0, 0));
    assert_eq!((shop.states(&order), shop.read(held.id).state), (vec![Sold; 3], Held));
}

#[test]
fn shipped_units_stay_sold_until_they_are_asked_for_and_are_then_written_off() {
    let mut shop = OrderShop::new(9, &unlimited());
    let order = shop.sell("ann", "a*4");
    let line = shop.lines(&order).remove(0);
    shop.grant(ship(line.id, 3));
    shop.cancel_item("a");
    assert_eq!((shop.return_in_bulk(&line, false), shop.free("a")), ((3, 1), 6));
    shop.grant(take_back(line.id, Some(1), PARCEL));
    assert_eq!((shop.return_in_bulk(&line, false), shop.free("a")), ((2, 1), 7));
    assert_eq!((shop.return_in_bulk(&line, true), shop.free("a")), ((0, 3), 7));
}

#[test]
fn one_command_restocks_the_unshipped_units_and_writes_off_the_shipped_ones() {
    let mut shop = OrderShop::new(9, &unlimited());
    let order = shop.sell("ann", "a*3");
    let line = shop.lines(&order).remove(0);
    shop.grant(ship(line.id, 2));
    shop.cancel_item("a");
    assert_eq!((shop.return_in_bulk(&line, true), shop.free("a")), ((0, 3), 7));
    assert_eq!(listed_ids(&shop.ledger), []);
}

#[test]
fn bulk_return_frees_the_seats_that_a_sale_still_has_and_blocks_shipped_ones() {
    let mut shop = OrderShop::new(9, &unlimited());
    let order = shop.sell("ann", "hall:A.1,A.2 hall:A.3,A.4");
    let lines = shop.lines(&order);
    let Command::Return(one) = take_back(lines[0].id, Some(1), RESTOCK) else { unreachable!() };
    shop.grant(Command::Return(Return { units: Some(UnitIds("A.2".into())), ..one }));
    shop.grant(ship(lines[1].id, 2));
    shop.cancel_item("hall");
    assert_eq!((shop.return_in_bulk(&lines[0], false), shop.free("hall")), ((0, 1), 2));
    assert_eq!((shop.return_in_bulk(&lines[1], false), shop.free("hall")), ((2, 0), 2));
    assert_eq!((shop.return_in_bulk(&lines[1], true), shop.free("hall")), ((0, 2), 2));
}

#[test]
fn cancelled_part_comes_back_alone_and_not_again_with_its_bundle() {
    for is_in_bulk in [true, false] {
        let mut shop = OrderShop::new(9, &unlimited());
        let [pass, date, other_date] = shop.sell_passes("ann", "pass*2");
        shop.sell("bob", "a*4");
        shop.cancel_item("a");
        if is_in_bulk {
            assert_eq!(shop.return_in_bulk(&date, false), (0, 4));
        } else {
            shop.grant(take_back(date.id, None, RESTOCK));
        }
        assert_eq!([&pass, &date, &other_date].map(|it| shop.read(it.id).sold), [2, 0, 2]);
        let returned = shop.grant(take_back(pass.id, None, RESTOCK));
        assert_eq!(returned.bundle().expect("a return").stayed_sold(), [0_usize; 0]);
        assert_eq!(["pass", "a", "b"].map(|item| shop.free(item)), [9, 5, 9]);
    }
}

#[test]
fn part_leaves_its_bundle_only_whole_and_only_if_it_is_cancelled() {
    let mut shop = OrderShop::new(9, &unlimited());
    let [_, date, other_date] = shop.sell_passes("ann", "pass");
    shop.cancel_item("a");
    assert!(is_invalid(&shop.refusal(take_back(date.id, Some(1), RESTOCK)), "quantity"));
    let refusal = shop.refusal(take_back(other_date.id, None, RESTOCK));
    assert!(matches!(refusal, Refusal::PartOfBundle { .. }), "{refusal:?}");
}

#[test]
fn cancelled_bundle_brings_its_parts_back_once() {
    let mut shop = OrderShop::new(9, &unlimited());
    let [pass, date, other_date] = shop.sell_passes("ann", "pass*3");
    shop.grant(ship(pass.id, 1));
    shop.cancel_item("pass");
    shop.cancel_item("a");
    assert_eq!(shop.return_in_bulk(&pass, false), (1, 2));
    assert_eq!(["pass", "a", "b"].map(|item| shop.free(item)), [8, 7, 8]);
    assert_eq!(shop.return_in_bulk(&pass, true), (0, 3));
    assert_eq!(shop.return_in_bulk(&date, true), (0, 0));
    assert_eq!(shop.read(other_date.id).sold, 0);
    assert_eq!(["pass", "a", "b"].map(|item| shop.free(item)), [8, 7, 8]);
}

#[test]
fn filed_sale_counts_as_shipped_unless_its_item_never_ships() {
    for (ships, unasked, free) in [(true, (2, 0), 7), (false, (0, 2), 9)] {
        let mut definition = unlimited();
        definition.settings.ships = Some(ships);
        let mut shop = FilingShop::new();
        shop.send(Command::Define(Define { name: named("a"), definition, ..Define::default() }));
        let (_, lines) = shop.sell("ann", "a*2");
        shop.send(cancel_item(named("a")));
        for (day, takes_shipped, expected) in
            [(92, false, unasked), (94, true, (0, 2)), (96, true, (0, 2))]
        {
            shop.reach_day(day);
            assert_eq!(shop.rows(), 1, "day {day}");
            let sale = shop.grant(return_cancelled(lines[0].id, takes_shipped));
            assert_eq!(sold_and_taken(&sale), expected, "day {day}");
        }
        assert_eq!(shop.free("a"), free);
    }
}
