//! Sends statements to the leader of their shard, on this node or on another.

use std::time::Duration;

use futures_util::future::BoxFuture;
use holdfast_ledger::{Command, PauseReason, ShardId};

use super::forward::forward;
use super::replies::{
    PartialReplies, Routed, is_dry, is_misrouted, is_moving, no_such_shard, select,
};
use super::router::Router;
use crate::runtime::{self, Instant};
use crate::shard::{Addressed, Consistency, CountedKeys, Hop, Outcome, Reply, Statement};

/// The period after startup in which requests wait for a leader. The last leader's lease must
/// end, and elections follow.
const STARTUP_GRACE: Duration = Duration::from_millis(1_500);

/// The polling interval during that wait.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

impl Router {
    /// Sends statements to the leader of one shard. [`Router::forward_moved`] must follow.
    pub(crate) async fn route(
        &self,
        shard: ShardId,
        statements: Vec<Addressed>,
        deadline: Instant,
        hop: Hop,
    ) -> Routed {
        let handle = &self.shards()[usize::from(shard.0)];
        // A node that has just started waits to hear from the leader. Otherwise it would report
        // a pause while the other nodes are selling.
        let may_wait = |now| now < self.begun + STARTUP_GRACE && now + POLL_INTERVAL * 2 < deadline;
        while !handle.is_leader() && may_wait(runtime::now()) && handle.is_leaderless() {
            runtime::sleep(POLL_INTERVAL).await;
        }
        if handle.is_leader() {
            self.answer_locally(statements, deadline).await
        } else {
            self.forward_or_redirect(shard, statements, deadline, hop).await
        }
    }

    /// Sends the statements that met a leadership change to the new leader.
    pub(crate) async fn forward_moved(&self, routed: &mut Routed, deadline: Instant, hop: Hop) {
        let Some(shard) = routed.moved.first().map(|(_, addressed)| addressed.shard) else {
            return;
        };
        let (positions, statements): (Vec<usize>, Vec<_>) = routed.moved.drain(..).unzip();
        let Routed { replies, misrouted, .. } =
            self.forward_or_redirect(shard, statements, deadline, hop).await;
        routed
            .misrouted
            .extend(misrouted.into_iter().map(|(at, addressed)| (positions[at], addressed)));
        for (at, reply) in positions.into_iter().zip(replies) {
            routed.replies[at] = reply;
        }
    }

    /// Answers statements on this node, without forwarding.
    pub(crate) async fn answer_locally(
        &self,
        statements: Vec<Addressed>,
        deadline: Instant,
    ) -> Routed {
        let has_limits =
            self.shards().first().is_some_and(|shard| shard.tenant_limits.active().is_some());
        if !has_limits && statements.iter().all(Addressed::needs_shard_thread) {
            return self.submit_all(statements, deadline).await;
        }
        let mut replies = PartialReplies::new(statements.len());
        let mut counted = CountedKeys::default();
        let mut positions = Vec::new();
        let mut rest = Vec::with_capacity(statements.len());
        for (at, addressed) in statements.into_iter().enumerate() {
            let handle = &self.shards()[usize::from(addressed.shard.0)];
            match handle.answer_now(&addressed, &mut counted, deadline).await {
                Some(reply) => {
                    handle.meter.count_failure(&reply.outcome);
                    replies.put(at, self.with_history(&addressed, reply, deadline).await)
                }
                None => {
                    positions.push(at);
                    rest.push(addressed);
                }
            }
        }
        let mut routed = self.submit_all(rest, deadline).await;
        for (at, _) in routed.dry.iter_mut().chain(&mut routed.moved).chain(&mut routed.misrouted) {
            *at = positions[*at];
        }
        replies.put_all(positions, routed.replies);
        Routed { replies: replies.finish(), ..routed }
    }

    /// Submits statements to the gates of this node and waits for the replies.
    async fn submit_all(&self, statements: Vec<Addressed>, deadline: Instant) -> Routed {
        let count = statements.len();
        let Some(&Addressed { shard, .. }) = statements.first() else { return Routed::default() };
        let Some(sent) = self.pending_calls().send(statements, deadline) else {
            return self.fail_all(shard, Outcome::Overloaded, count);
        };
        let Ok(mut replies) = sent.answers.await else {
            return self.fail_all(shard, Outcome::Unknown, count);
        };
        sent.call.record_spans(&replies);
        if replies.iter().any(Reply::may_be_filed) {
            Box::pin(self.complete_from_history(&sent.call.statements, &mut replies, deadline))
                .await;
        }
        let statement_at = |at: usize| sent.call.statements[at].clone();
        Routed {
            dry: select(&replies, is_dry, statement_at),
            moved: select(&replies, is_moving, statement_at),
            misrouted: select(&replies, is_misrouted, statement_at),
            replies,
        }
    }

