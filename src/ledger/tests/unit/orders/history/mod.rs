//! Filed sales: their way into a volume and back, and their end.
//!
//! `history/twins.rs` has random histories, `history/lasting.rs` the answers that no time changes,
//! and `history/forgetting.rs` the rules that also hold without history.

#[cfg(test)]
mod forgetting;
#[cfg(test)]
mod lasting;
#[cfg(test)]
mod twins;

use super::filing::FilingShop;
use super::*;
use crate::Refusal::{HoldConfirmed, HoldNotFound, HoldReleased, HoldShipped};
use crate::shop::history::Sought;
use crate::tests::cart_shop::{WHOLE, void};
use crate::tests::kit::set_history;

fn definition_of(item: &str, total: Option<u64>, definition: Definition) -> Command {
    Command::Define(Define { name: named(item), total, definition, ..Define::default() })
}

fn gift_card() -> Definition {
    let mut card = unlimited();
    card.settings.ships = Some(false);
    card
}

impl FilingShop {
    /// Returns a cart with one unit of `a` of its own.
    fn cart(&self, buyer: &str, lines: &str) -> Command {
        let mut cart = self.order(buyer, lines);
        cart.cart.name = named("a");
        cart.whole()
    }

    /// Returns units under a new key.
    fn give_back(&self, hold: &HoldView, quantity: Option<u64>, options: ReturnOptions) -> Command {
        let (hold, tenant, key) = (hold.id, "t".into(), self.key());
        Command::Return(Return { hold, tenant, key, quantity, options, ..Return::default() })
    }
}

/// Two returns read one row. The second recall arrives after the sale was filed again.
#[test]
fn stale_row_is_not_recalled_a_second_time() {
    let mut shop = FilingShop::new();
    let (order, lines) = shop.sell("ann", "a*2");
    // These units would cover a second recall.
    shop.sell("bob", "a*2");
    shop.reach_day(92);
    let stale = shop.row_of(&order).recall(ShardId(0));
    let first = shop.give_back(&lines[0], Some(1), PARCEL);
    shop.grant(first.clone());
    for (day, is_known) in [(92, true), (94, false)] {
        shop.reach_day(day);
        assert_eq!((shop.enter(stale.clone()), shop.knows(&order)), (Answer::Noted, is_known));
    }
    assert!(matches!(shop.send(first), Answer::Hold { replayed: true, .. }));
    shop.refusal(shop.give_back(&lines[0], Some(2), PARCEL));
    assert_eq!((shop.read(lines[0].id).sold, shop.free("a")), (1, 6));
}

#[test]
fn lookup_neither_misses_nor_repeats_a_row_that_has_moved_since_memory_was_read() {
    let mut shop = FilingShop::new();
    let (order, _) = shop.sell("ann", "a");
    let range = shop.ledger.history().terms().range_of(Sought::Id(order.id));
    let mut points = vec![shop.ledger.history().point()];
    let mut rows_at_each_point = |shop: &FilingShop| {
        points.push(shop.ledger.history().point());
        Vec::from_iter(points.iter().map(|point| Some(shop.hits_at(*point, &range, 9)?.len())))
    };
    shop.reach_day(92);
    assert_eq!(rows_at_each_point(&shop), [Some(0), Some(1)]);
    shop.recall(&shop.row_of(&order));
    assert_eq!(rows_at_each_point(&shop), [Some(0), None, Some(0)]);
    shop.reach_day(94);
    assert_eq!(rows_at_each_point(&shop), [Some(0), None, Some(0), Some(1)]);
}

