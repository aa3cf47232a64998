//! `holdfast link` between two real clusters, and where a link meets other features.

mod members;
mod restores;
mod retirement;
mod silence;

use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::access::call;
use crate::backup::{exits, is_refused, report_of, serve};
use crate::harness::{Fleet, Plan};
use crate::sales::{place, sell};

/// Prepares two clusters. Tests that each had one would wait for each other's turn.
pub(crate) fn prepare_pair(prepare: impl Fn() -> Fleet) -> [Fleet; 2] {
    static ONE_PAIR: Mutex<()> = Mutex::new(());
    let _one = ONE_PAIR.lock();
    [prepare(), prepare()]
}

/// Starts `eu` and `us` with these quotas of `ticket`. `regions.toml` is in the directory of `eu`.
async fn pair(quotas: [u64; 2]) -> [Fleet; 2] {
    let mut fleets = prepare_pair(|| Fleet::prepare(Plan::new(1, 2).by_item().calm()));
    for (fleet, quota) in fleets.iter_mut().zip(quotas) {
        fleet.unite().await;
        fleet.put_units("ticket", quota).await;
    }
    // As an editor on Windows saves it.
    let [eu, us] = fleets.each_ref().map(|fleet| fleet.url(1));
    write(&fleets[0], &format!("\u{feff}[eu]\r\nurl = \"{eu}\"\r\n[us]\r\nurl = [\"{us}/\"]\r\n"));
    fleets
}

pub(crate) fn write(fleet: &Fleet, regions: &str) {
    std::fs::write(fleet.dir().join("regions.toml"), regions).expect("written");
}

/// Runs `status` or `run --once`, and returns one figure of each region.
fn each(fleet: &Fleet, verb: &str, code: i32, figure: &str) -> Value {
    let report = report_of(fleet, &format!("link {verb} regions.toml ticket"), code);
    let regions = report["items"][0]["regions"].as_array().expect("regions");
    regions.iter().map(|region| region[figure].clone()).collect()
}

const MOVE: &str = "link move regions.toml ticket --from eu --to us";

#[tokio::test]
async fn move_changes_both_totals_once_and_leaves_the_histories_alone() {
    let [eu, us] = pair([100, 0]).await;
    is_refused(&eu, &format!("{MOVE} --quantity 101"), 1, &["only 100 free units"]);
    assert_eq!(each(&eu, "status", 0, "links"), json!([[], []]));
    let first = ["--sent 30", "eu has newly linked items", "us has newly linked items"];
    is_refused(&eu, &format!("{MOVE} --quantity 30"), 0, &first);
    assert!(!exits(&eu, &format!("{MOVE} --sent 30"), 0).stderr.contains("backup"));
    exits(&eu, &format!("{MOVE} --quantity 5"), 0);
    is_refused(&eu, &format!("{MOVE} --quantity 66"), 1, &["only 65 free units"]);
    assert_eq!(each(&eu, "status", 0, "total"), json!([65, 35]));
    for fleet in [&eu, &us] {
        exits(fleet, "audit", 0);
        assert_eq!(
            fleet.read(1, "/v1/items/ticket/adjustments").await.body["adjustments"],
            json!([])
        );
        assert!(!fleet.read(1, "/admin/v1/actions").await.text.contains("links"));
    }
    let events = us.read(1, "/v1/events?type=stock.changed").await.body;
    assert_eq!(
        events["events"].as_array().and_then(|all| all.last()).map(|it| &it["data"]["available"]),
        Some(&json!(35))
    );

    std::fs::write(eu.dir().join("quota.csv"), "item,total\nticket,100\n").expect("written");
    for import in ["item import quota.csv --update --dry-run", "item import quota.csv --update"] {
        assert!(exits(&eu, import, 1).output().contains("linked to another cluster, and"));
    }
    // The script that created the item runs again, and must not be told to add the moved units.
    exits(&eu, "item create ticket --total 100", 0);
    exits(&us, "item create ticket --total 0", 0);
    is_refused(&eu, "item create ticket --total 101", 1, &["is linked", "--delta 1\n"]);
    exits(&eu, "item adjust ticket --delta 1", 0);
    exits(&us, "item close ticket --yes", 0);
    is_refused(&eu, &format!("{MOVE} --quantity 1"), 1, &["closed"]);
    assert_eq!(each(&eu, "status", 4, "total"), json!([66, 35]));
}

