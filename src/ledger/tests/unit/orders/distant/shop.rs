//! A shop of three shards, with the parts of the gate, the router and the leaders.

use std::collections::BTreeSet;

use super::*;
use crate::format::positional::tests::assert_both_forms_keep;
use crate::shop::cart::{CartOutcome, CartStep, LineRef};
use crate::shop::history::{FiledHit, HistoryUse, RecordPlace, RowStatus, Volume};

const SHARDS: u16 = 3;
/// The units of each item. A spread one has half of them in its region `eu`.
pub(super) const TOTAL: u64 = 200;

/// An item's name, whether it ships, and its parts.
type Article = (&'static str, bool, &'static [(&'static str, u64)]);

pub(super) const CATALOG: [Article; 6] = [
    ("a", true, &[]),
    ("b", true, &[]),
    ("card", false, &[]),
    ("set", true, &[("a", 2), ("b", 1)]),
    ("gift", true, &[("b", 1), ("card", 2)]),
    ("pass", false, &[("a", 1), ("card", 1)]),
];

/// The history of one shard.
#[derive(Clone, Default)]
struct FiledVolumes {
    volumes: Vec<Volume>,
    index: BTreeSet<Vec<u8>>,
}

pub(super) struct DistantShop {
    pub(super) ledgers: Vec<Ledger>,
    pub(super) now: u64,
    pub(super) version: SchemaVersion,
    files: Vec<FiledVolumes>,
    /// Only builds commands. Its ledger has the catalog.
    pub(super) forms: std::rc::Rc<OrderShop>,
}

impl DistantShop {
    /// Each `spread` item has a region `eu`, whose bucket is this many shards from the home.
    pub(super) fn new(spread: &[(&str, u16)]) -> DistantShop {
        DistantShop::of(SchemaVersion::NEWEST, &CATALOG, spread)
    }

    pub(super) fn of(
        version: SchemaVersion,
        catalog: &[Article],
        spread: &[(&str, u16)],
    ) -> DistantShop {
        let settings = Settings { slots: 1, ..kit::settings(SHARDS) };
        let found = |shard| Ledger::founded(ShardId(shard), settings.clone(), HomeRule::Tenant);
        let (ledgers, files) = (0..SHARDS).map(|it| (found(it), FiledVolumes::default())).unzip();
        let forms = OrderShop::around(found(0), version).into();
        let mut shop = DistantShop { ledgers, now: START, version, files, forms };
        shop.keep_history(1_000);
        for &(item, ships, parts) in catalog {
            let mut definition = if parts.is_empty() { unlimited() } else { bundle_of(parts) };
            definition.settings.ships = (!ships).then_some(false);
            let define =
                Define { name: named(item), total: Some(TOTAL), definition, ..Define::default() };
            shop.operate(Command::Define(define));
        }
        spread.iter().for_each(|(item, distance)| shop.spread(item, *distance));
        let (rules, hold_for_payment_ms) = (Some(definition().rules), Some(14 * DAY));
        let book = SetOrderBook { rules, hold_for_payment_ms, ..SetOrderBook::open("t") };
        shop.operate(Command::SetOrderBook(book));
        shop.forms = OrderShop::around(shop.backup(0), version).into();
        shop
    }

    pub(super) fn keep_history(&mut self, days: u64) {
        for shard in (0..SHARDS).map(ShardId) {
            let change = LimitChange { history_ms: Some(days * DAY), ..LimitChange::default() };
            assert_eq!(
                self.enter(shard, Command::SetLimits(SetLimits { shard, change })),
                Answer::Noted
            );
        }
    }

    /// Returns the shard at this distance from the home.
    pub(super) fn shard(&self, distance: u16) -> ShardId {
        ShardId((self.ledgers[0].homes().of(OrderBook::of("t")).0 + distance) % SHARDS)
    }

    pub(super) fn ledger(&self, shard: ShardId) -> &Ledger {
        &self.ledgers[usize::from(shard.0)]
    }

    pub(super) fn home(&self) -> &Ledger {
        self.ledger(self.shard(0))
    }

    pub(super) fn backup(&mut self, distance: u16) -> Ledger {
        let shard = usize::from(self.shard(distance).0);
        reloaded(&mut self.ledgers[shard])
    }

    pub(super) fn restore(&mut self, backup: Ledger) {
        let shard = usize::from(backup.context.shard.0);
        self.ledgers[shard] = backup;
    }

    /// Returns the shop that a restart would load, after comparing its derived state.
    pub(super) fn restarted(&mut self) -> DistantShop {
        let derived = |it: &Ledger| {
            let LedgerContext { carts, forget, unsettled, .. } = &it.context;
            let owing = Vec::from_iter(carts.owing.keys().copied());
            (it.digest(), owing, forget.clone(), unsettled.clone(), listed_ids(it))
        };
        let ledgers = Vec::from_iter(self.ledgers.iter_mut().map(reloaded));
        ledgers.iter().zip(&self.ledgers).for_each(|it| assert_eq!(derived(it.0), derived(it.1)));
        DistantShop { ledgers, files: self.files.clone(), forms: self.forms.clone(), ..*self }
    }

    pub(super) fn item(&self, item: &str) -> Option<ItemView> {
        let found = self.home().run_query(&Query::Item(named(item)));
        if let Found::Item(view) = found { Some(*view) } else { None }
    }

    /// Changes an item, and does the duties that follow.
    #[track_caller]
    pub(super) fn operate(&mut self, command: Command) {
        let answer = self.send(command);
        assert!(!matches!(answer, Answer::Refused(_)), "{answer:?}");
        self.do_duties();
    }

    /// Gives the regions `default` and `eu` each a quota and a floor.
    pub(super) fn plan(&mut self, item: &str, plans: [(u64, u64); 2], distance: u16) {
        let ItemView { name, number: item, revision: if_revision, .. } =
            self.item(item).expect("an item");
        let plans = plans.map(|(quota, floor)| RegionPlan { quota, floor, buckets: 1 });
        let regions = ["default", "eu"].map(String::from).into_iter().zip(plans).collect();
        let shards = BTreeMap::from([("eu".to_owned(), vec![self.shard(distance)])]);
        self.operate(Command::SetLayout(SetLayout { name, item, if_revision, regions, shards }));
    }

    pub(super) fn spread(&mut self, item: &str, distance: u16) {
        let (ItemView { home, number, .. }, quantity) =
            (self.item(item).expect("an item"), TOTAL / 2);
        self.plan(item, [(quantity, 0); 2], distance);
        let (from, to) = (BucketRef { home, item: number, bucket: BucketId(0) }, BucketId(1));
        let (acked, if_sent, same_region, bound) = (0, 0, false, TOTAL);
        let send = SendStock { from, to, quantity, acked, if_sent, same_region, bound };
        self.operate(Command::SendStock(send));
    }

    pub(super) fn delete(&mut self, item: &str) {
        let Some(ItemView { name, number, buckets, .. }) = self.item(item) else { return };
        self.operate(match buckets.len() {
            1 => Command::Retire(Retire { name }),
            _ => Command::DeleteBegin(Delete { name, item: number }),
        });
    }

    /// Applies a command without the gate, and indexes the volume that it makes.
    pub(super) fn enter(&mut self, shard: ShardId, command: Command) -> Answer {
        let at = usize::from(shard.0);
        let (ledger, files) = (&mut self.ledgers[at], &mut self.files[at]);
        let answer = kit::apply_in(self.version, ledger, self.now, vec![command.clone()]).remove(0);
        assert_eq!(ledger.figures().invariant_broken, 0, "{command:?}");
        let volume = ledger.history().unsaved().next().cloned();
        if let Some(volume) = volume {
            ledger.drop_saved_volumes(&[volume.name()]);
            files.index.extend(ledger.history().terms().keys_of(&volume));
            files.volumes.push(volume);
        }
        answer
    }

    fn filed(&self, shard: ShardId, uses: HistoryUse) -> Option<FiledHit> {
        let (history, files) = (self.ledger(shard).history(), &self.files[usize::from(shard.0)]);
        uses.absent.into_iter().find_map(|sought| {
            let range = history.terms().range_of(sought);
            files.index.iter().filter(|key| range.contains(key)).find_map(|key| {
                let place = RecordPlace::of(key)?;
                let RowStatus::Filed(name) = history.status_of(place.row, history.point()) else {
                    return None;
                };
                files.volumes[name.number as usize]
                    .hit(place)
                    .filter(|it| history.is_match(sought, it))
            })
        })
    }

    /// Routes one command, recalls the rows that it names, and lets the gate answer if it can.
    pub(super) fn send(&mut self, command: Command) -> Answer {
        let owner = |bucket| self.ledgers.iter().find(|it| it.buckets.contains_key(&bucket));
        let shard = match command.destination() {
            Destination::Shard(shard) => shard,
            Destination::Bucket(bucket, _) => owner(bucket).unwrap_or(self.home()).context.shard,
            _ => self.shard(0),
        };
        while let Some(hit) =
            self.filed(shard, self.ledger(shard).history().use_by_command(&command))
        {
            assert_eq!(self.enter(shard, hit.recall(shard)), Answer::Noted);
        }
        let answer = match self.ledger(shard).precheck(&command) {
            Precheck::Answer(answer) => answer,
            Precheck::Admit(_) => self.enter(shard, command.clone()),
        };
        assert_both_forms_keep((&command, &answer));
        answer
    }

    pub(super) fn duties(&self, shard: ShardId) -> Vec<Duty> {
        self.ledger(shard).next_duties(DutyCursor::default(), 99).0
    }

    pub(super) fn do_duty(&mut self, own: ShardId, duty: Duty) {
        let last = match duty {
            Duty::Delete { item, name, .. } => {
                Command::DeleteCommit(Delete { name, item: item.item })
            }
            Duty::TellOrders { bucket, home } => {
                for note in self.ledger(own).notes_of_erasure(bucket, 0).expect("one slot") {
                    self.enter(home, note);
                }
                Command::OrdersTold(OrdersTold(bucket))
            }
            duty => kit::carry_duty(own, duty, |to, it| self.enter(to, it)).expect("an answer"),
        };
        self.enter(own, last);
    }

    /// Does the work of all leaders.
    pub(super) fn do_duties(&mut self) {
        let is_idle = (0..99).any(|_| !(0..SHARDS).any(|shard| self.lead(ShardId(shard))));
        assert!(is_idle, "the duties never end");
    }

    /// Does one piece of a leader's work. Returns false if there is none.
    fn lead(&mut self, shard: ShardId) -> bool {
        let owing = self.ledger(shard).owing_carts(None).next();
        if let Some(duty) = self.duties(shard).into_iter().next() {
            self.do_duty(shard, duty);
        } else if let Some((_, hold)) = owing {
            let last = self.deliver(&hold).unwrap_or_else(|| {
                self.end_lines(&hold);
                hold.lines_ended(shard)
            });
            self.enter(shard, last);
        } else if self.ledger(shard).has_records_to_forget() {
            self.enter(shard, Command::Advance);
        } else {
            return false;
        }
        true
    }

    pub(super) fn end_lines(&mut self, order: &HoldView) {
        let Some(is_sold) = order.owed_end() else { return };
        order.lines().into_iter().for_each(|line| _ = self.send(line.end(is_sold)));
    }

    /// Sends the messages that a hold owes, and returns the command that concludes them.
    pub(super) fn deliver(&mut self, hold: &HoldView) -> Option<Command> {
        let delivery = hold.owed_returns()?;
        let answers = Vec::from_iter(delivery.messages().map(|(_, it)| Some(self.send(it))));
        Some(delivery.conclusion_from(&answers).expect("every line acknowledges"))
    }

    /// Lets days pass, and files the rows that no other shard keeps.
    pub(super) fn wait_days(&mut self, days: u64) {
        self.now += days * DAY;
        (0..SHARDS).for_each(|shard| _ = self.enter(ShardId(shard), Command::Advance));
        self.do_duties();
        for shard in (0..SHARDS).map(ShardId) {
            let (own, now) = (self.ledger(shard), UnixMs(self.now));
            let Some(mut archive) = own.due_sales(Default::default()).0 else { continue };
            archive.sales.retain(|row| {
                let lines = match own.order_elsewhere(*row) {
                    Some(order) => self.home().lines_that_may_keep(&order.id, "t", now),
                    None => Some(own.lines_elsewhere(*row)),
                };
                let is_kept = |line: &LineRef| self.ledger(line.site.shard).keeps_line(line, now);
                lines.is_some_and(|lines| !lines.iter().any(is_kept))
            });
            self.enter(shard, Command::Archive(archive));
        }
    }

    /// Places an order by its steps. Each line of a spread item is one of `eu`.
    pub(super) fn gather(&mut self, mut order: CartOrder) -> HoldView {
        for line in &mut order.lines {
            let is_spread = self.item(&line.name.item).is_some_and(|it| it.buckets.len() > 1);
            line.region = is_spread.then(|| "eu".into());
        }
        let site = |line| self.ledgers.iter().find_map(|it| it.site_of(line)).expect("a site").0;
        let sites = Vec::from_iter(order.lines.iter().map(site));
        let (life_ms, doubtful, refused, open_by) = (3_000, Vec::new(), None, UnixMs(0));
        let survey = CartSurvey { sites: sites.clone(), life_ms, doubtful, refused, open_by };
        let mut driver = CartDriver::new(&order, survey);
        let outcome = (0..99).find_map(|_| {
            let (step, command) = driver.pending().remove(0);
            let shard = if let CartStep::Line(at) = step { sites[at].shard } else { self.shard(0) };
            driver.advance(step, self.enter(shard, command))
        });
        let Some(CartOutcome::Gathered { cart, .. }) = outcome else { panic!("{outcome:?}") };
        *cart
    }

    /// Returns a paid order and the ids of its lines.
    pub(super) fn sell(&mut self, lines: &str) -> (HoldView, Vec<HoldId>) {
        let order = self.gather(self.forms.order("ann", lines));
        self.operate(pay(&order));
        let ids = self.each(&order, |line| line.id);
        (order, ids)
    }

    /// Reads an order from memory or from history.
    pub(super) fn read(&self, order: &HoldView) -> HoldView {
        let (query, home) = (Query::Hold { id: order.id, tenant: "t".into() }, self.home());
        let hit = self.filed(self.shard(0), home.history().use_by_query(&query));
        match hit.map_or_else(|| home.run_query(&query), |it| home.history().answer(&query, &it)) {
            Found::Hold(hold) => *hold,
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn lines(&self, order: &HoldView) -> Vec<HoldView> {
        let read = |line: &LineRef| {
            let ledger = self.ledger(line.site.shard);
            ledger.line_view(line).or_else(|| {
                let uses = ledger.history().use_by_command(&line.clone().read());
                ledger.history().line_in(&self.filed(line.site.shard, uses)?, line)
            })
        };
        order.lines().iter().filter_map(read).map(|line| *line).collect()
    }

    /// Returns a figure of each line that an order has now.
    pub(super) fn each<T>(&self, order: &HoldView, figure: fn(&HoldView) -> T) -> Vec<T> {
        self.lines(&self.read(order)).iter().map(figure).collect()
    }

    /// Returns the list to ship, after the notes that a node sends for a page.
    pub(super) fn list_to_ship(&mut self) -> Vec<HoldId> {
        for order in self.home().unshipped_orders("t", None, 99).orders {
            order.note_if_shipped(&self.lines(&order)).into_iter().for_each(|it| _ = self.send(it));
        }
        listed_ids(self.home())
    }

    /// Returns an item's total, and its free, sold and shipped units on all shards.
    pub(super) fn sums(&self, item: &str) -> [u64; 4] {
        let Some(ItemView { home, number, total, .. }) = self.item(item) else { return [0; 4] };
        let buckets =
            self.ledgers.iter().flat_map(|it| it.buckets_of(ItemRef { home, item: number }));
        buckets.fold([total, 0, 0, 0], |[total, free, sold, shipped], it| {
            [total, free + it.stock.available(), sold + it.stock.sold(), shipped + it.shipped()]
        })
    }

    pub(super) fn change(&self, order: &HoldView, returns: &str, lines: &str) -> Command {
        self.forms.change(order, returns, lines).into()
    }

    /// Returns units under a new key.
    pub(super) fn give_back(
        &self,
        hold: HoldId,
        quantity: Option<u64>,
        options: ReturnOptions,
    ) -> Command {
        let (tenant, key) = ("t".into(), self.forms.key());
        Command::Return(Return { hold, tenant, key, quantity, options, ..Return::default() })
    }
}
