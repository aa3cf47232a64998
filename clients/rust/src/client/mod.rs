//! The Holdfast client: idempotency keys, retries, leader hints and deadlines.
//!
//! Every attempt of an operation carries the same key, and every call ends by its deadline. A write
//! that was sent but not answered is never reported as refused, because it may still arrive, even
//! after its deadline. [`Client::reserve`] therefore voids the key before it gives up, and also if
//! a retry is refused after an unanswered attempt.
//!
//! A call does not wait for a rate limit that outlasts its deadline. A placement is then refused
//! with `too-many-requests`, and [`Problem::retry_after_s`] has the wait. A change is
//! [`CallError::Unavailable`], because a limit says nothing about an earlier call with its key.
//!
//! Share one client among all tasks of a process: it sends concurrent calls in one request (see
//! [`Client::with_batching`]).
//!
//! Requests go through a [`Transport`]: [`Tcp`], or a substitute in tests.

mod addresses;
mod adjustments;
mod backoff;
mod batcher;
mod budget;
mod changes;
mod checkout;
mod completion;
mod config;
#[doc(hidden)]
pub mod connector;
mod credentials;
mod download;
mod encoding;
mod events;
mod finite;
mod holds;
mod items;
mod joint_adjustment;
mod lifecycle;
mod listing;
mod liveness;
mod lookup;
mod movements;
mod order_book;
mod order_change;
mod pacing;
mod paid;
mod pool;
mod problem;
mod provenance;
mod purchase;
mod receipts;
mod request;
mod reservation;
mod retry;
mod returned;
mod sales;
mod sections;
mod selection;
mod slots;
mod stalls;
mod stock;
mod stock_batch;
mod tenants;
mod transport;
mod urgency;
mod watch;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::Method;
use serde::Serialize;
use serde_json::Value;

#[doc(hidden)]
pub use addresses::is_https;
pub use adjustments::{AdjustOptions, Adjusted};
#[doc(hidden)]
pub use changes::ChangeCall;
pub use changes::ReturnOrder;
pub use checkout::{Checkout, CheckoutCause, CheckoutError, CheckoutOutcome, Payment};
pub use config::ClientConfig;
pub use credentials::Credentials;
#[doc(hidden)]
pub use download::Download;
pub use encoding::path_segment;
pub use events::{Event, EventPage, EventQuery, Events};
#[doc(hidden)]
pub use holds::{PlaceCall, PlacementFailure, RawHold};
pub use items::{BundlePart, DrawSource, ItemDefinition, ItemInfo, WaitingList};
pub use joint_adjustment::{AdjustedItem, AdjustedTogether, ItemDelta, JointAdjustment};
pub use lifecycle::ConfirmOptions;
pub use listing::Listing;
pub use lookup::HoldFilter;
pub use movements::{Movement, MovementPage, StockCause};
pub use order_book::OrderRules;
#[doc(hidden)]
pub use order_book::PAGE_ORDERS_MAX;
pub use order_change::{LineReturn, OrderChange};
pub use problem::{Problem, WAS_REMOVED};
pub use purchase::{Purchase, PurchaseLine};
pub use receipts::KeyReceipt;
pub use reservation::{Cancellation, Reservation, ReservationState, UndeliverableUnits};
#[doc(hidden)]
pub use returned::{is_cart, is_exchanged, is_restored_alone};
pub use sales::{ItemSale, SalesReportRow, SoldBetween};
pub use sections::{RowPlace, Section, SectionRow, UnitState};
pub use selection::{Selection, SoldUnits};
pub use stock::{Counted, StockReport};
pub use stock_batch::{StockChange, StockChanged};
pub use tenants::TenantInfo;
pub use transport::{Failure, Incoming, Outgoing, Tcp, Transport};

pub use crate::api::{HoldState, ItemAdjustment, StockRow};

use crate::runtime::{Instant, now};
use addresses::NodeAddresses;
use backoff::ClientRng;
use batcher::CallBatcher;
use budget::RetryBudget;
use encoding::to_json;
use request::ClientRequest;
use retry::RetryOutcome;
use slots::RequestSlots;
use stalls::Stalls;

/// Longer timeouts, such as `Duration::MAX`, count as a year, so that no deadline overflows.
const TIMEOUT_MAX: Duration = Duration::from_secs(365 * 24 * 3_600);

