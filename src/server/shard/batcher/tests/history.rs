//! Tests that no statement takes a filed record for an unknown one.

use holdfast_ledger::shop::history::{RecordPlace, Volume};
use holdfast_ledger::{Confirm, NodeId, Return, ReturnOptions, ReturnedUnits, Ship};

use super::*;
use crate::raft::fixtures::{apply, entry, eventually, network, propose_after, settings};
use crate::service::Service;
use crate::shard::history::MAY_BE_FILED;
use crate::shard::request::{Hop, Request};
use crate::storage::SimDisk;
use crate::storage::history::UpkeepRequest;
use crate::transfer::{NoTransfers, TransferLimits};

impl Harness {
    /// Opens a shard with the sale of [`Alone::sell_until_due`].
    async fn with_due_sale(total: u64, disk: &SimDisk) -> (Harness, HoldId, Command) {
        let harness = Harness::open(limits(), total).await;
        let (sale, archive) = harness.alone.sell_until_due(disk).await;
        (harness, sale, archive)
    }

    async fn outcome(&mut self, statement: impl Into<Statement>) -> Outcome {
        let answers = self.send(vec![statement.into()], LONG);
        self.deliver().await;
        self.drain().await;
        one(answers).await
    }

    /// Commits until no command is left. The batcher may linger for further ones.
    async fn drain(&mut self) {
        eventually("an idle gate", async || {
            self.commit().await;
            self.is_idle().then_some(())
        })
        .await;
    }

    fn new_volume(&self) -> Option<Volume> {
        self.handle.replica().read().ledger.history().unsaved().next().cloned()
    }
}

fn give_back(hold: HoldId) -> Command {
    let options = ReturnOptions { after_shipment: true, ..ReturnOptions::default() };
    Command::Return(Return {
        hold,
        tenant: "t".into(),
        key: "r".into(),
        options,
        ..Return::default()
    })
}

fn exchange(hold: HoldId) -> Command {
    let returned = ReturnedUnits { hold, quantity: 1, after_shipment: true, ..Default::default() };
    let mut place = place_of("exchange", 1);
    place.options.returns = Some(returned.into());
    Command::Place(place)
}

fn statement(query: Query) -> Statement {
    Statement::Query { query: query.into(), shard: Some(SHARD) }
}

fn read(id: HoldId, tenant: &str) -> Statement {
    statement(Query::Hold { id, tenant: tenant.into() })
}

#[test]
fn statement_that_names_a_filed_record_passes_only_after_its_recall() {
    run(async {
        let (mut harness, sale, archive) = Harness::with_due_sale(1, &SimDisk::new()).await;
        harness.outcome(archive).await;
        let receipt = statement(Query::Receipt(place_of("old", 1).borrowed().key_scope().owned()));
        let commands = [place("old", 1), give_back(sale), exchange(sale)].map(Statement::from);
        for statement in commands.into_iter().chain([read(sale, "t"), receipt]) {
            assert_eq!(harness.handle.answer_from_memory(&statement, Consistency::Leader), None);
            assert_eq!(harness.outcome(statement).await, MAY_BE_FILED);
        }
        for unknown in [read(sale, "u"), read(HoldId { tag: sale.tag ^ 1, ..sale }, "t")] {
            assert_eq!(harness.outcome(unknown).await, Outcome::Found(Found::NotFound));
        }
        assert!(is_sold_out(&harness.outcome(place("new", 1)).await));

        let volume = harness.new_volume().expect("a volume");
        let keys = harness.handle.replica().read().ledger.history().terms().keys_of(&volume);
        let hit = RecordPlace::of(&keys[0]).and_then(|place| volume.hit(place));
        harness.outcome(hit.expect("a row").recall(SHARD)).await;
        assert_eq!(held(harness.outcome(give_back(sale)).await), (sale, false));
    });
}

/// Memory alone would call the repeat of a paid order sold out, and its checkout would refund it.
#[test]
fn repeat_of_a_filed_order_is_not_refused_from_memory() {
    run(async {
        let (mut harness, ..) = Harness::with_due_sale(2, &SimDisk::new()).await;
        harness.alone.apply(&[open_book("t")]).await;
        let order = |key| order_of(vec![by_ann(key, 1)]).whole();
        let (hold, _) = held(harness.outcome(order("paid")).await);
        let confirm = Confirm { hold, tenant: "t".into(), key: "c".into(), ..Confirm::default() };
        let ship = Ship { hold, tenant: "t".into(), line_count: Some(1), ..Ship::default() };
        harness.alone.apply(&[Command::Confirm(confirm), Command::Ship(ship)]).await;
        let age_ms = 2 * settings().sold_retention_ms;
        propose_after(&harness.alone.group, age_ms, &[Command::Advance]).await;
        let (archive, _) = harness.handle.replica().read().ledger.due_sales(Default::default());
        harness.outcome(Command::Archive(archive.expect("two due sales"))).await;

        assert!(harness.outcome_from_memory(order("new")).is_some_and(|it| is_refused(&it)));
        assert_eq!(harness.outcome_from_memory(order("paid")), None);
        assert_eq!(harness.outcome(order("paid")).await, MAY_BE_FILED);
    });
}

