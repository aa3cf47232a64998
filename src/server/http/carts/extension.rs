//! Refuses to extend a cart while a line's item is paused, as the ledger refuses a single hold.
//!
//! The cart's shard does not know the modes of other shards' items, so their leaders are asked
//! first. If one does not answer, the local replica decides: an outage must not end a checkout.

use std::collections::BTreeSet;

use crate::server::collect::CollectTree;
use crate::server::http::problem::{HttpError, Origin, map_found};
use crate::server::http::state::HttpState;
use crate::server::ledger::{
    Command, Extend, Found, HoldState, ItemRef, Ledger, Mode, PauseReason, Precheck, Query,
    Refusal, SchemaVersion, ShardId,
};
use crate::server::raft::PackedCommand;
use crate::server::runtime::{self, Instant};
use crate::server::shard::{Consistency, Hop, Request, Statement, time_between};

/// Returns the command if it extends a hold, unless a local replica shows that it is no cart.
pub(crate) fn of_possible_cart<'a>(
    state: &HttpState,
    command: &'a PackedCommand,
) -> Option<&'a Extend> {
    let PackedCommand::Other(other) = command else { return None };
    let Command::Extend(extend) = &**other else { return None };
    let on = |shard| state.read_local(shard, |it| it.is_cart(&extend.hold, &extend.tenant));
    let known =
        on(extend.hold.home)?.or_else(|| state.node.shards().into_iter().find_map(|it| on(it)?));
    (known != Some(false) && state.node.schema() >= SchemaVersion::FIFTH).then_some(extend)
}

/// Fails with `item-paused` if the extension would change a cart that has a paused line.
pub(crate) async fn check(
    state: &HttpState,
    extend: &Extend,
    deadline: Instant,
) -> Result<(), HttpError> {
    // The extension itself gets the other half of the time.
    let until = halfway_to(deadline);
    let statement = Statement::query(hold_query(extend), None);
    let reply = state.forward(statement, Consistency::Leader, until).await;
    let Ok((Found::Hold(cart), origin)) = map_found(reply) else { return Ok(()) };
    let sites = cart.lines().into_iter().map(|line| line.site).collect::<Vec<_>>();
    let item_of = |at: usize| {
        let bucket = sites[at].bucket;
        (sites[at].shard, ItemRef { home: bucket.home, item: bucket.item })
    };
    if cart.state != HoldState::Held || sites.is_empty() {
        return Ok(());
    }
    let items: BTreeSet<_> = (0..sites.len()).map(item_of).collect_tree();
    let Some((item, reason)) = first_paused(state, items, until).await else { return Ok(()) };
    if is_decided_without_entry(state, extend, &origin, halfway_to(deadline)).await {
        return Ok(());
    }
    let line = (0..sites.len()).position(|at| item_of(at) == item).unwrap_or_default();
    let name = state.read_local(item.0, |ledger| ledger.line_view(&cart.lines()[line])).flatten();
    let mut failure = HttpError::from(Refusal::ItemPaused { reason }).with_origin(origin);
    failure.problem.line = Some(line);
    Err(match name {
        Some(hold) => super::refusal::of_line(failure, line, &hold.name.item),
        None => failure,
    })
}

/// Returns the first of the items that is paused on its shard, and the reason.
async fn first_paused(
    state: &HttpState,
    items: BTreeSet<(ShardId, ItemRef)>,
    deadline: Instant,
) -> Option<((ShardId, ItemRef), PauseReason)> {
    let requests = items.iter().map(|(shard, item)| {
        let statement = Statement::query(Query::Levels(*item), Some(*shard));
        Request { statement, deadline, consistency: Consistency::Leader, hop: Hop::Forward }
    });
    let replies = state.node.ask_many(requests.collect()).await;
    items.into_iter().zip(replies).find_map(|((shard, item), reply)| {
        let local = || state.read_local(shard, |ledger| ledger.run_query(&Query::Levels(item)));
        let found = map_found(reply).ok().map(|(found, _)| found).or_else(local)?;
        let Found::Levels(levels) = found else { return None };
        let reason = match levels.invariant_broken {
            true => PauseReason::Invariant,
            false => (levels.mode == Mode::Paused).then_some(PauseReason::Operator)?,
        };
        Some(((shard, item), reason))
    })
}

/// Returns whether the extension is a retry, or is refused for a reason of its own. Either answer
/// comes before the pause.
async fn is_decided_without_entry(
    state: &HttpState,
    extend: &Extend,
    origin: &Origin,
    deadline: Instant,
) -> bool {
    let command = Command::Extend(extend.clone());
    let is_decided = |ledger: &Ledger| matches!(ledger.precheck(&command), Precheck::Answer(_));
    state.catch_up_with_leader(hold_query(extend), None, deadline).await.unwrap_or(false)
        && origin.commit.and_then(|at| state.read_local(at.shard, is_decided)) == Some(true)
}

fn hold_query(extend: &Extend) -> Query {
    Query::Hold { id: extend.hold, tenant: extend.tenant.clone() }
}

fn halfway_to(deadline: Instant) -> Instant {
    deadline - time_between(runtime::now(), deadline) / 2
}
