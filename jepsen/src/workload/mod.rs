//! The workloads: the operations that clients send.
//!
//! Each workload's file defines one turn of one client, which may consist of several operations.

mod batches;
mod bundles;
pub(crate) mod cancel;
mod carts;
mod chains;
mod collapse;
mod expiry;
pub(crate) mod floors;
mod freshness;
mod last_unit;
mod life_cycle;
pub(crate) mod old_orders;
mod operator;
pub(crate) mod orders;
mod recreate;
mod retries;
mod seats;
pub(crate) mod spread;
mod storm;
mod waiting;
mod warehouse;

use crate::group::{ClientGroup, SharedHold};
use crate::history::{Action, HoldRow, Value};
use crate::wire::Completion;
use crate::worker::{Placed, Worker, placements};

/// The lifetime of holds that must not expire during a run.
pub(crate) const LONG_MS: u64 = 24 * 3_600_000;

/// A pattern of client operations.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Workload {
    LastUnit,
    LifeCycle,
    Expiry,
    Retries,
    Storm,
    Batches,
    Buckets,
    Regions,
    ReLayout,
    Freshness,
    Operator,
    ReCreate,
    Seats,
    Carts,
    Waiting,
    Warehouse,
    Chains,
    Bundles,
    Orders,
    OldOrders,
    Collapse,
    Cancel,
}

impl Workload {
    pub(crate) const ALL: [Workload; 22] = [
        Workload::LastUnit,
        Workload::LifeCycle,
        Workload::Expiry,
        Workload::Retries,
        Workload::Storm,
        Workload::Batches,
        Workload::Buckets,
        Workload::Regions,
        Workload::ReLayout,
        Workload::Freshness,
        Workload::Operator,
        Workload::ReCreate,
        Workload::Seats,
        Workload::Carts,
        Workload::Waiting,
        Workload::Warehouse,
        Workload::Chains,
        Workload::Bundles,
        Workload::Orders,
        Workload::OldOrders,
        Workload::Collapse,
        Workload::Cancel,
    ];

