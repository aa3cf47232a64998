//! Reads the holds of one state from an item that has many.
//!
//! A leader would search all of them for a rare state while its shard waits. This node's replicas
//! therefore catch up with their leaders, and are then read in short steps.

use holdfast_ledger::{Found, HoldListing, Query, ShardId};

use crate::http::problem::{HttpError, Origin};
use crate::http::request::HttpCall;
use crate::http::state::HttpState;
use crate::shard::Consistency;

/// Returns each shard's page, as its leader would answer `Query::Holds`.
pub(super) async fn pages(
    state: &HttpState,
    call: &HttpCall,
    shards: &[ShardId],
    listing: HoldListing<'_>,
    consistency: Consistency,
) -> Result<Vec<(Found, Origin)>, HttpError> {
    let deadline = call.deadline()?;
    // Only the log position of each answer is needed.
    let query = Query::Items { tenant: listing.name.tenant.to_owned(), after: None, limit: 0 };
    let positions = state.find_in(call, shards, &query, consistency).await?;
    let with_next = HoldListing { limit: listing.limit + 1, ..listing };
    let mut pages = Vec::new();
    for (shard, (_, origin)) in shards.iter().zip(positions) {
        state.reach(&origin, deadline).await?;
        let holds = state.gateway.list_holds(*shard, with_next, deadline).await;
        let mut holds = holds.ok_or_else(HttpError::late_read)?;
        let more = holds.len() > listing.limit;
        holds.truncate(listing.limit);
        pages.push((Found::Holds { holds, more }, origin));
    }
    Ok(pages)
}
