//! Translates one item's operations into model steps with their observed results.

use std::collections::{BTreeMap, BTreeSet};

use super::index::{HistoryIndex, ItemHistory};
use super::time::LedgerTimes;
use crate::history::{Action, HoldRow, HoldState, Kind, Op};
use crate::model::{KeyState, Placement, Reply, Step};

/// The observed result of an operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Observed {
    Hold {
        state: HoldState,
        sold: u64,
    },
    Voided,
    NotFound,
    Stock {
        available: u64,
        held: u64,
        sold: u64,
        total: u64,
    },
    Done,
    Refused(String),
    /// The operation may or may not have happened.
    Unknown,
    /// The hold's deadline passed.
    Expired,
}

/// An operation, ready for the search.
#[derive(Debug, Clone)]
pub(super) struct Entry {
    pub(super) from: u64,
    /// The completion time, or `u64::MAX` if it is unknown.
    pub(super) to: u64,
    pub(super) step: Step,
    pub(super) observed: Observed,
    /// Whether the linearization must include this entry.
    pub(super) must: bool,
    /// The operation, or `None` for an expiry.
    pub(super) op: Option<usize>,
}

/// An item's entries, and its numbers of keys and buyers.
#[derive(Debug, Default)]
pub(super) struct Entries {
    pub(super) list: Vec<Entry>,
    pub(super) keys: usize,
    pub(super) buyers: usize,
}

/// Assigns consecutive numbers to names.
#[derive(Debug, Default)]
struct Numbers<'a>(BTreeMap<&'a str, usize>);

impl<'a> Numbers<'a> {
    fn of(&mut self, name: &'a str) -> usize {
        let next = self.0.len();
        *self.0.entry(name).or_insert(next)
    }
}

/// Reads an item's operations.
pub(super) fn entries(
    indexed: &HistoryIndex<'_>,
    times: &LedgerTimes,
    item: &ItemHistory<'_>,
) -> Entries {
    let (mut keys, mut buyers, mut adjusts) =
        (Numbers::default(), Numbers::default(), Numbers::default());
    let key_of_hold = keys_of_holds(indexed, item);
    let ends = FinalState::of(indexed, item);
    let mut list = Vec::new();
    for at in &item.ops {
        let op = indexed.ops[*at];
        let input = op.input();
        let (Some(observed), false) = (observed(op), op.is_local()) else { continue };
        if observed == Observed::Unknown && ends.rule_out(op) {
            continue;
        }
        let step = if op.f() == Action::Adjust {
            let number = adjusts.of(input.key.as_deref().unwrap_or_default());
            Step::Adjust { number, delta: input.delta.unwrap_or(0) }
        } else if op.f() == Action::Stock {
            Step::Stock
        } else {
            let of_hold = input.hold.as_deref().map(|id| key_of_hold.get(id).copied());
            let Some(key) = of_hold.unwrap_or(input.key.as_deref()) else { continue };
            let buyer = input.buyer.as_deref().map(|buyer| buyers.of(buyer));
            let quantity = input.quantity.unwrap_or(0);
            let ask = Placement { key: keys.of(key), buyer, quantity };
            let Some(step) = step(op.f(), ask, &op) else { continue };
            step
        };
        let known = if observed == Observed::Unknown { ends.done_by(op) } else { Some(op.ended()) };
        let (must, to) = (known.is_some(), known.unwrap_or(u64::MAX));
        list.push(Entry { from: op.invoke.time, to, step, observed, must, op: Some(*at) });
    }
    if item.timed {
        add_expiries(indexed, times, item, &mut keys, &mut list);
    }
    Entries { list, keys: keys.0.len(), buyers: buyers.0.len() }
}

