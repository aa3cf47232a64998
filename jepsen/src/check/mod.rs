//! The checkers. They report, for each property, how often it was checked and what violates it.
//!
//! The first tier scans the whole history and uses the log positions that Holdfast reports. The
//! second ignores them and searches each item's operations for a linearization.

pub(crate) mod bundles;
mod carts;
mod chains;
mod freshness;
mod holds;
pub(crate) mod index;
mod keys;
mod members;
mod old_orders;
mod order;
mod orders;
mod pauses;
mod replay;
mod replicas;
pub(crate) mod search;
mod seats;
mod shelf;
mod shipments;
mod steps;
mod stock;
mod time;
mod units;
mod verbs;
mod waiting;

use std::collections::BTreeMap;

use serde::Serialize;

use crate::history::{Action, History};
use crate::workload::Workload;
use index::HistoryIndex;
use time::LedgerTimes;

/// How many violations of one property are described. The rest are only counted.
const KEPT: usize = 12;

/// A property that every history must have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Property {
    OneKeyOneHold,
    RefusedLeftNothing,
    VoidIsFinal,
    NothingLost,
    HoldEndsOnce,
    NoConfirmAfterExpiry,
    NeverOversold,
    Conservation,
    BuyerLimit,
    OneLeaderPerIndex,
    LeadersInOrder,
    RealTimeOrder,
    LedgerTime,
    Replay,
    DigestsEqual,
    ReplicasAgree,
    Recovers,
    StaysUp,
    DamageStaysOut,
    OperationsEnd,
    MembersAgree,
    DrainedLeadsNothing,
    RemovedServesNothing,
    Linearizable,
    FreshReads,
    StoppedSellsNothing,
    MovesOnce,
    DeletionIsClean,
    OneHolderPerSeat,
    SeatsAsAsked,
    MapMatchesHolds,
    CartIsWhole,
    LinesFollowCart,
    OffersInOrder,
    NewcomersComeLast,
    NoUnitIdles,
    AheadIsExact,
    OneKeyOneWait,
    ShippedNeverFalls,
    GrantsFitTheShelf,
    CountIsExact,
    ShelfFormulasHold,
    OneHoldPerChain,
    RefusalKeepsTheHold,
    ConfirmOrReplace,
    PassesFitTheParts,
    BundleHasItsParts,
    ReturnFreesParts,
    OrderIsWhole,
    OneVersionSells,
    OneVerdictPerKey,
    OrdersConserveUnits,
    StoppedGrantsNoLine,
    ChangeActsOnce,
    ChangeWaitsItsTurn,
    CallsExplainOrder,
    LateShipSparesLines,
    VoucherNeverShips,
    ListMatchesLines,
    OldOrderIsFound,
    OldKeyNeverBuys,
    OldUnitReturnsOnce,
    OldStockAddsUp,
    ShardPausesAlone,
}

impl Property {
    pub(crate) const ALL: [Property; 64] = [
        Property::OneKeyOneHold,
        Property::RefusedLeftNothing,
        Property::VoidIsFinal,
        Property::NothingLost,
        Property::HoldEndsOnce,
        Property::NoConfirmAfterExpiry,
        Property::NeverOversold,
        Property::Conservation,
        Property::BuyerLimit,
        Property::OneLeaderPerIndex,
        Property::LeadersInOrder,
        Property::RealTimeOrder,
        Property::LedgerTime,
        Property::Replay,
        Property::DigestsEqual,
        Property::ReplicasAgree,
        Property::Recovers,
        Property::StaysUp,
        Property::DamageStaysOut,
        Property::OperationsEnd,
        Property::MembersAgree,
        Property::DrainedLeadsNothing,
        Property::RemovedServesNothing,
        Property::Linearizable,
        Property::FreshReads,
        Property::StoppedSellsNothing,
        Property::MovesOnce,
        Property::DeletionIsClean,
        Property::OneHolderPerSeat,
        Property::SeatsAsAsked,
        Property::MapMatchesHolds,
        Property::CartIsWhole,
        Property::LinesFollowCart,
        Property::OffersInOrder,
        Property::NewcomersComeLast,
        Property::NoUnitIdles,
        Property::AheadIsExact,
        Property::OneKeyOneWait,
        Property::ShippedNeverFalls,
        Property::GrantsFitTheShelf,
        Property::CountIsExact,
        Property::ShelfFormulasHold,
        Property::OneHoldPerChain,
        Property::RefusalKeepsTheHold,
        Property::ConfirmOrReplace,
        Property::PassesFitTheParts,
        Property::BundleHasItsParts,
        Property::ReturnFreesParts,
        Property::OrderIsWhole,
        Property::OneVersionSells,
        Property::OneVerdictPerKey,
        Property::OrdersConserveUnits,
        Property::StoppedGrantsNoLine,
        Property::ChangeActsOnce,
        Property::ChangeWaitsItsTurn,
        Property::CallsExplainOrder,
        Property::LateShipSparesLines,
        Property::VoucherNeverShips,
        Property::ListMatchesLines,
        Property::OldOrderIsFound,
        Property::OldKeyNeverBuys,
        Property::OldUnitReturnsOnce,
        Property::OldStockAddsUp,
        Property::ShardPausesAlone,
    ];

