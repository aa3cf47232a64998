//! Random buyers and operators, who use every feature on three shards.

use super::*;
use crate::Rule;
use crate::cluster::access::*;
use crate::cluster::webhooks::{WebhookId, WebhookProgress};
use crate::shop::cart::{CartDriver, CartOrder, CartSurvey};
use crate::shop::draw::DrawRules;
use crate::shop::seats::plan::{RowPlaces, RowPlan, SectionRecord};
use crate::shop::seats::{UnitChoice, UnitFilter, UnitIds};
use crate::tests::kit::{cursor, new_webhook};

const HOUR_MS: u64 = 3_600_000;
pub(super) const BUYERS: u64 = 8;

/// The items. Each stands for a feature.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Goods {
    Plain,
    Hall,
    List,
    Spread,
    Regions,
    Drawn,
    Window,
    Local,
}

impl Goods {
    pub(super) const ALL: [Goods; 8] = {
        use Goods::*;
        [Plain, Hall, List, Spread, Regions, Drawn, Window, Local]
    };
    pub(super) const SPREAD: [Goods; 5] =
        [Goods::Spread, Goods::Regions, Goods::Drawn, Goods::Window, Goods::Local];

    pub(super) fn name(self) -> ItemName {
        let tenant = if self == Goods::Plain { "u" } else { "t" };
        ItemName { tenant: tenant.into(), item: format!("{self:?}") }
    }
}

/// Returns the key of an operation on a hold. No two holds share one, because the index of
/// `key_use` keeps only one of them, and a load may keep another.
pub(super) fn operation_key(hold: &HoldView, number: u64) -> String {
    format!("{number}-{}", hold.id)
}

pub(super) struct Market {
    pub(super) shards: Vec<Twins>,
    pub(super) now: u64,
    /// Every hold that was placed, with its shard.
    pub(super) holds: Vec<(ShardId, HoldView)>,
    /// Whether commands of schema version 6 are sent.
    pub(super) is_sixth: bool,
    /// Whether a cart may have a line of another tenant, which no route allows.
    pub(super) mixes_tenants: bool,
    random: Random,
}

impl Market {
    pub(super) fn new(seed: u64) -> Market {
        let shards = (0..SHARDS).map(ShardId).map(Twins::new).collect();
        let random = Random(seed.wrapping_mul(0x2545_f491_4f6c_dd1d));
        Market {
            shards,
            now: 1_000,
            holds: Vec::new(),
            is_sixth: false,
            mixes_tenants: true,
            random,
        }
    }

    pub(super) fn below(&mut self, bound: u64) -> u64 {
        self.random.below(bound)
    }

    /// Returns true once in `times`.
    pub(super) fn chance(&mut self, times: u64) -> bool {
        self.below(times) == 0
    }

