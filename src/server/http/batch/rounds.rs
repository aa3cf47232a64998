//! Sends a batch's requests, in several rounds if it has many changes.
//!
//! The answer to a change has all lines of its order, with a string for each seat. So only one
//! round's answers exist in that form at a time. The earlier ones wait *folded*: encoded, in a
//! fraction of the memory, and equal ones once. The rounds keep the order of the operations.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::Enumerate;
use std::sync::Arc;
use std::vec;

use holdfast_ledger::{Answer, format::codec};

use super::{Failed, PendingResult};
use crate::http::holds::HoldAction;
use crate::http::problem::HttpError;
use crate::http::state::HttpState;
use crate::shard::{Outcome, Reply, Request};

/// The most changes of one round. Their answers take about 50 MB for the largest orders.
const CHANGES_AT_ONCE: usize = 128;

/// Encoded answers, by the index of their reply.
pub(super) type FoldedAnswers = BTreeMap<usize, Arc<[u8]>>;

/// Returns a reply for each pending result that has one. The reply of a `failed` request, and the
/// outcome of a folded answer, is a placeholder that needs no further step.
pub(super) async fn send(
    state: &HttpState,
    requests: Vec<Request>,
    pending: &[PendingResult],
    failed: &Failed,
) -> Result<(Vec<Reply>, FoldedAnswers), HttpError> {
    let mut folded = FoldedAnswers::new();
    let mut replies = if pending.iter().filter(|one| is_change(one)).count() > CHANGES_AT_ONCE {
        let with_reply = pending.iter().filter(|one| one.has_reply()).enumerate();
        let sent = Vec::from_iter(with_reply.filter(|(at, _)| !failed.contains_key(at)));
        Box::pin(ask_in_rounds(state, requests, &sent, &mut folded)).await?
    } else {
        ask(state, requests).await?
    };
    // Placeholders keep the indexes of the other replies.
    for at in failed.keys() {
        replies.insert(*at, Reply { outcome: Outcome::Late, commit: None, leader: None });
    }
    Ok((replies, folded))
}

/// `sent` has each request's pending result, with the index that its reply will have.
async fn ask_in_rounds(
    state: &HttpState,
    requests: Vec<Request>,
    sent: &[(usize, &PendingResult)],
    folded: &mut FoldedAnswers,
) -> Result<Vec<Reply>, HttpError> {
    let mut replies = Vec::with_capacity(requests.len());
    let mut requests = requests.into_iter();
    let mut rest = sent;
    let mut distinct: BTreeSet<Arc<[u8]>> = BTreeSet::new();
    while !rest.is_empty() {
        let (round, later) = rest.split_at(length_of_round(rest));
        rest = later;
        let answered = ask(state, requests.by_ref().take(round.len()).collect()).await?;
        for ((at, one), mut reply) in round.iter().zip(answered) {
            if is_change(one)
                && let Some(answer) = fold(&reply)
            {
                let answer = distinct.get(&answer).cloned().unwrap_or(answer);
                distinct.insert(Arc::clone(&answer));
                folded.insert(*at, answer);
                reply.outcome = Outcome::Late;
            }
            replies.push(reply);
        }
    }
    Ok(replies)
}

/// Returns the number of requests before the first change that a round has no room for.
fn length_of_round(rest: &[(usize, &PendingResult)]) -> usize {
    let mut changes = rest.iter().enumerate().filter(|(_, (_, one))| is_change(one));
    changes.nth(CHANGES_AT_ONCE).map_or(rest.len(), |(position, _)| position)
}

async fn ask(state: &HttpState, requests: Vec<Request>) -> Result<Vec<Reply>, HttpError> {
    let count = requests.len();
    let replies = if count == 0 { Vec::new() } else { state.node.ask_many(requests).await };
    if replies.len() != count {
        return Err(HttpError::unexpected(&replies.len()));
    }
    Ok(replies)
}

fn is_change(pending: &PendingResult) -> bool {
    matches!(pending, PendingResult::Other(HoldAction::Change, _))
}

/// Encodes the answer to a change, unless its lines must still be read or told of a return.
fn fold(reply: &Reply) -> Option<Arc<[u8]>> {
    let Outcome::Answered(answer @ Answer::Hold { hold, .. }) = &reply.outcome else { return None };
    let lines = hold.attached_lines()?;
    if hold.owed_returns().is_some() || lines.iter().any(|line| line.owed_returns().is_some()) {
        return None;
    }
    Some(codec::encode_in_one_pass(answer).ok()?.as_slice().into())
}

/// Iterates over a batch's replies, and decodes each folded answer in its turn.
pub(super) struct UnfoldingReplies {
    replies: Enumerate<vec::IntoIter<Reply>>,
    folded: FoldedAnswers,
}

impl UnfoldingReplies {
    pub(super) fn new(replies: Vec<Reply>, folded: FoldedAnswers) -> UnfoldingReplies {
        UnfoldingReplies { replies: replies.into_iter().enumerate(), folded }
    }
}

impl Iterator for UnfoldingReplies {
    type Item = Reply;

    fn next(&mut self) -> Option<Reply> {
        let (at, mut reply) = self.replies.next()?;
        if let Some(answer) = self.folded.remove(&at) {
            let answer = codec::decode(&answer).expect("this node encoded it");
            reply.outcome = Outcome::Answered(answer);
        }
        Some(reply)
    }
}
