//! The start and end of a run: founding the cluster, healing it, and checking its final state
//! against the clients' history.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use holdfast::api::{Adopted, Audit, Digests, Hold, HoldList, HoldState};
use holdfast_ledger::{ItemName, home_shard};
use holdfast_server::runtime::{self, now};
use serde_json::json;

use parking_lot::Mutex;

use super::call::{Answer, Ask, CallResult};
use super::judge::parsed;
use super::plan::{ItemPlan, NODES};
use super::records::{Refusal, SaleRecords, moment};
use super::world::World;

/// Every shard must commit within this time after healing.
const COMMIT_WITHIN: Duration = Duration::from_secs(10);
/// Every replica must catch up within this time.
const LEVEL_WITHIN: Duration = Duration::from_secs(60);
/// The longest delay of a client's request.
const SOCKET_MAX: Duration = Duration::from_secs(7);

/// The maximum age of a spread item's sold-out verdict: the default `stock.sold_out_age_ms_max`.
const SOLD_OUT_AGE_US: u64 = 100_000;

/// Retries on one node until a response has one of these statuses or the time limit passes.
pub(super) async fn ask_until(
    world: &Arc<World>,
    at: usize,
    ask: Ask,
    status: &[u16],
) -> Result<Answer, String> {
    let begun = now();
    loop {
        let result = world.call(at, ask.clone()).await;
        if let CallResult::Answer(answer) = &result
            && status.contains(&answer.status)
        {
            return Ok(answer.clone());
        }
        if now() - begun > LEVEL_WITHIN {
            return Err(format!("n{} gives no {status:?} to {ask:?}: {result:?}", at + 1));
        }
        runtime::sleep(Duration::from_millis(50)).await;
    }
}

/// Waits until a node reports a finding with these words.
pub(super) async fn until_reported(
    world: &Arc<World>,
    at: usize,
    words: &str,
) -> Result<(), String> {
    let begun = now();
    loop {
        let answer = ask_until(world, at, Ask::get("/admin/v1/cluster"), &[200]).await?;
        let troubles = answer.body["troubles"].to_string();
        if troubles.contains(words) {
            return Ok(());
        }
        if now() - begun > LEVEL_WITHIN {
            return Err(format!("n{} does not report `{words}`: {troubles}", at + 1));
        }
        runtime::sleep(Duration::from_millis(200)).await;
    }
}

/// Retries on random nodes until a response decides the request. Its status must be `expected`.
pub(super) async fn decided(
    world: &Arc<World>,
    ask: &Ask,
    expected: &[u16],
) -> Result<Answer, String> {
    let begun = now();
    while now() - begun < LEVEL_WITHIN {
        match world.call(world.pick(NODES), ask.clone()).await {
            CallResult::Answer(answer) if expected.contains(&answer.status) => return Ok(answer),
            CallResult::Answer(answer) if answer.status < 500 => {
                return Err(format!("the status is not in {expected:?}: {ask:?}: {answer:?}"));
            }
            CallResult::Answer(_) | CallResult::Refused | CallResult::Lost => {}
        }
        runtime::sleep(Duration::from_millis(50)).await;
    }
    Err(format!("no node decides {ask:?}"))
}

/// Returns an item name whose home is this shard, unless the plan is a shop's.
pub(super) fn probe_of(world: &World, shard: u16) -> String {
    name_on(world, "probe", shard)
}

/// Returns a name that begins with `stem`, and that hashes to a shard.
pub(super) fn name_on(world: &World, stem: &str, shard: u16) -> String {
    let name = |n: u32| format!("{stem}-{n}");
    let home = |item: String| {
        let name = ItemName { tenant: "default".to_owned(), item };
        home_shard(name.borrowed(), world.plan.shards)
    };
    let found = (0..).find(|n| home(name(*n)).0 == shard);
    name(found.expect("some name hashes to every shard"))
}

