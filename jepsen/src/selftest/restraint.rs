//! A valid script of leaders that stay and of a barred node, and falsifications of it.

use super::majority::mark;
use super::mutations::Mutation;
use super::stock_keeping::lies;
use crate::history::{Action, History, Value};

pub(super) const LEADER_MUTATIONS: &[Mutation] = lies! {
    "a shard moves twice": lead(108, 0, 1);
};

pub(super) const BAR_MUTATIONS: &[Mutation] = lies! {
    "the replacement is barred": bar(140, 4);
    "a node that only lost packets is barred": bar(140, 3);
};

/// Node 3 loses packets from 100 s to 112 s, in which each shard moves once. Then node 2 is put
/// back to an old copy, and replaced by node 4.
pub(super) fn history() -> History {
    let mut history = History::default();
    for (id, name, nodes, from_s, until_s) in
        [(1, "lossy-follower", vec![3], 100, 112), (2, "old-copy", vec![2, 4], 130, 132)]
    {
        let fault = Value {
            fault: Some(name.to_owned()),
            fault_id: Some(id),
            nodes: Some(nodes),
            effective: Some(true),
            ..Value::default()
        };
        mark(&mut history, from_s, Action::FaultStart, fault.clone());
        mark(&mut history, until_s, Action::FaultStop, fault);
    }
    for (second, shard, leader) in [(99, 0, 1), (104, 0, 2), (105, 1, 2), (113, 0, 1)] {
        lead(&mut history, second, shard, leader);
    }
    bar(&mut history, 125, 2);
    history
}

fn lead(history: &mut History, second: u64, shard: u64, leader: u64) -> Option<()> {
    let value =
        Value { shard: Some(shard), term: Some(second), leader: Some(leader), ..Value::default() };
    observe(history, second, Action::Leader, leader, value)
}

fn bar(history: &mut History, second: u64, node: u64) -> Option<()> {
    observe(history, second, Action::Barred, node, Value::default())
}

fn observe(history: &mut History, second: u64, f: Action, node: u64, value: Value) -> Option<()> {
    mark(history, second, f, value);
    history.events.last_mut()?.node = Some(node);
    history.events.sort_by_key(|event| event.time);
    super::renumber(&mut history.events);
    Some(())
}
