//! A shop of one shard. A follower that has just restarted applies each entry too, without
//! shortcuts.

use super::*;
use crate::events::{EntryEvents, EventData, EventFilter, EventKinds};
use crate::format::positional::tests::assert_plain_forms_keep;
use crate::holds::item::lookup::first_bucket;
use crate::shop::cart::{BundlePart, WholeLine};
use crate::shop::seats::UnitChoice;
use crate::shop::seats::plan::{RowPlaces, RowPlan, SectionRecord};

pub(super) const DAY: u64 = 86_400_000;

pub(super) struct OrderShop {
    pub(super) ledger: Ledger,
    pub(super) now: u64,
    pub(super) version: SchemaVersion,
    /// The budget of sweeps for an entry's commands.
    pub(super) sweeps: u32,
    keys: std::cell::Cell<u32>,
}

pub(super) fn named(item: &str) -> ItemName {
    ItemName { item: item.into(), ..name() }
}

pub(super) fn bundle_of(parts: &[(&str, u64)]) -> Definition {
    let mut bundle = unlimited();
    let part = |&(item, quantity): &(&str, u64)| BundlePart { item: item.into(), quantity };
    bundle.settings.includes = Some(parts.iter().map(part).collect());
    bundle
}

pub(super) fn line(buyer: &str, text: &str) -> Place {
    Place { buyer: Some(buyer.into()), ..kit::line("t", text) }
}

/// Compares the events of the last entry, and stops recording.
fn assert_same_events(ledgers: [&mut Ledger; 2]) {
    let notes = ledgers.map(|ledger| {
        let mut notes = Vec::new();
        ledger.take_events(&mut notes);
        ledger.context.events = None;
        notes
    });
    let filter = EventFilter { tenant: "t".into(), item: None, kinds: EventKinds::ALL };
    let key = settings().tag_key;
    let entries = notes.each_ref().map(|notes| EntryEvents::parse(1, notes, &filter, &key));
    assert_eq!(entries[0].is_none(), notes[0].is_empty());
    let [mut slow, mut fast] =
        entries.each_ref().map(|entry| Vec::from_iter(entry.iter().flat_map(|it| it.events(0))));
    for event in slow.iter_mut().chain(&mut fast) {
        // No event shows whether the lines have followed yet.
        if let EventData::Hold { view, .. } = &mut event.as_mut().expect("a record").data
            && let Some(cart) = view.facts.as_mut().and_then(|facts| facts.cart.as_mut())
        {
            cart.lines_ended = false;
        }
    }
    assert_eq!(slow, fast);
}

impl OrderShop {
    /// Has `total` units of `a`, `b` and `c`, and a `hall` with the seats `A.1` to `A.4`. An order
    /// lasts 500 ms, and 3,000 ms at most.
    pub(super) fn new(total: u64, rules: &Definition) -> OrderShop {
        OrderShop::of_version(SchemaVersion::NEWEST, total, rules)
    }

    /// As [`OrderShop::new`], keeps receipts for a day, and forgets sales after 90.
    pub(super) fn with_usual_retention(total: u64) -> OrderShop {
        let mut shop = OrderShop::new(total, &unlimited());
        let settings = &mut shop.ledger.context.settings;
        (settings.receipt_retention_ms, settings.sold_retention_ms) = (DAY, 90 * DAY);
        shop.ledger.change_limits(LimitChange { history_ms: Some(0), ..LimitChange::default() });
        shop
    }

    pub(super) fn around(ledger: Ledger, version: SchemaVersion) -> OrderShop {
        OrderShop { ledger, now: START, version, sweeps: 99, keys: 0.into() }
    }

    pub(super) fn of_version(version: SchemaVersion, total: u64, rules: &Definition) -> OrderShop {
        let ledger = Ledger::new(ShardId(0), Settings { sweep_max: 99, ..settings() });
        let mut shop = OrderShop::around(ledger, version);
        for item in ["a", "b", "c"] {
            shop.define(item, Some(total), rules.clone());
        }
        shop.define("hall", Some(0), unlimited());
        let mut record = SectionRecord { name: "A".into(), resale: true, ..Default::default() };
        let places = RowPlaces::Numbers { first: 1, last: 4, step: 1 };
        RowPlan { places, ..RowPlan::default() }.append_to(&mut record.rows);
        shop.send(SetSection { name: named("hall"), record, ..SetSection::default() }.into());
        let book = SetOrderBook { rules: Some(definition().rules), ..SetOrderBook::open("t") };
        shop.send(Command::SetOrderBook(book));
        shop
    }

