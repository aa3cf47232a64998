//! Recovery from shards that end at different moments, and from damaged directories.

mod collapse;
#[cfg(not(feature = "sim"))]
mod directories;
mod filed;
mod forgotten;
mod offers;
mod orders;
mod paid;
mod paid_law;
mod room;
mod sales;
#[cfg(not(feature = "sim"))]
mod verdicts;

use std::collections::BTreeMap;

use holdfast_ledger::{
    AcceptStock, Answer, BucketId, BucketRef, Command, CopyAnswered, Define, DefineSpread,
    Definition, Delete, Found, HoldId, HoldRules, ItemName, ItemNumber, ItemRef, Ledger, Level,
    Mode, Place, Query, RegionPlan, Release, SendStock, SetMode, Settings, SettleStock, ShardId,
    home_shard,
};

pub(super) use self::sales::item;
use super::pause::{apply_command, pause_all};
use super::reconciliation::reconcile_shards;
use super::transfers::reconcile;
use crate::kit;

const HOME: ShardId = ShardId(0);
const OTHER: ShardId = ShardId(1);
const ITEM: ItemRef = ItemRef { home: HOME, item: ItemNumber(1) };

pub(super) fn settings(shards: u16) -> Settings {
    Settings { tag_key: [9; 16], ..kit::settings(shards) }
}

/// Two shards and every command applied to them.
struct Scenario {
    ledgers: Vec<Ledger>,
    logs: [Vec<Command>; 2],
    name: ItemName,
}

impl Scenario {
    /// An item of ten units, all in bucket 0 on its home shard; bucket 1 is on the other one.
    fn begin() -> Scenario {
        let named = |n: u32| ItemName { tenant: "t".to_owned(), item: format!("i{n}") };
        let is_at_home = |name: &ItemName| home_shard(name.borrowed(), 2) == HOME;
        let name = (0..).map(named).find(is_at_home).expect("one of them lives there");
        let ledgers = [HOME, OTHER].map(|shard| Ledger::new(shard, settings(2))).into();
        let mut scenario = Scenario { ledgers, logs: [Vec::new(), Vec::new()], name };
        let define = scenario.definition();
        let answer = scenario.apply(HOME, define);
        assert!(matches!(answer, Answer::Item { created: true, .. }), "{answer:?}");
        scenario.bring_copy();
        scenario
    }

    fn definition(&self) -> Command {
        let region = "default".to_owned();
        let plan = RegionPlan { quota: 10, floor: 0, buckets: 2 };
        let define = Define {
            name: self.name.clone(),
            total: Some(10),
            regions: BTreeMap::from([(region.clone(), plan)]),
            definition: Definition {
                rules: HoldRules::default(),
                limit_per_buyer: None,
                ..Definition::default()
            },
            if_revision: None,
            ..Define::default()
        };
        let shards = BTreeMap::from([(region, vec![HOME, OTHER])]);
        Command::DefineSpread(DefineSpread { define, shards })
    }

    fn apply(&mut self, shard: ShardId, command: Command) -> Answer {
        self.logs[usize::from(shard.0)].push(command.clone());
        apply_command(&mut self.ledgers, shard, command).expect("there is such a shard")
    }

    /// Updates the copy and reports that to the home shard.
    fn bring_copy(&mut self) {
        let query = Query::Copy { item: ITEM, shard: OTHER };
        let Found::Copy(configure) = self.ledgers[0].run_query(&query) else { panic!("no image") };
        let answer = self.apply(OTHER, Command::Configure(configure));
        let Answer::Copy(state) = answer else { panic!("{answer:?}") };
        let answered = CopyAnswered { item: ITEM, shard: OTHER, state };
        self.apply(HOME, Command::CopyAnswered(answered));
    }

    /// Sends units from bucket 0 to bucket 1, which accepts them.
    fn send(&mut self, quantity: u64) {
        let (from, to) = (bucket(0), bucket(1));
        let send = SendStock {
            from,
            to: to.bucket,
            quantity,
            acked: 0,
            if_sent: 0,
            same_region: true,
            bound: 10,
        };
        let answer = self.apply(HOME, Command::SendStock(send));
        assert_eq!(answer, Answer::Sent { sent: quantity, floor_sent: 0 });
        let accept = AcceptStock { to, from: from.bucket, sent: quantity, floor_sent: 0 };
        let answer = self.apply(OTHER, Command::AcceptStock(accept));
        assert_eq!(answer, Answer::Accepted { accepted: quantity });
    }

