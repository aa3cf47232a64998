//! A modelled shelf beside a tracked item: sales, expiry, deliveries, breakage, and late
//! reports.
//!
//! `LAWS_SEED` and `LAWS_CASES` choose the histories.

use holdfast::server::ledger::*;

use crate::dice::Dice;
use crate::model::laws;

const DAY_MS: u64 = 86_400_000;

fn name() -> ItemName {
    ItemName { tenant: "shop".into(), item: "mug".into() }
}

/// A hold as the shop knows it.
struct Order {
    id: HoldId,
    /// The units that the buyer has paid for, and those of them that have really left.
    sold: u64,
    left: u64,
}

/// A stock-take in progress.
enum StockTake {
    Read(StockFacts),
    Counted(Count),
}

struct Warehouse {
    ledger: Ledger,
    now: u64,
    dice: Dice,
    /// The units that are really there.
    shelf: i64,
    allowance: i64,
    orders: Vec<Order>,
    take: Option<StockTake>,
    /// Reports that were made. Any of them may arrive at any time, again and again.
    reports: Vec<Command>,
    keys: u64,
}

impl Warehouse {
    fn new(seed: u64) -> Warehouse {
        let mut warehouse = Warehouse {
            ledger: Ledger::new(ShardId(0), laws::settings(1)),
            now: 1_000,
            dice: Dice(seed),
            shelf: 12,
            allowance: 0,
            orders: Vec::new(),
            take: None,
            reports: Vec::new(),
            keys: 0,
        };
        warehouse.one(Command::Define(Define {
            name: name(),
            total: Some(0),
            ..Define::default()
        }));
        warehouse.count_at_rest();
        warehouse
    }

    fn apply(&mut self, commands: Vec<Command>) -> Vec<Answer> {
        let batch = Batch { stamp: UnixMs(self.now), commands };
        batch.expand(self.ledger.apply_entry(LogIndex(self.ledger.applied().0 + 1), &batch))
    }

    fn one(&mut self, command: Command) -> Answer {
        self.apply(vec![command]).remove(0)
    }

    fn key(&mut self) -> String {
        self.keys += 1;
        format!("k{}", self.keys)
    }

    fn stock(&self) -> (BucketStock, StockFacts) {
        let found = self.ledger.run_query(&Query::Stock(name()));
        let Found::Stock(mut stock, facts) = found else { panic!("{found:?}") };
        (stock.buckets.remove(0), facts)
    }

    /// Returns the units that the shelf and the allowance have beyond all promises.
    fn spare(&self) -> i64 {
        let owed: u64 = self.orders.iter().map(|order| order.sold - order.left).sum();
        self.shelf + self.allowance - (self.stock().0.held + owed) as i64
    }

    fn count_of(&mut self, read: StockFacts, report: ShelfReport) -> Count {
        let (name, key, reason) = (name(), self.key(), String::new());
        Count { name, key, if_revision: read.revision, report, reason }
    }

    fn count_shelf(&mut self, read: StockFacts) -> Count {
        let counted = Some(CountedUnits { on_hand: self.shelf, shipped: read.shipped });
        self.count_of(read, ShelfReport { counted, allowance: None })
    }

    fn step(&mut self) {
        match self.dice.below(20) {
            0..5 => self.sell(),
            5..11 if !self.orders.is_empty() => self.handle_order(),
            11..13 => self.report(),
            13..16 => self.take_stock(),
            16 => self.deliver_or_break(),
            17 => {
                self.allowance = self.dice.below(8) as i64 - 3;
                let report = ShelfReport { counted: None, allowance: Some(self.allowance) };
                let count = self.count_of(self.stock().1, report);
                assert!(matches!(self.one(Command::Count(count)), Answer::Item { .. }));
            }
            _ => {
                self.now += self.dice.pick(&[1_000, 400_000, 400_000, 50 * DAY_MS]);
                self.one(Command::Advance);
            }
        }
    }

    /// Places one hold, or a run.
    fn sell(&mut self) {
        let commands: Vec<Command> = (0..1 + self.dice.below(3))
            .map(|_| {
                let (key, quantity) = (self.key(), 1 + self.dice.below(3));
                Command::Place(Place { name: name(), key, quantity, ..Place::default() })
            })
            .collect();
        for answer in self.apply(commands) {
            if let Answer::Hold { hold, .. } = answer {
                self.orders.push(Order { id: hold.id, sold: 0, left: 0 });
                assert!(self.spare() >= 0, "a grant exceeds the shelf by {}", -self.spare());
            }
        }
    }

