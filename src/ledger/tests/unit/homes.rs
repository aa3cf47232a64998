//! The rule `tenant`, and the states that a regroup could get wrong.

use super::*;
use crate::Rule;
use crate::shop::cart::{CartDriver, CartOrder, CartSurvey, is_lost_line};
use crate::shop::draw::DrawRules;
use crate::shop::link::{LinkCounter, StockId};
use crate::shop::paid::Shards;

const SHARDS: u16 = 4;

/// The ledgers of all shards. Each restarts after every entry.
struct HomeShop(Vec<Ledger>);

/// Returns a name that hashes to a shard. The home of its tenant is shard 0.
fn hashed_to(shard: u16) -> ItemName {
    let mut names = (0..).map(|n| ItemName { tenant: "default".into(), item: format!("i{n}") });
    names.find(|it| home_shard(it.borrowed(), SHARDS).0 == shard).expect("some name")
}

fn creation(name: &ItemName) -> Define {
    Define { name: name.clone(), total: Some(9), ..Define::default() }
}

fn one_of(name: &ItemName) -> Place {
    kit::place(name.clone(), Some("ann"), "k", 1)
}

impl HomeShop {
    fn new(shards: u16, rule: HomeRule) -> HomeShop {
        let empty =
            |shard| Ledger::founded(ShardId(shard), Settings { shards, ..settings() }, rule);
        let mut shop = HomeShop((0..shards).map(empty).collect());
        (0..shards).for_each(|shard| _ = shop.send(ShardId(shard), Command::Advance));
        shop
    }

    fn send(&mut self, shard: ShardId, command: Command) -> Answer {
        let ledger = &mut self.0[usize::from(shard.0)];
        let answer = kit::apply_in(SchemaVersion::NEWEST, ledger, 1_000, vec![command]).remove(0);
        *ledger = reloaded(ledger);
        answer
    }

    fn home(&self, name: &ItemName) -> &Ledger {
        &self.0[usize::from(Homes::among(&self.0).of(name.borrowed()).0)]
    }

    #[track_caller]
    fn grant(&mut self, name: &ItemName, command: Command) -> Answer {
        let answer = self.send(self.home(name).context.shard, command);
        assert!(!matches!(answer, Answer::Refused(_)), "{answer:?}");
        answer
    }

    fn hold(&mut self, name: &ItemName, command: Command) -> Box<HoldView> {
        let Answer::Hold { hold, .. } = self.grant(name, command) else { panic!("no hold") };
        hold
    }

    /// Creates an item with a second bucket on shard 2.
    fn spread(&mut self, name: &ItemName) -> ItemRef {
        let plan = RegionPlan { quota: 9, floor: 0, buckets: 2 };
        let define = Define { regions: [("default".into(), plan)].into(), ..creation(name) };
        let shards = [("default".into(), vec![self.home(name).context.shard, ShardId(2)])].into();
        let created = self.grant(name, Command::DefineSpread(DefineSpread { define, shards }));
        let Answer::Item { item, .. } = created else { panic!("{created:?}") };
        let item = item.item_ref();
        self.update_copy(name, item);
        item
    }

    fn update_copy(&mut self, name: &ItemName, item: ItemRef) {
        let shard = ShardId(2);
        let configure = Box::new(self.home(name).desired_copy(item, shard).expect("a copy"));
        let answer = self.send(shard, Command::Configure(configure));
        let Answer::Copy(state @ CopyState::Applied { .. }) = answer else { panic!("{answer:?}") };
        self.grant(name, Command::CopyAnswered(CopyAnswered { item, shard, state }));
    }

    /// Deletes such an item, and leaves its copy.
    fn delete(&mut self, name: &ItemName, item: ItemRef) {
        let delete = Delete { name: name.clone(), item: item.item };
        self.grant(name, Command::DeleteBegin(delete.clone()));
        self.update_copy(name, item);
        self.grant(name, Command::DeleteCommit(delete));
    }

    fn limit_items(&mut self, shard: ShardId, most: u64) {
        let change = LimitChange { items_max: Some(most), ..LimitChange::default() };
        self.send(shard, Command::SetLimits(SetLimits { shard, change }));
    }

    fn regrouped(self) -> HomeShop {
        HomeShop(regroup(self.0, SHARDS, &|_, _| ()).expect("no item changes"))
    }
}

#[test]
fn tenants_are_spread_over_the_shards_and_each_stays_with_its_book() {
    let (homes, mut counts) = (Homes { shards: SHARDS, rule: HomeRule::Tenant }, [0; 4]);
    for tenant in &Vec::from_iter((0..100).map(|number| format!("shop-{number}"))) {
        let home = home_shard(OrderBook::of(tenant), SHARDS);
        assert!(["a", "b", "c"].iter().all(|item| homes.of(NameRef { tenant, item }) == home));
        counts[usize::from(home.0)] += 1;
    }
    assert!(counts.iter().all(|tenants| *tenants >= 15), "{counts:?}");
    assert_eq!(homes.of(hashed_to(3).borrowed()), ShardId(0));
}

#[test]
fn home_of_a_tenant_has_room_for_the_items_of_all_shards() {
    let mut shop = HomeShop::new(SHARDS, HomeRule::Tenant);
    shop.limit_items(ShardId(0), 2);
    let names = (0..9).map(|number| ItemName { item: number.to_string(), ..hashed_to(0) });
    let answers = names.map(|name| shop.send(ShardId(0), Command::Define(creation(&name))));
    assert_eq!(answers.filter(|it| matches!(it, Answer::Item { .. })).count(), 8);
}

