//! The history of a run: one event a line, in the shape of Jepsen's operations.
//!
//! An operation is an `invoke` followed, in the same process, by `ok` (done), `fail` (this attempt
//! had no effect) or `info` (unknown; the client continues as a new process). The file also holds
//! observations, faults and final reads, so it suffices for checking.

mod layout;
mod rows;

use std::collections::HashMap;
use std::io::BufRead;
use std::path::Path;

use serde::{Deserialize, Serialize};

#[cfg(test)]
pub(crate) use self::layout::BucketRow;
pub(crate) use self::layout::{LayoutRow, RegionRow};
#[cfg(test)]
pub(crate) use self::rows::CancelCause;
pub(crate) use self::rows::{HoldFacts, HoldRow, LineRow, SaleRow};

/// One millisecond in the history's unit, ns.
pub(crate) const MS: u64 = 1_000_000;

/// Converts a duration to whole ms.
pub(crate) fn millis(duration: std::time::Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// The phase or outcome of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Kind {
    Invoke,
    Ok,
    Fail,
    Info,
}

/// The kind of operation: Jepsen's `f`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Action {
    /// Creates an item.
    Create,
    /// Adds the seats of a hall.
    Section,
    /// Reads a hall's map.
    Map,
    Place,
    Extend,
    Confirm,
    Release,
    Return,
    Ship,
    /// Changes a paid order.
    Change,
    Void,
    /// Records an order as paid.
    RecordSale,
    /// Records the refund of an order's key.
    RecordRefund,
    /// Reads the receipt of a key.
    Receipt,
    Adjust,
    /// Reports an item's shelf, its allowance, or both.
    Count,
    /// Changes an item's regions.
    Relayout,
    /// Deletes an item.
    Delete,
    /// Pauses an item's sale.
    Pause,
    /// Resumes an item's sale.
    Resume,
    /// Ends an item's sale permanently.
    Close,
    /// Collapses a spread item to one bucket.
    Collapse,
    /// Cancels an item.
    Cancel,
    /// Returns one page of a cancelled item's sales.
    ReturnSales,
    /// Moves stock between two buckets.
    Move,
    /// Reads an item's layout.
    Layout,
    /// Reads an item's stock.
    Stock,
    /// Reads a hold.
    Hold,
    Audit,
    /// Lists all holds of an item, or a buyer's orders.
    Holds,
    /// Lists one page of the tenant's orders to ship.
    OrdersToShip,
    /// Lists the orders whose reference is `basket`.
    Find,
    /// Reads one node's retention, filed rows and volumes.
    Limits,
    /// Sets the retention of sales.
    SetRetention,
    /// The observer saw a replica's digest.
    Digest,
    /// The observer saw another leader.
    Leader,
    /// A fault begins.
    FaultStart,
    /// A fault ends.
    FaultStop,
    /// The nemesis measured how long after healing a shard committed, or a node was ready.
    Recovered,
    /// These nodes were a healthy majority for the last `span_ms`.
    Majority,
    /// A voter behind a slow link caught up after `recovery_ms`, or did not within `span_ms`.
    CaughtUp,
    /// A node exited, and neither a signal nor a disk fault explains it.
    Ended,
    /// A membership operation finished or timed out.
    Operation,
    /// A node listed the voters after an operation.
    Members,
    /// A node reported its leaderships at the start or end of its drain.
    Drained,
    /// A removed node reported its status.
    Removed,
    /// A node reported that it has lost writes, and takes no part.
    Barred,
    /// A measurement of how long this machine makes the suite wait.
    Machine,
    /// A remark for readers, or the marker of the final reads.
    Note,
}

impl Action {
    /// Returns its name in the history.
    pub(crate) fn name(self) -> String {
        let name = serde_json::to_value(self).expect("plain data");
        name.as_str().expect("a unit variant").to_owned()
    }

    /// Returns whether the operation is a write.
    pub(crate) fn changes(self) -> bool {
        match self {
            Action::Create
            | Action::Section
            | Action::Place
            | Action::Extend
            | Action::Confirm
            | Action::Release
            | Action::Return
            | Action::Ship
            | Action::Change
            | Action::Void
            | Action::RecordSale
            | Action::RecordRefund
            | Action::Adjust
            | Action::Count
            | Action::Relayout
            | Action::Delete
            | Action::Pause
            | Action::Resume
            | Action::Close
            | Action::Collapse
            | Action::Cancel
            | Action::ReturnSales
            | Action::SetRetention
            | Action::Move => true,
            Action::Layout
            | Action::Map
            | Action::Receipt
            | Action::Stock
            | Action::Hold
            | Action::Audit
            | Action::Holds
            | Action::OrdersToShip
            | Action::Find
            | Action::Limits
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
            | Action::Machine
            | Action::Note => false,
        }
    }

