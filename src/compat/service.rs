//! The entrance for requests to a node.

pub use crate::server::service::{
    Adopt, Adopted, ClockStatus, ForwardConversation, JoinGrant, Lobby, LogStatus, NodeApi,
    NodeStatus, SchemaStatus, Service, Timers,
};
