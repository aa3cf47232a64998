//! One history has two futures. A copy of its directory is regrouped, and another only recovered.
//! Both then get the same calls, and must give the same answers.

use holdfast_ledger::{NameRef, home_shard};
use serde_json::{Value, json};

use crate::backup::{checkpoint, exits};
use crate::harness::{Fleet, Plan, copy_dir, hold_path, place_line};
use crate::homes::{Till, reopen, tenant_on};
use crate::orders::{basket, each};
use crate::workload::{SHARDS, Workload};

/// The ways in which a twin starts, one after another. Each has items of its own.
const STAGES: [&str; 4] = ["first", "restart", "restore", "second"];
const FEATURES: &[&str] = &[
    "order across shards",
    "cart with a spread item",
    "cart with seats",
    "confirm of a cart",
    "cart with a bundle",
    "hold with a draw",
    "wait in the list",
];

/// The state before the twins part.
struct SharedPast {
    workload: Workload,
    /// The ids of the workload's holds.
    ids: Vec<String>,
    /// A second tenant, whose new home is an added shard.
    tenant: String,
    /// For each stage, a held order of that tenant.
    orders: Vec<Value>,
}

/// Returns the names of a stage's spread and plain item. Their old homes differ.
fn items_of(tenant: &str, stage: usize) -> [String; 2] {
    [("tour", stage), ("cap", stage + 1)].map(|(stem, turn)| {
        let home = |item: &String| home_shard(NameRef { tenant, item }, SHARDS).0;
        let mut names = (0..99).map(|number| format!("{stem}-{stage}-{number}"));
        names.find(|it| home(it) == turn as u16 % SHARDS).expect("some name")
    })
}

#[tokio::test]
async fn regrouped_and_recovered_twins_answer_alike() {
    let mut fleet =
        Fleet::start(Plan::new(1, SHARDS).by_item().set("stock.transit_percent_max", 50)).await;
    let mut past = Box::pin(SharedPast::write(&fleet)).await;
    let before = past.read_holds(&fleet).await;
    let mut answers = Vec::new();
    let consent = "--accept-loss --no-sales --yes --despite-majority";
    for (twin, first, second) in
        [("recover", consent, consent), ("regroup", "--yes", "--yes --shards 5")]
    {
        let mut own = Vec::new();
        for (at, stage) in STAGES.into_iter().enumerate() {
            println!("{twin}: {stage}");
            Box::pin(start(&mut fleet, twin, stage, if at == 0 { first } else { second })).await;
            assert_alike(&past.read_holds(&fleet).await, &before);
            past.workload.repeat_placements().await;
            let till = Till::of(&fleet, &past.tenant);
            own.extend(Box::pin(later_calls(till, at, &past.orders[at])).await);
            for tenant in ["default", &past.tenant] {
                own.extend(read_items(Till::of(&fleet, tenant)).await);
            }
        }
        answers.push(own);
    }
    assert_alike(&answers[1], &answers[0]);
    past.workload.allow_late_confirms();
    past.workload.reach(3, FEATURES).await;
    exits(&fleet, "audit", 0);
}

fn assert_alike(got: &[Value], wanted: &[Value]) {
    for (got, wanted) in got.iter().zip(wanted) {
        assert!(got == wanted, "{got}\nis not\n{wanted}");
    }
    assert_eq!(got.len(), wanted.len());
}

/// Stops the node, and starts the next stage of the twin that `verb` makes.
async fn start(fleet: &mut Fleet, verb: &str, stage: &str, flags: &str) {
    match stage {
        "restart" => checkpoint(fleet, SHARDS + u16::from(verb == "regroup")).await,
        "restore" => drop(exits(fleet, &format!("backup --to {verb}-backup"), 0)),
        _ => {}
    }
    fleet.stop_all().await;
    let command = match stage {
        "first" => {
            copy_dir(&fleet.data_dir(1), &fleet.dir().join(verb));
            format!("{verb} {verb} {flags}")
        }
        "restart" => {
            fleet.start_node(1);
            return fleet.wait_ready().await;
        }
        "restore" => format!("restore {verb}-backup --accept-loss --no-sales --yes"),
        _ => format!("{verb} {verb}-restore {flags}"),
    };
    // A restore and a recovery ask for a look at the linked items.
    let code = if command.starts_with("regroup") { 0 } else { 4 };
    exits(fleet, &format!("{command} --to {verb}-{stage}"), code);
    reopen(fleet, &format!("{verb}-{stage}")).await;
}

