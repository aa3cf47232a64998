//! A valid script of a shard without a majority, and falsifications of it.

use super::mutations::Mutation;
use super::stock_keeping::lies;
use super::verbs::{edit, push};
use crate::history::Kind::{Fail, Info, Ok};
use crate::history::{Action, History, Kind, Value};
use crate::workload::Workload;

pub(super) const PAUSE_MUTATIONS: &[Mutation] = lies! {
    "another shard's tenant pauses": edit("other tenant", |e| e.kind = Fail);
    "another shard's tenant gets no answer": edit("other tenant", |e| e.kind = Info);
    "another shard's bucket pauses": edit("other bucket", |e| e.kind = Fail);
    "the shard's own bucket grants": edit("own bucket", |e| e.kind = Ok);
    "the shard's own tenant is granted": edit("own tenant", |e| e.kind = Ok);
};

/// Shard 0 loses its majority. The grants before and after the fault must not count.
pub(super) fn history() -> History {
    let mut history = History::default();
    let probes = [
        ("own tenant", "cap", 0, Fail),
        ("own bucket", "ticket", 0, Info),
        ("election", "shirt", 1, Fail),
        ("other tenant", "shirt", 1, Ok),
        ("other bucket", "ticket", 1, Ok),
    ];
    let granted = probes.map(|(_, item, shard, _)| ("calm", item, shard, Ok));
    place(&mut history, &granted);
    mark(&mut history, Action::FaultStart);
    place(&mut history, &probes);
    mark(&mut history, Action::FaultStop);
    place(&mut history, &granted);
    history
}

fn place(history: &mut History, probes: &[(&str, &str, u64, Kind)]) {
    for &(label, item, shard, outcome) in probes {
        let value = Value {
            item: Some(item.to_owned()),
            // The items of this workload need no final reads.
            workload: Some(Workload::ReCreate.name().to_owned()),
            shard: Some(shard),
            proof: Some(label.to_owned()),
            ..Value::default()
        };
        push(history, Action::Place, outcome, value);
    }
}

fn mark(history: &mut History, action: Action) {
    let fault = Value { shard: Some(0), effective: Some(true), ..Value::default() };
    push(history, action, Info, fault);
    history.events.retain(|event| event.f != action || event.kind == Info);
}
