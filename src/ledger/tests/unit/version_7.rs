//! The rules that schema version 7 changes after a sale. Each entry is compared with a restart.

use super::bundles::{sell, sold, sold_shop, unlimited};
use super::cart_shop::*;
use super::kit::switch_rules;
use super::*;
use crate::holds::record::encoding::RECORD_BYTES_MAX;
use crate::shop::cart::{LINES_MAX, LineReceipt, reconcile_returns};

const VERSIONS: [SchemaVersion; 2] = [SchemaVersion(6), SchemaVersion(7)];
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
    let (mut shop, cart) = sale(SchemaVersion(7), 3, &[PARKING]);
    shop.send(exchange(TICKET, cart));
    shop.tick(0, AFTER_RETENTION);
    let again = shop.send(exchange(TICKET, cart));
    assert!(matches!(again, Answer::Refused(Refusal::HoldExpired { .. })), "{again:?}");
    assert_eq!(sold(&mut shop), [2, 0, 1]);
}

#[test]
fn late_shipment_of_version_6_does_not_keep_its_sale() {
    let kept = VERSIONS.map(|version| {
        let (mut shop, cart) = sale(version, 3, &[PARKING]);
        shop.tick(0, END_OF_SALES);
        shop.send(ship(cart, 1));
        shop.tick(0, END_OF_SALES + 1);
        holds_of(&shop.0[0], TICKET).len()
    });
    assert_eq!(kept, [0, 1]);
}

#[test]
fn version_6_stores_neither_a_successor_nor_an_equal_count() {
    let stored = VERSIONS.map(|version| {
        let (mut shop, _) = sale(version, 1, &[PARKING]);
        shop.send(Command::Place(one_of(SHIRT, "ann")));
        let old = holds_of(&shop.0[0], SHIRT)[0].id;
        shop.send(confirm(old, "pay", None, false));
        assert!(matches!(shop.send(exchange(SHIRT, old)), Answer::Hold { .. }));
        let mut count = |key: &str| {
            let (name, key, reason) = (item(SHIRT), key.to_owned(), String::new());
            let (stock, _) = shop.0[0].stock_here(name.borrowed()).expect("the item");
            let if_revision = stock.facts.expect("a local read has facts").revision;
            let counted = Some(CountedUnits { on_hand: 5, shipped: 0 });
            let report = ShelfReport { counted, allowance: None };
            match shop.send(Command::Count(Count {
                name,
                key,
                if_revision,
                report,
                reason,
                shipped_elsewhere: None,
                promised_elsewhere: None,
            })) {
                Answer::Item { item, .. } => item.revision,
                other => panic!("{other:?}"),
            }
        };
        [count("first") < count("equal"), shop.holds().iter().any(|it| it.replaced_by().is_some())]
    });
    assert_eq!(stored, [[false; 2], [true; 2]]);
}

/// A cart's hash covers the encoded options, so its retry after an upgrade would be another order.
#[test]
fn unused_new_fields_of_a_placement_are_not_encoded() {
    let options = PlaceOptions { returns: Some(Box::default()), ..PlaceOptions::default() };
    let encoded = serde_json::to_string(&options).expect("JSON");
    for field in ["confirm", "paid", "write_off", "after_shipment"] {
        assert!(!encoded.contains(field), "{field} is in {encoded}");
    }
}

/// An older node would ignore the field, and apply another command.
#[test]
fn each_new_field_raises_the_version_of_its_command() {
    let (mut shop, hold) = sold_shop();
    shop.send(ship(hold, 1));
    shop.send(take_back(hold, None, PARCEL));
    let delivery = shop.holds()[0].owed_returns().expect("the parts have not heard of the parcel");
    let mut commands = Vec::from_iter(delivery.messages().map(|(_, command)| command));
    commands.extend(delivery.conclusion(|_, _| Some(LineReceipt::Returned)));
    let returning = |write_off, after_shipment| {
        let returned = ReturnedUnits { write_off, after_shipment, ..ReturnedUnits::default() };
        PlaceOptions { returns: Some(Box::new(returned)), ..PlaceOptions::default() }
    };
    let options = [
        returning(true, false),
        returning(false, true),
        PlaceOptions { confirm: true, ..returning(false, false) },
        PlaceOptions { paid: true, ..PlaceOptions::default() },
    ];
    commands.extend(options.map(|options| Command::Place(Place { options, ..Place::default() })));
    let settings = ItemSettings { sold_retention_ms: Some(1), ..ItemSettings::default() };
    let (key, change, reason) = ("k".into(), Change::Lower(1), String::new());
    commands.extend([
        take_back(hold, None, PARCEL),
        Command::Return(Return { is_orphan: true, ..Return::default() }),
        create(TICKET, 1, Definition { settings, ..definition() }),
        Command::Adjust(Adjust {
            name: name(),
            key,
            change,
            reason,
            only_free: true,
            protect: None,
        }),
    ]);
    for command in commands {
        assert_eq!(command.since(), SchemaVersion(7), "{command:?}");
    }
}

#[test]
fn each_late_change_keeps_its_sale_for_exactly_one_retention_of_receipts() {
    let (mut shop, cart) = sale(SchemaVersion(7), 3, &[PARKING]);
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
    let (mut shop, cart) = sale(SchemaVersion(7), QUANTITY_MAX, &[PARKING; LINES_MAX]);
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
