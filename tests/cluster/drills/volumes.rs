//! The volumes of history while nodes are replaced, and after the loss of every copy.

use std::fs;

use serde_json::json;

use crate::backup::{command_in, is_refused, report_of};
use crate::changes::clerk::has;
use crate::harness::{SOON, finish, wait_for};
use crate::history::{OldShop, plan};

/// Starts three nodes with a volume that no log can make again.
async fn shop_with_spares(spares: usize) -> Option<OldShop> {
    let plan = plan(3).spares(spares).set("checkpoint.interval_ms", 200);
    let shop = Box::pin(OldShop::filed(plan.set("checkpoint.log_bytes", 65_536), 3)).await?;
    let filed_at = shop.fleet.metrics(1).await.sum("holdfast_shard_applied_index", &[]);
    for node in shop.fleet.running() {
        Box::pin(wait_for("the log is purged", SOON, async || {
            shop.clerk(node).deliver("mug", 1).await;
            let purged = shop.fleet.metrics(node).await.sum("holdfast_shard_purged_index", &[]);
            if purged > filed_at { Ok(()) } else { Err(format!("{purged} of {filed_at}")) }
        }))
        .await;
    }
    Some(shop)
}

/// Starts the spare `old + 3` in place of `old`, and returns the operation.
async fn begin_replacement(shop: &mut OldShop, old: usize) -> u64 {
    let path = format!("/admin/v1/nodes/{old}/replace");
    let (operation, token) = shop.fleet.begin("POST", &path).await;
    let by = shop.fleet.others(old)[0];
    shop.fleet.join(old + 3, by, &token.expect("a token")).await;
    operation
}

/// Runs a command until it prints these words, and returns its output.
async fn prints(shop: &OldShop, line: &str, words: &str) -> String {
    wait_for(words, SOON, async || {
        let output = finish(&mut command_in(&shop.fleet, line)).output();
        if output.contains(words) { Ok(output) } else { Err(output) }
    })
    .await
}

#[tokio::test]
async fn each_replacement_waits_for_the_volumes_so_that_three_lose_none() {
    let Some(mut shop) = shop_with_spares(3).await else { return };
    // A file in place of its directory keeps the first new node from storing any volume.
    let obstacle = shop.fleet.data_dir(4).join("history");
    fs::create_dir_all(shop.fleet.data_dir(4)).expect("a directory");
    fs::write(&obstacle, "").expect("a file");
    for old in 1..=3 {
        let operation = begin_replacement(&mut shop, old).await;
        if old == 1 {
            prints(&shop, "node list", "history of shard 0: node 4").await;
            prints(&shop, "history", "node 4 cannot update its history").await;
            // A learner is shown as joining whenever the leader's report is late.
            let state = wait_for("the leader's report", SOON, async || {
                let state = shop.fleet.state_of(4).await;
                if state == "joining" { Err(state) } else { Ok(state) }
            });
            assert_eq!(Box::pin(state).await, "learner");
            fs::remove_file(&obstacle).expect("the file");
        }
        shop.fleet.done(operation).await;
        assert_eq!(shop.volumes(old + 3).len(), 1);
        shop.fleet.kill(old);
    }
    shop.finds_all(6).await;
    shop.clerk(5).does(&shop.orders[0], "return", json!({"after_shipment": true})).await;
    shop.clerk(4).has_sold("mug=2 cap=2").await;
}

#[tokio::test]
async fn lost_volume_is_named_and_given_up_once_every_member_answers() {
    let Some(mut shop) = shop_with_spares(1).await else { return };
    shop.fleet.kill_all(&[1, 2, 3]);
    for node in [2, 3] {
        fs::remove_dir_all(shop.fleet.data_dir(node).join("history")).expect("a directory");
        shop.fleet.start_node(node);
    }
    shop.fleet.wait_ready().await;
    for node in [2, 3] {
        wait_for("the node has asked for the volume", SOON, async || {
            let lost = shop.fleet.metrics(node).await.sum("holdfast_history_volumes_lost", &[]);
            if lost > 0.0 { Ok(()) } else { Err(format!("node {node}")) }
        })
        .await;
    }
    let status = prints(&shop, "status", "no node that answers has volume 0").await;
    assert!(status.contains("history restore") && status.contains("history give-up"), "{status}");
    is_refused(&shop.fleet, "history give-up", 2, &["1 volume with 3 rows", "--yes"]);
    is_refused(&shop.fleet, "history give-up --yes", 1, &["Node 1 may have volume 0"]);
    prints(&shop, "node replace 1 --dry-run", "keep its data directory").await;

    let operation = begin_replacement(&mut shop, 1).await;
    shop.fleet.done(operation).await;
    prints(&shop, "history give-up --yes", "gave up 1 volume with 3 rows").await;
    prints(&shop, "history", "nothing is filed").await;
    shop.fleet.settle().await;
    has(&report_of(&shop.fleet, "history give-up", 0), json!({"volumes": 0}));
    is_refused(&shop.fleet, "order show o0", 1, &["no order has"]);
    shop.sell(1).await;
    shop.clerk(4).has_sold("mug=4 cap=4").await;
}

#[tokio::test]
async fn last_node_with_the_index_of_a_lost_volume_stays_until_that_is_given_up() {
    let Some(mut shop) = shop_with_spares(1).await else { return };
    super::history::flushed_index(&shop.fleet, 1).await;
    shop.fleet.kill_all(&[1, 2, 3]);
    fs::remove_file(&shop.volumes(1)[0]).expect("a volume");
    for node in [2, 3] {
        fs::remove_dir_all(shop.fleet.data_dir(node).join("history")).expect("a directory");
    }
    (1..=3).for_each(|node| shop.fleet.start_node(node));
    shop.fleet.wait_ready().await;
    prints(&shop, "node replace 1 --dry-run", "a volume of history is lost").await;

    let operation = begin_replacement(&mut shop, 1).await;
    prints(&shop, "node list", "node 1 has the last index").await;
    shop.fleet.kill(1);
    prints(&shop, "node list", "Start it").await;
    shop.fleet.start_node(1);
    prints(&shop, "node list", "Keep the node running").await;
    shop.sell(1).await;
    prints(&shop, "history give-up --yes", "gave up 1 volume").await;
    shop.fleet.done(operation).await;
    shop.fleet.kill(1);
    shop.sell(1).await;
}
