//! `node add --machine` and `ready` on real nodes. `packaging/tests` replaces a node this way.

use serde_json::{Value, json};

use crate::harness::{Fleet, Plan, holdfast};

async fn cluster_and_empty_nodes(empty: usize) -> Fleet {
    let mut fleet = Fleet::start(Plan::new(1, 1).spares(empty).calm()).await;
    for id in 2..=1 + empty {
        fleet.start_node(id);
        fleet.wait_up(id).await;
    }
    fleet
}

#[tokio::test]
async fn running_empty_node_is_added_once_and_becomes_ready() {
    let mut fleet = cluster_and_empty_nodes(1).await;
    let (cluster, machine) = (fleet.url(1), fleet.url(2));
    let expect = |line: &str, code| {
        let done = holdfast(&line.split(' ').collect::<Vec<_>>());
        assert_eq!(done.code, Some(code), "{line}: {}", done.output());
        done.output()
    };
    let add = format!("node add --url {cluster} --machine {machine}");
    let ready = format!("ready --url {cluster},{machine}");
    expect(&format!("{add} --dry-run"), 0);
    expect(&format!("{add} --region elsewhere"), 1);
    assert_eq!(fleet.ended(1).await["state"], "cancelled");
    expect(&format!("{ready} --live"), 0);
    assert!(expect(&ready, 3).contains("no cluster yet"));

    assert!(!expect(&add, 0).contains("hfj"), "the join token stays private");
    fleet.wait_ready().await;
    expect(&ready, 0);
    expect(&format!("{ready} --any-shard"), 0);
    assert!(expect(&add, 1).contains("not empty"));
    fleet.kill(2);
    expect(&format!("{ready} --live"), 3);
}

#[tokio::test]
async fn admission_starts_only_the_machine_that_it_names() {
    let fleet = cluster_and_empty_nodes(2).await;
    let post = async |id, step: &str, body: &Value, status: u16| {
        let response = fleet.insist(id, &format!("/admin/v1/{step}"), "k", body).await;
        assert_eq!(response.status, status, "{step} at {id}: {response:?}");
        response.body
    };
    let (operation, token) = fleet.begin("POST", "/admin/v1/nodes").await;
    let invitation = json!({ "token": token });
    post(1, "invitation", &invitation, 409).await;
    let claim = post(2, "invitation", &invitation, 200).await;
    assert_eq!(post(2, "invitation", &invitation, 200).await, claim);
    let admission = post(1, "join", &claim, 200).await;
    post(3, "admission", &admission, 409).await;
    post(3, "invitation", &invitation, 200).await;
    for (id, status) in [(3, 409), (1, 409), (2, 200), (2, 200)] {
        post(id, "admission", &admission, status).await;
    }
    fleet.done(operation).await;
}
