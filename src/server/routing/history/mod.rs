//! Completes the statements that name a record which may be filed (`shard/history.rs`).
//!
//! | the lookup finds | a read | a change |
//! |---|---|---|
//! | the record | is answered from its row | follows a `Recall`, unless it repeats an adjustment |
//! | nothing | is repeated, and passes now | the same |
//! | no complete answer | is not served | the same |
//!
//! Each door leads through here on the node that answers, so none needs to know about history.

mod copies;
mod lookup;
mod peers;

use futures_util::future::join_all;
use holdfast_ledger::Answer;

pub(crate) use self::copies::{LocalHistory, PossibleCopy};
pub use self::lookup::HistoryReader;
pub(crate) use self::peers::{HistoryConversation, VolumeHoldings};
use super::router::Router;
use crate::runtime::Instant;
use crate::shard::{Addressed, Outcome, Reply};

/// The most attempts of one statement. A recalled row may name another, and rows may move.
const ATTEMPTS_MAX: usize = 8;
/// The statements of one call whose lookups and recalls run together.
const CONCURRENT_MAX: usize = 64;

impl Router {
    /// Replaces the gate's replies that ask for a lookup. The statements are repeated in order.
    pub(super) async fn complete_from_history(
        &self,
        statements: &[Addressed],
        replies: &mut [Reply],
        deadline: Instant,
    ) {
        let open = |replies: &[Reply]| {
            Vec::from_iter((0..replies.len()).filter(|at| replies[*at].may_be_filed()))
        };
        for _ in 0..ATTEMPTS_MAX {
            for some in open(replies).chunks(CONCURRENT_MAX) {
                let lookups =
                    some.iter().copied().map(|at| self.consult(&statements[at], deadline));
                for (at, result) in some.iter().zip(join_all(lookups).await) {
                    result.unwrap_or_else(|outcome| replies[*at].outcome = *outcome);
                }
            }
            let positions = open(replies);
            if positions.is_empty() {
                return;
            }
            let again = positions.iter().map(|at| statements[*at].clone()).collect();
            let Some(sent) = self.pending_calls().send(again, deadline) else { break };
            let mut answers = sent.answers.await.unwrap_or_default().into_iter();
            for at in positions {
                replies[at] = answers.next().unwrap_or_else(Reply::unknown);
            }
        }
        open(replies).into_iter().for_each(|at| replies[at] = Reply::bare(Outcome::Overloaded));
    }

    /// As [`Router::complete_from_history`], for one reply.
    pub(crate) async fn with_history(
        &self,
        addressed: &Addressed,
        mut reply: Reply,
        deadline: Instant,
    ) -> Reply {
        if reply.may_be_filed() {
            let statement = std::slice::from_ref(addressed);
            let reply = std::slice::from_mut(&mut reply);
            Box::pin(self.complete_from_history(statement, reply, deadline)).await;
        }
        reply
    }

    /// Looks up a statement's records. An error is its final outcome; else it is repeated.
    async fn consult(&self, addressed: &Addressed, deadline: Instant) -> Result<(), Box<Outcome>> {
        let Addressed { shard, statement, .. } = addressed;
        let replica = &self.shards()[usize::from(shard.0)].replica;
        let (point, absent) = {
            let ledger = &replica.read().ledger;
            let absent = Vec::from_iter(replica.to_look_up(&statement.history_use(ledger), ledger));
            (ledger.history().point(), absent)
        };
        for sought in absent {
            let Some(found) = self.filed_record(point, sought, deadline).await? else { continue };
            let Some(hit) = found else {
                replica.history().inspect(|it| it.note_absent(sought, point.now));
                continue;
            };
            if let Some(outcome) = statement.read_from(&hit, &replica.read().ledger) {
                return Err(outcome.into());
            }
            // The caller's own command was not proposed, whatever becomes of the recall.
            let reply = self.command_on(*shard, hit.recall(*shard), deadline).await;
            if let Outcome::Answered(Answer::Refused(why)) = &reply.outcome {
                crate::error!(%shard, ?why, "the ledger refuses a row of its history");
                let why =
                    "A filed sale contradicts the ledger. Nothing was done; report this error.";
                return Err(Outcome::NotServing(why.to_owned()).into());
            } else if !matches!(reply.outcome, Outcome::Answered(_)) {
                return Err(reply.unknown_as_late().outcome.into());
            }
        }
        Ok(())
    }
}
