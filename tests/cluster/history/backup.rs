//! Filed orders through backups, restores and recoveries, also with volumes that are lost.

use std::fs;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::Path;

use serde_json::json;

use super::{OldShop, PAST_RETENTION, plan, report};
use crate::backup::{Job, names_in, serve};
use crate::changes::clerk::says;
use crate::formats::backup::{SAMPLE_KEY, SAMPLE_PUBLIC_KEY};

const FIRST: &str = "volume 0 of shard 0";

/// Starts a shop with one volume, which its checkpoint lists. It makes no checkpoint by itself.
async fn start(nodes: usize) -> Option<OldShop> {
    let plan = plan(nodes).set("checkpoint.interval_ms", 600_000);
    let shop = Box::pin(OldShop::filed(plan, 2)).await?;
    fs::write(shop.fleet.dir().join("key"), format!("AGE-SECRET-KEY-{SAMPLE_KEY}")).expect("a key");
    shop.checkpoint_on(1).await;
    Some(shop)
}

async fn add_volume(shop: &mut OldShop) {
    shop.sell(1).await;
    shop.file_after(PAST_RETENTION).await;
}

fn damage(file: &Path) {
    let mut bytes = fs::read(file).expect("a volume");
    bytes[20] ^= 1;
    fs::write(file, bytes).expect("written");
}

/// Runs a command that must end by naming the first volume and a remedy.
fn lacks_first(shop: &OldShop, line: &str) {
    let output = shop.exits(line, 4).output();
    assert!(output.contains(FIRST) && output.contains("holdfast history "), "{line}: {output}");
}

/// Starts the node on `new`, and checks that each order is found, and comes back exactly once.
async fn returns_each_once(shop: &mut OldShop) {
    serve(&mut shop.fleet, 1, "new").await;
    shop.wait_whole(1).await;
    shop.exits("reopen --from new.resume.csv", 0);
    shop.finds_all(1).await;
    let clerk = shop.clerk(1);
    for (left, order) in shop.orders.iter().enumerate().rev() {
        let back = |key| Box::pin(clerk.act(order, "return", key, json!({"after_shipment": true})));
        says(back("back").await, "200");
        says(back("back").await, "200");
        back("again").await;
        clerk.has_sold(&format!("mug={left} cap={left}")).await;
    }
    shop.exits("audit", 0);
}

#[tokio::test]
async fn encrypted_backup_restores_the_volumes_of_its_base_and_of_its_log() {
    let Some(mut shop) = start(1).await else { return };
    let encrypt = format!("--encrypt-to {SAMPLE_PUBLIC_KEY}");
    shop.exits(&format!("backup --to backup {encrypt}"), 0);
    add_volume(&mut shop).await;
    Job::follow(&shop.fleet, &encrypt).await.stop().await;
    let verified = report(&shop, "backup verify backup -i key", 0);
    assert_eq!([&verified["bases"], &verified["volumes"]], [1, 2], "{verified}");
    shop.fleet.kill(1);
    assert_eq!(report(&shop, "restore backup -i key", 4)["history"]["volumes"], 2);

    // An interrupted attempt has left a part of its history.
    let new = shop.fleet.dir().join("new");
    fs::create_dir_all(new.join("history/shard-7")).expect("a directory");
    shop.exits("restore backup -i key --to new --accept-loss --no-sales --yes", 2);
    fs::write(new.join("identity.unfinished"), "").expect("written");
    shop.exits("restore backup -i key --to new --accept-loss --no-sales --yes", 0);
    assert_eq!(names_in(&shop.fleet, "new/history", ""), ["shard-0"]);
    Box::pin(returns_each_once(&mut shop)).await;

    // The old cluster's backup also repairs the new one. Only root can try another owner.
    shop.fleet.kill(1);
    fs::remove_dir_all(new.join("history")).expect("removed");
    let _ = chown(new.join("log"), Some(4_242), None);
    assert_eq!(report(&shop, "history restore backup -i key --to new", 0)["restored"], 2);
    let owner = |path: &Path| fs::metadata(path).expect("it exists").uid();
    for path in shop.volumes(1)[1].ancestors().take(3) {
        assert_eq!(owner(path), owner(&new.join("log")), "{path:?}");
    }
    shop.exits("doctor new", 0);
}

