//! Refuses to extend a cart while a line's item is paused, as the ledger refuses a single hold.
//!
//! The cart's shard does not know the modes of other shards' items, so their leaders are asked
//! first. If one does not answer, the local replica decides: an outage must not end a checkout.
//! Under `Rule::ExtensionChecksLines`, the entry checks the lines on the cart's own shard again.

use std::collections::BTreeSet;

use holdfast_client::collect::CollectTree;
use holdfast_ledger::shop::cart::LineRef;
use holdfast_ledger::{
    Command, Extend, Found, HoldState, ItemRef, Ledger, Mode, PauseReason, Query, ShardId,
};

use crate::raft::PackedCommand;
use crate::runtime::{self, Instant, time_between};
use crate::service::gateway::{Gateway, Origin};
use crate::shard::{Consistency, Hop, Outcome, Reply, Request, Statement};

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

/// The item of a line, on the line's shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct LineItem {
    shard: ShardId,
    item: ItemRef,
}

impl Gateway {
    /// Returns the command if it extends a hold, unless a local replica shows that it is no cart.
    pub(crate) fn possible_cart_extension<'a>(
        &self,
        command: &'a PackedCommand,
    ) -> Option<&'a Extend> {
        let PackedCommand::Other(other) = command else { return None };
        let Command::Extend(extend) = &**other else { return None };
        let is_cart_on =
            |shard| self.read_local(shard, |ledger| ledger.is_cart(&extend.hold, &extend.tenant));
        let home = self.node.homes().of_item(&extend.tenant, extend.hold.home);
        let is_cart = is_cart_on(home)?
            .or_else(|| self.node.shards().into_iter().find_map(|shard| is_cart_on(shard)?));
        if is_cart == Some(false) {
            return None;
        }
        Some(extend)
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
        items: BTreeSet<LineItem>,
        deadline: Instant,
    ) -> Option<(LineItem, PauseReason)> {
        let requests = items.iter().map(|LineItem { shard, item }| {
            let statement = Statement::query(Query::Levels(*item), Some(*shard));
            Request { statement, deadline, consistency: Consistency::Leader, hop: Hop::Forward }
        });
        let replies = self.node.ask_many(requests.collect()).await;
        items
            .into_iter()
            .zip(replies)
            .find_map(|(item, reply)| Some((item, self.pause_of(item, reply)?)))
    }

    /// Returns why an item is paused, by its leader's reply or else by the local replica.
    fn pause_of(&self, line: LineItem, reply: Reply) -> Option<PauseReason> {
        let found = if let Outcome::Found(found) = reply.outcome {
            found
        } else {
            self.find_local(line.shard, &Query::Levels(line.item))?
        };
        let Found::Levels(levels) = found else { return None };
        if levels.invariant_broken {
            return Some(PauseReason::Invariant);
        }
        (levels.mode == Mode::Paused).then_some(PauseReason::Operator)
    }

    /// Returns whether the extension is a retry, or is refused for a reason of its own. Either
    /// answer comes before the pause.
    async fn is_decided_without_entry(
        &self,
        extend: &Extend,
        origin: &Origin,
        deadline: Instant,
    ) -> bool {
        let has_caught_up =
            self.catch_up_with_leader(hold_query(extend), None, deadline).await.unwrap_or(false);
        if !has_caught_up {
            return false;
        }
        let Some(commit) = origin.commit else { return false };
        let is_decided = |ledger: &Ledger| ledger.decides_extension_without_lines(extend);
        self.read_local(commit.shard, is_decided) == Some(true)
    }
}

fn item_of(LineRef { site, .. }: &LineRef) -> LineItem {
    let item = ItemRef { home: site.bucket.home, item: site.bucket.item };
    LineItem { shard: site.shard, item }
}

fn hold_query(extend: &Extend) -> Query {
    Query::Hold { id: extend.hold, tenant: extend.tenant.clone() }
}

fn halfway_to(deadline: Instant) -> Instant {
    deadline - time_between(runtime::now(), deadline) / 2
}
