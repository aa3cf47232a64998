//! Finds the shard and the node that a question belongs to, and sends it there.

pub(crate) mod bucket_rpc;
pub(crate) mod directory;
pub(crate) mod forward;
pub(crate) mod leader_preference;
pub(crate) mod lookup;
pub(crate) mod replies;
pub(crate) mod router;
pub(crate) mod target;
