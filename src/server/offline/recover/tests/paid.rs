//! The ledger's rules for paid sales, where they depend on the order of entries and on time.

use holdfast_ledger::shop::cart::CartOrder;
use holdfast_ledger::{
    Answer, Command, Definition, HoldState, Ledger, Mode, Place, Precheck, Refusal, SchemaVersion,
    SetMode, ShardId,
};

use super::sales::{Shop, item, place};
use crate::kit;
use crate::offline::recover::pause::apply_command;

const DAY_MS: u64 = 86_400_000;

pub(super) fn upgrade(ledger: &mut Ledger, version: SchemaVersion) {
    kit::apply_in(version, ledger, 0, Vec::new());
}

pub(super) fn shop(total: u64, version: SchemaVersion) -> Shop {
    let mut shop = Shop::new(total, &Definition::default(), DAY_MS / 24);
    shop.0.iter_mut().for_each(|ledger| upgrade(ledger, version));
    shop
}

fn paid(mut place: Place) -> Place {
    place.options.paid = true;
    place
}

fn set_mode(shop: &mut Shop, number: u16, mode: Mode) {
    shop.send(number, Command::SetMode(SetMode { name: item(number), mode }));
}

fn reads_as_sold(shop: &Shop, place: Place) -> bool {
    let found = shop.0[0].precheck(&Command::Place(place));
    matches!(found, Precheck::Answer(Answer::Refused(Refusal::HoldConfirmed { .. })))
}

#[test]
fn resume_that_overtakes_a_paid_sale_refuses_it_but_not_its_replay() {
    let mut shop = shop(5, SchemaVersion(7));
    set_mode(&mut shop, 0, Mode::Paused);
    let [first, late] = ["ann", "bob"].map(|buyer| Command::Place(paid(place(0, buyer, 1))));
    shop.send(0, first.clone());
    assert!(matches!(shop.0[0].precheck(&late), Precheck::Admit(_)));
    set_mode(&mut shop, 0, Mode::Open);
    assert!(matches!(apply_command(&mut shop.0, ShardId(0), late), Some(Answer::Refused(_))));
    assert!(matches!(shop.send(0, first), Answer::Hold { replayed: true, .. }));
    assert_eq!(shop.sold(0), "ann 1");
}

#[test]
fn due_hold_counts_as_free_only_once() {
    // Each entry sweeps 512 holds, so the last ones are still due when the sales arrive.
    let mut shop = shop(1_600, SchemaVersion(7));
    for buyer in 1..1_600 {
        shop.hold(&Place { ttl_ms: Some(1_000), ..place(0, &buyer.to_string(), 1) });
    }
    shop.hold(&Place { ttl_ms: Some(2_000), ..place(0, "ann", 1) });
    set_mode(&mut shop, 0, Mode::Paused);
    shop.pass(3_000);
    shop.hold(&paid(place(0, "ann", 1)));
    shop.hold(&paid(place(0, "bob", 1_600)));
    let figures = shop.0[0].figures();
    assert_eq!((figures.units_sold, figures.units_held, figures.invariant_broken), (1_601, 0, 0));
    assert_eq!(Vec::from_iter(shop.0[0].deficits()), [(item(0), 1)]);
}

#[test]
fn paid_cart_that_is_interrupted_twice_is_still_recorded_once() {
    let mut shop = shop(5, SchemaVersion(7));
    (0..2).for_each(|number| set_mode(&mut shop, number, Mode::Paused));
    let order = CartOrder { cart: paid(place(0, "ann", 1)), lines: vec![paid(place(1, "ann", 2))] };
    for steps in [1, 1, 3] {
        shop.pass(60_000);
        shop.drive(&order, steps);
    }
    let cart = shop.holds(&item(0), HoldState::Held).remove(0);
    shop.send(0, Command::Confirm(cart.paid_confirm()));
    assert!(reads_as_sold(&shop, place(0, "ann", 1)));
    assert_eq!(shop.recover(&[place(0, "ann", 1), place(1, "ann", 2)]).sales.known, 2);
    assert_eq!([shop.sold(0), shop.sold(1)], ["ann 1", "ann 2"]);
}

#[test]
fn expired_cart_leads_to_its_substitute_for_as_long_as_sales_are_kept() {
    for version in [SchemaVersion(6), SchemaVersion(7)] {
        let mut shop = shop(5, version);
        shop.cart("ann", 3);
        shop.pass(700_000);
        shop.recover(&[place(0, "ann", 1)]);
        let cart = shop.holds(&item(0), HoldState::Expired).remove(0);
        assert!(cart.replaced_by().is_some());
        assert!(reads_as_sold(&shop, place(0, "ann", 1)));
        shop.send(0, cart.lines_ended(ShardId(0)));
        shop.pass(80 * DAY_MS);
        assert!(reads_as_sold(&shop, place(0, "ann", 1)));
        shop.hold(&paid(place(0, "ann", 1)));
        assert_eq!(shop.sold(0), "ann 1");
        shop.pass(20 * DAY_MS);
        assert_eq!(shop.0[0].figures().holds_ended, 0);
        assert_eq!(shop.0[0].sales_by_bucket().map(|(_, forgotten, _)| forgotten).sum::<u64>(), 1);
    }
}

#[test]
fn deficit_is_recorded_in_data_of_any_version_and_spares_unpaid_holds() {
    let mut shop = shop(3, SchemaVersion(6));
    shop.pass(DAY_MS / 24);
    shop.hold(&place(0, "x", 1));
    let gives_way = shop.hold(&place(2, "y", 2));
    let found = shop.recover(&[place(0, "ann", 5), place(2, "bob", 2)]);
    assert_eq!(shop.sold(0), "ann 5");
    assert_eq!((found.doubts.len(), found.sales.released), (1, vec![gives_way.to_string()]));
}
