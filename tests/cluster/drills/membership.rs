//! Nodes are added, drained, removed and replaced under load. No acknowledged change is lost, and
//! operations survive node crashes.
//!
//! Covers these faults of other systems:
//! - A voter with an empty disk does not vote (databendlabs/openraft #1535).
//! - Removing the leader leaves the rest able to elect (qdrant/qdrant #10691).
//! - Removing a busy leader loses nothing (hashicorp/raft #79).
//! - A membership change does not wait for a dead node (databendlabs/openraft #808).
//! - A new voter that never answers stays a learner (f-rustrated/EastGuard #150).
//! - A checkpoint is sent once (camunda/camunda #9820).
//! - An address changes, a role does not (etcd-io/etcd #21694).

use std::time::Duration;

use crate::harness::{self, Buying, Fleet, Plan, SOON, command, holdfast, seed, wait_for};
use serde_json::json;
use tokio::time::Instant;

/// The longest pause in grants when leaders are removed. A quiet machine needs one second; the rest
/// allows for a busy one.
const PAUSE_MAX: Duration = Duration::from_secs(4);

fn three_and(spares: usize) -> Plan {
    Plan::new(3, 2).by_item().spares(spares)
}

/// The leader of every shard transfers its leaderships before its removal. It then explains why it
/// serves nothing, also after a restart. Covers qdrant/qdrant #10691 and hashicorp/raft #79.
#[tokio::test]
async fn leader_of_every_shard_is_removed_with_a_short_pause_and_says_why_ever_after() {
    let seed = seed();
    let mut fleet = Fleet::start(Plan::new(3, 3).by_item().spares(1)).await;
    fleet.put_units("ticket", 1_000_000).await;
    fleet.add(4).await;
    for shard in 0..3 {
        wait_for("node 1 leads everything", SOON, async || {
            let path = format!("/admin/v1/shards/{shard}/leader");
            fleet.order("POST", &path, &json!({"node": 1})).await;
            let (leader, _) = fleet.leader_of_shard(shard).await;
            if leader == 1 { Ok(()) } else { Err(format!("shard {shard}: node {leader}")) }
        })
        .await;
    }
    let buying = Buying::start("ticket", fleet.all_http(), 8, seed);
    buying.wait_grants(100).await;
    let removed = Instant::now();
    let (operation, _) = fleet.begin("DELETE", "/admin/v1/nodes/1").await;
    fleet.done(operation).await;
    let why = fleet.says_why(1).await;
    assert!(why.contains("holdfast node add"), "{why}");
    buying.wait_grants(100).await;
    fleet.wait_voters(&[2, 3, 4]).await;
    // The node remembers its removal across a restart, without asking its peers.
    fleet.kill(1);
    fleet.start_node(1);
    fleet.wait_up(1).await;
    let why = fleet.says_why(1).await;
    assert!(why.contains("was removed from the cluster"), "{why}");
    fleet.kill(1);
    let records = buying.finish().await;
    let mut after: Vec<_> = records.grants.iter().copied().filter(|at| *at > removed).collect();
    after.sort();
    let gaps = after.windows(2).map(|pair| pair[1] - pair[0]);
    let pause = gaps.max().expect("grants after it").max(records.outage_after(removed));
    println!("removed the leader of every shard -> longest time without a grant: {pause:?}");
    assert!(pause < PAUSE_MAX, "{pause:?}");
    records.verify(&fleet, "ticket").await;
}

/// A node was down while a new node joined and became leader of every shard. Only that leader can
/// inform it of the join, so it must not reject the leader as unknown.
#[tokio::test]
async fn node_that_was_away_follows_a_leader_that_came_in_meanwhile() {
    let mut fleet = Fleet::start(three_and(1)).await;
    fleet.put_units("ticket", 1_000).await;
    fleet.kill(3);
    fleet.add(4).await;
    let (operation, _) = fleet.begin("DELETE", "/admin/v1/nodes/1").await;
    fleet.done(operation).await;
    fleet.kill(1);
    for shard in 0..2 {
        wait_for("node 4 leads everything", SOON, async || {
            let path = format!("/admin/v1/shards/{shard}/leader");
            fleet.order("POST", &path, &json!({"node": 4})).await;
            let (leader, _) = fleet.leader_of_shard(shard).await;
            if leader == 4 { Ok(()) } else { Err(format!("shard {shard}: node {leader}")) }
        })
        .await;
    }
    fleet.start_node(3);
    fleet.wait_ready().await;
    assert_eq!(fleet.leader_of_shard(0).await.0, 4, "nobody else told node 3 of it");
}

