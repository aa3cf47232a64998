//! Consumers of events hop between nodes under faults, and must end with the ledger's own state.

#[path = "../kit/feed_reader.rs"]
mod feed_reader;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join3;
use holdfast_server::runtime::{self, life, now};
use serde_json::json;

use self::feed_reader::Consumer;
use super::call::{Ask, CallResult};
use super::cut::Cut;
use super::nemesis::Nemesis;
use super::phases::{self, ask_until, decided};
use super::plan::{NODES, Plan};
use super::stage::{ITEM, leader, place, play_plan, ticket, until_idle};
use super::trace::Trace;
use super::verdict::Verdict;
use super::world::World;

/// Longer than a silent member can delay a 410.
const CATCH_UP_MAX: Duration = Duration::from_secs(300);

fn get(path: impl Into<String>) -> Ask {
    Ask { deadline_ms: 5_000, ..Ask::get(path) }
}

/// Sends a consumer's next request to a node. Small pages end inside entries.
async fn step(world: &Arc<World>, consumer: &mut Consumer, at: usize) -> Result<(), String> {
    let limit = [1, 3, 20, 200][world.pick(4)];
    let result = world.call(at, get(consumer.request(limit))).await;
    // The plan's number of calls is that of its buyers.
    world.tally.calls.fetch_sub(1, Ordering::Relaxed);
    if result.status() != Some(200) {
        runtime::sleep(Duration::from_millis(50)).await;
    }
    let CallResult::Answer(answer) = result else { return Ok(()) };
    consumer.receive(answer.status, &answer.body)
}

async fn catch_up(world: &Arc<World>, consumer: &mut Consumer) -> Result<(), String> {
    let until = now() + CATCH_UP_MAX;
    consumer.is_caught_up = false;
    while !consumer.is_caught_up {
        if now() > until {
            return Err(format!("a consumer is stuck at {}", consumer.request(1)));
        }
        let members = world.members_at();
        step(world, consumer, members[world.pick(members.len())]).await?;
    }
    Ok(())
}

/// Returns a consumer that has read the cluster's first events.
pub(super) async fn subscribe(world: &Arc<World>) -> Result<Consumer, String> {
    let mut consumer = Consumer::default();
    while consumer.events == 0 {
        step(world, &mut consumer, 0).await?;
    }
    Ok(consumer)
}

/// Compares a consumer with the ledger. Holds may still expire, so it has several attempts.
pub(super) async fn agree(world: &Arc<World>, consumer: &mut Consumer) -> Result<(), String> {
    let mut compared = Ok(());
    for _ in 0..20 {
        let mut snapshot = Consumer::by_snapshot();
        catch_up(world, &mut snapshot).await?;
        catch_up(world, consumer).await?;
        compared = consumer.equals(&snapshot);
        if compared.is_ok() {
            break;
        }
        runtime::sleep(Duration::from_secs(1)).await;
    }
    let Consumer { events, snapshots, .. } = consumer;
    world.trace.say("consumer", format!("has read {events} events and {snapshots} snapshots"));
    compared.map_err(|difference| format!("a consumer has {difference}"))
}

async fn follow(
    world: &Arc<World>,
    mut consumer: Consumer,
    pause_ms_max: u64,
    stop: &AtomicBool,
) -> Result<Consumer, String> {
    while !stop.load(Ordering::Relaxed) {
        runtime::sleep(Duration::from_millis(world.draw(0..pause_ms_max))).await;
        step(world, &mut consumer, world.pick(NODES)).await?;
    }
    Ok(consumer)
}

/// A seed's usual buyers, faults and operators. One consumer reads everything as it happens, a slow
/// one begins with a snapshot, and a third reads only at the end.
pub(super) fn hopping(seed: u64, trace: Trace) -> Verdict {
    let cut = Cut::default();
    super::run_with(Plan::draw(seed, &cut), &cut, trace, |world, stop| async move {
        let (quick, late) = (subscribe(&world).await?, subscribe(&world).await?);
        let faults = async {
            Nemesis::new(&world, &stop).run().await;
            world.faults_are_over();
        };
        let slow = follow(&world, Consumer::by_snapshot(), 600, &stop);
        let ((), quick, slow) = join3(faults, follow(&world, quick, 40, &stop), slow).await;
        phases::heal(&world);
        for mut consumer in [quick?, slow?, late] {
            agree(&world, &mut consumer).await?;
        }
        Ok(())
    })
}

