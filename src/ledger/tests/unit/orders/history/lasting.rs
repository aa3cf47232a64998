//! Time changes no answer: a record means the same after it has left memory.

use super::*;
use crate::Refusal::{BuyerLimit, HoldExpired, KeyReused, KeyVoided};

fn of_version_11() -> FilingShop {
    let mut shop = FilingShop::of(OrderShop::of_version(SchemaVersion(11), 99, &unlimited()));
    shop.send(set_history(1_000 * DAY));
    shop
}

/// Has a limit of 4 on `a`.
fn with_limit(mut shop: FilingShop, settings: ItemSettings) -> FilingShop {
    shop.send(definition_of("a", None, Definition { settings, ..definition() }));
    shop
}

fn limited_shop() -> FilingShop {
    with_limit(FilingShop::with_history(99, 1_000), ItemSettings::default())
}

impl FilingShop {
    fn upgrade(&mut self) {
        self.plain.version = SchemaVersion::NEWEST;
        self.enter(Command::Advance);
    }

    /// Returns the sold units of `a` that count against a buyer's limit, alike for an order.
    fn counted(&mut self, buyer: &str) -> u64 {
        let [single, order] = [self.single(buyer, "a*5", false), self.order(buyer, "a*5").whole()]
            .map(|placement| match self.refusal(placement).without_line() {
                BuyerLimit { sold, .. } => *sold,
                other => panic!("{other:?}"),
            });
        assert_eq!(single, order);
        single
    }

    fn has_counts(&self) -> bool {
        self.ledger.buckets.values().any(|bucket| bucket.has_filed_units())
    }

    fn delivery(&self, units: u64) -> Adjust {
        let (name, key, change) = (named("a"), self.key(), Change::Raise(units));
        Adjust { name, key, change, reason: "van".into(), only_free: false, protect: None }
    }
}

#[test]
fn unshipped_order_stays_to_ship_once_its_shop_has_reported_a_parcel() {
    for history in [0, 1_000] {
        let mut shop = FilingShop::with_history(9, history);
        let [sent, waiting, cancelled] = ["a", "b", "b"].map(|item| shop.sell("ann", item).0);
        let single = shop.buy(shop.single("ann", "c", false));
        shop.grant(ship_order(&sent, None));
        [95, 400].into_iter().for_each(|day| shop.reach_day(day));
        assert_eq!(listed_ids(&shop.ledger), [waiting.id, cancelled.id]);
        assert_eq!((shop.knows(&sent), shop.read(single.id).units_to_ship()), (false, 1));

        shop.grant(take_back(cancelled.id, None, RESTOCK));
        shop.grant(ship_order(&waiting, None));
        shop.grant(ship(single.id, 1));
        shop.reach_day(402);
        assert_eq!((shop.ledger.retained_records(), shop.free("b")), (0, 8));
    }
}

#[test]
fn shop_that_never_reports_a_parcel_files_its_unshipped_orders() {
    let mut shop = FilingShop::new();
    let (order, _) = shop.sell("ann", "a");
    shop.reach_day(92);
    // Neither a recall nor a return after it is a report.
    shop.grant(take_back(order.id, None, PARCEL));
    shop.sell("bob", "a");
    shop.reach_day(200);
    assert_eq!((shop.ledger.retained_records(), shop.rows()), (0, 2));
}

#[test]
fn upgrade_finds_the_parcels_that_were_reported_before_it() {
    for is_reported in [false, true] {
        let mut shop = of_version_11();
        let (filed, _) = shop.sell("ann", "a");
        shop.reach_day(92);
        shop.recall(&shop.row_of(&filed));
        let [first, second] = ["a", "b"].map(|item| shop.sell("ann", item).0);
        if is_reported {
            shop.grant(ship_order(&first, None));
        }
        shop.upgrade();
        shop.reach_day(200);
        assert_eq!(shop.knows(&second), is_reported);
    }
}

#[test]
fn sale_counts_against_its_limit_after_it_has_left_memory() {
    for history in [0, 1_000] {
        let mut shop = with_limit(FilingShop::with_history(99, history), ItemSettings::default());
        shop.sell("ann", "a*2 b");
        shop.buy(shop.single("ann", "a", false));
        for day in [95, 2_000] {
            shop.reach_day(day);
            assert_eq!(shop.ledger.retained_records(), 0);
            assert_eq!([shop.counted("ann"), shop.counted("bob")], [3, 0]);
        }
        // The first placement takes the general path, and the others form a run.
        let run = ["bob", "ann", "ann", "ann"].map(|buyer| shop.single(buyer, "a", false));
        let answers = shop.enter_all(run.into());
        let granted = Vec::from_iter(answers.iter().map(|it| matches!(it, Answer::Hold { .. })));
        assert_eq!(granted, [true, true, false, false]);
    }
}