/// Founds a cluster of empty nodes and creates the plan's items.
pub(crate) async fn found(world: &Arc<World>) -> Result<(), String> {
    (0..world.plan.nodes).for_each(|at| world.start(at));
    let mut members = Vec::new();
    for at in 0..world.plan.nodes {
        let ask = Ask::post("/admin/v1/adopt", "adopt", world.adoption(at));
        let answer = ask_until(world, at, ask, &[200]).await?;
        let Adopted { log_uuid, peer_addr, http_addr, region } = parsed(&answer)?;
        members.push(json!({
            "node": at + 1, "log_uuid": log_uuid, "peer_addr": peer_addr,
            "http_addr": http_addr, "region": region,
        }));
    }
    *world.members.lock() = members.clone();
    for at in 0..world.plan.nodes {
        let ask = Ask::post("/admin/v1/begin", "begin", json!({ "members": members }));
        ask_until(world, at, ask, &[200]).await?;
    }
    ask_until(world, 0, Ask::new("POST", "/admin/v1/cluster/upgrade"), &[200]).await?;
    for item in &world.plan.items {
        let mut body = json!({
            "total": item.total,
            "hold": {
                "ttl_ms": item.ttl_ms,
                "max_ttl_ms": 3_600_000,
                "max_extends": item.max_extends,
            },
        });
        if let Some(limit) = item.limit_per_buyer {
            body["limit_per_buyer"] = json!(limit);
            body["limit_per_region"] = json!(true);
        }
        body["local_regions"] = json!(false);
        if item.buckets > 1 {
            body["buckets"] = json!(item.buckets);
        }
        let there = item.regions.iter().filter(|region| !region.late);
        for one in there {
            let spec = json!({"quota": one.quota, "floor": one.floor, "buckets": one.buckets});
            body["regions"][&one.name] = spec;
        }
        put(world, &item.name, body).await?;
    }
    for shard in 0..world.plan.shards {
        put(world, &probe_of(world, shard), json!({"total": 1_000})).await?;
    }
    Ok(())
}

async fn put(world: &Arc<World>, item: &str, body: serde_json::Value) -> Result<(), String> {
    let at = world.members_at()[0];
    ask_until(world, at, Ask::put(format!("/v1/items/{item}"), body), &[200, 201]).await?;
    Ok(())
}

/// Ends every fault.
pub(crate) fn heal(world: &Arc<World>) {
    world.trace.say("world", "everything is healed");
    world.note_healing();
    world.wire.heal();
    world.wire.behave(world.plan.wire.clone());
    (0..world.machines.len()).for_each(|at| heal_machine(world, at));
}

/// Ends the faults of a machine's disk, clock and process.
pub(super) fn heal_machine(world: &Arc<World>, at: usize) {
    let machine = &world.machines[at];
    machine.disk.set_sync_delay(world.plan.sync);
    machine.disk.set_hung(false);
    machine.disk.set_capacity(None);
    machine.disk.set_inodes(None);
    machine.pages.iter().for_each(|pages| pages.heal());
    machine.offset_ms.store(0, Ordering::Relaxed);
    if let Some(life) = world.life(at) {
        life.go_on();
    }
    if let Some(why) = world.failure(at) {
        world.trace.say_of(machine.id, format!("has failed: {why}"));
        world.kill(at);
    }
    world.start(at);
}

/// Checks that every shard commits again soon, whatever the operators ordered.
pub(crate) async fn commit_everywhere(world: &Arc<World>) -> Result<(), String> {
    // The hold of an earlier day has expired, so each day needs new keys.
    let (healed, day) = (now(), runtime::since_start_ms() / 86_400_000);
    for shard in 0..world.plan.shards {
        let item = probe_of(world, shard);
        let mut tries = 0;
        loop {
            let key = format!("probe-{}", day * u64::from(world.plan.shards) + u64::from(shard));
            let ask = Ask::post(format!("/v1/items/{item}/holds"), &key, json!({"quantity": 1}));
            let members = world.members_at();
            let result = world.call(members[tries % members.len()], ask).await;
            if matches!(&result, CallResult::Answer(answer) if matches!(answer.status, 200 | 201)) {
                break;
            }
            if now() - healed > COMMIT_WITHIN {
                return Err(format!("shard {shard} does not commit after healing: {result:?}"));
            }
            tries += 1;
            runtime::sleep(Duration::from_millis(50)).await;
        }
    }
    world.trace.say("world", format!("every shard commits after {:?}", now() - healed));
    Ok(())
}