#[test]
fn later_step_of_a_search_reuses_its_lookup_only_as_far_as_that_is_complete() {
    let mut shop = FilingShop::new();
    let sales = ["a", "b", "c"].map(|item| shop.buy(shop.single("ann", item, false)));
    shop.reach_day(92);
    let search = HoldSearch { tenant: "t", buyer: Some("ann"), ..HoldSearch::default() };
    let known = shop.filed_holds(search, &SearchPoint::default());
    let found_from_each = |shop: &FilingShop| {
        sales.each_ref().map(|sale| {
            let (history, from) = (shop.ledger.history(), search.point_of(sale));
            let step = shop.ledger.search_holds(search, &from);
            Some(history.merge_step(search, step, &known.reused(history, &from)?).holds.len())
        })
    };
    for recalled in &sales[1..] {
        assert_eq!(found_from_each(&shop), [Some(2), Some(1), None]);
        shop.recall(&shop.row_of(recalled));
    }
    assert_eq!(found_from_each(&shop), [Some(2), Some(1), None]);
    shop.reach_day(94);
    assert_eq!(found_from_each(&shop), [None; 3]);
}

#[test]
fn unknown_key_may_be_filed_by_a_log_that_spans_a_day_or_an_unknown_time() {
    let shop = FilingShop::new();
    let after = |ms| Some(crate::UnixMs(shop.ledger.now().0 + ms));
    let ends = [after(1), after(shop.ledger.context.settings.receipt_retention_ms), None];
    let found = ends.map(|until| shop.ledger.history().may_be_outdated(&Default::default(), until));
    assert_eq!(found, [false, true, true]);
}

#[test]
fn return_acts_once_before_and_after_the_archive_that_was_chosen_without_it() {
    for overtakes in [true, false] {
        let mut shop = FilingShop::new();
        let (order, lines) = shop.sell("ann", "a*2 b");
        shop.grant(ship_order(&order, None));
        shop.clean_up_on(92);
        let (archive, back) = (shop.archive(), shop.give_back(&lines[0], Some(1), PARCEL));
        assert!(shop.ledger.history().use_by_command(&back).names_retained);
        for command in [&archive, &back, &archive].into_iter().skip(overtakes.into()) {
            shop.send(command.clone());
        }
        assert_eq!((shop.states(&order), shop.recalls), (vec![Sold; 3], usize::from(!overtakes)));
        shop.clean_up_on(94);
        shop.enter(archive);
        assert_eq!((shop.rows(), shop.find(&lines[0]).map(|it| it.sold)), (1, Some(1)));
        assert_eq!((shop.grant(back).sold, shop.free("a")), (1, 8));
    }
}

/// A line that left alone would be acknowledged as absent by the return of its order.
#[test]
fn order_or_cart_is_filed_and_recalled_whole_when_its_last_record_is_due() {
    for (is_cart, longer) in [(false, "a"), (true, "a"), (true, "b")] {
        let (mut shop, mut rules) = (FilingShop::new(), unlimited());
        rules.settings.sold_retention_ms = Some(400 * DAY);
        shop.send(definition_of(longer, None, rules));
        let placement =
            if is_cart { shop.cart("ann", "b c") } else { shop.order("ann", "a b").whole() };
        let head = shop.buy(placement);
        let lines = shop.lines(&head);
        shop.reach_day(100);
        assert_eq!((shop.states(&head), shop.rows()), (vec![Sold; 3], 0));
        shop.reach_day(402);
        assert_eq!((shop.ledger.figures().holds_sold, shop.rows()), (0, 1));
        assert_eq!(items(&shop.find(&head).expect("filed")), items(&head));
        shop.grant(shop.give_back(&lines[1], None, PARCEL));
        assert_eq!((shop.states(&head), shop.rows()), (vec![Sold, Sold, Returned], 0));
    }
}

#[test]
fn full_volume_leaves_whole_orders_to_the_next() {
    let mut shop = FilingShop::with_history(9_999, 1_000);
    shop.restarts = false;
    let orders = [(); 21].map(|()| shop.buy(shop.order("ann", &"a ".repeat(100)).whole()));
    shop.reach_day(92);
    assert_eq!((shop.rows(), shop.ledger.figures().holds_sold), (20, 101));
    shop.restarts = true;
    shop.enter(shop.archive());
    assert_eq!((shop.rows(), shop.ledger.history().end()), (21, 2));
    shop.grant(shop.give_back(&orders[7], None, PARCEL));
    assert_eq!(shop.free("a"), 9_999 - 2_000);
}