fn step(action: Action, ask: Placement, op: &Op<'_>) -> Option<Step> {
    let key = ask.key;
    Some(match action {
        Action::Place => Step::Place(ask),
        Action::Void => Step::Void(ask),
        Action::Receipt => Step::Receipt { key },
        Action::Hold => Step::ReadHold { key },
        Action::Confirm => Step::Confirm {
            key,
            quantity: op.input().quantity,
            reacquire: op.input().reacquire == Some(true),
        },
        Action::Release => Step::Release { key },
        Action::Return => Step::Return { key },
        Action::Extend => Step::Extend { key },
        Action::Create
        | Action::Ship
        | Action::RecordSale
        | Action::RecordRefund
        | Action::Change
        | Action::OrdersToShip
        | Action::Find
        | Action::Limits
        | Action::SetRetention
        | Action::Adjust
        | Action::Count
        | Action::Relayout
        | Action::Layout
        | Action::Section
        | Action::Map
        | Action::Stock
        | Action::Audit
        | Action::Holds
        | Action::Digest
        | Action::Leader
        | Action::FaultStart
        | Action::FaultStop
        | Action::Recovered
        | Action::Majority
        | Action::CaughtUp
        | Action::Ended
        | Action::Operation
        | Action::Members
        | Action::Drained
        | Action::Removed
        | Action::Barred
        | Action::Delete
        | Action::Pause
        | Action::Resume
        | Action::Close
        | Action::Collapse
        | Action::Cancel
        | Action::ReturnSales
        | Action::Move
        | Action::Machine
        | Action::Note => return None,
    })
}

/// An item's final state. It proves that many unanswered operations had no effect, and each one
/// removed halves the search.
struct FinalState<'a> {
    /// Whether the final list was read.
    known: bool,
    by_key: BTreeMap<&'a str, HoldState>,
    by_hold: BTreeMap<&'a str, HoldState>,
    /// Changes made by an acknowledged attempt: placements by key, hold endings by id. Each happens
    /// once, so unanswered attempts at the same change had no effect.
    done: BTreeSet<(Action, &'a str)>,
    /// When each key's hold was first observed. Its placement precedes that time.
    observed: BTreeMap<&'a str, u64>,
    /// How many placements of a key were never answered.
    unanswered: BTreeMap<&'a str, u64>,
}

impl<'a> FinalState<'a> {
    fn of(indexed: &HistoryIndex<'a>, item: &ItemHistory<'a>) -> FinalState<'a> {
        let rows = item.last.unwrap_or_default();
        let key = |row: &'a HoldRow| Some((row.reference.as_deref()?, row.state));
        let (mut done, mut observed) = (BTreeSet::new(), BTreeMap::new());
        let mut unanswered: BTreeMap<&str, u64> = BTreeMap::new();
        for op in item.ops.iter().map(|at| indexed.ops[*at]) {
            let key = op.input().key.as_deref().unwrap_or_default();
            if op.f() == Action::Place && op.kind() == Kind::Info {
                *unanswered.entry(key).or_default() += 1;
            }
            if op.is_fresh_change() {
                let hold = op.input().hold.as_deref();
                done.insert((op.f(), hold.unwrap_or(key)));
            }
            if let Some(key) = op.row().and_then(|row| row.reference.as_deref()) {
                let first = observed.entry(key).or_insert(u64::MAX);
                *first = op.ended().min(*first);
            }
        }
        FinalState {
            done,
            observed,
            unanswered,
            known: item.last.is_some(),
            by_key: rows.iter().filter_map(key).collect(),
            by_hold: rows.iter().map(|row| (row.id.as_str(), row.state)).collect(),
        }
    }

    /// Returns whether an unanswered operation certainly had no effect.
    fn rule_out(&self, op: Op<'a>) -> bool {
        let key = op.input().key.as_deref().unwrap_or_default();
        let hold = op.input().hold.as_deref().unwrap_or_default();
        let state = self.by_hold.get(hold);
        let ends_as = |states: &[HoldState]| state.is_some_and(|state| states.contains(state));
        let name = if hold.is_empty() { key } else { hold };
        if op.f() != Action::Adjust
            && op.f() != Action::Extend
            && self.done.contains(&(op.f(), name))
        {
            return true;
        }
        match op.f() {
            Action::Place => {
                // The hold's own attempt need not be in `done`: a node may have repeated it at a
                // new leader, and answered with the replay.
                let is_late = self.observed.get(key).is_some_and(|seen| *seen < op.invoke.time);
                is_late || (self.known && !self.by_key.contains_key(key))
            }
            // A key with a hold was never voided. Any other key may have been, by this attempt.
            Action::Void => self.by_key.contains_key(key),
            Action::Confirm => self.known && !ends_as(&[HoldState::Sold, HoldState::Returned]),
            Action::Release => self.known && !ends_as(&[HoldState::Released]),
            Action::Return => self.known && !ends_as(&[HoldState::Returned]),
            Action::Create
            | Action::Extend
            | Action::Ship
            | Action::RecordSale
            | Action::RecordRefund
            | Action::Change
            | Action::OrdersToShip
            | Action::Find
            | Action::Limits
            | Action::SetRetention
            | Action::Receipt
            | Action::Adjust
            | Action::Count
            | Action::Relayout
            | Action::Layout
            | Action::Section
            | Action::Map
            | Action::Stock
            | Action::Hold
            | Action::Audit
            | Action::Holds
            | Action::Digest
            | Action::Leader
            | Action::FaultStart
            | Action::FaultStop
            | Action::Recovered
            | Action::Majority
            | Action::CaughtUp
            | Action::Ended
            | Action::Operation
            | Action::Members
            | Action::Drained
            | Action::Removed
            | Action::Barred
            | Action::Delete
            | Action::Pause
            | Action::Resume
            | Action::Close
            | Action::Collapse
            | Action::Cancel
            | Action::ReturnSales
            | Action::Move
            | Action::Machine
            | Action::Note => false,
        }
    }
}

