//! Determines whether a majority survives, in which case no recovery is needed.

use std::collections::BTreeSet;

use holdfast_client::collect::CollectTree;
use holdfast_ledger::{NodeId, Roster, RosterRole};
use serde::Serialize;

use super::SourceDirectory;

/// The cluster's voters, and those that can be restarted as they are.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Voters {
    /// All voters recorded in the directories.
    pub all: BTreeSet<NodeId>,
    /// The voters whose directories were given, have intact logs and are neither retired nor
    /// removed.
    pub sound: BTreeSet<NodeId>,
    /// Whether these are a majority in every shard.
    pub is_majority: bool,
}

impl Voters {
    /// Counts the voters among the `sound` sources. `members` are the nodes on record outside the
    /// roster.
    pub(super) fn count<'a>(
        sound: impl Iterator<Item = &'a SourceDirectory>,
        members: BTreeSet<NodeId>,
        roster: &Roster,
    ) -> Voters {
        let sound = sound.map(|source| source.identity.node).collect_tree();
        // If the membership never changed, all founding members vote.
        if roster.revision == 0 {
            return tally(members, &[], &sound);
        }
        let running = roster.running().map(|(_, one)| one);
        let moving = running.into_iter().flat_map(|one| [Some(one.node), one.replaces]);
        let moving: Vec<NodeId> = moving.flatten().collect();
        tally(roster.seated(RosterRole::Voter).collect_tree(), &moving, &sound)
    }
}

/// Counts the votes. Of the `moving` nodes, which the running operation affects, one votes, and
/// possibly a different one in each shard. They never count as present, and at most one counts as
/// missing.
fn tally(all: BTreeSet<NodeId>, moving: &[NodeId], here: &BTreeSet<NodeId>) -> Voters {
    let sure = all.iter().filter(|node| !moving.contains(node));
    let (present, absent): (Vec<&NodeId>, Vec<&NodeId>) =
        sure.partition(|node| here.contains(node));
    let missing = usize::from(moving.iter().any(|node| !here.contains(node)));
    let is_majority = present.len() > absent.len() + missing;
    let sound = here.intersection(&all).copied().collect_tree();
    Voters { all, sound, is_majority }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    #[test]
    fn more_than_half_of_the_voters_are_a_majority() {
        for (all, here, is_majority) in [
            (&[1, 2, 3][..], &[1, 3][..], true),
            (&[1, 2, 3], &[2], false),
            (&[1, 2, 3, 4], &[1, 2], false),
            (&[1, 2, 3], &[3, 8, 9], false),
            (&[1], &[1], true),
            (&[], &[], false),
        ] {
            let tallied = tally(nodes(all), &[], &nodes(here));
            assert_eq!(tallied.is_majority, is_majority, "{here:?} of {all:?}");
        }
    }

    /// While node 4 replaces node 3, shards differ in which of them votes.
    #[test]
    fn node_that_is_being_replaced_does_not_make_a_majority() {
        let moving = [NodeId(4), NodeId(3)];
        let tallied = |here: &[u64]| tally(nodes(&[1, 2, 4]), &moving, &nodes(here)).is_majority;
        assert!(!tallied(&[1, 4]) && !tallied(&[1, 3]));
        assert!(tallied(&[1, 2]), "they are two of three, whoever the third is");
    }
}
