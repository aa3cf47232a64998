//! The router, and what every call goes through: its body is read within bounds, it is dispatched,
//! a failure becomes a problem, and it is counted.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::http::header;
use axum::http::request::Parts;
use axum::response::Response;
use axum::routing::{on, post};
use axum::{Json, Router};
use futures_util::future::{Either, FutureExt as _};
use http_body_util::BodyExt;

use super::admin::{self, nodes};
use super::health::lifecycle::Lifecycle;
use super::holds::{self, keys, receipts};
use super::items::{self, adjustments, conditions, layout, operation, stock};
use super::metrics::counters::HttpCounters;
use super::problem::{HttpError, Origin, Success, advice, map_reply, pages};
use super::request::{HttpCall, explain};
use super::route::Route;
use super::{Limits, batch, health, metrics, openapi};
use crate::api::{self, ProblemKind};
use crate::ledger::{Answer, Command, Found, OperationKind, Query, SchemaVersion, ShardId};
use crate::runtime::{self, Instant};
use crate::service::NodeApi;
use crate::shard::{Consistency, Hop, Question, Reply, Request as Ask};

/// A body above its limit is read on up to so many times the limit, and thrown away.
const DRAIN_FACTOR: usize = 4;
/// How long a call waits for this node's replica. After that, another node serves it sooner.
const CATCH_UP_MAX: Duration = Duration::from_millis(500);

/// What the calls of one node share.
pub struct Front {
    pub(crate) node: Arc<dyn NodeApi>,
    pub(crate) limits: Limits,
    pub(crate) counts: HttpCounters,
    pub(crate) lifecycle: Lifecycle,
    /// Caches that [`SchemaVersion::WIDE_NAMES`] is active.
    pub(super) wide_names: AtomicBool,
}

impl std::fmt::Debug for Front {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Front").field("limits", &self.limits).finish_non_exhaustive()
    }
}

/// Returns the router of the product: every [`Route`], and problems for everything else.
///
/// Clone it for each HTTP thread; the counts are shared.
pub fn router(front: &Arc<Front>) -> Router {
    let mut router = Router::new();
    for route in Route::ALL {
        let handler = {
            let front = front.clone();
            on(route.filter(), move |request: Request| {
                let front = front.clone();
                async move { front.run(*route, request).await }
            })
        };
        if *route == Route::BatchHolds {
            // Some clients encode the colon; to a server the two spellings are one path.
            router = router.route("/v1/holds%3Abatch", handler.clone());
            router = router.route("/v1/holds%3abatch", handler.clone());
        }
        if *route == Route::ProblemIndex {
            router = router.route("/problems", handler.clone());
        }
        router = router.route(route.path(), handler);
    }
    let (lost, wrong) = (front.clone(), front.clone());
    router
        .fallback(move |request: Request| {
            lost.counts.unrouted(404);
            let detail = if request.uri().path().ends_with('/') {
                "There is no such path: it ends with a trailing slash. Remove the slash, or add \
                 the name that is missing after it. All calls are in /openapi.json."
            } else {
                "There is no such path. A slash within a name or key must be written %2F. All \
                 calls are in /openapi.json."
            };
            let failure = HttpError::new(ProblemKind::NotFound, detail);
            std::future::ready(failure.into_response(request.uri()))
        })
        .method_not_allowed_fallback(move |request: Request| {
            wrong.counts.unrouted(405);
            let detail = format!(
                "`{}` does not take {}. The header Allow lists what it takes; all calls are \
                 in /openapi.json.",
                request.uri().path(),
                request.method()
            );
            let failure = HttpError::new(ProblemKind::MethodNotAllowed, detail);
            std::future::ready(failure.into_response(request.uri()))
        })
}

/// Returns a router whose every POST reads a JSON body and answers a constant one: what `bench`
/// compares refusals with. It is no part of the product's router.
pub fn empty_handler_router() -> Router {
    async fn empty(Json(_): Json<api::PlaceHold>) -> Json<api::ReleaseHold> {
        Json(api::ReleaseHold { reason: Some("empty".to_owned()) })
    }
    Router::new().route("/", post(empty)).route("/{*path}", post(empty))
}