    pub(super) fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.below(all.len() as u64) as usize].clone()
    }

    pub(super) fn any_shard(&mut self) -> ShardId {
        ShardId(self.below(SHARDS.into()) as u16)
    }

    pub(super) fn ledger(&self, shard: ShardId) -> &Ledger {
        &self.shards[usize::from(shard.0)].running
    }

    pub(super) fn home(&self, name: &ItemName) -> ShardId {
        self.shards[0].running.homes().of(name.borrowed())
    }

    pub(super) fn view(&self, goods: Goods) -> Option<Box<ItemView>> {
        let found = self.ledger(self.home(&goods.name())).run_query(&Query::Item(goods.name()));
        if let Found::Item(item) = found { Some(item) } else { None }
    }

    fn send_all(&mut self, shard: ShardId, commands: Vec<Command>) -> Vec<Answer> {
        let are_placements = commands.iter().all(Command::is_place);
        let answers = self.shards[usize::from(shard.0)].apply(self.now, commands);
        for answer in answers.iter().filter(|_| are_placements) {
            if let Answer::Hold { hold, replayed: false } = answer {
                self.holds.push((shard, (**hold).clone()));
            }
        }
        answers
    }

    pub(super) fn send(&mut self, shard: ShardId, command: Command) -> Answer {
        self.send_all(shard, vec![command]).remove(0)
    }

    pub(super) fn at_home(&mut self, goods: Goods, command: Command) -> Answer {
        self.send(self.home(&goods.name()), command)
    }

    pub(super) fn step(&mut self, step: usize) {
        self.now += match self.below(200) {
            0 => HOUR_MS + self.below(3 * HOUR_MS),
            1..4 => self.below(12_000),
            _ => self.below(80),
        };
        let roll = self.below(100);
        // A list needs more buyers than the other items, to grow.
        let goods = if roll < 6 { Goods::List } else { self.pick(&Goods::ALL) };
        if step == STEPS / 2 {
            self.recover();
        } else if step == STEPS * 3 / 4 {
            self.break_invariant();
        } else if step == STEPS * 7 / 10 {
            for goods in [Goods::Spread, Goods::Regions] {
                self.at_home(goods, Command::Collapse(Collapse { name: goods.name() }));
            }
        }
        let Some(item) = self.view(goods) else { return self.define(goods) };
        self.is_sixth = step >= STEPS / 3;
        if self.is_sixth && self.chance(6) {
            self.keep_stock();
        }
        if self.is_sixth && self.chance(10) {
            self.replace_hold();
        }
        if self.is_sixth && self.chance(25) {
            self.grow();
        }
        if step >= STEPS * 4 / 5 && self.chance(3) {
            self.wind_down();
        }
        match roll {
            0..24 => self.place(goods, &item),
            24..40 => self.change_hold(),
            40..50 => self.order_cart(goods),
            50..60 => self.do_duties(),
            60..70 => self.transfer(),
            70..76 => self.repeat(),
            76..81 => self.define(goods),
            81..94 => self.operate(goods, &item),
            _ => self.administer(),
        }
    }

    /// Creates an item, or changes its rules.
    pub(super) fn define(&mut self, goods: Goods) {
        let (definition, regions) = (self.definition(goods), BTreeMap::new());
        let mut define = Define {
            name: goods.name(),
            total: None,
            regions,
            definition,
            if_revision: None,
            ..Define::default()
        };
        if self.view(goods).is_some() {
            self.at_home(goods, Command::Define(define));
            return;
        }
        let (total, regions): (u64, &[(&str, u16)]) = match goods {
            Goods::Plain => (40, &[]),
            Goods::Hall => (0, &[]),
            Goods::List => (2, &[]),
            Goods::Spread | Goods::Drawn | Goods::Window => (90, &[("default", 3)]),
            Goods::Regions => (90, &[("eu", 2), ("us", 3)]),
            Goods::Local => return self.create_with_local_regions(define),
        };
        define.total = Some(total);
        let mut shards = BTreeMap::new();
        for (name, buckets) in regions {
            let quota = total / regions.len() as u64;
            let plan = RegionPlan { quota, floor: quota * 3 / 4, buckets: *buckets };
            define.regions.insert((*name).to_owned(), plan);
            let places =
                (0..*buckets).map(|at| ShardId((self.home(&goods.name()).0 + at) % SHARDS));
            shards.insert((*name).to_owned(), places.collect());
        }
        let command = match regions {
            [] => Command::Define(define),
            _ => Command::DefineSpread(DefineSpread { define, shards }),
        };
        let answer = self.at_home(goods, command);
        // A step of the calendar may have passed the opening of a draw.
        if let Answer::Refused(Refusal::Invalid { field, .. }) = &answer
            && field == "sale.opens_at"
        {
            return;
        }
        let Answer::Item { item, .. } = answer else { panic!("{goods:?}: {answer:?}") };
        self.configure_copies(&item);
        self.distribute(&item);
        if goods == Goods::Hall {
            self.set_section();
        }
    }

    fn definition(&mut self, goods: Goods) -> Definition {
        let lifetime_ms_max = self.pick(&[6_000, 9_000]);
        let rules = HoldRules { ttl_ms: 3_000, ttl_ms_max: 5_000, extends_max: 2, lifetime_ms_max };
        let mut new =
            Definition { rules, limit_per_buyer: Some(3 + self.below(4)), ..definition() };
        let mut settings = ItemSettings::default();
        let soon = Some(UnixMs(self.now + 10 + self.below(800)));
        match goods {
            Goods::Plain | Goods::Hall => new.limit_per_buyer = self.chance(2).then_some(8),
            Goods::Spread => settings.sold_retention_ms = Some(self.below(3) * 9_000_000),
            Goods::Regions => {
                new.buyer_required = true;
                settings.limit_per_region = Some(true);
            }
            Goods::Local => settings.local_regions = Some(true),
            Goods::Window => {
                (new.opens_at, new.closes_at) = (soon, Some(UnixMs(self.now + 15_000)))
            }
            Goods::Drawn => {
                (new.opens_at, settings.draw) = (soon, Some(DrawRules { source: "dice".into() }));
            }
            Goods::List => {
                new.opens_at = soon.filter(|_| self.chance(3));
                settings.waiting = Some(WaitingRules { max: 8, longest_ms: 9_000 });
            }
        }
        Definition { settings, ..new }
    }

    fn seat(&mut self) -> String {
        format!("{}.{}.{}", self.pick(&["A", "B"]), 1 + self.below(2), 1 + self.below(8))
    }

    /// Draws from few buyers and keys, so that they recur before and after they are forgotten.
    fn wish(&mut self, goods: Goods) -> Place {
        let key = format!("k{}", self.below(30));
        let mut place = Place {
            name: goods.name(),
            region: (goods == Goods::Regions).then(|| self.pick(&["eu", "us", "asia"]).into()),
            buyer: (!self.chance(10)).then(|| format!("b{}", self.below(BUYERS))),
            key: if self.chance(10) { format!("\"{key}\"") } else { key },
            quantity: 1 + self.below(2),
            ..Place::default()
        };
        let mut options = PlaceOptions::default();
        match (goods, self.below(3)) {
            (Goods::Hall, 0) => {
                (place.quantity, options.choice) =
                    (1, Some(UnitChoice::Named(UnitIds(self.seat()))));
            }
            (Goods::Hall, 1) => {
                let filter = UnitFilter { adjacent: true, ..UnitFilter::default() };
                options.choice = Some(UnitChoice::Best(Box::new(filter)));
            }
            (Goods::Local, at) => place.region = Some(local_regions::REGIONS[at as usize].into()),
            (Goods::List, _) => options.wait_ms = Some(1_000 + self.below(8_000)),
            _ => {}
        }
        Place { options, ..place }
    }

    /// Places a hold, a run of holds, or a void. Some go to a shard that does not own them.
    fn place(&mut self, goods: Goods, item: &ItemView) {
        let mut place = self.wish(goods);
        place.options.paid = item.mode == Mode::Paused
            && self.ledger(item.home_shard()).follows(Rule::TenantHasOrderBook);
        let owner = item.owner(place.region.as_deref(), place.buyer.as_deref(), &place.key);
        let shard = owner.filter(|_| !self.chance(12)).map_or(self.any_shard(), |it| it.shard);
        let commands = match self.below(8) {
            0 => vec![Command::Void(Void { scope: place.borrowed().key_scope().owned() })],
            1 => {
                let of = |buyer| Place { buyer: Some(format!("b{buyer}")), ..place.clone() };
                (0..BUYERS).map(|buyer| Command::Place(of(buyer))).collect()
            }
            _ => vec![Command::Place(place)],
        };
        let answers = self.send_all(shard, commands.clone());
        for (command, answer) in commands.into_iter().zip(&answers) {
            if let Answer::Refused(Refusal::Referred(referral)) = answer {
                self.at_home(goods, command.referred(&[*referral]).expect("a first referral"));
            }
        }
        if let Some(Answer::Hold { hold, .. }) = answers.first().filter(|_| self.chance(4)) {
            self.operate_on(shard, hold, 7);
        }
    }

    fn change_hold(&mut self) {
        let recent = if self.chance(4) { self.holds.len() } else { self.holds.len().min(8) };
        if recent == 0 {
            return;
        }
        let at = self.holds.len() - 1 - self.below(recent as u64) as usize;
        let (shard, view) = self.holds[at].clone();
        let roll = self.below(8);
        self.operate_on(shard, &view, roll);
    }

    /// Replaces a recent hold, or passes on a unit of its sale.
    fn replace_hold(&mut self) {
        let back = self.below(6) as usize;
        let Some((shard, old)) = self.holds.iter().rev().nth(back).cloned() else { return };
        let Some(goods) = Goods::ALL.into_iter().find(|it| it.name() == old.name) else { return };
        let mut place = Place { region: Some(old.region), ..self.wish(goods) };
        place.options.wait_ms = None;
        if !self.chance(4) {
            place.buyer = old.buyer;
        }
        let own = old.facts.and_then(|facts| facts.units).and_then(|mut units| units.pop());
        let units = own.map(UnitIds);
        if let Some(own) = units.clone().filter(|_| self.chance(2)) {
            (place.quantity, place.options.choice) = (1, Some(UnitChoice::Named(own)));
        }
        let now = self.ledger(shard).hold_view(&old.id, &old.name.tenant);
        if now.is_some_and(|hold| hold.state == HoldState::Sold) {
            let returned =
                ReturnedUnits { hold: old.id, quantity: 1, units, ..ReturnedUnits::default() };
            place.options.returns = Some(Box::new(returned));
            place.options.confirm = self.chance(2);
        } else {
            place.options.replaces = Some(old.id);
        }
        self.send(shard, Command::Place(place));
    }

    /// Extends, releases, returns or, from 5 on, confirms a hold.
    pub(super) fn operate_on(&mut self, shard: ShardId, view: &HoldView, roll: u64) {
        let (hold, tenant) = (view.id, view.name.tenant.clone());
        let (key, quantity) = (operation_key(view, self.below(3)), self.chance(4).then_some(1));
        let reacquire = self.chance(2);
        let command = match roll {
            0 => Command::Extend(Extend { hold, tenant, key, ttl_ms: None }),
            1 | 2 => Command::Release(Release { hold, tenant, key, reason: None }),
            3 | 4 => Command::Return(Return { hold, tenant, key, quantity, ..Return::default() }),
            _ => Command::Confirm(Confirm {
                hold,
                tenant,
                key,
                quantity,
                reacquire,
                reference: None,
                units: None,
            }),
        };
        self.send(shard, command);
    }

    /// Places a cart. Some attempts stop halfway.
    fn order_cart(&mut self, goods: Goods) {
        let other = self.pick(&Goods::ALL);
        if !self.mixes_tenants && other.name().tenant != goods.name().tenant {
            return;
        }
        let (mut cart, mut line) = (self.wish(goods), self.wish(other));
        line.buyer.clone_from(&cart.buyer);
        (cart.options.wait_ms, line.options.wait_ms) = (None, None);
        let site = |part| self.shards.iter().find_map(|it| it.running.site_of(part));
        let Some(((own, _), (site, life_ms))) = site(&cart).zip(site(&line)) else { return };
        let order = CartOrder { cart, lines: vec![line] };
        let (sites, doubtful, open_by) = (vec![site], Vec::new(), UnixMs(0));
        let survey = CartSurvey { sites, life_ms, doubtful, refused: None, open_by };
        let mut driver = CartDriver::new(&order, survey);
        for _ in 0..self.pick(&[1, 2, 3, 3, 3]) {
            let Some((step, command)) = driver.pending().pop() else { return };
            let is_line = matches!(step, shop::cart::CartStep::Line(_));
            let answer = self.send(if is_line { site.shard } else { own.shard }, command);
            if driver.advance(step, answer).is_some() {
                return;
            }
        }
    }

    /// Sends an earlier command again: a retry, or a late message.
    fn repeat(&mut self) {
        let shard = self.any_shard();
        let back = self.below(40) as usize;
        let command = self.shards[usize::from(shard.0)].past.iter().rev().nth(back).cloned();
        self.send(shard, command.unwrap_or(Command::Advance));
    }

    /// Changes an item as its operator would.
    fn operate(&mut self, goods: Goods, item: &ItemView) {
        let (name, number, is_spread) = (goods.name(), item.number, item.buckets.len() > 1);
        let (key, reason) = (format!("a{}", self.below(12)), "count".to_owned());
        let (lower, until) = (Change::Lower(1 + self.below(3)), UnixMs(self.now + 9_000));
        let command = match (self.below(10), goods) {
            _ if item.mode == Mode::Paused && !item.deleting => {
                Command::SetMode(SetMode { name, mode: Mode::Open })
            }
            (0, _) if item.mode == Mode::Open => {
                let mode = self.pick(&[Mode::Paused, Mode::Paused, Mode::Closed]);
                Command::SetMode(SetMode { name, mode })
            }
            (roll, _) if roll <= 1 || item.mode == Mode::Closed => match is_spread {
                true => Command::DeleteBegin(Delete { name, item: number }),
                false => Command::Retire(Retire { name }),
            },
            (_, Goods::Hall) => return self.set_section(),
            (2..8, Goods::Local) => return self.operate_local_regions(item),
            (2..6, Goods::Drawn) => Command::from(DrawValue { name, value: "5f0c".into() }),
            (2..6, Goods::Regions) => {
                let mut regions = item.regions.clone();
                let plan = RegionPlan { quota: self.pick(&[0, 5]), floor: 0, buckets: 1 };
                regions.insert("asia".into(), plan);
                regions.values_mut().for_each(|plan| plan.quota = plan.quota.min(38));
                let shards = BTreeMap::from([("asia".to_owned(), vec![self.any_shard()])]);
                let if_revision = item.revision;
                Command::SetLayout(SetLayout { name, item: number, if_revision, regions, shards })
            }
            (2..8, _) if is_spread => {
                let begin = LowerBegin { name, item: number, key, change: lower, reason, until };
                Command::LowerBegin(begin)
            }
            _ => {
                let set = Change::Set { total: item.total + 1, if_revision: item.revision };
                let change = self.pick(&[Change::Raise(2), lower, set]);
                Command::Adjust(Adjust {
                    name,
                    key,
                    change,
                    reason,
                    only_free: false,
                    protect: None,
                })
            }
        };
        self.at_home(goods, command);
    }

    /// Adds a section, or changes its blocks, its ranks and its rows on request.
    fn set_section(&mut self) {
        let (name, resale) = (self.pick(&["A", "B"]).into(), self.chance(2));
        let blocked = vec![(1 << self.below(16)) | (1 << self.below(16))];
        let mut record = SectionRecord { name, resale, blocked, ..SectionRecord::default() };
        for row in ["1", "2"] {
            let places = RowPlaces::Numbers { first: 1, last: 8, step: 1 };
            let rank = Some(self.below(3) as u16);
            RowPlan { name: Some(row), places, rank, ..RowPlan::default() }
                .append_to(&mut record.rows);
        }
        let name = Goods::Hall.name();
        let hall = self.ledger(self.home(&name)).hall_view(name.borrowed()).expect("the hall");
        let if_revision =
            hall.records().find(|it| it.name == record.name).map(|it| vec![it.revision]);
        let marks = self.is_sixth.then(|| record.blocked[0].ilog2() % 4);
        record.on_request.rows.extend(matches!(marks, Some(0 | 1)).then_some(1));
        let clears_on_request = marks == Some(2);
        let set = SetSection { name, record, keeps_blocked: false, if_revision, clears_on_request };
        self.at_home(Goods::Hall, Command::from(set));
    }

    /// Changes the cluster's own records on shard 0.
    fn administer(&mut self) {
        let (id, at) = (format!("{:010}", self.below(4)), UnixMs(self.now));
        let ledger = &self.shards[0].running;
        let (roster, to) = (ledger.roster().clone(), ledger.schema().next());
        let generation = ledger.webhooks().map(|hook| hook.generation).next().unwrap_or(0);
        let command = match self.below(9) {
            0 => Command::from(SetAccess::CreateToken(TokenRecord {
                id,
                hash: [7; 32],
                name: "till".into(),
                tenant: Some("t".into()),
                scopes: Scopes::SELL,
                created_at: at,
                created_by: "operator".into(),
                expires_at: None,
                state: TokenState::Active,
            })),
            1 => Command::from(SetAccess::TokenState { id, state: TokenState::Revoked }),
            2 => {
                let holds = self.below(9).try_into().ok();
                let limits = TenantLimits { holds, ..TenantLimits::default() };
                Command::from(SetAccess::Tenant(TenantRecord { name: id, limits }))
            }
            3 => {
                let (node, serial, actor) = (NodeId(1), self.now, id);
                let (tenant, call, detail) = (None, "PUT /".into(), String::new());
                let action =
                    ActionRecord { at, node, serial, actor, tenant, call, status: 200, detail };
                Command::from(RecordActions(vec![action]))
            }
            4 => Command::from(new_webhook(self.now)),
            5 => {
                let progress = WebhookProgress::at(cursor(&[self.now, self.now]));
                Command::from(WebhookReached { generation, progress })
            }
            6 => {
                let first = self.ledger(ShardId(0)).webhooks().next().map(|hook| hook.id);
                Command::from(RemoveWebhook(first.unwrap_or(WebhookId(0))))
            }
            roll => {
                let if_revision = roster.revision;
                let mut roster = Roster { next_node: roster.next_node.max(1) + 1, ..roster };
                roster.nodes.insert(NodeId(roster.next_node - 1), RosterNode::default());
                let members = SetRoster { if_revision, before: None, roster };
                if roll == 7 && to <= SchemaVersion::NEWEST {
                    Command::SetSchema(Box::new(SetSchema { to, members }))
                } else {
                    Command::SetRoster(Box::new(members))
                }
            }
        };
        self.send(ShardId(0), command);
    }

    fn break_invariant(&mut self) {
        let home = self.home(&Goods::Plain.name());
        let Twins { running, loaded, .. } = &mut self.shards[usize::from(home.0)];
        running.corrupt_for_test(&Goods::Plain.name(), 1);
        loaded.corrupt_for_test(&Goods::Plain.name(), 1);
        self.at_home(Goods::Plain, Command::Advance);
    }

    /// Records a recovery on every shard, which changes the ids of later holds.
    fn recover(&mut self) {
        for Twins { running, loaded, .. } in &mut self.shards {
            for ledger in [running, loaded] {
                ledger.set_lost_ids_aside(UnixMs(self.now));
                ledger.take_events(&mut Vec::new());
            }
        }
        self.now += 1;
    }
}
