//! A node's feed of events.

pub use crate::server::feed::EventFeed;
