//! Finds the shards that take no new order, because their leader lacks disk space or memory.

use holdfast_client::api::Shard;
use holdfast_server::http::AlertKind;

use super::view::NodeView;

const CAUSES: [(AlertKind, &str); 2] = [
    (AlertKind::ShortDisk, "its leader's disk is full"),
    (AlertKind::ShortMemory, "its leader's memory is nearly full"),
];

/// Describes each such shard. A follower's shortage stops no sale.
pub(super) fn stopped_shards(cluster: &NodeView, views: &[NodeView]) -> Vec<String> {
    let describe = |shard: &Shard| {
        let leader = views.iter().find(|view| Some(view.node) == shard.leader)?;
        let (_, cause) = CAUSES.iter().find(|(kind, _)| leader.reports(*kind))?;
        Some(format!("shard {} ({cause})", shard.shard))
    };
    cluster.shards.iter().filter_map(describe).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::status::fixtures::parsed;

    #[test]
    fn only_the_shortage_of_its_leader_stops_a_shard() {
        let shards = [1, 2, 3].map(|node| json!({"shard": node - 1, "leader": node}));
        let cluster = parsed(json!({"shards": shards}));
        let views = [(1, "short-disk"), (2, "other"), (3, "short-memory"), (4, "short-disk")]
            .map(|(node, kind)| parsed(json!({"node": node, "troubles": [{"kind": kind}]})));
        assert_eq!(
            stopped_shards(&cluster, &views),
            ["shard 0 (its leader's disk is full)", "shard 2 (its leader's memory is nearly full)"]
        );
    }
}