    /// Forwards or redirects statements to a leader on another node.
    async fn forward_or_redirect(
        &self,
        shard: ShardId,
        statements: Vec<Addressed>,
        deadline: Instant,
        hop: Hop,
    ) -> Routed {
        let count = statements.len();
        let paused = |reason| self.fail_all(shard, Outcome::Paused(reason), count);
        let handle = &self.shards()[usize::from(shard.0)];
        // A statement sent to a silent leader would wait there until its deadline.
        let leader = self.live_leader(shard).filter(|leader| leader.node != self.own());
        let Some(leader) = leader else {
            let is_own = handle.group.leader() == Some(self.own());
            return paused(if is_own { PauseReason::Moving } else { PauseReason::QuorumLost });
        };
        if hop == Hop::Redirect {
            let redirect = Outcome::Elsewhere { node: leader.node, http: leader.http_addr };
            return Routed::all(redirect, count);
        }
        let link = self.link(&leader);
        // Fail at once instead of waiting for the next connection attempt.
        if link.is_down() {
            return paused(PauseReason::QuorumLost);
        }
        handle.meter.forwarded(count);
        let statements: Vec<_> =
            statements.into_iter().map(|one| (one.statement, one.consistency)).collect();
        let mut replies = Vec::new();
        let mut frame_count = count;
        while replies.len() < count {
            let next = &statements[replies.len()..count.min(replies.len() + frame_count)];
            let answered = tokio::select! {
                biased;
                answered = forward(&link, shard, next, deadline) => answered,
                () = self.leader_replaced(shard, leader.node) => {
                    // The statements after these were not sent, and the former leader is gone.
                    replies.extend(self.repeat_at_new_leader(shard, next, deadline).await);
                    let unsent = count - replies.len();
                    let moving = Outcome::Paused(PauseReason::Moving);
                    replies.extend(self.fail_all(shard, moving, unsent).replies);
                    break;
                }
            };
            match answered {
                Ok(first) if replies.is_empty() => replies = first,
                Ok(further) => replies.extend(further),
                // The statements exceed a frame, and were not sent.
                Err(Outcome::Overloaded) if next.len() > 1 => frame_count = next.len() / 2,
                Err(outcome) => replies.extend(self.fail_all(shard, outcome, next.len()).replies),
            }
        }
        let misrouted = select(&replies, is_misrouted, |at| {
            let (statement, consistency) = statements[at].clone();
            Addressed { shard, statement, consistency }
        });
        Routed { replies, misrouted, ..Routed::default() }
    }

    /// Fails statements that no gate has answered, and counts them as a gate would.
    pub(super) fn fail_all(&self, shard: ShardId, outcome: Outcome, count: usize) -> Routed {
        let meter = &self.shards()[usize::from(shard.0)].meter;
        (0..count).for_each(|_| meter.count_failure(&outcome));
        Routed::all(outcome, count)
    }

    /// Submits one statement to a gate of this node and waits for the reply.
    pub(crate) async fn submit(&self, addressed: Addressed, deadline: Instant) -> Reply {
        let Some(sent) = self.pending_calls().send(vec![addressed], deadline) else {
            return Reply::bare(Outcome::Overloaded);
        };
        let mut replies = sent.answers.await.unwrap_or_default();
        sent.call.record_spans(&replies);
        replies.pop().unwrap_or_else(Reply::unknown)
    }

    /// Submits an internal command to a shard on this node, without forwarding.
    pub(crate) async fn command_on(
        &self,
        shard: ShardId,
        command: Command,
        deadline: Instant,
    ) -> Reply {
        let statement = command.into();
        let consistency = Consistency::Leader;
        self.submit(Addressed { shard, statement, consistency }, deadline).await
    }

    /// Sends an internal statement to the leader of a shard, on whichever node that is.
    pub(crate) fn send_to_shard(
        &self,
        shard: ShardId,
        statement: Statement,
        deadline: Instant,
    ) -> BoxFuture<'_, Reply> {
        self.send_with(shard, statement, Consistency::Leader, deadline)
    }

    /// As [`Router::send_to_shard`], with another consistency.
    pub(crate) fn send_with(
        &self,
        shard: ShardId,
        statement: Statement,
        consistency: Consistency,
        deadline: Instant,
    ) -> BoxFuture<'_, Reply> {
        Box::pin(async move {
            if self.shard(shard).is_none() {
                return no_such_shard();
            }
            let statements = vec![Addressed { shard, statement, consistency }];
            let mut routed = self.route(shard, statements, deadline, Hop::Forward).await;
            self.forward_moved(&mut routed, deadline, Hop::Forward).await;
            routed.replies.pop().unwrap_or_else(Reply::unknown)
        })
    }
}
