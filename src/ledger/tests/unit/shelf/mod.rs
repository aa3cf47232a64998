//! A modelled shelf beside an item: sales, waits, expiry, deliveries, breakage, moves, parcels that
//! come back, paid sales without stock, and late reports. `shelf/accounts.rs` keeps its books.
//!
//! `LAWS_SEED` and `LAWS_CASES` choose the histories.

#[cfg(test)]
mod accounts;

use std::collections::BTreeSet;

use self::accounts::{ShelfAccounts, checked_audit};
use super::*;
use crate::Rule;
use crate::events::MovementKind;

const DAY_MS: u64 = 86_400_000;

/// A hold as the shop knows it.
struct Order {
    id: HoldId,
    /// The units that the buyer has paid for, and those of them that really are with the buyer.
    sold: u64,
    left: u64,
    came_back: u64,
}

impl Order {
    fn shipment(&self) -> Command {
        let shipped = Some(self.left + self.came_back);
        Command::Ship(Ship { hold: self.id, tenant: name().tenant, shipped, ..Ship::default() })
    }
}

/// A stock-take in progress.
enum StockTake {
    Read(StockFacts),
    Counted(Count),
}

struct Warehouse {
    ledger: Ledger,
    schema: SchemaVersion,
    /// A replica that is loaded from its pages after every entry.
    replica: Option<Ledger>,
    now: u64,
    dice: Random,
    accounts: ShelfAccounts,
    /// The units that are really there.
    shelf: i64,
    allowance: i64,
    orders: Vec<Order>,
    waiting: Vec<HoldId>,
    take: Option<StockTake>,
    /// Reports that were made. Any of them may arrive at any time, again and again.
    reports: Vec<Command>,
    keys: u64,
    /// The rare situations that the history has reached.
    seen: BTreeSet<&'static str>,
}

fn settings_of(shards: u16) -> Settings {
    let (receipt_retention_ms, sold_retention_ms) = (DAY_MS, 90 * DAY_MS);
    Settings { shards, sweep_max: 512, receipt_retention_ms, sold_retention_ms, ..settings() }
}

impl Warehouse {
    /// Opens with an item that is not tracked, and mostly has a waiting list.
    fn new(seed: u64, schema: SchemaVersion) -> Warehouse {
        let shards = if seed.is_multiple_of(2) { 1 } else { 4 };
        let empty = || Ledger::new(home_shard(name().borrowed(), shards), settings_of(shards));
        let mut warehouse = Warehouse {
            ledger: empty(),
            schema,
            replica: (seed <= 2).then(empty),
            now: 1_000,
            dice: Random(seed.wrapping_mul(0x2545_f491_4f6c_dd1d) | 1),
            accounts: ShelfAccounts::default(),
            shelf: 12,
            allowance: 0,
            orders: Vec::new(),
            waiting: Vec::new(),
            take: None,
            reports: Vec::new(),
            keys: 0,
            seen: BTreeSet::new(),
        };
        let mut define = Define { name: name(), total: Some(12), ..Define::default() };
        if !seed.is_multiple_of(5) {
            define.definition.settings.waiting = Some(Default::default());
            define.definition.limit_per_buyer = Some(3);
        }
        warehouse.ledger.record_events();
        warehouse.one(Command::Define(define));
        warehouse
    }

    fn apply(&mut self, commands: Vec<Command>) -> Vec<Answer> {
        let before = self.real_and_written_off();
        let answers = kit::apply_in(self.schema, &mut self.ledger, self.now, commands.clone());
        let figures = self.stock();
        self.accounts.follow(&mut self.ledger, &figures);
        if let Some(replica) = &mut self.replica {
            assert_eq!(kit::apply_in(self.schema, replica, self.now, commands), answers);
            *replica = reloaded(replica);
            assert_eq!(replica.digest(), self.ledger.digest());
        }
        if self.schema >= SchemaVersion(7) {
            let after = self.real_and_written_off();
            assert_eq!(
                after.1 - before.1,
                (before.0 - after.0).max(0),
                "only a loss is written off"
            );
        }
        answers
    }

    /// Returns the units that the ledger believes to be on the shelf or shipped, and its losses.
    fn real_and_written_off(&self) -> (i64, i64) {
        let Found::Audit(audit) = self.ledger.run_query(&Query::Sums(name())) else {
            return (0, 0);
        };
        let BucketAudit { received, written_off, excess, .. } = audit.buckets[0];
        let allowance = self.stock().1.shelf.map_or(0, |shelf| shelf.allowance);
        ((received - written_off) as i64 - excess as i64 - allowance, written_off as i64)
    }

    fn one(&mut self, command: Command) -> Answer {
        self.apply(vec![command]).remove(0)
    }