    pub(super) fn apply(&mut self, commands: Vec<Command>) -> Vec<Answer> {
        let entry = kit::RuledBatch::new(self.version, self.now, commands).sweeping(self.sweeps);
        let mut follower = reloaded(&mut self.ledger);
        let (theirs, ours) = (&follower.context, &self.ledger.context);
        assert_eq!((&theirs.references, &theirs.forget), (&ours.references, &ours.forget));
        let [loaded, running] =
            [&follower, &self.ledger].map(|it| it.unshipped_orders("t", None, 1));
        assert_eq!(loaded.orders, running.orders);
        assert_eq!(follower.unshipped_holds("t"), self.ledger.unshipped_holds("t"));
        follower.context.one_by_one = true;
        [&mut follower, &mut self.ledger].into_iter().for_each(Ledger::record_events);
        let answers = entry.replicate(&mut self.ledger, &mut follower);
        assert_same_events([&mut follower, &mut self.ledger]);
        super::cover::check_cover(&self.ledger);
        entry.batch.commands.iter().zip(&answers).for_each(assert_plain_forms_keep);
        answers
    }

    pub(super) fn send(&mut self, command: Command) -> Answer {
        self.apply(vec![command]).remove(0)
    }

    #[track_caller]
    pub(super) fn grant(&mut self, command: Command) -> HoldView {
        match self.send(command) {
            Answer::Hold { hold, .. } => *hold,
            other => panic!("{other:?}"),
        }
    }

    #[track_caller]
    pub(super) fn refusal(&mut self, command: Command) -> Refusal {
        match self.send(command) {
            Answer::Refused(refusal) => refusal,
            other => panic!("{other:?}"),
        }
    }

    /// Returns the number of the line that refuses a command, and its refusal.
    #[track_caller]
    pub(super) fn refused_line(&mut self, command: Command) -> (usize, Refusal) {
        match self.refusal(command) {
            Refusal::Line { line, why, .. } => (line, *why),
            other => panic!("{other:?}"),
        }
    }

    #[track_caller]
    pub(super) fn define(&mut self, item: &str, total: Option<u64>, definition: Definition) {
        let define = Define { name: named(item), total, definition, ..Define::default() };
        let answer = self.send(Command::Define(define));
        assert!(matches!(answer, Answer::Item { .. }), "{answer:?}");
    }

    pub(super) fn set_mode(&mut self, item: &str, mode: Mode) {
        self.send(Command::SetMode(SetMode { name: named(item), mode }));
    }

    #[track_caller]
    pub(super) fn cancel_item(&mut self, item: &str) {
        let answer = self.send(cancel_item(named(item)));
        assert!(matches!(answer, Answer::Item { .. }), "{answer:?}");
    }

    /// Lets time pass. From now on, the start of an entry sweeps up to `sweep_max` holds.
    pub(super) fn wait(&mut self, ms: u64, sweep_max: u32) {
        (self.now, self.ledger.context.settings.sweep_max) = (self.now + ms, sweep_max);
        self.send(Command::Advance);
    }

    /// Goes on to a day, and does the leader's clean-up and one search for due rows.
    pub(super) fn reach_day(&mut self, day: u64) {
        self.wait(START + day * DAY - self.now, 99);
        while self.ledger.has_records_to_forget() {
            self.send(Command::Advance);
        }
        let mut next = Some(Default::default());
        while let Some((archive, after)) = next.map(|from| self.ledger.due_sales(from)) {
            self.apply(archive.map(Command::Archive).into_iter().collect());
            next = after;
        }
    }

    pub(super) fn knows(&self, hold: &HoldView) -> bool {
        self.ledger.hold(&hold.id, "t").is_ok()
    }

    pub(super) fn key(&self) -> String {
        self.keys.replace(self.keys.get() + 1).to_string()
    }

    /// Returns a single placement, which joins the waiting list if it `waits`.
    pub(super) fn single(&self, buyer: &str, text: &str, waits: bool) -> Command {
        let mut place = Place { key: self.key(), ..line(buyer, text) };
        place.options.wait_ms = waits.then_some(2_000);
        Command::Place(place)
    }

    pub(super) fn order(&self, buyer: &str, lines: &str) -> CartOrder {
        let cart = Place { name: OrderBook::of("t").owned(), key: self.key(), ..line(buyer, "") };
        let mut order =
            CartOrder { cart, lines: lines.split_whitespace().map(|it| line(buyer, it)).collect() };
        order.expand(|_, it| {
            self.ledger.includes_of(it.name.borrowed()).unwrap_or_default().to_vec()
        });
        order
    }

    pub(super) fn edit(&self, old: &HoldView, lines: &str) -> Command {
        let mut order = self.order(old.buyer.as_deref().expect("a buyer"), lines);
        order.cart.options.replaces = Some(old.id);
        order.whole()
    }

    /// Returns one unit of a sale, and sells `lines`.
    pub(super) fn exchange(
        &self,
        hold: HoldId,
        how: ReturnOptions,
        buyer: &str,
        lines: &str,
    ) -> Command {
        let ReturnOptions { write_off, after_shipment, .. } = how;
        let returned = ReturnedUnits {
            hold,
            quantity: 1,
            units: None,
            write_off,
            after_shipment,
            ..ReturnedUnits::default()
        };
        let mut order = self.order(buyer, lines);
        (order.cart.options.returns, order.cart.options.confirm) = (Some(returned.into()), true);
        order.whole()
    }