#[tokio::test]
async fn backup_and_recovery_take_each_volume_from_any_good_copy() {
    let Some(mut shop) = start(3).await else { return };
    add_volume(&mut shop).await;
    for node in [2, 1] {
        shop.checkpoint_on(node).await;
    }
    add_volume(&mut shop).await;
    let [own, other] = [1, 2].map(|node| shop.volumes(node));
    damage(&own[0]);
    shop.exits(&format!("backup --to backup --url {}", shop.fleet.url(1)), 0);
    assert_eq!(report(&shop, "backup verify backup", 0)["volumes"], 3);
    shop.fleet.kill_all(&[1, 2, 3]);

    let refused = shop.exits("regroup n1/data n2/data n3/data --to new --yes", 2).stderr;
    assert!(refused.contains("--history off"), "{refused}");
    assert!(!shop.fleet.dir().join("new").exists());

    // Each directory has one good file, and only a replay gives the third.
    for file in [&own[0], &other[1], &own[2], &other[2]] {
        fs::write(file, "damaged").expect("written");
    }
    lacks_first(&shop, "recover n1/data");
    shop.exits(
        "recover n1/data n2/data --to new --accept-loss --no-sales --yes --despite-majority",
        0,
    );
    Box::pin(returns_each_once(&mut shop)).await;
}

#[tokio::test]
async fn missing_volume_stops_no_command_and_comes_back_from_an_older_base() {
    let Some(mut shop) = start(1).await else { return };
    let job = format!("backup --to backup --encrypt-to {SAMPLE_PUBLIC_KEY}");
    shop.exits(&job, 0);
    damage(&shop.volumes(1)[0]);
    lacks_first(&shop, &job);
    lacks_first(&shop, "backup --to plain");
    for source in ["plain", "backup -i key", "backup --no-decrypt"] {
        lacks_first(&shop, &format!("backup verify {source}"));
    }
    lacks_first(&shop, "history restore plain --to n1/data");
    assert_eq!(report(&shop, "history restore backup -i key --to n1/data", 0)["restored"], 1);
    shop.wait_whole(1).await;
    shop.finds_all(1).await;

    // The base without the volume is old enough, but does not replace the one before it.
    shop.pass_days(2).await;
    shop.exits(&format!("{job} --keep 1d"), 0);
    assert_eq!(names_in(&shop.fleet, "backup", ".base.age").len(), 3);

    shop.fleet.kill(1);
    shop.exits("doctor n1/data", 0);
    damage(&shop.volumes(1)[0]);
    lacks_first(&shop, "doctor n1/data");
    lacks_first(
        &shop,
        "recover n1/data --to other --accept-loss --no-sales --yes --despite-majority",
    );
    lacks_first(&shop, "doctor other");
    lacks_first(&shop, "restore plain --to new --accept-loss --no-sales --yes");
    shop.exits("history restore backup -i key --to new", 0);
    Box::pin(returns_each_once(&mut shop)).await;
}

#[tokio::test]
async fn volume_that_has_left_the_list_since_the_checkpoint_is_not_missed() {
    let Some(mut shop) = start(1).await else { return };
    shop.sell(1).await;
    shop.file_after(2 * 365).await;
    assert_eq!(shop.volumes(1).len(), 1);
    shop.exits("backup --to backup", 0);
    assert_eq!(report(&shop, "backup verify backup", 0)["volumes"], 1);
    assert_eq!(report(&shop, "history restore backup --to n1/data", 0)["restored"], 0);
    shop.fleet.kill(1);
    shop.exits("doctor n1/data", 0);

    // A history without its node is neither an empty directory nor a foreign one.
    let rest = shop.fleet.dir().join("rest");
    fs::create_dir(&rest).expect("a directory");
    fs::rename(shop.fleet.data_dir(1).join("history"), rest.join("history")).expect("moved");
    shop.exits("doctor rest", 1);
    shop.fleet.set_on(1, "node.data_dir", rest.display());
    let (_, output) = shop.fleet.start_refused(1).await;
    assert!(output.contains("history"), "{output}");
}

#[tokio::test]
async fn volume_that_is_newer_than_the_checkpoint_comes_back_from_the_log_of_a_running_node() {
    let Some(mut shop) = start(1).await else { return };
    shop.exits("backup --to backup", 0);
    add_volume(&mut shop).await;
    fs::remove_file(&shop.volumes(1)[1]).expect("removed");
    let repaired = report(&shop, "history restore backup --to n1/data", 0);
    assert_eq!(repaired, json!({"volumes": 2, "restored": 1, "missing": 0}));
    shop.wait_whole(1).await;
    shop.finds_all(1).await;
}
