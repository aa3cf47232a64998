//! Recovery from a lost quorum: two of three data directories are destroyed, and `holdfast recover`
//! makes a new cluster from the third.

use std::fs;
use std::time::Duration;

use crate::backup::Job;
use crate::harness::{Answer, Fleet, Plan, SOON, Sluices, hold_path, holdfast, pass, wait_for};
use holdfast_ledger::{ItemName, home_shard};
use serde_json::{Value, json};

async fn place(fleet: &Fleet, node: usize, item: &str, key: &str) -> Answer {
    fleet.place(node, item, key, &json!({"quantity": 1, "buyer": key})).await
}

/// Puts an item on three buckets, so that copies on other shards have to be paused too.
async fn put_spread(fleet: &Fleet, item: &str) {
    let body = json!({"total": 300, "hold": {"ttl_ms": 600_000}, "buckets": 2});
    fleet.put_item(item, &body).await;
    wait_for("all shards have it", SOON, async || {
        let read = fleet.read(1, &format!("/v1/items/{item}/layout")).await;
        let buckets = read.body["buckets"].as_array().map_or_default(Vec::len);
        if buckets == 2 { Ok(()) } else { Err(read.text) }
    })
    .await;
}

/// The holds that were granted, by item: (key, id).
type Granted = Vec<(String, String, String)>;

async fn sell(fleet: &Fleet) -> Granted {
    let mut granted = Granted::new();
    for n in 0..60 {
        let item = ["plain", "spread"][n % 2];
        let key = format!("k-{n}");
        let answer = place(fleet, 1 + n % 3, item, &key).await;
        assert_eq!(answer.status / 100, 2, "{answer:?}");
        let id = answer.body["id"].as_str().expect("an id").to_owned();
        if n % 5 == 0 {
            let sold = fleet.confirm(1, &id, &format!("c-{n}")).await;
            assert_eq!(sold.status, 200, "{sold:?}");
        }
        granted.push((item.to_owned(), key, id));
    }
    granted
}

