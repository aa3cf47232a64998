//! The list of all orders, against a plain sort of the book's records.

use std::cmp::Reverse;

use super::*;
use crate::shop::order::listing::SCANNED_ORDERS_MAX;
use crate::shop::order::{FoundOrders, OrderPosition, OrderScan};
use crate::tests::read_counter::records_read_by;

const FILTERS: [Option<HoldState>; 6] =
    [None, Some(Held), Some(Sold), Some(Released), Some(Expired), Some(Returned)];

/// Takes all steps of a scan, and checks that each is short.
fn page(ledger: &Ledger, mut scan: OrderScan) -> FoundOrders {
    let mut page = None;
    while page.is_none() {
        let reads = records_read_by(|| page = ledger.scan_orders("t", &mut scan));
        assert!(reads < 1_500, "a step has read {reads} records");
    }
    page.expect("the loop has ended")
}

fn ids(page: &FoundOrders) -> Vec<HoldId> {
    page.orders.iter().map(|order| order.id).collect()
}

fn listed_in_pages(ledger: &Ledger, state: Option<HoldState>, limit: usize) -> Vec<HoldId> {
    let mut all = Vec::new();
    let mut before = None;
    loop {
        let found = page(ledger, OrderScan::new(state, before, limit));
        assert!(found.orders.len() == limit || found.next.is_none(), "a short page");
        assert!(!found.orders.is_empty() || before.is_none(), "a needless cursor");
        all.extend(ids(&found));
        before = found.next;
        if before.is_none() {
            return all;
        }
    }
}

fn sorted(ledger: &Ledger, state: Option<HoldState>) -> Vec<HoldId> {
    let (key, _) = ledger.named(OrderBook::of("t")).expect("a book");
    let records = ledger.buckets_of(key).flat_map(|book| book.records());
    let mut heads = Vec::from_iter(records.map(|(at, head)| (OrderPosition::of(at, &head), at)));
    heads.sort_by_key(|(position, _)| Reverse(*position));
    let orders = heads.into_iter().filter_map(|(_, at)| ledger.view_at(at));
    orders.filter(|it| state.is_none_or(|state| it.state == state)).map(|it| it.id).collect()
}

fn void(buyer: u64, key: String) -> Command {
    let name = OrderBook::of("t").owned();
    let buyer = Some(format!("b{buyer}"));
    Command::Void(Void { scope: KeyScope { name, region: None, buyer, key } })
}

/// Applies commands without the checks of a follower, which would reload a large book each time.
fn apply_quickly(shop: &mut OrderShop, commands: Vec<Command>) -> Vec<Answer> {
    let entry = kit::RuledBatch::new(shop.version, shop.now, commands).sweeping(shop.sweeps);
    entry.batch.expand(shop.ledger.apply_entry(LogIndex(1), &entry))
}

/// Places some orders in one millisecond, and takes each to a random state.
fn trade(shop: &mut OrderShop, random: &mut Random) {
    let buyers = Vec::from_iter((0..random.below(30)).map(|_| format!("b{}", random.below(9))));
    let orders = buyers.iter().map(|buyer| shop.order(buyer, "a").whole()).collect();
    let mut commands = vec![void(random.below(9), shop.key())];
    for answer in apply_quickly(shop, orders) {
        let Answer::Hold { hold: order, .. } = answer else { panic!("{answer:?}") };
        match random.below(5) {
            0 => commands.push(cancel(&order)),
            1 => commands.push(pay(&order)),
            2 => commands.extend([pay(&order), take_back(order.id, None, RESTOCK)]),
            _ => {}
        }
    }
    apply_quickly(shop, commands);
}

#[test]
fn pages_have_each_order_of_a_state_once_and_newest_first() {
    let mut listed = [0; FILTERS.len()];
    for seed in 1..=4 {
        println!("seed {seed}");
        let mut random = Random(seed);
        let mut shop = OrderShop::new(9_999, &unlimited());
        // The book has small slots with the first seed, and several segments with the last.
        shop.ledger.context.settings.slots = [64, 40, 4, 1][seed as usize - 1];
        // Some due orders are not swept.
        shop.sweeps = 3;
        for round in 1..=40 {
            trade(&mut shop, &mut random);
            shop.now += if random.below(12) == 0 { AFTER_RETENTION } else { random.below(200) };
            apply_quickly(&mut shop, vec![Command::Advance]);
            if round % 5 != 0 {
                continue;
            }
            for (state, count) in FILTERS.into_iter().zip(&mut listed) {
                let expected = sorted(&shop.ledger, state);
                let limit = 1 + random.below(40) as usize;
                assert_eq!(listed_in_pages(&shop.ledger, state, limit), expected, "{state:?}");
                *count += expected.len();
            }
        }
    }
    assert!(listed.iter().all(|count| *count > 100), "{listed:?}");
}

#[test]
fn list_passes_the_gaps_of_forgotten_orders_and_has_no_other_tenant() {
    let mut shop = OrderShop::new(9_999, &unlimited());
    let mut random = Random(5);
    (0..20).for_each(|_| trade(&mut shop, &mut random));
    let cursor = page(&shop.ledger, OrderScan::new(None, None, 5)).next;
    let mut begun = OrderScan::new(None, None, 5);
    assert_eq!(shop.ledger.scan_orders("t", &mut begun), None);
    shop.reach_day(2);
    shop.reach_day(4);
    let order = shop.place("ann", "a b");

    assert_eq!(listed_in_pages(&shop.ledger, None, 1), sorted(&shop.ledger, None));
    let newest = page(&shop.ledger, OrderScan::new(None, None, 5));
    assert_eq!((ids(&newest), items(&newest.orders[0])), (vec![order.id], items(&order)));
    assert_eq!(page(&shop.ledger, OrderScan::new(None, cursor, 5)), FoundOrders::default());
    assert_eq!(page(&shop.ledger, begun), FoundOrders::default());
    let mut of_stranger = OrderScan::new(None, None, 5);
    assert_eq!(shop.ledger.scan_orders("u", &mut of_stranger), Some(FoundOrders::default()));
}

#[test]
fn page_of_a_rare_state_ends_after_its_reads_and_held_orders_cost_few() {
    let mut shop = OrderShop::new(9, &unlimited());
    let sold = shop.sell("ann", "a");
    shop.now += 1;
    for _ in 0..=SCANNED_ORDERS_MAX / 1_000 {
        let voids = (0..1_000).map(|buyer| void(buyer, shop.key())).collect();
        apply_quickly(&mut shop, voids);
    }
    shop.now += 1;
    let order = shop.order("bob", "a").whole();
    apply_quickly(&mut shop, vec![order]);

    let first = page(&shop.ledger, OrderScan::new(Some(Sold), None, 100));
    assert!(first.orders.is_empty() && first.next.is_some(), "{first:?}");
    let second = page(&shop.ledger, OrderScan::new(Some(Sold), first.next, 100));
    assert_eq!((ids(&second), second.next), (vec![sold.id], None));

    let reads = records_read_by(|| {
        let held = page(&shop.ledger, OrderScan::new(Some(Held), None, 100));
        assert_eq!((held.orders[0].buyer.as_deref(), held.next), (Some("bob"), None));
    });
    assert!(reads < 20, "{reads}");
}
