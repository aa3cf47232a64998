//! A delivery note that is received again when its adjustment has left memory.

use serde_json::{Value, json};

use super::{OldShop, PAST_RETENTION, plan};
use crate::changes::clerk::{has, says};
use crate::harness::{Plan, SOON, wait_for};

/// Receives note 7, adds 1,000 single mugs, and lets the retention pass.
async fn with_old_note(plan: Plan) -> Option<OldShop> {
    let mut shop = OldShop::start(plan).await?;
    receive(&shop, "mug,10\ncap,3", "", 0);
    for batch in 0..10 {
        let key = |at| format!("{batch}-{at}");
        let found = |at| json!({"item": "mug", "key": key(at), "delta": 1, "reason": "found"});
        let body = json!({"adjustments": Vec::from_iter((0..100).map(found))});
        shop.clerk(1).grant("POST /v1/adjustments:batch", body).await;
    }
    shop.sell(1).await;
    if shop.clerk(1).grant("GET /admin/v1/limits", Value::Null).await["history_ms"] == 0 {
        shop.exits("cluster limits --history off --yes", 0);
    }
    shop.file_after(PAST_RETENTION).await;
    // Without history, only a new adjustment forgets old ones.
    shop.clerk(1).deliver("mug", 1).await;
    Some(shop)
}

pub(super) fn receive(shop: &OldShop, rows: &str, flags: &str, code: i32) -> String {
    std::fs::write(shop.fleet.dir().join("note.csv"), format!("SKU,Qty\n{rows}\n"))
        .expect("a file");
    shop.exits(&format!("item receive note.csv --number 7 {flags}"), code).output()
}

#[tokio::test]
async fn filed_note_is_recognised_and_can_be_completed() {
    let Some(shop) = Box::pin(with_old_note(plan(1))).await else { return };
    assert!(receive(&shop, "mug,10", "", 0).contains("already"));
    receive(&shop, "mug,12\ncap,3", "--complete", 0);
    has(&shop.clerk(1).figures("mug").await, json!({"total": 2_013}));
}

#[tokio::test]
async fn number_is_recognised_in_any_case_of_any_letter() {
    let Some(mut shop) = OldShop::start(plan(1)).await else { return };
    std::fs::write(shop.fleet.dir().join("note.csv"), "SKU,Qty\nmug,10\n").expect("a file");
    let is_known = |shop: &OldShop, number: &str| {
        let line = format!("item receive note.csv --number {number}");
        shop.exits(&line, 0).output().contains("already")
    };
    assert_eq!(["Müller-7", "MÜLLER-7"].map(|it| is_known(&shop, it)), [false, true]);
    Box::pin(file_adjustments(&mut shop)).await;
    assert!(is_known(&shop, "mÜller-7"));
}

#[tokio::test]
async fn item_that_has_forgotten_a_note_does_not_get_it_again() {
    let Some(shop) = Box::pin(with_old_note(Plan::new(1, 1).by_item())).await else { return };
    assert!(receive(&shop, "mug,10\ncap,3", "", 0).contains("assumed"));
    assert!(receive(&shop, "mug,10\ncap,3", "--complete", 1).contains("forgotten"));
    has(&shop.clerk(1).figures("mug").await, json!({"total": 2_011}));
}

/// Files the adjustments so far, in a volume of their own.
pub(super) async fn file_adjustments(shop: &mut OldShop) {
    let volumes = shop.volumes(1).len();
    shop.pass_days(PAST_RETENTION).await;
    wait_for("a new volume", SOON, async || {
        (shop.volumes(1).len() > volumes).ok_or_else(String::new)
    })
    .await;
    shop.wait_whole(1).await;
}

#[tokio::test]
async fn note_that_the_history_may_have_forgotten_needs_a_later_date() {
    let Some(mut shop) = OldShop::start(plan(1)).await else { return };
    // A stored refusal leaves a gap in the numbers, although nothing is forgotten.
    let refused = json!({"delta": -5_000, "reason": "typo", "final": true});
    says(shop.clerk(1).send("POST /v1/items/cap/adjustments", "typo", refused).await, "4");
    shop.clerk(1).deliver("mug", 1).await;
    Box::pin(file_adjustments(&mut shop)).await;
    receive(&shop, "cap,3", "--dry-run", 0);
    receive(&shop, "mug,10", "", 0);
    let list = "/v1/items/mug/adjustments?limit=1";
    let newest = async |shop: &OldShop| {
        let page = shop.clerk(1).read(list).await;
        format!("--date {}", &page["adjustments"][0]["at"].as_str().expect("a time")[..10])
    };
    let its_date = newest(&shop).await;
    Box::pin(file_adjustments(&mut shop)).await;
    shop.clerk(1).deliver("mug", 1).await;

    std::fs::remove_file(&shop.volumes(1)[1]).expect("the note's volume");
    let failure = receive(&shop, "mug,10", "--timeout-ms 3000", 3);
    assert!(failure.contains("holdfast status") && !failure.contains("order"), "{failure}");
    wait_for("the volume is lost", SOON, async || {
        let history = shop.fleet.read(1, "/admin/v1/history").await;
        (history.body["shards"][0]["lost"] == json!([1])).ok_or(history.text)
    })
    .await;
    for (loss, volumes) in [("history give-up", 1), ("cluster limits --history off", 0)] {
        assert!(shop.exits(loss, 2).stderr.contains("delivery notes"));
        shop.exits(&format!("{loss} --yes"), 0);
        wait_for("the files are deleted", SOON, async || {
            (shop.volumes(1).len() == volumes).ok_or_else(String::new)
        })
        .await;
        assert!(shop.exits("item adjustments mug --limit 1", 0).stderr.contains("forgotten"));
        assert!(receive(&shop, "mug,10", "", 1).contains("Add --date"));
        assert!(receive(&shop, "mug,10", &its_date, 1).contains("your own records"));
    }
    has(&shop.clerk(1).figures("mug").await, json!({"total": 1_012}));
    let today = newest(&shop).await;
    receive(&shop, "mug,5", &today, 0);
    receive(&shop, "mug,6", &format!("{today} --complete"), 0);
    assert!(receive(&shop, "mug,6", "", 0).contains("already"));
    has(&shop.clerk(1).figures("mug").await, json!({"total": 1_018}));
}
