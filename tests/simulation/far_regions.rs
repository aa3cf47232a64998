//! Three regions 150 ms apart by round trip, under the settings of `docs/operating/machines.md`.
//!
//! Each bucket has its leader on another node. Every buyer asks once, with the default deadline.

use std::sync::Arc;
use std::time::Duration;

use holdfast_server::config::NodeConfig;
use holdfast_server::peer::SimDefaults;
use holdfast_server::runtime;
use serde_json::json;

use super::call::{Ask, CallResult};
use super::phases::ask_until;
use super::plan::{ItemPlan, NODES, Plan, RegionPlan};
use super::stage::{ITEM, play_plan, ticket};
use super::trace::Trace;
use super::verdict::Verdict;
use super::world::World;

const ONE_WAY: Duration = Duration::from_millis(75);
/// The pause before each buyer, in which transfers settle and verdicts expire.
const IDLE: Duration = Duration::from_secs(2);

fn tune(config: &mut NodeConfig) {
    config.raft.heartbeat_ms = 250;
    config.raft.election_min_ms = 2_000;
    config.raft.election_max_ms = 3_000;
    config.raft.pause_after_ms = 2_000;
    config.stock.wait_ms_max = 1_500;
    config.stock.sold_out_age_ms_max = 1_000;
}

pub(super) fn scene(seed: u64, trace: Trace) -> Verdict {
    let region = |(name, quota): (&str, u64)| RegionPlan {
        name: name.to_owned(),
        quota,
        floor: 0,
        buckets: 1,
        late: false,
    };
    let regions = [("asia", 0), ("eu", 2), ("us", 0)].map(region).into();
    let bare = Plan::bare(seed, 3, vec![ItemPlan { regions, ..ticket(2, 1) }]);
    let wire = SimDefaults { delay_min: ONE_WAY, delay_max: ONE_WAY, ..bare.wire.clone() };
    play_plan(Plan { wire, tune, ..bare }, trace, play)
}

async fn play(world: Arc<World>) -> Result<(), String> {
    for at in 0..NODES {
        let order = Ask::new("POST", format!("/admin/v1/shards/{at}/leader"));
        let order = Ask { body: Some(json!({"node": at + 1})), ..order };
        ask_until(&world, at, order, &[200]).await?;
    }
    let granted = [("us", "held"), ("asia", "held")];
    let refused = [("us", "sold-out"), ("asia", "sold-out"), ("eu", "sold-out")];
    for (number, (region, expected)) in granted.into_iter().chain(refused).enumerate() {
        runtime::sleep(IDLE).await;
        if (0..NODES).any(|at| world.leads(at) != 1) {
            return Err("a node leads several shards".to_owned());
        }
        let body = json!({"quantity": 1, "region": region});
        let ask = Ask::post(format!("/v1/items/{ITEM}/holds"), &format!("k{number}"), body);
        match world.call(world.pick(NODES), ask).await {
            CallResult::Answer(answer)
                if answer.slug() == expected || answer.body["state"] == expected => {}
            result @ (CallResult::Answer(_) | CallResult::Refused | CallResult::Lost) => {
                return Err(format!("buyer {number} in {region} expects {expected}: {result:?}"));
            }
        }
    }
    Ok(())
}
