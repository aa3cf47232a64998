//! An index of the history by item, key and hold, including the final reads.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use crate::history::{Action, Commit, Event, History, HoldRow, HoldState, Kind, Op, Value};
use crate::starvation::Starvation;
use crate::workload::{LONG_MS, Workload};

/// The note that marks the start of the final reads.
pub(crate) const FINAL: &str = "final reads";

/// One observation of a hold.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Observation<'a> {
    pub(crate) row: &'a HoldRow,
    pub(crate) commit: Option<Commit>,
    /// The operation whose response showed the hold.
    pub(crate) op: usize,
}

/// An item and its operations.
#[derive(Debug, Clone, Default)]
pub(crate) struct ItemHistory<'a> {
    pub(crate) total: u64,
    pub(crate) limit: Option<u64>,
    /// Whether holds may expire within the run.
    pub(crate) timed: bool,
    /// Whether the item has several buckets.
    pub(crate) spread: bool,
    /// Whether the item is a hall.
    pub(crate) has_seats: bool,
    /// Whether its holds are carts and lines.
    pub(crate) has_carts: bool,
    /// Whether holds may wait for it.
    pub(crate) has_list: bool,
    /// Whether counts make it a tracked item.
    pub(crate) has_shelf: bool,
    /// Whether its holds may be replaced.
    pub(crate) has_chains: bool,
    /// Whether it has `ships: false`.
    pub(crate) never_ships: bool,
    /// Whether only orders buy it.
    pub(crate) has_orders: bool,
    /// The shop that sells it by orders.
    pub(crate) shop: Option<&'a str>,
    /// The parts of a bundle.
    pub(crate) includes: &'a [Value],
    pub(crate) ttl_ms: u64,
    /// The item's operations, as positions in [`HistoryIndex::ops`].
    pub(crate) ops: Vec<usize>,
    /// The leader's final list of holds.
    pub(crate) last: Option<&'a [HoldRow]>,
    /// The log index of that list.
    pub(crate) last_index: Option<u64>,
    /// Each replica's final list of holds.
    pub(crate) replicas: Vec<(u64, &'a [HoldRow])>,
}

impl ItemHistory<'_> {
    /// Returns whether its holds may begin and end without a request that names them.
    pub(crate) fn has_lines(&self) -> bool {
        self.has_carts || self.has_orders
    }

    /// Returns whether the sequential model of one counter covers the item.
    pub(crate) fn is_one_counter(&self) -> bool {
        let has_other_calls =
            self.has_lines() || self.has_list || self.has_shelf || self.has_chains;
        !self.spread && !self.has_seats && !has_other_calls
    }
}

/// The operations on one placing key.
#[derive(Debug, Clone, Default)]
pub(crate) struct KeyHistory {
    pub(crate) places: Vec<usize>,
    pub(crate) voids: Vec<usize>,
}

/// The indexed history.
#[derive(Debug, Default)]
pub(crate) struct HistoryIndex<'a> {
    pub(crate) events: &'a [Event],
    pub(crate) ops: Vec<Op<'a>>,
    pub(crate) items: BTreeMap<&'a str, ItemHistory<'a>>,
    /// By item and key.
    pub(crate) keys: BTreeMap<(&'a str, &'a str), KeyHistory>,
    /// Observations by hold id, in the order of the operations.
    pub(crate) holds: BTreeMap<&'a str, Vec<Observation<'a>>>,
    /// The item of a hold.
    pub(crate) item_of: HashMap<&'a str, &'a str>,
    /// When the final reads began.
    pub(crate) final_from: u64,
    pub(crate) starvation: Starvation,
}

impl<'a> HistoryIndex<'a> {
    pub(crate) fn read(history: &'a History) -> HistoryIndex<'a> {
        let mut indexed =
            HistoryIndex { events: &history.events, ops: history.ops(), ..HistoryIndex::default() };
        indexed.starvation = Starvation::of(history);
        let is_final = |event: &&Event| event.value.note.as_deref() == Some(FINAL);
        indexed.final_from =
            history.seen(Action::Note).find(is_final).map_or(u64::MAX, |event| event.time);
        for at in 0..indexed.ops.len() {
            let op = indexed.ops[at];
            let Some(name) = op.input().item.as_deref() else { continue };
            // A re-created name denotes several items; `verbs` checks those. An item's list lacks
            // its filed holds; `old_orders` checks those items.
            if Workload::ReCreate.owns(op.input()) || Workload::OldOrders.owns(op.input()) {
                continue;
            }
            if matches!(op.f(), Action::Create | Action::Section) {
                indexed.define(name, op);
                continue;
            }
            indexed.items.entry(name).or_default().ops.push(at);
            let key = op.input().key.as_deref();
            match (op.f(), key) {
                (Action::Place, Some(key)) => {
                    indexed.keys.entry((name, key)).or_default().places.push(at);
                }
                (Action::Void, Some(key)) => {
                    indexed.keys.entry((name, key)).or_default().voids.push(at);
                }
                _ => {}
            }
            indexed.record_holds(name, at, op);
        }
        indexed
    }

    fn define(&mut self, name: &'a str, op: Op<'a>) {
        let input = op.input();
        let spread = Workload::spreads(input);
        let item = self.items.entry(name).or_default();
        item.total = input.total.unwrap_or(0);
        item.has_seats = input.seats.is_some();
        item.has_carts = Workload::Carts.owns(input) || Workload::Bundles.owns(input);
        item.has_shelf = Workload::Warehouse.owns(input);
        item.has_chains = Workload::Chains.owns(input);
        item.includes = input.includes.as_deref().unwrap_or_default();
        item.has_orders = Workload::Orders.owns(input) || Workload::Cancel.owns(input);
        item.shop = input.buyer.as_deref().filter(|_| Workload::Orders.owns(input));
        item.never_ships = input.ships == Some(false);
        item.limit = input.limit;
        item.has_list = input.waiting_max.is_some();
        item.ttl_ms = input.ttl_ms.unwrap_or(LONG_MS);
        item.timed = item.ttl_ms < LONG_MS;
        item.spread = spread || input.buckets.is_some() || input.regions.is_some();
    }

    /// Records every hold in a response.
    fn record_holds(&mut self, name: &'a str, at: usize, op: Op<'a>) {
        let Some(done) = op.done.filter(|done| done.kind != Kind::Info) else { return };
        let local = op.is_local();
        let rows = done.value.rows.as_deref();
        if let (Some(rows), true) = (rows, done.time >= self.final_from && op.is_ok()) {
            let item = self.items.entry(name).or_default();
            if done.value.note.is_none() && !local {
                item.last = Some(rows);
                item.last_index = done.commit.map(|commit| commit.index);
            } else if done.value.note.is_none() {
                item.replicas.push((done.node.unwrap_or(0), rows));
            }
        }
        for row in done.value.row.iter().chain(rows.into_iter().flatten()) {
            let observation = Observation { row, commit: done.commit, op: at };
            self.holds.entry(&row.id).or_default().push(observation);
            self.item_of.insert(&row.id, name);
        }
    }

    /// Looks up an item by name.
    pub(crate) fn item(&self, name: &str) -> Option<&ItemHistory<'a>> {
        self.items.get(name)
    }