/// Waits for delayed requests, resumes every item, and waits for all replicas to catch up.
pub(crate) async fn settle(world: &Arc<World>) -> Result<(), String> {
    runtime::sleep(SOCKET_MAX).await;
    world.close_the_door();
    for item in &world.plan.items {
        let ask = Ask::new("POST", format!("/v1/items/{}/resume", item.name));
        ask_until(world, world.members_at()[0], ask, &[200]).await?;
    }
    level(world).await
}

/// Waits until all members have applied the same entries.
pub(super) async fn level(world: &Arc<World>) -> Result<(), String> {
    let begun = now();
    loop {
        let mut applied = Vec::new();
        let members = world.members_at();
        for at in members.iter().copied() {
            if let CallResult::Answer(answer) = world.call(at, Ask::get("/admin/v1/digest")).await
                && answer.status == 200
            {
                let digests: Digests = parsed(&answer)?;
                applied.push(digests.shards.iter().map(|one| one.applied).collect::<Vec<_>>());
            }
        }
        if applied.len() == members.len() && applied.iter().all(|one| *one == applied[0]) {
            return Ok(());
        }
        if now() - begun > LEVEL_WITHIN {
            let why: Vec<_> =
                (0..world.plan.nodes).map(|at| (world.is_up(at), world.failure(at))).collect();
            return Err(format!("the replicas are not level after healing: {applied:?} {why:?}"));
        }
        runtime::sleep(Duration::from_millis(100)).await;
    }
}

/// The largest item that is sold out at the end of a run.
const SELL_OUT_MAX: u64 = 60;
/// The time limit for selling an item's last units.
const SELL_OUT_WITHIN: Duration = Duration::from_secs(20);

/// Checks that no bucket strands stock: any buyers can take all free units, and then get sold-out.
pub(crate) async fn sell_out(
    world: &Arc<World>,
    records: &Arc<Mutex<SaleRecords>>,
) -> Result<(), String> {
    // Short holds would expire and return their units before the item sells out.
    let open = |item: &ItemPlan| {
        item.regions.is_empty() && item.total <= SELL_OUT_MAX && item.ttl_ms >= 600_000
    };
    let spread_first = |item: &(usize, &ItemPlan)| !item.1.is_spread();
    let candidates = world.plan.items.iter().enumerate().filter(|(_, item)| open(item));
    let Some((at, item)) = candidates.min_by_key(spread_first) else { return Ok(()) };
    world.trace.say("world", format!("buys what is left of {}", item.name));
    let begun = now();
    for number in 0.. {
        let (key, buyer) = (format!("last-{number}"), format!("last-{number}"));
        let body = json!({"quantity": 1, "buyer": buyer, "reference": key});
        let ask = Ask::post(format!("/v1/items/{}/holds", item.name), &key, body);
        records.lock().open_key(&key, at, &buyer, 1);
        loop {
            let members = world.members_at();
            let sent = moment();
            let result = world.call(members[number % members.len()], ask.clone()).await;
            records.lock().record_attempt(&key, sent, &result)?;
            if let CallResult::Answer(answer) = &result {
                if matches!(answer.status, 200 | 201) {
                    break;
                }
                if answer.slug() == "sold-out" {
                    return Ok(());
                }
            }
            if now() - begun > SELL_OUT_WITHIN {
                return Err(format!("{} is not sold to the last unit: {result:?}", item.name));
            }
            runtime::sleep(Duration::from_millis(20)).await;
        }
    }
    Ok(())
}