#[tokio::test]
async fn send_whose_link_died_is_in_transit_until_any_link_delivers_it() {
    let [eu, mut us] = pair([100, 0]).await;
    let ids = each(&eu, "status", 0, "stock_id");
    let path = format!("PUT /v1/items/ticket/links/{}", ids[1].as_str().expect("an id"));
    call("", &path).json(json!({"stock_id": ids[0], "sent": 7})).gets(200, &eu, 1).await;
    for (body, status) in [
        (json!({"stock_id": ids[1], "sent": 9}), 409),
        (json!({"stock_id": "A", "sent": 9}), 422),
        (json!({"stock_id": ids[0], "sent": 9, "accepted": 0}), 422),
        (json!({"stock_id": ids[0]}), 422),
    ] {
        call("", &path).json(body).gets(status, &eu, 1).await;
    }
    assert_eq!(each(&eu, "status", 0, "in_transit"), json!([7, 0]));
    us.kill(1);
    assert_eq!(each(&eu, "run --once", 3, "state"), json!(["open", "unknown"]));
    is_refused(&eu, &format!("{MOVE} --quantity 1"), 3, &["ticket in us"]);
    us.start_node(1);
    us.wait_ready().await;
    assert_eq!(each(&eu, "run --once --low 0", 0, "total"), json!([93, 7]));
    assert_eq!(each(&eu, "run --once", 0, "total"), json!([88, 12]));

    // The new item must not get the twelve units again.
    exits(&us, "item delete ticket --yes", 0);
    us.put_units("ticket", 0).await;
    assert_eq!(each(&eu, "run --once --low 0", 0, "total"), json!([88, 0]));
    assert!(exits(&eu, "link status regions.toml ticket", 0).stderr.contains("has sent 12"));
    // A restore pauses the item, and the deletion has erased the proof of any debt.
    exits(&eu, "item pause ticket", 0);
    assert!(exits(&eu, "link run regions.toml ticket --once", 4).stderr.contains("keep it paused"));
}

#[tokio::test]
async fn sold_out_invites_a_retry_at_every_door_and_arriving_units_serve_a_wait() {
    let [eu, us] = pair([10, 0]).await;
    us.put_item("ticket", &json!({"waiting": {"max": 5}, "limit_per_buyer": 4})).await;
    us.put_units("parking", 5).await;
    each(&eu, "run --once --low 0", 0, "total");
    let single = json!({"quantity": 3, "buyer": "ann"});
    let cart = json!({"quantity": 1, "buyer": "ann", "lines": [{"item": "ticket", "quantity": 2}]});
    for (item, order) in [("ticket", single), ("parking", cart)] {
        let refused = us.place(1, item, "k", &order).await;
        assert_eq!(
            (refused.slug(), &refused.body["retryable"]),
            ("sold-out", &json!(true)),
            "{item}"
        );
    }
    let one = json!({"op": "place", "item": "ticket", "key": "b", "buyer": "cy", "quantity": 1});
    let batch = json!({"operations": [one]});
    let results = us.insist(1, "/v1/holds:batch", "-", &batch).await.body;
    assert_eq!(results["results"][0]["problem"]["may_return"], true, "{results}");
    us.put_item("pass", &json!({"total": 5, "includes": [{"item": "ticket"}]})).await;
    let listed = us.read(1, "/v1/sold-out").await.body;
    let may_return = |item| json!({"item": item, "may_return": true});
    assert_eq!(listed["items"], json!([may_return("pass"), may_return("ticket")]));

    let wait =
        place(&us, "ticket", json!({"quantity": 2, "buyer": "bob", "wait_ms": 60_000})).await;
    exits(&eu, &format!("{MOVE} --quantity 2"), 0);
    let stored = us.read_hold(1, wait["id"].as_str().expect("an id")).await;
    assert_eq!((&wait["state"], stored.text_of("state")), (&json!("waiting"), "held"));
}