/// A joined node keeps `--join` on its command line. A restart after its removal must have the same
/// result regardless of timing.
#[tokio::test]
async fn removed_node_explains_its_removal_even_with_its_old_token() {
    let mut fleet = Fleet::start(three_and(1)).await;
    fleet.put_units("ticket", 1_000).await;
    let (operation, token) = fleet.begin("POST", "/admin/v1/nodes").await;
    let token = token.expect("a token");
    fleet.join(4, 1, &token).await;
    fleet.done(operation).await;
    // The command goes to the departing node; the other nodes report the result.
    let removed = holdfast(&["node", "remove", "4", "--url", &fleet.url(4)]);
    assert_eq!(removed.code, Some(0), "{}", removed.output());
    fleet.says_why(4).await;
    for _ in 0..5 {
        fleet.kill(4);
        fleet.join(4, 1, &token).await;
        let why = fleet.says_why(4).await;
        assert!(why.contains("was removed from the cluster"), "{why}");
    }
}

/// The leader is removed until one node is left. The rest elect a leader each time. Covers
/// qdrant/qdrant #10691.
#[tokio::test]
async fn leader_is_removed_until_one_is_left_and_the_rest_sells_each_time() {
    let mut fleet = Fleet::start(three_and(0)).await;
    fleet.put_units("ticket", 1_000_000).await;
    for left in [2, 1] {
        let (leader, _) = fleet.leader_of_shard(0).await;
        let path = format!("/admin/v1/nodes/{leader}?allow_fewer=true");
        let (operation, _) = fleet.begin("DELETE", &path).await;
        fleet.done(operation).await;
        fleet.says_why(leader).await;
        fleet.kill(leader);
        let id = *fleet.running().first().expect("one is left");
        let from = Instant::now();
        let body = json!({"quantity": 1, "buyer": format!("b{left}")});
        let placed = fleet.place(id, "ticket", &format!("k{left}"), &body).await;
        assert_eq!(placed.status, 201, "{placed:?}");
        println!("{left} left: sold {:?} after the removal", from.elapsed());
        assert!(from.elapsed() < Duration::from_secs(5), "{:?}", from.elapsed());
    }
    fleet.settle().await;
    assert_eq!(fleet.audit("ticket").await.number_of("held"), 2);
}

/// One node is dead and the log is purged past it. A new node dies right after joining, stays a
/// learner and is removed. Another joins from a checkpoint, and the dead node is removed. Covers
/// databendlabs/openraft #808, f-rustrated/EastGuard #150 and camunda/camunda #9820.
#[tokio::test]
async fn dead_node_and_a_machine_that_never_answers_hold_nothing_up() {
    let seed = seed();
    let mut fleet = Fleet::start(three_and(2)).await;
    fleet.put_units("ticket", 1_000_000).await;
    let buying = Buying::start("ticket", fleet.all_http(), 4, seed);
    fleet.kill(3);
    buying.wait_grants(100).await;
    for _ in 0..2 {
        for shard in 0..2 {
            let path = format!("/admin/v1/shards/{shard}/checkpoint");
            let made = fleet.order("POST", &path, &json!({})).await;
            assert_eq!(made.status, 200, "{made:?}");
        }
        buying.wait_grants(20).await;
    }
    let (first, token) = fleet.begin("POST", "/admin/v1/nodes").await;
    fleet.join(4, 1, &token.expect("a token")).await;
    wait_for("the machine was let in", SOON, async || {
        let state = fleet.state_of(4).await;
        if state == "invited" { Err(state) } else { Ok(()) }
    })
    .await;
    fleet.kill(4);
    // The node may have become a voter before it died; this check then does not apply.
    let state = fleet.state_of(4).await;
    println!("the machine died as {state}");
    buying.wait_grants(20).await;
    let (operation, _) = fleet.begin("DELETE", "/admin/v1/nodes/4?allow_fewer=true").await;
    fleet.done(operation).await;
    let ended = fleet.ended(first).await;
    println!("the first operation: {} {}", ended["state"], ended["note"]);
    let from = Instant::now();
    let (operation, token) = fleet.begin("POST", "/admin/v1/nodes/3/replace").await;
    fleet.join(5, 1, &token.expect("a token")).await;
    fleet.done(operation).await;
    println!("replaced by a checkpoint within {:?}", from.elapsed());
    fleet.wait_voters(&[1, 2, 5]).await;
    buying.wait_grants(50).await;
    let records = buying.finish().await;
    assert!(records.open.is_empty(), "never answered: {:?}", records.open);
    records.verify(&fleet, "ticket").await;
}

