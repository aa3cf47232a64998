//! The bytes of entries and pages. Every later release must read them.
//!
//! | module | content |
//! |---|---|
//! | `page/` | checkpoints, loading, the digest |
//! | `payload/` | the commands of an entry |
//! | `positional/` | the formats of schema versions 1 to 5, and their conversions |
//! | `codec.rs` | the envelope of all records on disk and on the wire |

pub mod codec;
pub(crate) mod page;
pub mod payload;
pub mod positional;
