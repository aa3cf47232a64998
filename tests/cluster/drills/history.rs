//! History on damaged and full disks. `power_cuts/history.rs` cuts the power.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use super::disk::SmallDisk;
use crate::access::call;
use crate::backup::checkpoint;
use crate::changes::clerk::says;
use crate::harness::{Dice, Fleet, SOON, hold_path, seed, wait_for};
use crate::history::{NINE_YEARS, OldShop, PAST_RETENTION, paths_in, plan};
use crate::orders::basket;
use crate::shipments::hand_over;
use crate::skip::skip;

const CHECKPOINT: &str = "POST /admin/v1/shards/0/checkpoint";

#[derive(Debug, Clone, Copy)]
enum HistoryDamage {
    FlippedVolume,
    FlippedIndex,
    DeletedVolume,
    DeletedIndex,
    DeletedBoth,
}

fn flip_a_bit(file: &Path, dice: &mut Dice) {
    let mut bytes = fs::read(file).expect("a file");
    let at = dice.below(bytes.len() as u64) as usize;
    bytes[at] ^= 1 << dice.below(8);
    fs::write(file, bytes).expect("written");
}

/// Waits until a node has flushed its index, and returns that directory.
pub(super) async fn flushed_index(fleet: &Fleet, node: usize) -> PathBuf {
    wait_for("a flushed index", SOON, async || {
        let found = paths_in(fleet.data_dir(node).join("history/shard-0"));
        // The file begins with the number of the manifest, and the first manifest has no table.
        let is_flushed = |dir: &&PathBuf| {
            fs::read(dir.join("current")).is_ok_and(|bytes| !bytes.starts_with(&[0; 8]))
        };
        found.iter().find(is_flushed).cloned().ok_or_else(|| format!("{found:?}"))
    })
    .await
}

/// Starts a cluster with two volumes that node 1 cannot make again from its log. The second has
/// the last order.
async fn with_two_volumes(nodes: usize, orders: usize) -> Option<OldShop> {
    let mut shop = OldShop::filed(plan(nodes), orders - 1).await?;
    shop.sell(1).await;
    shop.file_after(PAST_RETENTION).await;
    shop.checkpoint_on(1).await;
    assert_eq!(shop.volumes(1).len(), 2);
    Some(shop)
}

/// Checks that a node finds every order, sells a new one, and takes back an old one.
pub(super) async fn trades(shop: &mut OldShop, node: usize, old: usize) {
    shop.finds_all(node).await;
    shop.sell(1).await;
    let clerk = shop.clerk(node);
    says(clerk.place(&format!("o{old}"), "mug cap").await, "409 hold-confirmed");
    clerk.does(&shop.orders[old], "return", json!({"after_shipment": true})).await;
}

#[tokio::test]
async fn leader_with_damaged_history_finds_every_order_sells_and_mends_its_files() {
    use HistoryDamage::{DeletedBoth, DeletedIndex, DeletedVolume, FlippedIndex, FlippedVolume};
    let damages = [FlippedVolume, FlippedIndex, DeletedVolume, DeletedIndex, DeletedBoth];
    let Some(mut shop) = Box::pin(with_two_volumes(3, 12)).await else { return };
    let (mut dice, volume) = (Dice(seed()), shop.volumes(1).remove(0));
    let good = fs::read(&volume).expect("a volume");
    let cases = damages.into_iter().flat_map(|damage| [(damage, false), (damage, true)]);
    for (round, (damage, is_stopped)) in cases.enumerate() {
        println!("{damage:?}, stopped: {is_stopped}");
        let index = flushed_index(&shop.fleet, 1).await;
        if is_stopped {
            shop.fleet.kill(1);
        }
        // Unlike a removal, a rename cannot fail because the node creates a file meanwhile.
        let bin = shop.fleet.dir().join(format!("bin-{round}"));
        let delete = |path: &Path| fs::rename(path, &bin).expect("moved away");
        match damage {
            FlippedVolume => flip_a_bit(&volume, &mut dice),
            FlippedIndex => flip_a_bit(&paths_in(index.join("tables"))[0], &mut dice),
            DeletedVolume => delete(&volume),
            DeletedIndex => delete(&index),
            DeletedBoth => delete(&shop.fleet.data_dir(1).join("history")),
        }
        if is_stopped {
            shop.fleet.start_node(1);
            shop.fleet.wait_ready().await;
        }
        hand_over(&shop.fleet, 0, 1).await;
        Box::pin(trades(&mut shop, 1, round)).await;
        // An idle node looks at its directory once a minute, and at once after a failed read.
        if matches!(damage, DeletedIndex) && !is_stopped {
            shop.pass_days(0).await;
        }
        wait_for("the volume is fetched", SOON, async || {
            let bytes = fs::read(&volume).map_err(|error| error.to_string())?;
            if bytes == good { Ok(()) } else { Err("it is damaged".to_owned()) }
        })
        .await;
        shop.wait_whole(1).await;
    }
    shop.fleet.settle().await;
    shop.clerk(1).has_sold("mug=12 cap=12").await;
}