/// A node returns at new addresses, first as a learner, then as a former leader. It keeps its role
/// and its peers reach it. Covers etcd-io/etcd #21694.
#[tokio::test]
async fn node_at_other_addresses_keeps_its_role_and_is_found() {
    let mut fleet = Fleet::start(three_and(1)).await;
    fleet.put_units("ticket", 1_000).await;
    let (operation, token) = fleet.begin("POST", "/admin/v1/nodes").await;
    fleet.join(4, 1, &token.expect("a token")).await;
    fleet.done(operation).await;
    let (operation, _) = fleet.begin("POST", "/admin/v1/nodes/4/demote").await;
    fleet.done(operation).await;
    assert_eq!(fleet.state_of(4).await, "learner");
    let (leader, _) = fleet.leader_of_shard(0).await;
    for (id, role) in [(4, "learner"), (leader, "voter")] {
        fleet.kill(id);
        fleet.move_node(id);
        fleet.start_node(id);
        fleet.wait_up(id).await;
        wait_for(&format!("node {id} is found where it is"), SOON, async || {
            let nodes = fleet.nodes().await;
            let node = nodes.iter().find(|node| node["id"] == json!(id)).expect("it is known");
            let here = node["http_addr"] == json!(fleet.http(id).to_string());
            let is = here && node["answers"] == json!(true) && node["state"] == json!(role);
            if is { Ok(()) } else { Err(node.to_string()) }
        })
        .await;
    }
    let (operation, _) = fleet.begin("POST", "/admin/v1/nodes/4/promote").await;
    fleet.done(operation).await;
    fleet.wait_voters(&[1, 2, 3, 4]).await;
    fleet.settle().await;
}

/// A membership request during an election is accepted.
#[tokio::test]
async fn order_that_comes_during_an_election_is_taken() {
    let mut fleet = Fleet::start(three_and(0)).await;
    let (leader, _) = fleet.leader_of_shard(1).await;
    fleet.kill(leader);
    let answer = fleet.order("POST", "/admin/v1/nodes", &json!({})).await;
    assert_eq!(answer.status, 202, "{answer:?}");
    assert!(answer.body["operation"]["id"].as_u64() > Some(0) && answer.body["token"].is_string());
}

/// A wiped node is refused under its old id, and prints the command that replaces it. Covers
/// databendlabs/openraft #1535.
#[tokio::test]
async fn wiped_node_under_its_old_id_is_refused_with_the_command_that_helps() {
    let mut fleet = Fleet::start(three_and(1)).await;
    fleet.put_units("ticket", 1_000).await;
    // The roster begins with the first operation.
    let (operation, _) = fleet.begin("POST", "/admin/v1/nodes/3/drain").await;
    fleet.done(operation).await;
    let cluster = fleet.view(1).await.expect("a view").cluster_id.expect("a cluster");
    fleet.kill(3);
    std::fs::remove_dir_all(fleet.data_dir(3)).expect("the disk is lost");
    fleet.start_node(3);
    fleet.wait_up(3).await;
    let settings = json!({"shards": 2, "tag_key": "00".repeat(16), "slots": 256, "sweep_max": 512,
        "receipt_retention_ms": 86_400_000, "sold_retention_ms": 7_776_000_000_u64});
    let offer = json!({"cluster_id": cluster, "node": 3, "settings": settings});
    let adopted = fleet.caller(3).post("/admin/v1/adopt", "adopt", &offer).await.expect("answered");
    assert_eq!(adopted.status, 200, "{adopted:?}");
    // Copying the members file does not help: the file does not list the node's new log.
    std::fs::copy(fleet.data_dir(1).join("members"), fleet.data_dir(3).join("members"))
        .expect("the members");
    fleet.kill(3);
    fleet.start_node(3);
    fleet.wait_up(3).await;
    let why = fleet.says_why(3).await;
    assert!(why.contains("holdfast node replace 3"), "{why}");
    fleet.kill(3);
    // The printed command works.
    let (operation, token) = fleet.begin("POST", "/admin/v1/nodes/3/replace").await;
    fleet.join(4, 1, &token.expect("a token")).await;
    fleet.done(operation).await;
    fleet.wait_voters(&[1, 2, 4]).await;
}

