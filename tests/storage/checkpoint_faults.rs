//! Seeded crashes, damage, disk errors and dropped futures.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use crate::checkpoint_site::{Dice, PageModel, Pages, Site, digest, key, origin, run, start};
use futures_util::FutureExt;
use holdfast_ledger::Turn;
use holdfast_server::storage::checkpoint::{
    CheckpointError, Checkpoints, DatabaseState, PageWorker,
};
use holdfast_server::storage::pages::sim_store::SimDamage;
use holdfast_server::storage::pages::{PageStore, SimPages};

/// The history of one shard: the log's possible purge point, and every state ever cut.
struct Life {
    site: Site,
    dice: Dice,
    model: PageModel,
    purged: u64,
    cuts: BTreeMap<u64, u128>,
}

impl Life {
    fn new(site: Site, seed: u64) -> Life {
        Life {
            site,
            dice: Dice(seed),
            model: PageModel::default(),
            purged: 0,
            cuts: BTreeMap::new(),
        }
    }

    /// Starts the shard, checks the loaded state, and simulates a log replay to the newest state.
    async fn start(&mut self, seed: u64) -> Checkpoints {
        let checkpoints = self.site.open().await;
        let newest = self.model.clone();
        match start(&checkpoints).await {
            Some((_, header, pages)) => {
                let index = header.state.position.expect("has one").index.0;
                assert_eq!(self.cuts.get(&index), Some(&digest(&pages)), "seed {seed}");
                assert!(index >= self.purged, "seed {seed}: {index} < {}", self.purged);
                self.model = PageModel { index, pages, ..PageModel::default() };
                // The replay may have changed any page.
                for (key, value) in newest.pages {
                    self.model.put(key, value);
                }
                self.model.index = self.model.index.max(newest.index);
            }
            None => {
                assert_eq!(self.purged, 0, "seed {seed}: the log cannot lead to anywhere");
                self.model = PageModel::default();
                for (key, value) in newest.pages {
                    self.model.put(key, value);
                }
                self.model.index = self.model.index.max(newest.index);
            }
        }
        checkpoints
    }

    fn cut(&mut self) {
        self.cuts.insert(self.model.index, digest(&self.model.pages));
    }

    /// Writes a checkpoint, possibly with a crash. Returns whether it finished.
    async fn checkpoint(&mut self, checkpoints: &Checkpoints) -> bool {
        self.model.shake(&mut self.dice, 15, 40);
        self.cut();
        let (turn, whole) = checkpoints.next_turn();
        let crash_at = self.dice.below(40) as usize;
        let mut writer = checkpoints.begin(turn, whole).await.expect("begins");
        for (step, change) in self.model.cut(turn, whole).chunks(4).enumerate() {
            if step == crash_at {
                return false;
            }
            writer.write(change.to_vec()).await.expect("writes");
        }
        writer.finish(self.model.state()).await.expect("finishes");
        self.model.cut_is_durable(turn);
        if let Some(limit) = checkpoints.purge_limit() {
            assert!(limit.index.0 >= self.purged, "what was covered stays covered");
            self.purged = limit.index.0;
        }
        true
    }
}

async fn live(site: Site, seed: u64, rounds: u64) {
    let mut life = Life::new(site, seed);
    for _ in 0..rounds {
        let checkpoints = life.start(seed).await;
        let mut crashed = false;
        for _ in 0..=life.dice.below(4) {
            if !life.checkpoint(&checkpoints).await {
                crashed = true;
                break;
            }
        }
        checkpoints.settle().await.expect("settles");
        let good = |turn| matches!(checkpoints.place(turn), DatabaseState::Good(_));
        // Two databases survive only one loss at a time.
        if let Site::Sim(pages) = &life.site
            && !crashed
            && good(Turn::A)
            && good(Turn::B)
            && life.dice.below(2) == 0
        {
            let turn = [Turn::A, Turn::B][life.dice.below(2) as usize];
            let kinds =
                [SimDamage::Deleted, SimDamage::Plain, SimDamage::Hidden, SimDamage::Silent];
            pages.damage(turn, kinds[life.dice.below(4) as usize]);
        }
    }
    life.start(seed).await;
}

#[test]
fn one_loss_at_a_time_never_loses_what_the_log_was_purged_of_in_the_model() {
    for seed in 0..400 {
        run(live(Site::sim(seed), seed, 8));
    }
}

#[test]
fn one_loss_at_a_time_never_loses_what_the_log_was_purged_of_on_real_files() {
    for seed in 0..4 {
        run(live(Site::sled(), seed, 6));
    }
}

#[test]
fn a_disk_error_at_any_step_costs_only_the_database_being_written() {
    run(async {
        let mut seen = 0;
        for step in 0..12 {
            let (mut dice, mut model) = (Dice(step), PageModel::default());
            let pages = SimPages::new(step);
            let site = Site::Sim(pages.clone());
            let checkpoints = site.open().await;
            for _ in 0..2 {
                model.shake(&mut dice, 30, 40);
                model.checkpoint(&checkpoints).await;
            }
            let kept = model.clone();
            model.shake(&mut dice, 30, 40);
            let fault = u32::try_from(step).expect("small");
            pages.fail_after(fault, io::ErrorKind::StorageFull);
            let (turn, whole) = checkpoints.next_turn();
            let mut outcome = Ok(());
            match checkpoints.begin(turn, whole).await {
                Err(error) => outcome = Err(error),
                Ok(mut writer) => {
                    for change in model.cut(turn, whole).chunks(4) {
                        outcome = writer.write(change.to_vec()).await;
                        if outcome.is_err() {
                            break;
                        }
                    }
                    if outcome.is_ok() {
                        outcome = writer.finish(model.state()).await.map(drop);
                    }
                }
            }
            let Err(error) = outcome else { continue };
            seen += 1;
            let CheckpointError::Io(io) = &error else { panic!("step {step}: {error}") };
            assert_eq!(io.kind(), io::ErrorKind::StorageFull, "so that ballast can be given up");
            assert!(matches!(checkpoints.place(turn), DatabaseState::Damaged(_)), "step {step}");
            let (_, header) = checkpoints.current().expect("the other is current");
            assert_eq!(header.state, kept.state());
            let (_, _, found) = start(&checkpoints).await.expect("and good");
            assert_eq!(found, kept.pages);
            assert_eq!(checkpoints.next_turn(), (turn, true));
            model.checkpoint(&checkpoints).await;
            assert_eq!(start(&site.open().await).await.expect("good").2, model.pages);
        }
        assert!(seen >= 5, "{seen}");
    });
}

