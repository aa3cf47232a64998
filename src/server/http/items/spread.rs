//! The handlers' calls for items that may have several buckets. `service/items` runs the steps.

use axum::http::StatusCode;
use holdfast_ledger::{Command, Define, ItemName, ItemView, ShardId};

use crate::http::problem::HttpError;
use crate::http::request::HttpCall;
use crate::http::state::HttpState;
use crate::shard::{Consistency, Statement};

/// Builds the command that creates or configures an item. A single bucket needs no layout.
pub(crate) fn define(state: &HttpState, define: Define) -> Result<Command, HttpError> {
    let buckets: usize = define.regions.values().map(|plan| usize::from(plan.buckets)).sum();
    if buckets <= 1 {
        return Ok(Command::Define(define));
    }
    let home = state.homes()?.of(define.name.borrowed());
    Ok(Command::DefineSpread(state.gateway.spread_definition(define, home)))
}

/// Builds and checks the command for one attempt to define an item.
pub(super) async fn prepared_definition(
    state: &HttpState,
    call: &HttpCall,
    wanted: &Define,
) -> Result<Statement, HttpError> {
    let command = define(state, wanted.clone())?;
    state.prepared(call, command).await
}

/// Waits for an item's last change to reach all its shards. Returns the item with 200, or with 202
/// if the change is still propagating at the deadline.
pub(crate) async fn await_propagation(
    state: &HttpState,
    call: &HttpCall,
    item: Box<ItemView>,
) -> Result<(Box<ItemView>, StatusCode), HttpError> {
    let (item, is_everywhere) = state.item_steps(call)?.await_propagation(item).await;
    Ok((item, if is_everywhere { StatusCode::OK } else { StatusCode::ACCEPTED }))
}

/// Reads an item from the leader of its home shard.
pub(crate) async fn read(
    state: &HttpState,
    call: &HttpCall,
    name: &ItemName,
) -> Result<Option<Box<ItemView>>, HttpError> {
    Ok(state.item_steps(call)?.read(name).await?)
}

/// Reads an item and returns [`shards_of`] it.
pub(crate) async fn find_shards(
    state: &HttpState,
    call: &HttpCall,
    name: &ItemName,
    consistency: Consistency,
) -> Result<Vec<ShardId>, HttpError> {
    let (item, _) = state.find_item(call, name, consistency).await?;
    Ok(shards_of(&item))
}

/// Returns an item's shards in the order of its buckets, the home shard first.
pub(crate) fn shards_of(item: &ItemView) -> Vec<ShardId> {
    let mut shards = vec![item.home_shard()];
    for place in &item.buckets {
        if !shards.contains(&place.shard) {
            shards.push(place.shard);
        }
    }
    shards
}
