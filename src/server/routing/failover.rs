//! Ends a forwarded call when its shard gets another leader, instead of at its deadline.
//!
//! A machine that vanishes resets no connection, so the call would otherwise outlast the failover
//! by seconds. Its outcome is unknown then, unless a repeat at the new leader finds or makes the
//! key's receipt. A refusal there proves nothing: the first copy may still reach its node, and that
//! node may lead again.

use std::time::Duration;

use futures_util::future::BoxFuture;
use holdfast_ledger::{Answer, NodeId, ShardId};

use super::router::Router;
use crate::runtime::{self, Instant};
use crate::shard::{Addressed, Consistency, Hop, Outcome, Reply, Statement};

/// How long the former leader may still answer. After a handover it does, and knows the outcome.
const ANSWER_GRACE: Duration = Duration::from_millis(200);

impl Router {
    /// Waits until another node than `asked` has led a shard for [`ANSWER_GRACE`].
    pub(super) async fn leader_replaced(&self, shard: ShardId, asked: NodeId) {
        self.shards()[usize::from(shard.0)].group.wait_for_other_leader(asked).await;
        runtime::sleep(ANSWER_GRACE).await;
    }

    /// Repeats statements that a former leader has left unanswered. Returns their replies.
    pub(super) fn repeat_at_new_leader<'a>(
        &'a self,
        shard: ShardId,
        statements: &'a [(Statement, Consistency)],
        deadline: Instant,
    ) -> BoxFuture<'a, Vec<Reply>> {
        Box::pin(async move {
            if !statements.iter().all(|(statement, _)| is_repeatable(statement)) {
                return self.fail_all(shard, Outcome::Unknown, statements.len()).replies;
            }
            let address = |(statement, consistency)| Addressed { shard, statement, consistency };
            let repeats = statements.iter().cloned().map(address).collect();
            let routed = self.route(shard, repeats, deadline, Hop::Forward).await;
            let replies = statements.iter().zip(routed.replies);
            replies.map(|((statement, _), reply)| after_repeat(statement, reply)).collect()
        })
    }
}

/// Returns whether a statement has at most one effect, however often it arrives.
fn is_repeatable(statement: &Statement) -> bool {
    match statement {
        Statement::Command(command) => command.is_keyed(),
        Statement::Query { .. } => true,
    }
}

/// Returns the reply to a statement, given the reply to its repeat.
fn after_repeat(statement: &Statement, reply: Reply) -> Reply {
    let is_query = matches!(statement, Statement::Query { .. });
    let is_refusal = matches!(reply.outcome, Outcome::Answered(Answer::Refused(_)));
    let has_receipt = matches!(reply.outcome, Outcome::Answered(_)) && !is_refusal;
    if is_query || has_receipt { reply } else { Reply::unknown() }
}

#[cfg(test)]
mod tests {
    use holdfast_ledger::{Command, PauseReason, Query, Refusal};

    use super::*;

    #[test]
    fn only_a_success_of_the_repeat_settles_a_command() {
        let command = Statement::from(Command::Advance);
        let sold_out = Answer::Refused(Refusal::SoldOut { may_return: false });
        let paused = Outcome::Paused(PauseReason::Moving);
        for outcome in [Outcome::Answered(sold_out), paused, Outcome::Overloaded, Outcome::Late] {
            let reply = Reply::bare(outcome);
            assert_eq!(after_repeat(&command, reply.clone()), Reply::unknown());
            let query = Statement::query(Query::Roster, None);
            assert_eq!(after_repeat(&query, reply.clone()), reply);
        }
        let found = Reply::bare(Outcome::Answered(Answer::Voided { replayed: true }));
        assert_eq!(after_repeat(&command, found.clone()), found);
    }

    #[test]
    fn command_without_a_key_is_not_repeated() {
        assert!(!is_repeatable(&Command::Advance.into()));
        assert!(is_repeatable(&Statement::query(Query::Roster, None)));
    }
}
