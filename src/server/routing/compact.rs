//! The content of a compact forwarding frame, in which carts have their short encodings.

use std::borrow::Cow;
use std::sync::Arc;

use holdfast_ledger::shop::cart::{PlainCart, PlainCartView};
use holdfast_ledger::{Answer, CommitPoint, NodeId};
use serde::{Deserialize, Serialize};

use crate::raft::{PackedCommand, PackedPlace};
use crate::shard::{Outcome, Reply, Statement};

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum CompactStatement<'a> {
    Any(Cow<'a, Statement>),
    Cart(#[serde(borrow)] PlainCart<'a>),
}

impl CompactStatement<'_> {
    pub(super) fn of(statement: &Statement) -> CompactStatement<'_> {
        if let Statement::Command(command) = statement
            && let Some(cart) = command.placing().and_then(PlainCart::of)
        {
            return CompactStatement::Cart(cart);
        }
        CompactStatement::Any(Cow::Borrowed(statement))
    }

    pub(crate) fn into_statement(self) -> Statement {
        match self {
            CompactStatement::Any(statement) => statement.into_owned(),
            CompactStatement::Cart(cart) => {
                let (place, options) = cart.split();
                Statement::Command(PackedCommand::Place(PackedPlace::with(place, options)))
            }
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum CompactReply<'a> {
    Any(Cow<'a, Reply>),
    /// A cart that the statement has changed.
    Cart(#[serde(borrow)] Box<PlainCartView<'a>>, CommitPoint, Option<NodeId>),
}

impl CompactReply<'_> {
    pub(crate) fn of(reply: &Reply) -> CompactReply<'_> {
        if let Reply { outcome, commit: Some(commit), leader } = reply
            && let Outcome::Answered(Answer::Hold { hold, replayed: false }) = outcome
            && let Some(cart) = PlainCartView::of(hold)
        {
            return CompactReply::Cart(Box::new(cart), **commit, *leader);
        }
        CompactReply::Any(Cow::Borrowed(reply))
    }

    pub(super) fn into_reply(self) -> Reply {
        match self {
            CompactReply::Any(reply) => reply.into_owned(),
            CompactReply::Cart(cart, commit, leader) => {
                let answer = Answer::Hold { hold: cart.into_view(), replayed: false };
                Reply { outcome: Outcome::Answered(answer), commit: Some(Arc::new(commit)), leader }
            }
        }
    }
}
