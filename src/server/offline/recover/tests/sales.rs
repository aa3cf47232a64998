//! Paid sales are recorded once, whatever the ledgers have lost of them.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_ledger::shop::cart::{BundlePart, CartDriver, CartOrder, CartSurvey};
use holdfast_ledger::shop::seats::plan::{RowPlaces, RowPlan, SectionRecord};
use holdfast_ledger::shop::seats::{UnitChoice, UnitIds};
use holdfast_ledger::{
    Answer, BucketId, Command, Confirm, Define, DefineSpread, Definition, Found, HoldId, HoldState,
    HoldView, ItemName, ItemRef, ItemSettings, KeyScope, Ledger, Mode, NodeId, Place, PlaceOptions,
    Query, RegionPlan, Release, SchemaVersion, SetMode, SetSection, ShardId, UnixMs, Void,
    WaitingRules, home_shard,
};

use super::{HOME, OTHER, Scenario, settings};
use crate::clock::WallClock;
use crate::kit;
use crate::offline::recover::pause::apply_command;
use crate::offline::recover::reconciliation::{Reconciliation, reconcile_shards};
use crate::offline::recover::transfers::gather;
use crate::offline::recover::{PaidSale, RecoveryOptions, roster};
use crate::routing::MemberSpec;

/// Two shards whose time is the present, so that their holds are live at the recovery.
pub(super) struct Shop(pub(super) Vec<Ledger>);

/// Returns the name of an item. An item's number modulo 2 is its shard.
pub(in crate::offline::recover) fn item(number: u16) -> ItemName {
    let mut names = (0..).map(|n| ItemName { tenant: "t".into(), item: format!("{number}-{n}") });
    names.find(|name| home_shard(name.borrowed(), 2).0 == number % 2).expect("some name")
}

pub(super) fn place(number: u16, buyer: &str, quantity: u64) -> Place {
    kit::place(item(number), Some(buyer), &format!("order-{buyer}"), quantity)
}

fn seats(buyer: &str, ids: &str) -> Place {
    let choice = Some(UnitChoice::Named(UnitIds(ids.replace(' ', "\n"))));
    let options = PlaceOptions { choice, ..PlaceOptions::default() };
    Place { options, ..place(0, buyer, ids.split(' ').count() as u64) }
}

fn scope(place: &Place) -> KeyScope {
    place.borrowed().key_scope().owned()
}

impl Shop {
    /// Creates the items 0, 1 and 2, whose ledgers ended `age_ms` ago.
    pub(super) fn new(total: u64, definition: &Definition, age_ms: u64) -> Shop {
        let mut shop = Shop([HOME, OTHER].map(|it| Ledger::new(it, settings(2))).into());
        shop.pass(WallClock::system().now().0 - age_ms);
        for number in 0..3 {
            let (name, definition, regions) = (item(number), definition.clone(), BTreeMap::new());
            let define = Define {
                name,
                total: Some(total),
                regions,
                definition,
                if_revision: None,
                ..Define::default()
            };
            shop.send(number, Command::Define(define));
        }
        shop
    }

    pub(super) fn plain(total: u64) -> Shop {
        Shop::new(total, &Definition::default(), 0)
    }

    /// Makes item 0 a hall with the seats `A.1` to `A.4`.
    fn hall() -> Shop {
        let mut shop = Shop::plain(0);
        let mut record = SectionRecord { name: "A".into(), resale: true, ..Default::default() };
        RowPlan { places: RowPlaces::Numbers { first: 1, last: 4, step: 1 }, ..RowPlan::default() }
            .append_to(&mut record.rows);
        let set = SetSection { name: item(0), record, ..SetSection::default() };
        shop.send(0, Command::SetSection(set));
        shop
    }

    pub(super) fn pass(&mut self, ms: u64) {
        for ledger in &mut self.0 {
            kit::apply(ledger, ledger.now().0 + ms, Vec::new());
        }
    }

