//! The ledger as the recorded results of releases saw it: with the types that are encoded by
//! position.

use holdfast_ledger::format::payload::{EntryBuilder, Payload, packed};
use holdfast_ledger::format::positional::{Answer, Command, Found, Freeze, Query};
use holdfast_ledger::{Demand, Ledger, Precheck, SchemaVersion, UnixMs};

use crate::kit;

/// Encodes as many of the commands as fit into `bytes_max`.
pub(crate) fn entry(
    commands: impl IntoIterator<Item = Command>,
    schema: SchemaVersion,
    stamp: UnixMs,
    bytes_max: usize,
) -> Payload {
    let mut builder = EntryBuilder::new(bytes_max, schema);
    for command in commands {
        builder.push(&packed(command.into()));
    }
    builder.finish(stamp)
}

pub(crate) fn apply(ledger: &mut Ledger, payload: &Payload) -> Vec<Answer> {
    let entry = payload.decode().expect("an entry");
    ledger.apply_entry(kit::next_index(ledger), &entry).roughly()
}

/// Returns the demand of a command that is admitted, or else its answer.
pub(crate) fn precheck(ledger: &Ledger, command: &Command) -> Result<Demand, Box<Answer>> {
    match ledger.precheck(&command.clone().into()) {
        Precheck::Admit(demand) => Ok(demand),
        Precheck::Answer(answer) => Err(Box::new(answer.roughly())),
    }
}

pub(crate) fn query(ledger: &Ledger, query: &Query) -> Found {
    ledger.run_query(&query.clone().into()).roughly()
}
