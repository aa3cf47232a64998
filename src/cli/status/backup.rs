//! Notes a backup that has stopped. The exit code stays, because a backup may be weekly or taken
//! once, and a rolling restart waits for code 0. The limits are those of the alert rules.

use super::alert::{StatusAlert, as_note, warning};
use super::view::NodeView;
use crate::output::format::span;

/// A day, and two hours for the nightly job itself.
const AGE_MS_MAX: u64 = 26 * 3_600_000;
/// Enough for a restart of the following job.
const OVERDUE_MS_MAX: u64 = 5 * 60_000;

pub(super) fn notes(cluster: &NodeView) -> impl Iterator<Item = StatusAlert> {
    let old = cluster.backup_age_ms.filter(|ms| *ms > AGE_MS_MAX).map(|ms| {
        warning(
            &format!("the last backup is {} old", span(ms)),
            "a restore would lose every change since then",
            "read the job's output (journalctl -u holdfast-backup), mend the cause, and run it",
        )
    });
    let overdue = cluster.backup_overdue_ms.filter(|ms| *ms > OVERDUE_MS_MAX).map(|ms| {
        warning(
            &format!("the next file of `backup --follow` is {} overdue", span(ms)),
            "the job has ended or cannot store its files, so a restore would lose recent sales",
            "read its output (journalctl -u holdfast-backup-follow), and mend the cause. If you \
             have ended the job on purpose, this finding ends after a week",
        )
    });
    old.into_iter().chain(overdue).map(as_note)
}