/// A failed call.
#[derive(Debug, Clone, thiserror::Error)]
pub enum CallError {
    /// The cluster refused the call. It will have no effect.
    #[error("{0}")]
    Refused(Problem),
    /// No attempt reached a node that could serve it. The call had no effect.
    #[error("no node could act in time: {0}")]
    Unavailable(String),
    /// An attempt was sent and not answered by Holdfast: it may still take effect.
    #[error("the outcome is unknown: {last}")]
    Unknown {
        /// The key to retry with, if the call had one.
        key: Option<String>,
        /// The failure of the last attempt.
        last: String,
    },
    /// The request cannot be encoded, or the response cannot be parsed.
    #[error("{0}")]
    Invalid(String),
}

/// A response with a 2xx status.
#[derive(Debug, Clone)]
pub struct Answered {
    /// The HTTP status.
    pub status: u16,
    /// The JSON body; null when empty.
    pub body: Value,
    /// Whether the response replays an earlier one.
    pub replayed: bool,
    /// The commit position as `shard:term.node:index`, if a shard responded.
    pub commit: Option<String>,
    /// Whether an earlier attempt went unanswered and may still arrive.
    pub after_unanswered: bool,
}

/// A client of one cluster; clones share connections, hints and batches.
#[derive(Clone)]
pub struct Client {
    shared: Arc<ClientShared>,
    is_batching: bool,
}

struct ClientShared {
    transport: Arc<dyn Transport>,
    addresses: NodeAddresses,
    batcher: CallBatcher,
    budget: RetryBudget,
    slots: RequestSlots,
    /// Apart from `slots`, so that an urgent call never waits behind a placement.
    urgent_slots: RequestSlots,
    stalls: Stalls,
    config: ClientConfig,
    credentials: Credentials,
    rng: ClientRng,
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client").field("config", &self.shared.config).finish_non_exhaustive()
    }
}

impl Client {
    /// Creates a TCP client. It connects on the first call. `https` trusts the system's
    /// authorities.
    ///
    /// # Errors
    ///
    /// [`CallError::Invalid`] if the list of nodes is empty, or a URL or the tenant is invalid.
    pub fn new(config: ClientConfig) -> Result<Client, CallError> {
        Client::with_credentials(config, Credentials::default())
    }

    /// Creates a TCP client with a bearer token, its own authorities, or both.
    ///
    /// If the URLs are `https`, the client also uses `https` for redirects and leader hints. Before
    /// it first sends the token by `http` to another machine, it checks with one extra request that
    /// the node does not require TLS.
    ///
    /// # Errors
    ///
    /// [`CallError::Invalid`] as [`Client::new`], or if a token is given with mixed schemes.
    pub fn with_credentials(
        config: ClientConfig,
        credentials: Credentials,
    ) -> Result<Client, CallError> {
        Client::build(Arc::new(Tcp::trusting(credentials.clone())), config, credentials)
    }

    /// Makes a client over any transport. It does not batch unless
    /// [`Client::with_batching`] turns that on.
    ///
    /// # Errors
    ///
    /// [`CallError::Invalid`] as [`Client::new`].
    pub fn over(transport: Arc<dyn Transport>, config: ClientConfig) -> Result<Client, CallError> {
        Ok(Client::build(transport, config, Credentials::default())?.with_batching(false))
    }

    fn build(
        transport: Arc<dyn Transport>,
        mut config: ClientConfig,
        credentials: Credentials,
    ) -> Result<Client, CallError> {
        config.operation_within = config.operation_within.min(TIMEOUT_MAX);
        config.attempt_within = config.attempt_within.min(TIMEOUT_MAX);
        let addresses = NodeAddresses::new(&config.nodes)?;
        if credentials.authorization.is_some() && addresses.mixes_schemes() {
            return Err(CallError::Invalid(
                "with a token, all URLs must be https if one is".into(),
            ));
        }
        if let Some(tenant) = &config.tenant {
            transport::header(tenant)?;
        }
        let rng = ClientRng::new(config.seed);
        let batcher = CallBatcher::new();
        let slots = RequestSlots::new();
        let urgent_slots = RequestSlots::new();
        let stalls = Stalls::default();
        let budget = RetryBudget::default();
        let shared = ClientShared {
            transport,
            addresses,
            batcher,
            budget,
            slots,
            urgent_slots,
            stalls,
            config,
            credentials,
            rng,
        };
        Ok(Client { shared: Arc::new(shared), is_batching: true })
    }

