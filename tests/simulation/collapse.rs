//! Three spread items with a limit are collapsed during a rush of the usual clients, whose history
//! and final purchases are judged as in any run. The scene adds these laws:
//!
//! - After every entry, a key has one hold and no buyer exceeds the limit, over all buckets.
//! - No hold of a dormant bucket is new or gains a unit.
//! - A hold keeps its buyer's region, and the repeat of its placement finds it.
//! - After the healing, all free stock is in bucket 0.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::{join, join_all};
use holdfast_ledger::{Found, HoldState, HoldView, ItemRef, Ledger, Query, ShardId};
use parking_lot::Mutex;
use serde_json::json;

use super::buyers::in_region;
use super::call::Ask;
use super::cut::Cut;
use super::phases;
use super::plan::{ItemPlan, Plan, RegionPlan};
use super::side_sale::{self, attempt, holds_in, name_of, pause, place_once};
use super::stage::ticket;
use super::trace::Trace;
use super::verdict::Verdict;
use super::world::World;

const SHARDS: u16 = 3;
const LIMIT: u64 = 4;
/// The buyers together may have more. The end of a run sells out an item of this size.
const TOTAL: u64 = 60;
const DRAINED_WITHIN: Duration = Duration::from_secs(30);

/// An item on one shard, after the newest entry.
#[derive(Debug, Default)]
struct ShardState {
    applied: u64,
    is_collapsed: bool,
    /// The units that dormant buckets have yet to bring home.
    undrained: u64,
}

#[derive(Debug, Default)]
struct CollapseModel {
    shards: BTreeMap<ShardId, ShardState>,
    /// The holds of all shards, by key.
    holds: BTreeMap<String, HoldView>,
}

pub(super) fn scene(seed: u64, trace: Trace) -> Verdict {
    let plan = Plan {
        shards: SHARDS,
        is_shop: seed.is_multiple_of(2),
        items: items(),
        buyers: 20,
        clients: 16,
        calls: 1_200,
        think: Duration::from_millis(200),
        ..side_sale::plan(seed)
    };
    super::run_with(plan, &Cut::default(), trace, |world, stop| async move {
        let models: Arc<[Mutex<CollapseModel>; 3]> = Arc::default();
        let seen = Arc::clone(&models);
        side_sale::observe(&world, move |world, shard, ledger| {
            let mut items = world.plan.items.iter().zip(seen.iter());
            items.try_for_each(|(item, model)| model.lock().see(world, item, shard, ledger))
        });
        let sales = (0..3).map(|at| sell(&world, &stop, &world.plan.items[at], &models[at]));
        let sales = join_all(sales.collect::<Vec<_>>());
        side_sale::under_faults(&world, &stop, async {
            sales.await;
            Ok(())
        })
        .await?;
        phases::settle(&world).await?;
        let drained = || models.iter().try_for_each(|model| model.lock().check_drained());
        side_sale::within(DRAINED_WITHIN, drained).await
    })
}

/// Returns a plain item, one whose holds expire and are confirmed late, and one with regions.
fn items() -> Vec<ItemPlan> {
    let plain = ItemPlan { limit_per_buyer: Some(LIMIT), ..ticket(TOTAL, SHARDS) };
    let named = |name: &str| ItemPlan { name: name.to_owned(), ..plain.clone() };
    let region = |name: &str| RegionPlan {
        name: name.to_owned(),
        quota: TOTAL / 2,
        floor: 5,
        buckets: 2,
        late: false,
    };
    vec![
        named("shoe"),
        ItemPlan { ttl_ms: 1_500, ..named("cap") },
        ItemPlan { buckets: 1, regions: vec![region("eu"), region("us")], ..named("pass") },
    ]
}

/// Collapses an item until that is acknowledged, or the faults end.
pub(super) async fn collapse(world: &Arc<World>, stop: &AtomicBool, item: &str) {
    let ask = Ask::new("POST", format!("/v1/items/{item}/collapse"));
    while !stop.load(Ordering::Relaxed) {
        // A lowering of the total may be under way.
        if attempt(world, ask.clone()).await.is_some_and(|answer| answer.status < 300) {
            return world.ordered("collapse", true);
        }
        pause(world, 20..200).await;
    }
}

/// Repeats placements all the time, and collapses the item after its first holds and a fault.
async fn sell(
    world: &Arc<World>,
    stop: &AtomicBool,
    item: &ItemPlan,
    model: &Mutex<CollapseModel>,
) {
    let (is_open, holds) = (|| !stop.load(Ordering::Relaxed), 5 + world.pick(15));
    let is_due = || model.lock().holds.len() >= holds && !world.tally.faults.lock().is_empty();
    let operator = async {
        while is_open() && !is_due() {
            pause(world, 10..100).await;
        }
        collapse(world, stop, &item.name).await;
    };
    let buyers = async {
        while is_open() {
            pause(world, 10..300).await;
            repeat(world, item, model).await.unwrap_or_else(|law| world.broken(law));
        }
    };
    join(operator, buyers).await;
}

