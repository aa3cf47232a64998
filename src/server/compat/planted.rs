//! Deliberate bugs that the tests must catch. Only a build with the feature `planted` has them.

use std::fmt;

use holdfast_ledger::planted as engine;
pub use holdfast_ledger::planted::{VARIABLE, confession};

macro_rules! released {
    ($($name:ident)*) => {
        /// A deliberate bug. [`VARIABLE`] selects one by its name. Later bugs have no variant here.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Fault {
            $(#[doc = "[`Fault::rule`] describes this bug."] $name,)*
        }

        impl Fault {
            /// Every variant, in the order of declaration.
            pub const ALL: &'static [Fault] = &[$(Fault::$name,)*];

            fn in_engine(self) -> engine::Fault {
                match self {
                    $(Fault::$name => engine::Fault::$name,)*
                }
            }
        }
    };
}

released! {
    DoubleCredit StockLost AcceptedTwice StockUnchecked ReceiptsLostAtLoad ReceiptsForgotten
    VoidForgets KeyDropped KeyNotJoined ForeignBuyer LimitBeforeKey LimitForgetsSales FloorIgnored
    NoSync VoteNotSynced SyncRetried SpaceSwallowed UnknownIsNo ClientForgetsDoubt WallClock
    TimeGoesBack ConfirmsExpired NeverStale StoppedMemory DeposedMemory NoReadIndex OpenInTransfer
    RefusesInFlight SoldOutForever CollectOnce PausedSells ReturnsAll ExpiredCreditsTwice TailLost
    DamageIsTear ForeignLog PortAtOnce PurgeAhead CheckpointNotSynced DigestUnchecked DigestsAlike
    MinorityRules LeaseRead IdsReused ForgetsLate FullDiskWedge EarlyFormat LateAnswer DeletesHeld
    StaleLayout UpgradeMissed RevokedSells StepsFollowPath HoleSkipped EventsNotSynced
    SwapEndsEvents CutOffIsQuiet SeatHeldTwice SoldSeatsForgotten CountedGetsSeats SeatsRenumbered
    SectionCountsTwice LateBlock DueSeatTaken SeatsBeforeKey OtherBestSeats ResellsReturned
    MapUnchangedAtLoad MarkFalls UndrawnSells OpeningSkipsDraw DueUnitsSniped RunPassesList
    LapsedWaitServed WaitNotRetained LineExpires ClockEndsLines GatheredTwice LateLineHeld
    ReturnReleasesLines CartReacquired ConfirmsGathering ForgetsHeldLine ForgetsOwingCart
    DeletesOwingCart LineOfSuccessor EarlyLineRefused OwnLineRefuses WebhookSkips WebhookIdReused
    WebhookStaleReport
}

impl Fault {
    /// Returns the name that selects the fault.
    pub fn name(self) -> &'static str {
        self.in_engine().name()
    }

    /// Returns the number of the broken law and a description of the bug.
    pub fn rule(self) -> &'static str {
        self.in_engine().rule()
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Returns whether the fault is enabled in this process.
#[cfg(not(feature = "planted"))]
pub const fn planted(_: Fault) -> bool {
    false
}

/// Returns whether the fault is enabled in this process.
#[cfg(feature = "planted")]
pub fn planted(fault: Fault) -> bool {
    engine::planted(fault.in_engine())
}

/// Returns the fault that is enabled in this process.
#[cfg(not(feature = "planted"))]
pub const fn carried() -> Option<Fault> {
    None
}

/// Returns the fault that is enabled in this process, if [`Fault`] has a variant for it.
///
/// # Panics
///
/// If [`VARIABLE`] holds an unknown name: a typo must not pass as a run with a fault.
#[cfg(feature = "planted")]
pub fn carried() -> Option<Fault> {
    Fault::ALL.iter().copied().find(|fault| planted(*fault))
}

#[cfg(test)]
mod tests {
    use holdfast_client::planted as client;

    use super::{Fault, VARIABLE};

    #[test]
    fn client_knows_its_fault_by_the_name_in_the_table() {
        assert_eq!(Fault::ClientForgetsDoubt.name(), client::FORGETS_DOUBT);
        assert_eq!(VARIABLE, client::VARIABLE);
    }
}
