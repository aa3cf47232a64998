//! Forwards statements to their shard's leader, in a single hop.
//!
//! Each attempt is sent once, and repeated elsewhere only after a definite rejection. If the
//! connection breaks after sending, the outcome is unknown.

use std::time::Duration;

use bytes::Bytes;
use holdfast_ledger::format::codec::{self, CodecError};
use holdfast_ledger::{PauseReason, ShardId};
use serde::{Deserialize, Serialize};

use super::compact::{CompactReply, CompactStatement};
use crate::peer::{Link, PeerError};
use crate::runtime::{self, Instant, time_between};
use crate::shard::{Consistency, Outcome, Reply, Statement, millis};
use crate::trace::{Recorder, SpanTimings};

/// The frame kind of forwarded statements.
pub const FORWARD_FRAME: u16 = 32;
/// As [`FORWARD_FRAME`], but the leader's timings follow its replies.
pub(crate) const TRACED_FORWARD_FRAME: u16 = 48;
/// As [`FORWARD_FRAME`], in the forms of `compact.rs`.
pub(crate) const COMPACT_FORWARD_FRAME: u16 = 49;
/// A request to the leader of a shard, as it travels between nodes.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ShardEnvelope<T> {
    /// The time left until the caller's deadline when the frame is sent.
    left_ms: u64,
    pub(crate) shard: ShardId,
    pub(crate) request: T,
}

impl<T: Serialize> ShardEnvelope<T> {
    pub(super) fn encode(shard: ShardId, request: T, deadline: Instant) -> Option<Bytes> {
        let left_ms = millis(time_between(runtime::now(), deadline));
        codec::encode_in_one_pass(&ShardEnvelope { left_ms, shard, request }).ok().map(Bytes::from)
    }

    pub(crate) fn map<U>(self, convert: impl FnOnce(T) -> U) -> ShardEnvelope<U> {
        ShardEnvelope { left_ms: self.left_ms, shard: self.shard, request: convert(self.request) }
    }

    /// Returns the deadline on the receiver's clock, at most one minute from now.
    pub(crate) fn deadline(&self) -> Instant {
        runtime::now() + Duration::from_millis(self.left_ms.min(60_000))
    }
}

/// Sends statements over a link and returns one reply for each, in order. Without the leader's
/// replies, returns the outcome of all.
pub(super) async fn forward(
    link: &Link,
    shard: ShardId,
    statements: &[(Statement, Consistency)],
    deadline: Instant,
) -> Result<Vec<Reply>, Outcome> {
    let may_be_cart = matches!(statements, [(Statement::Command(first), _), ..]
        if first.has_options() || !first.is_place());
    let trace = Recorder::current().map(|recorder| (recorder, runtime::now()));
    let (kind, body) = if trace.is_some() {
        (TRACED_FORWARD_FRAME, ShardEnvelope::encode(shard, statements, deadline))
    } else if may_be_cart {
        let compact =
            Vec::from_iter(statements.iter().map(|it| (CompactStatement::of(&it.0), it.1)));
        (COMPACT_FORWARD_FRAME, ShardEnvelope::encode(shard, compact, deadline))
    } else {
        (FORWARD_FRAME, ShardEnvelope::encode(shard, statements, deadline))
    };
    let response = link.send(kind, body.ok_or(Outcome::Overloaded)?, deadline).await;
    let response = response.map_err(|error| {
        crate::debug!(%error, "a forwarded question was not answered");
        failure_outcome(&error)
    });
    let mut decoded = response.and_then(|bytes| decode(kind, &bytes).or(Err(Outcome::Unknown)));
    if let Some((recorder, began)) = trace {
        let timings = decoded.as_mut().map(|(_, timings)| std::mem::take(timings));
        recorder.hop(link.to().node, shard, began, timings.unwrap_or_default());
    }
    let (mut replies, _) = decoded?;
    if replies.len() != statements.len() {
        return Err(Outcome::Unknown);
    }
    for ((statement, _), reply) in statements.iter().zip(&mut replies) {
        statement.reply_decoder()(reply);
    }
    Ok(replies)
}

/// Decodes the response to a frame of this kind. Only a traced one has timings.
fn decode(kind: u16, response: &[u8]) -> Result<(Vec<Reply>, SpanTimings), CodecError> {
    let replies = match kind {
        TRACED_FORWARD_FRAME => return codec::decode(response),
        COMPACT_FORWARD_FRAME => {
            let replies: Vec<CompactReply<'_>> = codec::decode(response)?;
            replies.into_iter().map(CompactReply::into_reply).collect()
        }
        _ => codec::decode(response)?,
    };
    Ok((replies, SpanTimings::default()))
}

/// Maps a failed forward to an outcome, which is definite only if the peer cannot have acted.
fn failure_outcome(error: &PeerError) -> Outcome {
    match error {
        PeerError::NotSent(_) | PeerError::Refused(_) => Outcome::Paused(PauseReason::QuorumLost),
        PeerError::Deadline { sent: false } => Outcome::Late,
        PeerError::TooLarge { .. } => Outcome::Overloaded,
        PeerError::Unknown(_) | PeerError::Deadline { sent: true } => Outcome::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A retry could be refused although the first attempt commits, so the forwarder must stop.
    #[test]
    fn attempt_that_may_have_arrived_is_unknown() {
        let lost = || "the connection broke".to_owned();
        for error in [PeerError::Unknown(lost()), PeerError::Deadline { sent: true }] {
            assert_eq!(failure_outcome(&error), Outcome::Unknown, "{error}");
            assert!(!error.is_definite(), "{error}");
        }
        let large = PeerError::TooLarge { bytes: 2, limit: 1 };
        let unsent = PeerError::Deadline { sent: false };
        for error in [PeerError::NotSent(lost()), PeerError::Refused(lost()), unsent, large] {
            assert_ne!(failure_outcome(&error), Outcome::Unknown, "{error}");
            assert!(error.is_definite(), "{error}");
        }
    }
}
