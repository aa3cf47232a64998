//! Says which volumes of a shard this node has, and which the other members have.

use std::collections::BTreeMap;

use futures_util::future::{join, join_all};
use holdfast_ledger::shop::history::{HistoryFigures, VolumeName};
use holdfast_ledger::{NodeId, ShardId};

use super::peers::VolumeHoldings;
use crate::routing::member::MemberSpec;
use crate::routing::router::Router;
use crate::runtime::{self, Instant};

/// A shard's list of volumes, compared with this node's files and index.
#[derive(Debug, Default)]
pub(crate) struct LocalHistory {
    pub(crate) listed: HistoryFigures,
    pub(crate) missing: u64,
    pub(crate) unindexed: u64,
    /// The missing volumes that no member has given.
    pub(crate) lost: Vec<u32>,
    pub(crate) lost_rows: u64,
    pub(crate) damages: u64,
    pub(crate) error: Option<String>,
}

/// The reason why a volume must not be given up.
#[derive(Debug, Clone, Copy)]
pub(crate) enum PossibleCopy {
    StoredOn(NodeId),
    /// This member does not answer, or has yet to apply the entry that makes the volume.
    UnknownOn(NodeId),
}

impl Router {
    /// Reads no file, and asks no member.
    pub(crate) fn local_history(&self, shard: ShardId) -> Option<LocalHistory> {
        let health = self.history_of(shard)?.health();
        Some(self.with_list(shard, |list| {
            let number = |name: &VolumeName| list.volume(name.number).map(|it| it.number);
            let lost = Vec::from_iter(health.unobtainable.iter().filter_map(number));
            let later = list.volumes_from(health.coverage.end).count() as u64;
            LocalHistory {
                listed: list.figures(),
                missing: health.missing.iter().filter_map(number).count() as u64,
                unindexed: list.figures_of(health.coverage.gaps).volumes + later,
                lost_rows: list.figures_of(lost.iter().copied()).rows,
                lost,
                damages: health.damages,
                error: health.error,
            }
        }))
    }

    /// Returns the holdings of each of these members, or `None` for one that does not answer.
    pub(crate) async fn holdings_of(
        &self,
        members: &[MemberSpec],
        shard: ShardId,
        deadline: Instant,
    ) -> BTreeMap<NodeId, Option<VolumeHoldings>> {
        let calls = Vec::from_iter(members.iter().map(|it| self.holdings_at(it, shard, deadline)));
        let answers = join_all(calls).await;
        members.iter().map(|member| member.node).zip(answers).collect()
    }

    /// Returns `None` only if every member says that it lacks a listed volume.
    pub(crate) async fn possible_copy(
        &self,
        shard: ShardId,
        name: VolumeName,
        deadline: Instant,
    ) -> Option<PossibleCopy> {
        // A volume that waits for a full disk is only in memory. A read also uncovers damage.
        let members = self.members();
        let reads = members.iter().map(|member| async move {
            match member.node == self.own() {
                true => runtime::timeout_at(deadline, self.own_volume(shard, name)).await.ok()?,
                false => self.volume_at(member, shard, name, deadline).await,
            }
        });
        let reads = join_all(Vec::from_iter(reads));
        let (copies, holdings) = join(reads, self.holdings_of(&members, shard, deadline)).await;
        members.iter().zip(copies).find_map(|(MemberSpec { node, .. }, copy)| {
            match holdings.get(node).and_then(Option::as_ref) {
                Some(it) if copy.is_some() || it.stored.contains(&name) => {
                    Some(PossibleCopy::StoredOn(*node))
                }
                Some(it) if name.number < it.coverage.end => None,
                Some(_) | None => Some(PossibleCopy::UnknownOn(*node)),
            }
        })
    }
}