    /// The workloads whose items all have several buckets. The sequential model covers none.
    pub(crate) const SPREAD: [Workload; 4] =
        [Workload::Buckets, Workload::Regions, Workload::ReLayout, Workload::Collapse];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Workload::LastUnit => "last-unit",
            Workload::LifeCycle => "life-cycle",
            Workload::Expiry => "expiry",
            Workload::Retries => "retries",
            Workload::Storm => "storm",
            Workload::Batches => "batches",
            Workload::Buckets => "buckets",
            Workload::Regions => "regions",
            Workload::ReLayout => "re-layout",
            Workload::Freshness => "freshness",
            Workload::Operator => "operator",
            Workload::ReCreate => "re-create",
            Workload::Seats => "seats",
            Workload::Carts => "carts",
            Workload::Waiting => "waiting",
            Workload::Warehouse => "warehouse",
            Workload::Chains => "chains",
            Workload::Bundles => "bundles",
            Workload::Orders => "orders",
            Workload::OldOrders => "old-orders",
            Workload::Collapse => "collapse",
            Workload::Cancel => "cancel",
        }
    }

    pub(crate) fn description(self) -> &'static str {
        match self {
            Workload::LastUnit => "many buyers race for few units, pay or walk away",
            Workload::LifeCycle => {
                "place, extend, confirm in part, release, return, adjust, read, with a limit"
            }
            Workload::Expiry => "confirm and release race the deadline; some acquire again",
            Workload::Retries => {
                "one key at several nodes at once, again later, and reused wrongly"
            }
            Workload::Storm => "mostly refusals, while single units are released and resold",
            Workload::Batches => "many placements in one request, each a decision of its own",
            Workload::Buckets => "an item spread over shards sells out",
            Workload::Regions => "regions sell their quotas, and borrow all but the floors",
            Workload::ReLayout => "regions sell while their quotas and floors change",
            Workload::Freshness => "one writer and linearizable readers, fastest during handovers",
            Workload::Operator => "a sale that is paused, resumed and closed while stock is moved",
            Workload::ReCreate => "an item is sold, deleted and created again under its name",
            Workload::Seats => "named and best seats are held, sold and returned, also in part",
            Workload::Carts => "crossing carts of seats, a counted item and a spread item",
            Workload::Waiting => "buyers wait for few units, take offers or leave; newcomers try",
            Workload::Warehouse => "sales, ships, deliveries, counts, an allowance and write-offs",
            Workload::Chains => "replacements race a confirm, a release, a void or one another",
            Workload::Bundles => "day passes, weekend passes and carts are sold and refunded",
            Workload::Orders => {
                "orders are edited, paid late, recorded, changed, shipped and returned"
            }
            Workload::OldOrders => "in a shop: old orders are filed, read and recalled",
            Workload::Collapse => "a spread item with a limit is collapsed while it sells out",
            Workload::Cancel => "an item is cancelled while it sells, and its sales are returned",
        }
    }

    /// Returns the workload's number of clients.
    pub(crate) fn clients(self) -> u64 {
        match self {
            Workload::LastUnit | Workload::LifeCycle => 4,
            Workload::Expiry
            | Workload::Retries
            | Workload::Storm
            | Workload::Freshness
            | Workload::Waiting => 3,
            Workload::Orders => orders::CHECKOUT_CLIENTS + orders::CHANGE_CLIENTS,
            Workload::OldOrders => old_orders::CLIENTS,
            Workload::Cancel => cancel::CLIENTS,
            Workload::ReCreate => 1,
            Workload::Batches
            | Workload::Buckets
            | Workload::Regions
            | Workload::ReLayout
            | Workload::Collapse
            | Workload::Operator
            | Workload::Seats
            | Workload::Carts
            | Workload::Warehouse
            | Workload::Chains
            | Workload::Bundles => 2,
        }
    }

    /// Returns whether a request or an item belongs to one of [`Workload::SPREAD`].
    pub(crate) fn spreads(value: &Value) -> bool {
        Workload::SPREAD.iter().any(|workload| workload.owns(value))
    }

    /// Returns whether the workload makes sense on this many shards. Regions can share a shard.
    pub(crate) fn runs_on(self, shards: u64) -> bool {
        self != Workload::Buckets || shards > 1
    }

    /// Returns whether a request or an item belongs to this workload.
    pub(crate) fn owns(self, value: &Value) -> bool {
        value.workload.as_deref() == Some(self.name())
    }

    /// Returns the further items that each generation needs.
    pub(crate) fn companions(self, item: &Value) -> Vec<Value> {
        if self == Workload::Carts {
            carts::companions(item)
        } else if self == Workload::Orders {
            orders::warehouses(item)
        } else if self == Workload::Cancel {
            cancel::companions(item)
        } else {
            bundles::parts(item)
        }
    }

    /// Returns the number of refusals after which the next item is created.
    pub(crate) fn refusals_max(self, generation: u64) -> u64 {
        match self {
            Workload::Storm | Workload::Waiting | Workload::Warehouse | Workload::Chains => {
                generation
            }
            Workload::Freshness | Workload::Operator | Workload::ReCreate => generation / 20,
            Workload::Orders | Workload::OldOrders | Workload::Cancel => generation / 8,
            Workload::Collapse => generation / 12,
            Workload::Buckets | Workload::Regions | Workload::ReLayout => generation / 6,
            Workload::LastUnit
            | Workload::Batches
            | Workload::Seats
            | Workload::Carts
            | Workload::Bundles => generation / 3,
            Workload::LifeCycle | Workload::Expiry | Workload::Retries => generation / 2,
        }
    }

    /// The definition of an item.
    pub(crate) fn definition(self, name: String, generation: u64) -> Value {
        let plain = Value {
            item: Some(name),
            workload: Some(self.name().to_owned()),
            total: Some(12),
            ttl_ms: Some(LONG_MS),
            ..Value::default()
        };
        match self {
            Workload::LastUnit => Value { total: Some(5 + generation % 3 * 10), ..plain },
            Workload::LifeCycle => Value { total: Some(30), limit: Some(4), ..plain },
            Workload::Expiry => {
                Value { total: Some(4), ttl_ms: Some(400 + generation % 4 * 200), ..plain }
            }
            Workload::Retries => Value { total: Some(40), limit: Some(3), ..plain },
            Workload::Seats => {
                let ttl_ms = Some(if generation % 2 == 1 { 800 } else { LONG_MS });
                Value { total: Some(30), seats: Some(30), ttl_ms, ..plain }
            }
            Workload::Carts => {
                Value { total: Some(40), seats: Some(40), ttl_ms: Some(carts::TTL_MS), ..plain }
            }
            Workload::Storm => Value { total: Some(2), ..plain },
            Workload::Waiting => waiting::definition(plain, generation),
            Workload::Warehouse | Workload::OldOrders => plain,
            Workload::Orders => orders::definition(plain),
            Workload::Chains => chains::definition(plain, generation),
            Workload::Bundles => bundles::definition(plain, generation),
            Workload::Batches => Value { total: Some(60), ..plain },
            Workload::Freshness => Value { total: Some(1_000), ..plain },
            Workload::Operator | Workload::ReCreate => {
                Value { total: Some(300), buckets: (generation % 2 == 1).then_some(3), ..plain }
            }
            Workload::Buckets => Value { total: Some(60), buckets: Some(3), ..plain },
            Workload::Regions => spread::with_regions(plain, 1 + generation % 2),
            Workload::ReLayout => spread::with_regions(plain, 1),
            Workload::Collapse => collapse::definition(plain, generation),
            Workload::Cancel => cancel::definition(plain),
        }
    }

    /// Runs one turn of the workload's client number `client`, counted from 0.
    pub(crate) async fn turn(self, group: &ClientGroup, worker: &mut Worker, client: u64) {
        let item = if self == Workload::ReCreate {
            let name = format!("re-create-{}", worker.fresh_key());
            Some(fit_buckets(self.definition(name, worker.rng.next_u64()), group.shards))
        } else if self == Workload::OldOrders {
            // Its items are as old as its orders.
            Some(Value::default())
        } else {
            group.item(worker).await
        };
        let Some(item) = &item else { return };
        match self {
            Workload::Freshness => freshness::turn(worker, item, client).await,
            Workload::Operator => operator::turn(group, worker, item).await,
            Workload::ReCreate => drop(recreate::turn(group, worker, item).await),
            Workload::LastUnit => last_unit::turn(group, worker, item).await,
            Workload::LifeCycle => life_cycle::turn(group, worker, item).await,
            Workload::Expiry => expiry::turn(group, worker, item).await,
            Workload::Retries => retries::turn(group, worker, item).await,
            Workload::Seats => Box::pin(seats::turn(group, worker, item)).await,
            Workload::Carts => Box::pin(carts::turn(group, worker, item)).await,
            Workload::Waiting => Box::pin(waiting::turn(group, worker, item)).await,
            Workload::Warehouse => Box::pin(warehouse::turn(group, worker, item)).await,
            Workload::Chains => Box::pin(chains::turn(group, worker, item)).await,
            Workload::Bundles => Box::pin(bundles::turn(group, worker, item)).await,
            Workload::Orders => Box::pin(orders::turn(group, worker, item, client)).await,
            Workload::OldOrders => Box::pin(old_orders::turn(group, worker, client)).await,
            Workload::Storm => storm::turn(group, worker, item).await,
            Workload::Batches => batches::turn(group, worker, item).await,
            Workload::Buckets => Box::pin(spread::watched_turn(group, worker, item, &[])).await,
            Workload::Regions => Box::pin(spread::regions_turn(group, worker, item)).await,
            Workload::ReLayout => Box::pin(spread::relayout_turn(group, worker, item)).await,
            Workload::Collapse => Box::pin(collapse::turn(group, worker, item)).await,
            Workload::Cancel => Box::pin(cancel::turn(group, worker, item, client)).await,
        }
    }
}

