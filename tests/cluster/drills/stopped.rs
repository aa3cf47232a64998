//! A leader that is frozen and resumed gives no stale answers.
//!
//! Covers these faults of other systems:
//! - A deposed leader answers nothing (tikv/tikv #964).

use std::time::Duration;

use crate::harness::{
    Answer, Caller, Fleet, Plan, Witness, hold_path, pass, place_path, rounds, verb_path,
};
use serde_json::json;

/// A pending request to the old leader.
struct PendingRequest {
    caller: Caller,
    what: &'static str,
}

const COPIES: usize = 6;

/// Sends requests to a frozen node, which reads them when it resumes.
async fn ask_the_frozen(
    fleet: &Fleet,
    node: usize,
    round: usize,
    hold: &str,
) -> Vec<PendingRequest> {
    let mut pending = Vec::new();
    for copy in 0..COPIES {
        let fresh = format!("fresh-{round}-{copy}");
        let reads = [
            ("available", "/v1/items/sells/availability?consistency=leader".to_owned()),
            ("truly available", "/v1/items/sells/availability?consistency=linearizable".to_owned()),
            ("hold", hold_path(hold)),
        ];
        for (what, path) in reads {
            let mut caller = fleet.caller(node);
            caller.write("GET", &path, &[], None).await.expect("the kernel takes it");
            pending.push(PendingRequest { caller, what });
        }
        let places = [
            ("grant", "sells", fresh.clone(), 1),
            ("refusal", "frees", fresh, 2),
            ("replay", "frees", format!("held-{round}"), 1),
        ];
        for (what, item, key, quantity) in places {
            let body = json!({"quantity": quantity, "buyer": format!("b-{round}")});
            let headers = [("Idempotency-Key", key.as_str())];
            let mut caller = fleet.caller(node);
            let path = place_path(item);
            caller.write("POST", &path, &headers, Some(&body)).await.expect("the kernel takes it");
            pending.push(PendingRequest { caller, what });
        }
    }
    pending
}

/// Checks the old leader's answer against the current state: `sells` is sold out, `frees` has one
/// free unit, and its hold is released.
fn judge(what: &str, answer: &Answer) {
    if answer.status == 503 || answer.status == 504 {
        return;
    }
    let is_true = match what {
        "available" | "truly available" => answer.number_of("available") == 0,
        "hold" => answer.text_of("state") == "released",
        "grant" => answer.slug() == "sold-out",
        "refusal" => answer.slug() == "insufficient-stock",
        "replay" => answer.slug() == "hold-released",
        _ => unreachable!("{what} is not asked"),
    };
    assert!(is_true, "an answer from the past to `{what}`: {answer:?}");
}

/// Covers tikv/tikv #964.
#[tokio::test]
async fn leader_stopped_for_three_seconds_and_continued_answers_nothing_from_the_past() {
    let fleet = Fleet::start(Plan::new(3, 1)).await;
    fleet.put_units("sells", 1_000).await;
    fleet.put_units("frees", 1).await;
    let mut left = 1_000;
    let pauses = [3_000, 600, 900, 1_500].map(Duration::from_millis);
    for (round, pause) in pauses.into_iter().cycle().take(rounds(pauses.len())).enumerate() {
        let body = json!({"quantity": 1, "buyer": format!("b-{round}")});
        let held = fleet.place(1, "frees", &format!("held-{round}"), &body).await;
        assert!(held.status == 201 || held.status == 200, "{held:?}");
        let hold = held.text_of("id");
        let old = fleet.leader_of("sells").await;
        // Warm the old leader's cached state and connections.
        let seen = fleet.read(old, "/v1/items/sells/availability?consistency=leader").await;
        assert_eq!(seen.number_of("available"), left);
        fleet.freeze(old);
        let other = fleet.others(old)[0];
        let all = json!({"quantity": left, "buyer": "all"});
        let key = format!("all-{round}");
        let sold = fleet.place(other, "sells", &key, &all).await;
        assert!(sold.status == 201 || sold.status == 200, "{sold:?}");
        let path = verb_path(hold, "release");
        let freed = fleet.insist(other, &path, "freed", &json!({})).await;
        assert_eq!(freed.text_of("state"), "released", "{freed:?}");
        let pending = ask_the_frozen(&fleet, old, round, hold).await;
        pass(pause).await;
        fleet.thaw(old);
        let mut definite = 0;
        for mut one in pending {
            let answer = one.caller.read().await.expect("an answer");
            judge(one.what, &answer);
            definite += usize::from(answer.status < 500);
        }
        println!("round {round}: {definite} of {} answers were definite", COPIES * 6);
        // The old leader follows the new one, and answers through it.
        let path = "/v1/items/sells/availability?consistency=leader";
        let now = fleet.read(old, path).await;
        assert_eq!(now.number_of("available"), 0);
        // Restore the stock for the next round.
        let freed = fleet.release(other, sold.text_of("id"), "freed").await;
        assert_eq!(freed.text_of("state"), "released", "{freed:?}");
        left = fleet
            .read(other, "/v1/items/sells/availability?consistency=leader")
            .await
            .number_of("available");
        assert_eq!(left, 1_000);
    }
    fleet.settle().await;
    for item in ["sells", "frees"] {
        fleet.audit(item).await;
    }
}

/// Freezes of about one lease, while a unit is held, released and queried on every node.
#[tokio::test]
async fn pauses_around_the_lease_never_let_an_answer_from_the_past_out() {
    let fleet = Fleet::start(Plan::new(3, 1)).await;
    fleet.put_units("unit", 1).await;
    let all = fleet.all_http();
    let targets: Vec<_> = all.iter().chain(&all).copied().collect();
    let witness = Witness::start("unit", all, &targets);
    for pause in [100, 250, 350, 450, 600, 900].into_iter().cycle().take(rounds(6)) {
        witness.wait_moves(10).await;
        let leader = fleet.leader_of("unit").await;
        fleet.freeze(leader);
        pass(Duration::from_millis(pause)).await;
        fleet.thaw(leader);
    }
    witness.wait_moves(10).await;
    witness.wait_answers(20).await;
    let report = witness.finish().await;
    println!("{report:?}");
    assert!(report.free > 20 && report.taken > 20, "too few were told anything: {report:?}");
    fleet.settle().await;
    fleet.audit("unit").await;
}
