//! Scenes: scripted sequences of events that random runs rarely reach. A seed varies their details.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use holdfast::api::{Hold, HoldState};
use holdfast_ledger::NodeId;
use holdfast_server::raft::set_apply_observer;
use holdfast_server::runtime::{self, Instant, Rt, life, now};
use openraft_rt::AsyncRuntime as _;
use parking_lot::Mutex;
use rand::RngExt as _;
use serde_json::json;

use super::call::{Ask, CallResult};
use super::cut::Cut;
use super::judge::parsed;
use super::phases;
use super::plan::{ItemPlan, NODES, Plan, stream};
use super::records::hold_of;
use super::trace::Trace;
use super::verdict::Verdict;
use super::world::World;

/// A scene under a seed.
pub(crate) type Scene = fn(u64, Trace) -> Verdict;

/// Every scene by its name.
pub(crate) const SCENES: [(&str, Scene); 55] = [
    ("retry-after-exhaustion", retry_after_exhaustion),
    ("stopped-leader", stopped_leader),
    ("attempt-after-its-void", attempt_after_its_void),
    ("newest-on-the-drained", newest_on_the_drained),
    ("late-acknowledgement", late_acknowledgement),
    ("another-machine", another_machine),
    ("failover", failover),
    ("long-full-disk", super::full_disk::drill),
    ("event-consumers", super::events::hopping),
    ("event-holes", super::events::holes),
    ("event-lag", super::events::lagging),
    ("freshness", super::freshness::scene),
    ("beyond-retention", super::retention::scene),
    ("shorter-retention", super::retention::shortened),
    ("long-faults", super::long_faults::scene),
    ("revocation", super::revocation::scene),
    ("seats", super::seats::scene),
    ("crossing-carts", super::carts::crossing),
    ("carts", super::carts::scene),
    ("slow-links", super::slow_links::scene),
    ("item-lifecycle", super::lifecycle::scene),
    ("stale-layout", super::recreation::stale_layout),
    ("late-vote", super::late_vote::scene),
    ("far-regions", super::far_regions::scene),
    ("moved-floors", super::floors::scene),
    ("waiting", super::waiting::scene),
    ("waiting-outage", super::waiting::outage),
    ("draws", super::draws::scene),
    ("webhooks", super::webhooks::scene),
    ("webhook-out-of-step", super::webhooks::out_of_step),
    ("webhook-removal", super::webhooks::removal),
    ("backup", super::backup::scene),
    ("replacements", super::replacements::scene),
    ("replacements-outage", super::replacements::outage),
    ("warehouse", super::warehouse::scene),
    ("pre-orders", super::warehouse::pre_orders),
    ("bundles", super::bundles::scene),
    ("orders", super::orders::on_one_shard),
    ("orders-across-shards", super::orders::on_several_shards),
    ("orders-in-a-shop", super::orders::on_one_home),
    ("orders-collapse", super::orders::with_collapse),
    ("collapse", super::collapse::scene),
    ("history", super::history::scene),
    ("majority", super::majority::trials::scene),
    ("narrow-link", super::majority::trials::narrow_link),
    ("sleeper", super::majority::members::sleeper),
    ("stranger", super::majority::members::stranger),
    ("moved", super::majority::members::moved),
    ("old-copy", super::old_copy::scene),
    ("late-witness", super::two_histories::late_witness),
    ("rehearsed-twins", super::two_histories::rehearsed_twins),
    ("lost-files", super::lost_files::scene),
    ("no-inodes", super::full_disk::no_inodes),
    ("clock-steps", super::clock_steps::scene),
    ("other-timers", super::timers::scene),
];

/// Plays a scene by its name.
pub(crate) fn scene(name: &str, seed: u64, trace: Trace) -> Option<Verdict> {
    let (_, play) = SCENES.iter().find(|(known, _)| *known == name)?;
    Some(play(seed, trace))
}

/// The name of the only item.
pub(super) const ITEM: &str = "ticket";

