//! A shop that files its old sales, with the parts of the gate, the router and the index.

use std::collections::BTreeSet;

use super::*;
use crate::shop::history::{
    FiledHit, FiledHolds, HistoryPoint, IndexRange, RecordPlace, RowStatus, Sought, Volume,
};
use crate::tests::kit::{RuledBatch, set_history};

/// The size of a page of a search.
const PAGE: usize = 2;

/// Reads and builds commands like its [`OrderShop`]. A follower applies each entry too.
pub(super) struct FilingShop {
    pub(super) plain: OrderShop,
    follower: Ledger,
    /// Whether the follower restarts before each entry.
    pub(super) restarts: bool,
    pub(super) last_index: u64,
    volumes: Vec<Volume>,
    index: BTreeSet<Vec<u8>>,
    pub(super) recalls: usize,
}

impl std::ops::Deref for FilingShop {
    type Target = OrderShop;

    fn deref(&self) -> &OrderShop {
        &self.plain
    }
}

/// Returns the derived state on which later entries depend.
fn derived(ledger: &Ledger) -> impl PartialEq + std::fmt::Debug {
    let buckets = ledger.buckets.values().map(|bucket| {
        let slots = (0..settings().slots).map(|slot| bucket.holds.slots.next_sequence(slot));
        (Vec::from_iter(slots), bucket.shipped(), bucket.holds.counts.retained)
    });
    let LedgerContext { forget, references, .. } = &ledger.context;
    (ledger.digest(), Vec::from_iter(buckets), forget, references, listed_ids(ledger))
}

impl FilingShop {
    /// Has nine units of each item. Keeps receipts for a day, sales for 90, and history for 1,000.
    pub(super) fn new() -> FilingShop {
        FilingShop::with_history(9, 1_000)
    }

    pub(super) fn with_history(total: u64, days: u64) -> FilingShop {
        let mut shop = FilingShop::of(OrderShop::new(total, &unlimited()));
        assert_eq!(shop.send(set_history(days * DAY)), Answer::Noted);
        shop
    }

    /// Takes over a shop that has no holds yet.
    pub(super) fn of(mut plain: OrderShop) -> FilingShop {
        let settings = &mut plain.ledger.context.settings;
        (settings.receipt_retention_ms, settings.sold_retention_ms) = (DAY, 90 * DAY);
        let (follower, volumes, index) = (reloaded(&mut plain.ledger), Vec::new(), BTreeSet::new());
        FilingShop { plain, follower, restarts: true, last_index: 1, volumes, index, recalls: 0 }
    }

    pub(super) fn enter(&mut self, command: Command) -> Answer {
        self.enter_all(vec![command]).remove(0)
    }

    /// Applies an entry without the gate, and indexes the volume that it makes.
    pub(super) fn enter_all(&mut self, commands: Vec<Command>) -> Vec<Answer> {
        if self.restarts {
            self.follower = reloaded(&mut self.follower);
            assert_eq!(derived(&self.follower), derived(&self.ledger), "before {commands:?}");
        }
        self.last_index += 1;
        let entry = RuledBatch::new(self.version, self.now, commands).sweeping(99);
        let index = LogIndex(self.last_index);
        let [theirs, ours] = [&mut self.follower, &mut self.plain.ledger].map(|ledger| {
            let answers = entry.batch.expand(ledger.apply_entry(index, &entry));
            let volume = ledger.history().unsaved().next().cloned();
            ledger.drop_saved_volumes(volume.as_ref().map(Volume::name).as_slice());
            (answers, volume, ledger.digest())
        });
        assert_eq!(theirs, ours, "{:?}", entry.batch);
        assert_eq!(self.ledger.figures().invariant_broken, 0, "{:?}", entry.batch);
        if let Some(volume) = ours.1 {
            self.index.extend(self.plain.ledger.history().terms().keys_of(&volume));
            self.volumes.push(volume);
        }
        ours.0
    }

    /// Recalls the rows that a command names, and applies it, unless it repeats a filed adjustment.
    pub(super) fn send(&mut self, command: Command) -> Answer {
        let history = self.ledger.history();
        let hit = history.use_by_command(&command).absent.into_iter().find_map(|it| self.filed(it));
        if let Some(answer) = hit.and_then(|hit| history.answer_adjustment(&command, &hit)) {
            // The entry keeps the log's indexes those of a shop that has no history.
            self.enter(Command::Advance);
            return answer;
        }
        self.recall_for(&command);
        self.enter(command)
    }