    /// Properties that only certain faults exercise.
    pub(crate) const OF_FAULTS: [Property; 6] = [
        Property::ShardPausesAlone,
        Property::DamageStaysOut,
        Property::OperationsEnd,
        Property::MembersAgree,
        Property::DrainedLeadsNothing,
        Property::RemovedServesNothing,
    ];

    /// Properties that only runs with this operation exercise.
    pub(crate) const OF_VERBS: [(Property, Action); 6] = [
        (Property::StoppedSellsNothing, Action::Pause),
        (Property::MovesOnce, Action::Move),
        (Property::DeletionIsClean, Action::Delete),
        (Property::OneHolderPerSeat, Action::Map),
        (Property::SeatsAsAsked, Action::Map),
        (Property::MapMatchesHolds, Action::Map),
    ];

    /// Properties that only runs with carts exercise.
    pub(crate) const OF_CARTS: [Property; 2] = [Property::CartIsWhole, Property::LinesFollowCart];

    /// Properties that only runs with waiting lists exercise.
    pub(crate) const OF_WAITS: [Property; 5] = [
        Property::OffersInOrder,
        Property::NewcomersComeLast,
        Property::NoUnitIdles,
        Property::AheadIsExact,
        Property::OneKeyOneWait,
    ];

    /// Properties that only runs with changes of paid orders exercise.
    pub(crate) const OF_CHANGES: [Property; 6] = [
        Property::ChangeActsOnce,
        Property::ChangeWaitsItsTurn,
        Property::CallsExplainOrder,
        Property::LateShipSparesLines,
        Property::VoucherNeverShips,
        Property::ListMatchesLines,
    ];

    /// Properties that only runs with old orders exercise.
    pub(crate) const OF_OLD_ORDERS: [Property; 4] = [
        Property::OldOrderIsFound,
        Property::OldKeyNeverBuys,
        Property::OldUnitReturnsOnce,
        Property::OldStockAddsUp,
    ];

    /// The properties of stock keeping, each with the only workload that exercises it.
    pub(crate) const OF_WORKLOADS: [(Property, Workload); 15] = [
        (Property::ShippedNeverFalls, Workload::Warehouse),
        (Property::GrantsFitTheShelf, Workload::Warehouse),
        (Property::CountIsExact, Workload::Warehouse),
        (Property::ShelfFormulasHold, Workload::Warehouse),
        (Property::OneHoldPerChain, Workload::Chains),
        (Property::RefusalKeepsTheHold, Workload::Chains),
        (Property::ConfirmOrReplace, Workload::Chains),
        (Property::PassesFitTheParts, Workload::Bundles),
        (Property::BundleHasItsParts, Workload::Bundles),
        (Property::ReturnFreesParts, Workload::Bundles),
        (Property::OrderIsWhole, Workload::Orders),
        (Property::OneVersionSells, Workload::Orders),
        (Property::OneVerdictPerKey, Workload::Orders),
        (Property::OrdersConserveUnits, Workload::Orders),
        (Property::StoppedGrantsNoLine, Workload::Orders),
    ];