#[test]
fn filed_key_keeps_its_verdict() {
    let mut shop = FilingShop::new();
    let [mut paid, refunded, voided] = [(); 3].map(|()| shop.order("ann", "a*2"));
    let (order, released) = (shop.buy(paid.whole()), shop.grant(refunded.whole()));
    for command in [cancel(&released), void(&voided)] {
        shop.send(command);
    }
    shop.reach_day(92);
    assert_eq!((shop.rows(), shop.ledger.retained_records()), (3, 0));
    shop.grant(shop.change(&order, "<a", "").into());
    paid.cart.key = format!("\"{}\"", paid.cart.key);
    for day in [92, 94] {
        shop.reach_day(day);
        let repeat = shop.refusal(paid.whole());
        assert!(matches!(repeat, HoldConfirmed { hold } if hold.id == order.id));
        assert!(matches!(shop.refusal(refunded.whole()), HoldReleased { .. }));
        assert_eq!(shop.refusal(voided.whole()), Refusal::KeyVoided);
    }
    assert_eq!(shop.free("a"), 8);
}

#[test]
fn repeat_of_a_refused_change_seeks_its_filed_refusal() {
    let mut shop = FilingShop::new();
    let (order, _) = shop.sell("ann", "a");
    let change = ChangeOrder { is_final: true, ..shop.change(&order, "b", "") };
    assert!(matches!(shop.refusal(change.clone().into()), Refusal::Final { .. }));
    shop.reach_day(92);
    assert_eq!(shop.rows(), 2);
    shop.recall(&shop.row_of(&order));
    let uses = shop.ledger.history().use_by_command(&change.into());
    assert!(matches!(uses.absent[..], [crate::shop::history::Sought::Key(_)]), "{uses:?}");
}

/// The gate prevents this log. A restarted replica must still find the same record for the key.
#[test]
fn recalled_sale_takes_no_key_from_a_newer_one() {
    let mut shop = FilingShop::new();
    let placement = shop.single("ann", "a*3", false);
    let old = shop.buy(placement.clone());
    shop.reach_day(92);
    shop.enter(placement.clone());
    let new = shop.buy(placement.clone());
    for day in [92, 184] {
        shop.reach_day(day);
        shop.recall(&shop.row_of(&old));
        let repeat = shop.refusal(placement.clone());
        assert!(matches!(repeat, HoldConfirmed { hold } if hold.id == new.id && new.id != old.id));
    }
}

#[test]
fn call_for_a_filed_lapsed_order_finds_its_filed_substitute() {
    let mut shop = FilingShop::new();
    let request = shop.order("ann", "a");
    let (lapsed, mut paid) = (shop.grant(request.whole()), request.clone());
    (shop.plain.now, paid.cart.options.paid) = (START + 600, true);
    let mode = |mode| Command::SetMode(SetMode { name: named("a"), mode });
    shop.send(mode(Mode::Paused));
    let sale = shop.grant(paid.whole());
    shop.grant(Command::Confirm(sale.paid_confirm()));
    shop.send(mode(Mode::Open));
    for (day, call) in [(92, request.whole()), (94, cancel(&lapsed))] {
        shop.reach_day(day);
        assert_eq!(shop.rows(), 2);
        assert!(matches!(shop.refusal(call), HoldConfirmed { hold } if hold.id == sale.id));
    }
}

#[test]
fn recall_after_a_count_puts_no_unshipped_unit_on_the_shelf() {
    for rules in [unlimited(), gift_card()] {
        let mut shop = FilingShop::new();
        shop.send(definition_of("a", None, rules));
        let (order, lines) = shop.sell("ann", "a*2");
        shop.reach_day(92);
        shop.send(shop.count("t", "a", 7));
        for hold in [&order, &lines[0]] {
            assert!(matches!(shop.refusal(take_back(hold.id, None, RESTOCK)), HoldShipped { .. }));
        }
        assert_eq!((shop.free("a"), listed_ids(&shop.ledger)), (7, Vec::new()));
        shop.grant(take_back(order.id, None, PARCEL));
        assert_eq!(shop.free("a"), 9);
    }
}

