//! Urgent calls beside new placements, over TCP.

mod node;

use std::pin::pin;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join_all;

use self::node::{Door, FakeNode};
use crate::client::{
    CallError, Checkout, CheckoutOutcome, Client, ClientConfig, ConfirmOptions, Purchase,
    Reservation, Selection,
};
use crate::runtime::{now, timeout};

/// The time of a placement that cannot succeed.
const BRIEF: Duration = Duration::from_millis(400);
/// Less than the timeout of a dial, so a call that waits for an ignored dial fails.
const WITHOUT_DIAL: Duration = Duration::from_millis(900);

fn config_of(nodes: &[FakeNode]) -> ClientConfig {
    ClientConfig::new(nodes.iter().map(FakeNode::url))
}

fn order() -> Purchase {
    Purchase::order("ann").with_line("x", Selection::any(1))
}

fn hold() -> Purchase {
    Purchase::of("x", Selection::any(1), "ann")
}

fn keys(prefix: &str, count: usize) -> Vec<String> {
    (0..count).map(|number| format!("{prefix}{number}")).collect()
}

async fn place(client: &Client, key: &str) {
    client.reserve(&order(), key, client.deadline()).await.unwrap();
}

async fn place_in_vain(client: &Client, key: &str) {
    client.reserve(&order(), key, now() + BRIEF).await.unwrap_err();
}

async fn confirm(client: &Client, id: &str, within: Duration) -> Result<Reservation, CallError> {
    client.confirm(id, &ConfirmOptions::default(), &format!("{id}-confirm"), now() + within).await
}

async fn void(client: &Client, key: &str) {
    assert_eq!(client.void_key(&order(), key, client.deadline()).await.unwrap(), None);
}

async fn sell_paid(client: &Client, purchase: Purchase, key: &str) {
    let checkout = Checkout::new(purchase, key).paid();
    let charge = async |_, _| panic!("the buyer has paid");
    let refund = async |_| panic!("the sale must succeed");
    let outcome = client.checkout(checkout, charge, refund).await.unwrap();
    assert!(matches!(outcome, CheckoutOutcome::Sold(_)), "{outcome:?}");
}

/// Earlier buyers finish while a crowd shares their client, and every node is overloaded.
async fn finish_in_a_rush(node_count: usize, is_batching: bool) {
    let mut nodes = Vec::from_iter((0..node_count).map(|_| FakeNode::start()));
    let client = Client::new(config_of(&nodes)).unwrap().with_batching(is_batching);
    let confirming = keys("confirming", 20);
    let paying = keys("paying", 20);
    join_all(confirming.iter().chain(&paying).map(|key| place(&client, key))).await;

    nodes.iter_mut().for_each(FakeNode::overload);
    for key in keys("crowd", 300) {
        let client = client.clone();
        tokio::spawn(async move {
            loop {
                client.reserve(&order(), &key, client.deadline()).await.unwrap_err();
            }
        });
    }
    for round in 0..2 {
        // Meanwhile the crowd loses every connection that it can get.
        timeout(BRIEF, client.reserve(&order(), "late", client.deadline())).await.unwrap_err();
        let part = round * 10..(round + 1) * 10;
        let voiding = keys("voiding", 10);
        let within = Duration::from_secs(10);
        let (confirms, ..) = tokio::join!(
            join_all(confirming[part.clone()].iter().map(|id| confirm(&client, id, within))),
            join_all(paying[part].iter().map(|key| sell_paid(&client, order(), key))),
            join_all(voiding.iter().map(|key| void(&client, key))),
        );
        assert!(confirms.iter().all(Result::is_ok), "{confirms:?}");
    }
}

#[tokio::test]
async fn earlier_buyers_finish_in_a_rush_on_one_node() {
    finish_in_a_rush(1, false).await;
}

#[tokio::test]
async fn earlier_buyers_finish_in_a_rush_on_one_node_in_batches() {
    finish_in_a_rush(1, true).await;
}

#[tokio::test]
async fn earlier_buyers_finish_in_a_rush_on_three_nodes() {
    finish_in_a_rush(3, false).await;
}

#[tokio::test]
async fn earlier_buyers_finish_in_a_rush_on_three_nodes_in_batches() {
    finish_in_a_rush(3, true).await;
}