/// Reads every hold and checks it against the clients' history.
pub(crate) async fn read_back(world: &Arc<World>, records: &mut SaleRecords) -> Result<(), String> {
    let mut found = BTreeMap::new();
    for at in 0..world.plan.items.len() {
        let holds = list(world, at).await?;
        check_sums(world, at, &holds).await?;
        check_limit(world, at, &holds)?;
        for hold in holds {
            let key = hold.reference.clone().ok_or("a hold without its reference")?;
            records.see_hold(&key, moment(), &hold)?;
            if records.keys[&key].item != at {
                return Err(format!("a hold of another item: {hold:?}"));
            }
            records.holds[&hold.id].check_end(&hold)?;
            check_time(world, records, &hold)?;
            if found.insert(key.clone(), hold).is_some() {
                return Err(format!("key {key} has two holds"));
            }
        }
    }
    check_keys(records, &found)?;
    check_pauses(records)?;
    records.refusals.iter().try_for_each(|refusal| check_refusal(world, records, &found, refusal))
}

/// Lists every hold of an item.
async fn list(world: &Arc<World>, at: usize) -> Result<Vec<Hold>, String> {
    let name = &world.plan.items[at].name;
    let mut all = Vec::new();
    let mut cursor = String::new();
    loop {
        let path = format!("/v1/holds?item={name}&limit=200{cursor}");
        let members = world.members_at();
        let at = members[all.len() % members.len()];
        let answer = ask_until(world, at, Ask::get(path), &[200]).await?;
        let page: HoldList = parsed(&answer)?;
        all.extend(page.holds);
        match page.next_cursor {
            Some(next) => cursor = format!("&cursor={next}"),
            None => return Ok(all),
        }
    }
}

/// Checks every replica's counters against the listed holds.
async fn check_sums(world: &Arc<World>, at: usize, holds: &[Hold]) -> Result<(), String> {
    let name = &world.plan.items[at].name;
    let sold: u64 = holds.iter().map(|hold| hold.sold).sum();
    for node in world.members_at() {
        let path = format!("/v1/items/{name}/audit?consistency=local");
        let answer = ask_until(world, node, Ask::get(path), &[200]).await?;
        let audit: Audit = parsed(&answer)?;
        if audit.sold != sold {
            return Err(format!("n{}: {sold} are sold by the holds: {audit:?}", node + 1));
        }
        let held: u64 = holds
            .iter()
            .filter(|hold| hold.state == HoldState::Held)
            .map(|hold| hold.quantity)
            .sum();
        let due: u64 = audit.buckets.iter().map(|bucket| bucket.due).sum();
        if audit.held - due > held {
            return Err(format!("n{}: {held} are held by the holds: {audit:?}", node + 1));
        }
    }
    Ok(())
}

fn check_limit(world: &World, at: usize, holds: &[Hold]) -> Result<(), String> {
    let Some(limit) = world.plan.items[at].limit_per_buyer else { return Ok(()) };
    let mut by_buyer: BTreeMap<&str, u64> = BTreeMap::new();
    for hold in holds {
        let units = if hold.state == HoldState::Held { hold.quantity } else { hold.sold };
        *by_buyer.entry(hold.buyer.as_deref().unwrap_or_default()).or_default() += units;
    }
    match by_buyer.into_iter().find(|(_, units)| *units > limit) {
        Some((buyer, units)) => Err(format!("{buyer} has {units}, the limit is {limit}")),
        None => Ok(()),
    }
}

/// Checks by ledger time that a confirm without `reacquire` succeeded only before the deadline, and
/// got `hold-expired` only after it.
fn check_time(world: &World, records: &SaleRecords, hold: &Hold) -> Result<(), String> {
    let record = &records.holds[&hold.id];
    if let Some((shard, index)) = record.confirmed_at.filter(|_| !record.reacquire_sent)
        && let Some(time) = world.judge.time_before(shard, index)
        && time >= hold.expires_at.0
    {
        return Err(format!("sold after its end ({time} before {shard}:{index}): {hold:?}"));
    }
    for (shard, index) in &record.refused_as_expired {
        let time = world.judge.time_from(*shard, *index);
        if !record.reacquire_sent && time.is_some_and(|time| time < hold.expires_at.0) {
            return Err(format!("refused as expired too early, at {shard}:{index}: {hold:?}"));
        }
    }
    Ok(())
}

