//! Forwards statements to their shard's leader, in a single hop.
//!
//! Each attempt is sent once, and repeated elsewhere only after a definite rejection. If the
//! connection breaks after sending, the outcome is unknown.

use std::time::Duration;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::server::codec;
use crate::server::ledger::{PauseReason, SchemaVersion, ShardId};
use crate::server::peer::{Link, PeerError};
use crate::server::runtime::{self, Instant};
use crate::server::shard::{Consistency, Outcome, Reply, Statement, millis, time_between};
use crate::server::trace::SpanTimings;

/// The frame kind of forwarded statements.
pub const FORWARD_FRAME: u16 = 32;
/// As [`FORWARD_FRAME`], but the leader's timings follow its replies.
pub(crate) const TRACED_FORWARD_FRAME: u16 = 48;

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

    /// Returns the deadline on the receiver's clock, at most one minute from now.
    pub(crate) fn deadline(&self) -> Instant {
        runtime::now() + Duration::from_millis(self.left_ms.min(60_000))
    }
}

/// Sends statements over a link and returns one reply for each, in order.
pub(crate) async fn forward(
    link: &Link,
    shard: ShardId,
    statements: &[(Statement, Consistency)],
    deadline: Instant,
) -> Vec<Reply> {
    one_for_each(exchange(link, FORWARD_FRAME, shard, statements, deadline).await, statements)
}

/// As [`forward`], with the leader's timings if every member can return them. An older build would
/// refuse the frame, which the caller would see as a lost quorum.
pub(super) async fn forward_traced(
    link: &Link,
    shard: ShardId,
    statements: &[(Statement, Consistency)],
    deadline: Instant,
    schema: SchemaVersion,
) -> (Vec<Reply>, SpanTimings) {
    if schema < SchemaVersion::TRACED_FORWARD {
        return (forward(link, shard, statements, deadline).await, SpanTimings::default());
    }
    let (result, timings) =
        match exchange(link, TRACED_FORWARD_FRAME, shard, statements, deadline).await {
            Ok((replies, timings)) => (Ok(replies), timings),
            Err(outcome) => (Err(outcome), SpanTimings::default()),
        };
    (one_for_each(result, statements), timings)
}

/// Sends one frame and decodes its response. A failure is the outcome of every statement.
async fn exchange<T: DeserializeOwned>(
    link: &Link,
    kind: u16,
    shard: ShardId,
    statements: &[(Statement, Consistency)],
    deadline: Instant,
) -> Result<T, Outcome> {
    let body = ShardEnvelope::encode(shard, statements, deadline).ok_or(Outcome::Overloaded)?;
    match link.send(kind, body, deadline).await {
        Ok(bytes) => codec::decode(&bytes).or(Err(Outcome::Unknown)),
        Err(error) => {
            tracing::debug!(%error, "a forwarded question was not answered");
            Err(failure_outcome(&error))
        }
    }
}

fn one_for_each(
    result: Result<Vec<Reply>, Outcome>,
    statements: &[(Statement, Consistency)],
) -> Vec<Reply> {
    let count = statements.len();
    match result {
        Ok(mut replies) if replies.len() == count => {
            for ((statement, _), reply) in statements.iter().zip(&mut replies) {
                statement.reply_decoder()(reply);
            }
            replies
        }
        Ok(_) => vec![Reply::unknown(); count],
        Err(outcome) => vec![Reply::bare(outcome); count],
    }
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
