//! Acts on the verdict of `shard/leadership/` while this node leads a shard.

use std::sync::Arc;
use std::time::Duration;

use holdfast_ledger::{LeaderId, LogIndex, NodeId};

use super::config::MaintenanceConfig;
use crate::raft::GroupState;
use crate::routing::Router;
use crate::runtime::{self, IDLE_TICK, Instant};
use crate::shard::ShardHandle;
use crate::shard::leadership::{
    HandoverCause, LeadVerdict, Situation, Stall, StallKind, WayOut, verdict,
};

/// A learner that has been silent for longer counts as down.
const LEARNER_SILENCE_MAX: Duration = Duration::from_secs(10);
/// The most that one poll adds to a stall, so that a process that stood still first tries again.
const STALL_STEP_MAX: Duration = Duration::from_millis(250);
/// The delay after a failed handover, which has closed the gate for a moment.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The delay after a second failure on a node with a full disk, which still confirms and releases.
const RETRY_DELAY_WHEN_FULL: Duration = Duration::from_secs(5);
/// The leases of a first silence: the followers' lease, their timeout, and an election.
const FIRST_SILENCE_LEASES: u32 = 3;
/// The leases of a repeated one, which also cover slow disks and a voter with a shorter log.
const LATER_SILENCE_LEASES: u32 = 6;

/// The task that ends a leadership in time. Every node runs one per shard.
pub(super) struct LeadershipWatch {
    shard: ShardHandle,
    router: Arc<Router>,
    config: MaintenanceConfig,
}

/// A leader's observations since its election.
#[derive(Debug, Clone, Copy)]
struct Tenure {
    id: LeaderId,
    /// The election, the last attempt to return the shard, or the last sight of a lagging learner.
    rests_since: Instant,
    polled_at: Instant,
    committed: LogIndex,
    stall: Option<Stall>,
    /// The revision of the figures by which this node should lead.
    approved_by: Option<u64>,
    retry_at: Instant,
    /// Whether this node has fallen silent since it last led well.
    has_been_silent: bool,
    /// The cause of the last failed handover, until this node should lead again.
    failed_for: Option<HandoverCause>,
}

impl Tenure {
    fn new(id: LeaderId, now: Instant) -> Tenure {
        Tenure {
            id,
            rests_since: now,
            polled_at: now,
            committed: LogIndex::default(),
            stall: None,
            approved_by: None,
            retry_at: now,
            has_been_silent: false,
            failed_for: None,
        }
    }

    /// Returns the tenure of the leadership `led`. Every change of leadership begins a new one.
    fn of(led: Option<LeaderId>, before: Option<Tenure>, now: Instant) -> Option<Tenure> {
        led.map(|id| before.filter(|it| it.id == id).unwrap_or_else(|| Tenure::new(id, now)))
    }

    fn has_rested(&self, time: Duration, now: Instant) -> bool {
        now - self.rests_since > time
    }

    /// Records what the leader waits for at this poll.
    fn note_stall(&mut self, kind: Option<StallKind>, now: Instant) {
        let step = (now - std::mem::replace(&mut self.polled_at, now)).min(STALL_STEP_MAX);
        let before = self.stall.map_or(Duration::ZERO, |stall| stall.lasted + step);
        self.stall = kind.map(|kind| Stall { kind, lasted: before });
    }
}

impl LeadershipWatch {
    pub(super) fn new(
        shard: ShardHandle,
        router: Arc<Router>,
        config: MaintenanceConfig,
    ) -> LeadershipWatch {
        LeadershipWatch { shard, router, config }
    }

    /// Watches each leadership of this node. Never ends.
    pub(super) async fn run(&self) {
        let mut tenure: Option<Tenure> = None;
        loop {
            let preferred = self.router.preferred(self.shard.shard());
            preferred.into_iter().for_each(|node| self.shard.prefer(node));
            let led = self.shard.group().leadership().map(|leadership| leadership.id);
            tenure = Tenure::of(led, tenure, runtime::now());
            if let Some(tenure) = &mut tenure
                && let LeadVerdict::GiveWay(way_out) = self.judge(tenure, preferred)
            {
                Box::pin(self.give_way(tenure, way_out)).await;
            }
            runtime::tick(IDLE_TICK).await;
        }
    }

