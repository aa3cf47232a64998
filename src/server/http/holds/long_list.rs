//! Reads an item that has many holds from this node's replicas.
//!
//! A leader would pass all of them while its shard waits. This node's replicas therefore catch up
//! with their leaders, and are then read in short steps. A node that lags asks the leaders instead.

use holdfast_ledger::{Found, HoldListing, ItemView, NameRef, Query, ShardId};

use crate::http::door::scans::wait_to_scan;
use crate::http::items::spread::shards_of;
use crate::http::problem::{HttpError, Origin};
use crate::http::request::HttpCall;
use crate::http::state::HttpState;
use crate::shard::Consistency;

/// Returns the origin of a read on each shard, if the list is long and the replicas have reached
/// those origins.
pub(in crate::http) async fn local_origins(
    state: &HttpState,
    call: &HttpCall,
    shards: &[ShardId],
    name: NameRef<'_>,
    consistency: Consistency,
) -> Result<Option<Vec<Origin>>, HttpError> {
    if !state.gateway.has_long_hold_list(shards, name) {
        return Ok(None);
    }
    // Only the log position of each answer is needed.
    let query = Query::Items { tenant: name.tenant.to_owned(), after: None, limit: 0 };
    let mut origins = Vec::new();
    for (_, origin) in state.find_in(call, shards, &query, consistency).await? {
        if state.gateway.still_lags(&origin, call.deadline()?).await {
            return Ok(None);
        }
        origins.push(origin);
    }
    Ok(Some(origins))
}

/// Returns each shard's page, as its leader would answer `Query::Holds`. Returns `None` if the
/// leaders must be asked.
pub(super) async fn pages(
    state: &HttpState,
    call: &HttpCall,
    item: &ItemView,
    listing: HoldListing<'_>,
    consistency: Consistency,
) -> Result<Option<Vec<(Found, Origin)>>, HttpError> {
    let shards = shards_of(item);
    let Some(origins) = local_origins(state, call, &shards, listing.name, consistency).await?
    else {
        return Ok(None);
    };
    let _place = wait_to_scan(call).await?;
    let with_next = HoldListing { limit: listing.limit + 1, ..listing };
    let mut pages = Vec::new();
    for (shard, origin) in shards.iter().zip(origins) {
        let holds = state.gateway.list_holds(*shard, with_next, call.deadline()?).await;
        let holds = holds.ok_or_else(HttpError::late_read)?;
        // A deletion ends the steps early.
        if !state.gateway.has_same_item(*shard, item) {
            return Ok(None);
        }
        pages.push((Found::page_of_holds(holds, listing.limit), origin));
    }
    Ok(Some(pages))
}