pub(super) fn ticket(total: u64, buckets: u16) -> ItemPlan {
    ItemPlan {
        name: ITEM.to_owned(),
        total,
        limit_per_buyer: None,
        ttl_ms: 600_000,
        max_extends: 1,
        buckets,
        regions: Vec::new(),
    }
}

/// Plays a scene in a world with one item, then heals the world and checks it.
fn play<F>(
    (seed, trace): (u64, Trace),
    shards: u16,
    item: ItemPlan,
    scene: impl FnOnce(Arc<World>) -> F,
) -> Verdict
where
    F: Future<Output = Result<(), String>>,
{
    play_plan(Plan::bare(seed, shards, vec![item]), trace, scene)
}

/// Plays a scene as [`play`] does, under a plan that the scene has adjusted.
pub(super) fn play_plan<F>(
    mut plan: Plan,
    trace: Trace,
    scene: impl FnOnce(Arc<World>) -> F,
) -> Verdict
where
    F: Future<Output = Result<(), String>>,
{
    let seed = plan.seed;
    // 399 ms is the closest to the lease that the configuration allows.
    plan.pause_after_ms = if seed.is_multiple_of(4) { 399 } else { 300 };
    plan.unrest_per_thousand = u32::try_from(seed % 3 * 200).unwrap_or(0);
    life::take_panics();
    life::unrest(seed, plan.unrest_per_thousand);
    let mut runtime = Rt::with_seed(seed);
    let verdict = runtime.block_on(async {
        let world = World::new(plan, Cut::default(), trace);
        set_apply_observer(Some(world.witness()));
        let played = async {
            phases::found(&world).await?;
            // Waits for spread stock to reach its buckets.
            runtime::sleep(Duration::from_millis(600)).await;
            scene(Arc::clone(&world)).await?;
            phases::heal(&world);
            phases::commit_everywhere(&world).await?;
            phases::settle(&world).await
        };
        if let Err(law) = played.await {
            world.broken(law);
        }
        for panic in life::take_panics() {
            world.broken(format!("a task of a node panicked: {panic}"));
        }
        world.end();
        Verdict::of(&world)
    });
    set_apply_observer(None);
    life::unrest(0, 0);
    verdict
}

pub(super) fn place(key: &str, buyer: &str, deadline_ms: u64) -> Ask {
    let body = json!({"quantity": 1, "buyer": buyer, "reference": key});
    let ask = Ask::post(format!("/v1/items/{ITEM}/holds"), key, body);
    Ask { deadline_ms, ..ask }
}

pub(super) fn release(hold: &Hold) -> Ask {
    Ask::post(format!("/v1/holds/{}/release", hold.id), &format!("r-{}", hold.id), json!({}))
}

/// Returns the live or ended hold in a response.
pub(super) fn hold_in(result: &CallResult) -> Option<Hold> {
    let CallResult::Answer(answer) = result else { return None };
    hold_of(&answer.body).or_else(|| answer.body.get("hold").and_then(hold_of))
}

/// Asks the nodes in turn, up to 600 times, until a response has this status.
pub(super) async fn until(
    world: &Arc<World>,
    ask: &Ask,
    status: u16,
) -> Result<CallResult, String> {
    let mut last = CallResult::Refused;
    for attempt in 0..600 {
        last = world.call(attempt % NODES, ask.clone()).await;
        if matches!(&last, CallResult::Answer(answer) if answer.status == status) {
            return Ok(last);
        }
        runtime::sleep(Duration::from_millis(100)).await;
    }
    Err(format!("no {status} to {ask:?}: {last:?}"))
}

pub(super) async fn leader(world: &Arc<World>) -> Result<usize, String> {
    for _ in 0..200 {
        if let Some(at) = (0..world.plan.nodes).find(|at| world.leads(*at) > 0) {
            return Ok(at);
        }
        runtime::sleep(Duration::from_millis(50)).await;
    }
    Err("nobody leads".to_owned())
}