    /// The property as a sentence.
    pub(crate) fn sentence(self) -> &'static str {
        match self {
            Property::OneKeyOneHold => "a key makes at most one hold, and a hold has one key",
            Property::RefusedLeftNothing => {
                "every hold comes from a placement that was not refused"
            }
            Property::VoidIsFinal => "a voided key never has a hold",
            Property::NothingLost => {
                "every acknowledged hold exists at the end, in that state or a later one"
            }
            Property::HoldEndsOnce => "a hold ends once: sold, released or expired",
            Property::NoConfirmAfterExpiry => "nothing is confirmed past its deadline",
            Property::NeverOversold => "held + sold never exceed the total",
            Property::Conservation => "every unit is accounted for at every read",
            Property::BuyerLimit => "no buyer has more than the limit",
            Property::OneLeaderPerIndex => "all nodes report the same leader id for a log index",
            Property::LeadersInOrder => "leader ids never decrease along the log",
            Property::RealTimeOrder => {
                "a request observes the log position of every earlier response"
            }
            Property::LedgerTime => "ledger time never goes back and stays close to real time",
            Property::Replay => "the log, replayed in its order, explains every figure and refusal",
            Property::DigestsEqual => "replicas have one digest at one index",
            Property::ReplicasAgree => "all replicas list the same holds at the end",
            Property::Recovers => {
                "every shard commits within 10 s of healing, every node comes back"
            }
            Property::StaysUp => "no node exits without a signal or a disk fault",
            Property::DamageStaysOut => "a node whose log is cut or gone takes no part",
            Property::OperationsEnd => {
                "a membership operation finishes in 30 s, or a join in 1 s more per minute run"
            }
            Property::MembersAgree => "all nodes list the same voters after a membership operation",
            Property::DrainedLeadsNothing => "a drained node leads nothing",
            Property::RemovedServesNothing => {
                "a removed node reports its removal and refuses all requests"
            }
            Property::FreshReads => "a linearizable read includes every hold acknowledged earlier",
            Property::StoppedSellsNothing => "a paused or closed item grants no hold",
            Property::MovesOnce => "a manual move of stock happens once per key",
            Property::DeletionIsClean => "a deletion spares open holds and leaves nothing behind",
            Property::OneHolderPerSeat => "a seat has one holder at a time",
            Property::SeatsAsAsked => {
                "a hold gets, sells and returns the seats that were asked for"
            }
            Property::MapMatchesHolds => "every replica's map shows the seats of the final holds",
            Property::CartIsWhole => "a cart is held with all its lines, or keeps nothing",
            Property::LinesFollowCart => "every line ends after its cart, and as its cart does",
            Property::OffersInOrder => "units go to the longest wait among those that they cover",
            Property::NewcomersComeLast => "a newcomer gets no units that cover a waiting hold",
            Property::NoUnitIdles => "no entry leaves units free that cover a waiting hold",
            Property::AheadIsExact => "`ahead` counts the holds that have waited longer",
            Property::OneKeyOneWait => "a key waits once, as long as it asked, for one offer",
            Property::ShippedNeverFalls => "`shipped` never falls, and never exceeds `sold`",
            Property::GrantsFitTheShelf => "no grant exceeds the shelf plus the allowance",
            Property::CountIsExact => "the shelf is its last count with the changes since",
            Property::ShelfFormulasHold => "`available` and `short` follow from the other figures",
            Property::OneHoldPerChain => "a successor takes units that its predecessor gave up",
            Property::RefusalKeepsTheHold => "a refused replacement leaves the old hold as it was",
            Property::ConfirmOrReplace => "no hold is both confirmed and replaced",
            Property::PassesFitTheParts => "the sold passes never exceed the capacity of a part",
            Property::BundleHasItsParts => "a sold bundle has exactly its parts",
            Property::ReturnFreesParts => "the return of a bundle or a whole cart frees its parts",
            Property::OrderIsWhole => "an order has all its lines or none",
            Property::OneVersionSells => "at most one version of a basket sells",
            Property::OneVerdictPerKey => "no order's key is both sold and ended",
            Property::OrdersConserveUnits => "exchanges, returns and moves conserve units",
            Property::StoppedGrantsNoLine => "a stopped item grants units only to recorded sales",
            Property::ChangeActsOnce => "a change acts wholly and once, or never",
            Property::ChangeWaitsItsTurn => {
                "a change keeps its own units, and passes no waiting hold"
            }
            Property::CallsExplainOrder => {
                "a sequence of its calls explains every state of a paid order"
            }
            Property::LateShipSparesLines => "a late ship never ships an appended line",
            Property::VoucherNeverShips => {
                "no order ships or writes off a line with `ships: false`"
            }
            Property::ListMatchesLines => "the list of orders to ship agrees with their lines",
            Property::OldOrderIsFound => "an old order is always found, once and with its lines",
            Property::OldKeyNeverBuys => "an old order's key gets its verdict and buys nothing",
            Property::OldUnitReturnsOnce => "each return or change of an old order acts once",
            Property::OldStockAddsUp => "filing and recalling change no item's figures",
            Property::ShardPausesAlone => "a shard pauses only its own tenants and buckets",
            Property::Linearizable => "an order of the operations explains every answer",
        }
    }

    /// Returns the name used in verdicts.
    pub(crate) fn name(self) -> String {
        let name = serde_json::to_value(self).expect("a word");
        name.as_str().expect("a word").to_owned()
    }
}

