//! Holds an operation back until the nodes that stay have the volumes of history.
//!
//! A checkpoint lists the volumes, and a new node fetches them afterwards. Without this wait, the
//! last of three replaced nodes could leave with the only files.
//!
//! A volume that no running node has holds back only the last running node that has its index. No
//! other node can build that index, and without it every new key might be in the volume. A dead
//! node's removal goes on, because a volume can be given up only after it. A node that stops during
//! the wait first gets [`RESTART_GRACE`] to return.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_ledger::shop::history::VolumeName;
use holdfast_ledger::{NodeId, NodeOperation, OperationStep, ShardId};

use super::member_rpc::member_spec;
use super::progress::{leaver, removes_next};
use super::report::{ClusterView, quorum};
use crate::routing::{Router, VolumeHoldings};
use crate::runtime::{self, Instant};

/// The pause between two checks. Each lists the files of every node, and may change the roster.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The longest wait for a member's list of files.
const HOLDINGS_TIMEOUT: Duration = Duration::from_secs(3);
const RESTART_GRACE: Duration = Duration::from_secs(300);

/// The reason why an operation waits for history. Its message is the operation's note.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("history of shard {shard}: {lack}; see `holdfast history`")]
pub(super) struct HistoryObstacle {
    shard: ShardId,
    lack: VolumeLack,
}

/// A shortfall in the copies or the indexes of one shard's volumes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
enum VolumeLack {
    #[error("node {node} has not listed its volumes")]
    NoListing { node: NodeId },
    #[error("node {node} has stored {stored} and indexed {indexed} of {all} volumes")]
    LearnerBehind { node: NodeId, stored: usize, indexed: usize, all: usize },
    #[error(
        "node {node} has the last index of the lost volume {number}, which new orders need. Keep \
         the node running, and restore the volume or give it up"
    )]
    LeaverHasLastIndex { node: NodeId, number: u32 },
    #[error(
        "node {node} may have the last index of the lost volume {number}, and does not answer. \
         Start it: it is removed after {} s",
        RESTART_GRACE.as_secs()
    )]
    StoppedLeaverMayHaveLastIndex { node: NodeId, number: u32 },
    #[error("a majority of the other voters has {safe} of {all} volumes")]
    TooFewCopies { safe: usize, all: usize },
}

/// The wait of one operation. A new leader begins it again.
#[derive(Debug, Default)]
pub(super) struct HistoryWait {
    operation: u64,
    /// Each shard's next volume at the first check. The goal does not move while filing goes on.
    goals: BTreeMap<ShardId, u32>,
    last_check: Option<(Instant, Option<HistoryObstacle>)>,
    /// The last time at which the leaver is known, or assumed, to have run.
    leaver_seen_at: Option<Instant>,
}

impl HistoryWait {
    /// Returns the reason why an operation must stay at a step that is otherwise complete.
    pub(super) async fn obstacle(
        &mut self,
        router: &Router,
        (id, operation): (u64, &NodeOperation),
        view: &ClusterView,
    ) -> Option<HistoryObstacle> {
        let need = VolumeNeed::of(operation, view)?;
        if self.operation != id {
            // An earlier leader that has waited at this step may have seen the leaver.
            let leaver_seen_at = (!operation.note.is_empty()).then(runtime::now);
            *self = HistoryWait { operation: id, leaver_seen_at, ..HistoryWait::default() };
        }
        if self.last_check.as_ref().is_none_or(|(at, _)| runtime::now() - *at >= CHECK_EVERY) {
            let found = Box::pin(self.check(router, &need, view)).await;
            self.last_check = Some((runtime::now(), found));
        }
        self.last_check.as_ref()?.1
    }

    async fn check(
        &mut self,
        router: &Router,
        need: &VolumeNeed,
        view: &ClusterView,
    ) -> Option<HistoryObstacle> {
        let running = view.roster.present().filter(|(node, _)| view.is_alive(*node));
        let running = Vec::from_iter(running.map(|(node, seat)| member_spec(node, seat)));
        if view.is_alive(need.leaver) {
            self.leaver_seen_at = Some(runtime::now());
        }
        let may_return = self.leaver_seen_at.is_some_and(|at| runtime::now() - at < RESTART_GRACE);
        for handle in router.shards() {
            let listed = Vec::from_iter(handle.replica().read().ledger.history().volumes_from(0));
            let (shard, Some(newest)) = (handle.shard(), listed.last()) else { continue };
            let goal = *self.goals.entry(shard).or_insert(newest.number + 1);
            let deadline = runtime::now() + HOLDINGS_TIMEOUT;
            let holdings = router.holdings_of(&running, shard, deadline).await;
            if let Some(lack) = need.lack(listed, goal, &holdings, may_return) {
                return Some(HistoryObstacle { shard, lack });
            }
        }
        None
    }
}

/// The nodes that must have the volumes.
struct VolumeNeed {
    /// This node must have stored and indexed each.
    learner: Option<NodeId>,
    /// A majority of these must have stored each.
    staying: Option<BTreeSet<NodeId>>,
    /// With `staying`: the node that leaves.
    leaver: NodeId,
}