impl Front {
    /// Makes the front of a node.
    pub fn new(node: Arc<dyn NodeApi>, limits: Limits) -> Arc<Front> {
        Arc::new(Front {
            node,
            limits,
            counts: HttpCounters::default(),
            lifecycle: Lifecycle::default(),
            wide_names: AtomicBool::new(false),
        })
    }

    /// Returns the connections of the node, which its HTTP threads share.
    pub fn connections(&self) -> crate::http::Connections {
        self.counts.connections.clone()
    }

    /// Answers one call.
    async fn run(&self, route: Route, request: Request) -> Response {
        let arrived = runtime::now();
        let counted = self.counts.begin(route, arrived);
        let (parts, body) = request.into_parts();
        let answered = match self.read_body(&parts, body).await {
            Ok(body) => {
                let call = HttpCall { parts, body, arrived };
                let answered = loop {
                    match self.dispatch(route, &call).await {
                        Err(failure) if conditions::should_retry(&call, &failure) => {}
                        answered => break answered,
                    }
                };
                answered.unwrap_or_else(|mut failure| {
                    explain::request(&mut failure.problem, &call.body);
                    if let Some(action) = advice::action_of(route) {
                        advice::advise(&mut failure.problem, action);
                    }
                    let failure =
                        if route.has_keys() { failure } else { failure.for_keyless_change() };
                    failure.into_response(&call.parts.uri)
                })
            }
            Err(failure) => failure.into_response(&parts.uri),
        };
        counted.end(answered.status());
        self.lifecycle.finish(answered)
    }

    async fn dispatch(&self, route: Route, call: &HttpCall) -> Result<Response, HttpError> {
        if self.lifecycle.in_transition()
            && let Some(response) = self.lifecycle.intercept(route, call).await
        {
            return Ok(response);
        }
        match route {
            Route::PlaceHold => holds::place(self, call).await,
            // Boxed, so that a placement does not carry the state of the largest handler.
            Route::BatchHolds => batch::run(self, call).boxed().await,
            Route::ReadHold => holds::read(self, call).boxed().await,
            Route::ExtendHold => holds::extend(self, call).boxed().await,
            Route::ConfirmHold => holds::confirm(self, call).boxed().await,
            Route::ReleaseHold => holds::release(self, call).boxed().await,
            Route::ReturnHold => holds::bring_back(self, call).boxed().await,
            Route::ListHolds => holds::list(self, call).boxed().await,
            Route::ReadReceipt => receipts::read(self, call).boxed().await,
            Route::VoidKey => receipts::void(self, call).boxed().await,
            Route::PutItem => items::put(self, call).boxed().await,
            Route::ListItems => items::list(self, call).boxed().await,
            Route::ReadItem => items::read(self, call).boxed().await,
            Route::DeleteItem => items::delete(self, call).boxed().await,
            Route::AdjustItem => items::adjust(self, call).boxed().await,
            Route::ListAdjustments => adjustments::list(self, call).boxed().await,
            Route::PauseItem | Route::ResumeItem | Route::CloseItem => {
                items::set_mode(self, call, route).boxed().await
            }
            Route::Availability => stock::availability(self, call).boxed().await,
            Route::Audit => stock::audit(self, call).boxed().await,
            Route::ReadLayout => layout::read(self, call).boxed().await,
            Route::PutLayout => layout::put(self, call).boxed().await,
            Route::ReadItemOperation => operation::read(self, call).boxed().await,
            Route::ListTransfers => layout::transfers(self, call).boxed().await,
            Route::MoveStock => layout::transfer(self, call).boxed().await,
            Route::SoldOut => stock::sold_out(self, call).boxed().await,
            Route::Cluster => admin::cluster(self, call),
            Route::Digest => admin::digest(self, call),
            Route::Adopt => admin::adopt(self, call).boxed().await,
            Route::Begin => admin::begin(self, call).boxed().await,
            Route::ListNodes => nodes::list(self, call).boxed().await,
            Route::AddNode => nodes::add(self, call).boxed().await,
            Route::RemoveNode => nodes::change(self, call, OperationKind::Remove).boxed().await,
            Route::PromoteNode => nodes::change(self, call, OperationKind::Promote).boxed().await,
            Route::DemoteNode => nodes::change(self, call, OperationKind::Demote).boxed().await,
            Route::DrainNode => nodes::change(self, call, OperationKind::Drain).boxed().await,
            Route::UndrainNode => nodes::change(self, call, OperationKind::Undrain).boxed().await,
            Route::ReplaceNode => nodes::replace(self, call).boxed().await,
            Route::Join => nodes::join(self, call).boxed().await,
            Route::Upgrade => nodes::upgrade(self, call).boxed().await,
            Route::ListShards => nodes::shards(self, call).boxed().await,
            Route::MoveLeader => nodes::move_leader(self, call).boxed().await,
            Route::CheckpointShard => nodes::checkpoint(self, call).boxed().await,
            Route::ListOperations => nodes::operations(self, call).boxed().await,
            Route::ReadOperation => nodes::operation(self, call).boxed().await,
            Route::CancelOperation => nodes::cancel(self, call).boxed().await,
            Route::Livez => health::livez(call),
            Route::Readyz => health::readyz(self, call),
            Route::Metrics => metrics::answer(self, call),
            Route::Index => pages::root(call),
            Route::ProblemIndex => pages::index(call),
            Route::ProblemPage => pages::answer(call),
            Route::OpenApi => openapi::answer(call),
        }
    }

