//! The rules that schema version 7 changes after a sale. Each entry is compared with a restart.

use super::bundles::{sell, sold, sold_shop, unlimited};
use super::cart_shop::*;
use super::version_6::switch_rules;
use super::*;
use crate::server::ledger::cart::{LINES_MAX, reconcile_returns};
use crate::server::ledger::record::encoding::RECORD_BYTES_MAX;

const VERSIONS: [SchemaVersion; 2] = [SchemaVersion::SIXTH, SchemaVersion::SEVENTH];
/// The last moment at which the sales of the first hour are remembered.
const END_OF_SALES: u64 = 14_402_999;

/// Sells a cart with `quantity` tickets and these lines.
fn sale(version: SchemaVersion, quantity: u64, lines: &[usize]) -> (TestShop, HoldId) {
    let mut shop = TestShop::new(QUANTITY_MAX, &unlimited());
    shop.0.iter_mut().for_each(|ledger| switch_rules(ledger, version));
    let mut order = order(&"Ā".repeat(64), &[&[TICKET], lines].concat());
    (order.cart.key, order.cart.reference) = ("k".repeat(128), order.cart.buyer.clone());
    order.cart.quantity = quantity;
    let cart = sell(&mut shop, &order);
    (shop, cart)
}

fn exchange(number: usize, hold: HoldId) -> Command {
    let mut place = one_of(number, "bob");
    let returned = ReturnedUnits { hold, quantity: 1, ..ReturnedUnits::default() };
    place.options.returns = Some(Box::new(returned));
    Command::Place(place)
}

#[test]
fn log_of_version_6_keeps_its_answers() {
    let results = VERSIONS.map(|version| {
        let (mut shop, cart) = sale(version, 3, &[PARKING]);
        shop.send(take_back(cart, Some(1), RESTOCK));
        shop.tick(0, AFTER_RETENTION);
        shop.send(take_back(cart, Some(1), RESTOCK));
        shop.send(exchange(PARKING, shop.holds()[1].id));
        sold(&mut shop)
    });
    assert_eq!(results, [vec![1, 1], vec![2, 0, 0]]);
}

#[test]
fn exchange_that_has_lapsed_keeps_its_key_like_a_return() {
    let (mut shop, cart) = sale(SchemaVersion::SEVENTH, 3, &[PARKING]);
    shop.send(exchange(TICKET, cart));
    shop.tick(0, AFTER_RETENTION);
    let again = shop.send(exchange(TICKET, cart));
    assert!(matches!(again, Answer::Refused(Refusal::HoldExpired { .. })), "{again:?}");
    assert_eq!(sold(&mut shop), [2, 0, 1]);
}

#[test]
fn each_late_change_keeps_its_sale_for_exactly_one_retention_of_receipts() {
    let (mut shop, cart) = sale(SchemaVersion::SEVENTH, 3, &[PARKING]);
    let mut last = END_OF_SALES;
    for command in [ship(cart, 1), take_back(cart, None, PARCEL), take_back(cart, None, RESTOCK)] {
        shop.tick(0, last);
        assert!(matches!(shop.send(command), Answer::Hold { replayed: false, .. }));
        last += settings().receipt_retention_ms - 1;
    }
    for (now, holds) in [(last, 1), (last + 1, 0)] {
        shop.tick(0, now);
        assert_eq!(holds_of(&shop.0[0], TICKET).len(), holds);
    }
    assert!(shop.0[0].buckets.values().all(|bucket| bucket.holds.kept_until.is_empty()));
}

#[test]
fn full_record_keeps_every_parcels_receipt_and_its_share_of_a_page() {
    const MANY: u64 = QUANTITY_MAX / 64;
    let (mut shop, cart) = sale(SchemaVersion::SEVENTH, QUANTITY_MAX, &[PARKING; LINES_MAX]);
    let mut send = |command| {
        let (answer, mut bytes) = (enter(&mut shop.0[0], END_OF_SALES, command), Vec::new());
        shop.0[0].hold(&cart, "t").expect("the cart").record.encode(&mut bytes);
        // The sale could also have the longest note.
        assert!(bytes.len() + 130 <= RECORD_BYTES_MAX, "{}", bytes.len());
        answer
    };
    let Command::Confirm(again) = confirm(cart, "", Some(QUANTITY_MAX), false) else { panic!() };
    for key in (0..40).map(|n| format!("c{n}")) {
        send(Command::Confirm(Confirm { reference: Some(key.clone()), key, ..again.clone() }));
    }
    send(exchange(TICKET, cart));
    let Command::Return(all) = take_back(cart, None, PARCEL) else { panic!() };
    let parcel = |n: u64| Command::Return(Return { key: n.to_string(), ..all.clone() });
    send(ship(cart, MANY));
    let mut parcels = 0;
    while let Answer::Hold { .. } = send(parcel(parcels)) {
        send(ship(cart, (parcels + 2) * MANY));
        assert!(matches!(send(parcel(parcels)), Answer::Hold { replayed: true, .. }));
        parcels += 1;
    }
    assert!((30..40).contains(&parcels), "{parcels}");
    send(give_back(cart));
    assert!(matches!(send(parcel(parcels)), Answer::Hold { hold, .. } if hold.sold == 0));
}

#[test]
fn recovery_repeats_a_parcel_that_only_one_shard_knows() {
    for lost in 0..2 {
        let (mut shop, cart) = sold_shop();
        let before = restarted(&mut shop.0[lost]);
        shop.send(ship(cart, 1));
        shop.send(take_back(cart, None, DAMAGED_PARCEL));
        assert_eq!(sold(&mut shop), [1, 2, 1]);
        shop.0[lost] = before;
        assert_eq!(reconcile_returns(&mut shop.0).len(), 1 - lost);
        assert_eq!(sold(&mut shop), [1, 2, 1]);
        assert_eq!(Vec::from_iter(shop.holds().iter().map(HoldView::came_back)), [1, 2, 1]);
        assert_eq!(written_off(&shop.0[1], PARKING), 2);
    }
}