/// Checks that every call that needs the first order gets 503.
async fn is_unavailable(shop: &OldShop) {
    let path = hold_path(shop.orders[0]["id"].as_str().expect("an id"));
    for (line, body) in [
        (&*format!("GET {path}"), Value::Null),
        (&format!("GET {path}?consistency=local"), Value::Null),
        ("GET /v1/orders?reference=o0", Value::Null),
        ("GET /v1/holds?buyer=ann", Value::Null),
        ("GET /v1/receipts/o0?order=true&buyer=ann", Value::Null),
        ("POST /v1/receipts/o0/void", json!({"order": true, "buyer": "ann"})),
        ("POST /v1/orders", basket("o0", &["mug", "cap"])),
        (&format!("POST {path}/return"), json!({"after_shipment": true})),
    ] {
        let request = call("", line).key("o0");
        let request = if body.is_null() { request } else { request.json(body) };
        let answer = request.on(&mut shop.fleet.caller(1)).await;
        assert_eq!((answer.status, answer.slug()), (503, "not-serving"), "{line}: {}", answer.text);
    }
}

#[tokio::test]
async fn order_whose_last_copy_is_lost_answers_503_until_the_file_is_back() {
    let Some(mut shop) = Box::pin(with_two_volumes(1, 2)).await else { return };
    let (volume, index) = (shop.volumes(1).remove(0), flushed_index(&shop.fleet, 1).await);
    let copy = shop.fleet.dir().join("copy");
    fs::copy(&volume, &copy).expect("copied");
    flip_a_bit(&volume, &mut Dice(seed()));
    for loses_index in [false, true] {
        is_unavailable(&shop).await;
        shop.clerk(1).reread(&shop.orders[1]).await;
        shop.sell(1).await;
        shop.fleet.kill(1);
        if loses_index {
            fs::remove_dir_all(&index).expect("removed");
        }
        shop.fleet.start_node(1);
        shop.fleet.wait_ready().await;
    }
    // Now any key may be in the lost volume. The orders in memory need no lookup.
    shop.clerk(1).does(&shop.orders[2], "return", json!({"after_shipment": true})).await;
    is_unavailable(&shop).await;
    fs::rename(&copy, &volume).expect("moved back");
    shop.wait_whole(1).await;
    Box::pin(trades(&mut shop, 1, 0)).await;
    shop.clerk(1).has_sold("mug=3").await;
}

/// Volume 0 is verified in the first minute of each week of Unix time.
#[tokio::test]
async fn idle_node_finds_a_damaged_volume_in_its_weekly_check_and_not_at_its_start() {
    const WEEK_S: i64 = 7 * 86_400;
    let Some(mut shop) = Box::pin(OldShop::filed(plan(1), 1)).await else { return };
    shop.checkpoint_on(1).await;
    flushed_index(&shop.fleet, 1).await;
    flip_a_bit(&shop.volumes(1)[0], &mut Dice(seed()));
    let now = || jiff::Timestamp::now().as_second();
    let check_at = ((now() + NINE_YEARS * 86_400) / WEEK_S + 2) * WEEK_S;
    let report =
        async |fleet: &Fleet| fleet.read(1, "/admin/v1/history").await.body["shards"][0].take();

    shop.clock.restart_at(&mut shop.fleet, check_at - 3_600 - now()).await;
    shop.wait_whole(1).await;
    assert_eq!(report(&shop.fleet).await["damages"], 0);

    shop.clock.restart_at(&mut shop.fleet, check_at - 15 - now()).await;
    wait_for("the volume is reported as lost", 2 * SOON, async || {
        let shard = report(&shop.fleet).await;
        let is_found = shard["damages"] == 1 && shard["lost"] == json!([0]);
        if is_found { Ok(()) } else { Err(shard.to_string()) }
    })
    .await;
}

/// A checkpoint would end the replay of the entry that makes the volume.
#[tokio::test]
async fn volume_without_room_is_served_from_memory_and_outlasts_a_kill() {
    let Some(mut shop) = OldShop::start(plan(1)).await else { return };
    let Some(disk) = SmallDisk::mount(&shop.fleet.data_dir(1).join("history"), 1) else {
        return skip("the right to mount a tmpfs");
    };
    disk.fill(0);
    shop.sell(4).await;
    shop.pass_days(NINE_YEARS).await;
    shop.wait_records(1, 0).await;
    for old in 0..2 {
        Box::pin(trades(&mut shop, 1, old)).await;
        let refused = call("", CHECKPOINT).json(json!({})).on(&mut shop.fleet.caller(1)).await;
        assert!(refused.status >= 400 && shop.volumes(1).is_empty(), "{}", refused.text);
        shop.pass_days(0).await;
    }
    disk.free();
    shop.wait_whole(1).await;
    checkpoint(&shop.fleet, 1).await;
    shop.pass_days(0).await;
    Box::pin(trades(&mut shop, 1, 2)).await;
}

#[tokio::test]
async fn node_with_a_full_disk_gets_its_volumes_when_it_has_room() {
    let fleet = Fleet::prepare(plan(3));
    let Some(disk) = SmallDisk::mount(&fleet.data_dir(3), 64) else {
        return skip("the right to mount a tmpfs");
    };
    let Some(mut shop) = OldShop::on(fleet).await else { return };
    shop.sell(3).await;
    shop.pass_days(30).await;
    hand_over(&shop.fleet, 0, 1).await;
    disk.fill(0);
    shop.clerk(1).grant("PUT /admin/v1/limits", json!({"sold_retention_ms": 86_400_000})).await;
    shop.wait_records(1, 0).await;
    Box::pin(trades(&mut shop, 2, 0)).await;
    assert_eq!(shop.volumes(3), Vec::<PathBuf>::new());
    disk.free();
    shop.fleet.settle().await;
    shop.wait_whole(3).await;
    shop.fleet.kill(1);
    Box::pin(trades(&mut shop, 3, 1)).await;
    drop(disk);
}
