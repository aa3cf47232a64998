//! Carts on one shard, which one entry places and one ends. `whole_carts/model.rs` has random ones.

#[cfg(test)]
mod model;

use super::bundles::unlimited;
use super::cart_shop::*;
use super::*;
use crate::HoldState::{Expired, Held, Released, Sold, Waiting};
use crate::shop::cart::{CartOrder, CartOutcome, LINES_MAX};
use crate::shop::draw::DrawRules;
use crate::shop::seats::{UnitChoice, UnitIds};

/// Further items on the shard of tickets and shirts.
const CAP: usize = 4;
const HALL: usize = 6;

/// The first shard of a shop. A follower that has just restarted applies each entry too.
struct LocalShop {
    shop: TestShop,
    version: SchemaVersion,
    now: u64,
    sweeps: u32,
}

impl LocalShop {
    fn new(total: u64, definition: &Definition, version: SchemaVersion) -> LocalShop {
        let shop = TestShop::new(total, definition);
        let mut local = LocalShop { shop, version, now: START, sweeps: 99 };
        local.send(create(CAP, total, definition.clone()));
        local
    }

    fn plain(total: u64) -> LocalShop {
        LocalShop::new(total, &unlimited(), SchemaVersion(7))
    }

    fn ledger(&mut self) -> &mut Ledger {
        &mut self.shop.0[0]
    }

    fn apply(&mut self, commands: Vec<Command>) -> Vec<Answer> {
        let entry = kit::RuledBatch::new(self.version, self.now, commands).sweeping(self.sweeps);
        let mut follower = restarted(self.ledger());
        entry.replicate(self.ledger(), &mut follower)
    }

    fn send(&mut self, command: Command) -> Answer {
        self.apply(vec![command]).remove(0)
    }

    fn place(&mut self, order: &CartOrder) -> Option<CartOutcome> {
        CartOutcome::of_whole(self.send(order.whole()))
    }

    /// Fills the 16 sweeps at the start of an entry with the earliest holds.
    fn delay_sweeps(&mut self) {
        self.send(create(8, 16, unlimited()));
        let brief = |n: u8| Command::Place(Place { ttl_ms: Some(1), ..one_of(8, &n.to_string()) });
        self.apply((0..16).map(brief).collect());
    }
}

pub(super) fn listed() -> Definition {
    let mut listed = definition();
    listed.settings.waiting = Some(WaitingRules::default());
    listed
}

fn wait(number: usize, buyer: &str) -> Command {
    let mut place = one_of(number, buyer);
    place.options.wait_ms = Some(2_000);
    Command::Place(place)
}

#[track_caller]
fn refused_line(outcome: Option<CartOutcome>) -> (usize, Refusal) {
    let Some(CartOutcome::LineRefused { refused, cart: None }) = outcome else {
        panic!("{outcome:?}")
    };
    refused
}

#[test]
fn lines_follow_in_the_same_entry_only_under_version_7() {
    for (version, line, owing) in [(SchemaVersion(6), Held, 1), (SchemaVersion(7), Sold, 0)] {
        let mut local = LocalShop::new(9, &unlimited(), version);
        local.shop.attempt(&order("ann", &[TICKET, SHIRT]), &[]);
        local.send(confirm(local.shop.holds()[0].id, "c", None, false));
        assert_eq!(
            (local.shop.states(), local.ledger().cart_backlog().0),
            (vec![Sold, line], owing)
        );
    }
}

#[test]
fn cart_goes_on_owing_its_lines_on_other_shards() {
    let (mut local, order) = (LocalShop::plain(9), order("ann", &[TICKET, PARKING, SHIRT]));
    assert_eq!(local.send(order.whole()), Answer::Refused(Refusal::NotLocal));
    local.shop.attempt(&order, &[]);
    assert!(matches!(local.place(&order), Some(CartOutcome::Known(_))), "the key comes first");
    let answer = local.send(confirm(local.shop.holds()[0].id, "c", None, false));
    assert!(matches!(answer, Answer::Hold { hold, .. } if hold.attached_lines().is_none()));
    assert_eq!((local.shop.states(), local.ledger().cart_backlog().0), (vec![Sold, Held, Sold], 1));
}

#[test]
fn line_whose_item_has_gained_a_draw_needs_the_steps() {
    let (mut local, order) = (LocalShop::plain(9), order("ann", &[TICKET, SHIRT]));
    assert!(local.ledger().is_local(&order));
    let mut drawn = Definition { opens_at: Some(UnixMs(AFTER_RETENTION)), ..definition() };
    drawn.settings.draw = Some(DrawRules { source: "dice".into() });
    assert!(matches!(local.send(create(SHIRT, 9, drawn)), Answer::Item { .. }));
    assert_eq!(local.send(order.whole()), Answer::Refused(Refusal::NotLocal));
}