/// A buyer's first attempt has an unknown outcome, its bucket sells out, and then units return to
/// the other bucket. The key must make at most one hold, whichever nodes get the retries.
fn retry_after_exhaustion(seed: u64, trace: Trace) -> Verdict {
    play((seed, trace), 2, ticket(6, 2), async |world: Arc<World>| {
        let mut rng = stream(seed, 50);
        let mut holds = BTreeSet::new();
        let first = place("k", "the-buyer", 40);
        let at = rng.random_range(0..NODES);
        let attempt = {
            let (world, first, at) =
                (Arc::clone(&world), first.clone(), rng.random_range(0..NODES));
            life::spawn_in_the_world(async move { world.call(at, first).await })
        };
        runtime::sleep(Duration::from_micros(rng.random_range(0..9_000))).await;
        let peers: Vec<NodeId> =
            (0..NODES).filter(|peer| *peer != at).map(|peer| NodeId(peer as u64 + 1)).collect();
        let own = NodeId(at as u64 + 1);
        let kind = rng.random_range(0..3);
        match kind {
            0 => {
                world.kill(at);
            }
            1 => world.life(at).into_iter().for_each(|life| life.stop()),
            _ => peers.iter().for_each(|peer| {
                world.wire.partition(own, *peer, true);
                world.wire.partition(*peer, own, true);
            }),
        }
        let result = attempt.await.map_err(|error| error.to_string())?;
        holds.extend(hold_in(&result).map(|hold| hold.id));
        // Other buyers take all remaining units.
        let mut others = Vec::new();
        let mut dry = 0;
        for number in 0..400 {
            let (key, at) = (format!("other-{number}"), rng.random_range(0..NODES));
            let result = world.call(at, place(&key, &key, 400)).await;
            others.extend(hold_in(&result));
            let is_refused = matches!(&result, CallResult::Answer(answer) if answer.status == 409);
            dry = if is_refused { dry + 1 } else { 0 };
            if dry > 6 {
                break;
            }
        }
        for at in 0..NODES {
            holds.extend(hold_in(&world.call(at, first.clone()).await).map(|hold| hold.id));
        }
        match kind {
            0 => world.start(at),
            1 => world.life(at).into_iter().for_each(|life| life.go_on()),
            _ => world.wire.heal(),
        }
        for hold in others.iter().take(2) {
            until(&world, &release(hold), 200).await?;
        }
        let patient = place("k", "the-buyer", 2_000);
        for attempt in 0..12 {
            let result = world.call(attempt % NODES, patient.clone()).await;
            holds.extend(hold_in(&result).map(|hold| hold.id));
        }
        if holds.len() > 1 {
            return Err(format!("key k made the holds {holds:?}"));
        }
        let list = Ask::get(format!("/v1/holds?item={ITEM}&buyer=the-buyer&limit=50"));
        let CallResult::Answer(answer) = until(&world, &list, 200).await? else { return Ok(()) };
        let found: holdfast::api::HoldList = parsed(&answer)?;
        match found.holds.len() {
            0 | 1 => Ok(()),
            _ => Err(format!("the buyer has {:?}", found.holds)),
        }
    })
}

/// A leader is stopped for seconds, while its successor releases the only unit. When it continues,
/// the old leader must not answer from its stale memory.
fn stopped_leader(seed: u64, trace: Trace) -> Verdict {
    play((seed, trace), 1, ticket(1, 1), async |world: Arc<World>| {
        let mut rng = stream(seed, 51);
        let old = leader(&world).await?;
        let result = until(&world, &place("a", "a", 2_000), 201).await?;
        let hold = hold_in(&result).ok_or("a 201 without its hold")?;
        // The old leader now knows that the item is sold out.
        world.call(old, place("b", "b", 2_000)).await;
        let Some(life) = world.life(old) else { return Err("the leader is gone".to_owned()) };
        life.stop();
        runtime::sleep(Duration::from_millis(rng.random_range(900..4_000))).await;
        until(&world, &release(&hold), 200).await?;
        life.go_on();
        for number in 0..30 {
            let key = format!("c{number}");
            let result = world.call(old, place(&key, &key, 60)).await;
            let CallResult::Answer(answer) = result else { continue };
            if matches!(answer.slug(), "sold-out" | "insufficient-stock") {
                return Err(format!("a stale refusal: {answer:?}"));
            }
            if !answer.is_definite() || answer.status == 201 {
                break;
            }
            let read = world.call(old, Ask::get(format!("/v1/holds/{}", hold.id))).await;
            let state = hold_in(&read).map(|hold| hold.state);
            if state.is_some_and(|state| state != HoldState::Released) {
                return Err(format!("a stale read: {read:?}"));
            }
        }
        Ok(())
    })
}

