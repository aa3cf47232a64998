//! Proposes log entries.

use std::pin::Pin;
use std::task::{Context, Poll};

use holdfast_ledger::format::frozen::Freeze;
use serde::{Deserialize, Serialize};

use super::{Group, Payload, ProposeError};
use crate::compat::ledger::{Answer, LeaderId, UnixMs};
use crate::compat::storage::LogPosition;
use crate::raft as engine;

impl Group {
    /// Proposes an entry, but only under the leadership `leader`: a change of leader would
    /// invalidate the caller's view of the entries in flight. After this call a failure means an
    /// unknown outcome, unless it is [`ProposeError::NotAppended`].
    ///
    /// # Errors
    ///
    /// [`ProposeError::Unknown`] if the Raft core has stopped.
    pub async fn propose(
        &self,
        payload: Payload,
        leader: LeaderId,
    ) -> Result<Proposal, ProposeError> {
        self.submit(payload, leader).await.map(Proposal)
    }
}

/// A pending proposal. Resolves when its entry is applied locally or openraft gives up on it.
/// Without a quorum it may never resolve.
pub struct Proposal(engine::Proposal);

impl Future for Proposal {
    type Output = Result<Applied, ProposeError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(cx).map_ok(|applied| Applied {
            position: applied.position,
            now: applied.now,
            answers: applied.answers.roughly(),
        })
    }
}

/// The result of applying an entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Applied {
    /// The entry's position.
    pub position: LogPosition,
    /// Ledger time after the entry.
    pub now: UnixMs,
    /// One answer per command.
    pub answers: Vec<Answer>,
}
