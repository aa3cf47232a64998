//! Both builds share a shop and its backups, and a cluster that the release has filled becomes one.

use std::fs;

use serde_json::json;

use super::Build;
use crate::backup::{exits, serve};
use crate::harness::{Fleet, Plan, command_of, finish};
use crate::homes::{Till, exchange_of};
use crate::promises::race::race;
use crate::sales::Accountant;
use crate::shipments::hand_over;

/// The released member keeps the shop at a schema version that it reads.
pub(super) async fn share_a_shop() {
    let mut fleet = Fleet::prepare(Plan::new(2, 4).calm());
    fleet.binary_on(2, Build::Released.binary());
    fleet.unite().await;
    fleet.put_units("cap", 9).await;
    Till { node: 2, ..Till::of(&fleet, "default") }.sell(&["cap"]).await;
    super::compare(&fleet).await;
    exits(&fleet, "backup --to backup", 0);
    fleet.stop_all().await;
    for line in ["backup verify backup", "restore backup --to new --accept-loss"] {
        let mut old = command_of(&Build::Released.binary(), &Vec::from_iter(line.split(' ')));
        let done = finish(old.env("HOLDFAST_URL", fleet.url(1)).current_dir(fleet.dir()));
        assert_eq!(done.code, Some(0), "{done:?}");
    }
    // The release records no version in a directory that it has not served.
    fleet.allow_migration();
    serve(&mut fleet, 1, "new").await;
    Till::of(&fleet, "default").has_taken("cap", [0, 1]).await;
}

pub(super) async fn regroup_and_race() {
    let mut fleet = Fleet::prepare(Plan::new(3, 4).by_item().calm());
    fleet.ids().for_each(|node| fleet.binary_on(node, Build::Released.binary()));
    fleet.unite().await;
    let (till, items) = (Till::of(&fleet, "default"), ["cap", "small", "large"]);
    till.define("ticket", json!({"total": 100, "buckets": 4})).await;
    for item in items {
        fleet.put_units(item, 100).await;
    }
    let mut exchanges = Vec::new();
    for _ in 0..20 {
        exchanges.push(exchange_of(&till.sell(&items).await["lines"][1], "large"));
    }
    let refused = till.send("POST /v1/orders", exchanges[0].clone()).await;
    assert_eq!(refused.text_of("reason"), "several-shards");
    Box::pin(follow_the_manual(&mut fleet)).await;

    for shard in 0..4 {
        hand_over(&fleet, shard, 1 + usize::from(shard) % 3).await;
    }
    let till = Till { node: 2, ..Till::of(&fleet, "default") };
    let exchanging = async {
        for exchange in exchanges {
            assert_eq!(till.order(exchange).await["state"], "sold");
        }
    };
    let (mut counts, ()) = tokio::join!(race(&fleet, "ticket", 10_000, 96), exchanging);
    println!("{counts:?}");
    assert_eq!(counts.remove("201 "), Some(100), "{counts:?}");
    counts.remove("409 insufficient-stock");
    assert_eq!(Vec::from_iter(counts.keys()), ["409 sold-out"]);
    for (item, taken) in [("ticket", [100, 0]), ("small", [0, 0]), ("large", [0, 40])] {
        till.has_taken(item, taken).await;
    }
    super::compare(&fleet).await;
    exits(&fleet, "audit", 0);
    let mut books = Accountant::new(&fleet, "books");
    books.next("", "item");
    assert_eq!(items.map(|item| books.units_of(item)), [20, 0, 40]);
}

/// Runs the commands of `docs/operating/upgrade.md` and `docs/operating/regroup.md`.
async fn follow_the_manual(fleet: &mut Fleet) {
    for node in fleet.ids() {
        super::rolling::stop(fleet, node).await;
        super::rolling::start_upgraded(fleet, node).await;
    }
    exits(fleet, "cluster upgrade --yes", 0);
    exits(fleet, "sales export --to books", 0);
    exits(fleet, "backup --to backup", 0);
    fleet.stop_all().await;
    exits(fleet, "regroup n1/data n2/data n3/data", 0);
    exits(fleet, "regroup n1/data n2/data n3/data --to new --yes", 0);
    serve(fleet, 1, "new").await;
    for node in [2, 3] {
        fs::remove_dir_all(fleet.data_dir(node)).expect("emptied");
        fleet.start_node(node);
        fleet.wait_up(node).await;
    }
    let machines = format!("--machines {},{}", fleet.url(2), fleet.url(3));
    exits(fleet, &format!("reopen {machines} --from new.resume.csv --webhooks --tokens"), 0);
    fleet.wait_ready().await;
    exits(fleet, "sales export --to books --accept-gap", 0);
    exits(fleet, "backup --to backup-2", 0);
}
