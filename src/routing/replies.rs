//! Replies to many questions, and which of them have to be asked again elsewhere.
//!
//! Only those of which nothing was taken are: leadership was on its way to another node, or the
//! shard does not own what the question names.

use crate::ledger::{Answer, Found, PauseReason, Refusal};
use crate::shard::{Addressed, Outcome, Reply, reply};

/// Tells whether a shard may have been asked that does not own what the question names. Of a key's
/// receipt it says that there is nothing, as of an item that nobody knows.
pub(crate) fn is_misrouted(reply: &Reply) -> bool {
    matches!(
        &reply.outcome,
        Outcome::Answered(Answer::Refused(Refusal::NotOwner)) | Outcome::Found(Found::NotFound)
    )
}

/// Replies to many questions, put in their places as they come.
#[derive(Debug)]
pub(crate) struct PartialReplies(Vec<Option<Reply>>);

impl PartialReplies {
    pub(crate) fn new(count: usize) -> PartialReplies {
        PartialReplies(std::iter::repeat_with(|| None).take(count).collect())
    }

    /// Tells whether there is none yet.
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

    /// What has no reply by now is unknown.
    pub(crate) fn finish(self) -> Vec<Reply> {
        let lost = || reply(Outcome::Unknown);
        self.0.into_iter().map(|one| one.unwrap_or_else(lost)).collect()
    }
}

/// Replies to questions that were put to one shard.
#[derive(Debug)]
pub(crate) struct Answered {
    pub(crate) replies: Vec<Reply>,
    /// Those that the shard does not own, with their places.
    pub(crate) misrouted: Vec<(usize, Addressed)>,
}

impl Answered {
    /// Replies of which none says that the question went astray.
    pub(crate) fn all(replies: Vec<Reply>) -> Answered {
        Answered { replies, misrouted: Vec::new() }
    }
}

/// What this node made of the questions that it was asked.
#[derive(Debug)]
pub(crate) struct Here {
    pub(crate) answered: Answered,
    /// Those of which nothing was taken because leadership moves, with their places.
    pub(crate) moved: Vec<(usize, Addressed)>,
}

impl Here {
    pub(crate) fn all(replies: Vec<Reply>) -> Here {
        Here { answered: Answered::all(replies), moved: Vec::new() }
    }
}

/// The questions whose replies are of a kind, with their places.
pub(crate) fn those<Q>(
    replies: &[Reply],
    questions: &[Q],
    is_one: fn(&Reply) -> bool,
    addressed: impl Fn(&Q) -> Addressed,
) -> Vec<(usize, Addressed)> {
    let pairs = replies.iter().zip(questions).enumerate();
    pairs.filter(|(_, (reply, _))| is_one(reply)).map(|(at, (_, q))| (at, addressed(q))).collect()
}

pub(crate) fn is_moving(reply: &Reply) -> bool {
    matches!(reply.outcome, Outcome::Paused(PauseReason::Moving))
}