impl SharedPast {
    async fn write(fleet: &Fleet) -> SharedPast {
        let mut workload = Workload::start(fleet.all_http()).await;
        workload.keep_stock().await;
        workload.use_order_book();
        workload.reach(3, FEATURES).await;
        let (tenant, mut orders) = (tenant_on(3), Vec::new());
        let till = Till::of(fleet, &tenant);
        for stage in 0..STAGES.len() {
            let [tour, cap] = &items_of(&tenant, stage);
            till.define(tour, json!({"total": 1, "buckets": 2})).await;
            delete(till, tour).await;
            till.define(tour, json!({"total": 12, "buckets": 3})).await;
            till.define(cap, json!({"total": 9})).await;
            orders.push(till.achieve("POST /v1/orders", basket(cap, &[cap, tour])).await);

            till.define(&format!("linked-{stage}"), json!({"total": 9})).await;
            let links = format!("/v1/items/linked-{stage}/links");
            let sent = json!({"stock_id": till.read(&links).await["stock_id"], "sent": stage + 1});
            till.grant(&format!("PUT {links}/{:016x}", 7), sent).await;
        }
        let ids = workload.come_to_rest().await;
        SharedPast { workload, ids, tenant, orders }
    }

    async fn read_holds(&self, fleet: &Fleet) -> Vec<Value> {
        let mut holds = Vec::new();
        for id in &self.ids {
            holds.push(timeless(Till::of(fleet, "default").read(&hold_path(id)).await));
        }
        holds
    }
}

/// Removes the members that count down.
fn timeless(mut hold: Value) -> Value {
    hold.as_object_mut().expect("a hold").retain(|name, _| !name.ends_with("_in_ms"));
    for line in hold.get_mut("lines").and_then(Value::as_array_mut).into_iter().flatten() {
        *line = timeless(line.take());
    }
    hold
}

fn members(object: &Value, names: &str) -> Value {
    names.split(' ').map(|name| (name, object[name].clone())).collect()
}

/// Reads the sums, links and draws of all items of a tenant.
async fn read_items(till: Till<'_>) -> Vec<Value> {
    let mut answers = Vec::new();
    for item in till.read("/v1/items").await["items"].as_array().expect("items") {
        let path = format!("/v1/items/{}", item["item"].as_str().expect("a name"));
        let audit = till.read(&format!("{path}/audit")).await;
        answers.push(json!([path, members(&audit, "total held sold shipped conserved")]));
        if path.contains("linked") {
            answers.push(members(&till.read(&format!("{path}/links")).await, "stock_id links"));
        }
        if item["draw"].is_object() {
            answers.push(till.read(&format!("{path}/draw?buyer=ann")).await["number"].take());
        }
    }
    answers
}

async fn delete(till: Till<'_>, item: &str) {
    till.call(&format!("DELETE /v1/items/{item}?erase_sales=true")).gets(200, till.fleet, 1).await;
}

/// Pays the stage's order, and takes its spread item through the rest of its life.
async fn later_calls(till: Till<'_>, stage: usize, order: &Value) -> Vec<Value> {
    let [tour, cap] = &items_of(till.tenant, stage);
    let path = format!("/v1/items/{tour}");
    till.act(order, "confirm").await;
    for item in [tour, cap] {
        till.has_taken(item, [0, 1]).await;
    }
    let found = till.read(&format!("/v1/orders?reference={cap}")).await;
    assert_eq!(each(&found["orders"], "id"), json!([order["id"]]));
    let mut answers = vec![each(&found["orders"][0]["lines"], "state")];
    for query in [format!("item={tour}"), "buyer=ann&state=sold".to_owned()] {
        let mut ids = each(&till.read(&format!("/v1/holds?{query}")).await["holds"], "id");
        ids.as_array_mut().expect("ids").sort_by_key(Value::to_string);
        answers.push(ids);
    }

    till.achieve(&format!("POST {path}/transfers"), json!({"from": 1, "to": 2, "quantity": 1}))
        .await;
    till.achieve(&format!("POST {path}/adjustments"), json!({"delta": -7, "reason": "rain"})).await;
    let layout = till.call(&format!("GET {path}/layout")).gets(200, till.fleet, 1).await;
    let regions = json!({"regions": {"default": {"quota": 3}, "far": {"quota": 2, "buckets": 2}}});
    let change = till.call(&format!("PUT {path}/layout")).json(regions);
    change.header("If-Match", layout.header("etag").expect("a tag")).gets(200, till.fleet, 1).await;
    let far = till.achieve(&place_line(tour), json!({"quantity": 1, "region": "far"})).await;
    till.act(&far, "confirm").await;
    till.act(order, "return").await;
    till.sell_out(tour, 4).await;
    for item in [tour, cap] {
        let page = till.read(&format!("/v1/items/{item}/movements")).await;
        let rows = page["movements"].as_array().expect("movements").iter();
        // The transfers between buckets depend on timing.
        let rows = rows.filter(|it| it["cause"] != "other");
        let mut rows = Vec::from_iter(rows.map(|it| members(it, "cause units").to_string()));
        assert!(!rows.is_empty(), "{page}");
        rows.sort();
        answers.push(json!(rows));
    }

    delete(till, tour).await;
    till.define(tour, json!({"total": 3, "buckets": 3})).await;
    let old = hold_path(order["lines"][1]["id"].as_str().expect("an id"));
    till.call(&format!("GET {old}")).gets(404, till.fleet, 1).await;
    till.sell_out(tour, 3).await;
    answers
}

#[tokio::test]
async fn sample_of_every_release_is_regrouped_after_its_upgrade() {
    Box::pin(crate::formats::regroup::regroup_each_version(true)).await;
}
