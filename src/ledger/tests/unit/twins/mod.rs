//! A ledger that is loaded from its pages answers like one that kept running.
//!
//! The digest covers only the pages, so it says nothing about the state that a load derives. Each
//! shard here has two ledgers that apply the same entries. One of them is reloaded again and again.
//!
//! | file | content |
//! |---|---|
//! | `twins/history.rs` | random buyers and operators |
//! | `twins/warehouse.rs` | shipments, counts and write-offs |
//! | `twins/bundles.rs` | the buyers of a bundle |
//! | `twins/cancellations.rs` | cancelled items, their bulk returns, and deleted tenants |
//! | `twins/local_regions.rs` | the operator of an item with local regions |
//! | `twins/growth.rs` | new limits, and a link to another cluster |
//! | `twins/leaders.rs` | the leaders' duties, done late and in any order |
//! | `twins/movements.rs` | the sums of each entry's movements |
//! | `twins/latest.rs` | the summary of each entry's events |
//! | `twins/old_sales.rs` | a history of its own, around the end of the retention of sales |
//! | `twins/regrouped.rs` | the same history through two regroups |
//! | `twins/reads.rs` | every read of a ledger; `tests/tidy/reads.rs` keeps the list complete |
//! | `twins/fields.rs` | every field of a ledger, and the states that a load must have met |

#[cfg(test)]
mod bundles;
#[cfg(test)]
mod cancellations;
#[cfg(test)]
mod fields;
#[cfg(test)]
mod growth;
#[cfg(test)]
mod history;
#[cfg(test)]
mod latest;
#[cfg(test)]
mod leaders;
#[cfg(test)]
mod local_regions;
#[cfg(test)]
mod movements;
#[cfg(test)]
mod old_sales;
#[cfg(test)]
mod reads;
#[cfg(test)]
mod regrouped;
#[cfg(test)]
mod warehouse;

use self::history::{Goods, Market};
use super::*;
use crate::format::positional::tests::{assert_both_forms_keep, assert_old_forms};

const SHARDS: u16 = 3;
/// The histories of one run, unless `LAWS_CASES` is set.
const SEEDS: u64 = 3;
const STEPS: usize = 700;

fn several_shards() -> Settings {
    Settings { shards: SHARDS, slots: 2, sweep_max: 1, ..settings() }
}

/// The checkpoint from which a ledger is loaded.
#[derive(Debug, Clone, Copy)]
enum PageSource {
    /// All pages of the running ledger.
    Whole,
    /// The running ledger's changes, on top of its last checkpoint.
    Changes,
    /// The loaded ledger's changes, on top of the pages that it came from.
    OwnChanges,
}

/// Two replicas of one shard.
struct Twins {
    running: Ledger,
    loaded: Ledger,
    running_pages: Database,
    loaded_pages: Database,
    /// Every command so far.
    past: Vec<Command>,
}

impl Twins {
    fn new(shard: ShardId) -> Twins {
        let [running, loaded] = [(); 2].map(|()| {
            let mut ledger = Ledger::new(shard, several_shards());
            ledger.record_events();
            ledger
        });
        let (running_pages, loaded_pages) = (Database::new(), Database::new());
        Twins { running, loaded, running_pages, loaded_pages, past: Vec::new() }
    }

    fn shard(&self) -> ShardId {
        self.running.context.shard
    }

