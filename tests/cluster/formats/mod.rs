//! Samples of the data of every schema version, which `promises/old_data.rs` reads.
//!
//! `tests/formats/vN.bin` is a data directory of version N (identity, members, log, both page
//! databases with their seals), without its zero blocks. `vN.json` lists its contents. Never
//! regenerate them: a build that cannot read them cannot upgrade a running cluster.
//! `HOLDFAST_MAKE_FORMATS=vN` creates the files of a new version, once, and `vN-NAME` those of
//! further records of that version.

mod after_sale;
pub(crate) mod backup;
mod billing;
mod cancellations;
mod changes;
mod choices;
mod event_losses;
mod history;
mod killed;
mod lasting;
pub(crate) mod orders;
mod pools;
mod regions;
pub(crate) mod regroup;
pub(crate) mod sales;
pub(crate) mod shop;
mod spread;
mod tenants;
pub(crate) mod verdicts;

use std::fs;
use std::path::{Path, PathBuf};

use crate::access::{call, id_of, run};
use crate::backup::{checkpoint, exits};
use crate::harness::{Fleet, Plan, SOON, holdfast, place_path, verb_path, wait_for};
use serde_json::{Value, json};

/// The newest schema version of this build.
pub(crate) const NEWEST: u16 = 12;
/// The newest version that has samples. A later one gets them before its release.
const RELEASED: u16 = 12;
/// The data directories of one shard.
pub(crate) const SAMPLES: [&str; 14] = [
    "v1",
    "v2",
    "v3",
    "v4",
    "v5",
    "v5-sales",
    "v6",
    "v6-growth",
    "v7",
    "v8",
    "v9",
    "v10",
    "v11",
    "v12",
];
/// The size of the zero blocks that packing omits, in bytes.
const BLOCK: usize = 64;

fn formats() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/formats")
}

/// Returns the schema version of a sample.
pub(crate) fn version_of(name: &str) -> u16 {
    name[1..].split('-').next().and_then(|number| number.parse().ok()).expect("vN or vN-NAME")
}

/// Lists the relative paths of all files below a directory.
fn files(dir: &Path) -> Vec<String> {
    fn walk(dir: &Path, under: &str, found: &mut Vec<String>) {
        for entry in fs::read_dir(dir).expect("a directory") {
            let entry = entry.expect("a directory");
            let name = entry.file_name().into_string().expect("plain names");
            let path = if under.is_empty() { name } else { format!("{under}/{name}") };
            if entry.file_type().expect("a file").is_dir() {
                walk(&entry.path(), &path, found);
            } else {
                found.push(path);
            }
        }
    }
    let mut found = Vec::new();
    walk(dir, "", &mut found);
    found.sort();
    found
}

/// Packs each file of a directory as its path, its length and its non-zero blocks.
pub(crate) fn pack(dir: &Path) -> Vec<u8> {
    let mut out = Vec::new();
    let number = |value: usize, out: &mut Vec<u8>| {
        out.extend_from_slice(&u64::try_from(value).expect("small").to_le_bytes());
    };
    for path in files(dir) {
        let bytes = fs::read(dir.join(&path)).expect("a file");
        let blocks = || bytes.chunks(BLOCK).enumerate();
        let full = || blocks().filter(|(_, block)| block.iter().any(|byte| *byte != 0));
        number(path.len(), &mut out);
        out.extend_from_slice(path.as_bytes());
        number(bytes.len(), &mut out);
        number(full().count(), &mut out);
        for (at, block) in full() {
            out.extend_from_slice(&u32::try_from(at).expect("small").to_le_bytes());
            let mut padded = [0; BLOCK];
            padded[..block.len()].copy_from_slice(block);
            out.extend_from_slice(&padded);
        }
    }
    out
}

/// Unpacks what [`pack`] made.
fn unpack(mut packed: &[u8], to: &Path) {
    fn take<'a>(packed: &mut &'a [u8], count: usize) -> &'a [u8] {
        let (head, rest) = packed.split_at(count);
        *packed = rest;
        head
    }
    fn number(packed: &mut &[u8]) -> usize {
        let bytes = take(packed, 8).try_into().expect("eight");
        usize::try_from(u64::from_le_bytes(bytes)).expect("small")
    }
    while !packed.is_empty() {
        let length = number(&mut packed);
        let path = String::from_utf8(take(&mut packed, length).to_vec()).expect("text");
        let mut bytes = vec![0; number(&mut packed)];
        for _ in 0..number(&mut packed) {
            let at = take(&mut packed, 4).try_into().expect("four");
            let at = usize::try_from(u32::from_le_bytes(at)).expect("small") * BLOCK;
            let block = take(&mut packed, BLOCK);
            let end = bytes.len().min(at + BLOCK);
            bytes[at..end].copy_from_slice(&block[..end - at]);
        }
        let file = to.join(path);
        fs::create_dir_all(file.parent().expect("a parent")).expect("a directory");
        fs::write(file, bytes).expect("written");
    }
}

