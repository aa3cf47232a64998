//! Assigns each shard a preferred leader.
//!
//! Shards are dealt round-robin to all voters, drained or not. Each shard of a drained voter has
//! its own fallback order. Draining or undraining a node therefore moves only that node's shards.

use std::collections::BTreeSet;

use holdfast_client::collect::CollectTree;
use holdfast_ledger::{NodeId, ShardId};

/// The voters, and which of them may lead.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LeaderPreference {
    /// Every voter, in the order of their ids.
    pub voters: BTreeSet<NodeId>,
    /// The voters that must not lead.
    pub drained: BTreeSet<NodeId>,
}

impl LeaderPreference {
    /// Creates a preference in which no voter is drained.
    pub fn of(voters: impl IntoIterator<Item = NodeId>) -> LeaderPreference {
        LeaderPreference { voters: voters.into_iter().collect_tree(), drained: BTreeSet::new() }
    }

    /// Returns a shard's preferred leader, or `None` if no voter may lead.
    pub fn preferred(&self, shard: ShardId) -> Option<NodeId> {
        let voters: Vec<NodeId> = self.voters.iter().copied().collect();
        let count = voters.len();
        let shard = usize::from(shard.0);
        let home = shard.checked_rem(count)?;
        // The fallbacks form a ring. Each further shard of the same voter starts one step later.
        let others = count - 1;
        let begin = shard / count;
        let ring = (0..others).map(|step| (home + 1 + (begin + step) % others) % count);
        let order = std::iter::once(home).chain(ring).filter_map(|at| voters.get(at));
        order.copied().find(|node| !self.drained.contains(node))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    const SHARDS: u16 = 24;

    fn nodes(count: u64) -> impl Iterator<Item = NodeId> {
        (1..=count).map(NodeId)
    }

    #[test]
    fn drain_moves_only_the_drained_nodes_shards_until_it_ends() {
        for count in 1..=6 {
            let all = LeaderPreference::of(nodes(count));
            for drained in 0..1_u64 << count {
                let drained: BTreeSet<NodeId> =
                    nodes(count).filter(|node| drained >> (node.0 - 1) & 1 == 1).collect();
                let before = LeaderPreference { drained: drained.clone(), ..all.clone() };
                for node in nodes(count).filter(|node| !drained.contains(node)) {
                    let mut after = before.clone();
                    after.drained.insert(node);
                    for shard in (0..SHARDS).map(ShardId) {
                        let (was, is) = (before.preferred(shard), after.preferred(shard));
                        if was == Some(node) {
                            assert!(is != was && is.is_none_or(|is| !after.drained.contains(&is)));
                        } else {
                            assert_eq!(was, is, "{shard}: {node} of {count}, {drained:?} before");
                        }
                    }
                }
            }
        }
    }

    #[test]
    fn shards_of_a_drained_node_are_shared_evenly() {
        for count in 2..=6 {
            for drained in nodes(count) {
                let turns = LeaderPreference {
                    drained: [drained].into(),
                    ..LeaderPreference::of(nodes(count))
                };
                let mut leads: BTreeMap<NodeId, u64> = BTreeMap::new();
                for shard in (0..SHARDS).map(ShardId) {
                    *leads.entry(turns.preferred(shard).expect("another")).or_default() += 1;
                }
                let (least, most) = (leads.values().min(), leads.values().max());
                let (least, most) = (least.expect("some"), most.expect("some"));
                assert!(most - least <= 2, "{drained} of {count}: {leads:?}");
            }
        }
    }
}