    fn judge(&self, tenure: &mut Tenure, preferred: Option<NodeId>) -> LeadVerdict {
        let now = runtime::now();
        let revision = self.shard.fitness.revision();
        let stalled = self.stall_kind(tenure);
        tenure.note_stall(stalled, now);
        let is_return_due = preferred.is_some_and(|node| self.is_return_due(tenure, node));
        let is_unchanged =
            tenure.approved_by == Some(revision) && stalled.is_none() && !is_return_due;
        if is_unchanged || now < tenure.retry_at {
            return LeadVerdict::Lead;
        }
        let situation = self.shard.situation(self.config.own, preferred);
        let verdict = verdict(&Situation { stall: tenure.stall, is_return_due, ..situation });
        tenure.approved_by = (verdict == LeadVerdict::Lead).then_some(revision);
        if tenure.approved_by.is_some() && stalled.is_none() {
            tenure.failed_for = None;
            tenure.has_been_silent = false;
        }
        verdict
    }

    fn stall_kind(&self, tenure: &mut Tenure) -> Option<StallKind> {
        if self.shard.fence.is_stale() {
            return Some(StallKind::Quorum);
        }
        let group = self.shard.group();
        let committed = group.committed();
        let has_advanced = std::mem::replace(&mut tenure.committed, committed) != committed;
        let is_stuck = !has_advanced
            && group.last_log() > committed
            && has_level_quorum(&group.state(), committed, self.shard.limits.lease);
        is_stuck.then_some(StallKind::Commit)
    }

    /// A new leadership, elected or moved by an operator, stays for at least `prefer_every`.
    fn is_return_due(&self, tenure: &mut Tenure, preferred: NodeId) -> bool {
        let own = self.config.own;
        let group = self.shard.group();
        if own == preferred || !self.shard.leads() {
            return false;
        }
        let state = group.state();
        // There is no limit while a checkpoint is being written.
        let limit = group.checkpoints().purge_limit();
        if learner_lacks(&state, limit.map_or(state.purged, |at| at.index)) {
            // Another leader would send the learner a new checkpoint, even just after this one's.
            tenure.rests_since = runtime::now();
        }
        tenure.has_rested(self.config.prefer_every, runtime::now())
            && self.shard.could_lead(own, preferred)
    }

    async fn give_way(&self, tenure: &mut Tenure, way_out: WayOut) {
        let WayOut { cause, successors, may_fall_silent } = way_out;
        let is_repeated = tenure.failed_for == Some(cause);
        let result = self.shard.give_way(cause, &successors).await;
        if let Err(why) = &result
            && self.shard.still_leads(tenure.id)
        {
            tenure.failed_for = Some(cause);
            // A silence costs an election. A stall has had its time, and any other cause gets a
            // second handover: by then the voters have reported a fault that they share.
            let is_stall = matches!(cause, HandoverCause::NoQuorum | HandoverCause::NoCommit);
            if may_fall_silent && (is_stall || is_repeated) && self.shard.group().may_be_heard() {
                self.fall_silent(tenure, cause).await;
            } else if !is_repeated {
                let shard = self.shard.shard();
                crate::warn!(%shard, %cause, %why, "leadership was not handed over");
            }
        }
        if cause == HandoverCause::Preferred {
            tenure.rests_since = runtime::now();
            result.iter().for_each(|()| self.shard.count_homecoming());
        } else if cause.is_fault() && !self.shard.still_leads(tenure.id) {
            self.shard.fitness.note_giving_way(cause);
        } else if cause == HandoverCause::FullDisk && is_repeated {
            tenure.retry_at = runtime::now() + RETRY_DELAY_WHEN_FULL;
        } else if cause != HandoverCause::NoQuorum {
            tenure.retry_at = runtime::now() + RETRY_DELAY;
        }
    }

    async fn fall_silent(&self, tenure: &mut Tenure, cause: HandoverCause) {
        let is_first = !std::mem::replace(&mut tenure.has_been_silent, true);
        if is_first {
            let shard = self.shard.shard();
            crate::warn!(%shard, %cause, "this leader falls silent, to let others elect one");
        }
        // The node may hear of its successor only much later.
        self.shard.fitness.note_giving_way(cause);
        let leases = if is_first { FIRST_SILENCE_LEASES } else { LATER_SILENCE_LEASES };
        self.shard.fall_silent(cause, self.shard.limits.lease * leases).await;
        // If nobody was elected, this node may be the only one that can lead.
        tenure.stall = None;
    }
}