    /// Asserts that a read gives the same result on both ledgers.
    #[track_caller]
    fn agree<'a, T>(&'a self, about: impl std::fmt::Debug, read: impl Fn(&'a Ledger) -> T)
    where
        T: PartialEq + std::fmt::Debug,
    {
        let (shard, index) = (self.shard(), self.running.applied());
        let (loaded, running) = (read(&self.loaded), read(&self.running));
        assert_eq!(loaded, running, "loaded and running, shard {shard}, entry {index}: {about:?}");
    }

    /// Applies an entry to both ledgers, and compares prechecks, answers, events and digests.
    fn apply(&mut self, now: u64, commands: Vec<Command>) -> Vec<Answer> {
        for command in &commands {
            self.agree(command, |it| it.precheck(command));
        }
        let index = kit::next_index(&self.running);
        let mut entry = kit::RuledBatch::new(SchemaVersion::NEWEST, now, commands);
        // Loads must meet unfinished clean-ups.
        entry.budget.forgotten_records = 3;
        // The calendar steps now and then, and is right for most entries.
        entry.calendar_offset_ms = match index.0 % 100 {
            40 => Some(10_000),
            70 => Some(-10_000),
            55 | 85 => Some(0),
            _ => None,
        };
        let sums = movements::sums_of(&self.running);
        let [loaded, running] = [&mut self.loaded, &mut self.running].map(|ledger| {
            let (answers, mut events) = (ledger.apply_entry(index, &entry), Vec::new());
            ledger.take_events(&mut events);
            (entry.batch.expand(answers), events, ledger.digest())
        });
        assert_eq!(loaded, running, "loaded and running, entry {index}: {:?}", entry.batch);
        movements::assert_explained(&sums, &running.1, &self.running);
        latest::assert_summarised(index, &running.1);
        let is_noted = self.running.last_change() == Some(index);
        assert!(is_noted || running.1.is_empty(), "events without a change: {:?}", entry.batch);
        self.agree("timers", |it| (it.next_due(), it.next_turn()));
        entry.batch.commands.iter().zip(&running.0).for_each(assert_both_forms_keep);
        let mut all = self.past.iter().chain(&entry.batch.commands);
        if all.all(|command| command.since() <= SchemaVersion(5)) {
            let calls = entry.batch.commands.iter().zip(&running.0);
            // Only a shard with the rules of version 12 asks for a choice.
            let is_old =
                |answer: &Answer| !matches!(answer, Answer::Refused(Refusal::Undecided(_)));
            calls.filter(|(_, answer)| is_old(answer)).for_each(assert_old_forms);
        }
        self.past.extend(entry.batch.commands);
        running.0
    }

    fn reload(&mut self, source: PageSource) {
        match source {
            PageSource::Whole => self.loaded_pages = whole(&mut self.running),
            PageSource::Changes => {
                write_changes(&mut self.running, &mut self.running_pages);
                self.loaded_pages.clone_from(&self.running_pages);
            }
            PageSource::OwnChanges => write_changes(&mut self.loaded, &mut self.loaded_pages),
        }
        let pages = self.loaded_pages.clone().into_iter();
        self.loaded = Ledger::load(self.shard(), several_shards(), pages).expect("its own pages");
        self.loaded.record_events();
        self.agree(source, Ledger::digest);
    }
}

fn write_changes(ledger: &mut Ledger, database: &mut Database) {
    ledger.begin_cut(Turn::A, false);
    while let pages = ledger.take_cut(16)
        && !pages.is_empty()
    {
        write(database, pages);
    }
    ledger.end_cut(true);
}

/// Runs one history, and counts the loads that met each state.
fn compare_twins(seed: u64, regroups: &[usize], met: &mut BTreeMap<&'static str, usize>) {
    println!("seed {seed}");
    let mut market = Market::new(seed);
    market.mixes_tenants = regroups.is_empty();
    for step in 0..STEPS {
        if regroups.contains(&step) {
            market.regroup();
        }
        market.step(step);
        if step > STEPS / 3 && step % 16 == 0 {
            market.trade_bundle();
        }
        if !market.chance(8) {
            continue;
        }
        let shard = market.any_shard();
        let source = market.pick(&[PageSource::Whole, PageSource::Changes, PageSource::OwnChanges]);
        let is_reloaded = !market.chance(5);
        let twins = &mut market.shards[usize::from(shard.0)];
        if is_reloaded {
            twins.reload(source);
            for (state, is_met) in fields::states(&twins.running) {
                *met.entry(state).or_default() += usize::from(is_met);
            }
        }
        twins.compare_reads(&market.holds);
        twins.compare_fields();
    }
}

#[test]
fn loaded_ledger_answers_like_a_running_one_with_every_feature_on_every_shard() {
    let seeds = kit::cases(SEEDS);
    let mut met = BTreeMap::new();
    (1..=seeds).for_each(|seed| compare_twins(seed, &[], &mut met));
    println!("{met:?}");
    met.retain(|_, loads| *loads == 0);
    assert!(met.is_empty(), "no load met {:?}", met.keys());
}

/// An item is deleted, created again and deleted again, and only the second erasure arrives.
#[test]
fn leftover_copy_does_not_regain_its_name_at_a_load() {
    let mut market = Market::new(1);
    let name = Goods::Spread.name();
    let mut deleted = Vec::new();
    for _ in 0..2 {
        market.define(Goods::Spread);
        let item = market.view(Goods::Spread).expect("it was created");
        let delete = Delete { name: name.clone(), item: item.number };
        market.at_home(Goods::Spread, Command::DeleteBegin(delete.clone()));
        market.configure_copies(&item);
        let answer = market.at_home(Goods::Spread, Command::DeleteCommit(delete));
        assert_eq!(answer, Answer::Retired { item: item.number });
        deleted.push((item.copies[0].shard, item.item_ref()));
    }
    let (shard, item) = deleted[1];
    market.send(shard, Command::EraseCopy(EraseCopy { item }));
    let twins = &mut market.shards[usize::from(shard.0)];
    twins.reload(PageSource::Whole);
    for key in (0..12).map(|number| number.to_string()) {
        let scope = KeyScope { name: name.clone(), region: None, buyer: None, key };
        let answers = twins.apply(market.now, vec![Command::Void(Void { scope })]);
        assert_eq!(answers, [Answer::Refused(Refusal::NotOwner)]);
    }
}
