//! Counts the heap bytes that a ledger keeps for an ended or abandoned key after its first day,
//! and for a forgotten or filed sale.
//!
//! The allocator counts for the whole process, so the tests here take turns. For a profile, run
//! `KEPT_KEYS=20000 cargo test -p holdfast-ledger --test kept_keys -- --nocapture`.
#![allow(missing_docs)]

#[path = "../../../tests/kit/ledger/mod.rs"]
mod kit;

use std::sync::Mutex;

use holdfast_ledger::{
    Answer, Command, Confirm, Define, HoldId, ItemName, KeyScope, Ledger, OrderBook, Place,
    Release, SchemaVersion, SetOrderBook, Settings, ShardId, Turn, Void,
};
use peak_alloc::PeakAlloc;
use serde_json::json;

use crate::kit::DAY_MS;

#[global_allocator]
static MEMORY: PeakAlloc = PeakAlloc;
static TURN: Mutex<()> = Mutex::new(());

const KEY_BYTES_MAX: usize = 200;
/// These keys fill the ledger's buffers. Only the further ones count.
const FIRST_KEYS: usize = 120;
const ITEMS: [&str; 3] = ["mug", "cap", "pen"];
const SETTINGS: Settings = Settings { tag_key: [7; 16], ..kit::settings(1) };

#[derive(Debug, Clone, Copy)]
enum Fate {
    Abandoned,
    /// The payment has begun, and the order is released.
    Released,
    /// A basket is edited twice, and then abandoned.
    Edited,
    Voided,
    /// A single hold gets a final release, beside three that are forgotten.
    ReleasedHold,
}

struct Shop {
    ledger: Ledger,
    now_ms: u64,
    keys: usize,
}

fn name(item: &str) -> ItemName {
    ItemName { tenant: "t".into(), item: item.into() }
}

fn release(hold: HoldId) -> Release {
    Release { hold, tenant: "t".into(), key: "end".into(), reason: None }
}

impl Shop {
    fn open(settings: Settings) -> Shop {
        let ledger = Ledger::new(ShardId(0), settings);
        let mut shop = Shop { ledger, now_ms: 1_800_000_000_000, keys: 0 };
        for name in ITEMS.map(name) {
            shop.send(Command::Define(Define { name, total: Some(1 << 40), ..Define::default() }));
        }
        shop.send(Command::SetOrderBook(SetOrderBook::open("t")));
        shop
    }

    fn send(&mut self, command: Command) -> Answer {
        let (schema, ledger) = (SchemaVersion::NEWEST, &mut self.ledger);
        let answer = kit::apply_in(schema, ledger, self.now_ms, vec![command]).remove(0);
        assert!(!matches!(answer, Answer::Refused(_)), "{answer:?}");
        answer
    }

    /// Gives a placement a new key, which is as long as a UUID.
    fn place(&mut self, place: &Place) -> HoldId {
        self.keys += 1;
        let place = Place { key: format!("{:036}", self.keys), ..place.clone() };
        let Answer::Hold { hold, .. } = self.send(Command::Place(place)) else { panic!("no hold") };
        hold.id
    }

    /// Serves one buyer, and returns the number of keys that must be kept.
    fn serve(&mut self, number: usize, fate: Fate) -> usize {
        self.now_ms += 30_000;
        let (buyer, reference) = (Some(format!("cus_{number:010}")), Some(format!("o{number:06}")));
        let single = Place { name: name("mug"), buyer, reference, quantity: 1, ..Place::default() };
        let mut order = Place { name: OrderBook::of("t").owned(), ..single.clone() };
        let lines = ITEMS.map(|item| json!({"item": item, "quantity": 1}));
        let role = json!({"Whole": {"request": u64::MAX, "lines": lines}});
        order.options.cart = serde_json::from_value(role).expect("the role of an order");
        match fate {
            Fate::Abandoned => _ = self.place(&order),
            Fate::Released => {
                order.options.pay_within_ms = Some(1_800_000);
                let id = self.place(&order);
                self.send(Command::Release(release(id)));
            }
            Fate::Edited => {
                (0..3).for_each(|_| order.options.replaces = Some(self.place(&order)));
                return 3;
            }
            Fate::Voided => {
                let (Place { name, buyer, .. }, key) = (order, format!("{number:036}"));
                let scope = KeyScope { name, region: None, buyer, key };
                self.send(Command::Void(Void { scope }));
            }
            Fate::ReleasedHold => {
                let ids = [(); 4].map(|()| self.place(&single));
                self.send(Command::FinalRelease(release(ids[number % 4])));
            }
        }
        1
    }
}

fn heap_bytes(ledger: Ledger) -> usize {
    let before = MEMORY.current_usage();
    drop(ledger);
    before - MEMORY.current_usage()
}

