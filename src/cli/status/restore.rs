//! Notes the steps after a restore that no alert covers. They leave the exit code alone, because a
//! cluster may be meant to have one node or no backup.

use serde_json::Value;

use super::shops::as_note;
use super::warning;
use crate::cli::json::JsonFields;

/// The notes end a week after the restore.
const AGE_MS_MAX: u64 = 7 * 86_400_000;

pub(super) fn notes(cluster: &Value, views: &[Value]) -> Vec<Value> {
    let mut open = Vec::new();
    if cluster["restore"]["age_ms"].as_u64().is_none_or(|ms| ms > AGE_MS_MAX) {
        return open;
    }
    if cluster.list("shards").iter().any(|shard| shard.list("voters").len() < 3) {
        open.push(warning(
            "the restored cluster has fewer than three voters",
            "the loss of one machine stops the sale",
            "start empty nodes, then: holdfast reopen --machines URL,URL",
        ));
    }
    if !views.iter().any(|view| view.has("backup_age_ms")) {
        open.push(warning(
            "the books may not go on yet",
            "an export stops at a restore, and the cluster cannot see whether it has passed that",
            "once for each tenant with books: holdfast sales export --to DIR --accept-gap",
        ));
        open.push(warning(
            "the restored cluster has no backup",
            "the old directory or prefix refuses a new cluster",
            "holdfast backup --to NEW_PLACE --follow, with your --encrypt-to",
        ));
    }
    open.into_iter().map(as_note).collect()
}
