//! Reads the feed of events from a cursor.
//!
//! A node gives one cursor for a whole page. The reader's cursor therefore stays at the start of a
//! page until its last event is returned. A consumer that resumes there sees events twice, but
//! never misses one.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::encoding::{not_a, query_of};
use super::request::ClientRequest;
use super::{CallError, Client, Problem, Reservation, StockCause, judge};
use crate::api::Timestamp;
use crate::runtime::sleep;

/// How long a node waits for an event, in ms. A node that hangs is noticed only after this time.
const WAIT_MS: u64 = 5_000;
/// The least pause of a following reader after no node could answer.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The start and the filters of an [`Events`] reader. The default follows every event, from the
/// oldest that is kept.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct EventQuery {
    /// A stored cursor, or `now` to skip the past.
    pub after: Option<String>,
    /// Only this item's events.
    pub item: Option<String>,
    /// Only these types or groups, such as `hold.confirmed` or `item`; all if empty.
    pub types: Vec<String>,
    /// Whether the reader waits for new events. Otherwise it ends at the newest.
    pub follow: bool,
}

impl Default for EventQuery {
    fn default() -> EventQuery {
        EventQuery { after: None, item: None, types: Vec::new(), follow: true }
    }
}

impl EventQuery {
    /// Begins after a stored cursor, or `now`.
    #[must_use]
    pub fn after(self, cursor: impl Into<String>) -> EventQuery {
        EventQuery { after: Some(cursor.into()), ..self }
    }

    /// Keeps only this item's events.
    #[must_use]
    pub fn of_item(self, item: impl Into<String>) -> EventQuery {
        EventQuery { item: Some(item.into()), ..self }
    }

    /// Keeps only these types or groups.
    #[must_use]
    pub fn of_types(self, types: impl IntoIterator<Item = impl Into<String>>) -> EventQuery {
        EventQuery { types: types.into_iter().map(Into::into).collect(), ..self }
    }

    /// Ends at the newest event instead of waiting.
    #[must_use]
    pub fn without_following(self) -> EventQuery {
        EventQuery { follow: false, ..self }
    }

    fn path(&self) -> String {
        let types = (!self.types.is_empty()).then(|| self.types.join(","));
        let after = self.after.as_deref();
        let item = self.item.as_deref();
        let query = query_of(&[("after", after), ("item", item), ("type", types.as_deref())]);
        format!("/v1/events?wait_ms={}{query}", if self.follow { WAIT_MS } else { 0 })
    }
}

/// One change. It can arrive twice: apply it only if (`revision`, `step`) exceeds the pair that is
/// stored with its hold, bucket or item.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Event {
    /// The id, which is the same on every node.
    pub id: String,
    /// The name of the cluster, within which `id` is unique.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub source: String,
    /// The version of CloudEvents.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub specversion: String,
    /// The type, such as `hold.confirmed`, `hold.changed` or `stock.changed`. Ignore the types that
    /// you do not know.
    #[serde(rename = "type")]
    pub kind: String,
    /// The tenant, in the feed of all tenants. Otherwise empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub tenant: String,
    /// The item, or the id of an order.
    pub subject: String,
    /// The ledger time of the change.
    pub time: Timestamp,
    /// The state after the change, as the node sent it.
    pub data: Value,
    /// The log index of the change.
    #[serde(skip_deserializing)]
    pub revision: u64,
    /// The number of the event within its revision.
    #[serde(skip_deserializing)]
    pub step: u64,
    /// In `hold.returned`: the units that came back with this event.
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    pub returned: Option<u64>,
    /// In `hold.returned`, from schema version 7 on: whether those units had shipped.
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    pub after_shipment: Option<bool>,
    /// In `hold.returned`, from schema version 7 on: false if those units were written off.
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    pub restock: Option<bool>,
    /// In `hold.shipped`, from schema version 7 on: the units that left with this event.
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    pub parcel: Option<u64>,
    /// In `stock.changed`, from schema version 7 on: the changes other than by holds.
    #[serde(skip_deserializing, skip_serializing_if = "Vec::is_empty")]
    pub adjustments: Vec<StockCause>,
}

impl Event {
    /// Returns the hold or order of a `hold.*` event, unless this client lacks its state. An order
    /// and each line have their own events, so count units only where `order` is false.
    pub fn reservation(&self) -> Option<Reservation> {
        Reservation::deserialize(self.kind.starts_with("hold.").then_some(&self.data)?).ok()
    }

