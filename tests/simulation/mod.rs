//! A cluster in one thread of virtual time, with HTTP clients and faults drawn from a seed. Every
//! response and every applied entry is checked against the laws.
//!
//! The tests (`main.rs`) and the command (`tests/tools/simulate`) both include this module, so
//! either replays a failure of the other.
//!
//! A seed and a [`Cut`] determine the trace, in any process.

pub(crate) mod backup;
pub(crate) mod bundles;
pub(crate) mod buyers;
pub(crate) mod call;
pub(crate) mod carts;
pub(crate) mod chain_model;
mod clock_steps;
pub(crate) mod collapse;
pub(crate) mod cut;
#[path = "../kit/draw_number.rs"]
mod draw_number;
pub(crate) mod draws;
pub(crate) mod events;
pub(crate) mod far_regions;
mod floors;
pub(crate) mod freshness;
pub(crate) mod full_disk;
pub(crate) mod history;
pub(crate) mod judge;
pub(crate) mod late_vote;
pub(crate) mod lifecycle;
pub(crate) mod list_model;
pub(crate) mod long_faults;
mod lost_files;
pub(crate) mod machine;
pub(crate) mod majority;
pub(crate) mod nemesis;
mod old_copy;
pub(crate) mod operators;
pub(crate) mod orders;
pub(crate) mod phases;
pub(crate) mod plan;
pub(crate) mod receiver;
pub(crate) mod records;
pub(crate) mod recreation;
pub(crate) mod replacements;
pub(crate) mod retention;
pub(crate) mod revocation;
pub(crate) mod scale;
pub(crate) mod seats;
#[path = "../senders/mod.rs"]
pub(crate) mod senders;
pub(crate) mod shrink;
pub(crate) mod side_sale;
pub(crate) mod slow_links;
pub(crate) mod stage;
pub(crate) mod stock;
mod timers;
pub(crate) mod trace;
mod two_histories;
pub(crate) mod verdict;
pub(crate) mod waiting;
pub(crate) mod warehouse;
pub(crate) mod webhooks;
pub(crate) mod world;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use holdfast_server::raft::set_apply_observer;
use holdfast_server::runtime::{self, Rt, life};
use openraft_rt::AsyncRuntime as _;
use parking_lot::Mutex;

use buyers::Client;
use cut::Cut;
use nemesis::Nemesis;
use plan::Plan;
use records::SaleRecords;
use trace::Trace;
use verdict::Verdict;
use world::World;

/// The longest that a run may take, in virtual time.
const RUN_MAX: Duration = Duration::from_secs(1_800);

/// Runs the parts of a seed that `cut` keeps.
pub(crate) fn run(seed: u64, cut: &Cut, trace: Trace) -> Verdict {
    run_with(Plan::random_run(seed, cut), cut, trace, |world, stop| async move {
        Nemesis::new(&world, &stop).run().await;
        Ok(())
    })
}

/// Runs a plan's clients beside `faults`, then heals and checks everything. The flag that `faults`
/// receives is set when the clients have finished.
fn run_with<F>(
    plan: Plan,
    cut: &Cut,
    trace: Trace,
    faults: impl FnOnce(Arc<World>, Arc<AtomicBool>) -> F,
) -> Verdict
where
    F: Future<Output = Result<(), String>> + Send + 'static,
{
    let seed = plan.seed;
    let mut runtime = Rt::with_seed(seed);
    life::take_panics();
    life::unrest(seed, plan.unrest_per_thousand);
    let played = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
        runtime.block_on(async {
            let world = World::new(plan, cut.clone(), trace);
            set_apply_observer(Some(world.witness()));
            let records = Arc::new(Mutex::new(SaleRecords::of(&world.plan)));
            let stop = Arc::new(AtomicBool::new(false));
            let faults = Box::pin(faults(Arc::clone(&world), Arc::clone(&stop)));
            let played = runtime::timeout(RUN_MAX, play(&world, &records, faults, &stop)).await;
            if let Err(law) = played.unwrap_or_else(|_| Err("the run does not end".to_owned())) {
                world.broken(law);
            }
            for panic in life::take_panics() {
                world.broken(format!("a task of a node panicked: {panic}"));
            }
            world.trace.say("world", "the end");
            world.end();
            Verdict::of(&world)
        })
    }));
    set_apply_observer(None);
    life::unrest(0, 0);
    drop(runtime);
    played.unwrap_or_else(|panic| {
        let message = panic.downcast_ref::<String>().cloned();
        let message = message.or_else(|| panic.downcast_ref::<&str>().map(|text| text.to_string()));
        Verdict::of_a_panic(seed, message.unwrap_or_default())
    })
}

async fn play(
    world: &Arc<World>,
    records: &Arc<Mutex<SaleRecords>>,
    faults: BoxFuture<'static, Result<(), String>>,
    stop: &AtomicBool,
) -> Result<(), String> {
    world.plan.lines().into_iter().for_each(|line| world.trace.say("plan", line));
    phases::found(world).await?;
    let nemesis = life::spawn_in_the_world({
        let world = Arc::clone(world);
        async move {
            if let Err(law) = faults.await {
                world.broken(law);
            }
            world.faults_are_over();
        }
    });
    let clients: Vec<_> = (0..world.plan.clients)
        .map(|number| life::spawn_in_the_world(Client::new(world, records, number).run()))
        .collect();
    for client in clients {
        client.await.map_err(|error| format!("a client: {error}"))?;
    }
    stop.store(true, Ordering::Relaxed);
    nemesis.await.map_err(|error| format!("the nemesis: {error}"))?;
    if world.judge.is_broken() {
        return Ok(());
    }
    if world.plan.has_lasting_faults {
        majority::sell_beside_lasting_faults(world).await?;
    }
    phases::heal(world);
    phases::commit_everywhere(world).await?;
    phases::settle(world).await?;
    floors::are_filled(world).await?;
    phases::sell_out(world, records).await?;
    let mut records = std::mem::take(&mut *records.lock());
    phases::read_back(world, &mut records).await
}