#[test]
fn directory_that_is_packed_and_unpacked_is_the_same() {
    let (from, to) = (tempfile::tempdir().expect("one"), tempfile::tempdir().expect("two"));
    fs::create_dir(from.path().join("log")).expect("a directory");
    let mut bytes = vec![0; 10_007];
    bytes[4_000] = 7;
    bytes[10_006] = 9;
    fs::write(from.path().join("log/a"), &bytes).expect("written");
    fs::write(from.path().join("empty"), b"").expect("written");
    unpack(&pack(from.path()), to.path());
    assert_eq!(files(to.path()), files(from.path()));
    assert_eq!(fs::read(to.path().join("log/a")).expect("read"), bytes);
}

/// Returns a data directory's time-independent contents, from the doctor and from a log replay.
pub(crate) fn contents(data: &Path) -> Value {
    let dir = data.display().to_string();
    let doctor = holdfast(&["doctor", "--json", &dir]);
    let doctor: Value = serde_json::from_str(&doctor.stdout).expect("JSON");
    let left = holdfast(&["recover", "--json", &dir]);
    let left: Value = serde_json::from_str(&left.stdout)
        .unwrap_or_else(|error| panic!("{error}: {}", left.output()));
    let mut shards = left["left"]["shards"].clone();
    for shard in shards.as_array_mut().expect("shards") {
        shard.as_object_mut().expect("a shard").remove("from");
    }
    let databases = |shard: &Value| {
        let both = shard["databases"].as_array().cloned().unwrap_or_default();
        let one = |one: &Value| {
            json!({"state": one["state"], "digest": one["digest"], "holds": one["digest_holds"],
                   "index": one["index"], "pages": one["pages"], "members": one["voters"]})
        };
        both.iter().map(one).collect::<Vec<_>>()
    };
    let report = doctor["shards"].as_array().expect("shards");
    json!({
        "identity": doctor["identity"],
        "members": doctor["members"],
        "log": {"verdict": doctor["log"]["verdict"], "frames": doctor["log"]["frames"]},
        "votes": report.iter().map(|shard| shard["vote"].clone()).collect::<Vec<_>>(),
        "purged": report.iter().map(|shard| shard["purged"].clone()).collect::<Vec<_>>(),
        "databases": report.iter().map(databases).collect::<Vec<_>>(),
        "replayed": shards,
    })
}

pub(crate) async fn ask(fleet: &Fleet, path: &str, key: &str, body: &Value) -> Value {
    let answer = fleet.insist(1, path, key, body).await;
    assert_eq!(answer.status / 100, 2, "{path}: {answer:?}");
    answer.body
}

/// Founds a cluster of one node that has old records.
async fn start_sample(plan: Plan, shards: u16) -> Fleet {
    let mut fleet = Fleet::prepare(plan.set("events.webhook_origins", sales::WEBHOOK_ORIGIN));
    let clock = after_sale::turn_back(&mut fleet);
    fleet.start_node(1);
    fleet.wait_up(1).await;
    // The retention is years long, so no record expires.
    let settings = json!({"shards": shards, "tag_key": "5a".repeat(16), "slots": 16,
        "sweep_max": 512, "receipt_retention_ms": 366 * 86_400_000_u64,
        "sold_retention_ms": 3_660 * 86_400_000_u64});
    let offer = json!({"cluster_id": "f0".repeat(16), "node": 1, "settings": settings});
    let adopted = ask(&fleet, "/admin/v1/adopt", "k", &offer).await;
    let own = json!({"node": 1, "log_uuid": adopted["log_uuid"], "region": "default",
        "peer_addr": fleet.peer(1).to_string(), "http_addr": fleet.http(1).to_string()});
    ask(&fleet, "/admin/v1/begin", "k", &json!({"members": [own]})).await;
    fleet.upgrade().await;
    // Without this choice, no old order would be forgotten.
    exits(&fleet, "cluster limits --history off --yes", 0);
    after_sale::add_old_sale(&fleet).await;
    clock.restart_at(&mut fleet, -verdicts::OLD_RECORD_DAYS * 86_400).await;
    Box::pin(verdicts::add_old_records(&fleet)).await;
    clock.restart_at(&mut fleet, 0).await;
    fleet
}

