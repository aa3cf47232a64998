//! Reports a cluster that sells nothing until it is upgraded.

use holdfast_ledger::SchemaVersion;

use super::alert::{AlertLevel, StatusAlert, warning};
use super::view::NodeView;

pub(super) fn alert(cluster: &NodeView) -> Option<StatusAlert> {
    let oldest = SchemaVersion::OLDEST_SERVED.0;
    let active = cluster.schema.filter(|it| it.active < oldest && cluster.takes_part())?.active;
    let alert = warning(
        &format!("the cluster has schema version {active}"),
        &format!("a node of this build sells nothing below version {oldest}"),
        "holdfast cluster upgrade (docs/operating/upgrade.md)",
    );
    Some(StatusAlert { severity: AlertLevel::Broken, ..alert })
}
