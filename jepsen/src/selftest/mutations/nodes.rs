//! Mutations of replicas, recovery times and membership.

use super::{MS, answered, any, fresh_place, later};
use crate::history::{Action, Event, History, HoldState, Kind, Process, Value};
use crate::rng::Rng;

pub(super) fn other_digest(history: &mut History, rng: &mut Rng) -> Option<()> {
    let at = any(history, rng, |_, e| e.f == Action::Digest)?;
    history.events[at].value.digest = Some("0123456789abcdef".to_owned());
    Some(())
}

/// Picks a replica's non-empty final list.
fn replica_list(history: &History, rng: &mut Rng) -> Option<usize> {
    any(history, rng, |_, e| {
        e.f == Action::Holds
            && e.value.consistency.as_deref() == Some("local")
            && e.value.rows.as_ref().is_some_and(|rows| !rows.is_empty())
    })
}

pub(super) fn lacks(history: &mut History, rng: &mut Rng) -> Option<()> {
    let at = replica_list(history, rng)?;
    let rows = history.events[at].value.rows.as_mut()?;
    let gone = rng.index(rows.len());
    rows.remove(gone);
    Some(())
}

pub(super) fn misses_an_event(history: &mut History, rng: &mut Rng) -> Option<()> {
    let mut table = history.events[replica_list(history, rng)?].clone();
    table.value.rows.as_mut()?.pop()?;
    table.value.note = Some(crate::consumer::TABLE.to_owned());
    (table.kind, table.process, table.f) = (Kind::Info, Process::observer(), Action::Note);
    history.events.push(table);
    Some(())
}

pub(super) fn differs(history: &mut History, rng: &mut Rng) -> Option<()> {
    let at = replica_list(history, rng)?;
    let rows = history.events[at].value.rows.as_mut()?;
    let at = rng.index(rows.len());
    rows[at].state = if rows[at].state == HoldState::Returned {
        HoldState::Released
    } else {
        HoldState::Returned
    };
    Some(())
}

pub(super) fn slow(history: &mut History, rng: &mut Rng) -> Option<()> {
    let at = any(history, rng, |_, e| e.f == Action::Recovered && e.value.shard.is_some())?;
    history.events[at].value.recovery_ms = Some(11_000);
    Some(())
}

pub(super) fn never(history: &mut History, rng: &mut Rng) -> Option<()> {
    let at = any(history, rng, |_, e| e.f == Action::Recovered)?;
    history.events[at].value.recovery_ms = None;
    Some(())
}

pub(super) fn served(history: &mut History, rng: &mut Rng) -> Option<()> {
    let at = any(history, rng, |_, e| e.f == Action::FaultStart && e.value.stayed_out.is_some())?;
    history.events[at].value.stayed_out = Some(false);
    Some(())
}

pub(super) fn endless(history: &mut History, rng: &mut Rng) -> Option<()> {
    let at = any(history, rng, |_, e| e.f == Action::Operation)?;
    history.events[at].value.recovery_ms = Some(60_000);
    Some(())
}

pub(super) fn never_done(history: &mut History, rng: &mut Rng) -> Option<()> {
    let at = any(history, rng, |_, e| e.f == Action::Operation)?;
    history.events[at].value.recovery_ms = None;
    Some(())
}

pub(super) fn lists_more(history: &mut History, rng: &mut Rng) -> Option<()> {
    let at = any(history, rng, |_, e| e.f == Action::Members)?;
    history.events[at].value.voters.as_mut()?.push(9);
    Some(())
}

pub(super) fn lists_nobody(history: &mut History, rng: &mut Rng) -> Option<()> {
    let at = any(history, rng, |_, e| e.f == Action::Members)?;
    history.events[at].value.voters = None;
    Some(())
}

pub(super) fn drained_leads(history: &mut History, rng: &mut Rng) -> Option<()> {
    let at = any(history, rng, |_, e| e.f == Action::Drained)?;
    history.events[at].value.leads = Some(1);
    Some(())
}

/// Picks the event that ends a drain.
fn rest_ends(history: &History, rng: &mut Rng) -> Option<usize> {
    any(history, rng, |_, e| e.f == Action::Drained && e.value.drained == Some(false))
}

/// Builds an observation of a new leader of shard 0, at the time of event `at`.
fn elected(history: &History, at: usize, term: u64, node: Option<u64>) -> Event {
    let value = Value { shard: Some(0), term: Some(term), leader: node, ..Value::default() };
    Event { f: Action::Leader, value, node, ..history.events[at].clone() }
}

/// The drained node is elected and has no successor for ten seconds.
pub(super) fn drained_elected(history: &mut History, rng: &mut Rng) -> Option<()> {
    let at = rest_ends(history, rng)?;
    let elected = elected(history, at, 9_999, history.events[at].node);
    later(history, at, 10_000);
    history.events.insert(at, elected);
    Some(())
}

/// The drained node takes over from a leader that has just made a change, and hands over soon.
pub(super) fn drained_stands(history: &mut History, rng: &mut Rng) -> Option<()> {
    let at = rest_ends(history, rng)?;
    let (time, node) = (history.events[at].time, history.events[at].node);
    let mut changes = answered(history);
    changes.retain(|(_, end)| {
        let event = &history.events[*end];
        let by_another = event.commit.is_some_and(|c| c.shard == 0 && Some(c.node) != node);
        fresh_place(event) && by_another
    });
    let (begin, end) = *rng.pick(&changes)?;
    let (first, next) = (elected(history, at, 9_999, node), elected(history, at, 10_000, Some(9)));
    let again = |event: usize, time: u64| {
        let process = Process::Client(9_999_999);
        Event { time, process, ..history.events[event].clone() }
    };
    let change = [again(begin, time), again(end, time + MS)];
    let leaders =
        [Event { time: time + 700 * MS, ..first }, Event { time: time + 1_000 * MS, ..next }];
    later(history, at, 2_000);
    history.events.splice(at..at, change.into_iter().chain(leaders));
    Some(())
}

/// A node exits unexpectedly.
pub(super) fn died(history: &mut History, rng: &mut Rng) -> Option<()> {
    let at = any(history, rng, |_, e| e.f == Action::Recovered && e.value.shard.is_none())?;
    let ended = Event { f: Action::Ended, ..history.events[at].clone() };
    history.events.insert(at, ended);
    Some(())
}

pub(super) fn removed_silent(history: &mut History, rng: &mut Rng) -> Option<()> {
    let at = any(history, rng, |_, e| e.f == Action::Removed)?;
    history.events[at].value.stayed_out = Some(false);
    Some(())
}

/// Picks the completion of a request to a removed node.
fn request_to_removed(history: &History, rng: &mut Rng) -> Option<usize> {
    let gone = history.events.iter().find(|e| e.f == Action::Removed)?;
    let (node, from) = (gone.node, gone.index);
    any(history, rng, |_, e| {
        e.f == Action::Stock && e.kind == Kind::Fail && e.node == node && e.index > from
    })
}

pub(super) fn removed_answers(history: &mut History, rng: &mut Rng) -> Option<()> {
    let at = request_to_removed(history, rng)?;
    let event = &mut history.events[at];
    (event.kind, event.error, event.value.status) = (Kind::Ok, None, Some(200));
    Some(())
}

pub(super) fn removed_refuses(history: &mut History, rng: &mut Rng) -> Option<()> {
    let at = request_to_removed(history, rng)?;
    let event = &mut history.events[at];
    (event.error, event.value.status) = (Some("sold-out".to_owned()), Some(409));
    Some(())
}
