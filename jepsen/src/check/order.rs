//! Checks log positions against leader ids and real time.

use std::collections::BTreeMap;

use super::index::HistoryIndex;
use super::{Property, Report};
use crate::history::{Commit, Op};

pub(super) fn check(indexed: &HistoryIndex<'_>, report: &mut Report) {
    leaders(indexed, report);
    real_time(indexed, report);
}

fn leaders(indexed: &HistoryIndex<'_>, report: &mut Report) {
    let mut at_index: BTreeMap<(u64, u64), ((u64, u64), Op<'_>)> = BTreeMap::new();
    let outcome = report.of(Property::OneLeaderPerIndex);
    for op in &indexed.ops {
        let Some(Commit { shard, index, term, node }) = op.commit() else { continue };
        let leader = (term, node);
        let (known, first) = at_index.entry((shard, index)).or_insert((leader, *op));
        outcome.expect(*known == leader, || {
            format!(
                "index {index} of shard {shard} has two leaders: {}; {}",
                first.show(),
                op.show()
            )
        });
    }
    let outcome = report.of(Property::LeadersInOrder);
    let mut before: Option<((u64, u64), (u64, u64))> = None;
    for ((shard, index), (leader, op)) in &at_index {
        if let Some(((_, last_index), last)) = before.filter(|((on, _), _)| on == shard) {
            outcome.expect(last <= *leader, || {
                format!(
                    "shard {shard}: {last:?} leads at {last_index}, {leader:?} at {index}: {}",
                    op.show()
                )
            });
        }
        before = Some(((*shard, *index), *leader));
    }
}

/// Checks that a request observes at least the log position of every earlier response. Local reads
/// are exempt: they may be stale, or briefly ahead of the leader's applied state.
fn real_time(indexed: &HistoryIndex<'_>, report: &mut Report) {
    let outcome = report.of(Property::RealTimeOrder);
    // Invocations (0) and completions (1) in time order.
    let mut moments: Vec<(u64, u8, usize)> = Vec::new();
    for (at, op) in indexed.ops.iter().enumerate() {
        if let (Some(_), Some(done), false) = (op.commit(), op.done, op.is_local()) {
            moments.push((op.invoke.time, 0, at));
            moments.push((done.time, 1, at));
        }
    }
    moments.sort_unstable();
    let mut highest: BTreeMap<u64, (u64, usize)> = BTreeMap::new();
    let mut known_before: BTreeMap<usize, (u64, usize)> = BTreeMap::new();
    for (_, moment, at) in moments {
        let op = indexed.ops[at];
        let commit = op.commit().expect("filtered above");
        if moment == 0 {
            if let Some(known) = highest.get(&commit.shard) {
                known_before.insert(at, *known);
            }
            continue;
        }
        if let Some((known, other)) = known_before.remove(&at) {
            // A new entry must follow every entry acknowledged before the request.
            let fresh = op.is_fresh_change();
            let fits = commit.index > known || (commit.index == known && !fresh);
            outcome.expect(fits, || {
                let earlier = indexed.ops[other].show();
                format!("index {known} was answered before: {earlier}; then: {}", op.show())
            });
        }
        let highest = highest.entry(commit.shard).or_insert((commit.index, at));
        if highest.0 < commit.index {
            *highest = (commit.index, at);
        }
    }
}
