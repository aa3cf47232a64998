//! Changes that take several steps on a spread item: lowering the total, and deletion.
//!
//! The home shard drives these changes. The handlers only start them and wait for the result.

use std::time::Duration;

use super::spread::{self, POLL_INTERVAL, RESPONSE_MARGIN};
use crate::server::http::problem::{HttpError, Origin, map_answer, not_found};
use crate::server::http::request::HttpCall;
use crate::server::http::state::HttpState;
use crate::server::ledger::{
    Adjust, Answer, Change, Command, Delete, DeleteAtRevision, Found, ItemName, ItemNumber,
    ItemRef, ItemView, LowerBegin, Query, Refusal, Retire, SchemaVersion, UnixMs,
};
use crate::server::runtime::{self, Instant};
use crate::server::service::shards_of;
use crate::server::shard::{Consistency, Outcome, Reply, Statement};

/// The item after an adjustment, whether that was a retry or changed no figure, and its origin.
pub(crate) type Adjusted = (Box<ItemView>, bool, Origin);

/// Proposes a command. Returns a refusal as an answer, because it determines the next step.
async fn propose_step(
    state: &HttpState,
    call: &HttpCall,
    command: Command,
) -> Result<(Answer, Origin), HttpError> {
    step_of(state.send(call, Statement::from(command), Consistency::Leader).await?)
}

fn step_of(reply: Reply) -> Result<(Answer, Origin), HttpError> {
    let origin = Origin::of(&reply);
    if let Outcome::Answered(answer) = reply.outcome {
        return Ok((answer, origin));
    }
    map_answer(reply)
}

/// Returns the failure for an answer that leads to no further step.
fn failure((answer, origin): (Answer, Origin)) -> HttpError {
    let Answer::Refused(why) = answer else { return HttpError::unexpected(&answer) };
    HttpError::from(why).with_origin(origin)
}

/// Waits before the next poll. Fails with `outcome-unknown` if the deadline is too near.
async fn pause(deadline: Instant) -> Result<(), HttpError> {
    if runtime::now() + RESPONSE_MARGIN >= deadline {
        return Err(HttpError::unknown());
    }
    runtime::sleep(POLL_INTERVAL).await;
    Ok(())
}

/// Completes the change of a total, given the reply to its command. Lowering the total of a spread
/// item gathers the units first.
pub(crate) async fn adjust(
    state: &HttpState,
    call: &HttpCall,
    adjust: Adjust,
    reply: Reply,
) -> Result<Adjusted, HttpError> {
    match step_of(reply)? {
        (Answer::Item { item, replayed, .. }, origin) if item.deleting => {
            let item = await_deletion(state, call, &item).await?;
            Ok((item.ok_or_else(|| not_found("item"))?, replayed, origin))
        }
        (Answer::Item { item, replayed, .. }, origin) => Ok((item, replayed, origin)),
        (Answer::Refused(Refusal::LowerInSteps), _) => lower(state, call, adjust).await,
        other => Err(failure(other)),
    }
}

async fn lower(state: &HttpState, call: &HttpCall, adjust: Adjust) -> Result<Adjusted, HttpError> {
    let item = spread::read(state, call, &adjust.name).await?.ok_or_else(|| not_found("item"))?;
    let Adjust { name, key, change, reason, only_free: _ } = adjust.clone();
    let deadline = call.deadline()?;
    let now = runtime::now();
    let left = if deadline > now { deadline - now } else { Duration::ZERO };
    // The home shard aborts the lowering when ledger time reaches this deadline.
    let left_ms = u64::try_from(left.as_millis()).unwrap_or(u64::MAX);
    let wall = state.node.status().wall_clock;
    let until = UnixMs(wall.0.saturating_add(left_ms));
    let begin = LowerBegin { name, item: item.number, key, change, reason, until };
    let begun = propose_step(state, call, Command::LowerBegin(begin)).await?;
    if !matches!(begun.0, Answer::Item { .. }) {
        return Err(failure(begun));
    }
    // The lowering continues on its own, so a failed read must not be reported as a refusal.
    loop {
        let is_running = match spread::read(state, call, &adjust.name).await {
            Ok(None) => return Err(not_found("item").into()),
            Ok(Some(now)) => now.lowering.is_some_and(|begun| begun.key == adjust.key),
            Err(_) => true,
        };
        if !is_running {
            // A completed lowering replays under its key. An aborted one leaves no receipt.
            let retried = propose_step(state, call, Command::Adjust(adjust.clone())).await;
            return match retried.map_err(|_| HttpError::unknown())? {
                (Answer::Item { item, .. }, origin) => Ok((item, false, origin)),
                // Starting the lowering changed the revision, so a `set_total` no longer matches.
                (
                    Answer::Refused(Refusal::LowerInSteps | Refusal::RevisionMismatch { .. }),
                    origin,
                ) => Err(stock_committed(state, call, &adjust).await?.with_origin(origin)),
                other => Err(failure(other)),
            };
        }
        // The lowering may outlast the deadline. A retry with the same key finds out.
        pause(deadline).await?;
    }
}

