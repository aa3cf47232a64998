//! Raises the schema version by one.
//!
//! The command needs no version itself: it is proposed only when every node reads the next one.

use super::prelude::*;

/// Raises the schema version (shard 0).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetSchema {
    /// The new version: the active one plus one.
    pub to: SchemaVersion,
    /// The unchanged roster, all of whose members can read the new version.
    pub members: SetRoster,
}

impl Handler for SetSchema {
    type Plan = ();

    fn destination(_: &Self) -> Destination<'_> {
        Destination::Shard(ROSTER_SHARD)
    }

    fn check(set: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        ledger.check_shard(ROSTER_SHARD)?;
        let next = ledger.schema().next();
        require(set.to == next, "to", "must be the version after the active one")?;
        SetRoster::check(&set.members, ledger)
    }

    fn apply(set: &Self, (): Self::Plan, ledger: &mut Ledger) -> Answer {
        ledger.schema.update(&mut ledger.context, |version| *version = set.to);
        SetRoster::apply(&set.members, (), ledger)
    }
}
