//! The line and the notes of `holdfast status` about memory.

use holdfast_server::http::AlertKind;

use super::alert::{StatusAlert, as_note, warning};
use super::view::NodeView;
use crate::output::format::size;

/// The share of its limit above which a node gets a note, as in the alert `HoldfastMemoryHigh`.
const PERCENT_MAX: u64 = 75;

/// The memory of one node.
struct NodeMemory<'a> {
    view: &'a NodeView,
    resident: u64,
    limit: u64,
    percent: u64,
}

impl NodeMemory<'_> {
    fn of(view: &NodeView) -> Option<NodeMemory<'_>> {
        let resident = view.memory_resident_bytes?;
        let limit = view.memory_limit_bytes?;
        let percent = resident.saturating_mul(100).checked_div(limit)?;
        Some(NodeMemory { view, resident, limit, percent })
    }

    fn text(&self) -> String {
        format!("{} of {} ({} %)", size(self.resident), size(self.limit), self.percent)
    }
}

/// Describes the node that is nearest to its memory limit.
pub(super) fn fullest(views: &[NodeView]) -> Option<String> {
    let all = views.iter().filter_map(NodeMemory::of);
    let memory = all.max_by_key(|it| (it.percent, it.resident))?;
    let NodeView { node, retained_records, .. } = memory.view;
    let retained = retained_records.map(|count| format!("; retained records: {count}"));
    let retained = retained.unwrap_or_default();
    Some(format!("memory: {} on node {node}, the fullest{retained}", memory.text()))
}

/// Returns a note for each node that is near its limit. It fails no check, because the remedy is a
/// restart, and a rolling restart waits for `status`. A node that refuses orders reports that
/// itself.
pub(super) fn notes(views: &[NodeView]) -> Vec<StatusAlert> {
    let note = |memory: NodeMemory<'_>| {
        as_note(warning(
            &format!("node {}: its memory runs short: {}", memory.view.node, memory.text()),
            "the kernel kills a node at its limit, and all nodes fill alike",
            "raise the limit, and restart one node at a time: docs/operating/sizing.md",
        ))
    };
    let selling = views.iter().filter(|view| !view.reports(AlertKind::ShortMemory));
    let all = selling.filter_map(NodeMemory::of);
    all.filter(|memory| memory.percent >= PERCENT_MAX).map(note).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_gets_a_note_from_three_quarters_of_its_limit() {
        let view = |node, resident_mib: u64| NodeView {
            node,
            memory_resident_bytes: Some(resident_mib << 20),
            memory_limit_bytes: Some(100 << 20),
            ..NodeView::default()
        };
        let found = notes(&[view(1, 74), view(2, 97), NodeView::default()]);
        assert_eq!(found.len(), 1);
        assert!(found[0].is_note() && found[0].what.starts_with("node 2: its memory runs short"));
    }
}