/// Makes one node write every kind of record, and stops it with each kind in the log after the
/// checkpoint.
pub(crate) async fn make(name: &str) {
    // A timed checkpoint would take records of the second round out of the replayed log.
    let plan = Plan::new(1, 1)
        .set("log.segment_bytes", 1 << 20)
        .set("peer.append_bytes_max", 1 << 18)
        .set("checkpoint.interval_ms", 600_000);
    assert_eq!(version_of(name), NEWEST, "this build writes no other version");
    let mut fleet = start_sample(plan, 1).await;
    fleet.put_item("ticket", &json!({"total": 100, "limit_per_buyer": 90})).await;
    let (mut sold, mut tokens, mut reads) = (Vec::new(), Vec::new(), serde_json::Map::new());
    for round in 0..2 {
        sold.push(add_version_1_records(&fleet, round).await);
        add_version_4_records(&fleet, round).await;
        tokens.extend(add_version_5_records(&fleet, round).await);
        sales::add_records(&fleet, round).await;
        Box::pin(shop::add_records(&fleet, round)).await;
        shop::add_growth(&fleet, round, &mut reads).await;
        Box::pin(after_sale::add_records(&fleet, round)).await;
        Box::pin(orders::add_records(&fleet, round)).await;
        Box::pin(orders::add_records_of_one_shard(&fleet, round)).await;
        Box::pin(verdicts::add_records(&fleet, round)).await;
        Box::pin(changes::add_records_of_one_shard(&fleet, round)).await;
        Box::pin(billing::add_records(&fleet, round)).await;
        Box::pin(regions::add_records(&fleet, round)).await;
        Box::pin(pools::add_records(&fleet, round)).await;
        Box::pin(pools::add_delivery(&fleet, round)).await;
        Box::pin(add_version_12_records(&fleet, round)).await;
        Box::pin(choices::add_records_of_one_shard(&fleet, round)).await;
        if round == 0 {
            purge_log(&fleet).await;
        }
    }
    let invited = json!({"region": "eu", "valid_ms": 604_800_000});
    ask(&fleet, "/admin/v1/nodes", "k", &invited).await;
    let sales = sales::read_back(&fleet).await;
    reads.extend(note_reads(&fleet).await);
    fleet.terminate(1);
    fleet.wait_exit(1, SOON).await;
    let data = fleet.data_dir(1);
    let mut report = contents(&data);
    report["sold"] = json!(sold);
    report["sales"] = sales;
    report["reads"] = reads.into();
    report["tokens"] = json!(tokens);
    fs::remove_file(data.join("operator-token")).expect("removed");
    fs::create_dir_all(formats()).expect("a directory");
    fs::write(formats().join(format!("{name}.bin")), pack(&data)).expect("written");
    let text = serde_json::to_string_pretty(&report).expect("JSON") + "\n";
    fs::write(formats().join(format!("{name}.json")), text).expect("written");
}

/// Returns the reads of the records that [`make`] has written.
async fn note_reads(fleet: &Fleet) -> serde_json::Map<String, Value> {
    let mut reads = serde_json::Map::new();
    let noted = shop::note_reads(fleet, 2, true).await;
    reads.extend(noted.as_object().cloned().unwrap_or_default());
    reads.extend(after_sale::note_reads(fleet, 2, true).await);
    reads.extend(orders::note_reads(fleet, 2, true).await);
    reads.extend(verdicts::note_reads(fleet).await);
    reads.extend(changes::note_reads(fleet).await);
    reads.extend(billing::note_reads(fleet).await);
    reads.extend(regions::note_reads(fleet, 2).await);
    reads.extend(pools::note_reads(fleet, 2).await);
    reads.extend(choices::note_reads(fleet, 2).await);
    reads.extend(cancellations::note_reads(fleet, 2).await);
    reads
}

async fn purge_log(fleet: &Fleet) {
    wait_for("a purged log", SOON, async || {
        let key = format!("more-{:x}", rand::random::<u32>());
        ask(fleet, &place_path("ticket"), &key, &json!({"buyer": key, "quantity": 1})).await;
        checkpoint(fleet, 1).await;
        let purged = fleet.metrics(1).await.sum("holdfast_shard_purged_index", &[]);
        if purged > 0.0 { Ok(()) } else { Err("not yet".to_owned()) }
    })
    .await;
}

