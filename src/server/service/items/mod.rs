//! Changes of an item that take several steps: defining it, lowering its total, protecting a
//! delivery, and deleting it.
//!
//! The home shard drives these changes. This module starts them and waits for their results. Once a
//! change has begun, a failed read never counts as its refusal.

mod definition;
mod deletion;
pub(super) mod lowering;
mod protection;
mod shard_choice;

use std::time::Duration;

use holdfast_ledger::{Answer, Command, Found, ItemName, ItemView, Query, Refusal};

use super::gateway::{FailedReply, Gateway, Origin};
use super::node_api::NodeApi;
use super::reads::items::shards_of;
use crate::runtime::{self, Instant};
use crate::shard::{Consistency, Hop, Outcome, Reply, Request, Statement};

/// Polling stops this long before the caller's deadline, to leave time for the response.
const RESPONSE_MARGIN: Duration = Duration::from_millis(200);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Runs the steps of one caller's request for an item.
pub(crate) struct ItemSteps<'a> {
    node: &'a dyn NodeApi,
    deadline: Instant,
    /// Applies to the home shard. Reads of all the item's shards are always forwarded.
    hop: Hop,
}

/// The reason why the steps ended without a result.
#[derive(Debug)]
pub(crate) enum ItemError {
    /// The ledger refused the change, or the home shard aborted it.
    Refused(Box<Refusal>, Origin),
    NotFound(Origin),
    /// The change has begun, and may still complete.
    Unknown,
    Command(FailedReply),
    Read(FailedReply),
    /// A reply does not match its request, which is a bug.
    Unexpected(Box<dyn std::fmt::Debug + Send + Sync>),
}

impl ItemError {
    /// Returns the failure for an answer that leads to no further step.
    fn of_answer((answer, origin): (Answer, Origin)) -> ItemError {
        let Answer::Refused(why) = answer else { return ItemError::Unexpected(Box::new(answer)) };
        ItemError::Refused(Box::new(why), origin)
    }
}

impl Gateway {
    pub(crate) fn item_steps(&self, deadline: Instant, hop: Hop) -> ItemSteps<'_> {
        ItemSteps { node: &*self.node, deadline, hop }
    }
}

impl ItemSteps<'_> {
    /// Reads an item from the leader of its home shard.
    pub(crate) async fn read(&self, name: &ItemName) -> Result<Option<Box<ItemView>>, ItemError> {
        let reply = self.ask(Statement::query(Query::Item(name.clone()), None)).await;
        match found_in(reply)? {
            Some(Found::Item(item)) => Ok(Some(item)),
            Some(other) => Err(ItemError::Unexpected(Box::new(other))),
            None => Ok(None),
        }
    }

    async fn read_existing(&self, name: &ItemName) -> Result<Box<ItemView>, ItemError> {
        self.read(name).await?.ok_or(ItemError::NotFound(Origin::default()))
    }

    /// Runs a query on the leaders of an item's shards. Omits the shards that found nothing.
    async fn read_shards(&self, item: &ItemView, query: Query) -> Result<Vec<Found>, ItemError> {
        let shards = shards_of(item);
        let requests = shards
            .iter()
            .map(|shard| self.request(Statement::query(query.clone(), Some(*shard)), Hop::Forward));
        let replies = self.node.ask_many(requests.collect()).await;
        if replies.len() != shards.len() {
            return Err(ItemError::Unexpected(Box::new(replies.len())));
        }
        replies.into_iter().filter_map(|reply| found_in(reply).transpose()).collect()
    }

    /// Proposes a command. Returns a refusal as an answer, because it determines the next step.
    async fn propose(&self, command: Command) -> Result<(Answer, Origin), ItemError> {
        answer_in(self.ask(Statement::from(command)).await)
    }

    async fn ask(&self, statement: Statement) -> Reply {
        self.node.ask(self.request(statement, self.hop)).await
    }

    fn request(&self, statement: Statement, hop: Hop) -> Request {
        Request { statement, deadline: self.deadline, consistency: Consistency::Leader, hop }
    }

    /// Waits before the next poll. Fails with [`ItemError::Unknown`] if the deadline is too near.
    pub(crate) async fn pause(&self) -> Result<(), ItemError> {
        if runtime::now() + RESPONSE_MARGIN >= self.deadline {
            return Err(ItemError::Unknown);
        }
        runtime::sleep(POLL_INTERVAL).await;
        Ok(())
    }
}

fn answer_in(reply: Reply) -> Result<(Answer, Origin), ItemError> {
    let origin = Origin::of(&reply);
    if let Outcome::Answered(answer) = reply.outcome {
        return Ok((answer, origin));
    }
    Err(ItemError::Command(FailedReply(Box::new(reply))))
}

fn found_in(reply: Reply) -> Result<Option<Found>, ItemError> {
    if let Outcome::Found(found) = reply.outcome {
        return Ok((found != Found::NotFound).then_some(found));
    }
    Err(ItemError::Read(FailedReply(Box::new(reply))))
}
