//! Reports a cluster that stays below the newest schema version, and so lacks its rules.

use holdfast_ledger::SchemaVersion;

use super::alert::{StatusAlert, as_note, warning};
use super::view::NodeView;
use crate::output::format::{listed, span};

/// How long an operator may keep the way back open before `status` fails, in ms.
const TRIAL_MS: u64 = 14 * 86_400_000;

pub(super) fn finding(cluster: &NodeView, views: &[NodeView]) -> Option<StatusAlert> {
    let active = cluster.active_schema();
    let members = || views.iter().filter(|view| view.takes_part());
    let newest = members().map(NodeView::newest_schema).fold(SchemaVersion::NEWEST.0, u16::max);
    if active >= newest {
        return None;
    }
    let what = format!("the cluster has schema version {active}, and the newest is {newest}");
    let why = "the rules of the newer version do not protect its sales yet";
    let older = members().filter(|view| view.newest_schema() < newest).map(|view| view.node);
    let older = listed(older);
    if !older.is_empty() {
        let why = format!("{why}: node {older} has an older build, or sets node.schema_max");
        let act = "once all nodes read the newest version: holdfast cluster upgrade";
        return Some(as_note(warning(&what, &why, act)));
    }
    let waited_ms = members().map(|view| view.upgradable_for_ms.unwrap_or(0)).min().unwrap_or(0);
    if waited_ms < TRIAL_MS {
        let left = span(TRIAL_MS - waited_ms);
        let act = format!("within {left}, once you need no downgrade: holdfast cluster upgrade");
        return Some(as_note(warning(&what, why, &act)));
    }
    let act = format!(
        "holdfast cluster upgrade. To keep a downgrade possible instead, set node.schema_max = \
         {active} on a node"
    );
    Some(warning(&what, why, &act))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::status::fixtures::parsed;

    #[test]
    fn status_fails_two_weeks_after_the_last_old_build() {
        let newest = SchemaVersion::NEWEST.0;
        let node = |active: u16, reads: u16, waited_ms: u64| {
            parsed(json!({"cluster_id": "c", "node": 1, "upgradable_for_ms": waited_ms,
                "schema": {"active": active, "reads": {"oldest": 1, "newest": reads}}}))
        };
        let fails = |other: NodeView| {
            let views = [other, node(newest - 1, newest, TRIAL_MS)];
            finding(&views[0], &views).map(|found| !found.is_note())
        };
        assert_eq!(fails(node(newest, newest, 0)), None);
        assert_eq!(fails(node(newest - 1, newest - 1, TRIAL_MS)), Some(false));
        assert_eq!(fails(node(newest - 2, newest - 1, TRIAL_MS)), Some(false));
        assert_eq!(fails(node(newest - 1, newest, TRIAL_MS - 1)), Some(false));
        assert_eq!(fails(node(newest - 1, newest, TRIAL_MS)), Some(true));
    }
}
