//! The oldest sale has the first claim on a shelf, and a lookup costs the same with any queue.

use super::rows::count;
use super::*;
use crate::RecordAddress;
use crate::holds::bucket::Bucket;
use crate::shop::cart::LinePart;
use crate::shop::shelf::cover::ShelfCover;
use crate::tests::read_counter::records_read_by;

const SEEDS: u64 = 12;
const ITEMS: [&str; 2] = ["a", "b"];
const BUYERS: [&str; 4] = ["ann", "bob", "cy", "di"];

/// Returns the missing units of each unshipped sale, by sorting all records of a shelf's buckets.
fn shortages_by_sorting(ledger: &Ledger, buckets: &[&Bucket]) -> Vec<(RecordAddress, u64)> {
    let records = buckets.iter().flat_map(|bucket| bucket.records());
    let mut sales = Vec::from_iter(records.filter(|(_, sale)| sale.awaits_shipment()));
    sales.sort_by_key(|(at, sale)| {
        let order = sale.parts.get::<LinePart>().map(|line| line.cart);
        let head = order.and_then(|id| ledger.head_summary_at(id.address()));
        let placed_at = head.map_or(sale.placed_at, |head| head.placed_at);
        (placed_at, order.map(|id| (id.slot, id.sequence)), *at)
    });
    let sum = |units: fn(&Bucket) -> u64| buckets.iter().map(|bucket| units(bucket)).sum::<u64>();
    let real: i64 = buckets.iter().map(|it| it.wanted() - it.shelf_allowance()).sum();
    let real = real.max(0).unsigned_abs();
    let is_short = real < sum(|bucket| bucket.stock.sold());
    let mut left = real.saturating_sub(sum(Bucket::shipped));
    let mut has_run_out = left == 0;
    let mut shortages = Vec::new();
    for (at, sale) in sales {
        has_run_out |= sale.on_shelf() > left;
        let missing =
            if is_short && has_run_out { sale.unshipped().saturating_sub(left) } else { 0 };
        shortages.push((at, missing));
        left = left.saturating_sub(sale.on_shelf());
    }
    shortages
}

/// Compares the index with the slow computation, for every sale. Returns the number of shelves
/// that cover some of their sales, but not all.
pub(crate) fn check_cover(ledger: &Ledger) -> usize {
    let mut partly_covered = 0;
    for bucket in ledger.buckets.values() {
        let mut shelf = vec![bucket];
        if bucket.is_pooled {
            shelf = ledger.buckets_of(bucket.key.item_ref()).collect();
        }
        if shelf[0].key != bucket.key {
            continue;
        }
        let shortages = shortages_by_sorting(ledger, &shelf);
        for &(at, missing) in &shortages {
            let Some(sale) = ledger.view_at(at).filter(|sale| sale.units_to_ship() > 0) else {
                continue;
            };
            assert_eq!(ShelfCover::default().short(ledger, &sale), missing, "{sale:?}");
        }
        let covered = shortages.iter().filter(|(_, missing)| *missing == 0).count();
        partly_covered += usize::from(0 < covered && covered < shortages.len());
    }
    partly_covered
}

/// Reports a shelf, and lets the item sell `allowance` units beyond it.
fn count_with_allowance(shop: &OrderShop, item: &str, on_hand: u64, allowance: u64) -> Command {
    let Command::Count(mut report) = count(shop, item, 0) else { panic!("not a count") };
    let shipped = bucket_of(shop, item).shipped();
    report.report.counted = Some(CountedUnits { on_hand: on_hand as i64, shipped });
    report.report.allowance = Some(allowance as i64);
    Command::Count(report)
}

fn bucket_of<'a>(shop: &'a OrderShop, item: &str) -> &'a Bucket {
    let (key, _) = shop.ledger.named(named(item).borrowed()).expect("an item");
    shop.ledger.buckets_of(key).next().expect("its bucket")
}

/// Applies one entry, also to a freshly loaded follower, and checks the cover of both. Returns the
/// holds of the answers.
fn holds_of_entry(shop: &mut OrderShop, commands: Vec<Command>) -> Vec<HoldView> {
    let hold_of = |answer| match answer {
        Answer::Hold { hold, .. } => Some(*hold),
        _ => None,
    };
    let entry = kit::RuledBatch::new(shop.version, shop.now, commands).sweeping(shop.sweeps);
    let mut follower = reloaded(&mut shop.ledger);
    check_cover(&follower);
    let answers = entry.replicate(&mut shop.ledger, &mut follower);
    assert_eq!(check_cover(&follower), check_cover(&shop.ledger));
    answers.into_iter().filter_map(hold_of).collect()
}

fn random_command(shop: &OrderShop, known: &[HoldView], random: &mut Random) -> Command {
    let (item, buyer) = (*random.pick(&ITEMS), *random.pick(&BUYERS));
    let line = format!("{item}*{}", 1 + random.below(3));
    if known.is_empty() {
        return shop.order(buyer, &line).whole();
    }
    let old = random.pick(known);
    match random.below(14) {
        0 | 1 => count_with_allowance(shop, item, random.below(12), *random.pick(&[0, 40, 40])),
        2 => shop.order(buyer, &format!("{line} b")).whole(),
        3 => shop.single(buyer, &line, false),
        4 => pay(old),
        6 => shop.change(old, "", &line).into(),
        7 => shop.change(old, item, "").into(),
        8 => ship_order(old, None),
        9 => ship(shop.lines(old).first().map_or(old.id, |line| line.id), 1),
        10 => take_back(old.id, None, *random.pick(&[RESTOCK, PARCEL, WRITE_OFF])),
        11 => Command::AdjustMany(shop.adjustment(&[(item, 1 + random.below(4) as i64)])),
        _ => shop.order(buyer, &line).whole(),
    }
}