#[test]
fn a_step_that_nobody_waits_for_any_more_ends_the_checkpoint_and_nothing_else() {
    run(async {
        for site in [Site::sled(), Site::sim(3)] {
            let (mut dice, mut model) = (Dice(41), PageModel::default());
            let checkpoints = site.open().await;
            for _ in 0..2 {
                model.shake(&mut dice, 60, 80);
                model.checkpoint(&checkpoints).await;
            }
            let kept = model.clone();
            model.shake(&mut dice, 60, 80);
            let (turn, whole) = checkpoints.next_turn();
            let mut writer = checkpoints.begin(turn, whole).await.expect("begins");
            let given_up = writer.write(model.cut(turn, whole)).now_or_never();
            if given_up.is_none() {
                let after = writer.write(vec![(key(1), None)]).await.expect_err("it is over");
                assert!(matches!(after, CheckpointError::Damaged { .. }), "{after}");
                let after = writer.finish(model.state()).await.expect_err("it is over");
                assert!(matches!(after, CheckpointError::Damaged { .. }), "{after}");
            } else {
                drop(writer);
            }
            assert!(checkpoints.begin(turn, false).await.is_err());
            assert!(checkpoints.begin_receive().now_or_never().is_none_or(|x| x.is_ok()));
            checkpoints.settle().await.expect("settles");
            let (found, _, pages) = start(&checkpoints).await.expect("good");
            assert_eq!((found == turn, pages), (false, kept.pages));
            model.checkpoint(&checkpoints).await;
            assert_eq!(start(&site.open().await).await.expect("good").2, model.pages);
        }
    });
}

#[test]
fn pages_lost_silently_are_found_by_their_number_or_the_digest() {
    run(async {
        for seed in 0..20 {
            let (mut dice, mut model) = (Dice(seed), PageModel::default());
            let pages = SimPages::new(seed);
            let site = Site::Sim(pages.clone());
            let checkpoints = site.open().await;
            for _ in 0..2 {
                model.put(key(1_000 + seed), vec![1]);
                model.shake(&mut dice, 30, 40);
                model.checkpoint(&checkpoints).await;
            }
            let (newer, _) = checkpoints.current().expect("is there");
            pages.damage(newer, SimDamage::Silent);
            let checkpoints = site.open().await;
            assert!(matches!(checkpoints.place(newer), DatabaseState::Good(_)), "nothing shows it");
            let (found, _, _) = start(&checkpoints).await.expect("the other is good");
            assert_ne!(found, newer);
            assert!(
                matches!(site.open().await.place(newer), DatabaseState::Damaged(_)),
                "for good"
            );
        }
    });
}

#[test]
fn the_model_leaves_the_same_after_the_same_seed_and_calls() {
    let left = |seed| {
        let pages = SimPages::new(seed);
        let mut left = Vec::new();
        for _ in 0..20 {
            drop(pages.begin(Turn::A, true).expect("begins"));
            pages.tidy().expect("tidies");
            left.push(pages.look(Turn::A).expect("looks"));
        }
        left
    };
    assert_eq!(left(5), left(5));
    assert_ne!(left(5), left(6));
}

#[test]
fn a_writer_of_a_crashed_node_closes_nothing() {
    let pages = SimPages::new(1);
    let old = pages.begin(Turn::A, true).expect("begins");
    let new = pages.begin(Turn::A, true).expect("the node starts again");
    old.close(b"old").expect_err("it is not its place any more");
    new.close(b"new").expect("closes");
    drop(pages);
}

#[test]
fn work_that_panics_is_an_error_and_the_worker_goes_on() {
    run(async {
        let worker = PageWorker::start().expect("a thread");
        if cfg!(not(feature = "sim")) {
            let lost: io::Result<()> = worker.run(|| panic!("on purpose")).await;
            assert!(lost.expect_err("lost").to_string().contains("panicked"));
        }
        assert_eq!(worker.run(|| 7).await.expect("goes on"), 7);
        let pages = SimPages::new(1);
        let site: Arc<dyn PageStore> = Arc::new(pages);
        let (one, two) = (
            Checkpoints::open(Arc::clone(&site), origin(), worker.clone()).await.expect("opens"),
            Checkpoints::open(Arc::new(SimPages::new(2)), origin(), worker).await.expect("opens"),
        );
        let mut model = PageModel::default();
        model.put(key(1), vec![1]);
        model.checkpoint(&one).await;
        model.put(key(2), vec![2]);
        let header = model.checkpoint(&two).await;
        assert_eq!(header.sequence, 1, "shards that share a worker share nothing else");
        let (_, found) = one.load(Turn::A).await.expect("loads");
        assert_eq!(Pages::from_iter(found).len(), 1);
    });
}
