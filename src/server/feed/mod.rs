//! The event feed: pages of events over all shards, from this node's record or a peer's.
//!
//! `ledger/events/` defines the events and `storage/events/` keeps them. Reading never takes a
//! ledger's lock, and one thread of low priority does all decoding and encoding.

mod freshness;
mod movements;
mod page;
mod peers;
mod reader;
mod readers;
mod removal;
mod retention;
mod scan;

pub(crate) use movements::{MovementQuery, MovementsEnd};
#[cfg(all(test, not(feature = "sim")))]
pub(crate) use page::FeedEvent;
pub(crate) use page::{EventPage, FeedError, FeedQuery, FeedStart, PAGE_BYTES_MAX};
pub(crate) use peers::EVENTS_FRAME;
pub use reader::EventFeed;
pub(crate) use readers::ReaderPermit;
pub(crate) use scan::EventSource;
