//! Two shards and three items, for the tests of carts.

use super::*;
use crate::shop::cart::{BundlePart, CartDriver, CartOrder, CartOutcome, CartSurvey, LineSite};

/// Items. An item's number modulo 2 is its shard.
pub(super) const TICKET: usize = 0;
pub(super) const PARKING: usize = 1;
pub(super) const SHIRT: usize = 2;

/// Ledger time at the start. Holds last 500 ms, and 3,000 ms at most.
pub(super) const START: u64 = 1_000;
/// A time at which the receipts of the first hour are forgotten, but not its sales.
pub(super) const AFTER_RETENTION: u64 = 8_000_000;

fn two_shards() -> Settings {
    Settings { shards: 2, slots: 1, sweep_max: 16, ..settings() }
}

pub(super) fn item(number: usize) -> ItemName {
    let mut names = (0..).map(|n| ItemName { item: format!("{number}-{n}"), ..name() });
    names.find(|it| usize::from(home_shard(it.borrowed(), 2).0) == number % 2).expect("some name")
}

pub(super) fn create(number: usize, total: u64, definition: Definition) -> Command {
    let (name, total, regions) = (item(number), Some(total), BTreeMap::new());
    Command::Define(Define {
        name,
        total,
        regions,
        definition,
        if_revision: None,
        ..Define::default()
    })
}

pub(super) fn delete(number: usize) -> Command {
    Command::Retire(Retire { name: item(number) })
}

pub(super) fn extend(hold: HoldId, ttl_ms: u64) -> Command {
    let (tenant, key) = ("t".into(), format!("e{ttl_ms}"));
    Command::Extend(Extend { hold, tenant, key, ttl_ms: Some(ttl_ms) })
}

pub(super) fn give_back(hold: HoldId) -> Command {
    Command::Return(Return {
        hold,
        tenant: "t".into(),
        key: "g".into(),
        quantity: None,
        ..Return::default()
    })
}

pub(super) const RESTOCK: ReturnOptions =
    ReturnOptions { write_off: false, lines: false, after_shipment: false };
pub(super) const WRITE_OFF: ReturnOptions =
    ReturnOptions { write_off: true, lines: false, after_shipment: false };
pub(super) const WHOLE: ReturnOptions =
    ReturnOptions { write_off: false, lines: true, after_shipment: false };
pub(super) const PARCEL: ReturnOptions = ReturnOptions { after_shipment: true, ..RESTOCK };
pub(super) const DAMAGED_PARCEL: ReturnOptions = ReturnOptions { write_off: true, ..PARCEL };

/// Returns units under a key that depends on the options.
pub(super) fn take_back(hold: HoldId, quantity: Option<u64>, options: ReturnOptions) -> Command {
    let (tenant, key) = ("t".into(), format!("{options:?}"));
    Command::Return(Return { hold, tenant, key, quantity, options, ..Return::default() })
}

pub(super) fn ship(hold: HoldId, shipped: u64) -> Command {
    Command::Ship(Ship { hold, tenant: "t".into(), shipped: Some(shipped), ..Ship::default() })
}

/// The items that a bundle includes, each with its units.
pub(super) type Parts = &'static [(usize, u64)];

pub(super) fn parts_of(parts: &[(usize, u64)]) -> Vec<BundlePart> {
    parts
        .iter()
        .map(|&(number, quantity)| BundlePart { item: item(number).item, quantity })
        .collect()
}

/// Gives an existing item this definition and these parts.
pub(super) fn include(
    number: usize,
    mut definition: Definition,
    parts: &[(usize, u64)],
) -> Command {
    definition.settings.includes = Some(parts_of(parts));
    Command::Define(Define { name: item(number), definition, ..Define::default() })
}

/// Adds the lines for a ticket that includes `parts`.
pub(super) fn expanded(mut order: CartOrder, parts: Parts) -> CartOrder {
    order.expand(|_, place| parts_of(if place.name == item(TICKET) { parts } else { &[] }));
    order
}

pub(super) fn two_tickets(mut order: CartOrder) -> CartOrder {
    let places = order.lines.iter_mut().chain([&mut order.cart]);
    places.filter(|place| place.name == item(TICKET)).for_each(|place| place.quantity = 2);
    order
}

pub(super) fn written_off(ledger: &Ledger, number: usize) -> u64 {
    let found = ledger.run_query(&Query::Audit(item(number)));
    if let Found::Audit(audit) = found { audit.buckets[0].written_off } else { 0 }
}

pub(super) fn void(order: &CartOrder) -> Command {
    Command::Void(Void { scope: order.cart.borrowed().key_scope().owned() })
}

pub(super) fn one_of(number: usize, buyer: &str) -> Place {
    kit::place(item(number), Some(buyer), "k", 1)
}

/// Orders one unit of each item. The first is the cart's own.
pub(super) fn order(buyer: &str, items: &[usize]) -> CartOrder {
    let hold = |it: &usize| one_of(*it, buyer);
    CartOrder { cart: hold(&items[0]), lines: items[1..].iter().map(hold).collect() }
}

pub(super) fn shard_of(command: &Command) -> usize {
    let shard = match command.destination() {
        Destination::Shard(shard) => shard,
        Destination::Home(name) | Destination::Owner(ScopeRef { name, .. }) => home_shard(name, 2),
        Destination::Bucket(bucket, _) => bucket.home,
        Destination::Item(item) => item.home,
        Destination::Unspecified => panic!("{command:?} has no shard"),
    };
    usize::from(shard.0)
}