#[test]
fn moved_items_with_equal_numbers_keep_their_own_links_and_draws() {
    let (mut shop, names) = (HomeShop::new(SHARDS, HomeRule::Item), [0, 1, 2, 3].map(hashed_to));
    let links = |shop: &HomeShop, name: &ItemName| {
        let found = shop.home(name).run_query(&Query::Links(name.clone()));
        if let Found::Links(links) = found { links } else { panic!("{found:?}") }
    };
    for (units, name) in (1..).zip(&names) {
        let mut define = creation(name);
        if units > 2 {
            define.definition.settings.draw = Some(DrawRules { source: "dice".into() });
            (define.definition.opens_at, define.definition.limit_per_buyer) =
                (Some(UnixMs(9_000)), Some(1));
        }
        shop.grant(name, Command::Define(define));
        let (stock_id, counter) = (links(&shop, name).stock_id, LinkCounter::Sent(units));
        let set = SetLink { name: name.clone(), stock_id, peer: StockId(7), counter };
        let value = DrawValue { name: name.clone(), value: format!("5f0{units}") };
        shop.grant(name, if units > 2 { value.into() } else { Command::SetLink(set) });
    }
    let facts = |shop: &HomeShop| {
        let number = |name: &ItemName| shop.home(name).draw_named(name.borrowed())?.number("ann");
        names.each_ref().map(|name| (links(shop, name), number(name)))
    };
    let (before, mut shop) = (facts(&shop), shop.regrouped());
    shop.send(ShardId(0), Command::Advance);
    assert_eq!(facts(&shop), before);
    assert_eq!((shop.0[0].linked_items().len(), shop.0[0].draws_after(None).count()), (2, 2));
}

#[test]
fn item_that_is_created_again_after_a_move_supersedes_the_copy_of_the_old_one() {
    let (mut shop, name) = (HomeShop::new(SHARDS, HomeRule::Item), hashed_to(3));
    shop.0[3].next_item = 900;
    let (old, mut shop) = (shop.spread(&name), shop.regrouped());
    shop.delete(&name, old);
    let new = shop.spread(&name);
    let on_copy = |shop: &HomeShop| shop.0[2].named(name.borrowed()).map(|(key, _)| key);
    assert_eq!(on_copy(&shop), Some(crate::ItemRef { home: ShardId(0), item: ItemNumber(901) }));
    shop.delete(&name, new);
    shop.send(ShardId(2), Command::EraseCopy(EraseCopy { item: new }));
    assert_eq!(on_copy(&shop), None);
}

#[test]
fn no_revision_or_limit_falls_in_a_regroup() {
    let (mut shop, [kept, gone]) = (HomeShop::new(SHARDS, HomeRule::Item), [1, 2].map(hashed_to));
    shop.0[1].context.index = LogIndex(9_000);
    _ = [&kept, &gone].map(|name| shop.grant(name, Command::Define(creation(name))));
    shop.grant(&gone, Command::Retire(Retire { name: gone.clone() }));
    shop.limit_items(ShardId(3), 1_000_000);
    let (held, mut shop) = (shop.hold(&kept, Command::Place(one_of(&kept))), shop.regrouped());
    assert!(shop.hold(&kept, Command::Confirm(held.paid_confirm())).revision > held.revision);
    assert_eq!((shop.0[0].first_revision(&gone), shop.0[0].items_max()), (2, 1_000_000));
}

#[test]
fn added_shard_knows_the_ids_from_after_an_earlier_restore() {
    let mut names = (0..).map(|number| ItemName { tenant: format!("t{number}"), ..name() });
    let name = names.find(|it| home_shard(OrderBook::of(&it.tenant), SHARDS).0 > 0).expect("some");
    let mut shop = HomeShop::new(1, HomeRule::Item);
    shop.0[0].set_lost_ids_aside(UnixMs(1_000));
    shop.grant(&name, Command::Define(creation(&name)));
    let (held, shop) = (shop.hold(&name, Command::Place(one_of(&name))), shop.regrouped());
    assert!(shop.home(&name).hold_view(&held.id, &name.tenant).is_some());
    assert!(
        shop.0
            .iter()
            .all(|it| it.follows(Rule::SalesAreRetainedAlone)
                && it.follows(Rule::EntryCarriesBudget))
    );
}

#[test]
fn cart_that_is_held_through_a_regroup_sells_its_line() {
    let (mut shop, [own, line]) = (HomeShop::new(SHARDS, HomeRule::Item), [1, 2].map(hashed_to));
    _ = [&own, &line].map(|name| shop.grant(name, Command::Define(creation(name))));
    let order = CartOrder { cart: one_of(&own), lines: vec![one_of(&line)] };
    let (site, life_ms) = shop.home(&line).site_of(&order.lines[0]).expect("an item");
    let (sites, doubtful, open_by) = (vec![site], Vec::new(), UnixMs(0));
    let mut driver =
        CartDriver::new(&order, CartSurvey { sites, life_ms, doubtful, refused: None, open_by });
    let [.., held] = [&own, &line, &own].map(|name| {
        let (step, command) = driver.pending().remove(0);
        let hold = shop.hold(name, command);
        driver.advance(step, Answer::Hold { hold: hold.clone(), replayed: false });
        hold
    });
    let mut shop = shop.regrouped();
    let sold = shop.hold(&own, Command::Confirm(held.paid_confirm()));
    assert_eq!((shop.0[0].figures().units_held, shop.0[0].figures().units_sold), (0, 2));
    // The shard that has numbered the line's item must not pass that item off as deleted.
    assert!(is_lost_line(Shards::Offline(&shop.0), &sold, &sold.lines()[0]));
}