    /// Asserts that the oldest unclaimed movement reports this action of the warehouse.
    fn claim(&mut self, kind: MovementKind, units: i64) {
        if self.ledger.follows(Rule::CountRecordsLosses) {
            assert_eq!(self.accounts.unclaimed.first(), Some(&(kind, units)));
            self.accounts.unclaimed.remove(0);
        }
    }

    fn key(&mut self) -> String {
        self.keys += 1;
        format!("k{}", self.keys)
    }

    fn stock(&self) -> (BucketStock, StockFacts) {
        let found = self.ledger.run_query(&Query::Stock(name()));
        let Found::Availability(mut stock) = found else { panic!("{found:?}") };
        assert!(!stock.invariant_broken, "{stock:?}");
        (stock.buckets.remove(0), stock.facts.expect("the query asks for facts"))
    }

    /// Returns the units that the shelf and the allowance have beyond all promises.
    fn spare(&self) -> i64 {
        let owed: u64 = self.orders.iter().map(|order| order.sold - order.left).sum();
        self.shelf + self.allowance - (self.stock().0.held + owed) as i64
    }

    fn count_of(&mut self, read: StockFacts, report: ShelfReport) -> Count {
        let (name, key, reason) = (name(), self.key(), String::new());
        Count {
            name,
            key,
            if_revision: read.revision,
            report,
            reason,
            shipped_elsewhere: None,
            promised_elsewhere: None,
        }
    }

    fn count_shelf(&mut self, read: StockFacts) -> Count {
        let counted = Some(CountedUnits { on_hand: self.shelf, shipped: read.shipped });
        self.count_of(read, ShelfReport { counted, allowance: None })
    }

    fn step(&mut self) {
        let is_tracked = self.stock().1.shelf.is_some();
        let is_upgraded = self.schema >= SchemaVersion(7);
        match self.dice.below(50) {
            0..8 => self.sell(),
            8..22 if !self.orders.is_empty() => self.handle_order(),
            22..26 => self.report(),
            26..35 if is_tracked => self.take_stock(),
            35..38 => self.deliver_or_break(is_tracked),
            38 if is_tracked => {
                self.allowance = self.dice.below(8) as i64 - 3;
                let report = ShelfReport { counted: None, allowance: Some(self.allowance) };
                let count = self.count_of(self.stock().1, report);
                assert!(matches!(self.one(Command::Count(count)), Answer::Item { .. }));
            }
            39 if is_tracked && is_upgraded => self.recount(),
            40 if is_upgraded => self.move_away(),
            41 if is_upgraded => self.record_paid_sale(),
            42..45 if is_upgraded => self.take_parcel_back(),
            45.. => {
                // An untracked item would forget its unshipped sales.
                let longest = if is_tracked { 50 * DAY_MS } else { 1_000 };
                self.now += self.dice.pick(&[1_000, 400_000, 400_000, longest]);
                self.one(Command::Advance);
            }
            _ => {}
        }
        self.check_offers();
        assert_eq!(self.accounts.unclaimed, [], "movements without an action");
        let ((stock, facts), spare) = (self.stock(), self.spare());
        assert!(stock.available as i64 <= spare.max(0), "{stock:?} is on sale, of {spare}");
        if !is_tracked {
            assert_eq!(stock.available as i64 - facts.untracked_short.unwrap_or(0) as i64, spare);
            self.seen.extend((spare < 0).then_some("an untracked deficit"));
        }
    }

    /// Turns each waiting hold that has got its units into an order.
    fn check_offers(&mut self) {
        for id in std::mem::take(&mut self.waiting) {
            let found = self.ledger.run_query(&Query::Hold { id, tenant: name().tenant });
            if let Found::Hold(hold) = found {
                self.seen.extend((hold.state == HoldState::Held).then_some("an offer"));
                self.accept(&hold);
            }
        }
    }

    fn accept(&mut self, hold: &HoldView) {
        if hold.state == HoldState::Waiting {
            self.waiting.push(hold.id);
        } else if hold.state == HoldState::Held {
            self.orders.push(Order { id: hold.id, sold: 0, left: 0, came_back: 0 });
            assert!(self.spare() >= 0, "a grant exceeds the shelf by {}", -self.spare());
        }
    }

    fn placement(&mut self) -> Place {
        let (key, quantity) = (self.key(), 1 + self.dice.below(3));
        Place { name: name(), buyer: Some(key.clone()), key, quantity, ..Place::default() }
    }

    /// Places one hold, or a run.
    fn sell(&mut self) {
        let mut places = Vec::from_iter((0..1 + self.dice.below(3)).map(|_| self.placement()));
        places[0].options.wait_ms = self.dice.chance(25).then_some(600_000);
        for answer in self.apply(places.into_iter().map(Command::Place).collect()) {
            if let Answer::Hold { hold, .. } = answer {
                self.accept(&hold);
            }
        }
    }