/// Applies an entry. All entries have one index, so that equal states have equal digests.
pub(super) fn enter(ledger: &mut Ledger, stamp: u64, command: Command) -> Answer {
    let batch = Batch { stamp: UnixMs(stamp), commands: vec![command] };
    batch.expand(ledger.apply_entry(LogIndex(1), &batch)).remove(0)
}

pub(super) fn load(shard: ShardId, pages: &Database) -> Ledger {
    Ledger::load(shard, two_shards(), pages.clone().into_iter()).expect("its own pages")
}

/// Returns the ledger that a restart would load, after comparing its derived state.
pub(super) fn restarted(ledger: &mut Ledger) -> Ledger {
    let derived = |it: &Ledger| {
        let owing: Vec<_> = it.context.carts.owing.keys().copied().collect();
        let unfinished =
            Vec::from_iter(it.buckets.values().map(|it| it.holds.unfinished.to_tree()));
        (it.digest(), owing, unfinished, it.context.forget.clone())
    };
    let loaded = reloaded(ledger);
    assert_eq!(derived(&loaded), derived(ledger));
    loaded
}

pub(super) fn holds_of(ledger: &Ledger, number: usize) -> Vec<HoldView> {
    let name = item(number);
    match ledger.run_query(&Query::Holds { name, buyer: None, state: None, after: None, limit: 99 })
    {
        Found::Holds { holds, .. } => holds,
        _ => Vec::new(),
    }
}

/// Returns the commands of steps 5 and 6 for each cart that owes them.
pub(super) fn debts(ledger: &Ledger) -> Vec<(Vec<Command>, Command)> {
    let steps = ledger.owing_carts(None).filter_map(|(_, cart)| {
        let is_sold = cart.owed_end()?;
        let ends = cart.lines().into_iter().map(|line| line.end(is_sold));
        Some((ends.collect(), cart.lines_ended(ledger.context.shard)))
    });
    steps.collect()
}

pub(super) struct TestShop(pub(super) [Ledger; 2]);

impl TestShop {
    pub(super) fn new(total: u64, definition: &Definition) -> TestShop {
        let ledger = |shard| kit::ledger_of(ShardId(shard), &two_shards(), SchemaVersion(5));
        let mut shop = TestShop([0, 1].map(ledger));
        for number in [TICKET, PARKING, SHIRT] {
            shop.send(create(number, total, definition.clone()));
        }
        shop
    }

    pub(super) fn send(&mut self, command: Command) -> Answer {
        let ledger = &mut self.0[shard_of(&command)];
        let answer = enter(ledger, START, command);
        restarted(ledger);
        answer
    }

    pub(super) fn tick(&mut self, shard: usize, stamp: u64) {
        enter(&mut self.0[shard], stamp, Command::Advance);
        restarted(&mut self.0[shard]);
    }

    /// Begins an attempt that first probes the `doubtful` lines.
    pub(super) fn begin<'a>(&self, order: &'a CartOrder, doubtful: &[usize]) -> CartDriver<'a> {
        let find = |line| self.0.iter().find_map(|ledger| ledger.site_of(line)).expect("an item");
        let (sites, lives): (Vec<_>, Vec<_>) = order.lines.iter().map(find).unzip();
        let opening = self.0.iter().find_map(|it| it.opening_of(order.cart.name.borrowed()));
        let survey = CartSurvey {
            sites,
            life_ms: lives.into_iter().min().expect("a line"),
            doubtful: doubtful.to_vec(),
            refused: None,
            open_by: opening.unwrap_or_default(),
        };
        CartDriver::new(order, survey)
    }

    /// Answers all pending commands, up to `rounds` times.
    pub(super) fn run(&mut self, driver: &mut CartDriver<'_>, rounds: u8) -> Option<CartOutcome> {
        (0..rounds).find_map(|_| {
            let mut pending = driver.pending().into_iter();
            pending.find_map(|(step, command)| driver.advance(step, self.send(command)))
        })
    }

    pub(super) fn attempt(&mut self, order: &CartOrder, doubtful: &[usize]) -> CartOutcome {
        self.run(&mut self.begin(order, doubtful), 4).expect("an outcome")
    }

    /// Does the duties of both leaders.
    pub(super) fn settle(&mut self) {
        for (ends, last) in self.0.iter().flat_map(debts).collect::<Vec<_>>() {
            for command in ends.into_iter().chain([last]) {
                self.send(command);
            }
        }
        let owed = |ledger: &Ledger| ledger.owing_carts(None).find_map(|it| it.1.owed_returns());
        while let Some(delivery) = self.0.iter().find_map(owed) {
            let answers = Vec::from_iter(delivery.messages().map(|(_, it)| Some(self.send(it))));
            self.send(delivery.conclusion_from(&answers).expect("every line acknowledges"));
        }
    }

    pub(super) fn item_at(&self, LineSite { bucket, .. }: LineSite) -> Option<String> {
        let found = self.0[usize::from(bucket.home.0)].item_by_number(bucket.home, bucket.item);
        found.map(|item| item.name.item)
    }

    /// Returns all holds, ordered by item.
    pub(super) fn holds(&self) -> Vec<HoldView> {
        [TICKET, PARKING, SHIRT].iter().flat_map(|it| holds_of(&self.0[it % 2], *it)).collect()
    }

    pub(super) fn states(&self) -> Vec<HoldState> {
        self.holds().iter().map(|hold| hold.state).collect()
    }
}
