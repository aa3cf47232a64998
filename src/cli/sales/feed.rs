//! Reads a tenant's `hold.confirmed` and `hold.returned` events, up to a fixed end.

use std::time::Duration;

use holdfast_client::{CallError, Client, EventPage, Reservation, path_segment};
use holdfast_ledger::events::{EventCursor, EventPosition};
use holdfast_server::runtime;

use super::row::SaleEvent;
use crate::CliError;
use crate::tenant::tenant_of;

const EVENTS: &str = "/v1/events?type=hold.confirmed,hold.returned";
/// The most events in a request. A page of 1 MiB has about as many.
const PAGE_EVENTS_MAX: u64 = 2_000;
/// The pause before a node that lags behind the end is asked again.
const LAG_PAUSE: Duration = Duration::from_millis(50);

/// The reason that the events after a cursor cannot be read.
#[derive(Debug, Clone, Copy)]
pub(super) enum SalesGap {
    TooOld,
    OtherCluster,
}

/// All sales and returns between a cursor and `next`.
#[derive(Debug)]
pub(super) struct SalesPage {
    pub(super) events: Vec<SaleEvent>,
    pub(super) next: EventCursor,
}

pub(super) struct SalesFeed {
    client: Client,
    lag_max: Duration,
    /// The tenant that the credentials act for.
    pub(super) tenant: String,
    /// The cluster's position at the start of the run.
    pub(super) end: EventCursor,
}

impl SalesFeed {
    pub(super) async fn connect(client: Client, timeout_ms: u64) -> Result<SalesFeed, CliError> {
        let tenant = tenant_of(&client).await?;
        let end = read_page(&client, "after=now").await?.next;
        Ok(SalesFeed { client, lag_max: Duration::from_millis(timeout_ms), tenant, end })
    }

    /// Returns the cursor before the cluster's first entry. Unlike a request without a cursor, it
    /// gets a 410 if any event is gone.
    pub(super) fn beginning(&self) -> EventCursor {
        let shards = vec![EventPosition::default(); self.end.shards.len()];
        EventCursor { cluster: self.end.cluster, shards }
    }

    /// Reads up to `limit` events. The page has events or is nearer to the end than `cursor`.
    pub(super) async fn page_after(
        &self,
        cursor: &EventCursor,
        limit: u64,
    ) -> Result<Result<SalesPage, SalesGap>, CliError> {
        let query = format!("limit={}&after={cursor}", limit.min(PAGE_EVENTS_MAX));
        let deadline = runtime::now() + self.lag_max;
        loop {
            let page = match read_page(&self.client, &query).await {
                Err(CallError::Refused(problem)) if problem.slug == "cursor-expired" => {
                    let is_foreign = problem.reason_code() == Some("other-cluster");
                    return Ok(Err(if is_foreign {
                        SalesGap::OtherCluster
                    } else {
                        SalesGap::TooOld
                    }));
                }
                page => page?,
            };
            let mut shards = cursor.shards.iter().zip(&page.next.shards).zip(&self.end.shards);
            if !page.events.is_empty() || shards.any(|((from, to), end)| from < to.min(end)) {
                return Ok(Ok(page));
            }
            if runtime::now() >= deadline {
                let cause = "the node lags behind the others. Run again, or name another in --url";
                return Err(CliError::Unavailable(cause.to_owned()));
            }
            runtime::sleep(LAG_PAUSE).await;
        }
    }

    /// Reads the cart or order of a line that was sold. Returns `None` if it is forgotten.
    pub(super) async fn sold_cart(&self, id: &str) -> Result<Option<Reservation>, CallError> {
        let read = async |query: &str| {
            let hold = self.client.find(&format!("/v1/holds/{}{query}", path_segment(id))).await?;
            hold.map(serde_json::from_value::<Reservation>).transpose().map_err(unreadable)
        };
        // The node's replica needs no quorum, but it may lack the confirm.
        match read("?consistency=local").await? {
            Some(cart) if !cart.order || cart.sold > 0 => Ok(Some(cart)),
            Some(_) | None => read("").await,
        }
    }

    /// Returns a cursor before the oldest sale or return that the cluster has, but on no shard
    /// before `exported`.
    pub(super) async fn oldest_after(
        &self,
        exported: Option<&EventCursor>,
    ) -> Result<EventCursor, CliError> {
        // A page does not name its start, so this takes its end and steps back over its one event.
        let SalesPage { events, next: mut cursor } = read_page(&self.client, "limit=1").await?;
        if !cursor.matches(&self.end) {
            let cause = "the nodes in --url belong to different clusters: name those of one";
            return Err(CliError::Usage(cause.to_owned()));
        }
        for event in &events {
            let position = event.position().and_then(|(shard, position)| {
                cursor.shards.get_mut(shard).map(|end| *end = position)
            });
            position.ok_or_else(|| unreadable("an event has an invalid `id`"))?;
        }
        let exported = exported.into_iter().flat_map(|cursor| &cursor.shards);
        cursor.shards.iter_mut().zip(exported).for_each(|(at, done)| *at = (*at).max(*done));
        Ok(cursor)
    }
}

/// Reads a page strictly: a missing member must not become an empty cell or a zero.
async fn read_page(client: &Client, query: &str) -> Result<SalesPage, CallError> {
    let text = client.get_text(&format!("{EVENTS}&{query}")).await?;
    let body: EventPage = serde_json::from_str(&text).map_err(unreadable)?;
    let next = body.next.parse().map_err(|()| unreadable("`next` is not a cursor"))?;
    let events: Result<_, _> = body.events.into_iter().map(SaleEvent::of).collect();
    Ok(SalesPage { events: events.map_err(unreadable)?, next })
}

fn unreadable(cause: impl std::fmt::Display) -> CallError {
    CallError::Invalid(format!(
        "cannot read a page of events: {cause}. Check --url, and use the build of the nodes"
    ))
}
