//! Notes the steps after a restore that no alert covers. They leave the exit code alone, because a
//! cluster may be meant to have one node or no backup.

use super::alert::{AlertLevel, StatusAlert, as_note, warning};
use super::view::NodeView;
use crate::output::format::listed;

/// The notes end a week after the restore, except that of paused order books.
const AGE_MS_MAX: u64 = 7 * 86_400_000;

/// Returns whether a recent restore or recovery has made the cluster.
pub(super) fn is_recent(cluster: &NodeView) -> bool {
    cluster.restore.as_ref().is_some_and(|restore| restore.age_ms <= AGE_MS_MAX)
}

pub(super) fn notes(cluster: &NodeView, views: &[NodeView]) -> Vec<StatusAlert> {
    let mut open = Vec::from_iter(paused_order_books(cluster));
    if !is_recent(cluster) {
        return open;
    }
    open.extend(few_voters(cluster));
    if !views.iter().any(|view| view.backup_age_ms.is_some()) {
        open.push(warning(
            "the books may not go on yet",
            "an export stops at a restore, and the cluster cannot see whether it has passed that",
            "if you keep books: holdfast sales export --tenant NAME --to DIR --accept-gap",
        ));
        open.push(warning(
            "the restored cluster has no backup",
            "the old directory or prefix refuses a new cluster",
            "holdfast backup --to NEW_PLACE --follow --encrypt-to PUBLIC_KEY",
        ));
    }
    open.into_iter().map(as_note).collect()
}

/// Until the reopening, puts the alerts in the order in which to act: anything broken, the paid
/// sales, the nodes, the items, and then the rest.
pub(super) fn sort_as_steps(
    alerts: &mut [StatusAlert],
    cluster: &NodeView,
    of_shops: Vec<StatusAlert>,
) {
    let Some(sales) = paused_order_books(cluster) else { return };
    let steps = Vec::from_iter([sales].into_iter().chain(few_voters(cluster)).chain(of_shops));
    alerts.sort_by_key(|alert| {
        let step = steps.iter().position(|step| step == alert).unwrap_or(steps.len());
        (alert.severity != AlertLevel::Broken, step)
    });
}

fn few_voters(cluster: &NodeView) -> Option<StatusAlert> {
    cluster.shards.iter().any(|shard| shard.voters.len() < 3).then(|| {
        as_note(warning(
            "the restored cluster has fewer than three voters",
            "the loss of one machine stops the sale",
            "start empty nodes, then: holdfast reopen --machines URL,URL",
        ))
    })
}

fn paused_order_books(cluster: &NodeView) -> Option<StatusAlert> {
    let tenants = &cluster.restore.as_ref().filter(|it| !it.order_books.is_empty())?.order_books;
    Some(as_note(warning(
        &format!("the orders of these tenants are paused: {}", listed(tenants.iter())),
        "after a restore, no order is placed, sold or ended until an item of its tenant resumes. \
         From then on, the units of a lost paid sale can sell again (a regroup loses none)",
        "first, unless --sales has recorded them all: holdfast sales record --from PAID_CSV. Then \
         resume the items. For a tenant without items: holdfast reopen --orders",
    )))
}