    #[track_caller]
    pub(super) fn send(&mut self, number: u16, command: Command) -> Answer {
        let answer = apply_command(&mut self.0, ShardId(number % 2), command.clone());
        let answer = answer.expect("such a shard").expanded_for(&command);
        assert!(!matches!(answer, Answer::Refused(_)), "{answer:?}");
        answer
    }

    pub(super) fn hold(&mut self, place: &Place) -> HoldId {
        let shard = home_shard(place.name.borrowed(), 2).0;
        let answer = self.send(shard, Command::Place(place.clone()));
        let Answer::Hold { hold, .. } = answer else { panic!("{answer:?}") };
        hold.id
    }

    fn sell(&mut self, place: &Place) {
        let (hold, tenant, key) = (self.hold(place), "t".to_owned(), "pay".to_owned());
        let confirm = Confirm {
            hold,
            tenant,
            key,
            quantity: None,
            reacquire: false,
            reference: None,
            units: None,
        };
        self.send(hold.home.0, Command::Confirm(confirm));
    }

    /// Runs `steps` of a cart of item 0 with a line on item 1: the cart, the line, its completion.
    pub(super) fn cart(&mut self, buyer: &str, steps: usize) {
        self.cart_on(0, buyer, steps);
    }

    fn cart_on(&mut self, own: u16, buyer: &str, steps: usize) {
        let order = CartOrder { cart: place(own, buyer, 1), lines: vec![place(1, buyer, 2)] };
        self.drive(&order, steps);
    }

    pub(super) fn drive(&mut self, order: &CartOrder, steps: usize) {
        let site = |line| self.0.iter().find_map(|it| it.site_of(line)).expect("an item");
        let (sites, lives): (Vec<_>, Vec<_>) = order.lines.iter().map(site).unzip();
        let shards = [vec![0], sites.iter().map(|site| site.shard.0).collect(), vec![0]].concat();
        let (life_ms, doubtful) = (lives[0], Vec::new());
        let survey = CartSurvey { sites, life_ms, doubtful, refused: None, open_by: UnixMs(0) };
        let mut driver = CartDriver::new(order, survey);
        for number in shards.into_iter().take(steps) {
            let (step, command) = driver.pending().remove(0);
            let answer = self.send(number, command);
            driver.advance(step, answer);
        }
    }

    pub(super) fn recover(&mut self, paid: &[Place]) -> Reconciliation {
        let sale = |(row, place): (usize, &Place)| {
            let seats = match &place.options.choice {
                Some(UnitChoice::Named(ids)) => ids.iter().map(str::to_owned).collect(),
                Some(UnitChoice::Best(_)) | None => Vec::new(),
            };
            let order_reference = place.reference.clone();
            PaidSale { order_reference, ..PaidSale::new(row, scope(place), place.quantity, seats) }
        };
        let sales = Some((paid.iter().enumerate().map(sale).collect(), WallClock::system()));
        reconcile_shards(
            &mut self.0,
            &RecoveryOptions { sales, ..Default::default() },
            &Default::default(),
        )
        .expect("paused")
    }

    pub(super) fn holds(&self, name: &ItemName, state: HoldState) -> Vec<HoldView> {
        let (name, state) = (name.clone(), Some(state));
        let query = Query::Holds { name, buyer: None, state, after: None, limit: 99 };
        let of = |ledger: &Ledger| {
            let Found::Holds { holds, .. } = ledger.run_query(&query) else { return Vec::new() };
            holds
        };
        self.0.iter().flat_map(of).collect()
    }

    /// Describes an item's holds in one state, as in `ann 2, bob 1`.
    pub(super) fn show(&self, number: u16, state: HoldState) -> String {
        let show = |hold: HoldView| {
            let units = if state == HoldState::Sold { hold.sold } else { hold.quantity };
            let seats = hold.facts.and_then(|facts| facts.units).map(|units| units.join(" "));
            format!("{} {}", hold.buyer.unwrap_or_default(), seats.unwrap_or(units.to_string()))
        };
        let mut holds: Vec<_> = self.holds(&item(number), state).into_iter().map(show).collect();
        holds.sort();
        holds.join(", ")
    }

