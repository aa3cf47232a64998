//! Keeps a recovered cluster closed. The lost end of the log may have revoked any token.

use std::path::Path;

use holdfast_ledger::cluster::access::{AccessMark, TokenState};
use holdfast_ledger::{AccessReply, Answer, Command, Ledger, ROSTER_SHARD, SetAccess};

use super::pause::apply_command;
use crate::node::files;
use crate::storage::RealDisk;

/// Returns the newest mark in the directories. A damaged one counts as requiring tokens.
pub(super) fn newest_mark<'a>(dirs: impl Iterator<Item = &'a Path>) -> AccessMark {
    let damaged = Some(AccessMark { revision: u64::MAX, required: Some(true) });
    let marks = dirs.filter_map(|dir| files::ACCESS.read(&RealDisk, dir).unwrap_or(damaged));
    marks.fold(AccessMark::default(), AccessMark::merge)
}

/// Suspends all active tokens, and requires tokens if `newest` is a later order to do so. Returns
/// the mark for the new directory.
pub(super) fn secure(ledgers: &mut [Ledger], newest: AccessMark) -> Result<AccessMark, String> {
    let shard = usize::from(ROSTER_SHARD.0);
    let access = ledgers[shard].access();
    let is_required = access.mark().merge(newest).is_required();
    if access.mark().revision == 0 {
        return Ok(if is_required { AccessMark::FOUNDER } else { AccessMark::default() });
    }
    let changes: Vec<SetAccess> = access
        .tokens()
        .filter(|token| token.state == TokenState::Active)
        .map(|token| SetAccess::TokenState { id: token.id.clone(), state: TokenState::Suspended })
        .chain(is_required.then_some(SetAccess::Mode { required: true }))
        .collect();
    for change in changes {
        let answer = apply_command(ledgers, ROSTER_SHARD, Command::SetAccess(change));
        if !matches!(answer, Some(Answer::Access(AccessReply::Done(_)))) {
            return Err(format!("the tokens cannot be suspended: {answer:?}"));
        }
    }
    Ok(ledgers[shard].access().mark())
}
