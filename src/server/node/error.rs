//! The errors that keep a node from starting, with their remedies.

use crate::storage::is_full;

/// Advice appended to an error caused by a full disk.
const FULL_DISK_ADVICE: &str = ". The disk is full: free space and start again; nothing is lost";

/// The reason a node failed to start.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// The data directory cannot be used.
    #[error(transparent)]
    DataDir(#[from] crate::storage::DataDirError),
    /// The identity cannot be used.
    #[error(transparent)]
    Identity(#[from] crate::storage::IdentityError),
    /// The log cannot be used: this node does not vote.
    #[error("{error}{}", log_advice(.error))]
    Log {
        /// The underlying error.
        #[from]
        error: crate::storage::LogError,
    },
    /// The page databases cannot be used.
    #[error("{error}{}", pages_advice(.error))]
    Pages {
        /// The underlying error.
        #[from]
        error: crate::storage::CheckpointError,
    },
    /// The node has taken part in a cluster, but its `members` file is missing.
    #[error(
        "the file `members` is missing, but this node has taken part in its cluster: copy \
         `members` from the data directory of any other node of the cluster (it is the same on \
         every node) \
         into {} and start again",
        dir.display()
    )]
    MembersLost {
        /// The data directory.
        dir: std::path::PathBuf,
    },
    /// `holdfast recover` or `regroup` gave this directory's state to a new cluster.
    #[error(
        "{} is given up: its state has moved to the new cluster named in the file `{}`. Starting \
         it again would sell the same stock twice. To join that cluster, start this node on an \
         empty directory",
        dir.display(),
        crate::storage::read_only::RETIRED_FILE
    )]
    Retired {
        /// The data directory.
        dir: std::path::PathBuf,
    },
    /// Another process runs with a copy of this node's data.
    #[error(
        "node {node} runs already, at {addr}: one of the two data directories is a copy. Two \
         processes that vote as one node could sell the same stock twice. Stop the unwanted \
         process and remove its directory. To add a machine, run `holdfast node add` and start in \
         an empty directory"
    )]
    Twin {
        /// The id that both processes use.
        node: holdfast_ledger::NodeId,
        /// The peer address of the other process.
        addr: String,
    },
    /// A shard failed to start.
    #[error(transparent)]
    Shard(#[from] crate::raft::StartError),
    /// A listener, a thread or a file failed.
    #[error("{what}: {error}")]
    Io {
        /// The operation that failed.
        what: String,
        /// The underlying error.
        error: std::io::Error,
    },
    /// This node does not support the cluster's schema version.
    #[error("{}", reads.beyond(*active))]
    Schema {
        /// The cluster's schema version.
        active: holdfast_ledger::SchemaVersion,
        /// The versions that this node supports.
        reads: holdfast_ledger::SchemaRange,
    },
    /// The directory has data that this build serves only after an upgrade.
    #[error(
        "this node's data has schema version {active}, and this build sells from version {oldest} \
         on. Nothing was changed. To upgrade without a stop, run Holdfast 0.1.1 on every node, and \
         repeat `holdfast cluster upgrade` until the version is {oldest}. Otherwise start every \
         node with `holdfast serve --migrate`, and run `holdfast cluster upgrade` once: nothing is \
         sold until then. If the cluster has version {oldest} already, start this node once with \
         --migrate (docs/operating/upgrade.md)",
        oldest = holdfast_ledger::SchemaVersion::OLDEST_SERVED
    )]
    Outdated {
        /// The version that the directory has recorded.
        active: holdfast_ledger::SchemaVersion,
    },
    /// A port beyond the loopback lacks TLS or tokens.
    #[error(
        "this node would listen beyond the loopback unprotected, so others could read its buyers \
         or change its stock. Nothing was changed. To protect it:\n  - {}\n`holdfast tls --help` \
         makes certificates, and docs/operating/security.md secures a cluster while it sells. For \
         a test container or behind a service mesh, pass `serve --insecure`, or set \
         access.insecure = \"on\"",
        steps.join("\n  - ")
    )]
    Exposed {
        /// The steps that protect the node.
        steps: Vec<&'static str>,
    },
    /// The configuration or the build does not match the node's state.
    #[error("{0}")]
    Mismatch(String),
}

/// Returns the operator's remedy for a log error, if any.
fn log_advice(error: &crate::storage::LogError) -> &'static str {
    use crate::storage::LogError;
    match error {
        LogError::Lost { .. } | LogError::Foreign { .. } | LogError::Damaged { .. } => {
            ". This node has lost votes or entries that it acknowledged, so it must not vote \
             under this id again. The other nodes keep the cluster running. Bring this machine \
             back under a new id: run `holdfast node replace ID` on another node, move this \
             directory away, and start with the token; see docs/operating/nodes.md"
        }
        LogError::Io { source, .. } if is_full(source) => FULL_DISK_ADVICE,
        LogError::Exists { .. } | LogError::Options(_) | LogError::Io { .. } => "",
    }
}

/// Returns the operator's remedy for a page database error, if any.
fn pages_advice(error: &crate::storage::CheckpointError) -> &'static str {
    use crate::storage::CheckpointError;
    match error {
        CheckpointError::Foreign { .. } => {
            ". Somebody mixed up data directories: give this node its own again"
        }
        CheckpointError::Io(error) if is_full(error) => FULL_DISK_ADVICE,
        CheckpointError::Io(_)
        | CheckpointError::Busy(_)
        | CheckpointError::NeedsWhole(_)
        | CheckpointError::IsCurrent(_)
        | CheckpointError::Damaged { .. }
        | CheckpointError::Refused(_) => "",
    }
}

impl NodeError {
    pub(crate) fn io(what: impl Into<String>, error: std::io::Error) -> NodeError {
        NodeError::Io { what: what.into(), error }
    }
}