    pub(super) fn sold(&self, number: u16) -> String {
        self.show(number, HoldState::Sold)
    }
}

/// Returns the numbers of known, confirmed and placed sales, and the rows that are listed.
fn counts(found: &Reconciliation) -> ([usize; 3], Vec<usize>) {
    let report = &found.sales;
    (
        [report.known, report.confirmed, report.placed],
        report.unfit.iter().map(|it| it.row).collect(),
    )
}

#[test]
fn each_paid_sale_is_sold_once_and_a_second_recovery_adds_nothing() {
    // After two hours the held hold has expired by the clock, but not in its ledger.
    for age_ms in [0, 7_200_000] {
        let mut shop = Shop::new(20, &Definition::default(), age_ms + 2_000);
        let paid = ["ann", "bob", "cy", "dee"].map(|buyer| place(0, buyer, 2));
        shop.sell(&paid[0]);
        let expired = shop.hold(&Place { ttl_ms: Some(1_000), ..paid[2].clone() });
        shop.pass(2_000);
        shop.hold(&Place { quantity: 3, ..paid[1].clone() });
        assert_eq!(counts(&shop.recover(&paid)), ([1, 1, 2], vec![]));
        assert_eq!(shop.sold(0), "ann 2, bob 2, cy 2, dee 2");
        assert!(shop.holds(&item(0), HoldState::Sold).iter().any(|hold| hold.id == expired));
        assert_eq!(counts(&shop.recover(&paid)), ([4, 0, 0], vec![]));
    }
}

#[test]
fn sale_that_is_placed_again_gets_no_id_of_a_lost_hold() {
    let mut lost = Shop::plain(5);
    let mut shop = Shop::plain(5);
    let id = lost.hold(&place(0, "ann", 1));
    shop.recover(&[place(0, "ann", 1)]);
    assert_ne!(shop.holds(&item(0), HoldState::Sold)[0].id, id);
}

#[test]
fn unpaid_holds_give_way_only_as_far_as_a_paid_sale_needs() {
    let mut shop = Shop::plain(3);
    for buyer in ["x", "y", "z"] {
        shop.hold(&place(0, buyer, 1));
    }
    let found = shop.recover(&[place(0, "ann", 2), place(0, "bob", 9)]);
    assert_eq!((counts(&found), found.sales.released.len()), (([0, 0, 2], vec![]), 2));
    assert_eq!(shop.sold(0), "ann 2, bob 9");
    assert_eq!(shop.holds(&item(0), HoldState::Held).len(), 1, "no release would cover bob");
    assert_eq!(found.doubts.len(), 1, "{:?}", found.doubts);
}

#[test]
fn pause_window_limit_and_waiting_list_do_not_refuse_a_paid_sale() {
    let settings = ItemSettings { waiting: Some(WaitingRules::default()), ..Default::default() };
    let mut definition = Definition { limit_per_buyer: Some(1), settings, ..Definition::default() };
    let mut shop = Shop::new(3, &definition, 0);
    let options = PlaceOptions { wait_ms: Some(60_000), ..PlaceOptions::default() };
    let waits = ["w1", "w2"].map(|buyer| Place { options: options.clone(), ..place(0, buyer, 1) });
    for place in ["x", "y", "z"].map(|buyer| place(0, buyer, 1)).iter().chain(&waits) {
        shop.hold(place);
    }
    definition.opens_at = Some(UnixMs(u64::MAX >> 20));
    let (name, regions) = (item(0), BTreeMap::new());
    shop.send(
        0,
        Command::Define(Define {
            name,
            total: None,
            regions,
            definition,
            if_revision: None,
            ..Define::default()
        }),
    );
    shop.send(0, Command::SetMode(SetMode { name: item(0), mode: Mode::Paused }));
    assert_eq!(counts(&shop.recover(&[place(0, "ann", 2), waits[1].clone()])), ([0, 0, 2], vec![]));
    assert_eq!(
        (shop.sold(0), shop.show(0, HoldState::Waiting)),
        ("ann 2, w2 1".into(), "w1 1".into())
    );
}

