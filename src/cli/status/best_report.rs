//! Chooses, for each shard, the best-informed of the nodes' reports.
//!
//! A follower still names a leader that has lost its quorum, and a stale node names one of a past
//! term. Only a leader knows whether it grants, and a fresh quorum proves its term current.

use holdfast_client::api::Shard;

use super::view::NodeView;

/// The members of a shard's report that describe the shard, and not the reporting replica.
const SHARED_MEMBERS: [&str; 5] = ["leader", "term", "paused", "voters", "learners"];

/// How much a report knows. Later fields only break ties.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Authority {
    is_granting_leader: bool,
    term: u64,
    is_leader: bool,
    sees_grants: bool,
}

impl Authority {
    fn of(view: &NodeView, report: &Shard) -> Authority {
        let is_leader = report.leader == Some(view.node);
        let sees_grants = report.leader.is_some() && report.paused.is_none();
        let is_granting_leader = is_leader && sees_grants;
        Authority { is_granting_leader, term: report.term, is_leader, sees_grants }
    }
}

/// Replaces the state of each of the shown view's shards by any better-informed report.
pub(super) fn adopt_best_reports(cluster: &mut NodeView, views: &[NodeView]) {
    for at in 0..cluster.shards.len() {
        let mut best = Authority::of(cluster, &cluster.shards[at]);
        for view in views.iter().filter(|view| view.takes_part()) {
            let Some(report) = view.shards.get(at) else { continue };
            let authority = Authority::of(view, report);
            if authority > best {
                best = authority;
                adopt(cluster, view, at);
            }
        }
    }
}

/// Copies a shard's state, also into the body that `--json` prints.
fn adopt(cluster: &mut NodeView, view: &NodeView, at: usize) {
    let Shard { leader, term, paused, voters, learners, .. } = view.shards[at].clone();
    let shown = &mut cluster.shards[at];
    *shown = Shard { leader, term, paused, voters, learners, ..shown.clone() };
    for member in SHARED_MEMBERS {
        cluster.raw["shards"][at][member] = view.raw["shards"][at][member].clone();
    }
}

/// Returns a key by which the view with the newest list of members sorts last.
pub(super) fn recency(view: &NodeView) -> Option<u64> {
    view.shards.first().filter(|_| view.takes_part()).map(|shard| shard.applied)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::status::fixtures::parsed;

    fn view(node: u64, shard: Value) -> NodeView {
        let raw = json!({"cluster_id": "c", "node": node, "shards": [shard]});
        NodeView { raw: raw.clone(), ..parsed(raw) }
    }

    fn merged(views: &[NodeView]) -> NodeView {
        let mut cluster = views[0].clone();
        adopt_best_reports(&mut cluster, views);
        cluster
    }

    #[test]
    fn leader_without_a_quorum_overrules_the_follower_that_hears_it() {
        let follower = view(2, json!({"leader": 1, "term": 4}));
        let leader = view(1, json!({"leader": 1, "term": 4, "paused": "quorum-lost"}));
        let cluster = merged(&[follower, leader]);
        assert_eq!(cluster.unavailable_shards(), ["shard 0 is paused (quorum-lost)"]);
        assert_eq!(cluster.raw["shards"][0]["paused"], "quorum-lost");
    }

    #[test]
    fn newer_term_overrules_a_deposed_leader_and_its_voters() {
        let stale = json!({"leader": 1, "term": 4, "paused": "quorum-lost", "voters": [1, 2, 3]});
        let newer = json!({"leader": 5, "term": 6, "voters": [1, 4, 5]});
        let cluster = merged(&[view(1, stale), view(4, newer)]);
        assert!(cluster.unavailable_shards().is_empty());
        assert_eq!(cluster.shards[0].voters, [1, 4, 5]);
    }

    #[test]
    fn leader_that_grants_overrules_a_lonely_candidate() {
        let candidate = view(3, json!({"term": 9, "paused": "quorum-lost"}));
        let cluster = merged(&[candidate, view(1, json!({"leader": 1, "term": 4}))]);
        assert!(cluster.unavailable_shards().is_empty());
    }
}
