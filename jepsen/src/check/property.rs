//! The properties that every history must have, and the runs that exercise each.

use serde::Serialize;

use crate::history::Action;
use crate::workload::Workload;

macro_rules! properties {
    ($($name:ident: $sentence:literal;)*) => {
        /// A property that every history must have.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize)]
        #[serde(rename_all = "kebab-case")]
        pub(crate) enum Property {
            $($name,)*
        }

        impl Property {
            pub(crate) const ALL: [Property; [$($sentence),*].len()] = [$(Property::$name),*];

            /// The property as a sentence.
            pub(crate) fn sentence(self) -> &'static str {
                match self {
                    $(Property::$name => $sentence,)*
                }
            }
        }
    };
}

properties! {
    OneKeyOneHold: "a key makes at most one hold, and a hold has one key";
    RefusedLeftNothing: "every hold comes from a placement that was not refused";
    VoidIsFinal: "a voided key never has a hold";
    NothingLost: "every acknowledged hold exists at the end, in that state or a later one";
    HoldEndsOnce: "a hold ends once: sold, released or expired";
    NoConfirmAfterExpiry: "nothing is confirmed past its deadline";
    NeverOversold: "held + sold never exceed the total";
    Conservation: "every unit is accounted for at every read";
    BuyerLimit: "no buyer has more than the limit";
    OneLeaderPerIndex: "all nodes report the same leader id for a log index";
    LeadersInOrder: "leader ids never decrease along the log";
    RealTimeOrder: "a request observes the log position of every earlier response";
    LedgerTime: "ledger time never goes back and stays close to real time";
    Replay: "the log, replayed in its order, explains every figure and refusal";
    DigestsEqual: "replicas have one digest at one index";
    ReplicasAgree: "all replicas list the same holds at the end";
    Recovers: "every shard commits within 10 s of healing, every node comes back";
    StaysUp: "no node exits without a signal or a disk fault";
    DamageStaysOut: "a node whose log is cut, gone or put back takes no part";
    OnlyOldCopyIsBarred: "only a node on an old copy reports lost writes";
    OperationsEnd: "a membership operation finishes in 30 s, or a join in 1 s more per minute run";
    MembersAgree: "all nodes list the same voters after a membership operation";
    DrainedLeadsNothing: "a drained node leads nothing";
    RemovedServesNothing: "a removed node reports its removal and refuses all requests";
    Linearizable: "an order of the operations explains every answer";
    FreshReads: "a linearizable read includes every hold acknowledged earlier";
    StoppedSellsNothing: "a paused or closed item grants no hold";
    MovesOnce: "a manual move of stock happens once per key";
    DeletionIsClean: "a deletion spares open holds and leaves nothing behind";
    OneHolderPerSeat: "a seat has one holder at a time";
    SeatsAsAsked: "a hold gets, sells and returns the seats that were asked for";
    MapMatchesHolds: "every replica's map shows the seats of the final holds";
    CartIsWhole: "a cart is held with all its lines, or keeps nothing";
    LinesFollowCart: "every line ends after its cart, and as its cart does";
    OffersInOrder: "units go to the longest wait among those that they cover";
    NewcomersComeLast: "a newcomer gets no units that cover a waiting hold";
    NoUnitIdles: "no entry leaves units free that cover a waiting hold";
    AheadIsExact: "`ahead` counts the holds that have waited longer";
    OneKeyOneWait: "a key waits once, as long as it asked, for one offer";
    ShippedNeverFalls: "`shipped` never falls, and never exceeds `sold`";
    GrantsFitTheShelf: "no grant exceeds the shelf plus the allowance";
    CountIsExact: "the shelf is its last count with the changes since";
    ShelfFormulasHold: "`available` and `short` follow from the other figures";
    OneHoldPerChain: "a successor takes units that its predecessor gave up";
    RefusalKeepsTheHold: "a refused replacement leaves the old hold as it was";
    ConfirmOrReplace: "no hold is both confirmed and replaced";
    PassesFitTheParts: "the sold passes never exceed the capacity of a part";
    BundleHasItsParts: "a sold bundle has exactly its parts";
    ReturnFreesParts: "the return of a bundle or a whole cart frees its parts";
    OrderIsWhole: "an order has all its lines or none";
    OneVersionSells: "at most one version of a basket sells";
    OneVerdictPerKey: "no order's key is both sold and ended";
    OrdersConserveUnits: "exchanges, returns and moves conserve units";
    StoppedGrantsNoLine: "a stopped item grants units only to recorded sales";
    ChangeActsOnce: "a change acts wholly and once, or never";
    ChangeWaitsItsTurn: "a change keeps its own units, and passes no waiting hold";
    CallsExplainOrder: "a sequence of its calls explains every state of a paid order";
    LateShipSparesLines: "a late ship never ships an appended line";
    VoucherNeverShips: "no order ships or writes off a line with `ships: false`";
    ListMatchesLines: "the list of orders to ship agrees with their lines";
    OldOrderIsFound: "an old order is always found, once and with its lines";
    OldKeyNeverBuys: "an old order's key gets its verdict and buys nothing";
    OldUnitReturnsOnce: "each return or change of an old order acts once";
    OldStockAddsUp: "filing and recalling change no item's figures";
    CancelledSellsNothing: "once an item is cancelled, no unpaid order with it sells";
    PaidOrderStaysPaid: "a cancellation releases no paid order, and its repeat succeeds";
    SaleReturnsOnce: "a bulk return lists every sale, and takes it back once";
    OtherItemsSellOn: "beside a cancelled item, others sell on and stay sold";
    ShardPausesAlone: "a shard pauses only its own tenants and buckets";
    HealthyMajoritySells: "each node of a healthy majority sells on every shard every 10 s";
    SlowVoterCatchesUp: "a voter catches up over 2 Mbit/s within 30 s";
    LeadersStay: "no shard moves twice during a fault that no other leader would mend";
    FloorIsKept: "no other region takes a floor that has arrived";
    FloorIsFilled: "at rest, no floor lacks units that another region can spare";
    ClosedRegionRefuses: "a closed region grants nothing once every shard knows";
    TransitIsBounded: "a bucket has at most 5 %, or one request, in transit";
    SoldOutIsTrue: "a spread item's `sold-out` was true at most 100 ms before its request";
    RestCanBeBought: "after the healing, a region can buy every unit that it may sell";
    LocalRefusalIsTrue: "a local region is refused only units that it cannot buy at that moment";
}