    /// Reads a body within its bounds of size and time.
    async fn read_body(&self, parts: &Parts, body: Body) -> Result<Bytes, HttpError> {
        if let Some(encoding) = parts.headers.get(header::CONTENT_ENCODING)
            && !encoding.as_bytes().eq_ignore_ascii_case(b"identity")
        {
            let detail = "Bodies are not compressed: send it without Content-Encoding.";
            return Err(HttpError::malformed(detail).closing());
        }
        let reading = std::pin::pin!(collect(body, self.limits.body_bytes_max));
        // Nearly always the body came together with its head: no timer then.
        let reading = match futures_util::future::select(reading, std::future::ready(())).await {
            Either::Left((read, _)) => return read,
            Either::Right(((), reading)) => reading,
        };
        runtime::timeout(self.limits.body_timeout, reading).await.unwrap_or_else(|_| {
            let detail =
                "The body did not come in time; nothing was taken. Retry with the same key.";
            Err(HttpError::new(ProblemKind::BodyTimeout, detail).closing())
        })
    }

    /// Asks the desk one question.
    pub(crate) async fn ask(
        &self,
        call: &HttpCall,
        question: Question,
        consistency: Consistency,
    ) -> Result<(Success, Origin), HttpError> {
        let is_read = matches!(question, Question::Query { .. });
        let ask = Ask { question, deadline: call.deadline()?, consistency, hop: call.hop() };
        let said = map_reply(self.node.ask(ask).await);
        if is_read { said.map_err(HttpError::for_read) } else { said }
    }

    /// Asks for a change; refuses one that the cluster does not write yet.
    pub(crate) async fn change(
        &self,
        call: &HttpCall,
        command: Command,
    ) -> Result<(Answer, Origin), HttpError> {
        let since = command.since();
        // Nearly everything was there from the first version on.
        if since > SchemaVersion::FIRST {
            Box::pin(self.require_schema(call, "this change", since)).await?;
        }
        self.decide(call, Question::from(command)).await
    }

    /// Asks for a change that is a question already.
    pub(crate) async fn decide(
        &self,
        call: &HttpCall,
        mut question: Question,
    ) -> Result<(Answer, Origin), HttpError> {
        if let Question::Command(command) = &mut question
            && !keys::is_ready(self, command)
        {
            Box::pin(keys::prepare(self, command, call.deadline()?)).await?;
        }
        match self.ask(call, question, Consistency::Leader).await? {
            (Success::Answer(answer), origin) => Ok((answer, origin)),
            (other @ (Success::Found(_) | Success::InFlight), _) => {
                Err(HttpError::unexpected(&other))
            }
        }
    }

    /// Asks one of several questions of a call. It is forwarded, never redirected.
    pub(super) async fn forward(
        &self,
        question: Question,
        consistency: Consistency,
        deadline: Instant,
    ) -> Reply {
        self.node.ask(Ask { question, deadline, consistency, hop: Hop::Forward }).await
    }