    /// Holds units on a shard, for the first buyer whom its bucket owns.
    fn hold(&mut self, shard: ShardId, quantity: u64) -> HoldId {
        for number in 0..100 {
            let place = Place {
                name: self.name.clone(),
                region: None,
                buyer: Some(format!("b{number}")),
                key: "k".to_owned(),
                quantity,
                ..Place::default()
            };
            if let Answer::Placed(placed) = self.apply(shard, Command::Place(place)) {
                return placed.id;
            }
        }
        panic!("no buyer of a hundred belongs to {shard}");
    }

    fn release(&mut self, hold: HoldId) {
        let (tenant, key) = ("t".to_owned(), "r".to_owned());
        let answer =
            self.apply(HOME, Command::Release(Release { hold, tenant, key, reason: None }));
        assert!(matches!(answer, Answer::Hold { .. }), "{answer:?}");
    }

    /// Returns the length of the home shard's log.
    fn end_of_home(&self) -> usize {
        self.logs[0].len()
    }

    /// Returns the ledgers with the home shard's log truncated and the other log complete.
    fn cut(&self, end_of_home: usize) -> Vec<Ledger> {
        self.cut_both(end_of_home, self.logs[1].len())
    }

    fn cut_both(&self, end_of_home: usize, end_of_other: usize) -> Vec<Ledger> {
        let mut left: Vec<Ledger> =
            [HOME, OTHER].map(|shard| Ledger::new(shard, settings(2))).into();
        let home = self.logs[0][..end_of_home].iter().map(|command| (HOME, command));
        let other = self.logs[1][..end_of_other].iter().map(|command| (OTHER, command));
        for (shard, command) in home.chain(other) {
            apply_command(&mut left, shard, command.clone());
        }
        left
    }
}

fn bucket(number: u16) -> BucketRef {
    BucketRef { home: HOME, item: ITEM.item, bucket: BucketId(number) }
}

/// Both buckets, bucket 0 first.
fn levels(ledgers: &[Ledger]) -> Vec<Level> {
    let found = ledgers.iter().map(|ledger| ledger.run_query(&Query::Levels(ITEM)));
    let levels = found.filter_map(|found| {
        let Found::Levels(levels) = found else { return None };
        Some(levels.buckets)
    });
    levels.flatten().collect()
}

/// Units that can be sold, are held and are sold, in both buckets.
fn units(ledgers: &[Ledger]) -> u64 {
    levels(ledgers).iter().map(|level| level.free + level.held + level.sold).sum()
}

fn modes(ledgers: &[Ledger]) -> Vec<Mode> {
    ledgers.iter().flat_map(Ledger::roll).map(|entry| entry.mode).collect()
}

/// The receiver logged the acceptance, but the donor's log ends before the send. Both buckets could
/// sell the units although the audit's sum is correct.
#[test]
fn units_that_were_accepted_are_taken_from_a_donor_that_does_not_know_it() {
    let mut scenario = Scenario::begin();
    let end = scenario.end_of_home();
    scenario.send(4);
    let mut left = scenario.cut(end);
    assert_eq!(units(&left), 14, "the same four in both buckets");
    let (paused, doubts) = pause_all(&mut left).expect("paused");
    assert_eq!((paused.len(), doubts), (1, vec![]));
    assert_eq!(reconcile(&mut left), []);
    let levels = levels(&left);
    assert_eq!(levels.iter().map(|level| level.free).collect::<Vec<_>>(), [6, 4]);
    assert!(levels.iter().all(|level| level.in_transit == 0), "{levels:?}");
    assert_eq!(levels[0].pairs[0].sent, levels[1].pairs[0].accepted);
}

/// The donor's log ends while its units are held, before they were released and sent. The receiver
/// must give up its free duplicates.
#[test]
fn donor_without_free_units_is_helped_by_the_bucket_that_has_them() {
    let mut scenario = Scenario::begin();
    let hold = scenario.hold(HOME, 10);
    let end = scenario.end_of_home();
    scenario.release(hold);
    scenario.send(4);
    let mut left = scenario.cut(end);
    assert_eq!(units(&left), 14);
    pause_all(&mut left).expect("paused");
    assert_eq!(reconcile(&mut left), []);
    let levels = levels(&left);
    assert_eq!((levels[0].held, levels[0].free, levels[1].free), (10, 0, 0), "{levels:?}");
}

