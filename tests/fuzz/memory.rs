//! Counts the bytes that a whole node allocates for an item, and for its first holds. The test is
//! in this binary because its allocator counts.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use holdfast_ledger::{Answer, Command, Define, Definition, ItemName};
use holdfast_server::config::NodeConfig;
use holdfast_server::node::{NodeController, NodeHandle};
use holdfast_server::service::NodeApi;
use holdfast_server::shard::{Consistency, Hop, Outcome, Request};
use holdfast_server::storage::RealDisk;

use crate::backend::kit;
use crate::campaign::{MEMORY, TURN};
use crate::node_parts::{adopt, eventually, free_address, parts, spawner, upgrade};

const ITEMS: usize = 4_096;
const BATCH: usize = 128;

fn name(number: usize) -> ItemName {
    ItemName { tenant: "default".into(), item: format!("product-{number:08}") }
}

fn define(number: usize) -> Command {
    let definition = Definition { limit_per_buyer: Some(4), ..Definition::default() };
    let (name, regions) = (name(number), BTreeMap::new());
    Command::Define(Define {
        name,
        total: Some(100),
        regions,
        definition,
        if_revision: None,
        ..Define::default()
    })
}

/// Places four holds on each item.
fn place(number: usize) -> Command {
    let (buyer, key) = (format!("buyer-{number}"), format!("order-{number}"));
    Command::Place(kit::place(name(number / 4), Some(&buyer), &key, 1))
}

/// Applies the commands and returns the bytes that stay allocated for each.
async fn cost(node: &NodeHandle, numbers: Range<usize>, command: fn(usize) -> Command) -> usize {
    let before = MEMORY.current_usage();
    let request = |number| Request {
        statement: command(number).into(),
        deadline: holdfast_server::runtime::now() + Duration::from_secs(30),
        consistency: Consistency::Leader,
        hop: Hop::Forward,
    };
    for first in numbers.clone().step_by(BATCH) {
        eventually("a batch is applied", async || {
            let replies = node.ask_many((first..first + BATCH).map(request).collect()).await;
            replies.iter().try_for_each(|reply| {
                let Outcome::Answered(answer) = &reply.outcome else { return None };
                assert!(!matches!(answer, Answer::Refused(_)), "{answer:?}");
                Some(())
            })
        })
        .await;
    }
    MEMORY.current_usage().saturating_sub(before) / numbers.len()
}

#[test]
fn item_costs_a_node_at_most_a_kilobyte_and_its_first_holds_less() {
    let _turn = TURN.lock();
    let dir = tempfile::tempdir().expect("a directory");
    let mut config = NodeConfig::for_test(dir.path());
    config.cluster.shards = 1;
    config.peer.listen = free_address();
    // No checkpoint is due, so every page stays dirty and every entry stays in the log's cache.
    config.checkpoint.interval_ms = 3_600_000;
    config.log.segment_bytes = 8 << 20;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(async {
        let parts = parts(Arc::new(RealDisk), &Arc::default());
        let node = NodeController::open(config, parts, spawner()).await.expect("it opens");
        let node = NodeHandle(node);
        node.begin(vec![adopt(&node, "c1", 1).await]).await.expect("it begins");
        upgrade(&node).await;
        // The first half fills the node's buffers. In the second, every table doubles once.
        cost(&node, 0..ITEMS, define).await;
        let item = cost(&node, ITEMS..2 * ITEMS, define).await;
        let hold = cost(&node, 0..2 * ITEMS, place).await;
        println!("{item} bytes an item, {hold} bytes a hold");
        assert!((300..=1_000).contains(&item), "an item takes {item} bytes");
        assert!((50..=550).contains(&hold), "each of four holds takes {hold} bytes");
        node.0.stop().await;
    });
}