/// Places holds and confirms some. Then lets every running node purge its log.
async fn sell(world: &Arc<World>) -> Result<(), String> {
    for _ in 0..3 {
        for number in 0..12 {
            let key = format!("k{}", world.draw(0..u64::MAX));
            let hold = decided(world, &place(&key, &key, 500), &[200, 201]).await?.body;
            if number % 3 == 0 {
                let path = format!("/v1/holds/{}/confirm", hold["id"].as_str().unwrap_or_default());
                decided(world, &Ask::post(path, &key, json!({})), &[200]).await?;
            }
        }
        runtime::sleep(Duration::from_secs(1)).await;
    }
    Ok(())
}

/// Replaces a machine's node. Returns whether the order warned of lost events.
async fn replace(world: &Arc<World>, at: usize) -> Result<bool, String> {
    world.power_cut(at);
    let path = format!("/admin/v1/nodes/{}/replace", world.machines[at].node_id());
    let order = ask_until(world, (at + 1) % NODES, Ask::post(path, "k", json!({})), &[202]).await?;
    world.bring_in(at, order.body["token"].as_str().unwrap_or_default());
    until_idle(world).await?;
    Ok(order.body["warnings"].to_string().contains("older events"))
}

/// Every node installs a checkpoint, and all lose power. The members still have every event between
/// them. Only the replacement of all three makes a cursor expire.
pub(super) fn holes(seed: u64, trace: Trace) -> Verdict {
    let mut plan = Plan::bare(seed, 2, vec![ticket(10_000, 2)]);
    plan.checkpoint_interval_ms = 300;
    play_plan(plan, trace, async |world: Arc<World>| {
        let [mut early, mut late] = [Consumer::default(), Consumer::default()];
        catch_up(&world, &mut early).await?;
        catch_up(&world, &mut late).await?;
        for at in 0..NODES {
            world.power_cut(at);
            sell(&world).await?;
            world.start(at);
            phases::level(&world).await?;
        }
        sell(&world).await?;
        for at in 0..NODES {
            world.power_cut(at);
            world.start(at);
        }
        phases::level(&world).await?;
        agree(&world, &mut early).await?;
        agree(&world, &mut Consumer::default()).await?;
        let mut warned = false;
        for at in 0..NODES {
            warned = replace(&world, at).await?;
            sell(&world).await?;
            agree(&world, &mut early).await?;
        }
        agree(&world, &mut late).await?;
        match (early.snapshots, late.snapshots, warned) {
            (0, 1, true) => Ok(()),
            other => Err(format!("the snapshots and the warning are {other:?}")),
        }
    })
}

/// Replicas differ in how far they are. No cursor may then skip a hold, expire, or find silence.
pub(super) fn lagging(seed: u64, trace: Trace) -> Verdict {
    play_plan(Plan::bare(seed, 1, vec![ticket(100, 1)]), trace, async |world: Arc<World>| {
        let lead = leader(&world).await?;
        let [ahead, behind] = [1, 2].map(|step| (lead + step) % NODES);
        let read = async |at, query: &str, status: &[u16]| {
            ask_until(&world, at, get(format!("/v1/events?{query}")), status).await
        };
        let after = |page: &serde_json::Value| {
            format!("wait_ms=4000&after={}", page["next"].as_str().unwrap_or_default())
        };
        // The followers commit without the leader's disk. A walk must have what they have shown.
        let start = read(ahead, "after=now", &[200]).await?.body;
        world.machines[lead].disk.set_sync_delay(Duration::from_millis(200));
        let buyer = Arc::clone(&world);
        drop(life::spawn_in_the_world(async move { buyer.call(lead, place("a", "a", 900)).await }));
        let view = read(ahead, &after(&start), &[200]).await?.body;
        let walk = get(format!("/v1/holds?item={ITEM}&consistency=linearizable"));
        let walked = ask_until(&world, lead, walk, &[200]).await?.body;
        if walked["holds"][0]["id"].as_str()
            != view["events"][0]["data"]["id"].as_str().or(Some(""))
        {
            return Err(format!("the walk has {walked} after {view}"));
        }
        world.machines[lead].disk.set_sync_delay(world.plan.sync);
        let cut_off = if seed.is_multiple_of(2) { behind } else { lead };
        for other in 0..NODES {
            world.cut_link(cut_off, other, true);
            world.cut_link(other, cut_off, true);
        }
        ask_until(&world, ahead, place("b", "b", 500), &[200, 201]).await?;
        let further = read(ahead, &after(&view), &[200]).await?.body;
        let silent = read(cut_off, &after(&further), &[200, 410, 503]).await?;
        if silent.status != 503 {
            return Err(format!("a cut-off node answers {}", silent.body));
        }
        ask_until(&world, ahead, place("c", "c", 500), &[200, 201]).await?;
        world.wire.heal();
        let last = read(cut_off, &after(&further), &[200, 410]).await?.body;
        if last["events"][0]["data"]["buyer"] == "c" { Ok(()) } else { Err(last.to_string()) }
    })
}