#[test]
fn sale_that_contradicts_the_ledger_is_listed_with_its_item() {
    let mut shop = Shop::plain(9);
    let (released, voided, smaller) = (place(0, "ann", 1), place(0, "bob", 1), place(0, "cy", 1));
    let (hold, tenant, key) = (shop.hold(&released), "t".to_owned(), "r".to_owned());
    shop.send(0, Command::Release(Release { hold, tenant, key, reason: None }));
    shop.send(0, Command::Void(Void { scope: scope(&voided) }));
    shop.sell(&smaller);
    shop.send(2, Command::SetMode(SetMode { name: item(2), mode: Mode::Closed }));
    let elsewhere = Place { region: Some("mars".into()), ..place(0, "dee", 1) };
    let larger = Place { quantity: 2, ..smaller };
    let paid = [released, voided, larger, elsewhere, place(2, "ed", 1), place(7, "flo", 1)];
    let found = shop.recover(&paid);
    assert_eq!(counts(&found), ([0, 0, 0], vec![0, 1, 2, 3, 4, 5]));
    let doubts: Vec<_> = found.doubts.iter().map(|doubt| doubt.item.clone()).collect();
    assert_eq!(doubts, [0, 2, 7].map(|number| item(number).item));
    assert_eq!(shop.sold(0), "cy 1");
}

#[test]
fn known_sale_in_another_spelling_is_listed_instead_of_sold_again() {
    let row = |buyer: Option<&str>, key: &str| Place {
        buyer: buyer.map(str::to_owned),
        key: key.to_owned(),
        ..place(0, "", 1)
    };
    for (rows, expected) in [
        (vec![row(None, "0042")], ([0, 0, 0], vec![0])),
        (vec![row(Some("7"), "42")], ([0, 0, 0], vec![0])),
        (vec![row(Some("'007"), "'0042")], ([0, 0, 0], vec![0])),
        // Another buyer may use the same key.
        (vec![row(Some("8"), "0042")], ([0, 0, 1], vec![])),
        (vec![row(Some("007"), "0042"), row(Some("7"), "42")], ([1, 0, 0], vec![1])),
    ] {
        let mut shop = Shop::plain(9);
        shop.sell(&row(Some("007"), "0042"));
        assert_eq!(counts(&shop.recover(&rows)), expected, "{rows:?}");
    }
    let mut shop = Shop::plain(9);
    shop.cart("ann", 3);
    let rows = [0, 1].map(|number| Place { buyer: None, ..place(number, "ann", 1) });
    assert_eq!(counts(&shop.recover(&rows)), ([0, 0, 0], vec![0, 1]), "a cart's line too");
}

#[test]
fn paid_seats_are_taken_from_an_unpaid_hold_but_never_from_a_sale() {
    let mut shop = Shop::hall();
    shop.sell(&seats("ann", "A.1"));
    shop.hold(&seats("x", "A.2"));
    shop.hold(&seats("bob", "A.3 A.4"));
    let paid = [
        seats("ann", "A.1"),
        seats("bob", "A.3"),
        seats("cy", "A.2 A.4"),
        seats("dee", "A.1"),
        place(0, "ed", 1),
    ];
    assert_eq!(counts(&shop.recover(&paid)), ([1, 1, 1], vec![3, 4]));
    assert_eq!(shop.sold(0), "ann A.1, bob A.3, cy A.2 A.4");
}

#[test]
fn paid_cart_is_whole_wherever_its_log_ends() {
    for steps in 0..=3 {
        for has_expired in [false, true] {
            // A file may lack the rows of lines that the cart still knows.
            for rows in if steps < 2 { 2..=2 } else { 1..=2 } {
                let mut shop = Shop::new(9, &Definition::default(), 700_000);
                shop.cart("ann", steps);
                shop.pass(if has_expired { 700_000 } else { 0 });
                let found = shop.recover(&[place(0, "ann", 1), place(1, "ann", 2)][..rows]);
                let case = format!("{steps} steps, {rows} rows, expired: {has_expired}");
                assert_eq!(
                    (shop.sold(0), shop.sold(1)),
                    ("ann 1".into(), "ann 2".into()),
                    "{case}"
                );
                assert_eq!((found.doubts, found.broken_carts), (vec![], vec![]), "{case}");
            }
        }
    }
}

