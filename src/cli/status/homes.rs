//! Notes the abilities that a cluster lacks with homes by item. An operator may have chosen them,
//! so the note is no finding: the exit code, the JSON and the line of a calm cluster stay.

use holdfast_ledger::Homes;

use super::alert::{StatusAlert, as_note, warning};
use super::view::NodeView;
use crate::cluster::SHOP_ABILITIES;

pub(super) fn note(cluster: &NodeView) -> Option<StatusAlert> {
    let shards = u16::try_from(cluster.shards.len()).ok().filter(|shards| *shards > 0)?;
    let homes = Homes { shards, rule: cluster.homes };
    let abilities = String::from_iter(SHOP_ABILITIES.map(|it| format!("\n         - {it}")));
    (!homes.keeps_tenants_whole()).then(|| {
        as_note(warning(
            "this cluster has homes by item",
            &format!("orders sell more slowly, and it lacks:{abilities}"),
            "if a shop needs any of these: holdfast regroup, which stops the nodes \
             (docs/operating/regroup.md)",
        ))
    })
}
