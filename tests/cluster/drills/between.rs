//! All cases of `../between`, with buyers also between the entries that one request writes.

use futures_util::future::join_all;
use serde_json::{Value, json};

use crate::access::{call, place};
use crate::between::Counter;
use crate::between::cases::all_cases;
use crate::harness::{Plan, SOON, Sluices, holdfast, rounds, wait_for};

#[tokio::test]
async fn buyers_beside_any_change_of_an_item_get_nothing_that_its_start_and_end_forbid() {
    let counter = Counter::open().await;
    for case in all_cases() {
        let baseline = Box::pin(counter.baseline(case)).await;
        Box::pin(counter.interrupt(case, &baseline)).await;
        for _ in 0..rounds(1) {
            let item = counter.prepare(case).await;
            let insist = async |attempt: &Value| {
                let mut caller = counter.fleet.caller(1);
                loop {
                    counter.must_refuse(&mut caller, &item, attempt, case.command).await;
                }
            };
            let mut running = counter.start(case.command, &item, &counter.fleet.url(1));
            tokio::select! {
                () = running.succeeds(case.command) => {}
                _ = join_all(baseline.forbidden.iter().map(insist)) => unreachable!(),
            }
        }
    }
}

/// A copy that has not heard of the limit would take the new units and sell them without it.
#[tokio::test]
async fn import_raises_no_total_until_every_shard_has_the_rules() {
    let (fleet, sluices) = Sluices::start(Plan::new(3, 2).by_item()).await;
    fleet.put_item("ticket", &json!({"total": 0, "buckets": 2})).await;
    let copy = 1 - fleet.shard_of("ticket").await;
    let file = fleet.dir().join("stock.csv").display().to_string();
    std::fs::write(&file, "item,total,limit_per_buyer\nticket,1000,1").expect("a file of ours");
    let url = fleet.url(1);
    let import =
        || holdfast(&["item", "import", &file, "--update", "--timeout-ms=1500", "--url", &url]);
    let read = call("", "GET /v1/items/ticket?consistency=leader");
    sluices.shut(copy);
    // The second run finds the rules at home, and only the total different.
    for _ in 0..2 {
        wait_for("an import that meets the silent copy", SOON, async || {
            let (stopped, item) = (import(), read.gets(200, &fleet, 1).await);
            assert_eq!(
                (stopped.code, item.number_of("total")),
                (Some(3), 0),
                "{}",
                stopped.output()
            );
            let is_explained = stopped.stderr.contains("its total was not raised");
            if is_explained { Ok(()) } else { Err(stopped.output()) }
        })
        .await;
    }
    sluices.open(copy);
    wait_for("the import", SOON, async || {
        let finished = import();
        if finished.code == Some(0) { Ok(()) } else { Err(finished.output()) }
    })
    .await;
    assert_eq!(read.gets(200, &fleet, 1).await.number_of("total"), 1_000);
    for buyer in (0..6).map(|number| format!("b{number}")) {
        let two = place("", &buyer, "k").json(json!({"quantity": 2, "buyer": buyer}));
        assert_eq!(two.gets(409, &fleet, 1).await.slug(), "buyer-limit");
    }
}