#[test]
fn filed_unit_that_never_ships_counts_as_shipped_until_its_plain_return() {
    let mut shop = FilingShop::new();
    shop.send(definition_of("a", None, gift_card()));
    let ((order, _), _) = (shop.sell("ann", "a*2"), shop.sell("bob", "a"));
    shop.reach_day(92);
    shop.recall(&shop.row_of(&order));
    let before = shop.stock("t", "a").facts.expect("its facts");
    shop.grant(take_back(order.id, None, RESTOCK));
    let after = shop.stock("t", "a").facts.expect("its facts");
    assert_eq!((before.shipped, after.shipped, shop.free("a")), (3, 1, 8));
    assert!(before.revision < after.revision, "a count that has read 3 is out of date");
}

#[test]
fn restart_after_a_recall_gives_no_id_twice() {
    let mut shop = FilingShop::with_history(99, 1_000);
    let sales = [(); 9].map(|()| shop.buy(shop.single("ann", "a", false)));
    shop.reach_day(92);
    for (recalled, next) in [(2, 10), (8, 11), (0, 12), (1, 13)] {
        shop.recall(&shop.row_of(&sales[recalled]));
        assert_eq!(shop.grant(shop.single("ann", "a", false)).id.sequence, next);
    }
}

#[test]
fn filing_changes_the_figures_as_forgetting_does_and_a_recall_changes_none() {
    let [forgotten, filed] = [0, 1_000].map(|days| {
        let mut shop = FilingShop::with_history(9, days);
        let (order, lines) = shop.sell("ann", "a*4 b");
        shop.grant(ship(lines[0].id, 2));
        shop.grant(take_back(lines[0].id, Some(1), PARCEL));
        shop.grant(ship_order(&order, None));
        let cart = shop.buy(shop.cart("bob", "b"));
        for hold in [cart.id, shop.lines(&cart)[0].id] {
            shop.grant(ship(hold, 1));
        }
        let holds = [order, cart];
        shop.reach_day(92);
        let audits = ["a", "b"].map(|item| shop.ask(&Query::Audit(named(item))));
        let figures = Figures { pages_dirty: 0, ..shop.ledger.figures() };
        holds.iter().filter(|_| days > 0).for_each(|hold| shop.recall(&shop.row_of(hold)));
        (audits, figures, ["a", "b"].map(|item| shop.stock("t", item)))
    });
    assert_eq!(forgotten, filed);
}

#[test]
fn recall_of_bytes_that_are_no_filed_sale_is_refused() {
    let mut shop = FilingShop::new();
    let orders = ["ann", "bob"].map(|buyer| shop.sell(buyer, "a").0);
    shop.reach_day(92);
    let [Command::Recall(own), Command::Recall(other)] =
        orders.each_ref().map(|order| shop.row_of(order).recall(ShardId(0)))
    else {
        unreachable!()
    };
    shop.recall(&shop.row_of(&orders[1]));
    for bytes in [other.bytes, own.bytes.slice(..own.bytes.len() - 1), own.bytes.slice(..2)] {
        assert!(is_invalid(&shop.refusal(Command::Recall(Recall { bytes, ..own })), "bytes"));
    }
    assert_eq!(shop.rows(), 1);
}

#[test]
fn volume_ends_with_the_history_of_its_newest_sale() {
    let mut shop = FilingShop::new();
    let orders = [0, 10, 200].map(|day| {
        shop.reach_day(day);
        shop.sell("ann", "a").0
    });
    let found = |shop: &FilingShop| orders.each_ref().map(|order| shop.find(order).is_some());
    shop.reach_day(1_009);
    assert_eq!(found(&shop), [true; 3]);
    shop.recall(&shop.row_of(&orders[0]));
    shop.reach_day(1_010);
    assert_eq!((found(&shop), shop.ledger.history().end()), ([false, false, true], 2));
    shop.send(set_history(0));
    shop.reach_day(1_011);
    shop.send(set_history(2_000 * DAY));
    assert!(shop.ledger.history().is_empty());
    assert_eq!((found(&shop), shop.free("a")), ([false; 3], 6));
}