/// Returns the bytes of the pages, of the running ledger and of a loaded one, two days later.
fn measure(fate: Fate, keys: usize) -> [usize; 3] {
    let (mut shop, mut kept) = (Shop::open(SETTINGS), 0);
    while kept < keys {
        kept += shop.serve(kept, fate);
    }
    shop.now_ms += 2 * DAY_MS;
    // One entry sweeps and forgets hundreds of records.
    (0..keys / 10).for_each(|_| _ = shop.send(Command::Advance));
    let figures = shop.ledger.figures();
    assert_eq!((figures.holds_held, figures.holds_ended), (0, kept as u64), "{fate:?}");
    let [_, pages] = [Turn::A, Turn::B].map(|turn| kit::checkpoint(&mut shop.ledger, turn, true));
    let stored = pages.iter().map(|(_, page)| page.len()).sum();
    let loaded = Ledger::load(ShardId(0), SETTINGS, pages.into_iter()).expect("its own pages");
    [stored, heap_bytes(shop.ledger), heap_bytes(loaded)]
}

#[test]
fn ended_or_abandoned_key_costs_at_most_200_bytes_after_its_first_day() {
    let _turn = TURN.lock();
    let keys = std::env::var("KEPT_KEYS").map_or(900, |it| it.parse().expect("a number"));
    let fates = [Fate::Abandoned, Fate::Released, Fate::Edited, Fate::Voided, Fate::ReleasedHold];
    let costs = fates.map(|fate| {
        let (first, all) = (measure(fate, FIRST_KEYS), measure(fate, FIRST_KEYS + keys));
        let [stored, running, loaded] = [0, 1, 2].map(|at| (all[at] - first[at]).div_ceil(keys));
        println!("{fate:?}: {stored} bytes in pages, {running} running, {loaded} after a load");
        running.max(loaded)
    });
    assert!(costs.iter().all(|bytes| *bytes <= KEY_BYTES_MAX), "{costs:?}");
}

/// Returns the bytes of the running ledger and of a loaded one, after these orders of 70 items
/// have left it. Each buyer has also abandoned a later basket, which leaves a floor in its slot.
fn measure_archived(orders: usize, history_ms: u64) -> [usize; 2] {
    let settings = Settings { slots: 64, ..SETTINGS };
    let (mut shop, mut rows) = (Shop::open(settings.clone()), Vec::new());
    let limits = serde_json::from_value(json!({"shard": 0, "change": {"history_ms": history_ms}}));
    shop.send(Command::SetLimits(limits.expect("a command")));
    let items = Vec::from_iter((0..70).map(|number| format!("sku{number}")));
    for name in items.iter().map(|item| name(item)) {
        shop.send(Command::Define(Define { name, total: Some(1 << 40), ..Define::default() }));
    }
    for (number, item) in items.iter().cycle().take(orders).enumerate() {
        let (name, buyer) = (OrderBook::of("t").owned(), Some(number.to_string()));
        let mut order =
            Place { name, reference: buyer.clone(), buyer, quantity: 1, ..Place::default() };
        let role = json!({"Whole": {"request": 1, "lines": [{"item": item, "quantity": 1}]}});
        order.options.cart = serde_json::from_value(role).expect("the role of an order");
        let (ids, tenant, key) = ([(); 2].map(|()| shop.place(&order)), "t".into(), "pay".into());
        shop.send(Command::Confirm(Confirm { hold: ids[0], tenant, key, ..Confirm::default() }));
        rows.extend(ids.map(|HoldId { home, item, bucket, slot, sequence, .. }| {
            json!([{"home": home, "item": item, "bucket": bucket}, slot, sequence])
        }));
    }
    shop.now_ms += 92 * DAY_MS;
    (0..orders / 10).for_each(|_| _ = shop.send(Command::Advance));
    for sales in rows.chunks(200) {
        let archive = serde_json::from_value(json!({"shard": 0, "sales": sales}));
        shop.send(Command::Archive(archive.expect("a command")));
    }
    let figures = shop.ledger.figures();
    assert_eq!(
        (figures.holds_sold, figures.holds_ended, figures.units_sold),
        (0, 0, orders as u64)
    );
    let [_, pages] = [Turn::A, Turn::B].map(|turn| kit::checkpoint(&mut shop.ledger, turn, true));
    let loaded = Ledger::load(ShardId(0), settings, pages.into_iter()).expect("its own pages");
    [heap_bytes(shop.ledger), heap_bytes(loaded)]
}

#[test]
fn forgotten_orders_leave_no_memory_behind() {
    let _turn = TURN.lock();
    // The first orders fill the ledger's buffers, and give the slots of the book their floors.
    let (first, all) = (measure_archived(600, 0), measure_archived(2_100, 0));
    println!("running and loaded: {first:?} bytes after 600 orders, {all:?} after 2,100");
    assert!([0, 1].iter().all(|at| all[*at] < first[*at] + 1_500), "a byte for each further order");
}

/// Only the loaded ledger counts, because no node takes the volumes from the running one.
#[test]
fn filed_orders_leave_only_the_list_of_their_volumes_in_the_ledger() {
    let _turn = TURN.lock();
    let [first, all] = [600, 2_100].map(|orders| measure_archived(orders, 3_660 * DAY_MS)[1]);
    println!("loaded: {first} bytes after 600 orders, {all} after 2,100");
    assert!((first + 1..first + 4 * 1_500).contains(&all), "under 4 bytes for each further order");
}
