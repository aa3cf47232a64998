//! Carries out changes: records an operation in the roster, or acts on a shard at once.

use std::sync::Arc;
use std::time::Duration;

use holdfast_ledger::{NodeId, ShardId};

use super::cluster_change::{
    ATTEMPTS_MAX, ClusterChange, ClusterChangeError, ClusterChangeOutcome, ClusterChangePlan,
    StartedOperation,
};
use super::coordinator::Coordinator;
use super::history::last_copy_warning;
use super::member_rpc::{MemberRequest, MemberResponse};
use super::operation::{begin, cancel};
use super::preflight::{may_lead, plan};
use super::report::ClusterView;
use super::token::token_of;
use crate::routing::MemberSpec;
use crate::runtime::{self, Instant};

/// The polling interval while waiting for the new leader after a handover.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The timeout for reading the roster when the change can proceed without it.
const VIEW_TIMEOUT: Duration = Duration::from_secs(1);

const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(60);

impl Coordinator {
    /// Checks a change and, unless `dry_run` is set, carries it out. `secret` must be random.
    pub(crate) async fn order(
        self: &Arc<Self>,
        change: ClusterChange,
        dry_run: bool,
        secret: [u8; 16],
        deadline: Instant,
    ) -> Result<ClusterChangeOutcome, ClusterChangeError> {
        if let ClusterChange::Transfer { shard, to } = change {
            return self.transfer(shard, to, dry_run, deadline).await;
        }
        if let ClusterChange::Checkpoint { shard } = change {
            return self.checkpoint_of(shard, dry_run, deadline).await;
        }
        if change == ClusterChange::Upgrade {
            return self.upgrade(dry_run, deadline).await;
        }
        self.advance_roster(deadline).await?;
        for _ in 0..ATTEMPTS_MAX {
            // A repeated change returns the running operation: the first response may have been
            // lost.
            let running = |view: &ClusterView| {
                let same = view.roster.running().filter(|(_, running)| change.repeats(running));
                same.filter(|_| !dry_run).map(|(id, _)| id)
            };
            let check = |view: &ClusterView| match running(view) {
                Some(id) => Ok((Some(id), ClusterChangePlan::default())),
                None => Ok((None, plan(&change, view)?)),
            };
            let ((runs, mut plan), view, now) = self.check(deadline, check).await?;
            if let ClusterChange::Remove { node, .. } | ClusterChange::Replace { node, .. } = change
            {
                plan.warnings.extend(last_copy_warning(&self.router, node, &view));
            }
            if let Some(id) = runs {
                let running = StartedOperation { id, plan, token: None, sight: view };
                return Ok(ClusterChangeOutcome::Begun(Box::new(running)));
            }
            let mut roster = view.roster.clone();
            let begun = if let ClusterChange::Cancel { operation } = &change {
                cancel(&mut roster, *operation, now)?;
                None
            } else {
                Some(begin(&mut roster, &change, &view, now, &secret, &self.tag_key()))
            };
            if dry_run {
                return Ok(ClusterChangeOutcome::Planned(plan));
            }
            let token = begun
                .filter(|id| roster.operations.get(id).is_some_and(|one| one.ticket.is_some()));
            let token = token.map(|id| token_of(id, &secret));
            if !self.set_roster(roster.clone(), None, deadline).await? {
                continue;
            }
            return Ok(match begun {
                Some(id) => {
                    let view = ClusterView { roster, ..view };
                    ClusterChangeOutcome::Begun(Box::new(StartedOperation {
                        id,
                        plan,
                        token,
                        sight: view,
                    }))
                }
                None => ClusterChangeOutcome::Done("the operation was cancelled".to_owned()),
            });
        }
        Err(ClusterChangeError::contended())
    }

    async fn transfer(
        self: &Arc<Self>,
        shard: ShardId,
        to: Option<NodeId>,
        dry_run: bool,
        deadline: Instant,
    ) -> Result<ClusterChangeOutcome, ClusterChangeError> {
        let leader = self.leading(shard)?;
        if to == Some(leader.node) {
            let message = format!("node {} leads shard {shard} already", leader.node);
            return Ok(ClusterChangeOutcome::Done(message));
        }
        // Leadership may move even while shard 0 has no leader.
        let view_deadline = deadline.min(runtime::now() + VIEW_TIMEOUT);
        if let Some(to) = to
            && let Err(refused @ ClusterChangeError::Rule(_)) =
                self.check(view_deadline, |view| may_lead(to, view)).await
        {
            return Err(refused);
        }
        if dry_run {
            let to = to.map_or("any eligible voter".to_owned(), |to| format!("node {to}"));
            let steps = vec![format!("node {} hands shard {shard} to {to}", leader.node)];
            return Ok(ClusterChangeOutcome::Planned(ClusterChangePlan {
                steps,
                warnings: Vec::new(),
            }));
        }
        let deadline = deadline.min(runtime::now() + Duration::from_secs(3));
        self.run_on(&leader, MemberRequest::HandOver { shard, to }, deadline).await?;
        self.await_new_leader(shard, leader.node, to, deadline).await
    }

