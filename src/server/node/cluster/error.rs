//! The reasons why a node cannot enter a cluster, by `cluster init`, `--join` or an invitation.

use std::{fmt, io};

use holdfast_client::CallError;
use holdfast_ledger::NodeId;

use crate::node::NodeError;
use crate::routing::uuid_hex;
use crate::storage::{IdentityError, LogError};

/// A node has not entered a cluster. Operators read the message.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BootstrapError {
    // The offer and the member list of `cluster init`.
    #[error("cluster_id must be 32 lower-case hexadecimal digits")]
    InvalidClusterId,
    #[error("node ids begin at 1")]
    NodeIdZero,
    #[error("this node is {own} already")]
    AlreadyAdopted { own: NodeOfCluster },
    #[error(
        "this machine was started with --join: the cluster that it joins assigns its identity. To \
         make it a node of a new cluster, stop it, empty its data directory, and start it without \
         --join"
    )]
    JoinInProgress,
    #[error("this node was not adopted: ask /admin/v1/adopt")]
    NotAdopted,
    #[error("node {node} with log {log_uuid} is not among the members")]
    NotAmongMembers { node: NodeId, log_uuid: String },
    #[error("node {node}: log_uuid must be 32 hexadecimal digits")]
    InvalidLogUuid { node: NodeId },
    #[error("this node runs with other members")]
    OtherMembers,
    /// Carries the message of [`Group::found`](crate::raft::Group::found), or of its thread's end.
    #[error("{message}")]
    ShardNotFounded { message: String },

    // The request to join, and its response.
    #[error(transparent)]
    ClientNotCreated(CallError),
    #[error("the cluster did not let this node in: {detail}")]
    JoinRefused { detail: String },
    #[error(
        "the cluster requires no token, and this node listens beyond the loopback. Run `holdfast \
         access require` first, or start this node with --insecure, and repeat the join"
    )]
    ClusterIsOpen,
    #[error("invalid join response: {0}")]
    InvalidJoinResponse(serde_json::Error),
    #[error("the join response has no tag key")]
    NoTagKey,
    #[error("the join response has no cluster id")]
    NoClusterId,
    #[error(
        "this machine has the identity of {own} but was admitted as {admitted}: empty its data \
         directory, and start it again with a new token"
    )]
    AdmittedAsAnother { own: NodeOfCluster, admitted: NodeOfCluster },

    // A join whose messages the operator carries.
    #[error("this node is not empty: it already belongs to a cluster")]
    NotEmpty,
    #[error("this node has accepted no invitation")]
    NotInvited,
    #[error("the admission is for another machine")]
    AdmissionOfAnother,
    #[error(transparent)]
    InvalidMessage(serde_json::Error),

    // The node itself, on every way in.
    #[error("this node takes no part: {why}")]
    Stopped { why: String },
    #[error("cannot record the join: {0}")]
    JoinNotRecorded(io::Error),
    #[error("the identity cannot be stored: {0}")]
    AdoptionNotRecorded(io::Error),
    #[error(transparent)]
    LogNotCreated(LogError),
    #[error(transparent)]
    IdentityNotCreated(IdentityError),
    #[error("the access mode cannot be stored: {0}")]
    AccessNotStored(io::Error),
    #[error("the members cannot be stored: {0}")]
    MembersNotStored(io::Error),
    #[error(transparent)]
    NotStarted(NodeError),
    #[error(transparent)]
    MainThreadStopped(io::Error),
}

/// A node's id, with the cluster in which it has that id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct NodeOfCluster {
    pub(super) node: NodeId,
    pub(super) cluster_id: [u8; 16],
}

impl fmt::Display for NodeOfCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {} of cluster {}", self.node, uuid_hex(&self.cluster_id))
    }
}
