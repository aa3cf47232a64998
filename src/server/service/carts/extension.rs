//! Refuses to extend a cart while a line's item is paused, as the ledger refuses a single hold.
//!
//! The cart's shard does not know the modes of other shards' items, so their leaders are asked
//! first. If one does not answer, the local replica decides: an outage must not end a checkout.
//! From schema version 6 on, the entry checks the lines on the cart's own shard again.

use std::collections::BTreeSet;

use holdfast_client::collect::CollectTree;
use holdfast_ledger::shop::cart::LineRef;
use holdfast_ledger::{
    Command, Extend, Found, HoldState, ItemRef, Ledger, Mode, PauseReason, Query, SchemaVersion,
    ShardId,
};

use crate::raft::PackedCommand;
use crate::runtime::{self, Instant};
use crate::service::gateway::{Gateway, Origin};
use crate::shard::{Consistency, Hop, Outcome, Request, Statement, time_between};

/// The first version with carts.
const CARTS_SINCE: SchemaVersion = SchemaVersion::FIFTH;

/// A line that keeps its cart from being extended.
#[derive(Debug)]
pub(crate) struct PausedLine {
    pub(crate) line: usize,
    /// The line's item, if the local replica has the line.
    pub(crate) item: Option<String>,
    pub(crate) reason: PauseReason,
    /// The position at which the cart was read.
    pub(crate) origin: Origin,
}

impl Gateway {
    /// Returns the command if it extends a hold, unless a local replica shows that it is no cart.
    pub(crate) fn possible_cart_extension<'a>(
        &self,
        command: &'a PackedCommand,
    ) -> Option<&'a Extend> {
        let PackedCommand::Other(other) = command else { return None };
        let Command::Extend(extend) = &**other else { return None };
        let on = |shard| self.read_local(shard, |it| it.is_cart(&extend.hold, &extend.tenant));
        let known = on(self.node.homes().of_item(&extend.tenant, extend.hold.home))?
            .or_else(|| self.node.shards().into_iter().find_map(|it| on(it)?));
        (known != Some(false) && self.node.schema() >= CARTS_SINCE).then_some(extend)
    }

    /// Returns a paused line, if the extension would change a cart that has one.
    pub(crate) async fn paused_line(
        &self,
        extend: &Extend,
        deadline: Instant,
    ) -> Option<PausedLine> {
        // The extension itself gets the other half of the time.
        let until = halfway_to(deadline);
        let statement = Statement::query(hold_query(extend), None);
        let reply = self.forward(statement, Consistency::Leader, until).await;
        let origin = Origin::of(&reply);
        let Outcome::Found(Found::Hold(cart)) = reply.outcome else { return None };
        let lines = cart.lines();
        if cart.state != HoldState::Held || lines.is_empty() {
            return None;
        }
        let items: BTreeSet<_> = lines.iter().map(item_of).collect_tree();
        let (paused, reason) = self.first_paused(items, until).await?;
        if self.is_decided_without_entry(extend, &origin, halfway_to(deadline)).await {
            return None;
        }
        let line = lines.iter().position(|line| item_of(line) == paused).unwrap_or_default();
        let item = self.local_line(&lines[line]).map(|hold| hold.name.item);
        Some(PausedLine { line, item, reason, origin })
    }

    /// Returns the first of the items that is paused on its shard, and the reason.
    async fn first_paused(
        &self,
        items: BTreeSet<(ShardId, ItemRef)>,
        deadline: Instant,
    ) -> Option<((ShardId, ItemRef), PauseReason)> {
        let requests = items.iter().map(|(shard, item)| {
            let statement = Statement::query(Query::Levels(*item), Some(*shard));
            Request { statement, deadline, consistency: Consistency::Leader, hop: Hop::Forward }
        });
        let replies = self.node.ask_many(requests.collect()).await;
        items.into_iter().zip(replies).find_map(|((shard, item), reply)| {
            let found = if let Outcome::Found(found) = reply.outcome {
                found
            } else {
                self.find_local(shard, &Query::Levels(item))?
            };
            let Found::Levels(levels) = found else { return None };
            let reason = match levels.invariant_broken {
                true => PauseReason::Invariant,
                false => (levels.mode == Mode::Paused).then_some(PauseReason::Operator)?,
            };
            Some(((shard, item), reason))
        })
    }

    /// Returns whether the extension is a retry, or is refused for a reason of its own. Either
    /// answer comes before the pause.
    async fn is_decided_without_entry(
        &self,
        extend: &Extend,
        origin: &Origin,
        deadline: Instant,
    ) -> bool {
        let is_decided = |ledger: &Ledger| ledger.decides_extension_without_lines(extend);
        self.catch_up_with_leader(hold_query(extend), None, deadline).await.unwrap_or(false)
            && origin.commit.and_then(|at| self.read_local(at.shard, is_decided)) == Some(true)
    }
}

fn item_of(LineRef { site, .. }: &LineRef) -> (ShardId, ItemRef) {
    (site.shard, ItemRef { home: site.bucket.home, item: site.bucket.item })
}

fn hold_query(extend: &Extend) -> Query {
    Query::Hold { id: extend.hold, tenant: extend.tenant.clone() }
}

fn halfway_to(deadline: Instant) -> Instant {
    deadline - time_between(runtime::now(), deadline) / 2
}
