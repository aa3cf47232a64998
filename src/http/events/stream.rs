//! Server-sent events. A page is read only after the socket has taken the previous one.

use std::convert::Infallible;
use std::io::Write;
use std::sync::{Arc, Weak};
use std::time::Duration;

use axum::body::Body;
use axum::http::header::{self, HeaderValue};
use axum::response::Response;
use futures_util::{StreamExt, stream};

use super::{EVENT_STREAM, authorize_again};
use crate::feed::{EventFeed, EventPage, FeedError, FeedQuery, FeedStart, ReaderPermit};
use crate::http::front::Front;
use crate::http::problem::HttpError;
use crate::http::request::HttpCall;
use crate::http::response::HandlerResult;
use crate::ledger::events::EventCursor;

/// The longest silence. Only a write reveals that the client has left.
const KEEP_ALIVE: Duration = Duration::from_secs(2);

struct EventStream {
    front: Weak<Front>,
    call: HttpCall,
    feed: Arc<EventFeed>,
    query: FeedQuery,
    cursor: EventCursor,
    _permit: ReaderPermit,
}

/// Starts a stream. Reads the first page beforehand, so that a bad cursor gets its status code.
pub(super) async fn open(
    front: &Front,
    call: &HttpCall,
    (feed, _permit): (Arc<EventFeed>, ReaderPermit),
    start: FeedStart,
    mut query: FeedQuery,
) -> HandlerResult {
    query.wait = Duration::ZERO;
    let page = feed.read(start, &query).await?;
    query.wait = KEEP_ALIVE;
    let first = [b"retry: 1000\n".to_vec(), messages(&page)].concat();
    let (front, call) = (front.this.clone(), call.without_redirect());
    let state = EventStream { front, call, feed, query, cursor: page.next, _permit };
    let rest = stream::unfold(Some(state), |state| async move {
        let mut state = state?;
        Some(match state.next_page().await {
            Ok(page) => (messages(&page), Some(state)),
            Err(failure) => {
                let problem = serde_json::to_string(&failure.problem).ok()?;
                (format!("event: problem\ndata: {problem}\n\n").into_bytes(), None)
            }
        })
    });
    let chunks = stream::iter([first]).chain(rest).map(Ok::<_, Infallible>);
    let mut response = Response::new(Body::from_stream(chunks));
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(EVENT_STREAM));
    // The server counts the request as in progress until its connection ends.
    headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
    // Keeps nginx from buffering the stream.
    headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
    Ok(response)
}

impl EventStream {
    async fn next_page(&mut self) -> Result<EventPage, HttpError> {
        let page = self.feed.read(FeedStart::After(self.cursor.clone()), &self.query).await?;
        let front = self.front.upgrade().filter(|front| !front.lifecycle.in_transition());
        let stopping = || FeedError::Unavailable("This node is stopping.".to_owned());
        authorize_again(&*front.ok_or_else(stopping)?, &mut self.call)?;
        self.cursor.clone_from(&page.next);
        Ok(page)
    }
}

/// Writes each event with the cursor after it. An empty page still moves the client's cursor, which
/// would otherwise expire behind a narrow filter.
fn messages(page: &EventPage) -> Vec<u8> {
    if page.events.is_empty() {
        return format!("id: {}\n\n", page.next).into_bytes();
    }
    let (mut out, mut cursor) = (Vec::with_capacity(page.bytes() * 5 / 4), page.from.clone());
    for (count, event) in (1..).zip(&page.events) {
        event.pass(&mut cursor);
        let id = if count == page.events.len() { &page.next } else { &cursor };
        write!(out, "id: {id}\ndata: ").expect("writing to a Vec cannot fail");
        out.extend_from_slice(&event.json);
        out.extend_from_slice(b"\n\n");
    }
    out
}