/// Checks that each key had exactly its reported effect and was not refused after its placement.
fn check_keys(records: &SaleRecords, found: &BTreeMap<String, Hold>) -> Result<(), String> {
    for (key, record) in &records.keys {
        let blind = record.placed_at.and_then(|(shard, placed)| {
            let sees = |(at, index): &&(u16, u64)| *at == shard && *index >= placed;
            record.refused_at.iter().find(sees)
        });
        if let Some(refused) = blind {
            return Err(format!(
                "refused at {refused:?}, after its hold was placed: {key} {record:?}"
            ));
        }
        match (found.get(key), &record.hold) {
            (None, Some(hold)) => {
                return Err(format!("an acknowledged hold is lost: {key} {hold}"));
            }
            (Some(hold), None) if record.unknown == 0 => {
                return Err(format!("a refusal had an effect: {key} {record:?} {hold:?}"));
            }
            (Some(hold), _) if record.voided.is_some() => {
                return Err(format!("a voided key has a hold: {key} {hold:?}"));
            }
            (Some(_) | None, _) => {}
        }
    }
    Ok(())
}

/// Checks that nothing was granted while an item was certainly paused.
fn check_pauses(records: &SaleRecords) -> Result<(), String> {
    for pause in records.pauses.iter() {
        let Some(until) = pause.until else { continue };
        // A delayed resume may have opened the item meanwhile.
        if records.modes_unsure.contains_key(&pause.item) {
            continue;
        }
        let within = records.grants.iter().find(|(item, sent, result)| {
            *item == pause.item && *sent > pause.from && *result < until
        });
        if let Some(grant) = within {
            return Err(format!("granted while paused: {grant:?} {pause:?}"));
        }
    }
    Ok(())
}

/// Checks that a refusal for lack of stock can have been true at some moment of its request,
/// counting every hold that may have been open then.
fn check_refusal(
    world: &World,
    records: &SaleRecords,
    found: &BTreeMap<String, Hold>,
    refusal: &Refusal,
) -> Result<(), String> {
    let item = &world.plan.items[refusal.item];
    let mut total = i128::from(item.total);
    // A spread item's verdict may be this much older than the request.
    let age_us = if item.buckets > 1 { SOLD_OUT_AGE_US } else { 0 };
    let sent = refusal.sent.saturating_sub(age_us);
    // A lowering of a spread item sets units aside until it is given up.
    let counts = |refused: u64| item.buckets > 1 && refused >= sent;
    let of_item = records.adjustments.iter().filter(|one| one.item == refusal.item);
    for change in of_item.filter(|one| one.refused.is_none_or(counts)) {
        let surely_before = change.acked.is_some_and(|acked| acked < sent);
        if (change.delta < 0 && change.sent < refusal.answered)
            || (change.delta > 0 && surely_before)
        {
            total += i128::from(change.delta);
        }
    }
    let mut moments = BTreeSet::from([sent]);
    let mut spans = Vec::new();
    for (key, hold) in found {
        let record = &records.keys[key];
        if record.item != refusal.item || record.first_sent > refusal.answered {
            continue;
        }
        // An ended hold takes units again only through `reacquire`.
        let held = &records.holds[&hold.id];
        let gone = held.gone_by.filter(|_| !held.reacquire_sent).unwrap_or(u64::MAX);
        if gone >= sent {
            moments.insert(record.first_sent.max(sent));
            spans.push((record.first_sent, gone, i128::from(hold.quantity)));
        }
    }
    let most_taken = moments.iter().map(|at| {
        let there = spans.iter().filter(|(from, to, _)| from <= at && at <= to);
        there.map(|(_, _, units)| *units).sum::<i128>()
    });
    let most = most_taken.max().unwrap_or(0);
    if total - most >= i128::from(refusal.wanted) {
        return Err(format!(
            "refused with stock free: at most {most} of {total} were taken: {refusal:?}"
        ));
    }
    Ok(())
}
