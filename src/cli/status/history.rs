//! The line of `holdfast status` about history, and its note on damage. Nodes send the alerts.

use holdfast_server::http::HistoryReport;

use super::alert::{StatusAlert, as_note, warning};
use super::view::NodeView;
use crate::output::format::{counted, grouped, size};

fn sum(view: &NodeView, figure: fn(&HistoryReport) -> u64) -> u64 {
    view.history.iter().map(figure).sum()
}

/// Returns `None` while nothing is filed.
pub(super) fn summary(cluster: &NodeView) -> Option<String> {
    let volumes = counted(sum(cluster, |it| it.volumes) as usize, "volume");
    let rows = grouped(sum(cluster, |it| it.filed) as f64);
    let bytes = size(sum(cluster, |it| it.history_bytes));
    (!cluster.history.is_empty())
        .then(|| format!("history: {bytes} in {volumes}; filed orders and other rows: {rows}"))
}

/// Damage that was repaired leaves the exit code alone.
pub(super) fn notes(views: &[NodeView]) -> impl Iterator<Item = StatusAlert> {
    views.iter().filter_map(|view| {
        let damages = Some(sum(view, |it| it.damages)).filter(|count| *count > 0)?;
        let node = view.node;
        let files = counted(damages as usize, "file");
        Some(as_note(warning(
            &format!("node {node} has found {files} of history damaged or deleted"),
            "the node replaces such files by itself, but its disk may be failing",
            "on its machine: dmesg; journalctl -u holdfast -g history. A restart ends this finding",
        )))
    })
}
