//! A shop sells scarce stock by orders, beside a seed's usual clients, operators and faults.
//!
//! | file | job |
//! |---|---|
//! | `purchase.rs` | the terms of a key |
//! | `checkout.rs` | the calls that give a key its verdict |
//! | `shoppers.rs` | baskets, the races among those calls, and the time after the sale |
//! | `staff.rs` | moves, deliveries, pauses, closes, a collapse and recorded sales |
//! | `order_model.rs`, `item_model.rs` | the laws, which are checked after every entry |

mod checkout;
mod item_model;
mod order_model;
mod purchase;
mod shoppers;
mod staff;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::{join_all, join4};
use parking_lot::Mutex;
use serde_json::json;

use self::order_model::OrderModel;
use self::purchase::Purchase;
use super::call::Ask;
use super::cut::Cut;
use super::phases::{self, decided};
use super::plan::Plan;
use super::side_sale;
use super::trace::Trace;
use super::verdict::Verdict;
use super::world::World;

/// One product in three places, for `from` and for moves.
const JARS: [&str; 3] = ["jar-berlin", "jar-lyon", "jar-oslo"];
/// Has a bucket on every shard.
const CAP: &str = "cap";
/// Is closed during the run.
const PRINT: &str = "print";
const ITEMS: [&str; 5] = [JARS[0], JARS[1], JARS[2], CAP, PRINT];
/// The first total of each item. The shoppers together want more.
const TOTAL: u64 = 5;
const SHOPPERS: usize = 8;
/// An order's default lifetime, which is about as long as an election.
const TTL_MS: u64 = 500;
/// Every order expires, and every line follows its order, within this time after the last call.
const REST_WITHIN: Duration = Duration::from_secs(60);

struct OrderShop<'a> {
    world: &'a Arc<World>,
    stop: &'a AtomicBool,
    model: Arc<Mutex<OrderModel>>,
    /// The purchases whose payment's callback may come again at any time.
    paid: Mutex<Vec<Purchase>>,
}

/// Plays the shop on one shard, where orders have all their abilities.
pub(super) fn on_one_shard(seed: u64, trace: Trace) -> Verdict {
    let mut plan = Plan { shards: 1, ..side_sale::plan(seed) };
    for item in &mut plan.items {
        (item.buckets, item.regions) = (1, Vec::new());
    }
    play(plan, false, trace)
}

/// Plays the shop on two or four shards, where an order gathers its lines step by step.
pub(super) fn on_several_shards(seed: u64, trace: Trace) -> Verdict {
    let plan = side_sale::plan(seed);
    play(Plan { shards: if plan.shards == 2 { 2 } else { 4 }, ..plan }, false, trace)
}

/// Plays the shop as `--shop` founds it, where only a line of [`CAP`] can lie on another shard.
pub(super) fn on_one_home(seed: u64, trace: Trace) -> Verdict {
    play(Plan { shards: 4, is_shop: true, ..side_sale::plan(seed) }, false, trace)
}

/// Collapses [`CAP`] on the way. Two seeds in three are founded with `--shop`.
pub(super) fn with_collapse(seed: u64, trace: Trace) -> Verdict {
    play(Plan { shards: 4, is_shop: !seed.is_multiple_of(3), ..side_sale::plan(seed) }, true, trace)
}

fn play(plan: Plan, collapses: bool, trace: Trace) -> Verdict {
    // The shop makes most calls of the plan, which leaves the usual clients few decisions.
    let plan = Plan { operators: 30, ..plan };
    super::run_with(plan, &Cut::default(), trace, |world, stop| async move {
        let (model, paid) = (Arc::default(), Mutex::default());
        let shop = OrderShop { world: &world, stop: &stop, model, paid };
        shop.open().await?;
        let work = async {
            let shoppers = join_all((0..SHOPPERS).map(|number| shop.shop(number)));
            let collapse = async {
                if collapses {
                    Box::pin(shop.collapse_cap()).await;
                }
            };
            join4(shoppers, shop.adjust_stock(), shop.switch_modes(), collapse).await;
            Ok(())
        };
        side_sale::under_faults(&world, &stop, Box::pin(work)).await?;
        phases::settle(&world).await?;
        Box::pin(shop.finish()).await
    })
}

impl OrderShop<'_> {
    async fn open(&self) -> Result<(), String> {
        let model = Arc::clone(&self.model);
        side_sale::observe(self.world, move |world, shard, ledger| {
            model.lock().see(world, shard, ledger)
        });
        for item in ITEMS {
            let buckets = if item == CAP { self.world.plan.shards } else { 1 };
            let body = json!({"total": TOTAL, "buckets": buckets});
            decided(self.world, &Ask::put(format!("/v1/items/{item}"), body), &[200, 201]).await?;
        }
        let hold = json!({"ttl_ms": TTL_MS, "max_ttl_ms": TTL_MS, "max_lifetime_ms": 3 * TTL_MS});
        let rules = Ask::put("/v1/order-book", json!({"hold": hold}));
        decided(self.world, &rules, &[200, 201]).await.map(drop)
    }

    /// Checks that the healed cluster strands no unit, and gives every paid key its verdict.
    async fn finish(&self) -> Result<(), String> {
        let rest = || side_sale::within(REST_WITHIN, || self.model.lock().check_rest());
        for item in ITEMS {
            let resume = Ask::new("POST", format!("/v1/items/{item}/resume"));
            decided(self.world, &resume, &[200, 202, 409]).await?;
        }
        rest().await?;
        let paid = std::mem::take(&mut *self.paid.lock());
        for purchase in &paid {
            self.conclude(purchase).await?;
        }
        rest().await
    }

    fn is_open(&self) -> bool {
        !self.stop.load(Ordering::Relaxed)
    }

    fn has_one_home(&self) -> bool {
        self.world.plan.shards == 1 || self.world.plan.is_shop
    }

    /// Reports a violation, which ends the run.
    fn require(&self, checked: Result<(), String>) {
        // After the first violation, the model sees no more entries.
        if let Some(law) = checked.err().filter(|_| !self.world.judge.is_broken()) {
            self.world.broken(law);
        }
    }
}
