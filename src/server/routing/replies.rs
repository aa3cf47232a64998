//! Collects replies and identifies the statements that need a second attempt.
//!
//! A statement is retried only if it certainly had no effect.

use std::collections::BTreeMap;

use holdfast_ledger::{Answer, Found, PauseReason, Refusal, ShardId};

use crate::shard::{Addressed, Outcome, Reply};

/// Returns whether a reply may come from the wrong shard. Such a shard reports a receipt as not
/// found, as it does for an unknown item.
pub(crate) fn is_misrouted(reply: &Reply) -> bool {
    matches!(
        &reply.outcome,
        Outcome::Answered(Answer::Refused(Refusal::NotOwner)) | Outcome::Found(Found::NotFound)
    ) || is_referred(reply)
}

/// Returns whether a statement needs the facts of a dormant bucket on its item's home shard.
pub(crate) fn is_referred(reply: &Reply) -> bool {
    use Refusal::{Referred, ShipmentsUnread, Unreferred};
    matches!(
        &reply.outcome,
        Outcome::Answered(Answer::Refused(
            Referred(_) | Unreferred { .. } | ShipmentsUnread { .. }
        )) | Outcome::Found(Found::Referred(_))
    )
}

/// The replies to a list of statements, filled in as they arrive.
#[derive(Debug)]
pub(crate) struct PartialReplies(Vec<Option<Reply>>);

impl PartialReplies {
    pub(crate) fn new(count: usize) -> PartialReplies {
        PartialReplies(std::iter::repeat_with(|| None).take(count).collect())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.iter().all(Option::is_none)
    }

    pub(crate) fn put(&mut self, at: usize, reply: Reply) {
        self.0[at] = Some(reply);
    }

    pub(crate) fn put_all(&mut self, order: Vec<usize>, replies: Vec<Reply>) {
        for (at, reply) in order.into_iter().zip(replies) {
            self.put(at, reply);
        }
    }

    /// Returns all replies. A missing reply becomes [`Outcome::Unknown`].
    pub(crate) fn finish(self) -> Vec<Reply> {
        self.0.into_iter().map(|one| one.unwrap_or_else(Reply::unknown)).collect()
    }
}

pub(crate) fn is_moving(reply: &Reply) -> bool {
    matches!(reply.outcome, Outcome::Paused(PauseReason::Moving))
}

/// Returns whether a placement or one of its lines found too little stock in its bucket.
pub(crate) fn is_dry(reply: &Reply) -> bool {
    matches!(cause_of(reply), Some((Refusal::InsufficientStock { .. }, _)))
}

/// Returns the [`Refusal::cause`] of a reply.
pub(crate) fn cause_of(reply: &Reply) -> Option<(&Refusal, Option<&str>)> {
    let Outcome::Answered(Answer::Refused(why)) = &reply.outcome else { return None };
    Some(why.cause())
}

/// Returns the reply for a hold or bucket that does not exist.
pub(crate) fn no_such_shard() -> Reply {
    Reply::bare(Outcome::Answered(Answer::Refused(Refusal::HoldNotFound)))
}

/// Statements, each with the position of its reply.
pub(crate) type Positioned = Vec<(usize, Addressed)>;

/// The replies of one shard, and the statements that may succeed on a second attempt.
#[derive(Debug, Default)]
pub(crate) struct Routed {
    pub(crate) replies: Vec<Reply>,
    /// Placements that found too little stock in a bucket that this node leads.
    pub(crate) dry: Positioned,
    /// Statements that this node rejected because its leadership is moving.
    pub(super) moved: Positioned,
    /// Statements that may belong to another shard.
    pub(crate) misrouted: Positioned,
}

impl Routed {
    /// Gives all `count` statements the same final outcome.
    pub(super) fn all(outcome: Outcome, count: usize) -> Routed {
        Routed { replies: vec![Reply::bare(outcome); count], ..Routed::default() }
    }
}

/// Returns the statements whose replies match.
pub(super) fn select(
    replies: &[Reply],
    matches: fn(&Reply) -> bool,
    statement_at: impl Fn(usize) -> Addressed,
) -> Positioned {
    (0..replies.len())
        .filter(|at| matches(&replies[*at]))
        .map(|at| (at, statement_at(at)))
        .collect()
}

/// Statements grouped by shard, with the positions of their replies.
#[derive(Debug, Default)]
pub(crate) struct ShardGroups(pub(crate) BTreeMap<ShardId, (Vec<usize>, Vec<Addressed>)>);

impl ShardGroups {
    #[inline]
    pub(crate) fn push(&mut self, at: usize, addressed: Addressed) {
        let (positions, statements) = self.0.entry(addressed.shard).or_default();
        positions.push(at);
        statements.push(addressed);
    }
}
