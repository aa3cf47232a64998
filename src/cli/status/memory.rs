//! The line of `holdfast status` about memory.

use super::view::NodeView;
use crate::output::format::size;

/// Describes the node that is nearest to its memory limit. Older nodes report no figures.
pub(super) fn fullest(views: &[NodeView]) -> Option<String> {
    let figures = views.iter().filter_map(|view| {
        let resident = view.memory_resident_bytes?;
        let limit = view.memory_limit_bytes?;
        let percent = resident.saturating_mul(100).checked_div(limit)?;
        Some((percent, resident, limit, view))
    });
    let (percent, resident, limit, NodeView { node, retained_records, .. }) =
        figures.max_by_key(|it| (it.0, it.1))?;
    let (resident, limit) = (size(resident), size(limit));
    let retained = retained_records.map(|count| format!("; retained records: {count}"));
    let retained = retained.unwrap_or_default();
    Some(format!(
        "memory: {resident} of {limit} ({percent} %) on node {node}, the fullest{retained}"
    ))
}
