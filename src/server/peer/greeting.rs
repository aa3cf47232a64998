//! A call with which every connection of a link begins.
//!
//! A link outlives its connections, and the peer's process may change between two of them. The
//! answer to a greeting describes exactly the process that answers the later calls.

use std::sync::Weak;

use bytes::Bytes;
use holdfast_ledger::NodeId;

/// The correlation of a greeting. A link numbers its own calls from 1.
pub(super) const GREETING_CORRELATION: u64 = 0;

/// Asks each new connection one question, with an empty body.
///
/// The peer must answer within [`Conversation::frame`](super::Conversation::frame). Its answer then
/// arrives before all others, and no call has to wait for it.
pub(crate) trait Greeting: Send + Sync {
    /// Returns the frame kind of the question.
    fn kind(&self) -> u16;

    /// Takes the answer, or `None` if the peer has refused. `alive` ends with the connection.
    fn note_answer(&self, peer: NodeId, answer: Option<Bytes>, alive: Weak<()>);
}