/// The first attempt is delayed, and a retry gets sold-out. A unit returns and the client voids the
/// key. The first attempt then arrives and must make no hold.
fn attempt_after_its_void(seed: u64, trace: Trace) -> Verdict {
    play((seed, trace), 2, ticket(2, 2), async |world: Arc<World>| {
        let mut rng = stream(seed, 52);
        let mut others = Vec::new();
        for number in 0..2 {
            let key = format!("other-{number}");
            let result = until(&world, &place(&key, &key, 2_000), 201).await?;
            others.push(hold_in(&result).ok_or("a 201 without its hold")?);
        }
        let node = rng.random_range(0..NODES);
        let late = Duration::from_millis(rng.random_range(2_500..4_000));
        let first = {
            let world = Arc::clone(&world);
            life::spawn_in_the_world(async move {
                runtime::sleep(late).await;
                world.carry_out(node, place("k", "the-buyer", 30_000)).await
            })
        };
        let result = world.call(rng.random_range(0..NODES), place("k", "the-buyer", 2_000)).await;
        if !matches!(&result, CallResult::Answer(answer) if answer.status == 409) {
            return Err(format!("two of two are held, and a third gets {result:?}"));
        }
        until(&world, &release(&others[0]), 200).await?;
        let body = json!({"item": ITEM, "buyer": "the-buyer"});
        until(&world, &Ask::post("/v1/receipts/k/void", "k", body), 200).await?;
        match first.await.map_err(|error| error.to_string())? {
            CallResult::Answer(answer) if answer.slug() == "key-voided" => Ok(()),
            result @ (CallResult::Refused | CallResult::Lost | CallResult::Answer(_)) => {
                Err(format!("an attempt after its void: {result:?}"))
            }
        }
    })
}

/// One node is drained, another is cut off, and the leader is wiped. Only the drained node has
/// every acknowledged entry, so it must take the leadership and then hand it over.
fn newest_on_the_drained(seed: u64, trace: Trace) -> Verdict {
    play((seed, trace), 1, ticket(20, 1), async |world: Arc<World>| {
        let mut rng = stream(seed, 53);
        let lost = leader(&world).await?;
        let step = rng.random_range(1..NODES);
        let (drained, lagging) = ((lost + step) % NODES, (lost + NODES - step) % NODES);
        let drain = Ask::new("POST", format!("/admin/v1/nodes/{}/drain", drained + 1));
        until(&world, &drain, 202).await?;
        runtime::sleep(Duration::from_millis(rng.random_range(300..1_500))).await;
        let node = |at: usize| NodeId(at as u64 + 1);
        for other in [lost, drained] {
            world.wire.partition(node(lagging), node(other), true);
            world.wire.partition(node(other), node(lagging), true);
        }
        let mut holds = Vec::new();
        for number in 0..rng.random_range(1..4) {
            let key = format!("k{number}");
            let result = until(&world, &place(&key, &key, 2_000), 201).await?;
            holds.push(hold_in(&result).ok_or("a 201 without its hold")?);
        }
        if world.leads(lost) == 0 {
            return Err("the leader changed before the scene could wipe it".to_owned());
        }
        world.kill(lost);
        world.wipe(lost);
        world.wire.heal();
        for hold in holds {
            until(&world, &Ask::get(format!("/v1/holds/{}", hold.id)), 200).await?;
        }
        for _ in 0..100 {
            if world.leads(lagging) == 1 && world.leads(drained) == 0 {
                return Ok(());
            }
            runtime::sleep(Duration::from_millis(50)).await;
        }
        Err("the drained node keeps the leadership".to_owned())
    })
}