    fn record_paid_sale(&mut self) {
        let mut place = self.placement();
        place.options.paid = true;
        let mode = |mode| Command::SetMode(SetMode { name: name(), mode });
        let answers = self.apply(vec![mode(Mode::Paused), Command::Place(place), mode(Mode::Open)]);
        let Answer::Hold { hold, .. } = &answers[1] else { panic!("{answers:?}") };
        self.orders.push(Order { id: hold.id, sold: hold.quantity, left: 0, came_back: 0 });
    }

    fn handle_order(&mut self) {
        let recent = if self.dice.chance(70) { 4 } else { self.orders.len() as u64 };
        let back = self.dice.below(recent.min(self.orders.len() as u64));
        let at = self.orders.len() - 1 - back as usize;
        let Order { id: hold, sold, left, .. } = self.orders[at];
        let (tenant, key) = (name().tenant, self.key());
        let command = match (sold - left, self.dice.below(4)) {
            (0, 0) => Command::Release(Release { hold, tenant, key, reason: None }),
            (0, _) => Command::Confirm(Confirm {
                hold,
                tenant,
                key,
                quantity: None,
                reacquire: true,
                reference: None,
                units: None,
            }),
            (_, 0) => self.return_of(hold, ReturnOptions::default()),
            (_, 1) if self.shelf > 0 && self.dice.chance(40) => {
                (self.shelf, self.orders[at].sold) = (self.shelf - 1, sold - 1);
                self.return_of(hold, ReturnOptions { write_off: true, ..ReturnOptions::default() })
            }
            _ => return self.ship(at),
        };
        let (spare, is_broken) = (self.spare(), self.orders[at].sold < sold);
        if let Answer::Hold { hold, .. } = self.one(command) {
            self.orders[at].sold = hold.sold;
            assert!(self.spare() >= spare.min(0), "a reacquired or offered hold exceeds the shelf");
        }
        if is_broken {
            self.claim(MovementKind::WriteOff, -1);
        }
    }

    /// Sends one unit of an order, if the shelf has one. The report may be late.
    fn ship(&mut self, at: usize) {
        if self.shelf > 0 {
            self.shelf -= 1;
            self.orders[at].left += 1;
            if self.dice.chance(60) {
                self.one(self.orders[at].shipment());
            }
            self.reports.push(self.orders[at].shipment());
        }
    }

    /// Cancels all unshipped units, which would keep every later sale from being forgotten.
    fn cancel_backlog(&mut self) {
        while let Some(at) = self.orders.iter().position(|order| order.sold > order.left) {
            let command = self.return_of(self.orders[at].id, ReturnOptions::default());
            assert!(matches!(self.one(command), Answer::Hold { .. }));
            self.orders[at].sold -= 1;
        }
        self.check_offers();
    }

    fn return_of(&mut self, hold: HoldId, options: ReturnOptions) -> Command {
        let (tenant, key, quantity) = (name().tenant, self.key(), Some(1));
        Command::Return(Return { hold, tenant, key, quantity, options, ..Return::default() })
    }

    /// Takes back a shipped unit, fit for sale or broken. Its report may be repeated later.
    fn take_parcel_back(&mut self) {
        let Some(at) = self.orders.iter().rposition(|order| order.left > 0) else { return };
        self.one(self.orders[at].shipment());
        let write_off = self.dice.chance(25);
        let options = ReturnOptions { write_off, after_shipment: true, ..ReturnOptions::default() };
        let command = self.return_of(self.orders[at].id, options);
        let answer = self.one(command.clone());
        if answer == Answer::Refused(Refusal::HoldNotFound) {
            return;
        }
        assert!(matches!(answer, Answer::Hold { .. }), "{answer:?}");
        let Order { sold, left, came_back, .. } = &mut self.orders[at];
        (*sold, *left, *came_back) = (*sold - 1, *left - 1, *came_back + 1);
        self.shelf += i64::from(!write_off);
        self.claim(MovementKind::ReturnAfterShipment, 1);
        if write_off {
            self.claim(MovementKind::WriteOff, -1);
        }
        self.reports.push(command);
        self.seen.insert("a parcel that came back");
    }

    /// Counts two units too many, and counts again. The first count arrives last.
    fn recount(&mut self) {
        let read = self.stock().1;
        let counted = Some(CountedUnits { on_hand: self.shelf + 2, shipped: read.shipped });
        let wrong = self.count_of(read, ShelfReport { counted, allowance: None });
        let right = self.count_shelf(read);
        self.one(Command::Count(right));
        self.reports.push(Command::Count(wrong));
        self.seen.extend((self.stock().1.shelf == read.shelf).then_some("an equal count"));
    }