#[test]
fn without_a_filter_only_the_keys_of_a_newer_item_need_no_lookup() {
    run(async {
        let (mut harness, _, archive) = Harness::with_due_sale(9, &SimDisk::new()).await;
        harness.alone.apply(&[archive, define(item(2), 9)]).await;
        let volume = harness.new_volume().expect("a volume");
        harness.handle.replica().drop_saved_volumes(&[volume.name()]);
        assert_eq!(harness.outcome(place("new", 1)).await, MAY_BE_FILED);
        let rush = PlaceCommand { name: item(2), ..place_of("new", 1) };
        held(harness.outcome(Command::Place(rush)).await);
    });
}

#[test]
fn command_for_a_retained_sale_waits_for_an_archive_in_flight() {
    run(async {
        let (mut harness, sale, archive) = Harness::with_due_sale(9, &SimDisk::new()).await;
        let _archived = harness.take(archive).await;
        let late = [harness.take(give_back(sale)).await, harness.take(exchange(sale)).await];
        let other = harness.take(place("new", 1)).await;
        assert_eq!(harness.batcher.gate.parked.len(), 2);
        harness.drain().await;
        for answers in late {
            assert_eq!(one(answers).await, MAY_BE_FILED);
        }
        held(one(other).await);
    });
}

#[test]
fn archive_overtakes_no_admitted_command_for_its_sale() {
    run(async {
        let calls: [fn(HoldId) -> Command; 2] = [give_back, exchange];
        let outcomes = [Outcome::Answered(Answer::Noted), Outcome::Overloaded];
        for (call, outcome) in calls.into_iter().zip(outcomes) {
            let (mut harness, sale, archive) = Harness::with_due_sale(9, &SimDisk::new()).await;
            let early = harness.take(call(sale)).await;
            assert_eq!(harness.outcome(archive).await, outcome);
            held(one(early).await);
            assert_eq!(harness.new_volume(), None);
        }
    });
}

/// The earlier leader's last entry may be an `Archive`.
#[test]
fn new_leader_admits_no_command_for_a_retained_sale_before_it_has_caught_up() {
    run(async {
        let (mut harness, sale, _) = Harness::with_due_sale(9, &SimDisk::new()).await;
        apply(harness.handle.replica(), &entry(0, 99));
        let (old, _new) = (harness.take(give_back(sale)).await, harness.take(place("k", 1)).await);
        assert_eq!(harness.batcher.queued(), 1);
        assert_eq!(one(old).await, Outcome::Paused(PauseReason::Restoring));
    });
}

/// The rest of the log may shorten the retention, and file a sale that is not yet retained.
#[test]
fn leader_that_replays_its_log_admits_no_command_for_an_old_sale() {
    run(async {
        let (mut harness, ..) = Harness::with_due_sale(9, &SimDisk::new()).await;
        let applied = harness.alone.apply(&[place("k", 1)]).await;
        let Answer::Placed(placed) = &applied.answers[0] else { panic!("no hold") };
        let (hold, tenant, key) = (placed.id, "t".to_owned(), "c".to_owned());
        let confirm = Confirm { hold, tenant, key, ..Default::default() };
        let ship = Ship { hold, tenant: "t".into(), ..Default::default() };
        harness.alone.apply(&[Command::Confirm(confirm), Command::Ship(ship)]).await;
        let age_ms = settings().receipt_retention_ms;
        propose_after(&harness.alone.group, age_ms, &[Command::Advance]).await;
        apply(harness.handle.replica(), &entry(0, 99));
        let old = harness.take(give_back(hold)).await;
        assert_eq!(harness.batcher.queued(), 0);
        assert_eq!(one(old).await, Outcome::Paused(PauseReason::Restoring));
    });
}

#[test]
fn filed_sale_is_read_with_or_without_an_index_and_a_lost_volume_is_an_error() {
    run(async {
        for is_indexed in [false, true] {
            let disk = SimDisk::new();
            let (harness, sale, archive) = Harness::with_due_sale(9, &disk).await;
            harness.alone.apply(&[archive]).await;
            let (replica, shards) = (harness.handle.replica(), [harness.handle.clone()]);
            if is_indexed {
                let request = UpkeepRequest::of(replica.read().ledger.history());
                replica.history().expect("its files").keep_up(request).await;
            }
            let (node, limits) = (NodeId(1), TransferLimits::for_tests());
            let policy = Arc::new(NoTransfers);
            let service = Service::open(node, &shards, Vec::new(), network(node), limits, policy);
            let ask = async || {
                let (statement, deadline) = (read(sale, "t"), runtime::now() + LONG);
                let (consistency, hop) = (Consistency::Local, Hop::Forward);
                let request = Request { statement, deadline, consistency, hop };
                Arc::clone(&service).serve(request).await.outcome
            };
            assert!(matches!(ask().await, Outcome::Found(Found::Hold(hold)) if hold.id == sale));
            replica.drop_saved_volumes(&[harness.new_volume().expect("a volume").name()]);
            disk.files().iter().for_each(|path| disk.lose(path));
            assert!(matches!(ask().await, Outcome::NotServing(_)), "indexed: {is_indexed}");
        }
    });
}