#[tokio::test]
async fn item_or_file_that_cannot_be_linked_is_refused_with_its_cause() {
    let [eu, us] = pair([10, 0]).await;
    for item in ["spread", "hall", "counted", "missing"] {
        eu.put_units(item, 100).await;
    }
    us.put_item("spread", &json!({"total": 2, "buckets": 2})).await;
    us.put_units("hall", 0).await;
    let section = json!({"rows": [{"row": "1", "numbers": [1, 4]}]});
    call("", "PUT /v1/items/hall/sections/A").json(section.clone()).gets(201, &us, 1).await;
    us.put_units("counted", 0).await;
    crate::formats::shop::count(&us, "counted", json!({"allowance": 1})).await;
    for (item, cause) in [
        ("spread", "one bucket"),
        ("hall", "units-are-named"),
        ("counted", "`on_hand`"),
        ("missing", "not-found"),
    ] {
        is_refused(&eu, &format!("link run regions.toml {item} --once"), 1, &[" in us: ", cause]);
        is_refused(&eu, &format!("link status regions.toml {item}"), 1, &[cause]);
        assert_eq!(eu.read(1, &format!("/v1/items/{item}/links")).await.body["links"], json!([]));
    }
    each(&eu, "run --once --low 0", 0, "total");
    call("", "PUT /v1/items/ticket/sections/A").json(section).gets(422, &us, 1).await;
    is_refused(
        &eu,
        "link move regions.toml ticket --from eu --to asia --sent 1",
        2,
        &["only eu, us"],
    );

    let own = format!("url = \"{}\"", eu.url(1));
    for (file, cause) in [
        (format!("[eu]\n{own}"), "needs 2 to 17 tables"),
        (format!("[eu]\n{own}\n[us]\n{own}"), "the same cluster as"),
        (format!("[eu]\n{own}\n[us]\n{own}\ntoken = \"x\""), "`token_file`"),
        (format!("[eu]\n{own}\n[us]\n{own}\ntoken_file = \"none\""), "[us]: "),
        (own.clone(), "a table like [eu]"),
    ] {
        write(&eu, &file);
        for verb in ["status", "run"] {
            is_refused(&eu, &format!("link {verb} regions.toml ticket"), 2, &[cause]);
        }
    }
}

#[tokio::test]
async fn restored_donor_stays_paused_and_pays_the_units_that_it_forgot() {
    let [mut eu, us] = pair([100, 0]).await;
    exits(&eu, &format!("{MOVE} --quantity 10"), 0);
    let sale = sell(&eu, "ticket", json!({"quantity": 60})).await;
    exits(&eu, "backup --to backup", 0);
    crate::sales::change(&eu, &sale, "return", json!({"quantity": 20})).await;
    exits(&eu, &format!("{MOVE} --quantity 45"), 0);

    eu.kill(1);
    exits(&eu, "restore backup --to drill --closed", 0);
    serve(&mut eu, 1, "drill").await;
    assert_eq!(each(&eu, "run --once", 4, "total"), json!([90, 55]));
    eu.kill(1);
    let told =
        exits(&eu, "restore backup --to restored --accept-loss --no-sales --yes", 4).output();
    assert!(told.contains("link run --once"), "{told}");
    let resumable = std::fs::read_to_string(eu.dir().join("restored.resume.csv"));
    assert!(!resumable.unwrap_or_default().contains("ticket"));
    serve(&mut eu, 1, "restored").await;
    assert_eq!(each(&eu, "status", 4, "debt"), json!([45, 0]));
    assert_eq!(each(&eu, "run --once", 4, "debt"), json!([15, 0]));
    exits(&eu, "link move regions.toml ticket --from us --to eu --quantity 15", 0);
    assert_eq!(each(&eu, "run --once", 0, "total"), json!([60, 40]));
    exits(&us, "audit", 0);
}
