//! Memory that runs short stops new purchases at every door, and none that has begun.

use serde_json::{Value, json};

use super::door::{CHANGES, Door, REACQUIRES};
use super::shop::{Shop, Step};
use super::{agrees, granted, problem};
use crate::access;
use crate::drills::memory_limit::{AMPLE, MemoryLimit, TINY};
use crate::harness::{SOON, wait_for};

const ITEM: &str = "mug";

/// The wishes of one door.
struct DoorWishes {
    door: Door,
    /// Granted before the shortage.
    earlier: Vec<Value>,
    /// First sent during the shortage.
    later: Vec<Value>,
}

#[tokio::test]
async fn short_memory_refuses_only_new_purchases_at_every_door() {
    for plan in Shop::plans() {
        let mut fleet = access::prepare(plan.set("memory.used_percent_max", 85));
        let Some(limit) = MemoryLimit::unite(&mut fleet).await else { return };
        access::everywhere(&fleet, "PUT /admin/v1/access", json!({"mode": "required"})).await;
        let token = access::token(&fleet, None, &["sell"]).await;
        let mut shop = Shop::of(fleet, token).await;
        let all = sell_at_every_door(&mut shop).await;

        limit.set(TINY);
        until_short(&shop, true).await;
        let mut refused = Vec::new();
        for DoorWishes { door, earlier, later } in all {
            for verdict in shop.pass(door, &earlier).await {
                let is_replay = verdict == granted() || verdict == json!({"status": 200});
                shop.require(is_replay, || format!("a repeat at {door:?}: {verdict}"));
            }
            if REACQUIRES.contains(&door.way) || CHANGES.contains(&door.way) {
                require_granted(&mut shop, door, &later).await;
                continue;
            }
            for verdict in shop.pass(door, &later).await {
                let is_refusal = agrees(&verdict, &problem(503, "not-serving"))
                    && verdict["retry_same_key"] == true
                    && verdict["detail"].as_str().is_some_and(|it| it.contains("more memory"));
                shop.require(is_refusal, || format!("a new key at {door:?}: {verdict}"));
            }
            refused.push((door, later));
        }

        limit.set(AMPLE);
        until_short(&shop, false).await;
        for (door, wishes) in refused {
            require_granted(&mut shop, door, &wishes).await;
        }
        shop.close().await;
    }
}

async fn sell_at_every_door(shop: &mut Shop) -> Vec<DoorWishes> {
    shop.open_tenant("shop").await;
    shop.apply(ITEM, &Step::counted_item()).await;
    let mut all = Vec::new();
    for door in Door::all() {
        let earlier = shop.wishes(door, ITEM, &json!({})).await;
        require_granted(shop, door, &earlier).await;
        let later = shop.wishes(door, ITEM, &json!({})).await;
        all.push(DoorWishes { door, earlier, later });
    }
    all
}

async fn require_granted(shop: &mut Shop, door: Door, wishes: &[Value]) {
    for verdict in shop.pass(door, wishes).await {
        shop.require(verdict == granted(), || format!("no grant at {door:?}: {verdict}"));
    }
}

/// Waits until the leader's log says that a shortage has begun, or has ended.
async fn until_short(shop: &Shop, is_short: bool) {
    let words = if is_short { "new orders are refused" } else { "new orders are accepted" };
    wait_for(words, SOON, async || {
        let log = shop.fleet.stderr_of(shop.node(false));
        if log.contains(words) { Ok(()) } else { Err(log) }
    })
    .await;
}