    /// Returns the attempts on an item that took effect or may have, in the order of their
    /// invocations.
    pub(crate) fn unrefused(&self, item: &ItemHistory<'_>) -> Vec<Op<'a>> {
        item.ops.iter().map(|at| self.ops[*at]).filter(|op| op.kind() != Kind::Fail).collect()
    }

    /// Returns the items that were used but have no complete final list.
    pub(crate) fn unread(&self) -> Vec<String> {
        let unread =
            self.items.iter().filter(|(_, item)| !item.ops.is_empty() && item.last.is_none());
        unread.map(|(name, _)| (*name).to_owned()).collect()
    }

    /// Counts the writes whose outcome is still unknown at the end: placements whose key has
    /// neither a hold nor a void, and unanswered hold operations and adjustments.
    pub(crate) fn unresolved(&self) -> u64 {
        let mut count = 0;
        for ((name, key), known) in &self.keys {
            let unknown = |at: &&usize| self.ops[**at].kind() == Kind::Info;
            let attempts = known.places.iter().filter(unknown).count() as u64;
            if attempts > 0 && !self.is_settled(name, key, known) {
                count += attempts;
            }
        }
        let answered: BTreeSet<(Action, &str)> = self.answered_keys();
        // The final lists and totals of a shop show the outcomes of its calls.
        for op in self.ops.iter().filter(|op| op.kind() == Kind::Info && !op.input().is_order()) {
            let key = op.input().key.as_deref().unwrap_or_default();
            // A void changes nothing but its key, which was counted above.
            let on_hold = matches!(
                op.f(),
                Action::Extend | Action::Confirm | Action::Release | Action::Return | Action::Ship
            );
            let counts = on_hold || matches!(op.f(), Action::Adjust | Action::Count);
            let known = answered.contains(&(op.f(), key)) || (on_hold && self.is_in_final_list(op));
            count += u64::from(counts && !known);
        }
        count
    }

    fn is_settled(&self, name: &str, key: &str, known: &KeyHistory) -> bool {
        let voided = known.voids.iter().any(|at| self.ops[*at].is_ok());
        let placed = known.places.iter().any(|at| self.ops[*at].row().is_some());
        let last = self.item(name).and_then(|item| item.last).unwrap_or_default();
        voided || placed || last.iter().any(|row| row.reference.as_deref() == Some(key))
    }

    fn answered_keys(&self) -> BTreeSet<(Action, &'a str)> {
        let answered = self.ops.iter().filter(|op| op.is_ok());
        answered.filter_map(|op| Some((op.f(), op.input().key.as_deref()?))).collect()
    }

    /// Returns whether the final list contains the operation's hold.
    fn is_in_final_list(&self, op: &Op<'_>) -> bool {
        let (Some(name), Some(id)) = (op.input().item.as_deref(), op.input().hold.as_deref())
        else {
            return false;
        };
        let last = self.item(name).and_then(|item| item.last).unwrap_or_default();
        last.iter().any(|row| row.id == id)
    }
}

impl Observation<'_> {
    /// Orders observations by log position. If one entry changes a hold twice, the later state
    /// ranks higher.
    pub(crate) fn rank(&self) -> (u64, u8) {
        let rank = match self.row.state {
            HoldState::Waiting => 0,
            HoldState::Held => 1,
            HoldState::Expired => 2,
            HoldState::Sold => 3,
            HoldState::Released | HoldState::Returned => 4,
        };
        (self.row.revision, rank)
    }
}

/// Returns whether a hold can get from state `before` to state `after`.
pub(crate) fn may_become(before: HoldState, after: HoldState) -> bool {
    match before {
        HoldState::Waiting => true,
        HoldState::Held => after != HoldState::Waiting,
        HoldState::Expired => !matches!(after, HoldState::Waiting | HoldState::Held),
        HoldState::Sold => matches!(after, HoldState::Sold | HoldState::Returned),
        HoldState::Released => after == HoldState::Released,
        HoldState::Returned => after == HoldState::Returned,
    }
}