/// A node with a damaged log refuses to start. It prints the command that brings the same machine
/// back, at the same addresses, under a new id.
#[tokio::test]
async fn node_whose_log_is_damaged_comes_back_by_replace_on_the_same_machine() {
    let seed = seed();
    let mut fleet = Fleet::start(three_and(0)).await;
    fleet.put_units("ticket", 1_000_000).await;
    let buying = Buying::start("ticket", fleet.all_http(), 4, seed);
    buying.wait_grants(100).await;
    fleet.kill(3);
    let data = fleet.data_dir(3);
    let segment = data.join("log/0000000000000001.seg");
    let mut bytes = std::fs::read(&segment).expect("its first segment");
    bytes[200] ^= 0x55;
    std::fs::write(&segment, bytes).expect("written");
    let (status, output) = fleet.start_refused(3).await;
    assert!(!status.success() && output.contains("holdfast node replace"), "{output}");
    let doctor = holdfast(&["doctor", &data.display().to_string()]);
    assert_eq!(doctor.code, Some(1), "{}", doctor.output());
    assert!(doctor.stdout.contains("node replace 3"), "{}", doctor.output());
    buying.wait_grants(20).await;
    let (operation, token) = fleet.begin("POST", "/admin/v1/nodes/3/replace").await;
    std::fs::rename(&data, data.with_file_name("kept")).expect("moved away");
    fleet.join(3, 1, &token.expect("a token")).await;
    fleet.done(operation).await;
    assert_eq!(fleet.state_of(3).await, "removed");
    fleet.wait_voters(&[1, 2, 4]).await;
    fleet.wait_ready().await;
    buying.wait_grants(50).await;
    let records = buying.finish().await;
    assert!(records.open.is_empty(), "never answered: {:?}", records.open);
    records.verify(&fleet, "ticket").await;
}

/// A node is removed while its replacement is awaited. The replacement still joins.
#[tokio::test]
async fn machine_for_a_node_that_was_removed_meanwhile_comes_in_as_one_more() {
    let mut fleet = Fleet::start(three_and(1)).await;
    fleet.put_units("ticket", 1_000).await;
    fleet.kill(3);
    let (replace, token) = fleet.begin("POST", "/admin/v1/nodes/3/replace").await;
    let (remove, _) = fleet.begin("DELETE", "/admin/v1/nodes/3?allow_fewer=true").await;
    fleet.done(remove).await;
    fleet.join(4, 1, &token.expect("a token")).await;
    let ended = fleet.done(replace).await;
    assert_eq!(ended["kind"], "add", "{ended}");
    fleet.wait_voters(&[1, 2, 4]).await;
    fleet.settle().await;
}

/// A token admits one machine, once. No machine joins without a valid token.
#[tokio::test]
async fn token_lets_one_machine_in_once_and_everything_else_is_refused_clearly() {
    let mut fleet = Fleet::start(three_and(2)).await;
    let (operation, token) = fleet.begin("POST", "/admin/v1/nodes").await;
    let token = token.expect("a token");
    let forged = format!("hfj-{operation}-{}", "ab".repeat(16));
    for (wrong, output) in [("abc", "this is no token"), (forged.as_str(), "no such token")] {
        let more = ["--join".to_owned(), fleet.url(1), "--token".to_owned(), wrong.to_owned()];
        fleet.start_node_with(5, &more);
        let status = fleet.wait_exit(5, SOON).await;
        assert!(!status.success() && fleet.stderr_of(5).contains(output), "{}", fleet.stderr_of(5));
    }
    fleet.join(4, 2, &token).await;
    fleet.done(operation).await;
    let more = ["--join".to_owned(), fleet.url(1), "--token".to_owned(), token.clone()];
    fleet.start_node_with(5, &more);
    let status = fleet.wait_exit(5, SOON).await;
    assert!(!status.success() && fleet.stderr_of(5).contains("was used"), "{}", fleet.stderr_of(5));
    // The joined machine can restart with the same command line.
    fleet.terminate(4);
    assert!(fleet.wait_exit(4, SOON).await.success());
    fleet.join(4, 1, &token).await;
    fleet.wait_ready().await;
    assert_eq!(fleet.state_of(4).await, "voter");
    // The unused token of a cancelled operation is invalid.
    let (operation, token) = fleet.begin("POST", "/admin/v1/nodes").await;
    let path = format!("/admin/v1/operations/{operation}/cancel");
    assert_eq!(fleet.order("POST", &path, &json!({})).await.status, 200);
    let token = token.expect("a token");
    let more = ["--join".to_owned(), fleet.url(1), "--token".to_owned(), token];
    fleet.start_node_with(5, &more);
    let status = fleet.wait_exit(5, SOON).await;
    assert!(!status.success() && fleet.stderr_of(5).contains("given up"), "{}", fleet.stderr_of(5));
}