/// Builds the refusal for an aborted lowering from the current stock.
async fn stock_committed(
    state: &HttpState,
    call: &HttpCall,
    adjust: &Adjust,
) -> Result<HttpError, HttpError> {
    let Some(item) = spread::read(state, call, &adjust.name).await? else {
        return Ok(not_found("item").into());
    };
    let query = Query::Availability(adjust.name.clone());
    let shards = shards_of(&item);
    let (mut available, mut held, mut sold) = (0_u64, 0_u64, 0_u64);
    for found in state.find_all(call, &shards, &query, Consistency::Leader).await? {
        if let Found::Availability(stock) = found {
            for bucket in stock.buckets {
                available = available.saturating_add(bucket.available);
                held = held.saturating_add(bucket.held);
                sold = sold.saturating_add(bucket.sold);
            }
        }
    }
    let needed = match adjust.change {
        Change::Lower(units) | Change::LowerIn { units, .. } => units,
        Change::Set { total, .. } => item.total.saturating_sub(total),
        Change::Raise(_) | Change::RaiseIn { .. } | Change::Claim(_) | Change::Move(_) => 0,
    };
    Ok(Refusal::StockCommitted { needed, available, held, sold }.into())
}

/// Deletes an item, if it has `if_revision`. A spread item is first paused on all its shards.
pub(crate) async fn delete(
    state: &HttpState,
    call: &HttpCall,
    name: ItemName,
    if_revision: Option<u64>,
) -> Result<(ItemNumber, Origin), HttpError> {
    if let Some(revision) = if_revision {
        if state.has_schema(SchemaVersion::DELETE_AT_REVISION, call.deadline()?).await? {
            let delete = Command::DeleteAtRevision(DeleteAtRevision { name, revision });
            return run_deletion(state, call, delete).await;
        }
        // An older schema cannot carry the condition in the entry, so it is checked just before.
        let item = spread::read(state, call, &name).await?.ok_or_else(|| not_found("item"))?;
        if item.revision != revision {
            return Err(Refusal::RevisionMismatch { revision: item.revision }.into());
        }
    }
    match propose_step(state, call, Command::Retire(Retire { name: name.clone() })).await? {
        (Answer::Retired { item }, origin) => return Ok((item, origin)),
        // An item of several buckets is deleted in steps.
        (Answer::Refused(Refusal::Invalid { field, .. }), _) if field == "item" => {}
        other => return Err(failure(other)),
    }
    let item = spread::read(state, call, &name).await?.ok_or_else(|| not_found("item"))?;
    run_deletion(state, call, Command::DeleteBegin(Delete { name, item: item.number })).await
}

/// Begins a deletion and waits for its end.
async fn run_deletion(
    state: &HttpState,
    call: &HttpCall,
    delete: Command,
) -> Result<(ItemNumber, Origin), HttpError> {
    let (item, origin) = match propose_step(state, call, delete).await? {
        (Answer::Retired { item }, origin) => return Ok((item, origin)),
        (Answer::Item { item, .. }, origin) => (item, origin),
        other => return Err(failure(other)),
    };
    match await_deletion(state, call, &item).await? {
        None => Ok((item.number, origin)),
        Some(now) => {
            let held = now.copies.iter().fold(0_u64, |sum, copy| sum.saturating_add(copy.held));
            Err(HttpError::from(Refusal::OpenHolds { held: held.max(1) }).with_origin(origin))
        }
    }
}

/// Waits for a deletion to end. Returns the item if the deletion was aborted.
///
/// # Errors
///
/// `outcome-unknown` if the deadline comes first.
pub(crate) async fn await_deletion(
    state: &HttpState,
    call: &HttpCall,
    item: &ItemView,
) -> Result<Option<Box<ItemView>>, HttpError> {
    let deadline = call.deadline()?;
    loop {
        match spread::read(state, call, &item.name).await {
            Ok(Some(now)) if now.number == item.number => {
                if !now.deleting {
                    return Ok(Some(now));
                }
            }
            Ok(_) if is_erased_everywhere(state, call, item).await => return Ok(None),
            // A failed read does not mean that the deletion failed.
            Ok(_) | Err(_) => {}
        }
        pause(deadline).await?;
    }
}

/// Returns whether every shard has erased a deleted item. Until then a node with the old layout
/// routes the keys of a new item of that name to the old item's receipts.
async fn is_erased_everywhere(state: &HttpState, call: &HttpCall, item: &ItemView) -> bool {
    let query = Query::Levels(ItemRef { home: item.home, item: item.number });
    let found = state.find_all(call, &shards_of(item), &query, Consistency::Leader).await;
    found.is_ok_and(|all| all.is_empty())
}