/// Asks two nodes in turn until one releases the hold. Returns the time of the response.
pub(super) async fn released(
    world: &Arc<World>,
    by: [usize; 2],
    hold: &Hold,
) -> Result<Instant, String> {
    for attempt in 0..2_000 {
        let ask = Ask { deadline_ms: 100, ..release(hold) };
        let result = world.call(by[attempt % 2], ask).await;
        if matches!(&result, CallResult::Answer(answer) if answer.status == 200) {
            return Ok(now());
        }
        runtime::sleep(Duration::from_millis(2)).await;
    }
    Err("nobody releases the hold".to_owned())
}

/// A follower's syncs are slow, longer than a lease in half of the seeds. During a burst of entries
/// the leader is cut off or stopped. Once a successor has released the only unit, late
/// acknowledgements must not let the old leader refuse or read from memory.
fn late_acknowledgement(seed: u64, trace: Trace) -> Verdict {
    play((seed, trace), 1, ticket(1, 1), async |world: Arc<World>| {
        let mut rng = stream(seed, 54);
        let (ms, us) = (Duration::from_millis, Duration::from_micros);
        let old = leader(&world).await?;
        let result = until(&world, &place("a", "a", 2_000), 201).await?;
        let hold = hold_in(&result).ok_or("a 201 without its hold")?;
        let CallResult::Answer(granted) = &result else { return Err("no answer".to_owned()) };
        let deposed = granted.commit.ok_or("a 201 without its commit")?.leader();
        let others = [(old + 1) % NODES, (old + 2) % NODES];
        let slow = others[rng.random_range(0..2)];
        let sync = if seed.is_multiple_of(2) { 450..900 } else { 1..60 };
        world.machines[slow].disk.set_sync_delay(ms(rng.random_range(sync)));
        for number in 0..60 {
            let (world, at) = (Arc::clone(&world), us(rng.random_range(0..80_000)));
            drop(life::spawn_in_the_world(async move {
                runtime::sleep(at).await;
                world.call(old, probe(number)).await;
            }));
        }
        runtime::sleep(us(rng.random_range(1_000..70_000))).await;
        let node = |at: usize| NodeId(at as u64 + 1);
        let (stops, restarts) = (rng.random_ratio(1, 3), rng.random_ratio(1, 2));
        let stopped = world.life(old).filter(|_| stops);
        match &stopped {
            Some(life) => life.stop(),
            None => others.iter().for_each(|at| world.wire.partition(node(old), node(*at), true)),
        }
        // The followers' messages still arrive for a while.
        runtime::sleep(us(rng.random_range(0..500_000))).await;
        if stopped.is_none() {
            others.iter().for_each(|at| world.wire.partition(node(*at), node(old), true));
        }
        if restarts {
            // A restarted follower has forgotten the lease that it granted.
            let other = others[rng.random_range(0..2)];
            world.kill(other);
            world.start(other);
        }
        world.machines[slow].disk.set_sync_delay(world.plan.sync);
        let releasing = {
            let (world, hold) = (Arc::clone(&world), hold.clone());
            life::spawn_in_the_world(async move { released(&world, others, &hold).await })
        };
        let known = Arc::new(Mutex::new(None));
        let noted = Arc::clone(&known);
        let waiting = life::spawn_in_the_world(async move {
            let released = releasing.await.map_err(|error| error.to_string())??;
            *noted.lock() = Some(released);
            Ok::<(), String>(())
        });
        if let Some(life) = stopped {
            waiting.await.map_err(|error| error.to_string())??;
            runtime::sleep(us(rng.random_range(0..2_000_000))).await;
            life.go_on();
        }
        let ends = now() + ms(3_000);
        for number in 0.. {
            if now() > ends {
                break;
            }
            let (sent_at, key) = (now(), format!("c{number}"));
            let is_late = || known.lock().is_some_and(|released| released < sent_at);
            let result = world.call(old, place(&key, &key, 20)).await;
            // The next leader may refuse: the unit may be taken again by then.
            if let CallResult::Answer(answer) = &result
                && matches!(answer.slug(), "sold-out" | "insufficient-stock")
                && answer.commit.is_some_and(|commit| commit.leader() == deposed)
                && is_late()
            {
                return Err(format!("a stale refusal: {answer:?}"));
            }
            let ask = Ask { deadline_ms: 20, ..Ask::get(format!("/v1/holds/{}", hold.id)) };
            let read = world.call(old, ask).await;
            let state = hold_in(&read).map(|hold| hold.state);
            if state == Some(HoldState::Held) && is_late() {
                return Err(format!("a stale read: {read:?}"));
            }
        }
        Ok(())
    })
}