#[test]
fn return_of_a_filed_sale_frees_its_units_only_if_they_were_counted() {
    let mut shop = with_limit(of_version_11(), ItemSettings::default());
    let (_, uncounted) = shop.sell("ann", "a*3");
    shop.reach_day(92);
    shop.upgrade();
    let (_, counted) = shop.sell("ann", "a*4");
    let mut counts = Vec::new();
    for (day, line) in [(190, &uncounted[0]), (192, &counted[0]), (194, &counted[0])] {
        shop.reach_day(day);
        counts.push(shop.counted("ann"));
        shop.grant(shop.give_back(line, Some(1), PARCEL));
        counts.push(shop.counted("ann"));
    }
    assert_eq!(counts, [4, 4, 4, 3, 3, 2]);
}

#[test]
fn sale_counts_for_the_period_of_its_item_whatever_the_retention() {
    for days in [7, 400] {
        let period = ItemSettings { limit_period_ms: Some(days * DAY), ..ItemSettings::default() };
        let mut shop = with_limit(FilingShop::with_history(99, 1_000), period);
        shop.sell("ann", "a*3");
        shop.reach_day(1);
        shop.sell("ann", "a");
        let counts = [days - 1, days, days + 1, days + 95].map(|day| {
            shop.reach_day(day);
            shop.counted("ann")
        });
        assert_eq!((counts, shop.has_counts()), ([4, 1, 0, 0], false));
    }
}

#[test]
fn own_retention_becomes_the_period_only_of_a_limit_from_before_the_upgrade() {
    for (own_days, period_days) in [(0, None), (30, Some(90)), (400, Some(400))] {
        let own = ItemSettings { sold_retention_ms: Some(own_days * DAY), ..Default::default() };
        let mut shop = with_limit(of_version_11(), own.clone());
        shop.upgrade();
        shop.send(definition_of("b", None, Definition { settings: own, ..definition() }));
        let period_of = |item| {
            let (_, item) = shop.ledger.named(named(item).borrowed()).expect("an item");
            item.limit_period_ms().map(|ms| ms / DAY)
        };
        assert_eq!(["a", "b"].map(period_of), [period_days, None]);
    }
}

#[test]
fn only_an_open_item_with_a_limit_keeps_counts() {
    let mode = |mode| Command::SetMode(SetMode { name: named("a"), mode });
    let drops = ItemRule::ALL.into();
    let end_limit =
        Define { name: named("a"), definition: unlimited(), drops, ..Define::default() };
    for (change, keeps) in [
        (mode(Mode::Paused), true),
        (mode(Mode::Closed), false),
        (Command::Define(end_limit), false),
        (Command::Retire(Retire { name: named("a") }), false),
    ] {
        let mut shop = limited_shop();
        shop.sell("ann", "a b");
        shop.reach_day(92);
        shop.send(change);
        shop.reach_day(93);
        assert_eq!(shop.has_counts(), keeps);
    }
}

#[test]
fn counts_of_many_buyers_fill_several_pages_and_go_within_the_budget() {
    let mut shop = with_limit(FilingShop::with_history(9_999, 1_000), ItemSettings::default());
    shop.restarts = false;
    let placements = (0..1_300).map(|buyer| shop.single(&buyer.to_string(), "a", false));
    let holds = shop.enter_all(placements.collect());
    let payment = |answer: &Answer| match answer {
        Answer::Hold { hold, .. } => pay(hold),
        other => panic!("{other:?}"),
    };
    shop.enter_all(holds.iter().map(payment).collect());
    shop.reach_day(92);
    shop.restarts = true;
    assert_eq!(["0", "700", "1299", "1300"].map(|buyer| shop.counted(buyer)), [1, 1, 1, 0]);
    shop.send(Command::SetMode(SetMode { name: named("a"), mode: Mode::Closed }));
    let entries = (1..9).find(|_| {
        shop.enter(Command::Advance);
        !shop.has_counts()
    });
    assert_eq!(entries, Some(3));
}