#[test]
fn cart_that_lost_a_line_without_a_row_is_listed() {
    let mut shop = Shop::plain(9);
    shop.cart("ann", 1);
    let found = shop.recover(&[place(0, "ann", 1)]);
    assert_eq!((found.broken_carts.len(), counts(&found)), (1, ([0, 0, 0], vec![0])));
    assert!(found.doubts.iter().any(|doubt| doubt.item == item(1).item));
}

#[test]
fn two_carts_with_one_key_are_each_sold_once() {
    let mut shop = Shop::plain(9);
    shop.cart_on(0, "ann", 3);
    shop.cart_on(2, "ann", 3);
    let found = shop.recover(&[place(0, "ann", 1), place(2, "ann", 1), place(1, "ann", 4)]);
    assert_eq!(counts(&found), ([0, 3, 0], vec![]));
    assert_eq!([0, 1, 2].map(|number| shop.sold(number)), ["ann 1", "ann 2, ann 2", "ann 1"]);
}

#[test]
fn sold_line_of_a_lost_cart_is_listed_instead_of_sold_again() {
    let paid = [place(0, "ann", 1), place(1, "ann", 2)];
    let (mut ahead, mut shop) = (Shop::plain(9), Shop::plain(9));
    ahead.cart("ann", 3);
    ahead.recover(&paid);
    shop.0[1] = ahead.0.remove(1);
    assert_eq!(counts(&shop.recover(&paid)), ([0, 0, 1], vec![1]));
    assert_eq!([shop.sold(0), shop.sold(1)], ["ann 1", "ann 2"]);
}

#[test]
fn no_hold_gives_way_for_units_that_another_regions_floor_keeps() {
    let mut shop = Shop::plain(0);
    let plan = |quota, floor| RegionPlan { quota, floor, buckets: 1 };
    let regions = BTreeMap::from([("eu".into(), plan(1, 0)), ("us".into(), plan(5, 5))]);
    let shards = regions.keys().map(|name: &String| (name.clone(), vec![HOME])).collect();
    let definition = Definition::default();
    let define = Define {
        name: item(4),
        total: Some(6),
        regions,
        definition,
        if_revision: None,
        ..Define::default()
    };
    shop.send(4, Command::DefineSpread(DefineSpread { define, shards }));
    let in_europe = |buyer, units| Place { region: Some("eu".into()), ..place(4, buyer, units) };
    let id = shop.hold(&in_europe("x", 1));
    // All stock begins in the first bucket.
    gather(&mut shop.0, ItemRef { home: id.home, item: id.item }, &[(BucketId(1), 5)].into());
    let found = shop.recover(&[in_europe("ann", 2)]);
    assert_eq!((counts(&found), found.sales.released.len()), (([0, 0, 0], vec![0]), 0));
}

#[test]
fn unpaid_cart_gives_way_as_a_whole() {
    let mut shop = Shop::plain(2);
    shop.cart("x", 3);
    assert_eq!(counts(&shop.recover(&[place(1, "ann", 1)])), ([0, 0, 1], vec![]));
    let released = [0, 1].map(|number| shop.show(number, HoldState::Released));
    assert_eq!(released, ["x 1", "x 2"]);
}

/// The lost log had moved the units to the buyers' bucket.
#[test]
fn sales_on_a_spread_item_get_their_units_from_any_bucket() {
    let Scenario { ledgers, name, .. } = Scenario::begin();
    let mut shop = Shop(ledgers);
    let of = |buyer| Place { name: name.clone(), ..place(0, &format!("buyer-{buyer}"), 1) };
    let found = shop.recover(&(0..11).map(of).collect::<Vec<_>>());
    assert_eq!(counts(&found), ([0, 0, 10], vec![10]));
    let sold = shop.holds(&name, HoldState::Sold);
    let buckets: BTreeSet<_> = sold.iter().map(|hold| hold.id.bucket).collect();
    assert_eq!((sold.len(), buckets.len()), (10, 2));
}