/// A wiped machine joins as a new node. Members must serve its forwarded calls, even on connections
/// made before they knew of it. It must also vote, so the cluster survives another loss.
fn another_machine(seed: u64, trace: Trace) -> Verdict {
    play((seed, trace), 2, ticket(20, 2), async |world: Arc<World>| {
        let mut rng = stream(seed, 55);
        let lost = rng.random_range(0..NODES);
        let others = [(lost + 1) % NODES, (lost + 2) % NODES];
        world.kill(lost);
        world.wipe(lost);
        let replace = Ask::new("POST", format!("/admin/v1/nodes/{}/replace", lost + 1));
        let CallResult::Answer(answer) = until(&world, &replace, 202).await? else {
            return Err("no answer".to_owned());
        };
        let token = answer.body["token"].as_str().ok_or("an order without its token")?;
        world.bring_in(lost, token);
        let served = async || {
            for number in 0..100 {
                let key = format!("through-the-new-{number}");
                let result = world.call(lost, place(&key, &key, 500)).await;
                if matches!(result.status(), Some(201 | 409)) {
                    return Ok(());
                }
                runtime::sleep(Duration::from_millis(50)).await;
            }
            Err("the new node serves no calls".to_owned())
        };
        served().await?;
        until_idle(&world).await?;
        let gone = others[rng.random_range(0..2)];
        world.kill(gone);
        served().await
    })
}

/// Waits about 30 s at most for all membership operations to finish.
pub(super) async fn until_idle(world: &Arc<World>) -> Result<(), String> {
    for attempt in 0..600 {
        let result = world.call(attempt % NODES, Ask::get("/admin/v1/operations")).await;
        if let CallResult::Answer(answer) = &result
            && let Some(all) = answer.body["operations"].as_array()
            && all.iter().all(|one| one["state"] == "done")
        {
            return Ok(());
        }
        runtime::sleep(Duration::from_millis(50)).await;
    }
    Err("an operation on the nodes does not end".to_owned())
}

/// Returns a request that writes an entry to the item's shard without touching the item.
pub(super) fn probe(number: u32) -> Ask {
    let key = format!("burst-{number}");
    let ask = Ask::post("/v1/items/probe-0/holds", &key, json!({"quantity": 1}));
    Ask { deadline_ms: 200, ..ask }
}

/// Corrupts the stock in the memory of `nodes` nodes. The checks must detect it.
#[cfg(test)]
pub(crate) fn units_from_nowhere(nodes: usize) -> Verdict {
    play((1, Trace::new(false)), 1, ticket(9, 1), async |world: Arc<World>| {
        until(&world, &place("a", "a", 2_000), 201).await?;
        (0..nodes).for_each(|at| world.conjure(at, 0, ITEM, 5));
        for number in 0..4 {
            let key = format!("b{number}");
            world.call(number % NODES, place(&key, &key, 2_000)).await;
        }
        runtime::sleep(Duration::from_millis(100)).await;
        Ok(())
    })
}

/// The leader is killed. In virtual time the bound on the outage holds on any machine.
fn failover(seed: u64, trace: Trace) -> Verdict {
    play((seed, trace), 1, ticket(10, 1), async |world: Arc<World>| {
        world.kill(leader(&world).await?);
        let killed = now();
        until(&world, &place("k", "the-buyer", 500), 201).await?;
        match now() - killed {
            outage if outage < Duration::from_secs(2) => Ok(()),
            outage => Err(format!("an outage of {outage:?}")),
        }
    })
}