#[test]
fn item_whose_units_are_taken_in_both_buckets_is_named() {
    let mut scenario = Scenario::begin();
    let hold = scenario.hold(HOME, 10);
    let end = scenario.end_of_home();
    scenario.release(hold);
    scenario.send(4);
    scenario.hold(OTHER, 3);
    let mut left = scenario.cut(end);
    pause_all(&mut left).expect("paused");
    let doubts = reconcile(&mut left);
    assert_eq!(doubts.len(), 1, "{doubts:?}");
    assert_eq!((&doubts[0].item, doubts[0].units_over), (&scenario.name.item, 3), "{doubts:?}");
    assert_eq!(units(&left), 13, "nothing is free beyond what was promised");
    assert_eq!(modes(&left), [Mode::Paused, Mode::Paused]);
}

/// The donor never repeats a settled delivery, so the units would be in neither bucket. The home
/// shard of an item that is paused already does not repeat the copy's definition either.
#[test]
fn units_that_were_settled_reach_a_receiver_that_does_not_know_it() {
    for mode in [Mode::Open, Mode::Paused, Mode::Closed] {
        let mut scenario = Scenario::begin();
        scenario.send(4);
        let settle = SettleStock { from: bucket(0), to: BucketId(1), accepted: 4 };
        assert_eq!(scenario.apply(HOME, Command::SettleStock(settle)), Answer::Settled);
        scenario.apply(HOME, Command::SetMode(SetMode { name: scenario.name.clone(), mode }));
        scenario.bring_copy();
        for end_of_other in [1, 0] {
            let mut left = scenario.cut_both(scenario.end_of_home(), end_of_other);
            assert_eq!(units(&left), 6);
            assert_eq!(
                reconcile_shards(&mut left, &Default::default(), &Default::default())
                    .expect("paused")
                    .doubts,
                []
            );
            let free: Vec<u64> = levels(&left).iter().map(|level| level.free).collect();
            assert_eq!(free, [6, 4], "{mode:?}, {end_of_other} entries");
            let stopped = if mode == Mode::Closed { mode } else { Mode::Paused };
            assert_eq!(modes(&left), [stopped; 2]);
        }
    }
}

/// An orphaned copy must not block the recovery.
#[test]
fn copy_that_its_home_does_not_know_is_paused_and_named() {
    let scenario = Scenario::begin();
    let mut left = scenario.cut(0);
    assert_eq!(modes(&left), [Mode::Open]);
    let (paused, doubts) = pause_all(&mut left).expect("no item keeps the others back");
    assert_eq!((paused.len(), doubts.len()), (0, 1), "{doubts:?}");
    assert_eq!(doubts[0].item, scenario.name.item);
    assert_eq!(modes(&left), [Mode::Paused]);
    assert_eq!(reconcile(&mut left), []);
    // The number is not reused, or a new item would inherit the copy's counters.
    super::set_lost_ids_aside(&mut left, Default::default());
    let created = apply_command(&mut left, HOME, scenario.definition());
    let Some(Answer::Item { item, created: true, .. }) = created else { panic!("{created:?}") };
    assert!(item.number > ITEM.item, "{item:?}");
}

/// The copy was resumed at a revision that the home shard's log does not have any more.
#[test]
fn copy_that_knows_a_later_revision_than_its_home_is_paused_by_it() {
    let mut scenario = Scenario::begin();
    let end = scenario.end_of_home();
    for mode in [Mode::Paused, Mode::Open, Mode::Paused, Mode::Open] {
        let set = SetMode { name: scenario.name.clone(), mode };
        scenario.apply(HOME, Command::SetMode(set));
        scenario.bring_copy();
    }
    let mut left = scenario.cut(end);
    let (paused, doubts) = pause_all(&mut left).expect("paused");
    assert_eq!((paused.len(), doubts), (1, vec![]));
    assert_eq!(modes(&left), [Mode::Paused, Mode::Paused]);
    let revisions: Vec<u64> =
        left.iter().flat_map(Ledger::roll).map(|entry| entry.revision).collect();
    assert_eq!(revisions[0], revisions[1], "home and copy agree again");
}

/// A running cluster aborts a deletion that is blocked by holds and restores the previous mode.
/// That must not reopen the item.
#[test]
fn item_whose_deletion_waits_for_holds_is_paused_for_good() {
    let mut scenario = Scenario::begin();
    scenario.hold(HOME, 1);
    let delete = Delete { name: scenario.name.clone(), item: ITEM.item };
    scenario.apply(HOME, Command::DeleteBegin(delete.clone()));
    scenario.bring_copy();
    let mut left = scenario.cut(scenario.end_of_home());
    pause_all(&mut left).expect("paused");
    apply_command(&mut left, HOME, Command::DeleteAbort(delete));
    assert_eq!(modes(&left), [Mode::Paused, Mode::Paused]);
}
