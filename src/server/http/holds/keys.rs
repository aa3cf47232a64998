//! Idempotency keys on their way to the ledger: the spelling of a placing key, and complete voids.
//!
//! `"k"` and `k` are one key, and the ledger matches both within a bucket. Without a buyer the key
//! chooses the bucket, so such a key is stored without quotes. Data from before schema version 4
//! may have it with them.

use futures_util::future::join;
use holdfast_client::api::ProblemKind;
use holdfast_ledger::{
    Answer, Command, Found, KeyScope, KeyUse, PlaceRef, Receipt, Void, respelled, unquoted,
};

use crate::http::problem::body::ProblemBody;
use crate::http::problem::{HttpError, Origin, map_reply};
use crate::http::state::HttpState;
use crate::raft::{PackedCommand, PackedPlace};
use crate::runtime::Instant;
use crate::shard::{Consistency, Outcome, Reply, Statement};

/// The result of a receipt lookup. Of two results for one key, the greater counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum KeyStatus {
    NoItem,
    Unused,
    Voided,
    /// The lookup failed, so a hold may exist.
    Unanswered,
    InFlight,
    Hold,
}

impl KeyStatus {
    pub(crate) fn of(reply: &Reply) -> KeyStatus {
        if let Outcome::Found(Found::Receipt(receipt)) = &reply.outcome {
            match receipt {
                Receipt::Committed(_) => KeyStatus::Hold,
                Receipt::Voided => KeyStatus::Voided,
                Receipt::Unknown => KeyStatus::Unused,
            }
        } else if reply.outcome == Outcome::InFlight {
            KeyStatus::InFlight
        } else if reply.outcome == Outcome::Found(Found::NotFound) {
            KeyStatus::NoItem
        } else {
            KeyStatus::Unanswered
        }
    }
}

/// Returns whether a command needs no [`prepare`]. True for nearly all of them.
pub(crate) fn is_ready(command: &PackedCommand) -> bool {
    command.placing().is_none_or(|place| place.buyer.is_some() || !place.key.starts_with('"'))
}

/// Chooses the spelling of a placing key.
///
/// # Errors
///
/// Definite failures only: nothing was proposed.
pub(crate) async fn prepare(
    state: &HttpState,
    command: &mut PackedCommand,
    deadline: Instant,
) -> Result<(), HttpError> {
    let Some(place) = command.placing() else { return Ok(()) };
    let Some(key) = unquoted(place.key) else { return Ok(()) };
    let bare = PlaceRef { key, ..place };
    let [with, without] = [place, bare]
        .map(|one| state.gateway.receipt(one.key_scope().owned(), Consistency::Leader, deadline));
    let (with, without) = join(with, without).await;
    let takes_bare = KeyStatus::of(&without) >= KeyStatus::of(&with);
    let chosen = if takes_bare { without } else { with };
    map_reply(chosen.unknown_as_late())?;
    if takes_bare {
        *command = PackedCommand::Place(PackedPlace::of(bare));
    }
    Ok(())
}

pub(crate) fn other_spelling(scope: &KeyScope) -> Option<KeyScope> {
    Some(KeyScope { key: respelled(&scope.key)?, ..scope.clone() })
}

/// Completes a void that the ledger answered with `voided`. Returns the reply that replaces this
/// answer if the key's other spelling made a hold.
///
/// # Errors
///
/// `idempotency-key-reused` if the key belongs to another operation; `outcome-unknown` if a check
/// could not be made in time.
pub(crate) async fn complete_void(
    state: &HttpState,
    void: &Command,
    origin: &Origin,
    replayed: bool,
    deadline: Instant,
) -> Result<Option<Reply>, HttpError> {
    let Some((Void { scope }, is_final)) = void.voiding() else { return Ok(None) };
    if let Some(other) = other_spelling(scope) {
        // The void of a bare key also stops later copies in quotes.
        let is_covered = unquoted(&scope.key).is_none()
            && KeyStatus::of(
                &state.gateway.receipt(other.clone(), Consistency::Leader, deadline).await,
            ) <= KeyStatus::Voided;
        if !is_covered {
            let void = Statement::from(Void { scope: other }.command(is_final));
            let reply = state.gateway.forward(void, Consistency::Leader, deadline).await;
            if matches!(reply.outcome, Outcome::Answered(Answer::Hold { .. })) {
                return Ok(Some(reply));
            }
            map_reply(reply).map_err(|_| HttpError::unknown())?;
        }
    }
    // A confirm that was committed before the void must be visible in this node's replica. The
    // void's own entry is not needed, and a follower learns of its commit only later.
    let mut before = *origin;
    if !replayed && let Some(commit) = &mut before.commit {
        commit.index.0 = commit.index.0.saturating_sub(1);
    }
    if state.gateway.still_lags(&before, deadline).await {
        return Err(HttpError::unknown());
    }
    match state.gateway.key_use(scope) {
        Some(used) => Err(HttpError::from(no_placing_key(used)).with_origin(*origin)),
        None => Ok(None),
    }
}

fn no_placing_key(used: KeyUse) -> ProblemBody {
    let owner = match &used.hold {
        Some(hold) => format!("hold {}, which is {}", hold.id, hold.state.word()),
        None => "this item".to_owned(),
    };
    let detail = format!(
        "This is not a placing key: it belongs to the {} of {owner}. A void stops placements only \
         and has undone nothing. Do not refund a payment because of it.",
        used.operation
    );
    let problem = ProblemBody {
        field: Some("operation".to_owned()),
        reason: Some("not-a-placing-key".to_owned()),
        ..ProblemBody::new(ProblemKind::KeyReused, detail)
    };
    match used.hold {
        Some(hold) => problem.with_hold(*hold),
        None => problem,
    }
}