/// The result for one property.
#[derive(Debug, Clone, Default, Serialize)]
pub(crate) struct Outcome {
    /// How often the property was checked. Zero proves nothing.
    pub(crate) checked: u64,
    pub(crate) violations: u64,
    /// Descriptions of the first violations.
    pub(crate) examples: Vec<String>,
    /// Missed time limits that a starved machine explains. They count as neither passed nor failed.
    pub(crate) inconclusive: u64,
}

impl Outcome {
    /// Counts a check of a time limit. Safety checks must use [`Outcome::expect`] instead.
    fn expect_in_time(&mut self, holds: bool, starved: bool, why: impl FnOnce() -> String) {
        if !holds && starved {
            self.inconclusive += 1;
        } else {
            self.expect(holds, why);
        }
    }

    /// Counts one check.
    pub(crate) fn expect(&mut self, holds: bool, why: impl FnOnce() -> String) {
        self.checked += 1;
        if !holds {
            self.violations += 1;
            if self.examples.len() < KEPT {
                self.examples.push(why());
            }
        }
    }
}

/// The result for a whole history.
#[derive(Debug, Clone, Default, Serialize)]
pub(crate) struct Report {
    pub(crate) properties: BTreeMap<Property, Outcome>,
    /// The searched items, their operations, and the items left undecided.
    pub(crate) searched_items: u64,
    pub(crate) searched_operations: u64,
    pub(crate) undecided: Vec<String>,
    /// Items with too many operations to search.
    pub(crate) too_large: Vec<String>,
    /// Items that were replayed exactly, and items that could not be.
    pub(crate) replayed_items: u64,
    pub(crate) unreplayed: Vec<String>,
    /// Items without a complete final list.
    pub(crate) unread: Vec<String>,
    /// Writes whose outcome stayed unknown.
    pub(crate) unresolved: u64,
    /// The carts that clients asked for, and those that were sold.
    pub(crate) carts: u64,
    pub(crate) carts_sold: u64,
    /// The holds that got their units after waiting for them.
    pub(crate) offers: u64,
}

impl Report {
    /// Counts the time limits that were missed while the machine was starved.
    pub(crate) fn inconclusive(&self) -> u64 {
        self.properties.values().map(|outcome| outcome.inconclusive).sum()
    }

    pub(crate) fn of(&mut self, property: Property) -> &mut Outcome {
        self.properties.entry(property).or_default()
    }

    /// The properties that are broken.
    pub(crate) fn broken(&self) -> Vec<Property> {
        let broken = self.properties.iter().filter(|(_, outcome)| outcome.violations > 0);
        broken.map(|(property, _)| *property).collect()
    }
}

/// Judges a history.
pub(crate) fn judge(history: &History) -> Report {
    let indexed = HistoryIndex::read(history);
    let mut report = Report::default();
    for property in Property::ALL {
        report.of(property);
    }
    let times = LedgerTimes::of(&indexed);
    times.check(&mut report);
    keys::check(&indexed, &mut report);
    holds::check(&indexed, &times, &mut report);
    stock::check(&indexed, &mut report);
    units::check(&indexed, &times, &mut report);
    order::check(&indexed, &mut report);
    freshness::check(&indexed, &mut report);
    verbs::check(&indexed, &mut report);
    seats::check(&indexed, &mut report);
    carts::check(&indexed, &times, &mut report);
    waiting::check(&indexed, &mut report);
    shipments::check(&indexed, &mut report);
    shelf::check(&indexed, &mut report);
    chains::check(&indexed, &mut report);
    bundles::check(&indexed, &mut report);
    orders::check(&indexed, &mut report);
    old_orders::check(&indexed, &mut report);
    replay::check(&indexed, &mut report);
    replicas::check(&indexed, &mut report);
    members::check(&indexed, &mut report);
    pauses::check(&indexed, &mut report);
    search::check(&indexed, &times, &mut report);
    report.unread.extend(indexed.unread());
    report.unresolved = indexed.unresolved();
    report
}
