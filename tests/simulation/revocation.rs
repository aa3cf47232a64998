//! Tokens are revoked under partitions, power cuts and replacements. From 10 s after the response
//! on, no node admits a change with them.
//!
//! Only a 401 or `access-stale` counts as a refusal. Any other response shows that the call was
//! admitted, even if no leader was in reach.

use std::sync::Arc;
use std::time::Duration;

use holdfast_server::runtime;
use serde_json::json;

use super::call::{Ask, CallResult};
use super::phases::{ask_until, decided};
use super::plan::{NODES, Plan};
use super::stage::{place, play_plan, ticket};
use super::trace::Trace;
use super::verdict::Verdict;
use super::world::World;

const PROMISE: Duration = Duration::from_secs(10);

pub(super) fn scene(seed: u64, trace: Trace) -> Verdict {
    let plan = Plan::bare(seed, 2, vec![ticket(1_000, 1)]);
    play_plan(plan, trace, async |world: Arc<World>| {
        revoke_behind_a_partition(&world).await?;
        revoke_during_a_replacement(&world).await?;
        revoke_behind_a_partition(&world).await
    })
}

/// Creates a token and sells with it on every node. Returns its placement and its revocation.
async fn working_token(world: &Arc<World>) -> Result<(Ask, Ask), String> {
    let body = json!({"name": "till", "tenant": "default", "scopes": ["sell"]});
    let created = decided(world, &Ask::post("/admin/v1/tokens", "k", body), &[201]).await?.body;
    let id = created["id"].as_str().unwrap_or_default();
    let sell = Ask { token: created["token"].as_str().map(str::to_owned), ..place(id, id, 200) };
    for at in 0..NODES {
        ask_until(world, at, sell.clone(), &[200, 201]).await?;
    }
    Ok((sell, Ask::new("DELETE", format!("/admin/v1/tokens/{id}"))))
}

async fn revoke_behind_a_partition(world: &Arc<World>) -> Result<(), String> {
    let (sell, revoke) = working_token(world).await?;
    let victim = world.pick(NODES);
    let [near, far] = [1, 2].map(|step| (victim + step) % NODES);
    let cut = |one, other, on| {
        world.cut_link(one, other, on);
        world.cut_link(other, one, on);
    };
    cut(victim, near, true);
    cut(victim, far, true);
    decided(world, &revoke, &[202]).await?;
    if world.pick(2) == 0 {
        // The victim's only peer has just restarted, and has not applied the revocation again.
        cut(near, far, true);
        world.power_cut(near);
        world.start(near);
        cut(victim, near, false);
    }
    runtime::sleep(PROMISE).await;
    assert_refused(world, &sell).await?;
    let restarted = world.pick(NODES);
    world.power_cut(restarted);
    world.start(restarted);
    assert_refused(world, &sell).await?;
    world.wire.heal();
    assert_refused(world, &sell).await
}

async fn revoke_during_a_replacement(world: &Arc<World>) -> Result<(), String> {
    let (sell, revoke) = working_token(world).await?;
    let lost = world.pick(NODES);
    world.power_cut(lost);
    let path = format!("/admin/v1/nodes/{}/replace", world.machines[lost].node_id());
    let ordered = ask_until(world, (lost + 1) % NODES, Ask::post(path, "k", json!({})), &[202]);
    world.bring_in(lost, ordered.await?.body["token"].as_str().unwrap_or_default());
    runtime::sleep(Duration::from_millis(world.draw(0..2_000))).await;
    ask_until(world, (lost + 1) % NODES, revoke, &[200, 202]).await?;
    runtime::sleep(PROMISE).await;
    assert_refused(world, &sell).await
}

/// Tries the token on every node for about two seconds.
async fn assert_refused(world: &Arc<World>, sell: &Ask) -> Result<(), String> {
    for at in (0..NODES).cycle().take(90) {
        if let CallResult::Answer(answer) = world.call(at, sell.clone()).await
            && answer.status != 401
            && answer.body["reason"] != "access-stale"
        {
            return Err(format!("n{} admits a revoked token: {}", at + 1, answer.body));
        }
        runtime::sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}
