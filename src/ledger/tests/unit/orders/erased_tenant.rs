//! The deletion of all that a tenant has on a shard, with its order book.

use super::filing::FilingShop;
use super::*;

/// Returns the next round of a tenant's deletion, with the leader's part in it.
fn next_round(ledger: &Ledger) -> Vec<Command> {
    let mut round = calls_of_leader(ledger);
    for DoomedItem { name, revision, must_cancel } in ledger.first_items_of("t") {
        round.push(if must_cancel {
            let change = StateChange::Cancel(CancelItem { name });
            Command::AtRevision(AtRevision { revision, change })
        } else {
            Command::DeleteAtRevision(DeleteAtRevision { name, revision })
        });
    }
    round.push(Command::Advance);
    round
}

fn with_reference(mut order: CartOrder) -> Command {
    order.cart.reference = Some("o7".into());
    order.whole()
}

/// Has orders in every state, bundles, seats, a waiting list and a counted shelf.
fn busy_shop() -> FilingShop {
    let mut plain = OrderShop::new(4, &listed());
    plain.define("pass", Some(4), bundle_of(&[("a", 1)]));
    let mut shop = FilingShop::of(plain);
    shop.send(shop.count("t", "b", 4));
    shop.grant(shop.order("ann", "c").whole());
    shop.plain.now += 600;
    shop.buy(with_reference(shop.order("ann", "pass hall*2 b")));
    let (shipped, _) = shop.sell("bob", "a");
    shop.grant(ship_order(&shipped, None));
    shop.buy(shop.single("bob", "b", false));
    shop.grant(shop.order("cy", "c*4 pass").whole());
    assert_eq!(shop.grant(shop.single("di", "c", true)).state, Waiting);
    shop
}

impl FilingShop {
    fn erase_tenant(&mut self) {
        for _ in 0..5 {
            self.enter_all(next_round(&self.ledger));
        }
        assert!(!self.ledger.has_data_of("t") && !self.ledger.has_records_to_forget());
    }
}

/// Returns the text of each index that has entries for a tenant's items or holds.
fn indexes(ledger: &Ledger) -> Vec<String> {
    let context = &ledger.context;
    vec![
        format!("{:?}", (&context.due, &context.forget, &context.window_events)),
        format!("{:?}", (&context.unsettled, &context.items_with_duties, &context.paused_items)),
        format!("{:?}", context.carts.owing),
        format!("{:?}", (&context.totals.bundles, &context.totals.spread)),
        format!("{:?}", (&context.buyers, context.waiting.next_due())),
        format!("{:?}", context.references),
        format!("{:?}", context.claims),
        format!("{:?}", context.shipping),
    ]
}

#[test]
fn figures_of_a_tenant_leave_out_its_book() {
    let shop = busy_shop();
    let mut figures = TenantFigures::default();
    assert_eq!(shop.ledger.add_tenant_figures("t", None, &mut figures), None);
    assert_eq!(figures, TenantFigures { items: 5, held: 6, sold: 7, to_ship: 6 });
}

#[test]
fn deleted_tenant_leaves_no_item_record_or_name_behind() {
    let mut shop = busy_shop();
    shop.erase_tenant();
    let ledger = &shop.ledger;
    assert_eq!((ledger.items.len(), ledger.buckets.values().count()), (0, 0));
    assert_eq!((ledger.names.order_books(), ledger.retained_records()), (0, 0));
    assert_eq!(Figures { expired: 0, pages_dirty: 0, ..ledger.figures() }, Figures::default());
    assert!(ledger.recent_sales("t", None).is_empty());
    assert!(!format!("{ledger:?}").contains("\"t\""), "an index still has the tenant's name");
}

/// The list of orders to ship kept an empty set for each deleted book.
#[test]
fn deleted_tenant_leaves_no_entry_in_an_index() {
    let mut shop = busy_shop();
    shop.erase_tenant();
    assert_eq!(indexes(&shop.ledger), indexes(&Ledger::new(ShardId(0), settings())));
}

#[test]
fn next_owner_of_the_name_finds_no_order_of_the_last_one() {
    for day in [0, 92] {
        let mut shop = FilingShop::new();
        let placement = with_reference(shop.order("ann", "a"));
        let old = shop.buy(placement.clone());
        shop.reach_day(day);
        shop.erase_tenant();
        let again = Define { name: named("a"), total: Some(1), ..Define::default() };
        shop.enter_all(vec![
            Command::Define(again),
            Command::SetOrderBook(SetOrderBook::open("t")),
        ]);

        let search = HoldSearch { tenant: "t", buyer: Some("ann"), ..HoldSearch::default() };
        assert_eq!(shop.find(&old), None, "day {day}");
        assert_eq!(shop.holds_of(search), [], "day {day}");
        assert_eq!(shop.orders_of(("t", "o7")).concat(), [], "day {day}");
        assert_eq!(listed_ids(&shop.ledger), []);
        let new = shop.grant(placement);
        assert!(new.state == Held && new.id != old.id, "{new:?}");
    }
}
