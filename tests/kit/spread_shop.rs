//! Two ledgers with spread items, and the part of a node that routes commands between them.
//!
//! The tests of the ledger and of a restore include this file by path, beside the ledger's `kit`.

#![allow(dead_code, reason = "each test binary uses its own part")]

use holdfast_ledger::shop::cart::{
    BundlePart, CartDriver, CartOrder, CartOutcome, CartSurvey, WholeLine,
};
use holdfast_ledger::shop::order::Carried;
use holdfast_ledger::*;

use super::kit;

/// The regions of [`SpreadShop::buyer`]'s buckets 1, 2 and 3. Only `eu` is on the home shard.
pub(crate) const REGIONS: [&str; 3] = ["default", "eu", "us"];
/// The units of each item. Each of the four buckets of a spread one starts with a quarter.
pub(crate) const TOTAL: u64 = 24;

/// Has the spread item `shoe`, the spread bundle `set` of one shoe, and `sock` in one bucket.
pub(crate) struct SpreadShop {
    pub(crate) ledgers: Vec<Ledger>,
    pub(crate) now: u64,
    /// The entries of both shards, each with its time.
    pub(crate) log: Vec<(ShardId, u64, Command)>,
    /// Whether a replica that has just restarted applies each entry too.
    pub(crate) has_follower: bool,
}

/// Returns an item's name, which by itself chooses another shard than the order book's.
pub(crate) fn named(item: &str) -> ItemName {
    let mut names = (0..).map(|n| ItemName { tenant: "t".into(), item: format!("{item}-{n}") });
    let book = home_shard(OrderBook::of("t"), 2);
    names.find(|it| home_shard(it.borrowed(), 2) != book).expect("some name")
}

pub(crate) fn scope_of(place: &Place) -> KeyScope {
    place.borrowed().key_scope().owned()
}

/// Confirms a hold, late if need be.
pub(crate) fn pay(hold: &HoldView) -> Command {
    let (hold, tenant, key) = (hold.id, "t".into(), "pay".into());
    Command::Confirm(Confirm { hold, tenant, key, reacquire: true, ..Confirm::default() })
}

/// Returns one unit.
pub(crate) fn return_one(hold: &HoldView, options: ReturnOptions) -> Command {
    let (hold, tenant, key) = (hold.id, "t".into(), "back".into());
    Command::Return(Return { hold, tenant, key, quantity: Some(1), options, ..Return::default() })
}

/// Returns the final change of one unit of the item `old` for `new`.
pub(crate) fn change(order: &HoldView, old: &str, new: &Place) -> ChangeOrder {
    let line = LineSelector::Item(named(old).item);
    let (units, write_off, after_shipment) = (None, false, false);
    ChangeOrder {
        order: order.id,
        tenant: "t".into(),
        key: new.key.clone(),
        returns: vec![ChangedUnits { line, quantity: 1, units, write_off, after_shipment }],
        lines: vec![WholeLine::of(new)],
        is_final: true,
        ..ChangeOrder::default()
    }
}

impl SpreadShop {
    pub(crate) fn new(rule: HomeRule, limit_per_buyer: Option<u64>, now: u64) -> SpreadShop {
        let mut shop = SpreadShop::empty(rule, now);
        let plain = Definition { limit_per_buyer, ..Definition::default() };
        let mut bundle = plain.clone();
        bundle.settings.includes = Some(vec![BundlePart { item: named("shoe").item, quantity: 1 }]);
        for (item, definition) in [("shoe", plain), ("set", bundle)] {
            shop.accept(shop.spread(item, definition));
            shop.settle();
            // Bucket 2 is on the home shard, so it has its floor already.
            for (to, units) in [(1, TOTAL / 4), (2, TOTAL / 4 - 2), (3, TOTAL / 4)] {
                shop.transfer(shop.bucket(item, 0), BucketId(to), units);
            }
        }
        let sock = Define { name: named("sock"), total: Some(TOTAL), ..Define::default() };
        shop.accept(Command::Define(sock));
        shop.accept(Command::SetOrderBook(SetOrderBook::open("t")));
        shop.settle();
        shop
    }

    fn empty(rule: HomeRule, now: u64) -> SpreadShop {
        let ledgers = [0, 1].map(|shard| Ledger::founded(ShardId(shard), kit::settings(2), rule));
        SpreadShop { ledgers: ledgers.into(), now, log: Vec::new(), has_follower: false }
    }

