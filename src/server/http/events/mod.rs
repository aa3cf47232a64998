//! `GET /v1/events`: a page, a long poll or a stream of events.

pub(super) mod bodies;
mod frames;
pub(super) mod movements;
pub(super) mod stream;

use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderName, StatusCode};
use holdfast_client::api::ProblemKind;
use holdfast_ledger::NameRef;
use holdfast_ledger::events::{ALL_TENANTS, ALL_TENANTS_SINCE, EventFilter, EventKinds};
use utoipa::openapi::path::ParameterIn;

use self::bodies::EventList;
use super::access::problems::FORBIDDEN;
use super::openapi::parameter::{integer, parameter, query, text, unicode_name};
use super::openapi::route_doc::RouteDoc;
use super::problem::catalog::ProblemType;
use super::problem::{HttpError, Origin};
use super::request::{HttpCall, Parameters, explain};
use super::response::{self, HandlerResult};
use super::route::Route;
use super::state::HttpState;
use crate::feed::{EventFeed, FeedError, FeedQuery, FeedStart, PAGE_BYTES_MAX, ReaderPermit};

pub(super) const LIMIT_MAX: u32 = 10_000;
const LIMIT_DEFAULT: u32 = 500;
/// The longest wait, in ms: below the idle timeouts of common proxies.
pub(super) const WAIT_MS_MAX: u64 = 30_000;
pub(super) const EVENT_STREAM: &str = "text/event-stream";
const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");

pub(crate) const CURSOR_EXPIRED: ProblemType = ProblemType {
    uri: "/problems/cursor-expired",
    status: 410,
    title: "The events after this cursor are gone.",
    retryable: false,
    retry_same_key: false,
    explanation: "`reason` is too-old (no node has the events any more) or other-cluster (the \
                  cursor is from another cluster, or from before a recovery or restore). Take a \
                  snapshot: keep `next` of `GET /v1/events?after=now`; list `/v1/items` and each \
                  item's `/v1/holds` with `consistency=linearizable`, and overwrite your rows; \
                  then read on from the kept cursor. After other-cluster, first set all stored \
                  revisions to 0.",
};

impl From<FeedError> for HttpError {
    fn from(error: FeedError) -> HttpError {
        const SNAPSHOT: &str = "Take a snapshot: keep `next` of `after=now`, list the items and \
            their holds with `consistency=linearizable`, and read on from the kept cursor.";
        let expired = |cause| HttpError::new(CURSOR_EXPIRED, format!("{cause} {SNAPSHOT}"));
        let unavailable = |cause: &str| {
            let detail = format!("{cause} Ask another node with the same cursor.");
            let mut failure = HttpError::new(ProblemKind::NotServing, detail);
            failure.problem.retry_same_key = false;
            failure
        };
        match error {
            FeedError::TooOld => {
                expired("No node has the events after this cursor.").with_reason("too-old")
            }
            FeedError::OtherCluster => expired(
                "The cursor is from another cluster, or from before a recovery. Set all stored \
                 revisions to 0.",
            )
            .with_reason("other-cluster"),
            FeedError::Off => unavailable("This node records no events: `events.bytes_max` is 0.")
                .with_reason("events-off"),
            FeedError::Unavailable(cause) => unavailable(&cause),
        }
    }
}

/// `GET /v1/events`
pub(crate) async fn read(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let parameters = parameters_of(state, call)?;
    let start = start_of(call, &parameters)?;
    let query = query_of(tenant_of(state, call).await?, &parameters)?;
    // Only validated: `wait_ms` decides how long this call takes.
    call.deadline()?;
    refuse_hidden_positions(call)?;
    let (feed, permit) = admit_reader(state, call)?;
    if call.accepts(EVENT_STREAM) {
        return stream::open(state, call, (feed, permit), start, query).await;
    }
    let page = feed.read(start, &query).await?;
    authorize_again(state, &mut call.without_redirect())?;
    let head = format!("{{\"next\":\"{}\",\"more\":{},\"events\":", page.next, page.more);
    let mut body = head.into_bytes();
    page.write_array(&mut body);
    body.push(b'}');
    let mut response = response::json_bytes(StatusCode::OK, body, &Origin::default());
    response::set_caching(&mut response, "no-store");
    Ok(response)
}