    fn handle_order(&mut self) {
        let recent = if self.dice.chance(70) { 4 } else { self.orders.len() as u64 };
        let back = self.dice.below(recent.min(self.orders.len() as u64));
        let at = self.orders.len() - 1 - back as usize;
        let Order { id: hold, sold, left } = self.orders[at];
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
            (_, 0) => Command::Return(Return {
                hold,
                tenant,
                key,
                quantity: Some(1),
                ..Return::default()
            }),
            (_, 1) if self.shelf > 0 && self.dice.chance(40) => {
                self.shelf -= 1;
                let returned = Return { hold, tenant, key, quantity: Some(1), ..Return::default() };
                let options = ReturnOptions { write_off: true, ..ReturnOptions::default() };
                self.one(Command::Return(Return { options, ..returned }));
                self.orders[at].sold -= 1;
                return;
            }
            _ if self.shelf > 0 => {
                (self.shelf, self.orders[at].left) = (self.shelf - 1, left + 1);
                let shipped = Some(left + 1);
                return self.reports.push(Command::Ship(Ship { hold, tenant, shipped }));
            }
            _ => return,
        };
        let spare = self.spare();
        if let Answer::Hold { hold, .. } = self.one(command) {
            self.orders[at].sold = hold.sold;
            assert!(self.spare() >= spare.min(0), "a reacquired hold exceeds the shelf");
        }
    }

    fn report(&mut self) {
        let recent = &self.reports[self.reports.len().saturating_sub(6)..];
        if !recent.is_empty() {
            let (before, report) = (self.stock().1.shipped, self.dice.pick(recent).clone());
            self.one(report);
            assert!(self.stock().1.shipped >= before, "`shipped` fell");
        }
    }

    fn take_stock(&mut self) {
        self.take = match self.take.take() {
            None => Some(StockTake::Read(self.stock().1)),
            Some(StockTake::Read(read)) => Some(StockTake::Counted(self.count_shelf(read))),
            Some(StockTake::Counted(count)) => {
                self.reports.push(Command::Count(count.clone()));
                self.one(Command::Count(count));
                None
            }
        };
    }

    fn deliver_or_break(&mut self) {
        let units = 1 + self.dice.below(6);
        let is_loss = self.dice.chance(35) && self.shelf >= units as i64;
        self.shelf += if is_loss { -(units as i64) } else { units as i64 };
        let change = if is_loss { Change::Lower(units) } else { Change::Raise(units) };
        let command = Command::Adjust(Adjust {
            name: name(),
            key: self.key(),
            change,
            only_free: false,
            reason: String::new(),
        });
        assert!(matches!(self.one(command), Answer::Item { .. }), "a report was refused");
    }

    /// Reports every shipment, counts, and compares all figures with the shelf.
    fn count_at_rest(&mut self) {
        for report in std::mem::take(&mut self.reports) {
            self.one(report);
        }
        let count = self.count_shelf(self.stock().1);
        self.one(Command::Count(count));
        let (stock, facts) = self.stock();
        let shipped = self.orders.iter().map(|order| order.left).sum();
        let short = (self.allowance - self.spare()).max(0) as u64;
        let figures =
            ShelfFigures { shipped, on_hand: self.shelf, allowance: self.allowance, short };
        assert_eq!((facts.shelf, stock.available), (Some(figures), self.spare().max(0) as u64));
    }

    /// Goes on with a ledger from the pages, whose digest `reload` compares.
    fn restart(&mut self) {
        let before = self.stock();
        self.ledger = laws::reload(ShardId(0), &laws::settings(1), &mut self.ledger);
        assert_eq!(self.stock(), before);
        let audit = laws::audit(&self.ledger, &name()).expect("the item");
        assert!(audit.buckets[0].holds, "{audit:?}");
    }
}

#[test]
fn no_grant_exceeds_the_shelf_and_a_count_at_rest_is_exact() {
    let setting = |name, default| std::env::var(name).map_or(default, |it| it.parse().expect(name));
    let (first, mut shipped, mut forgotten) = (setting("LAWS_SEED", 1), 0, 0);
    for seed in first..first + setting("LAWS_CASES", 40) {
        println!("LAWS_SEED={seed}");
        let mut warehouse = Warehouse::new(seed);
        for step in 1..=600 {
            warehouse.step();
            if step % 50 == 0 {
                warehouse.restart();
            }
            if step % 150 == 0 {
                warehouse.count_at_rest();
            }
        }
        let audit = laws::audit(&warehouse.ledger, &name()).expect("the item");
        shipped += audit.buckets[0].shipped;
        forgotten += audit.buckets[0].sold_forgotten;
    }
    assert!(shipped > 0 && forgotten > 0, "{shipped} shipped, {forgotten} forgotten");
}
