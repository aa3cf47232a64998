//! Reports a cluster that sells nothing until it is upgraded.

use holdfast_ledger::SchemaVersion;

use super::alert::{AlertLevel, StatusAlert, warning};
use super::view::NodeView;

pub(super) fn awaits_upgrade(cluster: &NodeView) -> bool {
    let is_old = cluster.schema.is_some_and(|it| it.active < SchemaVersion::OLDEST_SERVED.0);
    is_old && cluster.takes_part()
}

pub(super) fn alert(cluster: &NodeView) -> Option<StatusAlert> {
    if !awaits_upgrade(cluster) {
        return None;
    }
    let alert = warning(
        &format!("the cluster has schema version {}", cluster.active_schema()),
        &format!(
            "a node of this build sells nothing below version {}",
            SchemaVersion::OLDEST_SERVED
        ),
        "holdfast cluster upgrade (docs/operating/upgrade.md)",
    );
    Some(StatusAlert { severity: AlertLevel::Broken, ..alert })
}