    /// Fills in the fields that come from `data`.
    fn completed(self) -> Event {
        let [revision, step] =
            ["revision", "step"].map(|name| self.data[name].as_u64().unwrap_or_default());
        Event {
            revision,
            step,
            returned: self.data["returned"].as_u64(),
            after_shipment: self.data["after_shipment"].as_bool(),
            restock: self.data["restock"].as_bool(),
            parcel: self.data["parcel"].as_u64(),
            adjustments: Vec::deserialize(&self.data["adjustments"]).unwrap_or_default(),
            ..self
        }
    }
}

/// Events, perhaps none, and the cursor after them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct EventPage {
    /// The events, in order for each hold, bucket and item.
    pub events: Vec<Event>,
    /// The cursor to store once the events are handled, also if there are none.
    pub next: String,
    /// False if the page reaches the node's newest change.
    pub more: bool,
}

/// A reader of events. To stop it, drop it or a pending call; a dropped call loses no event.
///
/// ```no_run
/// use holdfast_client::{CallError, Client, EventQuery};
///
/// # async fn consume(client: &Client, stored: String) -> Result<(), CallError> {
/// let mut events = client.events(EventQuery::default().after(stored).of_types(["hold"]));
/// while let Some(event) = events.next().await? {
///     println!("{} on {}; resume after {:?}", event.kind, event.subject, events.cursor());
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
#[must_use = "a reader fetches nothing until it is read"]
pub struct Events {
    client: Client,
    /// `after` is the reader's cursor.
    query: EventQuery,
    /// The events of the current page that have not been returned.
    unread: VecDeque<Event>,
    /// The cursor after the current page.
    page_end: String,
    /// The `more` of the current page.
    more: bool,
}

impl Client {
    /// Starts a reader of events. A following reader retries for as long as no node can answer.
    pub fn events(&self, query: EventQuery) -> Events {
        let unread = VecDeque::new();
        let page_end = String::new();
        Events { client: self.clone(), query, unread, page_end, more: true }
    }
}

impl Events {
    /// Returns the cursor to store once the events returned so far are handled. Resuming after it
    /// skips nothing. It is `None` while the reader is in the first page of the whole feed.
    pub fn cursor(&self) -> Option<&str> {
        self.query.after.as_deref()
    }

    /// Returns the next event. Returns `None` at the newest event, unless the reader follows.
    ///
    /// # Errors
    ///
    /// `Refused`, for example with `cursor-expired`. `Unavailable` unless the reader follows; the
    /// next call then asks again.
    pub async fn next(&mut self) -> Result<Option<Event>, CallError> {
        while self.unread.is_empty() {
            if !self.fetch().await? {
                return Ok(None);
            }
            self.advance();
        }
        let event = self.unread.pop_front();
        self.advance();
        Ok(event)
    }

    /// As [`Events::next`], and returns the rest of a page. A following reader gets an empty page
    /// every five seconds, so that it can store its cursor while its filter matches nothing.
    ///
    /// # Errors
    ///
    /// As [`Events::next`].
    pub async fn next_page(&mut self) -> Result<Option<EventPage>, CallError> {
        if self.unread.is_empty() && !self.fetch().await? {
            return Ok(None);
        }
        let events = std::mem::take(&mut self.unread).into();
        self.advance();
        Ok(Some(EventPage { events, next: self.page_end.clone(), more: self.more }))
    }

    /// Moves the cursor to the end of the current page, if all its events have been returned.
    fn advance(&mut self) {
        if self.unread.is_empty() {
            self.query.after = Some(self.page_end.clone());
        }
    }

    /// Fetches the page after the cursor. Returns false if the reader has ended.
    async fn fetch(&mut self) -> Result<bool, CallError> {
        if !self.more && !self.query.follow {
            return Ok(false);
        }
        let path = self.query.path();
        let follow = self.query.follow;
        let request = ClientRequest::new(Method::GET, &path, None, Bytes::new());
        request.check()?;
        let body = loop {
            let deadline = self.client.deadline() + request.wait();
            let outcome = self.client.retry(&request, deadline).await;
            let follow =
                follow && !outcome.problem.as_deref().is_some_and(Problem::is_foreign_rejection);
            let wait_s = match judge(request.clone(), outcome, Problem::settles) {
                // A 200 that is no page comes from a proxy, not from a node.
                Ok(answer) if follow && !answer.body["next"].is_string() => None,
                Err(CallError::Unavailable(_) | CallError::Invalid(_)) if follow => None,
                Err(CallError::Refused(limit)) if follow && limit.status == 429 => {
                    limit.retry_after_s
                }
                answer => break answer?.body,
            };
            sleep(RETRY_PAUSE.max(Duration::from_secs(wait_s.unwrap_or(0)))).await;
        };
        let EventPage { events, next, more } =
            serde_json::from_value(body).map_err(|e| not_a("a page of events", e))?;
        self.unread = events.into_iter().map(Event::completed).collect();
        self.page_end = next;
        self.more = more;
        Ok(true)
    }
}