    /// Returns the shop whose items' home shard and other shard end at these places of the log.
    pub(crate) fn cut(&self, of_home: usize, of_other: usize) -> SpreadShop {
        let (mut shop, home) = (SpreadShop::empty(self.homes().rule, self.now), self.home());
        for (at, (shard, now, command)) in self.log.iter().enumerate() {
            if at < if *shard == home { of_home } else { of_other } {
                let ledger = &mut shop.ledgers[usize::from(shard.0)];
                kit::apply_in(SchemaVersion::NEWEST, ledger, *now, vec![command.clone()]);
            }
        }
        shop
    }

    pub(crate) fn spread(&self, item: &str, mut definition: Definition) -> Command {
        definition.settings.limit_per_region = definition.limit_per_buyer.map(|_| true);
        let (home, other, mut spread) = (self.home(), self.other(), DefineSpread::default());
        for (region, shards) in
            REGIONS.into_iter().zip([vec![home, other], vec![home], vec![other]])
        {
            let buckets = shards.len() as u16;
            let plan = RegionPlan { quota: TOTAL / 4 * u64::from(buckets), floor: 2, buckets };
            spread.define.regions.insert(region.into(), plan);
            spread.shards.insert(region.into(), shards);
        }
        spread.define.drops = vec![ItemRule::Limit];
        let define = Define { name: named(item), total: Some(TOTAL), definition, ..spread.define };
        Command::DefineSpread(DefineSpread { define, ..spread })
    }

    /// Adds the bundle `kit` of one `part`. Each has 4 units in the floors of the local regions
    /// `eu` and `us`. Returns an American's placement of one kit.
    pub(crate) fn add_kit(&mut self, part: &ItemName) -> Place {
        let mut bundle = Definition::default();
        bundle.settings.includes = Some(vec![BundlePart { item: part.item.clone(), quantity: 1 }]);
        for (name, definition) in [(part.clone(), Definition::default()), (named("kit"), bundle)] {
            let home = self.homes().of(name.borrowed());
            let define =
                Define { name: name.clone(), total: Some(8), definition, ..Define::default() };
            let mut spread = DefineSpread { define, ..DefineSpread::default() };
            for region in ["eu", "us"] {
                let plan = RegionPlan { quota: 4, floor: 4, buckets: 1 };
                spread.define.regions.insert(region.into(), plan);
                spread.shards.insert(region.into(), vec![home]);
            }
            self.accept(Command::DefineSpread(spread));
            let view = self.view(name);
            let first = BucketRef { home: view.home, item: view.number, bucket: BucketId(0) };
            if self.levels_at(first)[1].free == 0 {
                let (from, to) = (first, BucketId(1));
                let (acked, if_sent, same_region, bound) = (0, 0, false, TOTAL);
                let send = SendStock { from, to, quantity: 4, acked, if_sent, same_region, bound };
                self.enter(home, Command::SendStock(send));
            }
        }
        self.settle();
        self.one("kit", "us", "ann", "kit")
    }

    /// Returns the sold units of each bucket of an item.
    pub(crate) fn sold_of(&self, name: &ItemName) -> Vec<u64> {
        let view = self.view(name.clone());
        let first = BucketRef { home: view.home, item: view.number, bucket: BucketId(0) };
        self.levels_at(first).iter().map(|level| level.sold).collect()
    }

    fn homes(&self) -> Homes {
        Homes::among(&self.ledgers)
    }

    /// Returns the home shard of all items.
    pub(crate) fn home(&self) -> ShardId {
        self.homes().of(named("shoe").borrowed())
    }

    pub(crate) fn other(&self) -> ShardId {
        ShardId(1 - self.home().0)
    }

    pub(crate) fn at(&self, shard: ShardId) -> &Ledger {
        &self.ledgers[usize::from(shard.0)]
    }

    fn view(&self, name: ItemName) -> ItemView {
        let found = self.at(self.homes().of(name.borrowed())).run_query(&Query::Item(name));
        if let Found::Item(view) = found { *view } else { panic!("{found:?}") }
    }

    pub(crate) fn item(&self, item: &str) -> ItemView {
        self.view(named(item))
    }

    pub(crate) fn bucket(&self, item: &str, number: u16) -> BucketRef {
        let view = self.item(item);
        BucketRef { home: view.home, item: view.number, bucket: BucketId(number) }
    }