    /// Returns whether the operation is a client request.
    pub(crate) fn is_call(self) -> bool {
        self.changes()
            || matches!(
                self,
                Action::Receipt | Action::Stock | Action::Hold | Action::Audit | Action::Holds
            )
            || matches!(self, Action::Layout | Action::Map | Action::OrdersToShip)
            || matches!(self, Action::Find | Action::Limits)
    }
}

/// The source of an event.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum Process {
    Client(u64),
    Named(String),
}

impl Process {
    /// The process that injects faults.
    pub(crate) fn nemesis() -> Process {
        Process::Named("nemesis".to_owned())
    }

    /// The process that polls the nodes.
    pub(crate) fn observer() -> Process {
        Process::Named("observer".to_owned())
    }
}

/// The state of a hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum HoldState {
    Waiting,
    Held,
    Sold,
    Released,
    Expired,
    Returned,
}

/// A position in a shard's log, as Holdfast reports it with every response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Commit {
    pub(crate) shard: u64,
    pub(crate) index: u64,
    pub(crate) term: u64,
    pub(crate) node: u64,
}

impl Commit {
    /// Reads `shard:term.node:index`.
    pub(crate) fn parse(text: &str) -> Option<Commit> {
        let mut parts = text.split(':');
        let shard = parts.next()?.parse().ok()?;
        let (term, node) = parts.next()?.split_once('.')?;
        let index = parts.next()?.parse().ok()?;
        let (term, node) = (term.parse().ok()?, node.parse().ok()?);
        parts.next().is_none().then_some(Commit { shard, index, term, node })
    }
}

