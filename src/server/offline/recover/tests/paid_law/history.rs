//! A shop's random history on real ledgers: interleaved checkouts, and the log of every shard.

use std::collections::{BTreeMap, VecDeque};

use holdfast_ledger::shop::cart::{
    BundlePart, CartDriver, CartOrder, CartOutcome, CartStep, CartSurvey,
};
use holdfast_ledger::shop::seats::plan::{RowPlaces, RowPlan, SectionRecord};
use holdfast_ledger::shop::seats::{UnitChoice, UnitIds};
use holdfast_ledger::{
    Answer, Batch, BucketId, Command, Confirm, CopyAnswered, Define, DefineSpread, Definition,
    Found, HoldView, ItemName, ItemRef, ItemSettings, Ledger, Place, Query, RegionPlan, Release,
    Return, SchemaVersion, SetSection, ShardId, UnixMs, home_shard,
};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::super::settings;
use crate::clock::WallClock;
use crate::kit;
use crate::offline::recover::pause::apply_command;
use crate::offline::recover::transfers::gather;

pub(super) const SHARDS: u16 = 3;
pub(super) const TENANTS: [&str; 2] = ["north", "south"];
/// `day` is spread over all shards, in the regions `default` and `us`. `hall` has seats.
pub(super) const ITEMS: [&str; 6] = ["mug", "007", "day", "hall", "set", "pass"];
/// The time between two entries, and the life of a hold that is meant to expire.
const STEP_MS: u64 = 100;
const SHORT_TTL_MS: u64 = 2_000;

/// Returns the parts of a bundle, each with its units.
pub(super) fn includes(item: &str) -> &'static [(&'static str, u64)] {
    match item {
        "set" => &[("mug", 2)],
        "pass" => &[("day", 1), ("mug", 1)],
        _ => &[],
    }
}

fn bundle_parts(item: &str) -> Vec<BundlePart> {
    let part = |&(item, quantity): &(&str, u64)| BundlePart { item: item.to_owned(), quantity };
    includes(item).iter().map(part).collect()
}

pub(super) fn name(tenant: &str, item: &str) -> ItemName {
    ItemName { tenant: tenant.to_owned(), item: item.to_owned() }
}

pub(super) fn seats_of(place: &Place) -> Vec<String> {
    match &place.options.choice {
        Some(UnitChoice::Named(ids)) => ids.iter().map(str::to_owned).collect(),
        Some(UnitChoice::Best(_)) | None => Vec::new(),
    }
}

pub(super) struct Dice(SmallRng);

impl Dice {
    pub(super) fn new(seed: u64) -> Dice {
        Dice(SmallRng::seed_from_u64(seed))
    }

    pub(super) fn below(&mut self, bound: usize) -> usize {
        self.0.random_range(0..bound)
    }

    pub(super) fn chance(&mut self, percent: usize) -> bool {
        self.below(100) < percent
    }

    pub(super) fn pick<T: Copy>(&mut self, among: &[T]) -> T {
        among[self.below(among.len())]
    }
}

/// The end of a checkout whose placement is granted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    Confirmed,
    /// Confirmed for one unit of a plain hold, although all are paid.
    ConfirmedInPart,
    /// Confirmed, and then one unit of the first item is returned.
    Refunded,
    PaidButExpired,
    PaidButReleased,
    Abandoned,
    Released,
}

#[derive(Debug)]
pub(super) struct Order {
    /// With the parts of its bundles.
    pub(super) request: CartOrder,
    pub(super) fate: Fate,
    pub(super) is_granted: bool,
    /// The numbers of the entries that placed its first hold, and that returned a unit.
    pub(super) placed_in: Option<usize>,
    pub(super) refunded_in: Option<usize>,
}

impl Order {
    pub(super) fn is_paid(&self) -> bool {
        self.is_granted && !matches!(self.fate, Fate::Abandoned | Fate::Released)
    }

    /// Returns the placements that the buyer has asked for, the first item first.
    pub(super) fn requested(&self) -> impl Iterator<Item = &Place> {
        self.request.parts().map(|(_, place)| place).filter(|place| !place.is_part())
    }

    pub(super) fn shares_key_with(&self, other: &Order) -> bool {
        let (own, other) = (&self.request.cart, &other.request.cart);
        (&own.name.tenant, &own.buyer, &own.key) == (&other.name.tenant, &other.buyer, &other.key)
    }
}