    /// Returns a buyer whom bucket 0 does not own.
    pub(crate) fn buyer(&self, name: &str) -> String {
        let items = ["shoe", "set"].map(|item| self.item(item));
        let is_away = |buyer: &String| {
            items.iter().flat_map(|it| it.owner(None, Some(buyer), "")).all(|it| it.bucket.0 == 1)
        };
        (0..).map(|n| format!("{name}-{n}")).find(is_away).expect("some buyer")
    }

    /// Returns the placement of one unit.
    pub(crate) fn one(&self, item: &str, region: &str, buyer: &str, key: &str) -> Place {
        let place = kit::place(named(item), Some(&self.buyer(buyer)), key, 1);
        Place { region: Some(region.into()), ..place }
    }

    /// Returns an order with the buyer and key of its first line.
    pub(crate) fn order(&self, lines: &[&Place]) -> CartOrder {
        let (book, first) = (OrderBook::of("t").owned(), lines[0]);
        self.cart(&kit::place(book, first.buyer.as_deref(), &first.key, 1), lines)
    }

    pub(crate) fn cart(&self, own: &Place, lines: &[&Place]) -> CartOrder {
        let lines = lines.iter().copied().cloned().collect();
        let mut order = CartOrder { cart: own.clone(), lines };
        shop::paid::add_parts(shop::paid::Shards::Offline(&self.ledgers), &mut order);
        order
    }

    /// Lets a shard decide a command. As at the gate, a known answer takes no entry.
    pub(crate) fn enter(&mut self, shard: ShardId, command: Command) -> Answer {
        if let Precheck::Answer(answer) = self.at(shard).precheck(&command) {
            return answer;
        }
        self.apply(shard, vec![command]).remove(0)
    }

    pub(crate) fn apply(&mut self, shard: ShardId, commands: Vec<Command>) -> Vec<Answer> {
        let (ledger, now) = (&mut self.ledgers[usize::from(shard.0)], self.now);
        let apply = |it: &mut Ledger| {
            (kit::apply_in(SchemaVersion::NEWEST, it, now, commands.clone()), it.digest())
        };
        let follower = self.has_follower.then(|| kit::reload(shard, &kit::settings(2), ledger));
        let own = apply(ledger);
        follower.into_iter().for_each(|mut it| assert_eq!(apply(&mut it), own));
        assert_eq!(ledger.figures().invariant_broken, 0, "{commands:?}");
        self.log.extend(commands.into_iter().map(|command| (shard, now, command)));
        own.0
    }

    pub(crate) fn shard_of(&self, command: &Command) -> ShardId {
        match command.destination() {
            Destination::Shard(shard) => shard,
            Destination::Owner(ScopeRef { name, region, buyer, key })
                if name.stock_item().is_some() =>
            {
                self.view(name.owned()).owner(region, buyer, key).expect("a region").shard
            }
            Destination::Home(name) | Destination::Owner(ScopeRef { name, .. }) => {
                self.homes().of(name)
            }
            Destination::Bucket(at, _) => {
                let item = self.ledgers.iter().find_map(|it| it.item_by_number(at.home, at.item));
                let bucket = item.and_then(|it| it.buckets.get(usize::from(at.bucket.0)).copied());
                bucket.map_or(ShardId((at.home.0 + at.bucket.0) % 2), |it| it.shard)
            }
            Destination::Item(item) => item.home,
            Destination::Unspecified => panic!("{command:?} has no shard"),
        }
    }

    /// Routes a command, and repeats it with the facts that it lacks.
    pub(crate) fn send(&mut self, mut command: Command) -> Answer {
        let mut shard = self.shard_of(&command);
        for _ in 0..4 {
            let answer = self.enter(shard, command.clone());
            let Answer::Refused(why) = &answer else { return answer };
            let Some(next) = self.with_facts(command, why) else { return answer };
            command = next;
            shard = if matches!(why, Refusal::Referred(_)) { self.home() } else { shard };
        }
        panic!("{command:?} lacks ever more facts")
    }

    fn with_facts(&self, mut command: Command, why: &Refusal) -> Option<Command> {
        let referral = |(shard, scope): &(ShardId, KeyScope)| {
            let found = self.at(*shard).run_query(&Query::Receipt(scope.clone()));
            if let Found::Referred(referral) = found { Some(referral) } else { None }
        };
        match (why, &mut command) {
            (Refusal::Referred(referral), _) => return command.referred(&[*referral]),
            (Refusal::Unreferred { scopes }, _) => {
                return command.referred(&scopes.iter().map(referral).collect::<Option<Vec<_>>>()?);
            }
            (Refusal::ShipmentsUnread { shards }, Command::Count(count)) => {
                count.shipped_elsewhere = Some(shards.iter().map(|it| self.shipped(*it)).sum());
                count.promised_elsewhere = Some(shards.iter().map(|it| self.promised(*it)).sum());
            }
            (Refusal::LinesUnread { hold }, it) => it.carry(Carried::of(hold, &self.lines(hold))),
            (_, _) => return None,
        }
        Some(command)
    }

