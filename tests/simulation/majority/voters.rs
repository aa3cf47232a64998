//! Finds the sets of machines that are a majority, also while the voters change.

use std::collections::BTreeSet;

use holdfast_ledger::{NodeId, OperationKind, Roster, RosterRole};
use rand::RngExt as _;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom as _;

use crate::simulation::world::World;

/// Draws a majority without a machine to spare. In most seeds it avoids the busiest leader.
/// Returns `None` if too many machines are lost.
pub(super) fn draw_majority(world: &World, rng: &mut SmallRng) -> Option<Vec<usize>> {
    let mut candidates = world.members_at();
    candidates.shuffle(rng);
    if rng.random_ratio(2, 3) {
        candidates.sort_by_key(|at| std::cmp::Reverse(world.leads(*at)));
    }
    let mut majority = candidates.clone();
    for spare in candidates {
        let others: Vec<usize> = majority.iter().copied().filter(|at| *at != spare).collect();
        if is_majority(world, &others) {
            majority = others;
        }
    }
    is_majority(world, &majority).then_some(majority)
}

/// Returns whether the machines are a majority of every set of voters that may count.
pub(super) fn is_majority(world: &World, machines: &[usize]) -> bool {
    if machines.iter().any(|at| world.is_lost(*at)) {
        return false;
    }
    let nodes: BTreeSet<NodeId> = machines.iter().map(|at| world.machines[*at].node_id()).collect();
    let sets = voter_sets(world);
    !sets.is_empty() && sets.iter().all(|set| 2 * set.intersection(&nodes).count() > set.len())
}

/// Returns the voters of every running replica, and those before and after a running change.
fn voter_sets(world: &World) -> Vec<BTreeSet<NodeId>> {
    let members = world.members_at();
    let rosters = members.iter().filter_map(|at| world.roster(*at));
    let roster = rosters.max_by_key(|roster| roster.revision).unwrap_or_default();
    let replicas = members.iter().filter_map(|at| world.status(*at)).flat_map(|node| node.shards);
    let mut sets: Vec<BTreeSet<NodeId>> =
        replicas.map(|replica| replica.voters.into_iter().collect()).collect();
    sets.push(roster.seated(RosterRole::Voter).collect());
    sets.retain(|set| !set.is_empty());
    sets.iter().flat_map(|set| both_ends(set, &roster)).collect()
}

/// Splits a replica's voters, which may be the union of a joint membership.
fn both_ends(voters: &BTreeSet<NodeId>, roster: &Roster) -> [BTreeSet<NodeId>; 2] {
    let (mut with, mut without) = (voters.clone(), voters.clone());
    if let Some((_, change)) = roster.running()
        && !matches!(change.kind, OperationKind::Drain | OperationKind::Undrain)
    {
        with.insert(change.node);
        without.remove(&change.node);
        if let Some(replaced) = change.replaces {
            with.remove(&replaced);
            without.insert(replaced);
        }
    }
    [with, without]
}