impl VolumeNeed {
    fn of(operation: &NodeOperation, view: &ClusterView) -> Option<VolumeNeed> {
        let learner = (operation.step == OperationStep::CatchUp).then_some(operation.node);
        let leaver = leaver(operation);
        let mut staying = view.voters_without(leaver);
        staying.extend(learner);
        let staying = removes_next(operation).then_some(staying);
        (learner.is_some() || staying.is_some()).then_some(VolumeNeed { learner, staying, leaver })
    }

    /// With `may_return`, a leaver that does not run counts as having every index.
    fn lack(
        &self,
        listed: Vec<VolumeName>,
        goal: u32,
        running: &BTreeMap<NodeId, Option<VolumeHoldings>>,
        may_return: bool,
    ) -> Option<VolumeLack> {
        let exists = |name: &_| running.values().flatten().any(|it| it.stored.contains(name));
        let (volumes, lost): (Vec<_>, Vec<_>) = listed.into_iter().partition(exists);
        let all = volumes.len();
        // A node that cannot list its files may have those that the others lack.
        let matters = |node: NodeId| !lost.is_empty() || self.learner == Some(node);
        if let Some((node, _)) = running.iter().find(|(node, it)| it.is_none() && matters(**node)) {
            return Some(VolumeLack::NoListing { node: *node });
        }
        let of = |node: &NodeId| running.get(node)?.as_ref();
        // A node makes the later volumes from its log, unless a checkpoint has passed them.
        let stores = |it: &VolumeHoldings, name: &VolumeName| {
            it.stored.contains(name) || name.number >= goal.max(it.coverage.end)
        };
        let covers = |it: &VolumeHoldings, name: &VolumeName| {
            name.number < it.coverage.end && it.coverage.gaps.binary_search(&name.number).is_err()
        };
        if let Some((node, own)) = self.learner.and_then(|node| Some((node, of(&node)?))) {
            let stored = volumes.iter().filter(|name| stores(own, name)).count();
            let indexed = volumes.iter().filter(|it| it.number >= goal || covers(own, it)).count();
            if stored.min(indexed) < all {
                return Some(VolumeLack::LearnerBehind { node, stored, indexed, all });
            }
        }
        let staying = self.staying.as_ref()?;
        let loses_index = |name: &&VolumeName| {
            let has = |node| of(node).is_some_and(|it| covers(it, name));
            of(&self.leaver).map_or(may_return, |it| covers(it, name)) && !staying.iter().any(has)
        };
        if let Some(&VolumeName { number, .. }) = lost.iter().find(loses_index) {
            let node = self.leaver;
            return Some(match of(&node) {
                Some(_) => VolumeLack::LeaverHasLastIndex { node, number },
                None => VolumeLack::StoppedLeaverMayHaveLastIndex { node, number },
            });
        }
        let copies =
            |name: &VolumeName| staying.iter().filter_map(of).filter(|it| stores(it, name)).count();
        let safe = volumes.iter().filter(|name| copies(name) >= quorum(staying.len())).count();
        (safe < all).then_some(VolumeLack::TooFewCopies { safe, all })
    }
}

/// Returns the warning for the removal of a node while a volume is lost.
pub(super) fn last_copy_warning(
    router: &Router,
    node: NodeId,
    view: &ClusterView,
) -> Option<String> {
    let mut shards = view.all_shards().filter_map(|shard| router.local_history(shard));
    shards.any(|it| !it.lost.is_empty()).then(|| match view.is_alive(node) {
        true => format!(
            "a volume of history is lost, and new orders need a node that has its index. If node \
             {node} is the last one, it stays until you restore the volume or give it up: see \
             `holdfast history`"
        ),
        false => format!(
            "node {node} may have the last copy of some history: keep its data directory, and run \
             `holdfast history`"
        ),
    })
}

#[cfg(all(test, not(feature = "sim")))]
mod tests {
    use holdfast_ledger::{OperationKind, OperationState, UnixMs};

    use super::*;
    use crate::membership::fixtures::with_volume;
    use crate::membership::operation::first_roster;
    use crate::raft::fixtures::{eventually, run};
    use crate::routing::MemberSpec;
    use crate::storage::history::IndexCoverage;

    fn name(number: u32) -> VolumeName {
        VolumeName { number, hash: 7 }
    }

    fn has(stored: &[u32], end: u32, gaps: &[u32]) -> VolumeHoldings {
        let coverage = IndexCoverage { end, gaps: gaps.to_vec() };
        VolumeHoldings { stored: stored.iter().copied().map(name).collect(), coverage }
    }

    /// Node 3 replaces node 1, and node 4 is down. Volume 2 was filed during the wait.
    fn lack(nodes: [Option<VolumeHoldings>; 3]) -> String {
        let staying = Some([2, 3, 4].map(NodeId).into());
        let need = VolumeNeed { learner: Some(NodeId(3)), staying, leaver: NodeId(1) };
        let running = (1..).map(NodeId).zip(nodes).collect();
        let lack = need.lack((0..3).map(name).collect(), 2, &running, false);
        lack.map(|it| it.to_string()).unwrap_or_default()
    }

