//! Deprecated paths of moved and renamed items.

#[deprecated(note = "renamed to `NodeController`")]
pub use super::NodeController as Office;
#[deprecated(note = "renamed to `NodeHandle`")]
pub use super::NodeHandle as Counter;
#[deprecated(note = "renamed to `StopReason`")]
pub use super::StopReason as Ended;

/// The former path of [`crate::offline::doctor`].
pub mod inspection {
    #[deprecated(note = "moved to `offline::doctor`")]
    pub use crate::offline::doctor::{
        DatabaseFacts, DatabaseState, DirectoryKind as Kind, DiskFacts, Finding, IdentityFacts,
        InspectOptions as Closeness, Inspection, LogFacts, LogVerdict, MemberFacts, Severity,
        ShardFacts, VoteFacts, inspect,
    };
}

/// The former path of [`crate::offline::recover`].
pub mod salvage {
    #[deprecated(note = "moved to `offline::recover`")]
    pub use crate::offline::recover::{
        ClusterRecovery as Salvage, ItemWarning as Doubt, RecoverError as SalvageError,
        RecoverOverrides as Consent, RecoveredCluster as Made, RecoveredShard as ShardLeft,
        RecoveryPlan as Left, RetiredDirectory as GivenUp, Voters,
    };
}
