//! The entrance of a node, for HTTP requests and for requests from other nodes.

mod access;
mod entrance;
mod lobby;
mod node_api;
mod peers;
mod status;
#[cfg(all(test, not(feature = "sim")))]
mod tests;

pub(crate) use access::SURVEY_TIMEOUT;
pub use entrance::Service;
pub use lobby::Lobby;
pub use node_api::{Adopt, Adopted, JoinGrant, NodeApi};
pub(crate) use node_api::{CANNOT_JOIN, NO_NODES};
pub use peers::ForwardConversation;
pub use status::{Abstention, ClockStatus, LogStatus, NodeStatus, SchemaStatus, Timers};
