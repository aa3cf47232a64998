//! Tests the duties that a shard repeats until they are done: transfers, lowerings and deletions.

use holdfast_ledger::Delete;
use tokio::sync::watch;

use super::*;
use crate::transfer::lowering::advance_lowering;
use crate::transfer::{Delivery, NoTransfers};

/// A ledger time that no test reaches.
const NEVER: UnixMs = UnixMs(1 << 45);

impl Node {
    /// Runs the home shard's delivery task until that shard has no duty.
    async fn deliver_all(&self) {
        let (stop, stopped) = watch::channel(false);
        let (home, exchange) = (self.shard(HOME).clone(), Arc::clone(&self.exchange));
        runtime::spawn(Delivery::for_shard(home, exchange, stopped).run());
        until("the last duty", || self.duties(HOME).is_empty()).await;
        stop.send_replace(true);
    }

    /// Takes one step of the lowering. Returns `None` if none is under way.
    async fn step_lowering(&self) -> Option<bool> {
        for duty in self.duties(HOME) {
            if let Duty::Lower { item, begun, earmarked, needed } = duty {
                let step = advance_lowering(&self.exchange, (HOME, item), begun, earmarked, needed);
                return Some(step.await);
            }
        }
        None
    }

    async fn begin_deletion(&self) {
        let (name, item) = (self.layout.view().name.clone(), self.layout.item().item);
        self.apply(HOME, Command::DeleteBegin(Delete { name, item })).await;
    }

    fn total(&self) -> u64 {
        self.view().expect("the item exists").total
    }
}

#[test]
fn lost_transfer_is_repeated_and_settled() {
    run(async {
        let node = Node::start().await;
        node.send(FIRST, ABROAD, 4).await;
        node.deliver_all().await;
        assert_eq!(node.free(), [96, 0, 4]);
        assert_eq!(node.level(FIRST).in_transit, 0);
    });
}

#[test]
fn lowering_gathers_the_missing_units_and_writes_them_off() {
    run(async {
        let node = Node::start().await;
        node.transfer(FIRST, ABROAD, 50).await;
        node.begin_lowering(58, NEVER).await;
        node.deliver_all().await;
        assert_eq!((node.total(), node.free()), (42, [0, 0, 42]));
    });
}

#[test]
fn lowering_gives_up_when_all_buckets_together_have_too_little() {
    run(async {
        let node = Node::start().await;
        node.transfer(FIRST, ABROAD, 50).await;
        node.hold(ABROAD, "k", 50).await;
        node.begin_lowering(51, NEVER).await;
        node.deliver_all().await;
        assert_eq!((node.total(), node.free()), (TOTAL, [50, 0, 0]));
    });
}

/// The donor sends nothing in this step, and has 50 or 49 of the 50 missing units.
#[test]
fn lowering_goes_on_while_the_other_buckets_have_just_enough() {
    run(async {
        for (held_abroad, gives_up) in [(40, false), (41, true)] {
            let node = Node::with(Plan { policy: Arc::new(NoTransfers), ..Plan::default() }).await;
            node.transfer(FIRST, ABROAD, 90).await;
            node.hold(ABROAD, "k", held_abroad).await;
            node.begin_lowering(60, NEVER).await;
            assert_eq!(node.step_lowering().await, Some(gives_up), "{held_abroad} are held");
        }
    });
}

#[test]
fn lowering_waits_for_a_cut_off_shard_until_its_deadline() {
    run(async {
        // A deadline of 0 means none.
        for (deadline, gives_up) in [(NEVER, false), (UnixMs(0), false), (UnixMs(1), true)] {
            let node = Node::start().await;
            node.transfer(FIRST, ABROAD, 50).await;
            node.begin_lowering(51, deadline).await;
            node.cut_off(AWAY);
            assert_eq!(node.step_lowering().await, Some(gives_up), "{deadline:?}");
            let free = if gives_up { 50 } else { 0 };
            assert_eq!((node.total(), node.level(FIRST).free), (TOTAL, free), "{deadline:?}");
        }
    });
}

#[test]
fn deletion_gives_up_while_another_shard_has_a_hold_and_succeeds_afterwards() {
    run(async {
        let node = Node::start().await;
        node.transfer(FIRST, ABROAD, 2).await;
        let hold = node.hold(ABROAD, "k", 1).await;
        node.begin_deletion().await;
        node.deliver_all().await;
        let later = node.hold(ABROAD, "later", 1).await;
        node.release(hold).await;
        node.release(later).await;
        node.begin_deletion().await;
        node.deliver_all().await;
        assert!(node.shard(HOME).replica().read().ledger.is_deleted(node.layout.item()));
        assert_eq!(node.exchange.local_level(AWAY, node.bucket(ABROAD)), None);
    });
}
