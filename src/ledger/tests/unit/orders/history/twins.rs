//! One ledger never forgets a sale. The other files, recalls and restarts at random.
//!
//! Days pass, orders expire or stay unshipped, and old calls are repeated. Both ledgers answer
//! alike; only the sequences of their ids differ.

use std::collections::BTreeSet;
use std::fmt::Debug;

use super::*;
use crate::tests::cart_shop::DAMAGED_PARCEL;

/// The histories of one run, unless `LAWS_CASES` is set.
const SEEDS: u64 = 3;
const STEPS: usize = 240;
const FOR_EVER_DAYS: u64 = 36_600;
/// Of `a`. Most buyers reach it.
const LIMIT: u64 = 12;
const TENANTS: [&str; 2] = ["t", "u"];
const BUYERS: [&str; 3] = ["ann", "bob", "cy"];
const REFERENCES: [&str; 2] = ["o1", "o2"];
const ITEMS: [&str; 5] = ["a", "b", "c", "card", "pass"];

/// A value of the ledger that never forgets, and its counterpart.
type Both<T> = [T; 2];

/// Prints a value without the sequences and tags of its ids.
fn outline(value: &impl Debug) -> String {
    let no_facts = format!("{:?}", Some(HoldFacts::default()));
    let text = format!("{value:?}").replace(&no_facts, "None");
    ["sequence: ", "tag: ", "hld_"].into_iter().fold(text, |text, field| {
        let mut parts = text.split(field);
        let first = parts.next().into_iter();
        first.chain(parts.map(|rest| rest.trim_start_matches(char::is_alphanumeric))).collect()
    })
}

fn for_tenant(mut command: Command, wanted: &str) -> Command {
    let tenant = match &mut command {
        Command::Place(Place { name, .. })
        | Command::Define(Define { name, .. })
        | Command::Count(Count { name, .. })
        | Command::Retire(Retire { name })
        | Command::FinalVoid(Void { scope: KeyScope { name, .. } }) => &mut name.tenant,
        Command::Confirm(Confirm { tenant, .. })
        | Command::Release(Release { tenant, .. })
        | Command::FinalRelease(Release { tenant, .. })
        | Command::Return(Return { tenant, .. })
        | Command::Ship(Ship { tenant, .. })
        | Command::AdjustMany(AdjustMany { tenant, .. }) => tenant,
        Command::ChangeOrder(change) => &mut change.tenant,
        _ => return command,
    };
    *tenant = wanted.into();
    command
}

fn scope_of(command: &Command) -> Option<KeyScope> {
    if let Scope::Placing(scope) = command.scope() { Some(scope.owned()) } else { None }
}

