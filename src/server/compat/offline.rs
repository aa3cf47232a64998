//! Inspects and recovers the data directories of stopped nodes.

/// Inspects a data directory without changing it.
pub mod doctor {
    pub use crate::offline::doctor::{
        DatabaseFacts, DatabaseState, DirectoryKind, DiskFacts, Finding, IdentityFacts,
        InspectOptions, Inspection, LogFacts, LogVerdict, MemberFacts, Severity, ShardFacts,
        VoteFacts, inspect,
    };
}

/// Founds a new cluster from the directories that remain.
pub mod recover {
    pub use crate::offline::recover::{
        ClusterRecovery, ItemWarning, RecoverError, RecoverOverrides, RecoveredCluster,
        RecoveredShard, RecoveryPlan, RetiredDirectory, Voters,
    };
}
