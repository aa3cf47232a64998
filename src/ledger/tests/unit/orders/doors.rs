//! Every door against every mode of an item. A door is any command that can take or keep units.

use std::cmp::Ordering;

use super::*;

/// Puts an item into a mode.
type Stop = fn(&mut OrderShop, &str);
/// Prepares a door for these goods while they are on sale, and returns the door's entry.
type Door = fn(&mut OrderShop, &str) -> Vec<Command>;
/// The result in each of [`MODES`]: a refusal, or whether the item gave further units.
type Results = [&'static str; MODES.len()];

const MODES: [(&str, Stop); 8] = [
    ("open", |_, _| {}),
    ("paused", |shop, it| shop.set_mode(it, Mode::Paused)),
    ("closed", |shop, it| shop.set_mode(it, Mode::Closed)),
    ("scheduled", |shop, it| set_window(shop, it, Some(UnixMs(DAY)), None)),
    ("over", |shop, it| set_window(shop, it, None, Some(UnixMs(START)))),
    ("region closed", close_region),
    ("broken", |shop, it| {
        shop.ledger.corrupt_for_test(&named(it), 1);
        kit::apply(&mut shop.ledger, shop.now, Vec::new());
    }),
    ("cancelled", OrderShop::cancel_item),
];

const BUYS: Results =
    ["takes", "paused", "closed", "not open", "not open", "region", "broken", "closed"];
/// An expired hold or order takes its units again.
const RENEWS: Results =
    ["takes", "paused", "closed", "not open", "not open", "region", "broken", "called off"];
const KEEPS: Results = ["keeps", "paused", "keeps", "keeps", "keeps", "keeps", "broken", "closed"];
const PAYS: Results =
    ["keeps", "keeps", "keeps", "keeps", "keeps", "keeps", "broken", "called off"];
/// A held line never refuses its order's decision, which may have been made on another shard.
const FOLLOWS: Results =
    ["keeps", "keeps", "keeps", "keeps", "keeps", "keeps", "keeps", "called off"];
const SKIPS: Results = ["takes", "keeps", "keeps", "keeps", "keeps", "keeps", "keeps", "keeps"];
const RECORDS: Results =
    ["no pause", "takes", "closed", "no pause", "no pause", "no pause", "broken", "takes"];

/// Counted units, seats, and two bundles. The modes reach `pass` through its part `a`.
const ALL: &[&str] = &["a", "hall", "kit", "pass"];
const SINGLE: &[&str] = &["a", "hall"];
const COUNTED: &[&str] = &["a"];

const DOORS: &[(&str, Results, &[&str], Door)] = &[
    ("hold", BUYS, SINGLE, |s, it| vec![s.single("ann", it, false)]),
    ("batch of holds", BUYS, SINGLE, |s, it| BUYERS.map(|by| s.single(by, it, false)).into()),
    ("hold that may wait", BUYS, COUNTED, wait),
    ("late confirm of a hold", RENEWS, SINGLE, |s, it| vec![pay(&lapsed(s, it, held))]),
    ("larger replacement", BUYS, COUNTED, |s, it| vec![replace(&held(s, it), "a*2")]),
    ("late replacement", BUYS, COUNTED, |s, it| vec![replace(&lapsed(s, it, held), it)]),
    ("larger exchange of a hold", BUYS, COUNTED, |s, _| exchange_hold(s, "a*2")),
    ("cart", BUYS, SINGLE, |_, it| vec![cart(it, "b")]),
    ("line of a cart", BUYS, SINGLE, |_, it| vec![cart("b", it)]),
    ("order", BUYS, ALL, |s, it| vec![basket(s, "ann", it).whole()]),
    ("batch of orders", BUYS, ALL, |s, it| BUYERS.map(|by| basket(s, by, it).whole()).into()),
    ("line from another shard", BUYS, SINGLE, line_by_steps),
    ("late confirm of an order", RENEWS, ALL, |s, it| vec![pay(&lapsed(s, it, ordered))]),
    ("renewal", RENEWS, ALL, |s, it| repeat(s, it, 500, |it| it.reacquire = true)),
    ("late start of a payment", RENEWS, ALL, |s, it| repeat(s, it, 500, begin_payment)),
    ("edit that adds", BUYS, ALL, |s, it| edit(ordered(s, "c"), s, it)),
    ("late edit", BUYS, ALL, |s, it| edit(lapsed(s, it, ordered), s, it)),
    ("exchange", BUYS, ALL, |s, it| exchange(s, "b", it)),
    ("change that adds", BUYS, ALL, |s, it| change(s, "b", it)),
    ("equal replacement", KEEPS, SINGLE, |s, it| vec![replace(&held(s, it), it)]),
    ("equal exchange of a hold", KEEPS, COUNTED, exchange_hold),
    ("edit that keeps", KEEPS, ALL, |s, it| edit(ordered(s, it), s, it)),
    ("exchange for the same", KEEPS, ALL, |s, it| exchange(s, it, it)),
    ("change for the same", KEEPS, ALL, |s, it| change(s, it, it)),
    ("extension of a hold", KEEPS, SINGLE, |s, it| vec![extend(held(s, it).id, 900)]),
    ("extension of a cart", KEEPS, SINGLE, |s, it| vec![extend(s.grant(cart("b", it)).id, 900)]),
    ("extension of an order", KEEPS, ALL, |s, it| vec![extend(ordered(s, it).id, 900)]),
    ("confirm of a hold", PAYS, SINGLE, |s, it| vec![pay(&held(s, it))]),
    ("confirm of a cart", FOLLOWS, SINGLE, |s, it| vec![pay(&s.grant(cart("b", it)))]),
    ("start of a payment", FOLLOWS, ALL, |s, it| repeat(s, it, 0, begin_payment)),
    ("confirm of an order", FOLLOWS, ALL, |s, it| vec![pay(&ordered(s, it))]),
    ("second location", SKIPS, COUNTED, |s, _| {
        s.sell("bob", "b*4");
        vec![s.order("ann", "b|a|c").whole()]
    }),
    ("first location", SKIPS, COUNTED, |s, _| vec![s.order("ann", "a|b").whole()]),
    ("offer", SKIPS, COUNTED, offer),
    ("recorded hold", RECORDS, COUNTED, |_, it| vec![Command::Place(paid(line("ann", it)))]),
    ("recorded order", RECORDS, COUNTED, |s, it| {
        let CartOrder { cart, lines } = s.order("ann", it);
        vec![CartOrder { cart: paid(cart), lines }.whole()]
    }),
    ("recorded late order", RECORDS, COUNTED, |s, it| repeat(s, it, 500, |it| it.paid = true)),
];

const BUYERS: [&str; 4] = ["ann", "bob", "cy", "di"];

#[test]
fn every_door_obeys_every_mode_of_its_item() {
    let mut faults = Vec::new();
    for (name, expected, goods, door) in DOORS {
        for goods in *goods {
            for ((mode, stop), expected) in MODES.into_iter().zip(expected) {
                // A hall has no regions.
                if (*goods, mode) == ("hall", "region closed") {
                    continue;
                }
                let got = pass_through(*door, goods, stop);
                if got != *expected {
                    faults.push(format!("{name}, {goods}, {mode}: {got}, not {expected}"));
                }
            }
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

fn pass_through(door: Door, goods: &str, stop: Stop) -> String {
    let mut shop = OrderShop::new(4, &unlimited());
    if !SINGLE.contains(&goods) {
        shop.define(goods, Some(4), bundle_of(&[("a", 1)]));
    }
    let (item, entry) = (if goods == "pass" { "a" } else { goods }, door(&mut shop, goods));
    stop(&mut shop, item);
    let (before, precheck) = (taken(&shop, item), shop.ledger.precheck(&entry[0]));
    let answers = kit::apply_in(shop.version, &mut shop.ledger, shop.now, entry);
    if let Precheck::Answer(known) = precheck {
        assert_eq!(known, answers[0], "the gate answers as the entry does");
    }
    match (&answers[0], taken(&shop, item).cmp(&before)) {
        (Answer::Refused(Refusal::HoldReleased { hold }), _)
            if hold.called_off().is_some() && taken(&shop, item) == 0 =>
        {
            "called off".to_owned()
        }
        (Answer::Refused(refusal), Ordering::Equal) => cause(refusal),
        (Answer::Refused(_), _) | (_, Ordering::Less) => format!("{answers:?}"),
        (_, Ordering::Equal) => "keeps".to_owned(),
        (_, Ordering::Greater) => "takes".to_owned(),
    }
}

fn cause(refusal: &Refusal) -> String {
    match refusal {
        Refusal::Line { why, .. } | Refusal::NotRenewed { why, .. } => cause(why),
        Refusal::ItemPaused { reason: PauseReason::Operator } => "paused".to_owned(),
        Refusal::ItemPaused { reason: PauseReason::Invariant } => "broken".to_owned(),
        Refusal::ItemClosed => "closed".to_owned(),
        Refusal::RegionClosed => "region".to_owned(),
        Refusal::SaleNotOpen { .. } => "not open".to_owned(),
        invalid if is_invalid(invalid, "item") => "no pause".to_owned(),
        other => format!("{other:?}"),
    }
}

/// Returns an item's held and sold units.
fn taken(shop: &OrderShop, item: &str) -> u64 {
    let found = shop.ledger.run_query(&Query::Availability(named(item)));
    let Found::Availability(stock) = found else { panic!("{found:?}") };
    stock.buckets[0].held + stock.buckets[0].sold
}

fn view(shop: &OrderShop, item: &str) -> ItemView {
    let Found::Item(view) = shop.ledger.run_query(&Query::Item(named(item))) else {
        panic!("{item}")
    };
    *view
}

fn set_window(
    shop: &mut OrderShop,
    item: &str,
    opens_at: Option<UnixMs>,
    closes_at: Option<UnixMs>,
) {
    shop.define(item, None, Definition { opens_at, closes_at, ..view(shop, item).definition });
}

fn close_region(shop: &mut OrderShop, item: &str) {
    let ItemView { name, number: item, revision: if_revision, mut regions, .. } = view(shop, item);
    regions.values_mut().for_each(|plan| plan.quota = 0);
    let closing = SetLayout { name, item, if_revision, regions, shards: BTreeMap::new() };
    let answer = shop.send(Command::SetLayout(closing));
    assert!(matches!(answer, Answer::Item { .. }), "{answer:?}");
}

fn held(shop: &mut OrderShop, goods: &str) -> HoldView {
    shop.grant(shop.single("ann", goods, false))
}

/// The goods are the second line, because a check could stop after the first.
fn basket(shop: &OrderShop, buyer: &str, goods: &str) -> CartOrder {
    shop.order(buyer, &format!("b {goods}"))
}

fn ordered(shop: &mut OrderShop, goods: &str) -> HoldView {
    shop.grant(basket(shop, "ann", goods).whole())
}

fn lapsed(
    shop: &mut OrderShop,
    goods: &str,
    place: fn(&mut OrderShop, &str) -> HoldView,
) -> HoldView {
    let hold = place(shop, goods);
    shop.wait(500, 99);
    hold
}

/// Repeats an order after some time, with a further option.
fn repeat(
    shop: &mut OrderShop,
    goods: &str,
    ms: u64,
    option: fn(&mut PlaceOptions),
) -> Vec<Command> {
    let mut order = shop.order("ann", goods);
    shop.grant(order.whole());
    shop.wait(ms, 99);
    option(&mut order.cart.options);
    vec![order.whole()]
}

fn begin_payment(options: &mut PlaceOptions) {
    options.pay_within_ms = Some(900);
}

fn exchange_hold(shop: &mut OrderShop, goods: &str) -> Vec<Command> {
    let (old, mut place) = (held(shop, "a"), line("ann", goods));
    let hold = shop.grant(pay(&old)).id;
    place.options.returns = Some(ReturnedUnits { hold, quantity: 1, ..Default::default() }.into());
    vec![Command::Place(place)]
}

fn replace(old: &HoldView, goods: &str) -> Command {
    let seat = if goods == "hall" { format!(":{}", seats(old)) } else { String::new() };
    let mut place = line("ann", &format!("{goods}{seat}"));
    place.options.replaces = Some(old.id);
    Command::Place(place)
}

fn cart(own: &str, other: &str) -> Command {
    CartOrder { cart: line("ann", own), lines: vec![line("ann", other)] }.whole()
}

fn line_by_steps(shop: &mut OrderShop, goods: &str) -> Vec<Command> {
    let order = shop.order("ann", goods);
    let mut steps = driver(shop, &order, &[]);
    let (step, opening) = steps.pending().remove(0);
    steps.advance(step, shop.send(opening));
    vec![steps.pending().remove(0).1]
}

fn edit(old: HoldView, shop: &OrderShop, goods: &str) -> Vec<Command> {
    vec![shop.edit(&old, goods)]
}

fn exchange(shop: &mut OrderShop, old: &str, new: &str) -> Vec<Command> {
    let order = shop.sell("ann", old);
    vec![shop.exchange(shop.lines(&order)[0].id, RESTOCK, "ann", new)]
}

fn change(shop: &mut OrderShop, old: &str, new: &str) -> Vec<Command> {
    let order = shop.sell("ann", old);
    vec![shop.change(&order, old, new).into()]
}

fn wait(shop: &mut OrderShop, goods: &str) -> Vec<Command> {
    shop.define(goods, None, listed());
    vec![shop.single("ann", goods, true)]
}

/// A delivery arrives while a buyer waits.
fn offer(shop: &mut OrderShop, goods: &str) -> Vec<Command> {
    shop.grant(shop.single("bob", &format!("{goods}*4"), false));
    let waiting = wait(shop, goods);
    shop.apply(waiting);
    vec![Command::AdjustMany(shop.adjustment(&[(goods, 1)]))]
}