pub(super) struct History {
    start: UnixMs,
    /// Whether the stock is too small for all orders.
    pub(super) is_tight: bool,
    pub(super) orders: Vec<Order>,
    /// The entries of all shards, in the order of their time. With `None`, only time passes.
    pub(super) log: Vec<Option<(ShardId, Command)>>,
}

impl History {
    pub(super) fn new(dice: &mut Dice, shares_keys: bool) -> History {
        let start = UnixMs(WallClock::system().now().0 - dice.pick(&[60_000, 7_200_000]));
        let is_tight = dice.chance(25);
        let mut history = History { start, is_tight, orders: Vec::new(), log: Vec::new() };
        let mut seats = 0;
        for _ in 0..2 + dice.below(5) {
            let order = history.draw_order(dice, shares_keys, &mut seats);
            history.orders.extend(order);
        }
        history.run(dice);
        history
    }

    /// Returns the ledgers that have each shard's entries before its number in `ends`.
    pub(super) fn ledgers_at(&self, ends: [usize; SHARDS as usize]) -> Vec<Ledger> {
        let mut ledgers = self.open_shop();
        for (number, entry) in self.log.iter().enumerate() {
            for (at, ledger) in (0..SHARDS).zip(&mut ledgers) {
                if number < ends[usize::from(at)] {
                    let own = entry.as_ref().filter(|(shard, _)| *shard == ShardId(at));
                    self.apply(ledger, number, own.map(|(_, command)| command.clone()));
                }
            }
        }
        ledgers
    }

    fn apply(&self, ledger: &mut Ledger, number: usize, command: Option<Command>) -> Vec<Answer> {
        let stamp = UnixMs(self.start.0 + STEP_MS * number as u64);
        let batch = Batch { stamp, commands: command.into_iter().collect() };
        ledger.apply_entry(kit::next_index(ledger), &batch)
    }

    fn open_shop(&self) -> Vec<Ledger> {
        // Only version 7 has deficits and names substitutes.
        let version = [SchemaVersion(6), SchemaVersion(7)][self.orders.len() % 2];
        let open = |shard| {
            let mut ledger = Ledger::new(ShardId(shard), settings(SHARDS));
            kit::apply_in(version, &mut ledger, self.start.0, Vec::new());
            ledger
        };
        let mut ledgers: Vec<_> = (0..SHARDS).map(open).collect();
        for tenant in TENANTS {
            for item in ITEMS {
                create(&mut ledgers, name(tenant, item), if self.is_tight { 6 } else { 300 });
            }
        }
        ledgers
    }

    fn draw_order(&self, dice: &mut Dice, shares_keys: bool, seats: &mut usize) -> Option<Order> {
        let (tenant, buyer) = (TENANTS[usize::from(dice.chance(20))], dice.pick(&["ann", "042"]));
        let (buyer, key) = (Some(buyer.to_owned()), format!("00{}", self.orders.len() + 1));
        let mut base = Place { name: name(tenant, ""), buyer, key, ..Place::default() };
        let earlier = self.orders.last().filter(|_| shares_keys && dice.chance(60));
        if let Some(Order { request, .. }) = earlier {
            base.key.clone_from(&request.cart.key);
            if dice.chance(80) {
                (base.name, base.buyer) = (request.cart.name.clone(), request.cart.buyer.clone());
            }
        }
        let lines = dice.pick(&[0, 0, 1, 1, 2, 3]);
        let mut places = (0..=lines).map(|_| self.draw_place(dice, &base, seats));
        let mut request = CartOrder { cart: places.next()?, lines: places.collect() };
        request.expand(|_, place| bundle_parts(&place.name.item));
        let is_plain = request.lines.is_empty();
        let fate = match dice.below(12) {
            0 if is_plain && request.cart.options.choice.is_none() => Fate::ConfirmedInPart,
            1 | 2 => Fate::Refunded,
            3 | 4 => Fate::PaidButExpired,
            5 => dice.pick(&[Fate::PaidButReleased, Fate::Released]),
            6 => Fate::Abandoned,
            _ => Fate::Confirmed,
        };
        if fate == Fate::PaidButExpired || (fate == Fate::Abandoned && dice.chance(50)) {
            request.cart.ttl_ms = Some(SHORT_TTL_MS);
        }
        // The same item, region, buyer and key would be a retry.
        let scope = |place: &Place| place.borrowed().key_scope().owned();
        let is_new = self.orders.iter().all(|it| scope(&it.request.cart) != scope(&request.cart));
        is_new.then_some(Order {
            request,
            fate,
            is_granted: false,
            placed_in: None,
            refunded_in: None,
        })
    }

