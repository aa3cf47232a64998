//! A client group: the clients of one workload, which share one item at a time.
//!
//! Each item serves a bounded number of operations, a *generation*, because the cost of the
//! linearizability search grows steeply with an item's history.

use std::sync::{Arc, Mutex, MutexGuard};

use crate::history::Value;
use crate::profile::{Pace, Profile};
use crate::worker::Worker;
use crate::workload::old_orders::OldOrders;
use crate::workload::orders::features::OrderSupport;
use crate::workload::{Workload, fit_buckets, orders, spread};

/// How many holds a group shares among its clients.
const SHARED_HOLDS_MAX: usize = 64;

/// A hold that a client of the group has observed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SharedHold {
    pub(crate) id: String,
    pub(crate) key: String,
    pub(crate) buyer: Option<String>,
    pub(crate) region: String,
    pub(crate) quantity: u64,
    /// The reported deadline, in Unix ms.
    pub(crate) expires_at: u64,
}

#[derive(Debug, Default)]
struct State {
    item: Option<Value>,
    generation: u64,
    used: u64,
    known: Vec<SharedHold>,
    sold_out: u64,
    /// The cursor from which the clients read the orders to ship. It outlives the item.
    bookmark: Option<String>,
}

/// The shared state of a workload's clients.
#[derive(Debug)]
pub(crate) struct ClientGroup {
    pub(crate) workload: Workload,
    /// The group's number within its workload.
    pub(crate) number: u64,
    pub(crate) pace: Pace,
    pub(crate) shards: u64,
    pub(crate) orders: OrderSupport,
    pub(crate) old_orders: Arc<OldOrders>,
    state: Mutex<State>,
    created: Arc<Mutex<Vec<Value>>>,
}

impl ClientGroup {
    /// Creates a group, which appends its items to `created`.
    pub(crate) fn new(
        workload: Workload,
        number: u64,
        profile: &Profile,
        orders: OrderSupport,
        old_orders: Arc<OldOrders>,
        created: Arc<Mutex<Vec<Value>>>,
    ) -> ClientGroup {
        let Profile { pace, shards, .. } = *profile;
        let state = Mutex::default();
        ClientGroup { workload, number, pace, shards, orders, old_orders, state, created }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("the lock is not poisoned")
    }

    /// Returns the current item, creating the next when it is used up. `None` means retry later.
    pub(crate) async fn item(&self, worker: &mut Worker) -> Option<Value> {
        let plan = {
            let mut state = self.state();
            let spent = state.used >= self.pace.generation
                || state.sold_out >= self.workload.refusals_max(self.pace.generation);
            let current = state.item.clone().filter(|_| !spent);
            if current.is_some() {
                state.used += 1;
                return current;
            }
            // One client creates the item while the others retry.
            if state.used == u64::MAX {
                return None;
            }
            state.used = u64::MAX;
            state.item = None;
            state.generation += 1;
            let name = format!("{}-{}-{}", self.workload.name(), self.number, state.generation);
            let item = self.workload.definition(name, state.generation);
            spread::local_at_times(item, state.generation)
        };
        let created = self.create(worker, plan).await;
        let mut state = self.state();
        state.used = self.pace.generation;
        let created = created?;
        *state = State {
            item: Some(created.clone()),
            generation: state.generation,
            used: 1,
            bookmark: state.bookmark.take(),
            ..State::default()
        };
        Some(created)
    }

    /// Creates an item and its companions, and registers them for the final reads.
    async fn create(&self, worker: &mut Worker, plan: Value) -> Option<Value> {
        let mut items = Vec::new();
        let plans = if self.workload == Workload::Orders {
            orders::items(self, plan)
        } else {
            self.workload.companions(&plan).into_iter().chain([plan]).collect()
        };
        for plan in plans {
            items.push(Box::pin(worker.create(fit_buckets(plan, self.shards))).await?);
        }
        self.created.lock().expect("the lock is not poisoned").extend_from_slice(&items);
        items.pop()
    }

    /// Returns the number of the current item, from 1, and whether this is its first turn.
    pub(crate) fn generation(&self) -> (u64, bool) {
        let state = self.state();
        (state.generation, state.used == 1)
    }

    /// Returns how many turns the current item has served.
    pub(crate) fn turns(&self) -> u64 {
        self.state().used
    }

    /// Shares a hold with the other clients.
    pub(crate) fn share_hold(&self, item: &Value, hold: SharedHold) {
        let mut state = self.state();
        if state.item.as_ref().is_some_and(|now| now.item == item.item) {
            if state.known.len() == SHARED_HOLDS_MAX {
                state.known.remove(0);
            }
            state.known.push(hold);
        }
    }

    /// Returns a random shared hold.
    pub(crate) fn shared_hold(&self, item: &Value, worker: &mut Worker) -> Option<SharedHold> {
        let state = self.state();
        let current = state.item.as_ref().is_some_and(|now| now.item == item.item);
        current.then(|| worker.rng.pick(&state.known).cloned()).flatten()
    }

    /// Removes and returns a random shared hold.
    pub(crate) fn take_shared_hold(&self, item: &Value, worker: &mut Worker) -> Option<SharedHold> {
        let mut state = self.state();
        let current = state.item.as_ref().is_some_and(|now| now.item == item.item);
        if !current || state.known.is_empty() {
            return None;
        }
        let at = worker.rng.index(state.known.len());
        Some(state.known.swap_remove(at))
    }

    pub(crate) fn bookmark(&self) -> Option<String> {
        self.state().bookmark.clone()
    }

    pub(crate) fn set_bookmark(&self, cursor: String) {
        self.state().bookmark = Some(cursor);
    }

    /// Makes the next turn create a new item.
    pub(crate) fn retire(&self, item: &Value) {
        let mut state = self.state();
        if state.item.as_ref().is_some_and(|now| now.item == item.item) {
            state.used = self.pace.generation;
        }
    }

    /// Counts a refusal that brings the next item closer.
    pub(crate) fn note_sold_out(&self, item: &Value) {
        let mut state = self.state();
        if state.item.as_ref().is_some_and(|now| now.item == item.item) {
            state.sold_out += 1;
        }
    }
}