#[test]
fn closed_copy_has_no_item_that_can_be_resumed() {
    let Scenario { mut ledgers, name, .. } = Scenario::begin();
    let options = RecoveryOptions { closes: true, ..RecoveryOptions::default() };
    reconcile_shards(&mut ledgers, &options, &Default::default()).expect("closed");
    apply_command(&mut ledgers, HOME, Command::SetMode(SetMode { name, mode: Mode::Open }));
    let modes: Vec<_> = ledgers.iter().flat_map(Ledger::roll).map(|item| item.mode).collect();
    assert_eq!(modes, [Mode::Closed; 2]);
}

#[test]
fn old_data_is_upgraded_on_every_shard_and_says_so() {
    let mut shop = Shop::plain(1);
    kit::switch_rules(&mut shop.0[1], SchemaVersion(6));
    let note = shop.recover(&[]).upgrade.expect("a note");
    assert!(note.contains("rises from 6 to 11"), "{note}");
    assert_eq!(shop.0[0].schema(), SchemaVersion::OLDEST_SERVED);
    assert!(shop.0.iter().all(|it| it.rules_version() == SchemaVersion::OLDEST_SERVED));
    assert_eq!(shop.recover(&[]).upgrade, None);
    let own = MemberSpec { node: NodeId(4), log_uuid: "01".repeat(16), ..MemberSpec::default() };
    assert_eq!(roster::reset(&mut shop.0, &own), Ok(()));
}

/// Returns a shop whose item 0 includes two of each part's four units. Ann holds one bundle.
pub(super) fn shop_with_bundle(parts: &[u16]) -> Shop {
    let mut shop = Shop::plain(4);
    let includes =
        Vec::from_iter(parts.iter().map(|it| BundlePart { item: item(*it).item, quantity: 2 }));
    let settings = ItemSettings { includes: Some(includes.clone()), ..ItemSettings::default() };
    let definition = Definition { settings, ..Definition::default() };
    shop.send(0, Command::Define(Define { name: item(0), definition, ..Define::default() }));
    let mut order = CartOrder { cart: place(0, "ann", 1), lines: Vec::new() };
    order.expand(|_, _| includes.clone());
    shop.drive(&order, parts.len() + 2);
    shop
}

#[test]
fn row_that_may_be_a_part_is_listed_and_sells_nothing() {
    let of_lost_bundle = vec![place(0, "bob", 1), place(1, "bob", 2), place(2, "bob", 2)];
    for (rows, bundles) in [(vec![place(1, "ann", 2)], 0), (of_lost_bundle, 1)] {
        let mut shop = shop_with_bundle(&[1, 2]);
        let report = shop.recover(&rows).sales;
        assert_eq!(report.unfit.len(), rows.len() - bundles, "{report:?}");
        assert_eq!(shop.holds(&item(1), HoldState::Sold).len(), bundles);
    }
}

#[test]
fn lost_or_expired_bundle_is_sold_with_its_parts_even_into_a_deficit() {
    let mut shop = shop_with_bundle(&[1]);
    shop.pass(600_000);
    let unpaid = shop.hold(&place(1, "eve", 2));
    let report = shop.recover(&["ann", "bob", "cy"].map(|buyer| place(0, buyer, 1))).sales;
    assert_eq!((report.placed, report.released), (3, vec![unpaid.to_string()]));
    let parts = shop.holds(&item(1), HoldState::Sold);
    assert_eq!(Vec::from_iter(parts.iter().map(|it| (it.is_part(), it.sold))), [(true, 2); 3]);
    assert_eq!(shop.holds(&item(0), HoldState::Sold).len(), 3);
}