    /// Returns a change. A return reads like a line, after `<` if it has shipped and `!` if it is
    /// written off.
    pub(super) fn change(&self, order: &HoldView, returns: &str, lines: &str) -> ChangeOrder {
        let returned = |text: &str| {
            let Place { name, quantity, options, .. } =
                line("", text.trim_start_matches(['<', '!']));
            let units =
                if let Some(UnitChoice::Named(ids)) = options.choice { Some(ids) } else { None };
            let line = name.item.parse().map_or(LineSelector::Item(name.item), LineSelector::Hold);
            ChangedUnits {
                line,
                quantity,
                units,
                write_off: text.contains('!'),
                after_shipment: text.contains('<'),
            }
        };
        ChangeOrder {
            order: order.id,
            tenant: "t".into(),
            key: self.key(),
            returns: returns.split_whitespace().map(returned).collect(),
            lines: lines.split_whitespace().map(|it| WholeLine::of(&line("", it))).collect(),
            ..ChangeOrder::default()
        }
    }

    #[track_caller]
    pub(super) fn changed(&mut self, order: &HoldView, returns: &str, lines: &str) -> HoldView {
        self.grant(self.change(order, returns, lines).into())
    }

    /// Returns the shipment of all that a sale has now, whatever the shelf says.
    pub(super) fn parcel(&self, sale: &HoldView) -> Command {
        let now = self.read(sale.id);
        let mut ship =
            Ship { hold: sale.id, tenant: "t".into(), have_left: true, ..Ship::default() };
        if now.is_order() {
            ship.line_count = Some(now.sites().count());
            ship.unit_count = Some(HoldView::unit_count(&self.lines(&now)));
        } else {
            ship.shipped = Some(now.shippable());
        }
        Command::Ship(ship)
    }

    /// Returns a figure of each line that an order has now.
    pub(super) fn each(&self, order: &HoldView, figure: fn(&HoldView) -> u64) -> Vec<u64> {
        self.lines(&self.read(order.id)).iter().map(figure).collect()
    }

    pub(super) fn adjustment(&self, changes: &[(&str, i64)]) -> AdjustMany {
        let change = |&(item, delta): &(&str, i64)| ItemDelta {
            item: item.into(),
            delta,
            only_free: delta < 0,
            ..ItemDelta::default()
        };
        let changes = changes.iter().map(change).collect();
        AdjustMany { tenant: "t".into(), key: self.key(), reason: "van".into(), changes }
    }

    #[track_caller]
    pub(super) fn place(&mut self, buyer: &str, lines: &str) -> HoldView {
        self.grant(self.order(buyer, lines).whole())
    }

    #[track_caller]
    pub(super) fn sell(&mut self, buyer: &str, lines: &str) -> HoldView {
        let order = self.place(buyer, lines);
        self.grant(pay(&order))
    }

    pub(super) fn read(&self, id: HoldId) -> HoldView {
        *self.ledger.hold_view(&id, "t").expect("a known hold")
    }

    pub(super) fn lines(&self, order: &HoldView) -> Vec<HoldView> {
        order.lines().iter().filter_map(|it| self.ledger.line_view(it)).map(|it| *it).collect()
    }

    /// Returns the states of an order and of its lines.
    pub(super) fn states(&self, order: &HoldView) -> Vec<HoldState> {
        [self.read(order.id)].iter().chain(&self.lines(order)).map(|it| it.state).collect()
    }

    pub(super) fn free(&self, item: &str) -> u64 {
        let (key, _) = self.ledger.named(named(item).borrowed()).expect("an item");
        self.ledger.buckets.get(&first_bucket(key)).expect("its bucket").sellable(self.now)
    }
}

/// Confirms an order, late if need be.
pub(super) fn pay(order: &HoldView) -> Command {
    confirm(order.id, "pay", None, true)
}

pub(super) fn cancel(order: &HoldView) -> Command {
    let (tenant, key) = ("t".into(), "cancel".into());
    Command::Release(Release { hold: order.id, tenant, key, reason: None })
}

pub(super) fn ship_order(order: &HoldView, line_count: Option<usize>) -> Command {
    Command::Ship(Ship { hold: order.id, tenant: "t".into(), line_count, ..Ship::default() })
}

/// Returns the orders to ship, from pages of two.
pub(super) fn listed_ids(ledger: &Ledger) -> Vec<HoldId> {
    let page = |after| ledger.unshipped_orders("t", after, 2);
    let pages = std::iter::successors(Some(page(None)), |last| Some(page(Some(last.next?))));
    pages.flat_map(|page| page.orders).map(|order| order.id).collect()
}

impl From<ChangeOrder> for Command {
    fn from(change: ChangeOrder) -> Command {
        Command::ChangeOrder(Box::new(change))
    }
}
