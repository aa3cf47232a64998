//! Majorities with a member that slept through a change, or that has a new address.

use std::sync::Arc;
use std::time::Duration;

use holdfast_server::runtime;
use serde_json::json;

use super::probes::{self, GAP_MAX, Load};
use crate::simulation::call::{Ask, CallResult};
use crate::simulation::phases::ask_until;
use crate::simulation::plan::{NODES, Plan};
use crate::simulation::stage::play_plan;
use crate::simulation::trace::Trace;
use crate::simulation::verdict::Verdict;
use crate::simulation::world::World;

/// The machines of a scene with a sleeper. The seed turns them.
#[derive(Debug, Clone, Copy)]
struct Cast {
    /// Runs while the members change, and is killed afterwards.
    witness: usize,
    /// Has the node that is replaced, and then its successor.
    replaced: usize,
    sleeper: usize,
}

impl Cast {
    fn of(seed: u64) -> Cast {
        let witness = usize::try_from(seed).unwrap_or(0) % NODES;
        Cast { witness, replaced: (witness + 1) % NODES, sleeper: (witness + 2) % NODES }
    }
}

/// A voter sleeps while another is replaced. It and the new node are then the only majority.
pub(crate) fn sleeper(seed: u64, trace: Trace) -> Verdict {
    play_with_spare(seed, trace, async move |world: Arc<World>| {
        let cast = Cast::of(seed);
        world.kill(cast.sleeper);
        replace_by_spare(&world, cast).await?;
        world.kill(cast.witness);
        if seed.is_multiple_of(2) {
            // After a restart, the new node has applied none of the entries that admitted it.
            world.kill(SPARE);
            world.start(SPARE);
        }
        world.start(cast.sleeper);
        probes::demand_sales(&world, &[cast.sleeper, SPARE], Load::Quiet).await.map(drop)
    })
}

/// A node joins and is wiped or removed while a voter sleeps. The two are no majority.
pub(crate) fn stranger(seed: u64, trace: Trace) -> Verdict {
    play_with_spare(seed, trace, async move |world: Arc<World>| {
        let cast = Cast::of(seed);
        world.kill(cast.sleeper);
        if seed.is_multiple_of(2) {
            replace_by_spare(&world, cast).await?;
            world.kill(SPARE);
            world.wipe(SPARE);
            world.start(SPARE);
            runtime::sleep(Duration::from_millis(100)).await;
            world.adopt_again(SPARE).await;
        } else {
            add_and_remove_spare(&world, cast.witness).await?;
            world.kill(cast.replaced);
        }
        world.kill(cast.witness);
        world.start(SPARE);
        world.start(cast.sleeper);
        let paused = demand_pause(&world, &[cast.sleeper, SPARE]).await;
        world.retire(SPARE);
        paused
    })
}

/// The machine that is empty when a scene begins.
const SPARE: usize = NODES;

fn play_with_spare<F>(seed: u64, trace: Trace, scene: impl FnOnce(Arc<World>) -> F) -> Verdict
where
    F: Future<Output = Result<(), String>>,
{
    play_plan(Plan { spares: 1, ..Plan::bare(seed, 2, Vec::new()) }, trace, scene)
}

/// Orders a change that invites a machine, starts the spare with its token, and awaits the end.
async fn bring_in_spare(world: &Arc<World>, through: usize, order: Ask) -> Result<(), String> {
    let answer = ask_until(world, through, order, &[202]).await?;
    world.bring_in(SPARE, answer.body["token"].as_str().ok_or("an order without its token")?);
    await_operations(world, through).await
}

async fn await_operations(world: &Arc<World>, through: usize) -> Result<(), String> {
    let mut last = serde_json::Value::Null;
    for _ in 0..600 {
        last = ask_until(world, through, Ask::get("/admin/v1/operations"), &[200]).await?.body;
        let operations = last["operations"].as_array().ok_or("no list of operations")?;
        if operations.iter().all(|operation| operation["state"] == "done") {
            return Ok(());
        }
        runtime::sleep(Duration::from_millis(100)).await;
    }
    Err(format!("an operation on the nodes does not end: {last}"))
}

async fn replace_by_spare(world: &Arc<World>, cast: Cast) -> Result<(), String> {
    let replace = Ask::new("POST", format!("/admin/v1/nodes/{}/replace", cast.replaced + 1));
    bring_in_spare(world, cast.witness, replace).await?;
    world.retire(cast.replaced);
    Ok(())
}

/// Adds the spare as a learner, and removes it while it is down: its roster still lists it.
async fn add_and_remove_spare(world: &Arc<World>, through: usize) -> Result<(), String> {
    let add = Ask::post("/admin/v1/nodes", "add", json!({"learner": true}));
    bring_in_spare(world, through, add).await?;
    runtime::sleep(Duration::from_secs(1)).await;
    world.kill(SPARE);
    let node = world.machines[SPARE].node_id();
    let remove = Ask::new("DELETE", format!("/admin/v1/nodes/{node}"));
    ask_until(world, through, remove, &[202]).await?;
    await_operations(world, through).await
}

/// Checks that these machines grant nothing on shard 0.
async fn demand_pause(world: &Arc<World>, machines: &[usize]) -> Result<(), String> {
    for _ in 0..GAP_MAX.as_secs() {
        for at in machines {
            if probes::buy(world, *at, 0).await.status() == Some(201) {
                return Err(format!("n{} sells without a majority", at + 1));
            }
        }
        runtime::sleep(Duration::from_secs(1)).await;
    }
    Ok(())
}

/// Nodes return at new addresses: one while another node is down, or all of them.
pub(crate) fn moved(seed: u64, trace: Trace) -> Verdict {
    play_plan(Plan::bare(seed, 2, Vec::new()), trace, async move |world: Arc<World>| {
        let Cast { witness, replaced: down, sleeper: follower } = Cast::of(seed);
        // A node that misses entries must be called. One with the whole log could win an election
        // by its own calls.
        let behind = if seed.is_multiple_of(4) { witness } else { follower };
        world.kill(behind);
        probes::demand_sales(&world, &[down], Load::Quiet).await?;
        world.kill(down);
        world.start(witness);
        let (moved, majority) = if seed.is_multiple_of(2) {
            (vec![follower], vec![witness, follower])
        } else {
            (Vec::from_iter(0..NODES), Vec::from_iter(0..NODES))
        };
        let addresses: Vec<String> = moved.iter().map(|at| world.relocate(*at)).collect();
        demand_pause(&world, &majority).await?;
        demand_advice(&world, follower).await?;
        for (at, address) in moved.iter().zip(addresses) {
            let body = json!({"peer_addr": address, "old_process_is_gone": true});
            let step = Ask::post(format!("/admin/v1/nodes/{}/address", at + 1), "-", body);
            match world.call(witness, step).await {
                result if result.status() == Some(200) => {}
                result => return Err(format!("the new address is not taken: {result:?}")),
            }
        }
        probes::demand_sales(&world, &majority, Load::Quiet).await?;
        // The step is needed only once.
        for at in &majority {
            world.kill(*at);
            world.start(*at);
        }
        probes::demand_sales(&world, &majority, Load::Quiet).await.map(drop)
    })
}

/// Checks that a node's findings name the operator's step.
async fn demand_advice(world: &Arc<World>, at: usize) -> Result<(), String> {
    match world.call(at, Ask::get("/admin/v1/cluster")).await {
        CallResult::Answer(answer) if answer.body.to_string().contains("node moved") => Ok(()),
        result @ (CallResult::Answer(_) | CallResult::Refused | CallResult::Lost) => {
            Err(format!("no finding names the step: {result:?}"))
        }
    }
}