    /// Turns batching on or off for this handle and its future clones. It is on for TCP clients.
    ///
    /// Concurrent placements and changes with similar deadlines then share one `holds:batch`
    /// request. A lone call is sent at once. Each call keeps its own key, result, retries and
    /// deadline, and a call that is dropped before its batch leaves is not sent. If a node or a
    /// proxy rejects a whole batch, calls go alone for the next 10 s.
    ///
    /// A batch is answered when its slowest operation is. A batch of several items or holds
    /// therefore has a short deadline, usually about 0.3 s, and an item that a shard leaves
    /// undecided gets batches of its own. Turn batching off for calls that cannot risk that wait.
    #[must_use]
    pub fn with_batching(self, is_batching: bool) -> Client {
        Client { is_batching, ..self }
    }

    /// Returns a new idempotency key: 128 random bits in hex.
    pub fn fresh_key(&self) -> String {
        self.shared.rng.key()
    }

    /// Returns the default deadline for an operation that starts now.
    pub fn deadline(&self) -> Instant {
        now() + self.shared.config.operation_within
    }

    /// Fetches the nodes' addresses, so that the client can follow leader hints, which contain node
    /// ids. Without the addresses, nodes forward requests to the leader.
    ///
    /// # Errors
    ///
    /// As [`Client::get`]. A failure keeps the known addresses.
    pub async fn learn_nodes(&self) -> Result<(), CallError> {
        let text = self.get("/admin/v1/cluster").await?.body;
        let cluster: crate::api::Cluster = serde_json::from_value(text)
            .map_err(|e| CallError::Invalid(format!("the answer is not a cluster: {e}")))?;
        let nodes = cluster.nodes.into_iter().map(|node| (node.id, node.http_addr));
        self.shared.addresses.learn_nodes(nodes);
        Ok(())
    }

    /// Names the members to try after the configured nodes, in place of those named before.
    #[doc(hidden)]
    pub fn set_spare_nodes(&self, urls: &[String]) {
        self.shared.addresses.set_spares(urls);
    }

    /// Reads one resource from any node; `path` begins with `/`. The `wait_ms` of a read of events
    /// is added to the timeouts.
    ///
    /// # Errors
    ///
    /// [`CallError`]; a read that Holdfast does not answer is `Unavailable`.
    pub async fn get(&self, path: &str) -> Result<Answered, CallError> {
        let request = ClientRequest::new(Method::GET, path, None, Bytes::new());
        let deadline = self.deadline() + request.wait();
        self.execute(request, deadline).await
    }

    /// As [`Client::get`], and returns `None` if a node says that the resource does not exist. A
    /// proxy's own 404 is an error.
    #[doc(hidden)]
    pub async fn find(&self, path: &str) -> Result<Option<Value>, CallError> {
        match self.get(path).await {
            Err(CallError::Refused(problem)) if problem.slug == "not-found" => Ok(None),
            found => Ok(Some(found?.body)),
        }
    }

    /// Reads one resource as text (`/metrics`).
    ///
    /// # Errors
    ///
    /// [`CallError`] as [`Client::get`].
    pub async fn get_text(&self, path: &str) -> Result<String, CallError> {
        let request = ClientRequest::new(Method::GET, path, None, Bytes::new());
        let answer = self.retry(&request, self.deadline() + request.wait()).await.result?;
        Ok(String::from_utf8_lossy(&answer.body).into_owned())
    }

    /// Sends a change with its key, retrying with the same key until the deadline.
    ///
    /// # Errors
    ///
    /// [`CallError`]. A refusal that follows an unanswered attempt is `Unknown`.
    pub async fn send<T: Serialize + ?Sized>(
        &self,
        method: Method,
        path: &str,
        body: Option<&T>,
        key: Option<&str>,
        deadline: Instant,
    ) -> Result<Answered, CallError> {
        self.execute(ClientRequest::new(method, path, key, bytes_of(body)?), deadline).await
    }