    fn draw_place(&self, dice: &mut Dice, base: &Place, seats: &mut usize) -> Place {
        let (item, quantity) = (dice.pick(&ITEMS), 1 + dice.below(2));
        let name = name(&base.name.tenant, item);
        let mut place = Place { name, quantity: quantity as u64, ..base.clone() };
        place.region = (item == "day" && dice.chance(50)).then(|| "us".to_owned());
        if item == "hall" {
            let places = if self.is_tight { 5 } else { 50 };
            let ids = (*seats..*seats + quantity).map(|at| format!("A.{}", 1 + at % places));
            let ids = UnitIds(ids.collect::<Vec<_>>().join("\n"));
            (place.options.choice, *seats) = (Some(UnitChoice::Named(ids)), *seats + quantity);
        }
        place
    }

    /// Runs the checkouts, one command of a random one at a time. Then lets the short holds expire.
    fn run(&mut self, dice: &mut Dice) {
        let mut ledgers = self.open_shop();
        let requests: Vec<_> = self.orders.iter().map(|order| order.request.clone()).collect();
        let mut open: Vec<_> =
            (0..requests.len()).map(|at| Checkout::new(&ledgers, at, &requests[at])).collect();
        while !open.is_empty() {
            let at = dice.below(open.len().min(3));
            if !open[at].step(self, &mut ledgers) {
                open.remove(at);
            }
        }
        self.log.extend((0..SHORT_TTL_MS / STEP_MS).map(|_| None));
    }

    fn send(&mut self, ledgers: &mut [Ledger], shard: ShardId, command: Command) -> Answer {
        let mut answers = Vec::new();
        for (at, ledger) in (0..).map(ShardId).zip(ledgers) {
            let own = (at == shard).then(|| command.clone());
            answers.extend(self.apply(ledger, self.log.len(), own));
        }
        self.log.push(Some((shard, command.clone())));
        answers.remove(0).expanded_for(&command)
    }
}

fn create(ledgers: &mut [Ledger], name: ItemName, total: u64) {
    let home = home_shard(name.borrowed(), SHARDS);
    let includes = Some(bundle_parts(&name.item)).filter(|parts| !parts.is_empty());
    let settings = ItemSettings { includes, ..ItemSettings::default() };
    let definition = Definition { settings, ..Definition::default() };
    let total = Some(if name.item == "hall" { 0 } else { total });
    let define = Define { name: name.clone(), total, definition, ..Define::default() };
    if name.item == "day" {
        return spread(ledgers, home, define);
    }
    let created = apply_command(ledgers, home, Command::Define(define));
    assert!(matches!(created, Some(Answer::Item { .. })), "{created:?}");
    if name.item == "hall" {
        let mut record = SectionRecord { name: "A".into(), resale: true, ..Default::default() };
        let places = RowPlaces::Numbers { first: 1, last: 50, step: 1 };
        RowPlan { places, ..RowPlan::default() }.append_to(&mut record.rows);
        let set = SetSection { name, record, ..SetSection::default() };
        apply_command(ledgers, home, Command::SetSection(set));
    }
}

/// Creates an item with one bucket on each shard, and a third of its stock in each.
fn spread(ledgers: &mut [Ledger], home: ShardId, mut define: Define) {
    let third = define.total.unwrap_or(0) / 3;
    let [second, last] = [1, 2].map(|step| ShardId((home.0 + step) % SHARDS));
    let shards =
        BTreeMap::from([("default".into(), vec![home, second]), ("us".into(), vec![last])]);
    let plan = |buckets| RegionPlan { quota: third * u64::from(buckets), floor: 0, buckets };
    define.regions = BTreeMap::from([("default".into(), plan(2)), ("us".into(), plan(1))]);
    let created =
        apply_command(ledgers, home, Command::DefineSpread(DefineSpread { define, shards }));
    let Some(Answer::Item { item, .. }) = created else { panic!("{created:?}") };
    let item = ItemRef { home, item: item.number };
    for shard in [second, last] {
        let found = ledgers[usize::from(home.0)].run_query(&Query::Copy { item, shard });
        let Found::Copy(configure) = found else { panic!("{found:?}") };
        let answer = apply_command(ledgers, shard, Command::Configure(configure));
        let Some(Answer::Copy(state)) = answer else { panic!("{answer:?}") };
        apply_command(ledgers, home, Command::CopyAnswered(CopyAnswered { item, shard, state }));
    }
    gather(ledgers, item, &[(BucketId(1), 2 * third)].into());
    gather(ledgers, item, &[(BucketId(2), third)].into());
}