/// A node that lacked a new hall sent a retry whole, which was refused as a reused key.
#[test]
fn cart_that_competes_with_its_line_for_seats_needs_the_steps_without_the_hall_too() {
    let (mut local, mut order) = (LocalShop::plain(9), order("ann", &[TICKET, TICKET]));
    assert!(local.ledger().is_local(&order));
    order.lines[0].options.choice = Some(UnitChoice::Named(UnitIds("s.1".into())));
    assert!(!local.ledger().is_local(&order));
}

#[test]
fn whole_retry_of_a_gathering_cart_is_left_to_the_steps() {
    let (mut local, order) = (LocalShop::plain(1), order("ann", &[TICKET, SHIRT]));
    local.shop.run(&mut local.shop.begin(&order, &[]), 2);
    assert!(local.place(&order).is_none());
    assert!(matches!(local.shop.attempt(&order, &[0]), CartOutcome::Gathered { .. }));
    assert_eq!(local.shop.states(), [Held, Held]);
}

#[test]
fn line_of_a_repeated_item_gets_the_refusal_of_the_steps() {
    for (total, second) in [(2, 1), (2, 3), (3, 2), (9, 3), (9, 5)] {
        let rules = if total == 9 { definition() } else { unlimited() };
        let mut local = LocalShop::new(total, &rules, SchemaVersion(7));
        let mut order = order("ann", &[TICKET, SHIRT, SHIRT]);
        (order.lines[0].quantity, order.lines[1].quantity) = (2, second);
        let (whole, steps) = (refused_line(local.place(&order)), local.shop.attempt(&order, &[]));
        assert!(
            matches!(&steps, CartOutcome::LineRefused { refused, .. } if *refused == whole),
            "{whole:?}, {steps:?}"
        );
    }
}

#[test]
fn lines_share_the_entrys_budget_of_sweeps() {
    let (mut local, order) = (LocalShop::plain(1), order("ann", &[TICKET, SHIRT, CAP]));
    local.delay_sweeps();
    local.apply([SHIRT, CAP].map(|it| Command::Place(one_of(it, "bob"))).into());
    (local.now, local.sweeps) = (START + 500, 1);
    assert_eq!(refused_line(local.place(&order)), (1, Refusal::InsufficientStock { available: 1 }));
    assert!(matches!(local.place(&order), Some(CartOutcome::Gathered { .. })));
}

#[test]
fn offer_that_sweeps_a_cart_serves_the_list_of_its_line() {
    let mut local = LocalShop::new(1, &listed(), SchemaVersion(7));
    local.delay_sweeps();
    local.apply(vec![
        order("ann", &[SHIRT, TICKET]).whole(),
        wait(TICKET, "bob"),
        wait(SHIRT, "cy"),
    ]);
    assert_eq!(local.shop.states(), [Held, Waiting, Held, Waiting]);
    local.now = START + 500;
    local.apply(Vec::new());
    assert_eq!(local.shop.states(), [Released, Held, Expired, Held]);
}

#[test]
fn entry_settles_4096_lines_and_never_half_a_cart() {
    let mut local = LocalShop::plain(9_999);
    let items = [&[TICKET][..], &[SHIRT; LINES_MAX - 1]].concat();
    let carts = local.apply((0..133).map(|n| order(&n.to_string(), &items).whole()).collect());
    let end = |answer| match answer {
        Answer::Hold { hold, .. } => release(hold.id, "r"),
        other => panic!("{other:?}"),
    };
    local.apply(carts.into_iter().map(end).collect());
    local.send(Command::Advance);
    assert_eq!((local.ledger().figures().units_held, local.ledger().cart_backlog().0), (31, 1));
}

#[test]
fn mass_expiry_sweeps_no_cart_ahead_of_its_lines() {
    for (version, sweeps, owing) in
        [(SchemaVersion(7), [32, 32, 32, 32, 12], 0), (SchemaVersion(6), [140, 0, 0, 0, 0], 140)]
    {
        let mut local = LocalShop::new(9_999, &unlimited(), version);
        local.ledger().context.settings.sweep_max = 512;
        let items = [&[TICKET][..], &[SHIRT; LINES_MAX]].concat();
        local.apply((0..140).map(|n| order(&n.to_string(), &items).whole()).collect());
        local.now = local.ledger().next_due().expect("the carts' deadline").0;
        for swept in sweeps {
            assert_eq!(local.send(Command::Advance), Answer::Advanced { swept });
            assert_eq!(local.ledger().cart_backlog().0, owing);
        }
        assert_eq!(local.ledger().figures().units_held, (owing * LINES_MAX) as u64);
    }
}
