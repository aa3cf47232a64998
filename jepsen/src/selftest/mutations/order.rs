//! Mutations of commit points and of ledger time.

use std::collections::BTreeMap;

use super::{any, fresh_place, row_mut};
use crate::history::{Event, History, Kind, Process};
use crate::rng::Rng;

pub(super) fn two_leaders(history: &mut History, rng: &mut Rng) -> Option<()> {
    let at = any(history, rng, |at, e| {
        let Some(commit) = e.commit else { return false };
        let same = |(b, o): (usize, &Event)| {
            b != at
                && o.kind != Kind::Info
                && o.commit.is_some_and(|c| (c.shard, c.index) == (commit.shard, commit.index))
        };
        history.events.iter().enumerate().any(same)
    })?;
    let commit = history.events[at].commit.as_mut()?;
    commit.node = commit.node % 3 + 1;
    Some(())
}

pub(super) fn leaders_back(history: &mut History, rng: &mut Rng) -> Option<()> {
    let highest = |shard: u64| {
        let of = history.events.iter().filter_map(|e| e.commit).filter(|c| c.shard == shard);
        of.map(|c| c.index).max().unwrap_or(0)
    };
    let at = any(history, rng, |_, e| e.commit.is_some_and(|c| c.index < highest(c.shard)))?;
    let commit = history.events[at].commit?;
    for event in &mut history.events {
        if let Some(c) = event.commit.as_mut()
            && (c.shard, c.index) == (commit.shard, commit.index)
        {
            c.term += 1_000;
        }
    }
    Some(())
}

/// Returns the invocation and completion positions of answered operations.
pub(super) fn answered(history: &History) -> Vec<(usize, usize)> {
    let mut open: BTreeMap<Process, usize> = BTreeMap::new();
    let mut found = Vec::new();
    for (at, event) in history.events.iter().enumerate().filter(|(_, e)| e.f.is_call()) {
        if event.kind == Kind::Invoke {
            open.insert(event.process.clone(), at);
        } else if let Some(begin) = open.remove(&event.process)
            && event.commit.is_some()
        {
            found.push((begin, at));
        }
    }
    found
}

pub(super) fn from_the_past(history: &mut History, rng: &mut Rng) -> Option<()> {
    let mut ops = answered(history);
    ops.retain(|(_, end)| history.events[*end].value.consistency.as_deref() != Some("local"));
    let (_, early) = *rng.pick(&ops)?;
    let commit = history.events[early].commit?;
    let later: Vec<(usize, usize)> = ops
        .into_iter()
        .filter(|(begin, end)| {
            let event = &history.events[*end];
            *begin > early
                && event.commit.is_some_and(|c| c.shard == commit.shard)
                && event.value.consistency.as_deref() != Some("local")
        })
        .collect();
    let (_, at) = *rng.pick(&later)?;
    history.events[at].commit.as_mut()?.index = commit.index.checked_sub(1)?;
    Some(())
}

pub(super) fn time_back(history: &mut History, rng: &mut Rng) -> Option<()> {
    let at = any(history, rng, |_, e| {
        let later = |o: &Event| {
            fresh_place(o)
                && e.commit
                    .zip(o.commit)
                    .is_some_and(|(a, b)| a.shard == b.shard && a.index < b.index)
        };
        // Another placement in the same entry would supply the true time.
        let alone =
            history.events.iter().filter(|o| fresh_place(o) && o.commit == e.commit).count();
        fresh_place(e) && alone == 1 && history.events.iter().any(later)
    })?;
    row_mut(history, at).placed_at += 1_000_000;
    Some(())
}

/// Ledger time jumps ahead by a minute.
pub(super) fn time_leaps(history: &mut History, rng: &mut Rng) -> Option<()> {
    let leaps = any(history, rng, |_, e| fresh_place(e))?;
    let from = row_mut(history, leaps).placed_at;
    let before = |e: &Event| fresh_place(e) && e.value.row.iter().any(|row| row.placed_at < from);
    history.events.iter().any(before).then_some(())?;
    for event in &mut history.events {
        let rows = event.value.row.iter_mut().chain(event.value.rows.iter_mut().flatten());
        for row in rows.filter(|row| row.placed_at >= from) {
            row.placed_at += 60_000;
            row.expires_at += 60_000;
        }
    }
    Some(())
}