    #[track_caller]
    pub(crate) fn accept(&mut self, command: Command) {
        let answer = self.send(command);
        assert!(!matches!(answer, Answer::Refused(_)), "{answer:?}");
    }

    #[track_caller]
    pub(crate) fn grant(&mut self, command: Command) -> HoldView {
        let answer = self.send(command);
        if let Answer::Hold { hold, .. } = answer { *hold } else { panic!("{answer:?}") }
    }

    #[track_caller]
    pub(crate) fn refusal(&mut self, command: Command) -> Refusal {
        let answer = self.send(command);
        if let Answer::Refused(why) = answer { why } else { panic!("{answer:?}") }
    }

    #[track_caller]
    pub(crate) fn hold(&mut self, place: &Place) -> HoldView {
        self.grant(Command::Place(place.clone()))
    }

    #[track_caller]
    pub(crate) fn sell(&mut self, place: &Place) -> HoldView {
        let hold = self.hold(place);
        self.grant(pay(&hold))
    }

    /// Takes the first step of a cart, which fixes the sites of its lines.
    pub(crate) fn begin<'a>(&mut self, order: &'a CartOrder) -> CartDriver<'a> {
        let find = |line| self.ledgers.iter().find_map(|it| it.site_of(line)).expect("an item");
        let (sites, lives): (Vec<_>, Vec<_>) = order.lines.iter().map(find).unzip();
        let (life_ms, doubtful) = (lives[0], Vec::new());
        let survey = CartSurvey { sites, life_ms, doubtful, refused: None, open_by: UnixMs(0) };
        let mut driver = CartDriver::new(order, survey);
        assert!(self.step(&mut driver).is_none());
        driver
    }

    pub(crate) fn step(&mut self, driver: &mut CartDriver<'_>) -> Option<CartOutcome> {
        let (step, command) = driver.pending().remove(0);
        driver.advance(step, self.send(command))
    }

    #[track_caller]
    pub(crate) fn finish(&mut self, mut driver: CartDriver<'_>) -> HoldView {
        let outcome = (0..16).find_map(|_| self.step(&mut driver));
        let Some(CartOutcome::Gathered { cart, .. }) = outcome else { panic!("{outcome:?}") };
        *cart
    }

    #[track_caller]
    pub(crate) fn gather(&mut self, order: &CartOrder) -> HoldView {
        let driver = self.begin(order);
        self.finish(driver)
    }

    /// Pays a cart, and lets its lines follow.
    pub(crate) fn pay_cart(&mut self, cart: &HoldView) {
        self.accept(pay(cart));
        self.settle_carts();
    }

    /// Collapses the spread items on their home shard alone.
    pub(crate) fn begin_collapse(&mut self) {
        for item in ["shoe", "set"] {
            self.accept(Command::Collapse(Collapse { name: named(item) }));
        }
    }

    /// Collapses the spread items on both shards. The stock stays where it is.
    pub(crate) fn collapse(&mut self) {
        self.begin_collapse();
        self.do_duties(|duty| matches!(duty, Duty::Configure { .. }));
    }

    /// Does all work of both leaders.
    pub(crate) fn settle(&mut self) {
        self.settle_carts();
        self.do_duties(|_| true);
    }

    pub(crate) fn do_duties(&mut self, is_due: fn(&Duty) -> bool) {
        let query = Query::Duties { after: None, limit: 99 };
        for own in [self.home(), self.other()].repeat(2) {
            let Found::Duties(duties) = self.at(own).run_query(&query) else { continue };
            for duty in duties.into_iter().filter(is_due) {
                if let Duty::Drain(from) = duty {
                    let free = self.level_of(from).free;
                    self.transfer(from, BucketId(0), free);
                } else if let Some(last) = kit::carry_duty(own, duty, |to, it| self.enter(to, it)) {
                    self.enter(own, last);
                }
            }
        }
    }

    fn settle_carts(&mut self) {
        for own in [self.home(), self.other()].repeat(3) {
            for (_, cart) in Vec::from_iter(self.at(own).owing_carts(None)) {
                if let Some(is_sold) = cart.owed_end() {
                    cart.lines().into_iter().for_each(|line| self.accept(line.end(is_sold)));
                    self.accept(cart.lines_ended(own));
                } else if let Some(delivery) = cart.owed_returns() {
                    let answers = delivery.messages().map(|(to, it)| Some(self.enter(to, it)));
                    let last = delivery.conclusion_from(&Vec::from_iter(answers));
                    self.enter(own, last.expect("every line acknowledges"));
                }
            }
        }
    }

    /// Puts units in transit.
    pub(crate) fn transfer(&mut self, from: BucketRef, to: BucketId, quantity: u64) {
        let pairs = self.level_of(from).pairs;
        let if_sent = pairs.iter().find(|pair| pair.peer == to).map_or(0, |pair| pair.sent);
        let same_region = from.bucket.0.max(to.0) == 1;
        let send = SendStock { from, to, quantity, acked: 0, if_sent, same_region, bound: TOTAL };
        self.accept(Command::SendStock(send));
    }

    pub(crate) fn wait(&mut self, ms: u64) {
        self.now += ms;
        for shard in [0, 1] {
            self.apply(ShardId(shard), vec![Command::Advance]);
        }
        self.settle_carts();
    }

    fn level_of(&self, at: BucketRef) -> Level {
        self.levels_at(at).into_iter().find(|level| level.bucket == at.bucket).expect("it is open")
    }

    fn levels_at(&self, BucketRef { home, item, .. }: BucketRef) -> Vec<Level> {
        let mut all = Vec::from_iter(self.ledgers.iter().flat_map(|ledger| {
            let found = ledger.run_query(&Query::Levels(ItemRef { home, item }));
            if let Found::Levels(levels) = found { levels.buckets } else { Vec::new() }
        }));
        all.sort_by_key(|level| level.bucket);
        all
    }

    /// Returns a figure of each bucket of an item.
    pub(crate) fn each(&self, item: &str, figure: fn(&Level) -> u64) -> Vec<u64> {
        self.levels_at(self.bucket(item, 0)).iter().map(figure).collect()
    }

    pub(crate) fn sum(&self, item: &str, figure: fn(&Level) -> u64) -> u64 {
        self.each(item, figure).into_iter().sum()
    }

    /// Returns the shoes that a shard has shipped.
    pub(crate) fn shipped(&self, shard: ShardId) -> u64 {
        let stock = self.at(shard).stock_here(named("shoe").borrowed());
        stock.and_then(|it| it.0.facts).expect("a copy").shipped
    }

    /// Returns the shoes that a shard holds or has sold.
    fn promised(&self, shard: ShardId) -> u64 {
        let (stock, _) = self.at(shard).stock_here(named("shoe").borrowed()).expect("a copy");
        stock.buckets.iter().map(|bucket| bucket.held + bucket.sold).sum()
    }

    /// Returns an adjustment of the shoes. Its key is the change.
    pub(crate) fn adjust(&self, change: Change) -> Adjust {
        let (name, key, reason) = (named("shoe"), format!("{change:?}"), "van".into());
        Adjust { name, key, change, reason, only_free: false, protect: None }
    }

    /// Returns a protected delivery of shoes. `region` is an index of [`REGIONS`].
    pub(crate) fn protected(&self, region: usize, units: u64, taken_elsewhere: u64) -> Command {
        let region = self.item("shoe").region_list[region].ordinal;
        let protect = Some(Protection { taken_elsewhere });
        Command::Adjust(Adjust { protect, ..self.adjust(Change::RaiseIn { units, region }) })
    }

    /// Reads the figures for a count of the shoes, which finds `on_hand`.
    pub(crate) fn count(&self, on_hand: u64) -> Command {
        let shipped = self.shipped(self.home()) + self.shipped(self.other());
        let counted = Some(CountedUnits { on_hand: on_hand as i64, shipped });
        Command::Count(Count {
            name: named("shoe"),
            key: format!("count-{}", self.log.len()),
            if_revision: self.item("shoe").revision,
            report: ShelfReport { counted, allowance: None },
            reason: "count".into(),
            shipped_elsewhere: None,
            promised_elsewhere: None,
        })
    }

    pub(crate) fn lines(&self, cart: &HoldView) -> Vec<HoldView> {
        let lines = cart.lines().into_iter();
        lines.filter_map(|line| Some(*self.at(line.site.shard).line_view(&line)?)).collect()
    }
}