impl FinalState<'_> {
    /// Returns the time by which an unanswered placement took effect, if its key has a hold that no
    /// other attempt can have created.
    fn done_by(&self, op: Op<'_>) -> Option<u64> {
        let key = op.input().key.as_deref()?;
        let only = op.f() == Action::Place && self.unanswered.get(key) == Some(&1);
        (only && self.by_key.contains_key(key)).then(|| self.observed.get(key).copied()).flatten()
    }
}

/// The placing key of each hold that was seen.
fn keys_of_holds<'a>(
    indexed: &HistoryIndex<'a>,
    item: &ItemHistory<'a>,
) -> BTreeMap<&'a str, &'a str> {
    let mut keys = BTreeMap::new();
    for at in &item.ops {
        let op = indexed.ops[*at];
        let rows = op.output().and_then(|observed| observed.rows.as_deref()).unwrap_or_default();
        for row in op.row().into_iter().chain(rows) {
            if let Some(key) = row.reference.as_deref() {
                keys.insert(row.id.as_str(), key);
            }
        }
    }
    keys
}

/// Returns an operation's result, or `None` if the result is independent of the item's state.
fn observed(op: Op<'_>) -> Option<Observed> {
    match op.kind() {
        Kind::Invoke | Kind::Info => op.f().changes().then_some(Observed::Unknown),
        Kind::Fail => {
            let slug = op.refusal()?;
            if slug == "not-found" {
                return Some(Observed::NotFound);
            }
            // For other operations this refusal may concern fields outside the model.
            if slug == "validation" && op.f() == Action::Confirm {
                return Some(Observed::Refused(slug.to_owned()));
            }
            let modelled = [
                "sold-out",
                "insufficient-stock",
                "buyer-limit",
                "key-voided",
                "idempotency-key-reused",
                "hold-confirmed",
                "hold-released",
                "hold-expired",
                "hold-not-sold",
                "stock-committed",
                "extend-budget-spent",
            ];
            modelled.contains(&slug).then(|| Observed::Refused(slug.to_owned()))
        }
        Kind::Ok => {
            let value = op.output()?;
            let hold = |row: &HoldRow| Observed::Hold { state: row.state, sold: row.sold };
            match (op.f(), value.receipt.as_deref()) {
                (Action::Void | Action::Receipt, Some("voided")) => Some(Observed::Voided),
                (Action::Receipt, Some("not_found")) => Some(Observed::NotFound),
                (Action::Receipt, Some("in_flight")) => None,
                (Action::Adjust, _) => Some(Observed::Done),
                (Action::Stock, _) => Some(Observed::Stock {
                    available: value.available?,
                    held: value.held?,
                    sold: value.sold?,
                    total: value.total?,
                }),
                _ => value.row.as_ref().map(hold),
            }
        }
    }
}

