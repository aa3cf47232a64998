//! One ledger that sells the item, with regions or without: its commands and its reads.

use super::calls::{Back, Call, Wish};
use super::run::Beginning;
use super::*;
use crate::shop::cart::WholeLine;
use crate::shop::shelf::cover::ShelfCover;
use crate::tests::orders::filing::FilingShop;

/// The records of one of the model's purchases.
struct PurchaseRecords {
    head: HoldView,
    /// The requested lines. A single hold is its own line.
    lines: Vec<HoldId>,
}

pub(super) struct CameraShop {
    pub(super) shop: FilingShop,
    /// False for the plain twin, whose commands name no region.
    has_regions: bool,
    purchases: Vec<PurchaseRecords>,
}

fn by_name(plans: &[RegionPlan]) -> BTreeMap<String, RegionPlan> {
    REGIONS.into_iter().map(String::from).zip(plans.iter().copied()).collect()
}

fn at_home(plans: &[RegionPlan]) -> BTreeMap<String, Vec<ShardId>> {
    by_name(plans).into_keys().map(|region| (region, vec![ShardId(0)])).collect()
}

/// Adds the facts for which the gate would ask a node, after a collapse.
fn with_facts(ledger: &Ledger, mut command: Command) -> Command {
    let referral = |(_, scope): &(ShardId, KeyScope)| {
        ledger.referral_of(scope.borrowed()).expect("a dormant bucket")
    };
    loop {
        let Precheck::Answer(Answer::Refused(why)) = ledger.precheck(&command) else {
            return command;
        };
        let referrals = match (why, &mut command) {
            (Refusal::Referred(referral), _) => vec![referral],
            (Refusal::Unreferred { scopes }, _) => scopes.iter().map(referral).collect(),
            (Refusal::ShipmentsUnread { .. }, Command::Count(count)) => {
                (count.shipped_elsewhere, count.promised_elsewhere) = (Some(0), Some(0));
                return command;
            }
            _ => return command,
        };
        command = command.referred(&referrals).expect("a new fact");
    }
}

impl CameraShop {
    pub(super) fn new(beginning: &Beginning, has_regions: bool) -> CameraShop {
        let mut plain = OrderShop::of_version(beginning.version, 0, &unlimited());
        let total = Some(beginning.plans.iter().map(|plan| plan.quota).sum());
        plain.ledger.context.settings.sweep_max = if beginning.sweeps { 99 } else { 0 };
        let mut shop = FilingShop::of(plain);
        shop.restarts = false;
        shop.enter(kit::set_history(36_600 * DAY));
        let mut define =
            Define { name: named(ITEM), total, definition: unlimited(), ..Define::default() };
        let bundle = Define {
            name: named(KIT),
            total: Some(9_999),
            definition: bundle_of(&[(ITEM, 1)]),
            ..Define::default()
        };
        let camera = if has_regions {
            define.regions = by_name(&beginning.plans);
            define.definition.settings.local_regions = Some(true);
            Command::DefineSpread(DefineSpread { define, shards: at_home(&beginning.plans) })
        } else {
            Command::Define(define)
        };
        for answer in shop.enter_all(vec![camera, Command::Define(bundle)]) {
            assert!(matches!(answer, Answer::Item { .. }), "{answer:?}");
        }
        CameraShop { shop, has_regions, purchases: Vec::new() }
    }

    /// Applies the calls in one entry.
    pub(super) fn enter(&mut self, calls: &[Call]) -> Vec<Answer> {
        let commands = Vec::from_iter(calls.iter().map(|call| self.command(call)));
        commands.iter().for_each(|command| self.shop.recall_for(command));
        let commands = commands.into_iter().map(|it| with_facts(&self.shop.ledger, it)).collect();
        let answers = self.shop.enter_all(commands);
        for (call, answer) in calls.iter().zip(&answers) {
            if let Answer::Hold { hold, .. } = answer {
                self.remember(call, hold);
            }
        }
        answers
    }

    fn remember(&mut self, call: &Call, head: &HoldView) {
        let requested = self.shop.lines(head).into_iter().filter(|line| !line.is_part());
        let lines =
            if head.is_order() { requested.map(|it| it.id).collect() } else { vec![head.id] };
        let records = PurchaseRecords { head: head.clone(), lines };
        if let Call::Change(at, ..) = call {
            self.purchases[*at] = records;
        } else if !call.wishes().is_empty() {
            self.purchases.push(records);
        }
    }

    fn command(&self, call: &Call) -> Command {
        let head = |at: &usize| &self.purchases[*at].head;
        let replacing = |at| PlaceOptions { replaces: Some(head(at).id), ..Default::default() };
        match call {
            Call::Hold(wish) => Command::Place(self.single(*wish)),
            Call::Replace(at, wish) => {
                Command::Place(Place { options: replacing(at), ..self.single(*wish) })
            }
            Call::Order(wishes) => self.order(wishes, PlaceOptions::default()),
            Call::Edit(at, wishes) => self.order(wishes, replacing(at)),
            Call::Exchange(back, wishes) => {
                let returns = Some(self.returned(*back).into());
                self.order(wishes, PlaceOptions { returns, confirm: true, ..Default::default() })
            }
            Call::Change(at, back, wishes) => self.change(head(at), *back, wishes),
            Call::Confirm(at) => pay(head(at)),
            Call::Release(at) => cancel(head(at)),
            Call::Ship(at) => self.shop.parcel(head(at)),
            Call::Return(back) => Command::Return(Return {
                hold: self.returned(*back).hold,
                tenant: "t".into(),
                key: self.shop.key(),
                quantity: Some(back.units),
                options: back.options,
                ..Return::default()
            }),
            _ => self.of_operator(call),
        }
    }