#[tokio::test]
async fn lone_caller_has_two_connections_and_one_outlasts_shed_placements() {
    let mut nodes = [FakeNode::start()];
    let client = Client::new(config_of(&nodes)).unwrap();
    for key in keys("calm", 20) {
        place(&client, &key).await;
        let before = nodes[0].connection_count();
        confirm(&client, &key, WITHOUT_DIAL).await.unwrap();
        assert_eq!(nodes[0].connection_count(), before);
    }
    place(&client, "last").await;
    assert!(nodes[0].connection_count() <= 2);

    nodes[0].overload();
    place_in_vain(&client, "shed").await;
    confirm(&client, "last", WITHOUT_DIAL).await.unwrap();
}

#[tokio::test]
async fn urgent_call_goes_to_the_connected_node_after_the_rotation_has_moved() {
    let mut nodes = [FakeNode::start(), FakeNode::start(), FakeNode::start()];
    let client = Client::new(config_of(&nodes)).unwrap();
    place(&client, "early").await;
    nodes.iter_mut().for_each(FakeNode::overload);
    place_in_vain(&client, "late").await;
    assert_ne!(client.shared.addresses.first(None), nodes[0].url());
    confirm(&client, "early", WITHOUT_DIAL).await.unwrap();
}

#[tokio::test]
async fn urgent_call_returns_to_a_connected_node_after_an_ignored_dial() {
    let mut nodes = [FakeNode::start(), FakeNode::start(), FakeNode::start()];
    let client = Client::new(config_of(&nodes)).unwrap().with_batching(false);
    nodes[1..].iter_mut().for_each(FakeNode::overload);
    client.shared.addresses.after_failure_of(&nodes[0].url());
    // It begins at the second node, because the client has no connection yet.
    let mut confirming = pin!(confirm(&client, "early", Duration::from_secs(10)));
    assert!(confirming.as_mut().now_or_never().is_none());
    client.shared.addresses.replace(&nodes[1].url(), &nodes[0].url());
    place(&client, "early").await;
    client.shared.addresses.replace(&nodes[0].url(), &nodes[2].url());
    confirming.await.unwrap();
    assert_eq!(client.shared.addresses.first(None), nodes[2].url(), "the third has had no try");
}

#[tokio::test]
async fn probe_keeps_its_connection_although_its_attempt_ends() {
    let nodes = [FakeNode::start(), FakeNode::start()];
    let long = Duration::from_secs(600);
    let config = ClientConfig { operation_within: long, attempt_within: long, ..config_of(&nodes) };
    let client = Client::new(config).unwrap().with_batching(false);
    client.reserve(&hold(), "early", client.deadline()).await.unwrap();
    nodes[0].set_door(Door::Vanished);
    // After a stall, the client probes at once.
    client.shared.stalls.add("x");
    let purchase = hold();
    tokio::select! {
        _ = client.reserve(&purchase, "late", client.deadline()) => panic!("nothing is answered"),
        () = nodes[0].wait_for_arrivals(3) => {}
    }
    assert!(nodes[0].arrivals().iter().any(|it| it.path == "/livez"));
    assert!(client.shared.transport.is_connected(&nodes[0].url()));
}

#[tokio::test]
async fn urgent_call_leaves_a_connected_node_that_has_vanished() {
    let mut nodes = [FakeNode::start(), FakeNode::start()];
    let client = Client::new(config_of(&nodes)).unwrap().with_batching(false);
    join_all(keys("early", 4).iter().map(|key| place(&client, key))).await;
    client.shared.addresses.after_failure_of(&nodes[0].url());
    nodes[0].stop_accepting();
    nodes[0].set_door(Door::Vanished);

    confirm(&client, "early0", Duration::from_secs(10)).await.unwrap();
    confirm(&client, "early1", WITHOUT_DIAL).await.unwrap();
    let lost = Vec::from_iter(nodes[0].arrivals().into_iter().skip(4).map(|it| it.path));
    assert_eq!(lost, ["/v1/holds/early0/confirm", "/livez"]);
}