    /// Waits until the shard has a leader with a fresh quorum, and reports which node it is.
    async fn await_new_leader(
        &self,
        shard: ShardId,
        from: NodeId,
        to: Option<NodeId>,
        deadline: Instant,
    ) -> Result<ClusterChangeOutcome, ClusterChangeError> {
        loop {
            if let Some(leader) = self.poll_leader(shard).await {
                return handover_outcome(shard, from, to, leader, self.router.preferred(shard));
            }
            if runtime::now() >= deadline {
                let message = format!(
                    "shard {shard} was handed over, but has no leader with a fresh quorum yet: \
                     check `holdfast shard list`"
                );
                return Err(ClusterChangeError::Unknown(message));
            }
            runtime::sleep(POLL_INTERVAL).await;
        }
    }

    async fn checkpoint_of(
        self: &Arc<Self>,
        shard: ShardId,
        dry_run: bool,
        deadline: Instant,
    ) -> Result<ClusterChangeOutcome, ClusterChangeError> {
        let leader = self.leading(shard)?;
        if dry_run {
            let steps = vec![format!("node {} makes a checkpoint of shard {shard}", leader.node)];
            return Ok(ClusterChangeOutcome::Planned(ClusterChangePlan {
                steps,
                warnings: Vec::new(),
            }));
        }
        let deadline = deadline.min(runtime::now() + CHECKPOINT_TIMEOUT);
        self.run_on(&leader, MemberRequest::Checkpoint { shard }, deadline).await
    }

    async fn run_on(
        self: &Arc<Self>,
        to: &MemberSpec,
        request: MemberRequest,
        deadline: Instant,
    ) -> Result<ClusterChangeOutcome, ClusterChangeError> {
        // The request runs in its own task, so the caller's timeout cannot interrupt a handover.
        let this = Arc::clone(self);
        let to = to.clone();
        let work = runtime::spawn(async move { this.send_request(&to, request, deadline).await });
        let Ok(Ok(response)) = runtime::timeout_at(deadline, work).await else {
            let message = "the action started but did not finish in time".to_owned();
            return Err(ClusterChangeError::Unknown(message));
        };
        let response =
            response.map_err(|error| ClusterChangeError::Unavailable(error.to_string()))?;
        let MemberResponse::Done(result) = response else {
            return Err(ClusterChangeError::Unknown(
                "the node sent an unexpected response".to_owned(),
            ));
        };
        result
            .map(ClusterChangeOutcome::Done)
            .map_err(|why| ClusterChangeError::rule("leader-can-change", why))
    }

    /// Returns the member that leads a shard, as far as this node knows.
    fn leading(&self, shard: ShardId) -> Result<MemberSpec, ClusterChangeError> {
        let Some(handle) = self.router.shard(shard) else {
            let message =
                format!("there is no shard {shard}: 0 to {}", self.router.shard_count() - 1);
            return Err(ClusterChangeError::rule("shard-is-known", message));
        };
        // A leader that is silent or has lost its quorum may already be deposed.
        let is_fresh = !handle.fence.is_stale();
        self.router.live_leader(shard).filter(|_| is_fresh).ok_or_else(|| {
            ClusterChangeError::Unavailable(format!("shard {shard} has no leader now: try again"))
        })
    }
}

/// Derives the outcome of a handover from the node that leads afterwards.
fn handover_outcome(
    shard: ShardId,
    from: NodeId,
    to: Option<NodeId>,
    leader: NodeId,
    preferred: Option<NodeId>,
) -> Result<ClusterChangeOutcome, ClusterChangeError> {
    if let Some(to) = to.filter(|to| *to != leader) {
        let message = format!(
            "node {leader} leads shard {shard} now, and not node {to}: an election intervened. Try \
             again"
        );
        return Err(ClusterChangeError::rule("leader-is-the-one-named", message));
    }
    if leader == from {
        let message =
            format!("node {leader} leads shard {shard} again: an election intervened. Try again");
        return Err(ClusterChangeError::rule("leader-is-another-node", message));
    }
    let back = match preferred.filter(|preferred| *preferred != leader) {
        Some(home) => format!(
            ". The shard is meant for node {home} and returns there after raft.prefer_every_ms, \
             unless that node is drained"
        ),
        None => String::new(),
    };
    Ok(ClusterChangeOutcome::Done(format!("node {leader} leads shard {shard} now{back}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An election can give the leadership to a different node than the requested one.
    #[test]
    fn transfer_is_done_only_when_its_target_leads_and_otherwise_names_the_leader() {
        let took = |to: Option<u64>, leader, home| {
            handover_outcome(
                ShardId(1),
                NodeId(1),
                to.map(NodeId),
                NodeId(leader),
                Some(NodeId(home)),
            )
        };
        let done = |message: &str| Ok(ClusterChangeOutcome::Done(message.to_owned()));
        assert_eq!(took(Some(3), 3, 3), done("node 3 leads shard 1 now"));
        assert_eq!(took(None, 2, 2), done("node 2 leads shard 1 now"));
        let Ok(ClusterChangeOutcome::Done(message)) = took(Some(3), 3, 2) else {
            panic!("it leads")
        };
        assert!(message.contains("meant for node 2"), "{message}");
        let Err(ClusterChangeError::Rule(rule)) = took(Some(3), 1, 2) else {
            panic!("another leads")
        };
        assert!(rule.words.contains("node 1 leads shard 1 now, and not node 3"), "{rule:?}");
        let Err(ClusterChangeError::Rule(rule)) = took(None, 1, 2) else {
            panic!("nothing has moved")
        };
        assert!(rule.words.contains("node 1 leads shard 1 again"), "{rule:?}");
    }
}
