//! Findings about a cluster whose times differ from its members' clocks.

use holdfast_ledger::SchemaVersion;
use jiff::SignedDuration;

use super::alerts::{AlertKind, NodeAlert, SET_CLOCK, warning};
use crate::service::NodeStatus;
use crate::shard::TimeError;

/// A smaller error of ledger time is gone within two hours, and is not reported. In ms.
const LEDGER_ERROR_MS_MAX: u64 = 60_000;

pub(super) fn alert(status: &NodeStatus, error: TimeError) -> Option<NodeAlert> {
    // The leader corrects the calendar at the tolerance itself.
    if error.calendar_ms.unsigned_abs() > 2 * status.clocks.offset_ms_max {
        return Some(calendar_alert(status, error));
    }
    if error.ledger_ms.unsigned_abs() <= LEDGER_ERROR_MS_MAX {
        return None;
    }
    let alert = warning(
        format!("ledger time is {} the clocks, after a step of theirs", distance(error.ledger_ms)),
        "sale windows follow the clocks, and holds last as long as they should. The times in \
         answers and events are wrong by that much, and a draw may open that much later",
        "nothing: the distance shrinks by 14 minutes a day. Let programs use `expires_in_ms`",
    );
    Some(NodeAlert { kind: AlertKind::LedgerTime, ..alert })
}

fn calendar_alert(status: &NodeStatus, error: TimeError) -> NodeAlert {
    let what = format!("the cluster's time is {} most of its clocks", distance(error.calendar_ms));
    if error.is_disputed {
        return warning(
            what,
            "a node contradicts those clocks, and may be the one that is right. The cluster sells \
             on its old time until all agree",
            SET_CLOCK,
        );
    }
    let act = if status.schema.active < SchemaVersion::CALENDAR {
        "holdfast cluster upgrade"
    } else {
        "wait a second and check again"
    };
    warning(what, "sales open and close at the wrong time", act)
}

/// Rounds to whole minutes from one on, so that all leaders report the same text.
fn distance(ms: i64) -> String {
    let seconds = ms.saturating_abs().saturating_add(500) / 1_000;
    let seconds = if seconds < 60 { seconds } else { (seconds + 30) / 60 * 60 };
    let side = if ms > 0 { "ahead of" } else { "behind" };
    format!("{:#} {side}", SignedDuration::from_secs(seconds))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_calendar_is_a_fault_and_wrong_ledger_time_alone_is_a_note() {
        let mut status = NodeStatus::default();
        status.clocks.offset_ms_max = 2_000;
        let found = |ledger_ms, calendar_ms| {
            let alert = alert(&status, TimeError { ledger_ms, calendar_ms, is_disputed: true })?;
            Some((alert.kind, alert.what))
        };
        assert_eq!(found(60_000, -4_000), None);
        let behind = "the cluster's time is 8h behind most of its clocks".to_owned();
        assert_eq!(found(-28_800_004, -28_800_004), Some((AlertKind::Other, behind)));
        let ahead = "ledger time is 1h 1m ahead of the clocks, after a step of theirs".to_owned();
        assert_eq!(found(3_650_000, 5), Some((AlertKind::LedgerTime, ahead)));
    }
}