    fn line(&self, buyer: &str, Wish { region, units, is_kit }: Wish) -> Place {
        let region = (self.has_regions && !is_kit).then(|| REGIONS[region].to_owned());
        Place { region, quantity: units, ..line(buyer, if is_kit { KIT } else { ITEM }) }
    }

    /// Only the buyers of single holds differ, so that equal wishes in one entry make a run.
    fn single(&self, wish: Wish) -> Place {
        self.line(&self.shop.key(), wish)
    }

    fn order(&self, wishes: &[Wish], options: PlaceOptions) -> Command {
        let mut order = self.shop.order("ann", "");
        order.cart.options = options;
        order.lines = wishes.iter().map(|wish| self.line("ann", *wish)).collect();
        order.expand(|_, it| {
            self.shop.ledger.includes_of(it.name.borrowed()).unwrap_or_default().to_vec()
        });
        order.whole()
    }

    fn returned(&self, back: Back) -> ReturnedUnits {
        let hold = self.purchases[back.purchase].lines[back.line];
        let ReturnOptions { write_off, after_shipment, .. } = back.options;
        ReturnedUnits {
            hold,
            quantity: back.units,
            units: None,
            write_off,
            after_shipment,
            ..ReturnedUnits::default()
        }
    }

    fn change(&self, order: &HoldView, back: Option<Back>, wishes: &[Wish]) -> Command {
        let changed = |back| {
            let ReturnedUnits { hold, quantity, units, write_off, after_shipment, .. } =
                self.returned(back);
            let line = LineSelector::Hold(hold);
            ChangedUnits { line, quantity, units, write_off, after_shipment }
        };
        let returns = back.map(changed).into_iter().collect();
        let lines = wishes.iter().map(|wish| WholeLine::of(&self.line("", *wish))).collect();
        ChangeOrder { returns, lines, ..self.shop.change(order, "", "") }.into()
    }

    fn of_operator(&self, call: &Call) -> Command {
        let ItemView { name, number: item, revision: if_revision, .. } = self.item();
        let ordinal = |region: Option<usize>| {
            region.filter(|_| self.has_regions).map(|region| RegionOrdinal(region as u16))
        };
        let raise = |units, region| match ordinal(region) {
            Some(region) => Change::RaiseIn { units, region },
            None => Change::Raise(units),
        };
        let adjust = |change, protect| {
            let name = named(ITEM);
            let key = self.shop.key();
            let reason = "van".into();
            Command::Adjust(Adjust { name, key, change, reason, only_free: false, protect })
        };
        match *call {
            Call::Deliver { units, region } => adjust(raise(units, region), None),
            Call::Protect { units, region } => {
                adjust(raise(units, Some(region)), self.has_regions.then(Protection::default))
            }
            Call::Remove { units, region } => match ordinal(region) {
                Some(region) => adjust(Change::LowerIn { units, region }, None),
                None => adjust(Change::Lower(units), None),
            },
            Call::Count(report) => {
                let Command::Count(count) = self.shop.count("t", ITEM, 0) else { unreachable!() };
                Command::Count(Count { report, ..count })
            }
            Call::Layout(ref plans) if self.has_regions => {
                let regions = by_name(plans);
                let shards = at_home(plans);
                Command::SetLayout(SetLayout { name, item, if_revision, regions, shards })
            }
            Call::Collapse if self.has_regions => Command::Collapse(Collapse { name }),
            _ => Command::Advance,
        }
    }

    pub(super) fn item(&self) -> ItemView {
        let found = self.shop.ledger.run_query(&Query::Item(named(ITEM)));
        if let Found::Item(item) = found { *item } else { panic!("{found:?}") }
    }

    pub(super) fn levels(&self) -> Vec<Level> {
        let ItemView { home, number: item, .. } = self.item();
        let found = self.shop.ledger.run_query(&Query::Levels(ItemRef { home, item }));
        if let Found::Levels(levels) = found { levels.buckets } else { panic!("{found:?}") }
    }

    /// Returns a placement that `ledger` can decide.
    pub(super) fn placement(&self, ledger: &Ledger, region: usize, units: u64) -> Command {
        with_facts(ledger, Command::Place(self.single(Wish { region, units, is_kit: false })))
    }

    /// Returns the paid units that the shelf lacks, by the time of their purchase. The sequence of
    /// the purchases of one entry, and of an order's lines, is not promised.
    pub(super) fn uncovered(&self) -> BTreeMap<UnixMs, u64> {
        let mut cover = ShelfCover::default();
        let mut uncovered = BTreeMap::new();
        for PurchaseRecords { head, .. } in &self.purchases {
            let own = self.shop.ledger.hold_view(&head.id, "t").map(|view| *view);
            let sales = self.shop.lines(head).into_iter().chain(own);
            for sale in sales.filter(|sale| sale.name.item == ITEM) {
                *uncovered.entry(head.placed_at).or_default() +=
                    cover.short(&self.shop.ledger, &sale);
            }
        }
        uncovered.retain(|_, units| *units > 0);
        uncovered
    }
}
