//! `If-Match` as RFC 9110 §13.1.1 defines it: `*`, or a list of entity tags, compared strongly.
//!
//! A command carries one revision, which the ledger checks when it applies the command. Any other
//! condition is reduced to one revision by reading the item first. That reading alone decides for a
//! command that has no place for a revision.

use axum::http::header;
use holdfast_ledger::{AtRevision, Command, Refusal, StateChange};

use super::spread;
use crate::http::problem::HttpError;
use crate::http::problem::refusals::refusal;
use crate::http::request::{HttpCall, digits, explain};
use crate::http::state::HttpState;

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum IfMatch {
    /// The item exists.
    Any,
    /// The item has one of these revisions. Weak and foreign tags match nothing and are left out.
    OneOf(Vec<u64>),
}

impl IfMatch {
    /// Reads the header, which may span several lines. A revision without quotes counts as a tag.
    pub(crate) fn of(call: &HttpCall) -> Result<Option<IfMatch>, HttpError> {
        let lines = call.parts.headers.get_all(header::IF_MATCH);
        let lines: Vec<&[u8]> = lines.iter().map(|line| line.as_bytes()).collect();
        if lines.is_empty() {
            return Ok(None);
        }
        let value = lines.join(&b',');
        let rule = "* or a list of entity tags in quotes, like \"17\"";
        let read = IfMatch::parse(value.trim_ascii());
        read.map(Some).ok_or_else(|| explain::wrong("If-Match", rule, &value))
    }

    fn parse(value: &[u8]) -> Option<IfMatch> {
        if value == b"*" {
            return Some(IfMatch::Any);
        }
        let mut in_quotes = false;
        let tags = value.split(|byte| {
            in_quotes ^= *byte == b'"';
            *byte == b',' && !in_quotes
        });
        let revisions =
            tags.map(<[u8]>::trim_ascii).filter(|tag| !tag.is_empty()).map(|tag| match tag {
                [b'W', b'/', b'"', .., b'"'] => Some(None),
                [b'"', inner @ .., b'"'] => Some(digits(inner)),
                bare => digits(bare).map(Some),
            });
        let revisions: Vec<Option<u64>> = revisions.collect::<Option<_>>()?;
        (!revisions.is_empty()).then(|| IfMatch::OneOf(revisions.into_iter().flatten().collect()))
    }
}

/// Returns the revision that the command of this call must find; `None` without `If-Match`.
///
/// # Errors
///
/// `revision-mismatch` if the condition cannot hold; the failures of reading the item.
pub(crate) async fn revision(state: &HttpState, call: &HttpCall) -> Result<Option<u64>, HttpError> {
    let Some(condition) = IfMatch::of(call)? else { return Ok(None) };
    if let IfMatch::OneOf(listed) = &condition
        && let [only] = listed[..]
    {
        return Ok(Some(only));
    }
    let current = spread::read(state, call, &call.item()?).await?.map(|item| item.revision);
    let chosen = match condition {
        IfMatch::Any => current,
        // An older revision still goes to the ledger: a retry must find its receipt there.
        IfMatch::OneOf(listed) => listed.into_iter().filter(|one| Some(*one) <= current).max(),
    };
    chosen.map(Some).ok_or_else(|| {
        let mut problem = refusal(Refusal::RevisionMismatch { revision: current.unwrap_or(0) });
        problem.detail = match current {
            None => {
                "If-Match needs an item that exists. To create it, leave the header out.".into()
            }
            Some(revision) => format!(
                "No tag in If-Match is the item's ETag, \"{revision}\". Weak tags (W/) never \
                 match. Read the item again and send its ETag without W/."
            )
            .into(),
        };
        problem.into()
    })
}

/// Refuses a call whose `If-Match` does not hold now. Returns the revision that it has matched.
pub(crate) async fn check(state: &HttpState, call: &HttpCall) -> Result<Option<u64>, HttpError> {
    let Some(wanted) = revision(state, call).await? else { return Ok(None) };
    let current = spread::read(state, call, &call.item()?).await?.map_or(0, |item| item.revision);
    if current != wanted {
        return Err(Refusal::RevisionMismatch { revision: current }.into());
    }
    Ok(Some(current))
}

/// Checks a call's `If-Match`, and returns the command for its change. The ledger checks the
/// revision again in the change's own entry.
pub(crate) async fn guard(
    state: &HttpState,
    call: &HttpCall,
    change: StateChange,
) -> Result<Command, HttpError> {
    if let Some(revision) = check(state, call).await? {
        return Ok(Command::AtRevision(AtRevision { revision, change }));
    }
    Ok(change.into())
}

/// Returns whether a call with `If-Match: *` failed only because the item changed after it was
/// read. Nothing was done, and the call can run again.
pub(crate) fn should_retry(call: &HttpCall, failure: &HttpError) -> bool {
    failure.problem.revision.is_some_and(|revision| revision > 0)
        && matches!(IfMatch::of(call), Ok(Some(IfMatch::Any)))
        && call.deadline().is_ok_and(|deadline| crate::runtime::now() < deadline)
}
