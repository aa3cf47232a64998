//! Assembles, watches and stops one node.

pub use crate::server::node::{
    NetworkOf, Node, NodeController, NodeError, NodeHandle, PagesOf, Parts, PlaceOf, Random,
    StopReason, sled_pages,
};

// Earlier names and paths.
pub use crate::server::node::{
    NodeController as Office, NodeHandle as Counter, StopReason as Ended,
};

/// The earlier path of [`crate::offline::doctor`].
pub mod inspection {
    pub use crate::server::offline::doctor::{
        DatabaseFacts, DatabaseState, DirectoryKind as Kind, DiskFacts, Finding, IdentityFacts,
        InspectOptions as Closeness, Inspection, LogFacts, LogVerdict, MemberFacts, Severity,
        ShardFacts, VoteFacts, inspect,
    };
}

/// The earlier path of [`crate::offline::recover`].
pub mod salvage {
    pub use crate::server::offline::recover::{
        ClusterRecovery as Salvage, ItemWarning as Doubt, RecoverError as SalvageError,
        RecoverOverrides as Consent, RecoveredCluster as Made, RecoveredShard as ShardLeft,
        RecoveryPlan as Left, RetiredDirectory as GivenUp, Voters,
    };
}