macro_rules! value {
    ($( $(#[$doc:meta])* $name:ident: $kind:ty; )*) => {
        /// An operation's input and, in its completion, its output. Absent fields do not apply.
        #[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
        #[serde(default, deny_unknown_fields)]
        pub(crate) struct Value {
            $( $(#[$doc])* #[serde(skip_serializing_if = "Option::is_none")]
            pub(crate) $name: Option<$kind>, )*
        }
    };
}

value! {
    item: String;
    /// The tenant of a probe item. No two tenants' items share a name in a history.
    tenant: String;
    /// The idempotency key. For a void or a receipt, the placing key.
    key: String;
    buyer: String;
    /// The buyer's region. On a read of the layout, the region that has just bought all it could.
    region: String;
    /// The id of the hold that the operation targets.
    hold: String;
    quantity: u64;
    ttl_ms: u64;
    wait_ms: u64;
    reacquire: bool;
    /// The seats to hold, sell or return.
    units: Vec<String>;
    adjacent: bool;
    /// The other items of a cart, the lines of an order, or the changes of a joint adjustment.
    lines: Vec<Value>;
    /// Marks an operation of a shop that names no single item. `buyer` then names the shop.
    order: bool;
    /// The key of an order's first version.
    basket: String;
    /// The `from` of a line.
    locations: Vec<String>;
    pay_within_ms: u64;
    confirm: bool;
    after_shipment: bool;
    /// The option `final`.
    is_final: bool;
    /// Whether a refusal is stored under its key: the `final` of a problem.
    is_stored: bool;
    /// The item of the line that has refused an order.
    refused_item: String;
    /// The `returns` of a change.
    taken_back: Vec<Value>;
    line_count: usize;
    unit_count: u64;
    /// Whether the response is one result of a batch.
    is_batched: bool;
    cursor: String;
    page_size: u64;
    /// The unsold hold that a placement releases.
    replaces: String;
    /// The sold hold of which a placement returns `returned` units.
    returns: String;
    returned: u64;
    /// The options `restock` and `lines` of a return.
    restock: bool;
    with_lines: bool;
    /// A hall's map, with one letter a seat.
    map: String;
    /// The definition of a new item.
    total: u64;
    limit: u64;
    waiting_max: u64;
    ships: bool;
    seats: u64;
    buckets: u64;
    regions: serde_json::Value;
    local_regions: bool;
    includes: Vec<Value>;
    delta: i64;
    /// Whether an adjustment raises the floor of its `region`.
    protect: bool;
    /// The figures of a ship, a count or a read of the stock.
    shipped: u64;
    on_hand: i64;
    allowance: i64;
    short: u64;
    /// The item's revision, sent as `If-Match` or received.
    revision: u64;
    /// `local`, `leader` or `linearizable`.
    consistency: String;
    /// The workload that issued the operation.
    workload: String;
    /// The HTTP status.
    status: u16;
    /// The hold in the response.
    row: HoldRow;
    rows: Vec<HoldRow>;
    sales: Vec<SaleRow>;
    layout: Box<LayoutRow>;
    /// Numbers an item's waits for rest. The last reading of each wait is judged.
    rest_round: u8;
    /// `committed`, `voided`, `not_found` or `in_flight`.
    receipt: String;
    replayed: bool;
    available: u64;
    held: u64;
    sold: u64;
    in_transit: u64;
    written_off: u64;
    /// The units of an audit's `total` that do not exist.
    excess: u64;
    /// Whether an audit found every unit accounted for.
    conserved: bool;
    number: u64;
    home_shard: u64;
    /// The shard of a reading, a probe or a fault.
    shard: u64;
    /// The number of shards on which a healthy majority must sell.
    shards: u64;
    /// The retention of sales: the new one, or the longest of any shard.
    retention_ms: u64;
    /// The rows that are filed and not recalled, and their volumes, summed over the shards.
    filed: u64;
    volumes: u64;
    /// The observer's readings.
    applied: u64;
    digest: String;
    term: u64;
    leader: u64;
    /// A fault: its kind, its number within the run, the nodes that it hits, what proves it.
    fault: String;
    fault_id: u64;
    nodes: Vec<u64>;
    proof: String;
    /// Whether the fault had a proven effect.
    effective: bool;
    /// Whether a node whose data was damaged or lost took no part.
    stayed_out: bool;
    /// Ms from healing to the first commit of `shard`, or to the readiness of `node`.
    recovery_ms: u64;
    /// The kind of a membership operation. `recovery_ms` is its duration.
    operation: String;
    /// The voters that a node lists, and the expected voters.
    voters: Vec<u64>;
    wanted: Vec<u64>;
    /// How many shards a node leads, and whether it stays drained.
    leads: u64;
    drained: bool;
    /// The source and target buckets of a move.
    from: u64;
    to: u64;
    /// The running total of units sent between those buckets, right after the move.
    sent: u64;
    /// A machine sample: its length, its wait for a processor, and the duration of its disk sync.
    span_ms: u64;
    cpu_wait_ms: u64;
    sync_ms: u64;
    note: String;
}

impl Value {
    pub(crate) fn is_order(&self) -> bool {
        self.order == Some(true)
    }

    /// Returns the hold whose units a placement gives back.
    pub(crate) fn predecessor(&self) -> Option<&str> {
        self.replaces.as_deref().or(self.returns.as_deref())
    }
}

/// One line of the history.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Event {
    /// The position in the history.
    pub(crate) index: u64,
    /// Ns since the run began, by the suite's monotonic clock.
    pub(crate) time: u64,
    #[serde(rename = "type")]
    pub(crate) kind: Kind,
    pub(crate) process: Process,
    pub(crate) f: Action,
    pub(crate) value: Value,
    /// The node that was asked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) node: Option<u64>,
    /// The log position of the response.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) commit: Option<Commit>,
    /// The slug of a refusal, or the reason for a missing response.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) error: Option<String>,
}

/// An operation: its invocation and how it ended.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Op<'a> {
    pub(crate) invoke: &'a Event,
    /// `None`: the run ended first.
    pub(crate) done: Option<&'a Event>,
}

impl<'a> Op<'a> {
    pub(crate) fn kind(&self) -> Kind {
        self.done.map_or(Kind::Info, |done| done.kind)
    }

    pub(crate) fn f(&self) -> Action {
        self.invoke.f
    }

    pub(crate) fn is_ok(&self) -> bool {
        self.kind() == Kind::Ok
    }

    /// Returns the request.
    pub(crate) fn input(&self) -> &'a Value {
        &self.invoke.value
    }

    /// Returns the response, unless the outcome is unknown.
    pub(crate) fn output(&self) -> Option<&'a Value> {
        self.done.filter(|done| done.kind != Kind::Info).map(|done| &done.value)
    }

    /// The slug of its refusal.
    pub(crate) fn refusal(&self) -> Option<&'a str> {
        self.done.filter(|done| done.kind == Kind::Fail).and_then(|done| done.error.as_deref())
    }

    /// Returns whether the answer was `503 overloaded`.
    pub(crate) fn is_shed(&self) -> bool {
        self.refusal() == Some("overloaded")
    }

    pub(crate) fn commit(&self) -> Option<Commit> {
        self.done.filter(|done| done.kind != Kind::Info).and_then(|done| done.commit)
    }

    /// The hold in the response.
    pub(crate) fn row(&self) -> Option<&'a HoldRow> {
        self.output().and_then(|output| output.row.as_ref())
    }

    /// Returns whether this is a local read, which may be stale.
    pub(crate) fn is_local(&self) -> bool {
        self.input().consistency.as_deref() == Some("local")
    }

    /// Returns whether this attempt certainly appended a change. Voids, deletions and mode changes
    /// may instead repeat or join an earlier attempt, and ships, counts, collapses, records and the
    /// calls of a cancellation may change nothing. A creation has no key, so only its 201 rules out
    /// a repeat. A protected delivery takes several entries, and a retry may only wait for them.
    pub(crate) fn is_fresh_change(&self) -> bool {
        let replayed = self.output().is_some_and(|output| {
            output.replayed == Some(true)
                || (self.f() == Action::Create && output.status != Some(201))
        });
        let may_repeat = matches!(
            self.f(),
            Action::Void | Action::Delete | Action::Pause | Action::Resume | Action::Close
        ) || self.input().protect.is_some();
        let may_be_idle = matches!(
            self.f(),
            Action::Ship
                | Action::Count
                | Action::Collapse
                | Action::Cancel
                | Action::ReturnSales
                | Action::RecordSale
                | Action::RecordRefund
        );
        self.is_ok() && self.f().changes() && !may_repeat && !may_be_idle && !replayed
    }

    /// Returns the completion time, or `u64::MAX` if the outcome is unknown.
    pub(crate) fn ended(&self) -> u64 {
        self.done.filter(|done| done.kind != Kind::Info).map_or(u64::MAX, |done| done.time)
    }

    /// Formats both events as evidence for a violation.
    pub(crate) fn show(&self) -> String {
        let done = self.done.map(|done| serde_json::to_string(done).expect("plain data"));
        let input = serde_json::to_string(self.invoke).expect("plain data");
        format!("{input} -> {}", done.unwrap_or_else(|| "nothing".to_owned()))
    }
}