/// Waits until a node answers for every shard by itself.
async fn serve_recovered(fleet: &mut Fleet, id: usize) {
    fleet.start_node(id);
    fleet.wait_up(id).await;
    wait_for("the new cluster is ready", SOON, async || {
        match fleet.caller(id).get("/readyz").await {
            Ok(ready) if ready.status == 200 => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
}

#[tokio::test]
async fn new_cluster_of_the_last_directory_has_every_hold_and_sells_when_it_is_resumed() {
    let mut fleet =
        Fleet::start(Plan::new(3, 2).by_item().set("checkpoint.interval_ms", 500)).await;
    fleet.put_units("plain", 200).await;
    put_spread(&fleet, "spread").await;
    let granted = sell(&fleet).await;
    fleet.settle().await;
    // The new cluster must ignore the old cluster's roster.
    let drained = holdfast(&["node", "drain", "2", "--url", &fleet.url(1)]);
    assert_eq!(drained.code, Some(0), "{}", drained.output());
    fleet.settle().await;
    let old = fleet.view(1).await.expect("it answers").cluster_id.expect("a cluster");
    let all = fleet.running();
    let dir = fleet.data_dir(3).display().to_string();
    // Recovery refuses the directory of a running node.
    let refused = fleet.recover(&[&dir]);
    assert_eq!(refused.code, Some(3), "{}", refused.output());
    fleet.kill_all(&all);
    let both = [1, 3].map(|id| fleet.data_dir(id).display().to_string());
    let majority = fleet.recover(&[&both[0], &both[1]]);
    assert_eq!(majority.code, Some(4), "{}", majority.output());
    assert!(majority.output().contains("2 of 3 nodes are here"), "{}", majority.output());
    for id in [1, 2] {
        fs::remove_dir_all(fleet.data_dir(id)).expect("destroyed");
    }

    let printed = fleet.recover(&["--json", &dir]);
    println!("{}", printed.output());
    assert_eq!(printed.code, Some(4), "it writes nothing by itself: {}", printed.output());
    assert!(printed.stderr.contains("--accept-loss --sales FILE"), "{}", printed.output());
    let left: Value = serde_json::from_str(&printed.stdout).expect("JSON");
    assert_eq!(left["left"]["paused"], 2, "{left}");
    assert_eq!(left["left"]["doubts"], json!([]), "{left}");
    assert_eq!(left["broken_carts"], json!([]), "{left}");
    let new = fleet.dir().join("new").display().to_string();
    let without = fleet.recover(&[&dir, "--to", &new]);
    assert_eq!(without.code, Some(2), "the loss has to be accepted: {}", without.output());
    let made =
        fleet.recover(&["--json", &dir, "--to", &new, "--accept-loss", "--no-sales", "--yes"]);
    assert_eq!(made.code, Some(0), "{}", made.output());
    let made: Value = serde_json::from_str(&made.stdout).expect("JSON");
    assert_ne!(made["made"]["cluster_id"], json!(old));
    let doctor = holdfast(&["doctor", &new]);
    println!("{}", doctor.output());
    assert_eq!(doctor.code, Some(0), "{}", doctor.output());

    // The old directory is retired, so it cannot found a second cluster.
    let second = fleet.dir().join("second").display().to_string();
    let refused = fleet.recover(&[&dir, "--to", &second, "--accept-loss", "--no-sales", "--yes"]);
    assert_eq!(refused.code, Some(2), "{}", refused.output());
    assert!(refused.output().contains(&new), "{}", refused.output());
    assert!(!fs::exists(&second).expect("looked at"));
    let (status, output) = fleet.start_refused(3).await;
    assert!(!status.success() && output.contains("is given up"), "{output}");

    fleet.set_on(3, "node.data_dir", &new);
    serve_recovered(&mut fleet, 3).await;
    pass(Duration::from_millis(1_500)).await;
    for shard in fleet.view(3).await.expect("it answers").shards {
        assert_eq!(shard.voters, [4], "the old nodes stay out: {shard:?}");
    }
    for item in ["plain", "spread"] {
        let refused = fleet.caller(3).place(item, "new", &json!({"quantity": 1})).await;
        let refused = refused.expect("an answer");
        assert_eq!(refused.status, 503, "{refused:?}");
        assert_eq!(refused.body["reason"], "operator", "{refused:?}");
    }
    for (item, _, id) in &granted {
        let hold = fleet.read_hold(3, id).await;
        assert_eq!(hold.status, 200, "{item}: {hold:?}");
        assert!(["held", "sold"].contains(&hold.body["state"].as_str().unwrap_or("")), "{hold:?}");
    }
    let audit = holdfast(&["audit", "--url", &fleet.url(3)]);
    assert_eq!(audit.code, Some(0), "{}", audit.output());
    for item in ["plain", "spread"] {
        let resumed = holdfast(&["item", "resume", item, "--url", &fleet.url(3)]);
        assert_eq!(resumed.code, Some(0), "{}", resumed.output());
        let again = granted.iter().find(|(of, ..)| of == item).expect("one was granted");
        let replay = place(&fleet, 3, item, &again.1).await;
        assert!(replay.status == 200 || replay.status == 409, "{replay:?}");
        if replay.status == 200 {
            assert_eq!(replay.body["id"], json!(again.2), "one key, one effect");
        }
        let fresh = place(&fleet, 3, item, &format!("fresh-{item}")).await;
        assert_eq!(fresh.status, 201, "{fresh:?}");
    }
    // The recovered node restarts normally.
    fleet.terminate(3);
    let status = fleet.wait_exit(3, Duration::from_secs(10)).await;
    assert_eq!(status.code(), Some(0), "{}", fleet.stderr_of(3));
    serve_recovered(&mut fleet, 3).await;
    let held: u64 = fleet.audit("plain").await.number_of("held");
    let sold: u64 = fleet.audit("plain").await.number_of("sold");
    assert_eq!(held + sold, 31, "30 before and one after");
}

/// Node 3 is down while two carts are placed, and then catches up on the carts' shard only.
#[tokio::test]
async fn lost_line_is_listed_and_a_waiting_buyer_is_served_only_after_the_resume() {
    let (mut fleet, sluices) = Sluices::start(Plan::new(3, 2).by_item()).await;
    let [shirt, lamp] = [0, 1].map(|nth| item_on(0, nth));
    let seat = item_on(1, 0);
    fleet.put_units(&shirt, 5).await;
    fleet.put_units(&seat, 5).await;
    fleet.put_item(&lamp, &json!({"total": 1, "limit_per_buyer": 1, "waiting": {}})).await;
    fleet.settle().await;
    fleet.kill(3);
    let hold = async |item: &str, body: Value| {
        let placed = fleet.place(1, item, "k", &body).await;
        assert_eq!(placed.status / 100, 2, "{placed:?}");
        placed.text_of("id").to_owned()
    };
    let cart =
        |buyer| json!({"buyer": buyer, "quantity": 1, "lines": [{"item": seat, "quantity": 1}]});
    let paid = hold(&shirt, cart("ann")).await;
    let sold = fleet.confirm(1, &paid, "pay").await;
    assert_eq!(sold.status, 200, "{sold:?}");
    hold(&lamp, cart("bob")).await;
    let waiting = hold(&lamp, json!({"buyer": "eve", "quantity": 1, "wait_ms": 600_000})).await;
    wait_for("the sold cart is finished", SOON, async || {
        fleet.settle().await;
        let owing = fleet.metrics(1).await.sum("holdfast_carts_owing", &[]);
        if owing == 0.0 { Ok(()) } else { Err(format!("{owing} carts")) }
    })
    .await;
    let end = fleet.view(1).await.expect("it answers").shards[0].applied;
    sluices.shut(1);
    fleet.start_node(3);
    wait_for("node 3 has the carts", SOON, async || {
        let view = fleet.view(3).await?;
        let has_all = view.shards.first().is_some_and(|shard| shard.applied >= end);
        if has_all { Ok(()) } else { Err(format!("{view:?}")) }
    })
    .await;
    fleet.kill_all(&[1, 2, 3]);

    let [dir, new] =
        [fleet.data_dir(3), fleet.dir().join("new")].map(|it| it.display().to_string());
    let made =
        fleet.recover(&["--json", &dir, "--to", &new, "--accept-loss", "--no-sales", "--yes"]);
    assert_eq!(made.code, Some(4), "{}", made.output());
    let finding = format!("{seat} of tenant default: cart {paid} of buyer \"ann\"");
    assert!(made.stderr.contains(&finding), "{}", made.output());
    let report: Value = serde_json::from_str(&made.stdout).expect("JSON");
    assert_eq!(report["left"]["doubts"][0]["item"], seat, "{report}");
    let broken = json!([{
        "tenant": "default", "cart": paid, "buyer": "ann", "reference": null,
        "sold": [{"line": null, "item": shirt, "state": "sold", "id": paid, "quantity": 1}],
        "missing": [{"line": 0, "item": seat, "state": "lost", "id": null, "quantity": null}],
    }]);
    assert_eq!(report["broken_carts"], broken);

    fleet.set_on(3, "node.data_dir", &new);
    serve_recovered(&mut fleet, 3).await;
    let path = hold_path(&waiting);
    assert_eq!(fleet.read(3, &path).await.text_of("state"), "waiting");
    let resumed = holdfast(&["item", "resume", &lamp, "--url", &fleet.url(3)]);
    assert_eq!(resumed.code, Some(0), "{}", resumed.output());
    assert_eq!(fleet.read(3, &path).await.text_of("state"), "held");
}

/// Returns the `nth` name whose home is `shard` of two.
fn item_on(shard: u16, nth: usize) -> String {
    let names = (0..).map(|n| ItemName { tenant: "default".to_owned(), item: format!("item-{n}") });
    let mut names = names.filter(|name| home_shard(name.borrowed(), 2).0 == shard);
    names.nth(nth).expect("the names do not end").item
}

/// The only remaining log is damaged. With the operator's consent, recovery keeps every entry
/// before the damage.
#[tokio::test]
async fn damaged_log_is_taken_up_to_the_damage_when_the_operator_says_so() {
    let mut fleet = Fleet::start(Plan::new(3, 1)).await;
    fleet.put_units("plain", 200).await;
    let mut before = Vec::new();
    for n in 0..20 {
        before.push(place(&fleet, 1, "plain", &format!("before-{n}")).await);
    }
    fleet.settle().await;
    let segment = fleet.data_dir(3).join("log/0000000000000001.seg");
    let written = || {
        let bytes = fs::read(&segment).expect("its first segment");
        bytes.iter().rposition(|byte| *byte != 0).expect("something was written")
    };
    let end = written();
    for n in 0..20 {
        place(&fleet, 1, "plain", &format!("behind-{n}")).await;
    }
    fleet.settle().await;
    assert!(written() > end + 1_000, "the damage is in the middle of what was synced");
    let all = fleet.running();
    fleet.kill_all(&all);
    let mut bytes = fs::read(&segment).expect("its first segment");
    bytes[end + 500] ^= 0x55;
    fs::write(&segment, bytes).expect("written");
    let dir = fleet.data_dir(3).display().to_string();
    let new = fleet.dir().join("new").display().to_string();
    let refused = fleet.recover(&[&dir]);
    assert_eq!(refused.code, Some(2), "{}", refused.output());
    assert!(refused.output().contains("--damaged-log"), "{}", refused.output());
    let made = fleet.recover(&[
        &dir,
        "--damaged-log",
        "--to",
        &new,
        "--accept-loss",
        "--no-sales",
        "--yes",
    ]);
    assert_eq!(made.code, Some(0), "{}", made.output());
    fleet.set_on(3, "node.data_dir", &new);
    serve_recovered(&mut fleet, 3).await;
    for hold in before {
        let id = hold.body["id"].as_str().expect("an id");
        let found = fleet.read_hold(3, id).await;
        assert_eq!((found.status, found.text_of("state")), (200, "held"), "{found:?}");
    }
    let audit = holdfast(&["audit", "--url", &fleet.url(3)]);
    assert_eq!(audit.code, Some(0), "{}", audit.output());
}

#[tokio::test]
async fn recovery_is_refused_until_the_old_cluster_is_really_lost() {
    let mut fleet = Fleet::start(Plan::new(3, 1)).await;
    fleet.put_units("plain", 100).await;
    fleet.settle().await;
    let [first, second] = [1, 2].map(|id| fleet.data_dir(id).display().to_string());
    let [new, other] = ["new", "other"].map(|name| fleet.dir().join(name).display().to_string());
    let refusal = |fleet: &Fleet, dir: &str| {
        let refused = fleet.recover(&[dir, "--to", &other, "--accept-loss", "--no-sales", "--yes"]);
        assert_eq!(refused.code, Some(2), "{}", refused.output());
        assert!(!fs::exists(&other).expect("looked at"));
        assert!(!fs::exists(format!("{dir}/retired")).expect("looked at"));
        refused.stderr
    };
    fleet.kill(1);
    let output = refusal(&fleet, &first);
    assert!(output.contains("is alive"), "{output}");
    for address in [fleet.http(2), fleet.peer(2)] {
        assert!(output.contains(&format!("{address}: node 2 runs")), "{output}");
    }
    let dry = fleet.recover(&[&first]);
    assert!(dry.code == Some(4) && !dry.output().contains("--accept-loss"), "{}", dry.output());

    fleet.kill(3);
    wait_for("node 2 has lost its quorum", SOON, async || {
        let output = refusal(&fleet, &first);
        if output.contains("can form a majority") { Ok(()) } else { Err(output) }
    })
    .await;

    fleet.kill(2);
    let made = fleet.recover(&[&first, "--to", &new, "--accept-loss", "--no-sales", "--yes"]);
    assert_eq!(made.code, Some(0), "{}", made.output());
    assert!(made.stderr.contains("all other nodes are gone for good"), "{}", made.output());

    // Another directory of the old cluster turns up later.
    fleet.set_on(1, "node.data_dir", &new);
    serve_recovered(&mut fleet, 1).await;
    let output = refusal(&fleet, &second);
    assert!(output.contains("recovered from this one already"), "{output}");
}

/// A peer port had only half a second for its welcome, so a busy node counted as silent.
#[tokio::test]
async fn node_that_answers_late_counts_as_running() {
    let mut fleet = Fleet::start(Plan::new(2, 1).calm()).await;
    fleet.put_units("gig", 5).await;
    fleet.kill(2);
    fleet.freeze(1);
    let recovery = Job::start(&fleet, "recover n2/data --to new --accept-loss --no-sales --yes");
    pass(Duration::from_millis(1_500)).await;
    fleet.thaw(1);
    let refusal = recovery.exits(2).await;
    assert!(refusal.contains(&format!("{}: node 1 runs", fleet.peer(1))), "{refusal}");
}