    /// Sends a change that is not idempotent. Retries only after attempts that certainly had no
    /// effect.
    ///
    /// # Errors
    ///
    /// [`CallError`]; `Unknown` as soon as an attempt goes unanswered.
    pub async fn send_once<T: Serialize + ?Sized>(
        &self,
        method: Method,
        path: &str,
        body: Option<&T>,
        deadline: Instant,
    ) -> Result<Answered, CallError> {
        let request = ClientRequest::new(method, path, None, bytes_of(body)?);
        self.execute(ClientRequest { at_most_once: true, ..request }, deadline).await
    }

    /// Posts a change that applies only if the resource has this revision (`If-Match`).
    ///
    /// # Errors
    ///
    /// As [`Client::send`].
    pub async fn send_if_match<T: Serialize + ?Sized>(
        &self,
        path: &str,
        body: &T,
        key: &str,
        revision: u64,
        deadline: Instant,
    ) -> Result<Answered, CallError> {
        let request = ClientRequest::new(Method::POST, path, Some(key), to_json(body)?);
        self.execute(ClientRequest { if_match: Some(revision), ..request }, deadline).await
    }

    /// Replaces a resource only if it still has this revision (`If-Match`).
    ///
    /// # Errors
    ///
    /// As [`Client::send`].
    pub async fn put_if_match<T: Serialize + ?Sized>(
        &self,
        path: &str,
        body: &T,
        revision: u64,
        deadline: Instant,
    ) -> Result<Answered, CallError> {
        let request = ClientRequest::new(Method::PUT, path, None, to_json(body)?);
        self.execute(ClientRequest { if_match: Some(revision), ..request }, deadline).await
    }

    /// Deletes a resource only if it still has this revision (`If-Match`).
    ///
    /// # Errors
    ///
    /// [`CallError`] as [`Client::send`].
    pub async fn delete_if_match(
        &self,
        path: &str,
        revision: u64,
        deadline: Instant,
    ) -> Result<Answered, CallError> {
        let request = ClientRequest::new(Method::DELETE, path, None, Bytes::new());
        self.execute(ClientRequest { if_match: Some(revision), ..request }, deadline).await
    }

    /// Sends one GET to the first node, without headers or retries, and returns any response.
    #[doc(hidden)]
    pub async fn probe(&self, path: &str) -> Result<Incoming, Failure> {
        let request = Outgoing::get(&self.shared.addresses.first(None), path);
        self.shared.transport.send(request, self.deadline()).await
    }

    async fn execute(
        &self,
        request: ClientRequest,
        deadline: Instant,
    ) -> Result<Answered, CallError> {
        let outcome = self.retry(&request, deadline).await;
        judge(request, outcome, Problem::settles)
    }
}

/// Returns a request's result. A refusal of a write that follows an unanswered attempt is
/// `Unknown`, unless it `settles` that attempt too.
fn judge(
    request: ClientRequest,
    outcome: RetryOutcome,
    settles: fn(&Problem) -> bool,
) -> Result<Answered, CallError> {
    let RetryOutcome { result, unanswered, problem } = outcome;
    let limit = problem.filter(|problem| problem.limits_every_node());
    let result = limit.map_or(result, |problem| Err(CallError::Refused(*problem)));
    let may_still_apply = unanswered && request.method != Method::GET;
    match result {
        Err(CallError::Refused(problem)) if may_still_apply && !settles(&problem) => {
            Err(CallError::Unknown { key: request.key, last: problem.to_string() })
        }
        result => answered(&result?, unanswered),
    }
}

fn bytes_of<T: Serialize + ?Sized>(body: Option<&T>) -> Result<Bytes, CallError> {
    body.map_or(Ok(Bytes::new()), to_json)
}

/// Parses a 2xx response.
fn answered(answer: &Incoming, after_unanswered: bool) -> Result<Answered, CallError> {
    let body = if answer.body.is_empty() {
        Value::Null
    } else {
        serde_json::from_slice(&answer.body)
            .map_err(|e| CallError::Invalid(format!("the answer is not JSON: {e}")))?
    };
    Ok(Answered {
        status: answer.status.as_u16(),
        body,
        replayed: answer.header(crate::api::HEADER_REPLAYED) == Some("true"),
        commit: answer.header(crate::api::HEADER_COMMIT).map(str::to_owned),
        after_unanswered,
    })
}