/// A whole history.
#[derive(Debug, Clone, Default)]
pub(crate) struct History {
    pub(crate) events: Vec<Event>,
}

impl History {
    /// Reads JSON lines.
    ///
    /// # Errors
    ///
    /// Fails if the file is unreadable or a line is not an event. The message names the line.
    pub(crate) fn read(path: &Path) -> Result<History, String> {
        let wrong = |e: &dyn std::fmt::Display| format!("{}: {e}", path.display());
        let file = std::fs::File::open(path).map_err(|e| wrong(&e))?;
        let mut events = Vec::new();
        for (at, line) in std::io::BufReader::new(file).lines().enumerate() {
            let line = line.map_err(|e| wrong(&e))?;
            let event =
                serde_json::from_str(&line).map_err(|e| wrong(&format!("line {}: {e}", at + 1)))?;
            events.push(event);
        }
        Ok(History { events })
    }

    /// Pairs invocations and completions, in the order of the invocations.
    pub(crate) fn ops(&self) -> Vec<Op<'_>> {
        let mut ops: Vec<Op<'_>> = Vec::new();
        let mut open: HashMap<&Process, usize> = HashMap::new();
        for event in self.events.iter().filter(|event| event.f.is_call()) {
            if event.kind == Kind::Invoke {
                open.insert(&event.process, ops.len());
                ops.push(Op { invoke: event, done: None });
            } else if let Some(at) = open.remove(&event.process) {
                ops[at].done = Some(event);
            }
        }
        ops
    }

    /// Returns the events of one kind.
    pub(crate) fn seen(&self, action: Action) -> impl Iterator<Item = &Event> {
        self.events.iter().filter(move |event| event.f == action)
    }
}