impl Property {
    /// Properties that only certain faults exercise.
    pub(crate) const OF_FAULTS: [Property; 10] = [
        Property::LeadersStay,
        Property::OnlyOldCopyIsBarred,
        Property::HealthyMajoritySells,
        Property::SlowVoterCatchesUp,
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

    /// The properties of spread items, each with its minimum and the workloads that exercise it.
    pub(crate) const OF_SPREAD: [(Property, &str, &[Workload]); 6] = [
        (Property::FloorIsKept, "checks of a region's floor", &[Workload::Regions]),
        (Property::FloorIsFilled, "checks of floors at rest", &[Workload::ReLayout]),
        (Property::ClosedRegionRefuses, "checks of a closed region", &[Workload::ReLayout]),
        (Property::TransitIsBounded, "checks of stock in transit", &Workload::SPREAD),
        (Property::SoldOutIsTrue, "checks of a spread sold-out", &Workload::SPREAD),
        (Property::RestCanBeBought, "checks of the last units", &Workload::SPREAD),
    ];

    /// The properties of stock keeping, each with the only workload that exercises it.
    pub(crate) const OF_WORKLOADS: [(Property, Workload); 19] = [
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
        (Property::CancelledSellsNothing, Workload::Cancel),
        (Property::PaidOrderStaysPaid, Workload::Cancel),
        (Property::SaleReturnsOnce, Workload::Cancel),
        (Property::OtherItemsSellOn, Workload::Cancel),
    ];

    /// Returns the name used in verdicts.
    pub(crate) fn name(self) -> String {
        let name = serde_json::to_value(self).expect("a word");
        name.as_str().expect("a word").to_owned()
    }
}