#[test]
fn index_agrees_with_sorting_all_sales_while_running_and_after_a_load() {
    let mut partly_covered = 0;
    for seed in 1..=SEEDS {
        println!("seed {seed}");
        let mut random = Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let (mut shop, mut known) = (OrderShop::new(30, &unlimited()), Vec::new());
        for _ in 0..50 {
            shop.now += random.below(3) * 20;
            let commands =
                (0..=random.below(3)).map(|_| random_command(&shop, &known, &mut random));
            let commands = commands.collect();
            let holds = holds_of_entry(&mut shop, commands);
            let to_pay = holds.iter().filter(|hold| hold.state == Held && random.chance(80));
            holds_of_entry(&mut shop, to_pay.map(pay).chain([Command::Advance]).collect());
            known.extend(holds);
            partly_covered += check_cover(&shop.ledger);
        }
    }
    assert!(partly_covered > 100, "only {partly_covered} shelves were partly covered");
}

/// Returns a shop with paid pre-orders of one unit each, of which five have arrived.
fn with_pre_orders(orders: u64) -> (OrderShop, Vec<HoldView>) {
    let mut shop = OrderShop::new(0, &unlimited());
    shop.send(count_with_allowance(&shop, "a", 0, 9_999));
    let placements = (0..orders).map(|number| shop.order(&format!("b{number}"), "a").whole());
    let placements = placements.collect();
    let placed = holds_of_entry(&mut shop, placements);
    shop.apply(placed.iter().map(pay).collect());
    shop.send(count_with_allowance(&shop, "a", 5, 9_999));
    (shop, placed)
}

/// Once some units had arrived, each lookup sorted all pre-orders under the shard's lock.
#[test]
fn lookup_walks_over_no_other_sale_with_any_queue() {
    for orders in [20, 400] {
        let (shop, placed) = with_pre_orders(orders);
        let mut missing = 0;
        for line in placed.iter().flat_map(|order| shop.lines(order)) {
            let lookup = || missing += ShelfCover::default().short(&shop.ledger, &line);
            assert_eq!(records_read_by(lookup), 0);
        }
        assert_eq!(missing, orders - 5);
    }
}

#[test]
fn payment_of_a_pre_order_does_not_walk_over_the_queue() {
    let (mut shop, _) = with_pre_orders(400);
    let order = shop.place("ann", "a");
    let entry = kit::RuledBatch::new(shop.version, shop.now, vec![pay(&order)]);
    let mut follower = reloaded(&mut shop.ledger);
    let read = records_read_by(|| drop(entry.replicate(&mut shop.ledger, &mut follower)));
    assert_eq!(shop.read(order.id).state, Sold);
    assert!(read < 400, "{read} records");
}

#[test]
fn only_a_short_shelf_or_a_pre_order_has_a_queue_until_all_has_shipped() {
    let mut shop = OrderShop::new(9, &unlimited());
    let queues = |shop: &OrderShop| ["a", "b", "c"].map(|it| bucket_of(shop, it).has_claim_queue);
    shop.send(count(&shop, "a", 9));
    shop.send(count_with_allowance(&shop, "b", 9, 5));
    let order = shop.sell("ann", "a*2 b c");
    assert_eq!(queues(&shop), [false, true, false]);
    for on_hand in [1, 9] {
        shop.send(count(&shop, "a", on_hand));
        assert_eq!(queues(&shop), [true, true, false]);
    }
    shop.grant(ship_order(&order, None));
    assert_eq!(queues(&shop), [false; 3]);
}

#[test]
fn appended_line_has_the_rank_of_its_order_only_while_the_head_is_known() {
    let mut shop = OrderShop::new(9, &unlimited());
    let first = shop.sell("ann", "b");
    shop.wait(10, 99);
    shop.sell("bob", "a");
    shop.wait(10, 99);
    shop.changed(&first, "", "a");
    shop.send(count(&shop, "a", 1));
    let line = shop.lines(&shop.read(first.id)).remove(1);
    let missing = |ledger: &Ledger| ShelfCover::default().short(ledger, &line);
    assert_eq!(missing(&shop.ledger), 0);

    let RecordAddress { bucket: book, slot, sequence } = first.id.address();
    let before = reloaded(&mut shop.ledger);
    let Ledger { buckets, context, .. } = &mut shop.ledger;
    buckets.get_mut(&book).expect("a book").forget(slot, sequence, context);
    shop.ledger.finish_entry();
    assert_eq!((missing(&shop.ledger), check_cover(&shop.ledger)), (1, 1));

    let head = before.buckets.get(&book).and_then(|it| it.record(slot, sequence)).expect("a head");
    let Ledger { buckets, context, .. } = &mut shop.ledger;
    let hashes = context.hasher.hashes(head.buyer, head.key);
    buckets.get_mut(&book).expect("a book").put_back(hashes, sequence, head, context);
    shop.ledger.finish_entry();
    assert_eq!((missing(&shop.ledger), check_cover(&shop.ledger)), (0, 1));
}
