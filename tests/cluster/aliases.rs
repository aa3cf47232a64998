//! `holdfast node moved` names a second address of a node that has not moved.

use crate::harness::{Fleet, Plan, Relay, SOON, holdfast, wait_for};
use crate::identity::sell;

/// Tells node 1 that node 3 is at the relay's address, until the command reports `expected`. A
/// stall can make an address seem dead.
async fn confirm(fleet: &Fleet, second: &Relay, expected: &str) {
    let moved = format!("3={}", second.address);
    let url = fleet.url(1);
    wait_for(expected, SOON, async || {
        let run = holdfast(&["node", "moved", &moved, "--old-process-is-gone", "--url", &url]);
        if run.code == Some(0) && run.stderr.contains(expected) {
            Ok(())
        } else {
            Err(run.output())
        }
    })
    .await;
}

/// The members dialled the second address for ever, also after it had gone.
#[tokio::test]
async fn second_address_of_a_node_that_answers_at_its_recorded_one_is_not_kept() {
    let mut fleet = Fleet::start(Plan::new(3, 1)).await;
    fleet.put_units("ticket", 100).await;
    let mut second = Relay::to(fleet.peer(3));
    confirm(&fleet, &second, "node 3 has not moved").await;
    second.close();
    // The restart ends the connections from before the command.
    fleet.kill_all(&[1, 3]);
    fleet.start_node(3);
    fleet.wait_up(3).await;
    sell(&fleet, 2, 1).await;
    sell(&fleet, 3, 1).await;
}

/// Node 2 has only heard of the second address from node 1.
#[tokio::test]
async fn second_address_serves_until_the_recorded_one_answers_again() {
    let mut fleet = Fleet::prepare(Plan::new(3, 1));
    let mut recorded = Relay::to(fleet.peer(3));
    let mut second = Relay::to(fleet.peer(3));
    fleet.set_on(3, "peer.advertise", recorded.address);
    fleet.unite().await;
    fleet.put_units("ticket", 100).await;

    recorded.close();
    confirm(&fleet, &second, "until the advertised address takes over: 1, 2").await;
    fleet.kill(1);
    sell(&fleet, 2, 1).await;

    recorded.open();
    wait_for("the end of the alias", SOON, async || {
        let log = fleet.stderr_of(2);
        if log.contains("answers at its recorded address") { Ok(()) } else { Err(log) }
    })
    .await;
    second.close();
    // The first key is a repeat, and the second is new.
    sell(&fleet, 2, 2).await;
    sell(&fleet, 3, 1).await;
}
