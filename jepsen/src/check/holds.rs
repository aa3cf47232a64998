//! Holds: nothing acknowledged is lost, each ends once, none is confirmed past its deadline.

use super::index::{HistoryIndex, Observation, may_become};
use super::time::LedgerTimes;
use super::{Property, Report};
use crate::history::{Action, HoldState};

pub(super) fn check(indexed: &HistoryIndex<'_>, times: &LedgerTimes, report: &mut Report) {
    nothing_lost(indexed, report);
    ends_once(indexed, report);
    no_confirm_after_expiry(indexed, times, report);
}

fn nothing_lost(indexed: &HistoryIndex<'_>, report: &mut Report) {
    let outcome = report.of(Property::NothingLost);
    for (id, observations) in &indexed.holds {
        let Some(item) = indexed.item_of.get(id).and_then(|name| indexed.item(name)) else {
            continue;
        };
        let Some(last) = item.last else { continue };
        let acknowledged = observations
            .iter()
            .filter(|observation| indexed.ops[observation.op].f() != Action::Holds);
        let Some(newest) = acknowledged.max_by_key(|observation| observation.rank()) else {
            continue;
        };
        let found = last.iter().find(|row| row.id == **id);
        let Some(found) = found else {
            outcome.expect(false, || {
                format!("hold {id} is gone at the end: {}", indexed.ops[newest.op].show())
            });
            continue;
        };
        let on = found.revision >= newest.row.revision
            && may_become(newest.row.state, found.state)
            && found.quantity == newest.row.quantity;
        outcome.expect(on, || {
            let seen = indexed.ops[newest.op].show();
            format!("hold {id} regressed to {found:?} after: {seen}")
        });
    }
}

fn ends_once(indexed: &HistoryIndex<'_>, report: &mut Report) {
    let outcome = report.of(Property::HoldEndsOnce);
    for (id, observations) in &indexed.holds {
        let mut by_revision: Vec<&Observation<'_>> = observations.iter().collect();
        by_revision.sort_by_key(|observation| observation.rank());
        for pair in by_revision.windows(2) {
            let (a, b) = (pair[0], pair[1]);
            let fits = may_become(a.row.state, b.row.state);
            outcome.expect(fits, || {
                let (first, second) = (indexed.ops[a.op].show(), indexed.ops[b.op].show());
                format!(
                    "hold {id} was {:?}, then {:?}: {first}; {second}",
                    a.row.state, b.row.state
                )
            });
        }
    }
}

fn no_confirm_after_expiry(indexed: &HistoryIndex<'_>, times: &LedgerTimes, report: &mut Report) {
    let outcome = report.of(Property::NoConfirmAfterExpiry);
    for (id, observations) in &indexed.holds {
        let dead = |observation: &&Observation<'_>| observation.row.state == HoldState::Expired;
        let died = observations.iter().filter(dead).filter_map(|observation| observation.commit);
        let died = died.min_by_key(|commit| commit.index);
        for observation in observations {
            let op = indexed.ops[observation.op];
            let plain = op.f() == Action::Confirm && op.input().reacquire != Some(true);
            let (Some(commit), true) = (observation.commit, plain && op.is_fresh_change()) else {
                continue;
            };
            let time = times.known_at(commit);
            let late = time >= observation.row.expires_at;
            outcome.expect(!late, || {
                format!("hold {id} was confirmed at ledger time {time} or later: {}", op.show())
            });
            let dead_before = died.is_some_and(|died| died.index <= commit.index);
            outcome.expect(!dead_before, || {
                format!("hold {id} was seen expired at {died:?} and confirmed then: {}", op.show())
            });
        }
    }
}