#[test]
fn key_of_an_adjustment_acts_once_in_memory_and_in_history() {
    let mut shop = FilingShop::new();
    let (delivery, moved) = (shop.delivery(10), shop.adjustment(&[("a", -2), ("b", 2)]));
    let refused = FinalAdjust::Many(shop.adjustment(&[("b", -15)]));
    let calls = [
        Command::Adjust(delivery.clone()),
        Command::AdjustMany(moved),
        Command::FinalAdjust(refused.into()),
        shop.count("t", "c", 5),
    ];
    calls.iter().for_each(|call| _ = shop.send(call.clone()));
    for day in [3, 92, 900] {
        shop.reach_day(day);
        shop.send(Command::AdjustMany(shop.adjustment(&[("a", 1), ("b", 9), ("c", 1)])));
        let before = ["a", "b", "c"].map(|item| shop.free(item));
        let answers = calls.clone().map(|call| shop.send(call));
        assert!(
            matches!(
                answers,
                [
                    Answer::Item { replayed: true, .. },
                    Answer::Adjusted { replayed: true, .. },
                    Answer::Refused(Refusal::Line { .. }),
                    Answer::Item { replayed: true, .. },
                ]
            ),
            "{answers:?}"
        );
        let key = format!("\"{}\"", delivery.key);
        let other = Adjust { key, change: Change::Raise(3), ..delivery.clone() };
        assert!(matches!(shop.refusal(Command::Adjust(other)), KeyReused { .. }));
        assert_eq!(["a", "b", "c"].map(|item| shop.free(item)), before);
    }
    assert_eq!((shop.adjustments_of(&named("b")).len(), shop.recalls), (4, 0));
}

#[test]
fn surplus_adjustment_is_filed_with_its_key_after_its_receipt() {
    let mut shop = FilingShop::new();
    shop.restarts = false;
    let deliveries = Vec::from_iter((0..1_010).map(|_| Command::Adjust(shop.delivery(1))));
    shop.enter_all(deliveries.clone());
    let first = &deliveries[0];
    let mut places = Vec::new();
    for day in [0, 2] {
        shop.clean_up_on(day);
        let uses = shop.ledger.history().use_by_command(first);
        shop.enter(shop.archive());
        places.push((uses.names_retained, shop.rows()));
        assert!(matches!(shop.send(first.clone()), Answer::Item { replayed: true, .. }));
    }
    assert_eq!(places, [(false, 0), (true, 1)]);

    // A key that was absent may since have been used and filed, although no hold was.
    let history = shop.ledger.history();
    let sought = history.use_by_command(first).absent[0];
    let at = [START, shop.now].map(|then| history.may_have_got(sought, UnixMs(then)));
    assert_eq!(at, [true, false]);
}

#[test]
fn ended_key_and_expired_order_answer_as_on_their_first_day() {
    let mut shop = FilingShop::new();
    let [released, replaced] = [(); 2].map(|()| shop.single("ann", "a", false));
    let [first, second] = [&released, &replaced].map(|it| shop.grant(it.clone()));
    shop.grant(cancel(&first));
    let mut edit = Place { key: shop.key(), ..line("ann", "a*2") };
    edit.options.replaces = Some(second.id);
    shop.grant(Command::Place(edit));
    let voided = Place { key: shop.key(), ..line("ann", "a") };
    let scope = voided.borrowed().key_scope().owned();
    shop.send(Command::Void(Void { scope }));
    let mut expired = shop.order("ann", "a");
    shop.grant(expired.whole());
    let mut other = shop.order("ann", "b");
    other.cart.key.clone_from(&expired.cart.key);

    for day in [1, 3, 92, 94] {
        shop.reach_day(day);
        for call in [&released, &replaced] {
            assert!(matches!(shop.refusal(call.clone()), HoldReleased { .. }));
        }
        assert_eq!(shop.refusal(Command::Place(voided.clone())), KeyVoided);
        assert!(matches!(shop.refusal(expired.whole()), HoldExpired { .. }));
        assert!(matches!(shop.refusal(other.whole()), KeyReused { .. }));
    }
    shop.reach_day(96);
    expired.cart.options.reacquire = true;
    let sale = shop.buy(expired.whole());
    shop.reach_day(200);
    assert!(matches!(shop.refusal(expired.whole()), HoldConfirmed { hold } if hold.id == sale.id));
}

#[test]
fn shard_without_history_forgets_no_key_until_an_operator_chooses() {
    let retention =
        |days| LimitChange { sold_retention_ms: Some(days * DAY), ..Default::default() };
    let history = |days| LimitChange { history_ms: Some(days * DAY), ..Default::default() };
    for (change, in_memory, is_found) in [
        (retention(91), true, true),
        (retention(89), false, false),
        (history(0), false, false),
        (history(999), false, true),
    ] {
        let mut shop = FilingShop::of(OrderShop::new(9, &unlimited()));
        let (order, _) = shop.sell("ann", "a");
        let refunded = shop.grant(shop.single("ann", "a", false));
        let holds =
            [order, shop.buy(shop.single("ann", "b", false)), shop.grant(cancel(&refunded))];
        shop.reach_day(400);
        assert!(holds.iter().all(|hold| shop.knows(hold)));
        assert_eq!(shop.ledger.sales_beyond_retention(), 3);

        shop.send(Command::SetLimits(SetLimits { shard: ShardId(0), change }));
        shop.reach_day(401);
        for hold in &holds {
            assert_eq!((shop.knows(hold), shop.find(hold).is_some()), (in_memory, is_found));
        }
    }
}