pub(crate) fn read_doc() -> RouteDoc {
    let after = "The `next` of the previous page, or `now` for a cursor without events. When \
                 absent, reading begins with the oldest event kept.";
    let limit = "The most events; 500 by default. A page also ends at 1 MiB.";
    let wait = "How long to wait for the first event, in ms; 0 by default.";
    let resume = "The last `id:` line of a stream. It takes the place of `after`.";
    let page = "A page. With `Accept: text/event-stream`, an endless stream of server-sent events \
                instead: `data:` is an event, and `id:` the cursor after it. Messages named \
                `position` carry only the cursor. One named `problem` ends the stream, and takes \
                the place of a 429 or 503.";
    RouteDoc::new("events", "Lists the changes of holds, stock and items after a cursor")
        .with(query("after", text(), after))
        .with(query("item", unicode_name(), "Filters by item."))
        .with(query("type", text(), &format!("Filters by {}.", EventKinds::RULE)))
        .with(query("limit", integer(1, LIMIT_MAX.into()), limit))
        .with(query("wait_ms", integer(0, WAIT_MS_MAX), wait))
        .with(parameter("Last-Event-ID", ParameterIn::Header, false, text(), resume))
        .returns::<EventList>(200, page)
        .or(&[CURSOR_EXPIRED])
        .or(&[ProblemKind::Overloaded, ProblemKind::NotServing])
}

fn admit_reader(
    state: &HttpState,
    call: &HttpCall,
) -> Result<(Arc<EventFeed>, ReaderPermit), HttpError> {
    let feed = state.node.events().ok_or_else(|| state.not_serving())?;
    let permit = feed.readers.admit(call.clearance.principal.tenant()).ok_or_else(|| {
        let detail = "This node has as many readers of events as `events.readers_max` allows; one \
                      tenant gets half. Ask another node with the same cursor.";
        HttpError::new(ProblemKind::Overloaded, detail).with_reason("readers")
    })?;
    Ok((feed, permit))
}

/// Reads the query. A raw `+` is a plus if an item of that name exists.
fn parameters_of(state: &HttpState, call: &HttpCall) -> Result<Parameters, HttpError> {
    let known = ["after", "item", "type", "limit", "wait_ms"];
    let spaced = call.query(&known)?;
    let tenant = call.tenant()?;
    let exists = |item: &str| {
        item.contains('+') && state.gateway.has_item(NameRef { tenant, item }) == Some(true)
    };
    let literal = call.literal_query(&known);
    Ok(literal.filter(|literal| literal.text("item").is_some_and(exists)).unwrap_or(spaced))
}

/// Reads the cursor. A browser reconnects with its first URL, so `Last-Event-ID` wins over `after`.
fn start_of(call: &HttpCall, parameters: &Parameters) -> Result<FeedStart, HttpError> {
    let start = match parameters.text("after") {
        None => FeedStart::Oldest,
        Some("now") => FeedStart::Now,
        Some(text) => FeedStart::After(
            text.parse()
                .map_err(|()| parameters.wrong("after", "`now` or the `next` of a page"))?,
        ),
    };
    let Some(id) = call.header(&LAST_EVENT_ID)?.filter(|id| !id.is_empty()) else {
        return Ok(start);
    };
    let cursor = std::str::from_utf8(id).ok().and_then(|text| text.parse().ok());
    let wrong = || explain::wrong("Last-Event-ID", "the last `id:` line of a stream", id);
    cursor.map(FeedStart::After).ok_or_else(wrong)
}

/// Returns the tenant whose events or webhooks a call concerns, which may be [`ALL_TENANTS`].
pub(super) async fn tenant_of(state: &HttpState, call: &HttpCall) -> Result<String, HttpError> {
    if !call.is_for_all_tenants() {
        return Ok(call.tenant()?.to_owned());
    }
    // An older member would find no events.
    if state.node.schema() < ALL_TENANTS_SINCE {
        state.require_schema(ALL_TENANTS_SINCE, call.deadline()?).await?;
    }
    Ok(ALL_TENANTS.to_owned())
}

fn query_of(tenant: String, parameters: &Parameters) -> Result<FeedQuery, HttpError> {
    let kinds = parameters.text("type").map_or(Some(EventKinds::ALL), EventKinds::parse);
    let kinds = kinds.ok_or_else(|| parameters.wrong("type", EventKinds::RULE))?;
    let item = parameters.id("item")?;
    Ok(FeedQuery {
        filter: EventFilter { tenant, item, kinds },
        limit: parameters.limit_to(LIMIT_MAX, LIMIT_DEFAULT)? as usize,
        bytes_max: PAGE_BYTES_MAX,
        wait: Duration::from_millis(parameters.integer("wait_ms", 0, WAIT_MS_MAX)?.unwrap_or(0)),
    })
}

/// Refuses a caller who may not see log positions. Cursors, ids and revisions consist of them.
pub(crate) fn refuse_hidden_positions(call: &HttpCall) -> Result<(), HttpError> {
    if !call.clearance.hides_positions() {
        return Ok(());
    }
    let detail = "Events show log positions, which are hidden from this tenant. Use a token for \
                  all tenants, or ask an operator to lift `--hide-positions`.";
    Err(HttpError::new(FORBIDDEN, detail).with_reason("positions"))
}

/// Checks that the caller's rights have outlasted a wait.
fn authorize_again(state: &HttpState, call: &mut HttpCall) -> Result<(), HttpError> {
    if state.must_authorize_again(call) {
        state.authorize(Route::ListEvents, call)?;
    }
    refuse_hidden_positions(call)
}