#[test]
fn volume_that_is_given_up_takes_only_its_unrecalled_rows() {
    let mut shop = FilingShop::new();
    let [lost, recalled] = ["ann", "bob"].map(|buyer| shop.sell(buyer, "a").0);
    shop.reach_day(92);
    let late = shop.row_of(&lost).recall(ShardId(0));
    shop.recall(&shop.row_of(&recalled));
    for (day, rows) in [(92, 0), (94, 1)] {
        shop.reach_day(day);
        shop.send(Command::GiveUpVolume(GiveUpVolume { shard: ShardId(0), volume: 0 }));
        assert_eq!((shop.enter(late.clone()), shop.rows()), (Answer::Noted, rows));
        assert_eq!(shop.refusal(take_back(lost.id, None, PARCEL)), HoldNotFound);
    }
    shop.grant(take_back(recalled.id, None, PARCEL));
    assert_eq!(shop.free("a"), 8);
}

#[test]
fn deleted_item_hides_its_filed_records_from_its_namesake_and_no_others() {
    let mut shop = FilingShop::new();
    let ((order, lines), cart) = (shop.sell("ann", "a b"), shop.buy(shop.cart("ann", "c*2")));
    let orphan = shop.lines(&cart).remove(0);
    shop.reach_day(92);
    shop.send(Command::Retire(Retire { name: named("a") }));
    shop.send(definition_of("a", Some(5), unlimited()));
    assert_eq!([&lines[0], &cart].map(|hold| shop.find(hold)), [None, None]);
    assert_eq!(items(&shop.find(&order).expect("filed")), ["b"]);
    assert_eq!(shop.refusal(take_back(cart.id, None, WHOLE)), HoldNotFound);
    shop.grant(take_back(order.id, None, PARCEL));
    for day in [92, 94] {
        shop.reach_day(day);
        shop.grant(shop.give_back(&orphan, Some(1), PARCEL));
    }
    assert_eq!((["a", "b", "c"].map(|item| shop.free(item)), shop.recalls), ([5, 9, 9], 3));
}

/// Takes some pages of a cut. Returns whether it is complete.
fn write_some(ledger: &mut Ledger, database: &mut Database, pages: usize) -> bool {
    let pages = ledger.take_cut(pages);
    let is_complete = pages.is_empty();
    write(database, pages);
    is_complete
}

#[test]
fn checkpoint_has_the_state_of_its_cut_while_rows_leave_and_come_back() {
    let (mut shop, mut random) = (FilingShop::with_history(99, 1_000), Random(7));
    shop.restarts = false;
    let orders = Vec::from_iter((0..14).map(|at| shop.sell(["ann", "bob"][at / 11], "a b").0));
    let (mut databases, mut day) = ([Database::new(), Database::new()], 92);
    shop.clean_up_on(day);
    for round in 0..40 {
        let turn = *random.pick(&[Turn::A, Turn::B]);
        let (mut database, digest) = (databases[turn as usize].clone(), shop.ledger.digest());
        shop.plain.ledger.begin_cut(turn, database.is_empty() || random.chance(25));
        loop {
            if let Some(hit) = shop.filed(Sought::Id(random.pick(&orders).id)) {
                shop.recall(&hit);
            }
            if random.chance(30) {
                day += 1;
                shop.reach_day(day);
            }
            if write_some(&mut shop.plain.ledger, &mut database, random.below(16) as usize) {
                break;
            }
        }
        let loaded = loaded(&database, shop.ledger.context.settings.clone());
        assert_eq!(loaded.map(|it| it.digest()), Ok(digest), "round {round}");
        let is_durable = random.chance(70);
        shop.plain.ledger.end_cut(is_durable);
        if is_durable {
            databases[turn as usize] = database;
        }
    }
    assert!(shop.ledger.history().end() > 32, "the list has a second page");
}