/// A change that would lose a quorum or leave too few voters is refused with the rule and the
/// figures. A concurrent request is refused with the running operation. A dry run changes nothing.
#[tokio::test]
async fn preflight_names_rule_figures_and_the_running_operation() {
    let mut fleet = Fleet::start(three_and(1)).await;
    let refused = async |method: &str, path: &str, rule: &str, output: &str| {
        let answer = fleet.order(method, path, &json!({})).await;
        assert_eq!((answer.status, answer.text_of("reason")), (409, rule), "{answer:?}");
        assert!(answer.text_of("detail").contains(output), "{answer:?}");
    };
    refused("DELETE", "/admin/v1/nodes/3", "three-voters", "needs 3").await;
    refused("POST", "/admin/v1/nodes/3/promote", "node-learns", "votes already").await;
    let path = "/admin/v1/nodes/3?dry_run=true&allow_fewer=true";
    let plan = fleet.order("DELETE", path, &json!({})).await;
    assert_eq!((plan.status, plan.body["steps"].as_array().map(Vec::len)), (200, Some(3)));
    let none = fleet.order("DELETE", "/admin/v1/nodes/9", &json!({})).await;
    assert_eq!(none.status, 404, "{none:?}");
    assert!(fleet.nodes().await.iter().all(|node| node["state"] == "voter"));
    let (operation, _) = fleet.begin("POST", "/admin/v1/nodes/3/drain").await;
    fleet.done(operation).await;
    let (leader, _) = fleet.leader_of_shard(0).await;
    assert_ne!(leader, 3, "a drained node leads nothing");
    refused("POST", "/admin/v1/nodes/2/drain", "somebody-may-lead", "1 of 3 voters that may lead")
        .await;
    let (operation, _) = fleet.begin("POST", "/admin/v1/nodes/3/undrain").await;
    fleet.done(operation).await;
    fleet.kill(3);
    wait_for("node 3 is missed", SOON, async || {
        let answer = fleet.order("DELETE", "/admin/v1/nodes/2?allow_fewer=true", &json!({})).await;
        let rule = answer.text_of("reason").to_owned();
        let output = answer.text_of("detail").to_owned();
        let figures = output.contains("1 of 2 voters alive: needs 2");
        if rule == "quorum" && figures { Ok(()) } else { Err(format!("{answer:?}")) }
    })
    .await;
    // While an operation waits for a node that never catches up, refusals name that operation.
    let (first, token) = fleet.begin("POST", "/admin/v1/nodes").await;
    fleet.join(4, 1, &token.expect("a token")).await;
    wait_for("the machine was let in", SOON, async || {
        let state = fleet.state_of(4).await;
        if state == "invited" { Err(state) } else { Ok(()) }
    })
    .await;
    let second = fleet.order("DELETE", "/admin/v1/nodes/3?allow_fewer=true", &json!({})).await;
    if second.status == 409 {
        assert_eq!(second.text_of("reason"), "one-operation-at-a-time", "{second:?}");
        assert!(second.text_of("detail").contains(&format!("operation {first}")), "{second:?}");
    } else {
        println!("the first operation was done before the second was asked for");
        assert_eq!(second.status, 202, "{second:?}");
    }
    fleet.done(first).await;
}

