//! This build reads and upgrades the data of every schema version, and leaves newer data untouched.
//! `formats/` describes and makes the samples.

use std::fs;
use std::path::Path;

use holdfast_ledger::SchemaVersion;
use serde_json::{Value, json};

use crate::access::call;
use crate::formats::{
    NEWEST, SAMPLES, ask, check_version_12_refusals, contents, kept, make, orders, pack, rights,
    sales, shop, verdicts, version_of,
};
use crate::harness::{Fleet, Plan, SOON, holdfast, place_line, place_path, wait_for};

#[tokio::test]
async fn data_of_each_version_is_read_to_its_known_contents_and_goes_on_in_this_build() {
    if let Some(name) = std::env::var_os("HOLDFAST_MAKE_FORMATS") {
        make(&name.into_string().expect("a name")).await;
    }
    for name in SAMPLES {
        goes_on(name, version_of(name)).await;
    }
}

async fn goes_on(name: &str, schema: u16) {
    let (dir, mut report) = kept(name);
    let sold = report.as_object_mut().expect("an object").remove("sold").expect("sold holds");
    let tokens = report.as_object_mut().expect("an object").remove("tokens").unwrap_or_default();
    let sales = report.as_object_mut().expect("an object").remove("sales");
    let reads = report.as_object_mut().expect("an object").remove("reads").unwrap_or_default();
    let data = dir.path().join("data");
    assert_eq!(contents(&data), report, "{name}");
    let doctor = holdfast(&["doctor", "--json", &data.display().to_string()]);
    let doctor: Value = serde_json::from_str(&doctor.stdout).expect("JSON");
    assert_eq!(doctor["schema_version"], json!(schema), "{name}");
    // A node of this build starts from the directory.
    let mut fleet = Fleet::prepare(Plan::new(1, 1));
    fleet.set_on(1, "node.data_dir", data.display());
    if schema < SchemaVersion::OLDEST_SERVED.0 {
        Box::pin(awaits_its_migration(&mut fleet, &data, schema)).await;
    } else {
        fleet.start_node(1);
    }
    fleet.upgrade().await;
    for id in sold.as_array().expect("a list") {
        let hold = fleet.read_hold(1, id.as_str().expect("an id")).await;
        assert_eq!(hold.body["state"], "sold", "{hold:?}");
    }
    for kept in tokens.as_array().into_iter().flatten() {
        let token = format!("hft_{}", kept["after_prefix"].as_str().expect("text"));
        assert_eq!(rights(&fleet, &token).await, kept["rights"], "{name}");
    }
    let audit = fleet.audit("ticket").await;
    assert_eq!(audit.number_of("total"), 110);
    let replayed = &report["replayed"][0];
    if let Some(sales) = sales {
        assert_eq!(sales::read_back(&fleet).await, sales, "{name}");
    }
    shop::check_reads(&fleet, &reads).await;
    if schema >= 7 {
        orders::check_retries(&fleet).await;
    }
    if schema >= 8 {
        verdicts::check_retries(&fleet).await;
    }
    if schema >= 12 {
        check_version_12_refusals(&fleet).await;
    }
    let stock = fleet.read(1, "/v1/stock?limit=1000").await.body;
    let items = stock["items"].as_array().expect("a list");
    let units_sold: u64 = items.iter().filter_map(|item| item["sold"].as_u64()).sum();
    assert_eq!(json!(units_sold), replayed["sold"], "{replayed}");
    let wish = json!({"buyer": "newcomer", "quantity": 1});
    let placed = ask(&fleet, &place_path("ticket"), "new", &wish).await;
    assert_eq!(placed["state"], "held");
    restarts_without_the_flag(fleet, name, &sold).await;
}

/// The node refuses the data untouched. With the flag it starts, and sells nothing yet.
async fn awaits_its_migration(fleet: &mut Fleet, data: &Path, schema: u16) {
    let before = pack(data);
    let (status, output) = fleet.start_refused(1).await;
    assert!(!status.success(), "{output}");
    for words in [&format!("has schema version {schema},"), "0.1.1", "--migrate"] {
        assert!(output.contains(words), "{output}");
    }
    assert!(pack(data) == before, "the refusal has changed the directory");

    fleet.allow_migration();
    fleet.start_node(1);
    fleet.wait_up(1).await;
    wait_for("the node has replayed its log", SOON, async || {
        let ready = fleet.caller(1).get("/readyz").await.expect("an answer").text;
        if ready.contains("holdfast cluster upgrade") { Ok(()) } else { Err(ready) }
    })
    .await;
    let place = call("", &place_line("ticket")).key("early").json(json!({"quantity": 1}));
    for early in [place, call("", "GET /v1/items/ticket")] {
        let answer = early.on(&mut fleet.caller(1)).await;
        assert!(answer.status == 503 && answer.text.contains("cluster upgrade"), "{answer:?}");
    }
    let view = fleet.read(1, "/admin/v1/cluster").await.body;
    assert_eq!(view["schema"]["active"], json!(schema));
    let alerts = view["troubles"].as_array().expect("a list");
    assert!(alerts.iter().any(|alert| alert["kind"] == "awaits-upgrade"), "{alerts:?}");
}

async fn restarts_without_the_flag(mut fleet: Fleet, name: &str, sold: &Value) {
    fleet.terminate(1);
    fleet.wait_exit(1, SOON).await;
    fleet.set_on(1, "node.migrate", "off");
    fleet.start_node(1);
    fleet.wait_ready().await;
    let view = fleet.read(1, "/admin/v1/cluster").await;
    assert_eq!(view.body["schema"]["active"], json!(NEWEST), "{name}");
    for id in sold.as_array().expect("a list") {
        let hold = fleet.read_hold(1, id.as_str().expect("an id")).await;
        assert_eq!(hold.body["state"], "sold", "{name}");
    }
    assert_eq!(fleet.audit("ticket").await.number_of("total"), 110, "{name}");
}

#[tokio::test]
async fn data_of_a_later_version_is_refused_with_a_clear_message_and_left_as_it_is() {
    let (dir, _) = kept("v1");
    let data = dir.path().join("data");
    let file = data.join("identity");
    let mut identity = fs::read(&file).expect("it is there");
    // The magic number and the kind precede the version.
    assert_eq!(identity[6..8], [1, 0], "the version of the envelope");
    identity[6] = 3;
    fs::write(&file, &identity).expect("written");
    let mut fleet = Fleet::prepare(Plan::new(1, 1));
    fleet.set_on(1, "node.data_dir", data.display());
    let (status, output) = fleet.start_refused(1).await;
    assert!(!status.success(), "{output}");
    assert!(output.contains("has format 3, and this build reads up to 2"), "{output}");
    assert_eq!(fs::read(&file).expect("it is there"), identity);
    let doctor = holdfast(&["doctor", &data.display().to_string()]);
    assert_eq!(doctor.code, Some(1), "{}", doctor.output());
    assert!(doctor.stdout.contains("another version of holdfast wrote it"), "{}", doctor.output());
}