#[cfg(not(feature = "sim"))]
#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use futures_util::FutureExt;
    use futures_util::future::{BoxFuture, pending, ready};
    use parking_lot::Mutex;
    use serde_json::json;

    use super::*;
    use crate::client::{ClientConfig, Failure, Incoming, Outgoing, Transport};
    use crate::runtime::Instant;

    /// Gives its answers in turn, and then none. Records each request's cursor.
    struct ScriptedFeed {
        answers: Mutex<VecDeque<(u16, Value)>>,
        cursors: Mutex<Vec<String>>,
    }

    impl Transport for ScriptedFeed {
        fn send(&self, to: Outgoing, _: Instant) -> BoxFuture<'static, Result<Incoming, Failure>> {
            self.cursors.lock().push(to.path.split_once("after=").unwrap().1.to_owned());
            let Some((status, body)) = self.answers.lock().pop_front() else {
                return pending().boxed();
            };
            let (status, body) = (status.try_into().unwrap(), body.to_string().into());
            ready(Ok(Incoming { status, headers: http::HeaderMap::new(), body })).boxed()
        }
    }

    fn page(ids: &[&str], next: &str, more: bool) -> (u16, Value) {
        let event = |id| {
            json!({"id": id, "type": "new.kind", "subject": "x", "time": "2026-05-01T09:30:00Z",
                "data": {"revision": 7, "step": 2}})
        };
        let events: Value = ids.iter().map(event).collect();
        (200, json!({"events": events, "next": next, "more": more}))
    }

    fn reader(query: EventQuery, answers: Vec<(u16, Value)>) -> (Events, Arc<ScriptedFeed>) {
        let answers = Mutex::new(answers.into());
        let feed = Arc::new(ScriptedFeed { answers, cursors: Mutex::default() });
        let client = Client::over(feed.clone(), ClientConfig::new(["http://a:1"])).unwrap();
        (client.events(query.after("c0")), feed)
    }

    #[tokio::test]
    async fn cursor_passes_a_page_only_with_its_last_event() {
        let pages = vec![
            page(&["a", "b"], "c1", true),
            page(&[], "c2", true),
            page(&["c", "d"], "c3", true),
            page(&[], "c4", false),
        ];
        let (mut events, feed) = reader(EventQuery::default().without_following(), pages);
        for (id, cursor) in [("a", "c0"), ("b", "c1"), ("c", "c2"), ("d", "c3")] {
            let event = events.next().await.unwrap().unwrap();
            assert_eq!((&*event.id, event.revision, event.step), (id, 7, 2));
            assert_eq!(events.cursor(), Some(cursor));
        }
        assert_eq!(events.next().await.unwrap(), None);
        assert_eq!(events.cursor(), Some("c4"));
        assert_eq!(*feed.cursors.lock(), ["c0", "c1", "c2", "c3"]);
    }

    #[tokio::test]
    async fn pages_continue_after_single_events_and_include_empty_ones() {
        let pages = vec![page(&["a", "b"], "c1", false), page(&[], "c2", false)];
        let (mut events, _) = reader(EventQuery::default(), pages);
        events.next().await.unwrap();
        for (count, cursor) in [(1, "c1"), (0, "c2")] {
            let page = events.next_page().await.unwrap().unwrap();
            assert_eq!((page.events.len(), &*page.next), (count, cursor));
            assert_eq!(events.cursor(), Some(cursor));
        }
    }

    #[tokio::test]
    async fn following_reader_outlasts_an_outage_and_a_dropped_call_but_not_a_refusal() {
        let (mut events, feed) = reader(EventQuery::default(), Vec::new());
        assert!(events.next().now_or_never().is_none());
        // The client gives up at once on a 421.
        let kind = "/problems/cursor-expired";
        let expired = (410, json!({"type": kind, "status": 410, "retry_same_key": false}));
        feed.answers.lock().extend([(421, Value::Null), page(&["a"], "c1", false), expired]);
        assert_eq!(events.next().await.unwrap().unwrap().id, "a");
        assert!(matches!(events.next().await, Err(CallError::Refused(no)) if no.status == 410));
        assert_eq!(*feed.cursors.lock(), ["c0", "c0", "c0", "c1"]);
    }
}
