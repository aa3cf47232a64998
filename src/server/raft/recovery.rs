//! Replays a log and bootstraps a single-member group, for `holdfast recover`. Never used by a
//! running node.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use holdfast_ledger::format::codec;
use holdfast_ledger::{Command, Commands, Ledger, NodeId, Settings, ShardId};
use openraft::type_config::alias::{StoredMembershipOf, VoteOf};
use openraft::{EntryPayload, Membership};

use super::checkpoint::make_checkpoint;
use super::entry::{Member, TypeConfig, from_log, log_id_of};
use super::replica::Replica;
use crate::storage::{Checkpoints, LogEntry, LogPosition, ShardLog};

/// Pages encoded per slice.
const CUT_PAGES: usize = 1024;

/// Applies entries that directly follow the ledger's applied index.
///
/// # Errors
///
/// Fails if this build cannot decode an entry.
pub fn replay(ledger: &mut Ledger, entries: Vec<LogEntry>) -> io::Result<()> {
    for entry in entries {
        let index = entry.position.index;
        let entry = from_log(entry).map_err(io::Error::other)?;
        if let EntryPayload::Normal(payload) = &entry.payload {
            let batch = payload.decode().map_err(io::Error::other)?;
            ledger.apply_payload(index, &batch, false);
        }
    }
    Ok(())
}

/// Returns whether an entry may add a volume to the history, or remove one.
pub(crate) fn changes_volumes(entry: LogEntry) -> io::Result<bool> {
    let entry = from_log(entry).map_err(io::Error::other)?;
    let EntryPayload::Normal(payload) = &entry.payload else { return Ok(false) };
    let batch = payload.decode().map_err(io::Error::other)?;
    Ok((0..batch.count())
        .any(|at| matches!(batch.other(at), Some(Command::Archive(_) | Command::GiveUpVolume(_)))))
}

/// Bootstraps a single-member group: both databases hold the ledger at `position`, the log starts
/// after it, and the member holds a committed vote for its term.
///
/// # Errors
///
/// Any disk error.
pub async fn bootstrap_recovered(
    log: &ShardLog,
    checkpoints: &Checkpoints,
    state: (ShardId, Settings, Ledger),
    position: LogPosition,
    member: (NodeId, Member),
) -> io::Result<()> {
    let (shard, settings, ledger) = state;
    let (node, record) = member;
    let voters = vec![BTreeSet::from([node.0])];
    let members = Membership::new(voters, BTreeMap::from([(node.0, record)]));
    let members = members.map_err(|error| io::Error::other(error.to_string()))?;
    let stored = StoredMembershipOf::<TypeConfig>::new(Some(log_id_of(position)), members);
    let replica = Replica::new(shard, settings, ledger, Some(position), stored);
    for _ in 0..2 {
        make_checkpoint(&replica, checkpoints, CUT_PAGES, None).await?;
    }
    let vote = VoteOf::<TypeConfig>::new_committed(position.leader.term, node.0);
    let vote = codec::encode(&vote).map_err(io::Error::other)?;
    log.save_vote(vote.into()).await?;
    log.purge(position).await
}
