//! Reads of this node's replicas, by their subject.
//!
//! A read may be stale, and returns `None` or a default if the node lacks the replica. A caller
//! that needs a fresh result calls `Gateway::catch_up` first. Local reads send nothing to peers, so
//! they also work without a quorum, and in a cluster of mixed builds. Only a search of history asks
//! a member, for a file or an index that this node lacks.

pub(super) mod cluster;
pub(super) mod draws;
pub(super) mod estimate;
mod history;
mod holds;
pub(super) mod items;
mod limits;
pub(super) mod pace;
pub(super) mod paid;
mod predecessor;
pub(super) mod sales;
pub(super) mod sales_by_time;
mod search;
mod seats;
mod tenants;