/// Adds an expiry step per hold: required if the hold ended expired, optional if it ended
/// otherwise.
fn add_expiries<'a>(
    indexed: &HistoryIndex<'a>,
    times: &LedgerTimes,
    item: &ItemHistory<'a>,
    keys: &mut Numbers<'a>,
    list: &mut Vec<Entry>,
) {
    // The latest observation of each hold. The final lists come last.
    let mut seen: BTreeMap<&str, &HoldRow> = BTreeMap::new();
    let mut first_invoked: BTreeMap<&str, u64> = BTreeMap::new();
    let mut shard = None;
    for at in &item.ops {
        let op = indexed.ops[*at];
        if op.f() == Action::Place && op.is_fresh_change() {
            shard = shard.or(op.commit().map(|commit| commit.shard));
        }
        let rows = op.output().and_then(|observed| observed.rows.as_deref()).unwrap_or_default();
        for row in op.row().into_iter().chain(rows) {
            let Some(key) = row.reference.as_deref() else { continue };
            let known = seen.entry(key).or_insert(row);
            if row.revision >= known.revision {
                *known = row;
            }
        }
        if let (Action::Place, Some(key)) = (op.f(), op.input().key.as_deref()) {
            first_invoked.entry(key).or_insert(op.invoke.time);
        }
    }
    for (key, row) in seen {
        let Some(first) = first_invoked.get(key) else { continue };
        let must = row.state == HoldState::Expired;
        if row.state == HoldState::Held && item.last.is_some() {
            continue;
        }
        list.push(Entry {
            from: times.earliest_expiry(shard, *first, row).max(*first),
            to: u64::MAX,
            step: Step::Expire { key: keys.of(key) },
            observed: if must { Observed::Expired } else { Observed::Unknown },
            must,
            op: None,
        });
    }
}

/// Returns whether the model's reply matches the observed result.
pub(super) fn fits(reply: Reply, step: Step, observed: &Observed) -> bool {
    match observed {
        Observed::Unknown => true,
        Observed::Expired | Observed::Done => reply == Reply::Done,
        Observed::Voided => reply == Reply::Voided,
        Observed::NotFound => reply == Reply::NotFound,
        Observed::Stock { available, held, sold, total } => {
            let observed =
                Reply::Stock { available: *available, held: *held, sold: *sold, total: *total };
            reply == observed
        }
        Observed::Hold { state, sold } => {
            matches!(reply, Reply::Hold(slot) if stands(slot, *state, *sold))
        }
        Observed::Refused(slug) => refuses(reply, step, slug),
    }
}

fn stands(slot: KeyState, state: HoldState, units: u64) -> bool {
    match slot {
        KeyState::Free | KeyState::Voided => false,
        KeyState::Held => state == HoldState::Held,
        KeyState::Sold { units: sold } => state == HoldState::Sold && sold == units,
        KeyState::Released => state == HoldState::Released,
        KeyState::Expired => state == HoldState::Expired,
        KeyState::Returned => state == HoldState::Returned,
    }
}

fn refuses(reply: Reply, step: Step, slug: &str) -> bool {
    match slug {
        "sold-out" => reply == Reply::SoldOut,
        "insufficient-stock" => reply == Reply::Insufficient,
        "buyer-limit" => reply == Reply::BuyerLimit,
        "key-voided" => reply == Reply::KeyVoided,
        "idempotency-key-reused" => reply == Reply::KeyReused,
        "hold-confirmed" => matches!(reply, Reply::Ended(KeyState::Sold { .. })),
        "hold-released" => matches!(reply, Reply::Ended(KeyState::Released | KeyState::Returned)),
        "hold-expired" => reply == Reply::Ended(KeyState::Expired),
        "hold-not-sold" => reply == Reply::NotSold,
        "stock-committed" => reply == Reply::Committed,
        "validation" => reply == Reply::Invalid,
        // The model has no extension budget. It only requires an open hold.
        "extend-budget-spent" => {
            matches!((step, reply), (Step::Extend { .. }, Reply::Hold(KeyState::Held)))
        }
        _ => false,
    }
}