    fn whole() -> VolumeHoldings {
        has(&[0, 1, 2], 3, &[])
    }

    #[test]
    fn learner_needs_every_volume_that_its_log_will_not_make() {
        let of = |learner| lack([whole(), whole(), learner].map(Some));
        assert_eq!(of(has(&[], 0, &[])), "node 3 has stored 1 and indexed 1 of 3 volumes");
        assert_eq!(of(has(&[0, 1], 2, &[0])), "node 3 has stored 3 and indexed 2 of 3 volumes");
        assert_eq!(of(has(&[0, 1], 3, &[2])), "node 3 has stored 2 and indexed 3 of 3 volumes");
        assert_eq!(of(has(&[0, 1], 2, &[])), "");
    }

    #[test]
    fn last_node_with_the_index_of_a_lost_volume_stays() {
        let (old, new) = (|| has(&[1, 2], 3, &[]), || has(&[1, 2], 3, &[0]));
        assert!(lack([old(), new(), new()].map(Some)).starts_with("node 1 has the last index"));
        assert_eq!(lack([old(), old(), new()].map(Some)), "");
    }

    #[test]
    fn stopped_leaver_is_awaited_only_if_it_may_return_with_a_missing_index() {
        let need =
            VolumeNeed { learner: None, staying: Some([NodeId(2)].into()), leaver: NodeId(1) };
        let waits = |gaps: &[u32], may_return| {
            let running = [(NodeId(2), Some(has(&[], 1, gaps)))].into();
            need.lack(vec![name(0)], 1, &running, may_return).is_some()
        };
        assert_eq!([waits(&[0], true), waits(&[0], false), waits(&[], true)], [true, false, false]);
    }

    #[test]
    fn node_stays_until_a_majority_of_the_others_has_each_volume_that_exists() {
        let short = || has(&[1, 2], 3, &[0]);
        assert!(lack([whole(), short(), whole()].map(Some)).ends_with("voters has 2 of 3 volumes"));
        assert_eq!(lack([None, Some(short()), Some(short())]), "node 1 has not listed its volumes");
        assert_eq!(lack([None, Some(whole()), Some(whole())]), "");
        assert_eq!(lack([short(), short(), short()].map(Some)), "");
    }

    /// Returns a view of three voters, of which these answer.
    fn view(alive: &[u64]) -> ClusterView {
        let members = [1, 2, 3].map(|id| MemberSpec { node: NodeId(id), ..MemberSpec::default() });
        let told = alive.iter().map(|node| (NodeId(*node), Default::default())).collect();
        ClusterView { roster: first_roster(&members, UnixMs(1)), told, ..ClusterView::default() }
    }

    fn operation(kind: OperationKind, step: OperationStep, node: u64) -> NodeOperation {
        NodeOperation {
            kind,
            node: NodeId(node),
            replaces: None,
            state: OperationState::Running,
            step,
            note: String::new(),
            ticket: None,
            begun_at: UnixMs(1),
            changed_at: UnixMs(1),
        }
    }

    #[test]
    fn replacement_needs_the_volumes_on_its_learner_and_on_the_voters_that_stay() {
        let mut replace = operation(OperationKind::Replace, OperationStep::CatchUp, 4);
        replace.replaces = Some(NodeId(3));
        let need = VolumeNeed::of(&replace, &view(&[])).expect("it waits");
        assert_eq!(need.learner, Some(NodeId(4)));
        assert_eq!(need.staying, Some([1, 2, 4].map(NodeId).into()));
    }

    #[test]
    fn learner_must_index_the_volumes_that_are_listed_when_the_wait_begins() {
        run(async {
            let (_alone, router) = with_volume().await;
            let add = operation(OperationKind::Add, OperationStep::CatchUp, 1);
            eventually("its list of files", async || {
                let lack = HistoryWait::default().obstacle(&router, (1, &add), &view(&[1])).await;
                let note = lack.expect("it waits").to_string();
                note.contains("stored 1 and indexed 0 of 1").then_some(())
            })
            .await;
        });
    }

    #[test]
    fn stopped_leaver_gets_time_to_return_if_this_leader_or_an_earlier_one_has_seen_it() {
        run(async {
            let (_alone, router) = with_volume().await;
            let mut remove = operation(OperationKind::Remove, OperationStep::HandOver, 1);
            let is_awaited = |lack: Option<HistoryObstacle>| {
                lack.is_some_and(|it| it.to_string().contains("Start it"))
            };
            let mut wait = HistoryWait::default();
            assert_eq!(wait.obstacle(&router, (1, &remove), &view(&[])).await, None);

            let need = VolumeNeed::of(&remove, &view(&[])).expect("it removes a node");
            wait.check(&router, &need, &view(&[1])).await;
            assert!(is_awaited(wait.check(&router, &need, &view(&[])).await));

            remove.note = "an earlier leader has waited".to_owned();
            assert!(is_awaited(wait.obstacle(&router, (2, &remove), &view(&[])).await));
        });
    }

    #[test]
    fn learner_that_cannot_list_its_volumes_is_awaited() {
        assert_eq!(lack([Some(whole()), Some(whole()), None]), "node 3 has not listed its volumes");
    }
}