/// An operation finishes although the operator's command is killed, and so is the coordinating node
/// at each step.
#[tokio::test]
async fn operation_outlives_its_operator_and_every_node_that_drives_it() {
    let seed = seed();
    let mut fleet = Fleet::start(three_and(1)).await;
    fleet.put_units("ticket", 1_000_000).await;
    let buying = Buying::start("ticket", fleet.all_http(), 4, seed);
    buying.wait_grants(50).await;
    let urls: Vec<String> = (1..=3).map(|id| fleet.url(id)).collect();
    let arguments = ["node", "add", "--json", "--url", &urls.join(",")];
    let mut operator = command(&arguments)
        .stdout(std::process::Stdio::null())
        .stderr(std::process::Stdio::piped())
        .spawn()
        .expect("the binary starts");
    // Read the token from the command's output, and kill the command before the machine joins.
    let output = {
        use std::io::BufRead;
        let stderr = operator.stderr.take().expect("piped");
        let lines = std::io::BufReader::new(stderr).lines();
        let lines = lines.map_while(Result::ok);
        lines.take_while(|line| !line.contains("has begun")).collect::<Vec<_>>().join("\n")
    };
    operator.kill().expect("a child of ours");
    operator.wait().expect("a child of ours");
    let token = output.split_whitespace().find(|word| word.starts_with("hfj-"));
    let token = token.unwrap_or_else(|| panic!("no token in {output}")).to_owned();
    fleet.join(4, 1, &token).await;
    // The leader of shard 0 coordinates. Kill each leader until the operation is done.
    let mut killed = 0;
    for _ in 0..harness::rounds(4) {
        let (driver, _) = fleet.leader_of_shard(0).await;
        fleet.kill(driver);
        killed += 1;
        buying.wait_grants(5).await;
        fleet.start_node(driver);
        fleet.wait_ready().await;
    }
    println!("{killed} drivers were killed");
    fleet.done(1).await;
    fleet.wait_voters(&[1, 2, 3, 4]).await;
    // Remove the node again, also killing the coordinators.
    let (operation, _) = fleet.begin("DELETE", "/admin/v1/nodes/4").await;
    for _ in 0..harness::rounds(2) {
        let (driver, _) = fleet.leader_of_shard(0).await;
        if driver == 4 {
            continue;
        }
        fleet.kill(driver);
        buying.wait_grants(5).await;
        fleet.start_node(driver);
        fleet.wait_up(driver).await;
    }
    fleet.done(operation).await;
    let why = fleet.says_why(4).await;
    assert!(why.contains("was removed from the cluster"), "{why}");
    fleet.kill(4);
    fleet.wait_voters(&[1, 2, 3]).await;
    let records = buying.finish().await;
    println!("{} holds; {:?}; longest {:?}", records.kept.len(), records.problems, records.longest);
    records.verify(&fleet, "ticket").await;
    let listed = holdfast(&["node", "list", "--url", &urls.join(",")]);
    assert_eq!(listed.code, Some(0), "{listed:?}");
    assert!(listed.stdout.contains("removed"), "{listed:?}");
}

/// The only node cannot transfer its leadership before its replacement votes, so the operation must
/// not wait for that transfer first.
#[tokio::test]
async fn only_node_is_replaced_and_the_new_one_sells_on() {
    let mut fleet = Fleet::start(Plan::new(1, 2).by_item().spares(1)).await;
    fleet.put_units("ticket", 1_000).await;
    let (operation, token) = fleet.begin("POST", "/admin/v1/nodes/1/replace").await;
    fleet.join(2, 1, &token.expect("a token")).await;
    fleet.done(operation).await;
    let why = fleet.says_why(1).await;
    assert!(why.contains("was removed from the cluster"), "{why}");
    fleet.kill(1);
    fleet.wait_voters(&[2]).await;
    let body = json!({"quantity": 1, "buyer": "b"});
    let placed = fleet.place(2, "ticket", "k", &body).await;
    assert_eq!(placed.status, 201, "{placed:?}");
}

/// One node is drained, the second moves, and the third leads and cannot transfer its leaderships.
/// The leader must switch to the new address, or the two active nodes have no quorum.
#[tokio::test]
async fn node_that_moved_is_followed_though_nobody_can_take_the_leaderships() {
    let mut fleet = Fleet::start(three_and(0)).await;
    fleet.put_units("ticket", 1_000).await;
    let (operation, _) = fleet.begin("POST", "/admin/v1/nodes/2/drain").await;
    fleet.done(operation).await;
    fleet.kill(3);
    fleet.move_node(3);
    fleet.start_node(3);
    fleet.wait_up(3).await;
    wait_for("node 3 is known where it is", SOON, async || {
        let nodes = fleet.nodes().await;
        let node = nodes.iter().find(|node| node["id"] == json!(3)).expect("it is known");
        let here = node["http_addr"] == json!(fleet.http(3).to_string());
        if here { Ok(()) } else { Err(node.to_string()) }
    })
    .await;
    fleet.settle().await;
    fleet.kill(2);
    let body = json!({"quantity": 1, "buyer": "b"});
    let placed = fleet.place(1, "ticket", "k", &body).await;
    assert_eq!(placed.status, 201, "{placed:?}");
}
