//! Gives a recovered cluster its schema version, and a roster of its single node.
//!
//! The roster is part of shard 0's ledger. Left unchanged, it would make the new cluster add the
//! old nodes again.

use holdfast_ledger::{
    Answer, Command, Ledger, LogIndex, OperationState, ROSTER_SHARD, RosterRole, SchemaVersion,
    SetRoster, SetSchema,
};

use super::pause::apply_command;
use crate::membership::voter_seat;
use crate::raft::EntryBuilder;
use crate::routing::MemberSpec;

/// Tells the operator what [`restore_schema`] will do to data that is too old to sell from.
pub(super) fn describe_upgrade(ledgers: &[Ledger]) -> Option<String> {
    let oldest = SchemaVersion::OLDEST_SERVED;
    let active = ledgers.iter().map(|it| it.schema().max(it.rules_version())).max()?;
    if active >= oldest {
        return None;
    }
    let grace = ledgers.iter().find_map(|it| it.grace_warning(it.keeps_tenants_whole()));
    let grace = grace.map_or_default(|warning| format!(" {warning}."));
    Some(format!("Its schema version rises from {active} to {oldest}.{grace}"))
}

/// Raises every shard to the newest version in which any has an entry, because shard 0 may have
/// lost that upgrade. Older data rises to the version from which a node sells.
///
/// # Errors
///
/// A message if the ledger refuses the upgrade.
pub(super) fn restore_schema(ledgers: &mut [Ledger]) -> Result<(), String> {
    let written = ledgers.iter().map(Ledger::rules_version).max().unwrap_or_default();
    let written = written.max(SchemaVersion::OLDEST_SERVED);
    while let Some(ledger) = ledgers.get(usize::from(ROSTER_SHARD.0))
        && ledger.schema() < written
    {
        let to = ledger.schema().next();
        let mut roster = ledger.roster().clone();
        roster.next_operation = roster.next_operation.max(1);
        let members = SetRoster { if_revision: roster.revision, before: None, roster };
        let set = Command::SetSchema(Box::new(SetSchema { to, members }));
        let answer = apply_command(ledgers, ROSTER_SHARD, set);
        if answer != Some(Answer::Noted) {
            return Err(format!("the schema version cannot be raised to {to}: {answer:?}"));
        }
    }
    let schema = ledgers.get(usize::from(ROSTER_SHARD.0)).map_or_default(Ledger::schema);
    let is_behind = |it: &&mut Ledger| it.rules_version() < schema;
    for ledger in ledgers.iter_mut().filter(is_behind) {
        let entry = EntryBuilder::new(usize::MAX, schema).finish(ledger.now());
        let entry = entry.decode().expect("this build reads its own entries");
        ledger.apply_entry(LogIndex(ledger.applied().0 + 1), &entry);
    }
    Ok(())
}

/// Marks all old nodes as removed, cancels their operations and adds the new node. A roster at
/// revision 0 is empty and stays so.
///
/// # Errors
///
/// A message if the ledger refuses the roster.
pub(super) fn reset(ledgers: &mut [Ledger], own: &MemberSpec) -> Result<(), String> {
    let Some(ledger) = ledgers.get(usize::from(ROSTER_SHARD.0)) else { return Ok(()) };
    let known = ledger.roster().clone();
    let now = ledger.now();
    if known.revision == 0 {
        return Ok(());
    }
    let mut roster = known.clone();
    for seat in roster.nodes.values_mut().filter(|seat| seat.role != RosterRole::Removed) {
        seat.role = RosterRole::Removed;
        seat.drained = false;
        seat.since = now;
    }
    let open = roster.operations.values_mut().filter(|operation| !operation.state.has_ended());
    for operation in open {
        operation.state = OperationState::Cancelled;
        operation.note = "its cluster lost its quorum; this one was made of what was left".into();
        operation.ticket = None;
        operation.changed_at = now;
    }
    roster.nodes.insert(own.node, voter_seat(own, now));
    roster.next_node = own.node.0 + 1;
    let set = SetRoster { if_revision: known.revision, before: None, roster };
    match apply_command(ledgers, ROSTER_SHARD, Command::SetRoster(Box::new(set))) {
        Some(Answer::Noted) => Ok(()),
        other => Err(format!("the roster of nodes cannot be reset: {other:?}")),
    }
}
