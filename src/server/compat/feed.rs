//! A node's feed of events.

pub use crate::feed::EventFeed;
