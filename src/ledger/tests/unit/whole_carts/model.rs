//! A whole cart leaves the records and events of its steps, and a refused one leaves none.

use super::*;
use crate::events::{EntryEvents, EventData, EventFilter, EventKind, EventKinds};
use crate::format::positional::tests::assert_both_forms_keep;
use crate::shop::seats::plan::{RowPlaces, RowPlan, SectionRecord};
use crate::shop::seats::{UnitChoice, UnitIds};

const SEEDS: u64 = 12;
const PARTS: Parts = &[(SHIRT, 2), (CAP, 1)];
const ITEMS: [usize; 4] = [TICKET, SHIRT, CAP, HALL];

/// The events of each hold, in their order.
type HoldEvents = BTreeMap<HoldId, Vec<(EventKind, Box<HoldView>)>>;

fn collect_events(ledger: &mut Ledger, all: &mut HoldEvents) {
    let mut notes = Vec::new();
    ledger.take_events(&mut notes);
    let filter = EventFilter { tenant: "t".into(), item: None, kinds: EventKinds::ALL };
    let key = settings().tag_key;
    let Some(entry) = EntryEvents::parse(1, &notes, &filter, &key) else { return };
    for event in entry.events(0).flatten() {
        if let EventData::Hold { view, .. } = event.data {
            all.entry(view.id).or_default().push((event.kind, view));
        }
    }
}

fn open_shop() -> LocalShop {
    let mut local = LocalShop::new(9, &listed(), SchemaVersion(7));
    let mut record = SectionRecord { name: "A".into(), resale: true, ..Default::default() };
    let places = RowPlaces::Numbers { first: 1, last: 9, step: 1 };
    RowPlan { places, ..RowPlan::default() }.append_to(&mut record.rows);
    let section = SetSection { name: item(HALL), record, ..SetSection::default() };
    let setup =
        vec![include(TICKET, definition(), PARTS), create(HALL, 0, definition()), section.into()];
    assert!(!local.apply(setup).iter().any(|it| matches!(it, Answer::Refused(_))));
    local
}

fn random_order(random: &mut Random, key: String) -> CartOrder {
    let items = Vec::from_iter((0..2 + random.below(2)).map(|_| ITEMS[random.below(4) as usize]));
    let mut order = order(&random.below(4).to_string(), &items);
    for place in order.lines.iter_mut().chain([&mut order.cart]) {
        place.reference = (random.below(3) == 0).then(|| key.clone());
        if place.name == item(HALL) && random.below(3) > 0 {
            let seat = UnitIds(format!("A.{}", 1 + random.below(5)));
            place.options.choice = Some(UnitChoice::Named(seat));
        } else {
            place.quantity += random.below(3) / 2;
        }
    }
    order.cart.key = key;
    expanded(order, PARTS)
}

/// Takes the steps on a copy of the shard.
fn by_steps(local: &mut LocalShop, order: &CartOrder) -> (CartOutcome, Ledger, HoldEvents) {
    let (mut copy, mut events) = (restarted(local.ledger()), HoldEvents::new());
    copy.record_events();
    let mut driver = local.shop.begin(order, &[]);
    loop {
        let (step, command) = driver.pending().remove(0);
        let outcome = driver.advance(step, enter(&mut copy, local.now, command));
        collect_events(&mut copy, &mut events);
        if let Some(outcome) = outcome {
            return (outcome, copy, events);
        }
    }
}

/// Places an order in both ways. Returns the kind of its result.
fn compare(local: &mut LocalShop, order: &CartOrder) -> &'static str {
    let (expected, copy, expected_events) = by_steps(local, order);
    let (before, mut events) = (local.ledger().digest(), HoldEvents::new());
    local.ledger().record_events();
    let answer = local.send(order.whole());
    collect_events(local.ledger(), &mut events);
    local.ledger().context.events = None;
    assert_both_forms_keep((&order.whole(), &answer));
    let kind = match (CartOutcome::of_whole(answer), expected) {
        (Some(CartOutcome::Gathered { lines, .. }), CartOutcome::Gathered { lines: same, .. }) => {
            assert_eq!(events.len(), 1 + lines.len());
            assert_eq!((lines, events), (same, expected_events));
            assert_eq!(local.ledger().digest(), copy.digest());
            return "granted";
        }
        (
            Some(CartOutcome::LineRefused { refused, .. }),
            CartOutcome::LineRefused { refused: same, .. },
        ) if refused.0 == same.0 => "line",
        (Some(CartOutcome::Refused(why)), CartOutcome::Refused(same)) if why == same => "own",
        (None, _) if !local.ledger().is_local(order) => "not local",
        both => panic!("{order:?}: {both:?}"),
    };
    assert_eq!((local.ledger().digest(), events.len()), (before, 0));
    kind
}

/// Ends or returns some cart, and checks that its lines have followed.
fn change_a_cart(local: &mut LocalShop, random: &mut Random) {
    let holds = ITEMS.map(|it| holds_of(local.ledger(), it)).concat();
    let carts = holds.iter().filter(|it| it.cart().is_some() && matches!(it.state, Held | Sold));
    let Some(cart) = carts.cycle().nth(random.below(9) as usize) else { return };
    let command = match (cart.state, random.below(3)) {
        (Held, 0) => release(cart.id, "r"),
        (Held, _) => confirm(cart.id, "c", None, false),
        _ => take_back(cart.id, None, WHOLE),
    };
    let Answer::Hold { hold, .. } = local.send(command) else { panic!("{cart:?}") };
    let lines = Vec::from_iter(
        hold.lines().iter().filter_map(|it| local.ledger().line_view(it)).map(|it| *it),
    );
    assert!(lines.iter().all(|line| line.state == hold.state), "{hold:?}");
    assert_eq!(hold.attached_lines(), Some(lines));
}

#[test]
fn whole_cart_equals_its_steps_and_never_owes() {
    let seeds = kit::cases(SEEDS);
    let mut kinds = BTreeMap::<_, u64>::new();
    for seed in 1..=seeds {
        println!("seed {seed}");
        let (mut local, random) =
            (open_shop(), &mut Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15)));
        for step in 0..40 {
            local.now += random.below(150);
            local.send(if step % 4 == 0 {
                wait(SHIRT, &format!("w{step}"))
            } else {
                Command::Advance
            });
            let order = random_order(random, format!("o{step}"));
            *kinds.entry(compare(&mut local, &order)).or_default() += 1;
            if random.below(2) == 0 {
                change_a_cart(&mut local, random);
            }
            assert_eq!(local.ledger().cart_backlog().0, 0);
        }
    }
    assert_eq!(kinds.len(), 4, "{kinds:?}");
}