/// The calls of one order, as a node would drive them.
struct Checkout<'a> {
    order: usize,
    own: ShardId,
    line_shards: Vec<ShardId>,
    /// Present while a cart is being placed.
    driver: Option<CartDriver<'a>>,
    queue: VecDeque<(ShardId, Command)>,
}

impl<'a> Checkout<'a> {
    fn new(ledgers: &[Ledger], order: usize, request: &'a CartOrder) -> Checkout<'a> {
        let site =
            |place: &Place| ledgers.iter().find_map(|it| it.site_of(place)).expect("an item");
        let ((own, life_ms), doubtful) = (site(&request.cart), Vec::new());
        let sites: Vec<_> = request.lines.iter().map(|line| site(line).0).collect();
        let line_shards = sites.iter().map(|site| site.shard).collect();
        let survey = CartSurvey { sites, life_ms, doubtful, refused: None, open_by: UnixMs(0) };
        let driver = (!request.lines.is_empty()).then(|| CartDriver::new(request, survey));
        let plain = driver.is_none().then(|| (own.shard, Command::Place(request.cart.clone())));
        Checkout { order, own: own.shard, line_shards, driver, queue: plain.into_iter().collect() }
    }

    /// Sends one command. Returns false if there was none left.
    fn step(&mut self, history: &mut History, ledgers: &mut [Ledger]) -> bool {
        let number = history.log.len();
        history.orders[self.order].placed_in.get_or_insert(number);
        if let Some(driver) = &mut self.driver {
            let (step, command) = driver.pending().remove(0);
            let shard = if let CartStep::Line(at) = step { self.line_shards[at] } else { self.own };
            let Some(outcome) = driver.advance(step, history.send(ledgers, shard, command)) else {
                return true;
            };
            self.driver = None;
            if let CartOutcome::Gathered { cart, .. } = outcome {
                self.finish(&mut history.orders[self.order], &cart);
            } else if let CartOutcome::LineRefused { cart: Some(cart), .. } = outcome {
                self.end_lines(&cart, false);
            }
            return true;
        }
        let Some((shard, command)) = self.queue.pop_front() else { return false };
        let answer = history.send(ledgers, shard, command.clone());
        let order = &mut history.orders[self.order];
        if let (Command::Place(_), Answer::Hold { hold, .. }) = (&command, &answer) {
            self.finish(order, hold);
        } else if let Command::Return(_) = command {
            assert!(!matches!(answer, Answer::Refused(_)), "{answer:?}");
            order.refunded_in = Some(number);
        }
        true
    }

    /// Queues the calls that follow a granted placement.
    fn finish(&mut self, order: &mut Order, held: &HoldView) {
        order.is_granted = true;
        let (hold, tenant, key) = (held.id, held.name.tenant.clone(), "end".to_owned());
        let (quantity, reference) = ((order.fate == Fate::ConfirmedInPart).then_some(1), None);
        let (end, is_sold) = match order.fate {
            Fate::Confirmed | Fate::ConfirmedInPart | Fate::Refunded => {
                let confirm = Confirm {
                    hold,
                    tenant,
                    key,
                    quantity,
                    reacquire: false,
                    reference,
                    units: None,
                };
                (Command::Confirm(confirm), true)
            }
            Fate::PaidButReleased | Fate::Released => {
                (Command::Release(Release { hold, tenant, key, reason: None }), false)
            }
            Fate::PaidButExpired | Fate::Abandoned => return,
        };
        self.queue.push_back((self.own, end));
        self.end_lines(held, is_sold);
        if order.fate == Fate::Refunded {
            let (tenant, key) = (held.name.tenant.clone(), "refund".to_owned());
            let returned = Return { hold, tenant, key, quantity: Some(1), ..Return::default() };
            let units = seats_of(&order.request.cart).into_iter().next().map(UnitIds);
            let refund = Return { units, ..returned };
            self.queue.push_back((self.own, Command::Return(refund)));
        }
    }

    fn end_lines(&mut self, cart: &HoldView, is_sold: bool) {
        let lines = cart.lines().into_iter();
        self.queue.extend(lines.map(|line| (line.site.shard, line.end(is_sold))));
    }
}
