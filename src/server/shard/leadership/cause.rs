//! The reasons for which a leadership ends on purpose.

use std::fmt;

/// Why a leader gives way. Each handover logs one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HandoverCause {
    /// An operator or an embedding program has asked.
    Requested,
    /// The roster bars the node from leading.
    Drained,
    Stopping,
    Diverged,
    HungDisk,
    FullDisk,
    WrongClock,
    NoQuorum,
    NoCommit,
    Unreached,
    Slow,
    /// The process keeps standing still briefly, as under a CPU quota.
    Throttled,
    Preferred,
}

impl HandoverCause {
    /// Returns whether buyers suffer for as long as this leader stays. Only that is worth a
    /// silence, which costs an election.
    pub(crate) fn hurts_sales(self) -> bool {
        match self {
            HandoverCause::HungDisk
            | HandoverCause::FullDisk
            | HandoverCause::NoQuorum
            | HandoverCause::NoCommit
            | HandoverCause::Unreached
            | HandoverCause::Slow => true,
            HandoverCause::Requested
            | HandoverCause::Drained
            | HandoverCause::Stopping
            | HandoverCause::Diverged
            | HandoverCause::WrongClock
            | HandoverCause::Throttled
            | HandoverCause::Preferred => false,
        }
    }

    /// Returns whether the cause is a fault of the node, which may come back.
    pub(crate) fn is_fault(self) -> bool {
        self.hurts_sales() || matches!(self, HandoverCause::WrongClock | HandoverCause::Throttled)
    }
}

impl fmt::Display for HandoverCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            HandoverCause::Requested => "an operator has asked for it",
            HandoverCause::Drained => "this node is drained, or is losing its vote",
            HandoverCause::Stopping => "this node is stopping",
            HandoverCause::Diverged => "this replica differs from the majority",
            HandoverCause::HungDisk => "this node's disk hangs",
            HandoverCause::FullDisk => "this node's disk is full",
            HandoverCause::WrongClock => "this node's clock is wrong",
            HandoverCause::NoQuorum => "no majority answers this node in time",
            HandoverCause::NoCommit => {
                "this node's entries do not commit, although heartbeats pass"
            }
            HandoverCause::Unreached => "a voter and this node cannot call each other",
            HandoverCause::Slow => "another voter reaches a majority much sooner",
            HandoverCause::Throttled => "this process keeps waiting for a processor",
            HandoverCause::Preferred => "the preferred leader is ready",
        })
    }
}