    pub(super) fn recall_for(&mut self, command: &Command) {
        let named = |shop: &FilingShop| {
            let absent = shop.ledger.history().use_by_command(command).absent;
            absent.into_iter().find_map(|sought| shop.filed(sought))
        };
        while let Some(hit) = named(self) {
            self.recall(&hit);
        }
    }

    /// Recalls a row, which must move no unit and make no event.
    pub(super) fn recall(&mut self, hit: &FiledHit) {
        let units = |shop: &FilingShop| {
            let Figures { units_available, units_held, units_sold, .. } = shop.ledger.figures();
            (units_available, units_held, units_sold, shop.stock("t", "a"))
        };
        let (before, rows, mut events) = (units(self), self.rows(), Vec::new());
        let cards = |shop: &FilingShop| {
            ["t", "u"].map(|tenant| shop.ledger.stock_here(NameRef { tenant, item: "card" }))
        };
        let cards_before = cards(self);
        self.plain.ledger.record_events();
        assert_eq!(self.enter(hit.recall(ShardId(0))), Answer::Noted);
        self.plain.ledger.take_events(&mut events);
        self.plain.ledger.context.events = None;
        assert_eq!((units(self), self.rows()), (before, rows - 1));
        assert_eq!((cards(self), events), (cards_before, Vec::new()));
        self.recalls += 1;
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

    /// Places and confirms a hold or an order.
    #[track_caller]
    pub(super) fn buy(&mut self, placement: Command) -> HoldView {
        let hold = self.grant(placement);
        self.grant(pay(&hold))
    }

    /// Returns a paid order and its lines.
    #[track_caller]
    pub(super) fn sell(&mut self, buyer: &str, lines: &str) -> (HoldView, Vec<HoldView>) {
        let order = self.buy(self.order(buyer, lines).whole());
        let lines = self.lines(&order);
        (order, lines)
    }

    /// Goes on to a day, and does the leader's clean-up.
    pub(super) fn clean_up_on(&mut self, day: u64) {
        self.plain.now = START + day * DAY;
        self.enter(Command::Advance);
        while self.ledger.has_records_to_forget() {
            self.enter(Command::Advance);
        }
    }

    /// Returns one command for all due rows.
    pub(super) fn archive(&self) -> Command {
        let (mut all, mut next) = (Archive::of(ShardId(0)), Some(Default::default()));
        while let Some((found, after)) = next.map(|from| self.ledger.due_sales(from)) {
            if let Some(Archive { sales, adjusted, .. }) = found {
                all.sales.extend(sales);
                all.adjusted.extend(adjusted);
            }
            next = after;
        }
        Command::Archive(all)
    }

    pub(super) fn reach_day(&mut self, day: u64) {
        self.clean_up_on(day);
        self.enter(self.archive());
    }

    pub(super) fn rows(&self) -> u64 {
        self.ledger.history().figures().rows
    }

    /// Returns the first records of a range, or `None` if one has moved since `point`.
    pub(super) fn hits_at(
        &self,
        point: HistoryPoint,
        range: &IndexRange,
        limit: usize,
    ) -> Option<Vec<FiledHit>> {
        let keys = self.index.range(range.from.clone()..).take_while(|key| range.contains(key));
        let hits = keys.filter_map(|key| {
            let place = RecordPlace::of(key).expect("a place");
            match self.ledger.history().status_of(place.row, point) {
                RowStatus::Filed(name) => Some(self.volumes[name.number as usize].hit(place)),
                RowStatus::Absent => None,
                RowStatus::Moved => Some(None),
            }
        });
        hits.take(limit).collect()
    }

    fn hits(&self, range: Option<IndexRange>, limit: usize) -> Vec<FiledHit> {
        let point = self.ledger.history().point();
        range.map_or(Vec::new(), |it| self.hits_at(point, &it, limit).expect("nothing has moved"))
    }

    /// Finds the only unrecalled row of an id or a key. A filter must know that key.
    pub(super) fn filed(&self, sought: Sought) -> Option<FiledHit> {
        let history = self.ledger.history();
        let mut hits = self.hits(Some(history.terms().range_of(sought)), usize::MAX);
        hits.retain(|hit| history.is_match(sought, hit));
        assert!(hits.len() <= 1, "{sought:?} is in several rows");
        if let Some(key) = sought.fingerprint().filter(|_| !hits.is_empty()) {
            let mut volumes = self.volumes.iter().rev();
            assert!(volumes.any(|it| history.terms().fingerprints_of(it).contains(&key)));
        }
        hits.pop()
    }

    #[track_caller]
    pub(super) fn row_of(&self, hold: &HoldView) -> FiledHit {
        self.filed(Sought::Id(hold.id)).expect("a filed hold")
    }

    /// Answers a query from memory or from history. A cart has its lines.
    pub(super) fn ask(&self, query: &Query) -> Found {
        let history = self.ledger.history();
        let absent = history.use_by_query(query).absent;
        if let Some(hit) = absent.into_iter().find_map(|sought| self.filed(sought)) {
            return history.answer(query, &hit);
        }
        let mut found = self.ledger.run_query(query);
        if let Found::Hold(hold) | Found::Receipt(Receipt::Committed(hold)) = &mut found {
            self.ledger.attach_lines(hold);
        }
        found
    }

    /// Reads a hold by its id.
    pub(super) fn find(&self, hold: &HoldView) -> Option<HoldView> {
        let query = Query::Hold { id: hold.id, tenant: hold.name.tenant.clone() };
        if let Found::Hold(found) = self.ask(&query) { Some(*found) } else { None }
    }

    pub(super) fn stock(&self, tenant: &str, item: &str) -> Availability {
        self.ledger.stock_here(NameRef { tenant, item }).expect("an item").0
    }

    pub(super) fn count(&self, tenant: &str, item: &str, on_hand: i64) -> Command {
        let facts = self.stock(tenant, item).facts.expect("its facts");
        let counted = Some(CountedUnits { on_hand, shipped: facts.shipped });
        let (name, key, reason) = (NameRef { tenant, item }.owned(), self.key(), "count".into());
        let report = ShelfReport { counted, allowance: None };
        Command::Count(Count {
            name,
            key,
            if_revision: facts.revision,
            report,
            reason,
            shipped_elsewhere: None,
            promised_elsewhere: None,
        })
    }

    /// Returns the pages of the search for a tenant's reference.
    pub(super) fn orders_of(&self, wanted: (&str, &str)) -> Vec<Vec<HoldView>> {
        let history = self.ledger.history();
        let page = |before| {
            let hits = self.hits(Some(history.terms().orders(wanted, before)), PAGE + 1);
            history.merge_orders(wanted, self.ledger.find_orders(wanted, before, PAGE), &hits, PAGE)
        };
        let pages = std::iter::successors(Some(page(None)), |last| Some(page(Some(last.next?))));
        pages.map(|page| page.orders).collect()
    }

    pub(super) fn filed_holds(&self, search: HoldSearch<'_>, from: &SearchPoint) -> FiledHolds {
        let history = self.ledger.history();
        let hits = self.hits(history.range_of_search(search, from), PAGE + 1);
        FiledHolds::new(history).with(&hits, PAGE)
    }

    pub(super) fn holds_of(&self, search: HoldSearch<'_>) -> Vec<HoldView> {
        let (history, mut holds) = (self.ledger.history(), Vec::new());
        let mut next = Some(SearchPoint::default());
        while let Some(from) = next {
            let step = self.ledger.search_holds(search, &from);
            let step = history.merge_step(search, step, &self.filed_holds(search, &from));
            assert!(step.next.as_ref().is_none_or(|next| *next > from), "{from:?}");
            holds.extend(step.holds);
            next = step.next;
        }
        holds
    }

    pub(super) fn adjustments_of(&self, name: &ItemName) -> Vec<AdjustmentView> {
        let history = self.ledger.history();
        let page = |before| {
            let hits = self.hits(history.range_of_adjustments((name, None), before), PAGE);
            let filed = hits.iter().filter_map(|hit| history.adjustment(name, hit));
            let own = self.ledger.adjustments((name, None), before, PAGE).expect("an item");
            Vec::from_iter(own.into_iter().chain(filed).take(PAGE))
        };
        let next = |last: &Vec<AdjustmentView>| Some(page(last.get(PAGE - 1)?.number));
        std::iter::successors(Some(page(u64::MAX)), next).flatten().collect()
    }
}