#[tokio::test]
async fn paid_checkout_needs_no_slot_of_the_placements_of_its_item() {
    let nodes = [FakeNode::start()];
    let long = Duration::from_secs(600);
    let config = ClientConfig { operation_within: long, attempt_within: long, ..config_of(&nodes) };
    let client = Client::new(config).unwrap().with_batching(false);
    client.reserve(&hold(), "early", client.deadline()).await.unwrap();
    nodes[0].set_door(Door::Waiting);
    for key in keys("crowd", 200) {
        let client = client.clone();
        tokio::spawn(async move { client.reserve(&hold(), &key, client.deadline()).await });
    }
    // One item has 128 slots.
    nodes[0].wait_for_arrivals(1 + 128).await;
    timeout(Duration::from_secs(5), sell_paid(&client, hold(), "early")).await.unwrap();
}

#[tokio::test]
async fn freed_connection_goes_to_an_urgent_call_before_earlier_placements() {
    let mut nodes = [FakeNode::start()];
    let client = Client::new(config_of(&nodes)).unwrap().with_batching(false);
    nodes[0].set_door(Door::Waiting);
    let place_apart = |key: String| {
        let client = client.clone();
        tokio::spawn(async move { place(&client, &key).await })
    };
    place_apart("first".to_owned());
    nodes[0].wait_for_arrivals(1).await;
    nodes[0].stop_accepting();
    for key in keys("queued", 3) {
        place_apart(key);
    }
    tokio::task::yield_now().await;
    tokio::join!(void(&client, "urgent"), async { nodes[0].set_door(Door::Open) });
    assert_eq!(nodes[0].arrivals()[1].keys, ["urgent"]);
}

#[tokio::test]
async fn urgent_call_dials_although_placements_have_every_turn() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("https://{}", silent.local_addr().unwrap());
    let client = Client::new(ClientConfig::new([url])).unwrap().with_batching(false);
    let crowd = keys("crowd", 20);
    let placing = join_all(crowd.iter().map(|key| place_in_vain(&client, key)));
    let (_, confirmed) = tokio::join!(biased; placing, confirm(&client, "early", BRIEF));
    confirmed.unwrap_err();
    silent.set_nonblocking(true).unwrap();
    assert_eq!(silent.incoming().take_while(Result::is_ok).count(), 4 + 1);
}

#[tokio::test]
async fn urgent_batches_are_apart_and_marked_and_pass_the_placements_at_the_door() {
    let nodes = [FakeNode::start()];
    let client = Client::new(config_of(&nodes)).unwrap();
    let paying = keys("paid", 4);
    join_all(paying.iter().map(|key| place(&client, key))).await;
    let calm_count = nodes[0].arrivals().len();
    nodes[0].set_door(Door::Waiting);

    let placing = keys("new", 4);
    let finishing = async {
        let shipping = join_all(["a", "b"].map(|id| client.ship_all(id, client.deadline())));
        let selling = join_all(paying.iter().map(|key| sell_paid(&client, order(), key)));
        let (shipped, _) = tokio::join!(shipping, selling);
        assert!(shipped.iter().all(Result::is_ok), "{shipped:?}");
        nodes[0].set_door(Door::Open);
    };
    let single = hold();
    let (_, held, ()) = tokio::join!(
        join_all(placing.iter().map(|key| place(&client, key))),
        client.reserve(&single, "new-hold", client.deadline()),
        finishing,
    );
    held.unwrap();

    let arrivals = nodes[0].arrivals().split_off(calm_count);
    let batches = Vec::from_iter(arrivals.iter().filter(|it| it.path == "/v1/holds:batch"));
    assert!(batches.iter().any(|batch| batch.is_marked), "{arrivals:?}");
    assert!(batches.iter().any(|batch| !batch.is_marked), "{arrivals:?}");
    for batch in batches {
        let is_urgent = |key: &String| !key.starts_with("new");
        assert!(batch.keys.iter().all(|key| is_urgent(key) == batch.is_marked), "{batch:?}");
    }
}

#[tokio::test]
async fn of_single_calls_only_a_paid_placement_has_the_header() {
    let nodes = [FakeNode::start()];
    let client = Client::new(config_of(&nodes)).unwrap();
    place(&client, "a").await;
    sell_paid(&client, order(), "a").await;
    void(&client, "b").await;
    let marks = Vec::from_iter(nodes[0].arrivals().iter().map(|it| it.is_marked));
    assert_eq!(marks, [false, true, false, false]);
}
