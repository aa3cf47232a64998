//! A vote request of a failed handover arrives when another node already leads.
//!
//! The request's log lacks the new leader's first entry, so it wins no election, and only a voter
//! that also lacks that entry can grant it. The leader answers from memory once a quorum has the
//! entry. With three voters that is everybody but the candidate, so the scene needs five.

use std::sync::Arc;
use std::time::Duration;

use holdfast_server::peer::SimDefaults;
use holdfast_server::runtime::{self, Instant, life, now};
use holdfast_server::shard::{Role, ShardStatus};
use serde_json::json;

use super::call::{Ask, CallResult};
use super::plan::Plan;
use super::stage::{hold_in, leader, place, play_plan, probe, released, ticket, until};
use super::trace::Trace;
use super::verdict::Verdict;
use super::world::World;

const VOTERS: usize = 5;
/// The delay of every packet. It is constant, so that a link can be cut just before one packet.
const DELAY: Duration = Duration::from_millis(2);
/// How long the vote request is held. The network retransmits it after 750 and 1,550 ms.
const HELD_FOR: Duration = Duration::from_millis(1_500);

pub(super) fn scene(seed: u64, trace: Trace) -> Verdict {
    let bare = Plan::bare(seed, 1, vec![ticket(1, 1)]);
    let wire = SimDefaults { delay_min: DELAY, delay_max: DELAY, ..bare.wire.clone() };
    play_plan(Plan { nodes: VOTERS, wire, checkpoint_interval_ms: 100, ..bare }, trace, play)
}

async fn play(world: Arc<World>) -> Result<(), String> {
    let result = until(&world, &place("a", "a", 2_000), 201).await?;
    let hold = hold_in(&result).ok_or("a 201 without its hold")?;
    let old = leader(&world).await?;
    let others: Vec<usize> = (0..VOTERS).filter(|at| *at != old).collect();
    // Within one term, the vote of the highest id outranks the others.
    let [lagging, one, other, successor] = others[..] else { unreachable!("five voters") };
    leave_behind(&world, lagging, old).await?;
    let held = fail_to_hand_over(&world, old, successor, lagging).await?;

    let sells = |at: &usize| {
        shard(&world, *at).is_some_and(|own| own.role == Role::Leader && own.paused.is_none())
    };
    let elected = || [one, other].into_iter().find(sells);
    wait(Duration::from_secs(1), || elected().is_some()).await;
    let new = elected().ok_or("nobody was elected")?;
    let term = |at| shard(&world, at).map(|own| own.term);
    if term(new) != term(successor) {
        return Err("the new leader's term makes the request harmless".to_owned());
    }
    // The rival needs all of the new leader's first entries.
    runtime::sleep(Duration::from_millis(100)).await;
    // It stands in vain while the lagging voter keeps the new leader's lease.
    let rival = one + other - new;
    world.cut_link(new, rival, true);
    world.cut_link(successor, rival, false);
    runtime::sleep_until(held + HELD_FOR).await;
    world.cut_link(successor, lagging, false);
    let has_voted = || shard(&world, lagging).is_some_and(|own| own.leader.is_none());
    let broke_lease = wait(Duration::from_millis(100), has_voted).await;

    world.wire.heal();
    for at in (0..VOTERS).filter(|at| *at != new) {
        world.cut_link(at, new, true);
        world.cut_link(new, at, true);
    }
    released(&world, [rival; 2], &hold).await?;
    match world.call(new, place("b", "b", 20)).await {
        CallResult::Answer(answer) if answer.status == 409 => {
            Err(format!("a stale refusal: {answer:?}"))
        }
        // The refusal is stale only if the rival happens to stand soon enough.
        _ if broke_lease => Err("the late request ended the new leader's lease".to_owned()),
        CallResult::Answer(_) | CallResult::Refused | CallResult::Lost => Ok(()),
    }
}

fn shard(world: &World, at: usize) -> Option<ShardStatus> {
    world.status(at)?.shards.pop()
}

/// Waits until a condition holds or the time is over, and returns whether it holds.
async fn wait(limit: Duration, is_so: impl Fn() -> bool) -> bool {
    let deadline = now() + limit;
    while !is_so() && now() < deadline {
        runtime::sleep(DELAY / 2).await;
    }
    is_so()
}

/// Makes a voter answer heartbeats but receive no entries: it needs a checkpoint, and cannot store
/// one until the world heals.
async fn leave_behind(world: &Arc<World>, lagging: usize, leader: usize) -> Result<(), String> {
    let others = || (0..VOTERS).filter(move |at| *at != lagging);
    others().for_each(|at| world.cut_link(at, lagging, true));
    let failing = Arc::clone(world);
    drop(life::spawn_in_the_world(async move {
        let pages = &failing.machines[lagging].pages[0];
        while !failing.is_healed() {
            pages.fail_after(0, std::io::ErrorKind::StorageFull);
            runtime::sleep(DELAY).await;
        }
    }));
    let last = shard(world, lagging).ok_or("the voter is down")?.last_log;
    for number in 0..100 {
        if others().all(|at| shard(world, at).is_some_and(|own| own.purged > last)) {
            let id = |at: usize| world.machines[at].node_id();
            others().for_each(|at| world.wire.break_connections(id(at), id(lagging)));
            world.wire.heal();
            runtime::sleep(Duration::from_secs(1)).await;
            return Ok(());
        }
        world.call(leader, probe(number)).await;
        runtime::sleep(Duration::from_millis(100)).await;
    }
    Err("the log is not purged".to_owned())
}

/// Orders a handover, and cuts the successor off as it stands. Its vote request to `voter` is then
/// in the network. Returns the time since which that request is held.
async fn fail_to_hand_over(
    world: &Arc<World>,
    old: usize,
    successor: usize,
    voter: usize,
) -> Result<Instant, String> {
    let body = Some(json!({"node": successor + 1}));
    let order = Ask { body, ..Ask::new("POST", "/admin/v1/shards/0/leader") };
    let ordering = Arc::clone(world);
    drop(life::spawn_in_the_world(async move { ordering.call(old, order).await }));
    let stands = || shard(world, successor).is_some_and(|own| own.role == Role::Candidate);
    if !wait(Duration::from_secs(1), stands).await {
        return Err("the successor does not stand".to_owned());
    }
    let rest = (0..VOTERS).filter(|at| ![successor, voter].contains(at));
    rest.for_each(|at| world.cut_link(successor, at, true));
    // The dial takes two delays. The hello arrives after the third, the request after the fifth.
    runtime::sleep(DELAY * 7 / 2).await;
    world.cut_link(successor, voter, true);
    Ok(now())
}