async fn repeat(
    world: &Arc<World>,
    item: &ItemPlan,
    model: &Mutex<CollapseModel>,
) -> Result<(), String> {
    let (hold, is_collapsed) = {
        let model = model.lock();
        let hold = model.holds.values().nth(world.pick(model.holds.len() + 1)).cloned();
        (hold, model.is_collapsed())
    };
    let Some(HoldView { id, quantity, buyer: Some(buyer), reference: Some(key), .. }) = hold else {
        return Ok(());
    };
    let mut body = json!({"quantity": quantity, "buyer": buyer, "reference": key});
    in_region(item, &buyer, &mut body);
    let Some(answer) = place_once(world, &item.name, &key, &body).await else { return Ok(()) };
    world.ordered("repeat of a dormant key", is_collapsed && id.bucket.0 != 0);
    if answer.body.get("hold").unwrap_or(&answer.body)["id"] == id.to_string() {
        return Ok(());
    }
    Err(format!("a repeat misses its hold: {key} {id}: {answer:?}"))
}

fn units_of(hold: &HoldView) -> u64 {
    if hold.state == HoldState::Held { hold.quantity } else { hold.sold }
}

impl CollapseModel {
    /// Checks an entry the first time that any replica applies it. A referral comes from an applied
    /// entry, so it never counts fewer units than the newest state of its shard.
    fn see(
        &mut self,
        world: &World,
        item: &ItemPlan,
        shard: ShardId,
        ledger: &Ledger,
    ) -> Result<(), String> {
        let state = self.shards.entry(shard).or_default();
        if state.applied >= ledger.applied().0 {
            return Ok(());
        }
        let was_collapsed = state.is_collapsed;
        state.applied = ledger.applied().0;
        state.is_collapsed = ledger.is_collapsed(name_of(&item.name).borrowed());
        if let Some(HoldView { id, .. }) = self.holds.values().next()
            && let Found::Levels(levels) =
                ledger.run_query(&Query::Levels(ItemRef { home: id.home, item: id.item }))
        {
            let dormant = levels.buckets.iter().filter(|it| it.bucket.0 != 0);
            state.undrained = dormant.map(|it| it.free + it.in_transit).sum();
        }
        for hold in holds_in(ledger, &item.name) {
            self.check_hold(world, item, &hold, was_collapsed)
                .map_err(|law| format!("{law}: {hold:?}"))?;
            self.holds.insert(hold.reference.clone().unwrap_or_default(), hold);
        }
        let mut buyers = BTreeMap::new();
        for hold in self.holds.values() {
            *buyers.entry(&hold.buyer).or_insert(0) += units_of(hold);
        }
        let above = buyers.into_iter().find(|(_, units)| *units > LIMIT);
        above.map_or(Ok(()), |it| Err(format!("a buyer exceeds the limit: {} {it:?}", item.name)))
    }

    fn check_hold(
        &self,
        world: &World,
        item: &ItemPlan,
        hold: &HoldView,
        was_collapsed: bool,
    ) -> Result<(), &'static str> {
        let old = hold.reference.as_ref().and_then(|key| self.holds.get(key));
        let region = hold.buyer.as_ref().and_then(|buyer| item.region_of(buyer));
        let gains = old.is_none_or(|old| units_of(hold) > units_of(old));
        if old.is_some_and(|old| old.id != hold.id) {
            return Err("a key has bought twice");
        } else if region.is_some_and(|region| region != hold.region) {
            return Err("a hold has lost its region");
        } else if was_collapsed && gains && hold.id.bucket.0 != 0 {
            return Err("a dormant bucket grants");
        } else if was_collapsed && gains {
            let mut own = self.holds.values().filter(|it| it.buyer == hold.buyer);
            let has_units = own.any(|it| it.id.bucket.0 != 0 && units_of(it) > 0);
            world.ordered("grant after a collapse", !world.is_healed());
            world.ordered("grant to a buyer with dormant units", has_units);
        }
        Ok(())
    }

    fn is_collapsed(&self) -> bool {
        self.shards.values().any(|shard| shard.is_collapsed)
    }

    fn check_drained(&self) -> Result<(), String> {
        if self.is_collapsed() && self.shards.values().any(|shard| shard.undrained > 0) {
            return Err(format!("a dormant bucket keeps free stock: {:?}", self.shards));
        }
        Ok(())
    }
}