    /// Waits briefly for this node's replica to reach an answer. Returns whether it still lags.
    pub(super) async fn still_lags(&self, origin: &Origin, deadline: Instant) -> bool {
        let Some(commit) = origin.commit else { return false };
        let until = deadline.min(runtime::now() + CATCH_UP_MAX);
        !self.catch_up(commit, until).await && self.read_local(commit.shard, |_| ()).is_some()
    }

    /// Asks the shard that the query routes itself to.
    pub(crate) async fn find(
        &self,
        call: &HttpCall,
        query: Query,
        consistency: Consistency,
    ) -> Result<(Found, Origin), HttpError> {
        let question = Question::query(query, None);
        match self.ask(call, question, consistency).await? {
            (Success::Found(found), origin) => Ok((found, origin)),
            (other @ (Success::Answer(_) | Success::InFlight), _) => {
                Err(HttpError::unexpected(&other))
            }
        }
    }

    /// Asks several shards the same query; fails when one of them does. A list that spans shards
    /// is never redirected.
    pub(crate) async fn find_in(
        &self,
        call: &HttpCall,
        shards: &[ShardId],
        query: &Query,
        consistency: Consistency,
    ) -> Result<Vec<(ShardId, Found, Origin)>, HttpError> {
        let deadline = call.deadline()?;
        let asks = shards
            .iter()
            .map(|shard| Ask {
                question: Question::query(query.clone(), Some(*shard)),
                deadline,
                consistency,
                hop: Hop::Forward,
            })
            .collect();
        let replies: Vec<Reply> = self.node.ask_many(asks).await;
        if replies.len() != shards.len() {
            return Err(HttpError::unexpected(&replies.len()));
        }
        let mut found = Vec::with_capacity(replies.len());
        for (shard, reply) in shards.iter().zip(replies) {
            match map_reply(reply).map_err(HttpError::for_read)? {
                (Success::Found(one), origin) => found.push((*shard, one, origin)),
                (other @ (Success::Answer(_) | Success::InFlight), _) => {
                    return Err(HttpError::unexpected(&other));
                }
            }
        }
        Ok(found)
    }

    /// Returns every shard of the cluster.
    ///
    /// # Errors
    ///
    /// `not-serving` before `cluster init`, and when the node takes no part any more.
    pub(crate) fn all_shards(&self) -> Result<Vec<ShardId>, HttpError> {
        let shards = self.node.shards();
        if shards.is_empty() {
            return Err(HttpError::new(
                ProblemKind::NotServing,
                health::not_serving_detail(&self.node.status()),
            ));
        }
        Ok(shards)
    }
}

/// Reads a body up to `max` bytes; a modest excess is read and thrown away, so that a plain client
/// has sent everything and reads the 413.
async fn collect(mut body: Body, max: usize) -> Result<Bytes, HttpError> {
    let too_large = || {
        let detail = format!("The body is larger than {max} bytes. Send less, or several batches.");
        HttpError::new(ProblemKind::TooLarge, detail).closing()
    };
    let drain_max = max.saturating_mul(DRAIN_FACTOR);
    let announced = axum::body::HttpBody::size_hint(&body).lower();
    if announced > u64::try_from(drain_max).unwrap_or(u64::MAX) {
        return Err(too_large());
    }
    let mut first = Bytes::new();
    let mut more: Vec<u8> = Vec::new();
    let mut seen = 0usize;
    while let Some(frame) = body.frame().await {
        let Ok(frame) = frame else {
            return Err(
                HttpError::malformed("The body broke off, or its framing is wrong.").closing()
            );
        };
        let Ok(data) = frame.into_data() else { continue };
        seen = seen.saturating_add(data.len());
        if seen > drain_max {
            return Err(too_large());
        }
        if seen > max {
            more = Vec::new();
        } else if first.is_empty() {
            first = data;
        } else {
            if more.is_empty() {
                more.extend_from_slice(&first);
            }
            more.extend_from_slice(&data);
        }
    }
    if seen > max {
        return Err(too_large());
    }
    Ok(if more.is_empty() { first } else { Bytes::from(more) })
}
