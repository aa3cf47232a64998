//! Real nodes whose clocks step by hours, set by libfaketime.

use jiff::{SignedDuration, Timestamp};
use serde_json::json;

use crate::backup::exits;
use crate::harness::{Clock, Fleet, Plan, SOON, wait_for};

const STEP_S: i64 = 8 * 3_600;

/// Creates a sale that opens in an hour, one that closes in two, and a basket. Returns its hold.
async fn open_shop(fleet: &Fleet) -> String {
    let in_hours = |hours| (Timestamp::now() + SignedDuration::from_hours(hours)).to_string();
    fleet.put_item("opening", &json!({"total": 999, "sale": {"opens_at": in_hours(1)}})).await;
    fleet.put_item("closing", &json!({"total": 999, "sale": {"closes_at": in_hours(2)}})).await;
    fleet.put_item("mug", &json!({"total": 1})).await;
    let basket = fleet.place(1, "mug", "basket", &json!({"quantity": 1})).await;
    basket.body["id"].as_str().expect("a hold").to_owned()
}

/// Waits until this is the only one of the two sales that is open.
async fn wait_on_sale(fleet: &Fleet, open: &str) {
    wait_for(&format!("only {open} sells"), SOON, async || {
        let key = Timestamp::now().to_string();
        for item in ["opening", "closing"] {
            let answer = fleet.place(1, item, &key, &json!({"quantity": 1})).await;
            let is_right =
                if item == open { answer.status < 300 } else { answer.slug() == "sale-not-open" };
            is_right.ok_or_else(|| format!("{item}: {}", answer.text))?;
        }
        Ok(())
    })
    .await;
}

/// Every basket expired and both sales were wrong, for 33 days after the clocks were corrected.
#[tokio::test]
async fn cluster_that_starts_with_two_wrong_clocks_sells_on_its_old_time() {
    let Some((mut fleet, clocks)) = Clock::for_each_node(Plan::new(3, 1)).await else { return };
    let basket = open_shop(&fleet).await;
    fleet.stop_all().await;
    clocks[1..].iter().for_each(|clock| clock.set(STEP_S));
    for id in fleet.ids() {
        fleet.start_node(id);
        fleet.wait_up(id).await;
    }
    fleet.status_says(2, 4, "the cluster's time is 8h behind most of its clocks").await;
    wait_on_sale(&fleet, "closing").await;

    clocks.iter().for_each(|clock| clock.set(0));
    fleet.status_says(1, 0, "").await;
    wait_on_sale(&fleet, "closing").await;
    assert_eq!(fleet.read_hold(1, &basket).await.body["state"], "held");
}

/// The windows lagged behind a step for days.
#[tokio::test]
async fn sales_follow_a_step_of_all_clocks_there_and_back_and_no_hold_ends() {
    let Some((fleet, clocks)) = Clock::for_each_node(Plan::new(3, 1)).await else { return };
    let basket = open_shop(&fleet).await;
    clocks.iter().for_each(|clock| clock.set(STEP_S));
    wait_on_sale(&fleet, "opening").await;
    fleet.status_says(1, 0, "ledger time is 8h behind the clocks").await;
    clocks.iter().for_each(|clock| clock.set(0));
    wait_on_sale(&fleet, "closing").await;
    assert_eq!(fleet.read_hold(1, &basket).await.body["state"], "held");
}

#[tokio::test]
async fn sales_are_right_again_after_a_start_with_all_clocks_wrong() {
    let Some((mut fleet, clocks)) = Clock::for_each_node(Plan::new(3, 1)).await else { return };
    open_shop(&fleet).await;
    fleet.stop_all().await;
    clocks.iter().for_each(|clock| clock.set(STEP_S));
    fleet.ids().for_each(|id| fleet.start_node(id));
    fleet.wait_ready().await;
    wait_on_sale(&fleet, "opening").await;

    clocks.iter().for_each(|clock| clock.set(0));
    wait_on_sale(&fleet, "closing").await;
    fleet.status_says(1, 0, "ledger time is 8h ahead of the clocks").await;
    let hold = fleet.place(1, "mug", "later", &json!({"quantity": 1})).await;
    assert_eq!(
        fleet.confirm(1, hold.body["id"].as_str().expect("a hold"), "paid").await.status,
        200
    );
}

/// `status` said "last backup 0 ms ago" for as long as the step had been.
#[tokio::test]
async fn backup_under_a_wrong_clock_does_not_stay_fresh() {
    let Some((fleet, clocks)) = Clock::for_each_node(Plan::new(1, 1)).await else { return };
    let age = async || fleet.read(1, "/admin/v1/cluster").await.body["backup_age_ms"].as_u64();
    clocks[0].set(STEP_S);
    exits(&fleet, "backup --to early", 0);
    clocks[0].set(0);
    assert_eq!(age().await, None);
    exits(&fleet, "backup --to backup", 0);
    clocks[0].set(3_600);
    assert!(age().await >= Some(3_600_000));
}
