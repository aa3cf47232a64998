//! A replica that is loaded from pages and one that keeps running answer alike, across retention.
//!
//! Equal digests at the load do not show this: indexes, timers and next ids are rebuilt by a load
//! and are not part of the digest.

use std::collections::BTreeSet;

use holdfast_ledger::format::positional::{Answer, Command, Found, Place, Query, Return};
use holdfast_ledger::{Change, Extend, HoldId, KeyScope, Release, SchemaVersion, ShardId, Void};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use crate::kit;
use crate::log::{Log, SETTINGS, adjust, confirm, define, limited, name, place, retire};
use crate::positional;

const SEEDS: u64 = 6;
const ENTRIES: usize = 300;
const HOUR_MS: u64 = 3_600_000;
const ITEMS: [&str; 2] = ["x", "y"];
/// More records than one entry forgets.
const CROWD: u32 = 700;

struct Shop {
    rng: SmallRng,
    holds: Vec<HoldId>,
}

impl Shop {
    fn item(&mut self) -> &'static str {
        ITEMS[self.rng.random_range(0..ITEMS.len())]
    }

    /// Draws from few keys and buyers, so that they recur before and after they are forgotten.
    fn scope(&mut self) -> KeyScope {
        let buyer =
            self.rng.random_ratio(3, 4).then(|| format!("b{}", self.rng.random_range(0..6)));
        let key = format!("k{}", self.rng.random_range(0..6));
        let key = if self.rng.random_ratio(1, 10) { format!("\"{key}\"") } else { key };
        KeyScope { name: name(self.item()), region: None, buyer, key }
    }

    fn hold(&mut self) -> Option<HoldId> {
        let recent = if self.rng.random_ratio(2, 3) { 8 } else { usize::MAX };
        self.holds[self.holds.len().saturating_sub(recent)..].choose(&mut self.rng).copied()
    }

    fn command(&mut self) -> Command {
        let (item, scope, tenant) = (self.item(), self.scope(), "t".to_owned());
        let key = scope.key.clone();
        match (self.rng.random_range(0..100), self.hold()) {
            (0..15, Some(hold)) => Command::Confirm(confirm(hold)),
            (15..22, Some(hold)) => Command::Release(Release { hold, tenant, key, reason: None }),
            (22..29, Some(hold)) => {
                Command::Return(Return { hold, tenant, key, quantity: Some(1) })
            }
            (29..34, Some(hold)) => Command::Extend(Extend { hold, tenant, key, ttl_ms: None }),
            (34..39, _) => Command::Void(Void { scope }),
            (39..44, _) => adjust(item, &key, Change::Raise(1)),
            (44, _) => retire(item),
            (45..53, _) => {
                let mut definition = limited(self.rng.random_ratio(1, 2).then_some(5));
                definition.rules.lifetime_ms_max = self.rng.random_range(1..6) * HOUR_MS;
                define(item, 10_000, definition)
            }
            _ => {
                let quantity = self.rng.random_range(1..=2);
                Command::Place(Place { buyer: scope.buyer, ..place(item, &key, quantity) })
            }
        }
    }

    fn entry(&mut self) -> Vec<Command> {
        if self.rng.random_ratio(1, 60) {
            let item = self.item();
            let one = |n| Place { buyer: Some(format!("c{n}")), ..place(item, "k", 1) };
            return (0..CROWD).map(one).map(Command::Place).collect();
        }
        (0..self.rng.random_range(0..6)).map(|_| self.command()).collect()
    }

    fn pause_ms(&mut self) -> u64 {
        match self.rng.random_range(0..100) {
            0 => SETTINGS.sold_retention_ms,
            1..7 => self.rng.random_range(24 * HOUR_MS..32 * HOUR_MS),
            7..20 => self.rng.random_range(0..2 * HOUR_MS),
            _ => self.rng.random_range(0..1_000),
        }
    }

    fn queries(&mut self) -> Vec<Query> {
        let (name, buyer) = (name(self.item()), self.scope().buyer);
        let mut queries = vec![
            Query::Receipt(self.scope()),
            Query::Item(name.clone()),
            Query::Availability(name.clone()),
            Query::Sums(name.clone()),
            Query::Holds { name, buyer, state: None, after: None, limit: 10 },
        ];
        queries.extend(self.hold().map(|id| Query::Hold { id, tenant: "t".to_owned() }));
        queries
    }
}

/// Returns the number of holds that were placed and then forgotten.
fn compare_replicas(seed: u64, schema: u16) -> usize {
    let mut shop = Shop { rng: SmallRng::seed_from_u64(seed), holds: Vec::new() };
    let (mut running, mut loaded) = (Log::new(schema), Log::new(schema));
    let mut ids = BTreeSet::new();
    for index in 0..ENTRIES {
        let at = format!("seed {seed}, schema {schema}, entry {index}");
        running.now_ms += shop.pause_ms();
        loaded.now_ms = running.now_ms;
        let commands = shop.entry();
        for command in &commands {
            assert_eq!(
                positional::precheck(&loaded.ledger, command),
                positional::precheck(&running.ledger, command),
                "{at}"
            );
        }
        let answers = running.append(commands.clone());
        assert_eq!(loaded.append(commands), answers, "{at}");
        assert_eq!(loaded.ledger.digest(), running.ledger.digest(), "{at}");
        for answer in answers {
            if let Answer::Placed(placed) = answer {
                assert!(ids.insert(placed.id), "{at}: {:?} was given twice", placed.id);
                shop.holds.push(placed.id);
            }
        }
        if shop.rng.random_ratio(1, 4) {
            loaded.ledger = kit::reload(ShardId(0), &SETTINGS, &mut loaded.ledger);
        }
        for query in shop.queries() {
            assert_eq!(
                positional::query(&loaded.ledger, &query),
                positional::query(&running.ledger, &query),
                "{at}: {query:?}"
            );
        }
    }
    let found =
        |id| positional::query(&running.ledger, &Query::Hold { id, tenant: "t".to_owned() });
    ids.into_iter().filter(|id| found(*id) == Found::NotFound).count()
}

#[test]
fn loaded_and_running_replicas_answer_alike_across_retention() {
    let seeds = kit::share_of(SEEDS);
    for schema in 3..=SchemaVersion::NEWEST.0 {
        let forgotten: usize = (0..seeds).map(|seed| compare_replicas(seed, schema)).sum();
        assert!(forgotten as u64 >= 100 * seeds, "only {forgotten} holds were forgotten");
    }
}
