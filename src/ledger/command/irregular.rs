//! A command of the old formats in a spelling that no build writes.

use super::prelude::*;

/// Keeps the bytes of such a command, and the answer that it has always had.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Irregular {
    /// The old command, which only its codec reads.
    pub(crate) original: Vec<u8>,
    pub(crate) since: SchemaVersion,
    /// The command that it stands for, or the refusal of a malformed one.
    pub(crate) meaning: Result<Command, Refusal>,
}

impl Handler for Irregular {
    type Plan = Demand;

    fn since(irregular: &Self) -> SchemaVersion {
        irregular.since
    }

    fn destination(irregular: &Self) -> Destination<'_> {
        // Every shard gives the same refusal.
        irregular.meaning.as_ref().map_or(Destination::Shard(ROSTER_SHARD), Command::destination)
    }

    fn check(irregular: &Self, ledger: &Ledger) -> Checked<Demand> {
        irregular.meaning.as_ref().or_else(|refusal| refuse(refusal.clone()))?.check(ledger)
    }

    fn demand(demand: &Demand) -> Demand {
        *demand
    }

    fn apply(irregular: &Self, _: Demand, ledger: &mut Ledger) -> Answer {
        match &irregular.meaning {
            Ok(command) => command.execute(ledger),
            Err(refusal) => Answer::Refused(refusal.clone()),
        }
    }
}