struct FilingTwins {
    shops: Both<FilingShop>,
    random: Random,
    day: u64,
    /// The tenant of the present step.
    tenant: &'static str,
    holds: Vec<Both<HoldView>>,
    /// The calls with a key so far, each with its tenant.
    past: Vec<(&'static str, Both<Command>)>,
}

impl FilingTwins {
    fn new(seed: u64) -> FilingTwins {
        // Both begin with 90 days. From that age on, a deleted item's line is in `stayed_sold`.
        let mut keeper = OrderShop::with_usual_retention(999);
        let sold_retention_ms = Some(FOR_EVER_DAYS * DAY);
        keeper.ledger.change_limits(LimitChange { sold_retention_ms, ..LimitChange::default() });
        let mut shops = [FilingShop::of(keeper), FilingShop::with_history(999, FOR_EVER_DAYS)];
        shops[0].restarts = false;
        let (random, holds) = (Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15)), Vec::new());
        let mut twins = FilingTwins { shops, random, day: 0, tenant: "t", holds, past: Vec::new() };
        twins.send(|_, _| Command::SetOrderBook(SetOrderBook::open("u")));
        for tenant in TENANTS {
            twins.tenant = tenant;
            for item in ITEMS {
                let rules = match item {
                    "card" => gift_card(),
                    "pass" => bundle_of(&[("a", 2), ("b", 1)]),
                    "a" => Definition { limit_per_buyer: Some(LIMIT), ..unlimited() },
                    _ => unlimited(),
                };
                twins.send(|_, _| definition_of(item, Some(999), rules.clone()));
            }
            twins.send(|shop, _| shop.count(tenant, "c", 900));
            // The tenant's first parcel.
            let first = twins.send(|shop, _| shop.order("ann", "b").whole()).expect("an order");
            twins.send(|_, side| pay(&first[side]));
            twins.send(|_, side| ship_order(&first[side], None));
        }
        twins
    }

    /// Sends each shop its form of a command, and returns the hold that they answer with.
    fn send(&mut self, build: impl Fn(&FilingShop, usize) -> Command) -> Option<Both<HoldView>> {
        let commands = [0, 1].map(|side| for_tenant(build(&self.shops[side], side), self.tenant));
        let [keeper, filer] = &mut self.shops;
        filer.restarts = self.random.chance(15);
        let filed = filer.send(commands[1].clone());
        keeper.last_index = filer.last_index - 1;
        let kept = keeper.send(commands[0].clone());
        assert_eq!(outline(&kept), outline(&filed), "{:?}", commands[1]);
        if commands[0].is_keyed() {
            self.past.push((self.tenant, commands));
        }
        match (kept, filed) {
            (Answer::Hold { hold: kept, .. }, Answer::Hold { hold, .. }) => Some([*kept, *hold]),
            _ => None,
        }
    }

    /// Takes a hold to its end: it is edited, released, left alone, or paid and perhaps shipped.
    fn finish(&mut self, hold: &Both<HoldView>) {
        let [kept, filed] = [0, 1].map(|side| self.shops[side].lines(&hold[side]));
        let lines = Vec::from_iter(kept.into_iter().zip(filed).map(Both::<HoldView>::from));
        for new in lines.iter().chain([hold]) {
            if self.holds.iter().all(|known| known[0].id != new[0].id) {
                self.holds.push(new.clone());
            }
        }
        let own = &hold[0];
        // Only an order keeps its key when it expires.
        if (own.is_order() || own.state != Held) && self.random.chance(10) {
            return;
        }
        if own.state == Held {
            let (choice, reference) = (self.random.below(10), *self.random.pick(&REFERENCES));
            let next =
                self.send(|shop, side| match (choice, cancel(&hold[side]), pay(&hold[side])) {
                    (0, ..) if own.is_order() => shop.edit(&hold[side], "a c*2"),
                    (1, Command::Release(release), _) => Command::FinalRelease(release),
                    (2, release, _) => release,
                    (3..6, _, Command::Confirm(confirm)) => {
                        Command::Confirm(Confirm { reference: Some(reference.into()), ..confirm })
                    }
                    (_, _, confirm) => confirm,
                });
            self.finish(&next.expect("a live hold can end"));
        } else if own.state == Sold && own.is_order() {
            self.send(|_, side| ship_order(&hold[side], Some(own.sites().count())));
        } else if own.name.item != "c" || own.facts.is_some() {
            for sale in lines.iter().chain([hold]).filter(|it| it[0].units_to_ship() > 0) {
                self.send(|_, side| ship_order(&sale[side], None));
            }
        }
    }

    fn any_lines(&mut self) -> String {
        let random = &mut self.random;
        let lines = (0..=random.below(3))
            .map(|_| format!("{}*{}", random.pick(&ITEMS), 1 + random.below(4)));
        Vec::from_iter(lines).join(" ")
    }

    fn place(&mut self) -> Option<Both<HoldView>> {
        let (buyer, lines) = (*self.random.pick(&BUYERS), self.any_lines());
        let (item, reference) = (*self.random.pick(&ITEMS[..4]), *self.random.pick(&REFERENCES));
        let (kind, is_voided) = (self.random.below(5), self.random.chance(10));
        let placements = self.shops.each_ref().map(|shop| match kind {
            0 => shop.single(buyer, &format!("{item}*3"), false),
            1 => shop.cart(buyer, &lines),
            _ => {
                let mut order = shop.order(buyer, &lines);
                order.cart.reference = Some(reference.into());
                order.whole()
            }
        });
        if let Some(scope) = scope_of(&placements[0]).filter(|_| is_voided) {
            self.send(|_, _| Command::FinalVoid(Void { scope: scope.clone() }));
        }
        self.send(|_, side| placements[side].clone())
    }

    /// Sends a new call for an earlier hold, and returns its kind.
    fn revisit(&mut self) -> (&'static str, Option<Both<HoldView>>) {
        let (old, lines) = (self.random.pick(&self.holds).clone(), self.any_lines());
        self.tenant = TENANTS[usize::from((old[0].name.tenant == "u") != self.random.chance(5))];
        let how = *self.random.pick(&[PARCEL, PARCEL, PARCEL, DAMAGED_PARCEL, RESTOCK, WHOLE]);
        let (buyer, is_final) = (*self.random.pick(&BUYERS), self.random.chance(30));
        let exchange =
            |shop: &FilingShop, side: usize| shop.exchange(old[side].id, how, buyer, &lines);
        let first = self.shops[0].lines(&old[0]).into_iter().next();
        let returned = first.map_or(String::new(), |line| format!("<{}", line.name.item));
        let change = |shop: &FilingShop, side: usize| {
            Command::from(ChangeOrder { is_final, ..shop.change(&old[side], &returned, &lines) })
        };
        let replace = |shop: &FilingShop, side: usize| {
            let Command::Place(Place { options, key, .. }) = exchange(shop, side) else {
                unreachable!()
            };
            let options = PlaceOptions { returns: options.returns, ..PlaceOptions::default() };
            Command::Place(Place { key, options, ..line(buyer, &old[0].name.item) })
        };
        match (old[0].is_order(), self.random.below(4)) {
            (true, 0..2) => ("change", self.send(change)),
            (true, _) => ("whole", self.send(|shop, side| shop.give_back(&old[side], None, how))),
            (false, 0) => ("exchange", self.send(exchange)),
            (false, 1) => ("replacement", self.send(replace)),
            (false, _) => {
                let units = (how != WHOLE).then_some(1);
                ("return", self.send(|shop, side| shop.give_back(&old[side], units, how)))
            }
        }
    }

    /// Repeats an earlier call, sometimes for the other tenant.
    fn repeat(&mut self) -> Option<Both<HoldView>> {
        let (tenant, commands) = self.random.pick(&self.past).clone();
        self.tenant = if self.random.chance(20) { self.tenant } else { tenant };
        self.send(|_, side| commands[side].clone())
    }

    /// Lets days pass. The leader may not get to filing.
    fn wait(&mut self) {
        self.day += self.random.pick(&[1, 2, 45, 95, 95]);
        self.shops.iter_mut().for_each(|shop| shop.clean_up_on(self.day));
        if self.random.chance(80) {
            self.send(|shop, _| shop.archive());
        }
    }

    /// Returns the kind of the step if it has succeeded on a filed row.
    fn step(&mut self, number: usize) -> Option<&'static str> {
        let (tenant, item) = (*self.random.pick(&TENANTS), *self.random.pick(&ITEMS[..3]));
        let (recalls, on_hand) = (self.shops[1].recalls, 1_000 + 50 * number as i64);
        self.tenant = tenant;
        if number == STEPS * 3 / 4 {
            self.send(|_, _| Command::Retire(Retire { name: named("b") }));
            self.send(|_, _| definition_of("b", Some(999), unlimited()));
        }
        let (kind, hold) = match if self.holds.is_empty() { 0 } else { self.random.below(20) } {
            0..4 => ("placement", self.place()),
            4..12 => self.revisit(),
            12..16 => ("repeat", self.repeat()),
            16 => ("delta", self.send(|it, _| Command::AdjustMany(it.adjustment(&[(item, 2)])))),
            17 => ("count", self.send(|shop, _| shop.count(tenant, item, on_hand))),
            _ => {
                self.wait();
                return None;
            }
        };
        self.finish(&hold?);
        (self.shops[1].recalls > recalls).then_some(kind)
    }

    #[track_caller]
    fn agree<T: Debug>(&self, read: impl Fn(&FilingShop, usize) -> T) {
        let [kept, filed] = [0, 1].map(|side| outline(&read(&self.shops[side], side)));
        assert_eq!(kept, filed);
    }

    fn compare_reads(&mut self) {
        let (tenant, buyer) = (self.tenant, Some(*self.random.pick(&BUYERS)));
        for (item, state) in [(None, None), (Some("b"), None), (None, Some(Returned))] {
            let search = HoldSearch { tenant, buyer, item, state, only_unshipped: false };
            self.agree(|shop, _| shop.holds_of(search));
        }
        let reference = *self.random.pick(&REFERENCES);
        self.agree(|shop, _| (shop.orders_of((tenant, reference)), listed_ids(&shop.ledger)));
        for item in ITEMS {
            self.agree(|shop, _| {
                let (name, mut stock) =
                    (NameRef { tenant, item }.owned(), shop.stock(tenant, item));
                // A filed unit counts as shipped in its item's figures, even if it never ships.
                stock.facts.take_if(|_| item == "card");
                (stock, shop.adjustments_of(&name))
            });
        }
        for _ in 0..12 {
            let hold = self.random.pick(&self.holds);
            let scope = scope_of(&self.random.pick(&self.past).1[0]).map(Query::Receipt);
            self.agree(|shop, side| {
                (shop.find(&hold[side]), scope.as_ref().map(|it| shop.ask(it)))
            });
        }
    }

    /// Asserts that each record is in one place, and each sold line in that of its cart.
    fn check_places(&self) {
        let [keeper, filer] = &self.shops;
        for [kept, filed] in &self.holds {
            let (kept, tenant) = (keeper.find(kept), &filed.name.tenant);
            let is_in_memory = |id| filer.ledger.hold(&id, tenant).is_ok();
            let rows = usize::from(filer.filed(Sought::Id(filed.id)).is_some());
            let places = rows + usize::from(is_in_memory(filed.id));
            assert_eq!(places, usize::from(kept.is_some()), "{filed:?}");
            if let Some(line) = filed.facts.as_ref().and_then(|facts| facts.line)
                && kept.is_some_and(|it| matches!(it.state, Sold | Returned))
            {
                assert_eq!(is_in_memory(filed.id), is_in_memory(line.cart), "{filed:?}");
            }
        }
    }
}

#[test]
fn ledger_that_files_and_recalls_answers_like_one_that_never_forgets() {
    let seeds = kit::cases(SEEDS);
    let mut recalling = BTreeSet::new();
    for seed in 1..=seeds {
        println!("seed {seed}");
        let mut twins = FilingTwins::new(seed);
        for number in 1..=STEPS {
            recalling.extend(twins.step(number));
            if number % 40 == 0 {
                twins.compare_reads();
                twins.check_places();
            }
        }
    }
    let kinds = ["change", "exchange", "repeat", "replacement", "return", "whole"];
    assert_eq!(recalling, BTreeSet::from(kinds));
}