/// Writes holds in every state and an adjustment. Returns the id of the sold hold.
async fn add_version_1_records(fleet: &Fleet, round: u32) -> Value {
    let mut holds = Vec::new();
    for n in 0..10 {
        let key = format!("{round}-{n}");
        let body = json!({"quantity": 1 + n % 3, "buyer": "ann", "reference": key});
        holds.push(ask(fleet, &place_path("ticket"), &key, &body).await["id"].clone());
    }
    let path = |at: usize, verb: &str| verb_path(holds[at].as_str().expect("an id"), verb);
    let place = |n: u64| {
        json!({"op": "place", "item": "ticket", "key": format!("b{round}-{n}"), "quantity": n,
                   "buyer": format!("bob{n}")})
    };
    let operations: Vec<Value> = (1..=3).map(place).collect();
    ask(fleet, "/v1/holds:batch", "k", &json!({"operations": operations})).await;
    ask(fleet, &path(0, "extend"), &format!("e{round}"), &json!({})).await;
    ask(fleet, &path(1, "confirm"), &format!("c{round}"), &json!({"reference": "paid"})).await;
    ask(fleet, &path(2, "release"), &format!("r{round}"), &json!({})).await;
    ask(fleet, &path(3, "confirm"), &format!("d{round}"), &json!({})).await;
    ask(fleet, &path(3, "return"), &format!("t{round}"), &json!({})).await;
    let raise = json!({"delta": 5, "reason": "more"});
    ask(fleet, "/v1/items/ticket/adjustments", &format!("a{round}"), &raise).await;
    holds[1].clone()
}

/// Writes a conditional deletion, a required buyer and a total that was set.
async fn add_version_4_records(fleet: &Fleet, round: u32) {
    let item = format!("named-{round}");
    let path = format!("/v1/items/{item}");
    let definition = json!({"total": 5, "limit_per_buyer": 2, "buyer_required": true});
    fleet.put_item(&item, &definition).await;
    let deleted = fleet.caller(1).send("DELETE", &path, &[("If-Match", "1")], None).await;
    assert_eq!(deleted.expect("an answer").status, 200);
    fleet.put_item(&item, &definition).await;
    let (path, body) = (format!("{path}/adjustments"), json!({"set_total": 7}));
    let headers = [("If-Match", "2"), ("Idempotency-Key", "set")];
    let set = fleet.caller(1).send("POST", &path, &headers, Some(&body)).await;
    assert_eq!(set.expect("an answer").status, 200);
}

/// Writes a mode, limits, an active and a revoked token, and their audit records. Returns the
/// tokens, which are valid only for this sample, with their rights.
async fn add_version_5_records(fleet: &Fleet, round: u32) -> Vec<Value> {
    let limits = "--calls-per-second 900 --buyer-attempts-per-minute 30 --holds 7 --hide-positions";
    run(fleet, &format!("tenant set shop{round} {limits}"));
    let create = |flags: &str| run(fleet, &format!("token create --name sample {flags}")).stdout;
    let active = create(&format!("--tenant shop{round} --scope sell"));
    let revoked = create("--all-tenants --scope operate,backup,configure --days 1");
    for mode in ["required", "open"] {
        let set = call(revoked.trim(), "PUT /admin/v1/access").json(json!({ "mode": mode }));
        set.gets(200, fleet, 1).await;
    }
    run(fleet, &format!("token revoke {}", id_of(&revoked)));
    let mut tokens = Vec::new();
    for token in [active.trim(), revoked.trim()] {
        tokens.push(json!({"after_prefix": token[4..], "rights": rights(fleet, token).await}));
    }
    tokens
}

async fn add_version_12_records(fleet: &Fleet, round: u32) {
    Box::pin(choices::add_records(fleet, round)).await;
    Box::pin(cancellations::add_records(fleet, round)).await;
    Box::pin(tenants::add_records(fleet, round)).await;
}

/// Checks the records of version 12 that a directory's list of reads cannot show.
pub(crate) async fn check_version_12_refusals(fleet: &Fleet) {
    for round in 0..2 {
        Box::pin(choices::check_refusals(fleet, round)).await;
        Box::pin(cancellations::check_refusals(fleet, round)).await;
        Box::pin(tenants::check_refusals(fleet, round)).await;
    }
}

pub(crate) async fn rights(fleet: &Fleet, token: &str) -> Value {
    let own = call(token, "GET /v1/self").to(fleet, 1).await.body;
    json!(["reason", "tenant", "scopes", "limits"].map(|name| &own[name]))
}

/// Starts node 1 on a sample in the fleet's folder, and upgrades it.
pub(crate) async fn migrate(fleet: &mut Fleet, dir: &str) {
    fleet.allow_migration();
    fleet.set_on(1, "node.data_dir", fleet.dir().join(dir).display());
    fleet.start_node(1);
    fleet.upgrade().await;
}

/// Returns a version's unpacked directory and its expected contents.
pub(crate) fn kept(name: &str) -> (tempfile::TempDir, Value) {
    let dir = tempfile::tempdir().expect("a directory");
    unpack(
        &fs::read(formats().join(format!("{name}.bin"))).expect("it is kept"),
        &dir.path().join("data"),
    );
    let report = fs::read_to_string(formats().join(format!("{name}.json"))).expect("it is kept");
    (dir, serde_json::from_str(&report).expect("JSON"))
}
