//! Orders whose book and line lie on shards that end at different moments.

use holdfast_ledger::shop::cart::{CartDriver, CartOrder, CartSurvey};
use holdfast_ledger::{
    Command, HoldState, OrderBook, Place, Return, ReturnOptions, SchemaVersion, SetOrderBook, Ship,
    UnixMs, home_shard,
};

use super::paid::{shop, upgrade};
use super::sales::{Shop, item, place};

const DAY_MS: u64 = 86_400_000;

/// Returns the book's shard and the other one, which is also the number of the line's item.
fn shards() -> (u16, u16) {
    let book = home_shard(OrderBook::of("t"), 2).0;
    (book, 1 - book)
}

fn numbered(reference: &str) -> Place {
    Place { reference: Some(reference.into()), ..place(shards().1, "ann", 2) }
}

/// Plays an order's life: the book, three steps, the confirm, the line's end, its shipment, and the
/// return of the parcel. Returns each command with its shard.
fn life() -> Vec<(u16, Command)> {
    let ((book, other), mut shop) = (shards(), shop(9, SchemaVersion(7)));
    let mut log = vec![(book, Command::SetOrderBook(SetOrderBook::open("t")))];
    shop.send(book, log[0].1.clone());
    let cart = Place { name: OrderBook::of("t").owned(), ..place(0, "ann", 1) };
    let order = CartOrder { cart, lines: vec![numbered("o7")] };
    let (site, life_ms) = shop.0[usize::from(other)].site_of(&order.lines[0]).expect("an item");
    let (sites, doubtful) = (vec![site], Vec::new());
    let survey = CartSurvey { sites, life_ms, doubtful, refused: None, open_by: UnixMs(0) };
    let mut driver = CartDriver::new(&order, survey);
    for shard in [book, other, book] {
        let (step, command) = driver.pending().remove(0);
        driver.advance(step, shop.send(shard, command.clone()));
        log.push((shard, command));
    }
    let [order, line] =
        [&order.cart.name, &item(other)].map(|it| shop.holds(it, HoldState::Held).remove(0));
    let options = ReturnOptions { after_shipment: true, ..ReturnOptions::default() };
    let (tenant, key) = ("t".to_owned(), "back".to_owned());
    log.extend([
        (book, Command::Confirm(order.paid_confirm())),
        (other, order.lines().remove(0).end(true)),
        (
            other,
            Command::Ship(Ship {
                hold: line.id,
                tenant: tenant.clone(),
                shipped: None,
                line_count: None,
                unit_count: None,
                ..Ship::default()
            }),
        ),
        (
            book,
            Command::Return(Return { hold: order.id, tenant, key, options, ..Return::default() }),
        ),
    ]);
    log
}

/// Returns shards that have seen this many commands of [`life`].
fn cut(of_book: usize, of_line: usize) -> Shop {
    let mut shop = shop(9, SchemaVersion(7));
    for (at, (shard, command)) in life().into_iter().enumerate() {
        if at < if shard == shards().0 { of_book } else { of_line } {
            shop.send(shard, command);
        }
    }
    shop
}

#[test]
fn paid_order_is_sold_once_wherever_its_shards_end_and_no_finding_names_the_book() {
    let line = shards().1;
    for (of_book, of_line) in (0..=5).flat_map(|book| [0, 3, 6].map(|line| (book, line))) {
        let (mut shop, is_orphan) = (cut(of_book, of_line), of_book < 2 && of_line == 6);
        let blind = cut(of_book, of_line).recover(&[]);
        for _ in 0..2 {
            let found = shop.recover(&[place(line, "ann", 2)]);
            let text = format!("{of_book} {of_line}: {found:?} {blind:?}");
            assert_eq!(shop.sold(line), "ann 2", "{text}");
            assert_eq!(found.doubts.is_empty(), !is_orphan, "{text}");
            assert!(
                found.doubts.iter().chain(&blind.doubts).all(|it| it.item == item(line).item),
                "{text}"
            );
            assert!(!text.contains(OrderBook::of("t").item), "{text}");
        }
    }
}

/// The buyer may have paid after the backup, and a released key would be refunded.
#[test]
fn order_that_only_lacks_lines_expires_and_can_still_be_recorded() {
    let (book, line) = (OrderBook::of("t").owned(), shards().1);
    for (of_book, of_line) in [(2, 0), (2, 3), (4, 0)] {
        let mut shop = cut(of_book, of_line);
        shop.0.iter_mut().for_each(|ledger| upgrade(ledger, SchemaVersion(8)));
        assert_eq!(shop.recover(&[]).doubts, []);
        assert_eq!(shop.holds(&book, HoldState::Expired).len(), 1, "{of_book} {of_line}");
        assert_eq!(shop.holds(&item(line), HoldState::Held), []);
        shop.recover(&[place(line, "ann", 2)]);
        assert_eq!(shop.sold(line), "ann 2");
    }
}

#[test]
fn old_line_without_its_order_does_not_block_a_sale_with_another_reference() {
    for (days, reference, placed) in [(0, "o8", 0), (40, "o7", 0), (40, "#O7", 0), (40, "o8", 1)] {
        let mut shop = cut(1, 6);
        shop.pass(days * DAY_MS);
        assert_eq!(shop.recover(&[numbered(reference)]).sales.placed, placed, "{days} {reference}");
    }
}

#[test]
fn expired_order_leads_to_its_substitute_for_as_long_as_sales_are_kept() {
    let (mut shop, (book, line)) = (cut(4, 4), shards());
    shop.pass(700_000);
    assert_eq!(shop.recover(&[place(line, "ann", 2)]).sales.placed, 1);
    let name = OrderBook::of("t").owned();
    let old = shop.holds(&name, HoldState::Expired).remove(0);
    shop.send(book, old.lines_ended(old.id.home));
    shop.pass(80 * DAY_MS);
    shop.send(book, Command::Confirm(old.paid_confirm()));
    assert_eq!(shop.recover(&[place(line, "ann", 2)]).sales.known, 1);
    assert_eq!(shop.sold(line), "ann 2");
}

#[test]
fn parcel_that_came_back_reaches_a_line_which_has_lost_its_sale_or_shipment() {
    for of_line in [3, 6, 7] {
        let mut shop = cut(8, of_line);
        assert_eq!(shop.recover(&[]).doubts, []);
        assert_eq!(shop.holds(&item(shards().1), HoldState::Returned).len(), 1, "{of_line}");
    }
}
