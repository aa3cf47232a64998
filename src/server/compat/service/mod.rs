//! The entrance for requests to a node.

mod node_api;
mod router;

pub use self::node_api::NodeApi;
pub use crate::service::{
    Adopt, Adopted, ClockStatus, ForwardConversation, JoinGrant, Lobby, LogStatus, NodeStatus,
    SchemaStatus, Service, Timers,
};