/// Returns whether a majority answers and has every committed entry. Otherwise a commit waits for
/// a voter to catch up, as it would under any leader.
fn has_level_quorum(state: &GroupState, committed: LogIndex, lease: Duration) -> bool {
    let own = state.leader.map(|leader| leader.node);
    let is_level = |voter: &&NodeId| {
        let has_entries = state.matched.get(voter).is_some_and(|at| *at >= committed);
        Some(**voter) == own || (has_entries && state.has_heard(**voter, lease))
    };
    2 * state.voters.iter().filter(is_level).count() > state.voters.len()
}

/// Returns whether a running learner lacks the entry at `index`.
fn learner_lacks(state: &GroupState, index: LogIndex) -> bool {
    state.learners.iter().any(|node| {
        state.has_heard(*node, LEARNER_SILENCE_MAX)
            && state.matched.get(node).is_some_and(|at| *at < index)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leadership_stays_only_for_a_running_learner_that_is_far_behind() {
        let stays = |node, matched, heard_ms: Option<u64>| {
            let state = GroupState {
                learners: vec![NodeId(4)],
                matched: [(NodeId(node), LogIndex(matched))].into(),
                heard_ms: heard_ms.map(|ms| (NodeId(node), ms)).into_iter().collect(),
                ..GroupState::default()
            };
            learner_lacks(&state, LogIndex(5_000))
        };
        assert!(stays(4, 0, Some(50)), "it receives a checkpoint");
        assert!(stays(4, 4_999, Some(50)), "it receives the log");
        assert!(!stays(4, 5_000, Some(50)), "it has caught up");
        assert!(!stays(4, 0, Some(60_000)) && !stays(4, 0, None), "it is down");
        assert!(!stays(3, 0, Some(50)), "it votes");
    }

    /// An operator's handover must not be undone at once just because the task has long been idle.
    #[test]
    fn leadership_that_has_just_come_stays_as_long_as_one_that_was_moved() {
        crate::raft::fixtures::run(async {
            let (at, minute) = (runtime::now(), Duration::from_secs(60));
            let led = |term| Some(LeaderId { term, node: NodeId(1) });
            let mut tenure = None;
            for (after_s, led, over) in [
                (70, None, true),
                (71, led(2), false),
                (131, led(2), false),
                (132, led(2), true),
                (133, led(4), false),
                (193, led(4), false),
                (194, led(4), true),
            ] {
                let now = at + Duration::from_secs(after_s);
                tenure = Tenure::of(led, tenure, now);
                let judged = tenure.is_none_or(|tenure| tenure.has_rested(minute, now));
                assert_eq!(judged, over, "after {after_s} s");
            }
        });
    }

    #[test]
    fn voter_that_catches_up_explains_a_commit_that_waits() {
        let is_level = |matched, heard_ms| {
            let state = GroupState {
                leader: Some(LeaderId { term: 2, node: NodeId(1) }),
                voters: [1, 2, 3].map(NodeId).into(),
                matched: [(NodeId(2), LogIndex(matched))].into(),
                heard_ms: [(NodeId(2), heard_ms)].into(),
                ..GroupState::default()
            };
            has_level_quorum(&state, LogIndex(70), Duration::from_millis(400))
        };
        assert!(is_level(70, 50));
        assert!(!is_level(69, 50) && !is_level(70, 500));
    }

    /// A process that was stopped must not fall silent before it has sent one heartbeat.
    #[test]
    fn time_in_which_the_leader_stood_still_hardly_counts_as_a_stall() {
        crate::raft::fixtures::run(async {
            let (at, ms) = (runtime::now(), Duration::from_millis);
            let mut tenure = Tenure::new(LeaderId { term: 2, node: NodeId(1) }, at);
            let mut lasted = |kind, after_ms| {
                tenure.note_stall(kind, at + ms(after_ms));
                tenure.stall.map(|stall| stall.lasted)
            };
            assert_eq!(lasted(Some(StallKind::Quorum), 5_000), Some(ms(0)));
            assert_eq!(lasted(Some(StallKind::Quorum), 5_050), Some(ms(50)));
            assert_eq!(lasted(Some(StallKind::Quorum), 9_000), Some(ms(300)));
            assert_eq!(lasted(None, 9_050), None);
        });
    }
}