/// Limits a definition to one bucket for each shard. A single bucket is not named, because the
/// checkers spare an item with `buckets` the search and the replay.
pub(crate) fn fit_buckets(mut item: Value, shards: u64) -> Value {
    for (_, plan) in item.regions.iter_mut().filter_map(|it| it.as_object_mut()).flatten() {
        plan["buckets"] = plan["buckets"].as_u64().unwrap_or(1).min(shards).into();
    }
    let buckets = item.buckets.map(|buckets| buckets.min(shards)).filter(|buckets| *buckets > 1);
    Value { buckets, ..item }
}

/// A placement of a new buyer with a new key.
fn new_placement(worker: &mut Worker, item: &Value, quantity: u64) -> Value {
    let key = worker.fresh_key();
    Value {
        item: item.item.clone(),
        workload: item.workload.clone(),
        buyer: Some(format!("b-{key}")),
        key: Some(key),
        quantity: Some(quantity),
        ..Value::default()
    }
}

/// Builds an operation on a hold. Equal labels give equal keys.
fn on_hold_request(item: &Value, id: &str, label: &str) -> Value {
    Value {
        item: item.item.clone(),
        workload: item.workload.clone(),
        hold: Some(id.to_owned()),
        key: Some(format!("{label}-{id}")),
        ..Value::default()
    }
}

