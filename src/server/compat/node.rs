//! Assembles, watches and stops one node.

use std::sync::Arc;

use super::config::Config;
use crate::peer::Spawner;

pub use crate::node::{
    NetworkOf, Node, NodeController, NodeError, NodeHandle, PagesOf, Parts, PlaceOf, Random,
    StopReason, sled_pages,
};

// Earlier names and paths.
pub use crate::node::{NodeController as Office, NodeHandle as Counter, StopReason as Ended};

impl Node {
    /// Starts a node on its own threads. Must be called on a tokio runtime, which then serves the
    /// peer port and runs phase changes.
    ///
    /// Raises the process's soft limit of open files. Returns once the data is loaded; `/livez`
    /// answers before that. `holdfast::embed::start` also takes the keys that [`Config`] lacks.
    ///
    /// # Errors
    ///
    /// [`NodeError`], whose message names the remedy.
    pub async fn start(config: Config) -> Result<Node, NodeError> {
        Node::start_with(config.into()).await
    }
}

impl NodeController {
    /// Opens a node and starts it if it belongs to a cluster. Forwarded requests run on
    /// `main_thread`.
    ///
    /// # Errors
    ///
    /// [`NodeError`], whose message names the remedy. No data is changed.
    pub async fn open(
        config: Config,
        parts: Parts,
        main_thread: Spawner,
    ) -> Result<Arc<NodeController>, NodeError> {
        NodeController::open_with(config.into(), parts, main_thread).await
    }
}

/// The earlier path of [`crate::compat::offline::doctor`].
pub mod inspection {
    pub use crate::offline::doctor::{
        DatabaseFacts, DatabaseState, DirectoryKind as Kind, DiskFacts, Finding, IdentityFacts,
        InspectOptions as Closeness, Inspection, LogFacts, LogVerdict, MemberFacts, Severity,
        ShardFacts, VoteFacts, inspect,
    };
}

/// The earlier path of [`crate::compat::offline::recover`].
pub mod salvage {
    pub use crate::offline::recover::{
        ClusterRecovery as Salvage, ItemWarning as Doubt, RecoverError as SalvageError,
        RecoverOverrides as Consent, RecoveredCluster as Made, RecoveredShard as ShardLeft,
        RecoveryPlan as Left, RetiredDirectory as GivenUp, Voters,
    };
}