    fn report(&mut self) {
        let recent = &self.reports[self.reports.len().saturating_sub(6)..];
        if !recent.is_empty() {
            let (before, report) = (self.stock().1.shipped, self.dice.pick(recent).clone());
            self.one(report);
            assert!(self.stock().1.shipped >= before, "`shipped` fell");
        }
    }

    /// Takes the next step of a stock-take, while parcels come back and leave.
    fn take_stock(&mut self) {
        self.take = match self.take.take() {
            None => Some(StockTake::Read(self.stock().1)),
            Some(StockTake::Read(read)) => {
                if self.schema >= SchemaVersion(7) && self.dice.chance(30) {
                    self.take_parcel_back();
                }
                Some(StockTake::Counted(self.count_shelf(read)))
            }
            Some(StockTake::Counted(count)) => {
                if let Some(at) = self.orders.iter().position(|order| order.sold > order.left) {
                    self.ship(at);
                }
                self.reports.push(Command::Count(count.clone()));
                self.one(Command::Count(count));
                None
            }
        };
    }

    /// Returns whether the adjustment is accepted, and then changes the shelf too.
    fn adjust(&mut self, delta: i64, only_free: bool) -> bool {
        let change = if delta < 0 { Change::Lower } else { Change::Raise }(delta.unsigned_abs());
        let (name, key, reason) = (name(), self.key(), String::new());
        let answer = self.one(Command::Adjust(Adjust {
            name,
            key,
            change,
            reason,
            only_free,
            protect: None,
        }));
        let is_accepted = matches!(answer, Answer::Item { .. });
        if is_accepted {
            self.shelf += delta;
            self.claim(MovementKind::Delta, delta);
        }
        is_accepted
    }

    fn deliver_or_break(&mut self, is_tracked: bool) {
        let units = 1 + self.dice.below(6) as i64;
        let is_loss = is_tracked && self.dice.chance(35) && self.shelf >= units;
        assert!(self.adjust(if is_loss { -units } else { units }, false), "a report was refused");
    }

    fn move_away(&mut self) {
        let units = 1 + self.dice.below(3) as i64;
        if self.adjust(-units, true) {
            assert!(self.spare() >= self.allowance.max(0), "a promised or absent unit has moved");
            self.seen.insert("a move");
        }
    }

    /// Reports every shipment, counts, and compares all figures with the shelf.
    fn count_at_rest(&mut self) {
        for report in std::mem::take(&mut self.reports) {
            self.one(report);
        }
        let count = self.count_shelf(self.stock().1);
        self.one(Command::Count(count));
        self.check_offers();
        let (stock, facts) = self.stock();
        let shipped = self.orders.iter().map(|order| order.left).sum();
        let short = (self.allowance - self.spare()).max(0) as u64;
        let figures =
            ShelfFigures { shipped, on_hand: self.shelf, allowance: self.allowance, short };
        assert_eq!((facts.shelf, stock.available), (Some(figures), self.spare().max(0) as u64));
        for Order { id, sold, .. } in &self.orders {
            assert_eq!(self.accounts.books.get(id).unwrap_or(&0), sold, "the books of {id}");
        }
    }

    /// Goes on with a ledger from the pages, whose digest `reload` compares.
    fn restart(&mut self) {
        let before = self.stock();
        self.ledger = reloaded(&mut self.ledger);
        assert_eq!(self.stock(), before);
        checked_audit(&self.ledger, &before.0);
        self.ledger.record_events();
    }
}

#[test]
fn no_grant_exceeds_the_shelf_and_a_count_at_rest_is_exact() {
    let (first, cases) = (kit::number_from_environment("LAWS_SEED", 1), kit::cases(40));
    let mut seen = BTreeSet::new();
    for seed in first..first + cases {
        println!("LAWS_SEED={seed}");
        let schema = if seed % 4 == 3 { SchemaVersion(6) } else { SchemaVersion(7) };
        let mut warehouse = Warehouse::new(seed, schema);
        for step in 1..=750 {
            warehouse.step();
            if step % 50 == 0 {
                warehouse.restart();
            }
            if step % 150 == 0 {
                warehouse.count_at_rest();
            }
            if step == 300 {
                // A load takes longer with each order.
                warehouse.replica = None;
            }
            if step == 500 {
                warehouse.cancel_backlog();
                warehouse.schema = SchemaVersion(7);
            }
        }
        let audit = checked_audit(&warehouse.ledger, &warehouse.stock().0);
        seen.extend((audit.shipped > 0).then_some("a shipment"));
        seen.extend((audit.sold_forgotten > 0).then_some("a forgotten sale"));
        seen.append(&mut warehouse.seen);
    }
    assert!(seen.len() == 7 || cases < 40, "the histories reached only {seen:?}");
}