/// Builds a request that names only the item.
pub(crate) fn on_item(item: &Value) -> Value {
    Value {
        item: item.item.clone(),
        tenant: item.tenant.clone(),
        workload: item.workload.clone(),
        ..Value::default()
    }
}

/// A read of an item.
pub(crate) fn read_request(item: &Value, consistency: &str) -> Value {
    Value { consistency: Some(consistency.to_owned()), ..on_item(item) }
}

/// Places a hold and reports a refusal to the group.
async fn place(
    group: &ClientGroup,
    worker: &mut Worker,
    item: &Value,
    input: Value,
) -> Option<HoldRow> {
    granted(group, item, worker.place(input).await)
}

/// Like [`place`], but one first attempt in four is sent as a batch.
async fn place_or_batch(
    group: &ClientGroup,
    worker: &mut Worker,
    item: &Value,
    input: Value,
) -> Option<HoldRow> {
    if worker.rng.percent(75) {
        return Box::pin(place(group, worker, item, input)).await;
    }
    let first = worker.batch(&placements(std::slice::from_ref(&input))).await.pop()?;
    granted(group, item, Box::pin(worker.settle(input, first)).await)
}

/// Returns the hold of a placement, or reports its refusal to the group.
fn granted(group: &ClientGroup, item: &Value, placed: Placed) -> Option<HoldRow> {
    match placed {
        Placed::Hold(row) => Some(*row),
        Placed::Nothing(completion) => {
            note_refusal(group, item, &completion);
            None
        }
        Placed::Unknown => None,
    }
}

fn note_refusal(group: &ClientGroup, item: &Value, completion: &Completion) {
    if completion.is("sold-out")
        || completion.is("insufficient-stock")
        || completion.is("item-closed")
    {
        group.note_sold_out(item);
    }
}

fn shared_hold(row: &HoldRow) -> SharedHold {
    SharedHold {
        id: row.id.clone(),
        key: row.reference.clone().unwrap_or_default(),
        buyer: row.buyer.clone(),
        region: row.region.clone(),
        quantity: row.quantity,
        expires_at: row.expires_at,
    }
}

/// Reads the stock, usually linearizably and sometimes locally.
async fn read_stock(worker: &mut Worker, item: &Value) {
    let consistency = if worker.rng.percent(75) { "linearizable" } else { "local" };
    worker.call(Action::Stock, read_request(item, consistency)).await;
}
