//! The retry loop: repeats a request until it succeeds, is refused or reaches its deadline.
//!
//! Every attempt has the same body and key. The loop records whether any attempt went unanswered
//! ([`RetryOutcome::unanswered`]) and leaves its caller to judge a refusal that follows one. It
//! does not wait for a rate limit that outlasts the call.

use std::collections::BTreeSet;
use std::time::Duration;

use http::header::{AUTHORIZATION, CONTENT_TYPE, HeaderName, IF_MATCH, LOCATION};
use http::{HeaderMap, HeaderValue, Method, StatusCode};

use super::batcher::{BatchOperation, Batched};
use super::connector::TLS_REJECTED;
use super::pacing::Setback;
use super::provenance::is_own_success;
use super::request::ClientRequest;
use super::slots::{Lane, RequestSlots, Slot};
use super::stock_batch::STOCK_BATCH;
use super::transport::header;
use super::urgency::{URGENT, Urgency};
use super::{CallError, Client, Failure, Incoming, Outgoing, Problem};
use crate::api;
use crate::clock::unix_ms;
use crate::runtime::{Instant, now, sleep};

/// The most consecutive redirects that are followed without a backoff.
const REDIRECTS_MAX: u32 = 3;
/// The least remaining time that justifies another attempt.
const ATTEMPT_TIME_MIN: Duration = Duration::from_millis(2);
/// The failure of a request that found no slot in time.
const NEVER_LEFT: &str = "not sent: earlier requests of this client are still unanswered";

/// The ends of one attempt and of all attempts.
#[derive(Debug, Clone, Copy)]
pub(super) struct AttemptDeadline {
    pub(super) attempt: Instant,
    overall: Instant,
}

impl AttemptDeadline {
    pub(super) fn earliest(self, other: AttemptDeadline) -> AttemptDeadline {
        let attempt = self.attempt.min(other.attempt);
        let overall = self.overall.min(other.overall);
        AttemptDeadline { attempt, overall }
    }
}

/// The final result, and whether an earlier attempt may still take effect.
#[derive(Debug)]
pub(super) struct RetryOutcome {
    /// A 2xx response, or the failure. `Refused` covers only the last attempt. When the attempts
    /// run out, a write with an unanswered attempt is `Unknown`, and all else is `Unavailable`.
    pub(super) result: Result<Incoming, CallError>,
    pub(super) unanswered: bool,
    /// The temporary or foreign problem that ended the attempts. It says nothing about the key.
    pub(super) problem: Option<Box<Problem>>,
}

/// The history of a request's failed attempts.
#[derive(Default)]
struct RetryState {
    /// The failure of the last attempt.
    last: String,
    /// The last temporary problem that a node has reported. It says more than a dead node does.
    answer: Option<String>,
    problem: Option<Box<Problem>>,
    unanswered: bool,
    /// Whether a gateway may have answered. That leaves doubt, but forbids no further attempt.
    met_gateway: bool,
    /// Whether any node has accepted a connection.
    reached: bool,
    /// The nodes that cannot serve the request before its deadline.
    ruled_out: BTreeSet<String>,
    /// The nodes at which an attempt has failed.
    tried: BTreeSet<String>,
    unknown_token: Option<UnknownToken>,
    /// The first node that has answered with a stall.
    stalled_at: Option<String>,
}

/// A node's answer that it does not know the token.
struct UnknownToken {
    node: String,
    problem: Box<Problem>,
    /// Whether the node serves a cluster. An empty or removed one knows no stored token at all.
    is_serving: bool,
}

impl RetryState {
    fn is_in_doubt(&self) -> bool {
        self.unanswered || self.met_gateway
    }

    fn into_outcome(self, request: &ClientRequest) -> RetryOutcome {
        let unanswered = self.is_in_doubt();
        let RetryState { mut last, problem, .. } = self;
        if last.is_empty() {
            last.push_str("the deadline left no time for an attempt");
        }
        if let Some(answer) = self.answer.filter(|answer| *answer != last) {
            last = format!("{answer} (then {last})");
        }
        if let Some(UnknownToken { node, .. }) = self.unknown_token {
            last.push_str(&format!("; {node} does not know the token"));
        }
        let error = if unanswered && request.method != Method::GET {
            CallError::Unknown { key: request.key.clone(), last }
        } else {
            CallError::Unavailable(last)
        };
        RetryOutcome { result: Err(error), unanswered, problem }
    }
}

enum Attempt {
    Done(Result<Incoming, CallError>),
    Redirect(String),
    Failed(AttemptFailure),
    /// The call found no batch, and must wait for a slot.
    Crowded,
}

/// The place of an attempt among the requests in flight.
enum Passage<'a> {
    Batch(BatchOperation),
    Alone(Slot<'a>),
}

/// An attempt that has ended without the cluster's decision.
enum AttemptFailure {
    Retry {
        last: String,
        unanswered: bool,
    },
    /// The node reported a temporary problem or an unknown outcome.
    Temporary(Box<Problem>),
    /// A rate limit refused the attempt.
    Limited(Box<Problem>),
    /// The answer is not Holdfast's, and a retry would get the same.
    Foreign(Box<Problem>),
    /// The connection could not be opened.
    Unreachable(String),
    /// The address belongs to a removed node, or its TLS settings do not match.
    WrongEndpoint(String),
    UnknownToken(UnknownToken),
}

impl AttemptFailure {
    fn setback(&self) -> Setback {
        match self {
            AttemptFailure::Unreachable(_) | AttemptFailure::Retry { unanswered: true, .. } => {
                Setback::Silence
            }
            AttemptFailure::Temporary(why) if why.slug == "item-paused" => Setback::PausedItem,
            AttemptFailure::Retry { .. }
            | AttemptFailure::Temporary(_)
            | AttemptFailure::Limited(_)
            | AttemptFailure::Foreign(_)
            | AttemptFailure::WrongEndpoint(_)
            | AttemptFailure::UnknownToken(_) => Setback::Answer,
        }
    }
}

impl Client {
    /// Repeats `request` until it succeeds, is refused or `until` passes.
    pub(super) async fn retry(&self, request: &ClientRequest, until: Instant) -> RetryOutcome {
        self.retry_batched(request, None, until).await
    }

    /// As [`Client::retry`]. The first attempt may travel in a batch, as `operation`.
    pub(super) async fn retry_batched(
        &self,
        request: &ClientRequest,
        mut operation: Option<BatchOperation>,
        until: Instant,
    ) -> RetryOutcome {
        if let Err(invalid) = request.check() {
            return RetryOutcome { result: Err(invalid), unanswered: false, problem: None };
        }
        let config = &self.shared.config;
        let started = now();
        let mut redirects = 0;
        let mut failures = 0_u32;
        let mut node = self.first_node(request);
        let mut state = RetryState::default();
        while now() + ATTEMPT_TIME_MIN <= until {
            let lane = Lane::of(request, state.unanswered);
            let passage = if let Some(operation) = operation.take().filter(|_| self.is_batching) {
                Passage::Batch(operation)
            } else if let Some(slot) = self.try_slot(request, lane) {
                Passage::Alone(slot)
            } else if let Some(slot) = Box::pin(self.queue(request, lane, started, until)).await {
                // The node may have failed meanwhile.
                if redirects == 0 && state.stalled_at.is_none() {
                    node = self.first_node(request);
                }
                Passage::Alone(slot)
            } else {
                NEVER_LEFT.clone_into(&mut state.last);
                break;
            };
            let at = now();
            let request = request.after(if failures == 0 { Duration::ZERO } else { at - started });
            let attempt = until.min(at + config.attempt_within + request.wait());
            let deadline = AttemptDeadline { attempt, overall: until };
            state.problem = None;
            // Boxed, because every future that makes a call contains this one.
            let failure = match Box::pin(self.attempt(&request, passage, &node, deadline)).await {
                Attempt::Crowded => continue,
                Attempt::Done(result) => {
                    self.shared.budget.earn();
                    if let Some(stalled) = &state.stalled_at {
                        self.shared.addresses.replace(stalled, &node);
                    }
                    return RetryOutcome { result, unanswered: state.is_in_doubt(), problem: None };
                }
                Attempt::Redirect(leader) if redirects < REDIRECTS_MAX => {
                    state.reached = true;
                    state.met_gateway = true;
                    redirects += 1;
                    state.last = format!("redirected to {leader}");
                    self.shared.addresses.learn(request.route.as_deref(), &leader);
                    node = leader;
                    continue;
                }
                Attempt::Redirect(leader) => {
                    let last = format!("redirected in circles, last to {leader}");
                    AttemptFailure::Retry { last, unanswered: false }
                }
                Attempt::Failed(failure) => failure,
            };
            let is_stall = matches!(&failure, AttemptFailure::Temporary(why) if why.is_stall());
            if is_stall {
                self.shared.stalls.add(request.subject());
                state.stalled_at.get_or_insert_with(|| node.clone());
            }
            let setback = failure.setback();
            let has_no_connection = matches!(failure, AttemptFailure::Unreachable(_));
            let pause = self.record(&mut state, failure, &node, until);
            if let Some(refusal) = self.refusal_of_token(&mut state, &node) {
                let result = Err(CallError::Refused(refusal));
                return RetryOutcome { result, unanswered: state.is_in_doubt(), problem: None };
            }
            let Some(pause) = pause else { break };
            let is_unreachable = !state.reached && now() - started >= config.unreachable_within;
            if is_unreachable || (state.unanswered && request.at_most_once) {
                break;
            }
            node = self.next_node(&request, &state, &node, is_stall);
            if has_no_connection && state.stalled_at.is_none() {
                node = self.prefer_connected(&request, node);
            }
            redirects = 0;
            let left = self.time_left(&state, until);
            let relief = self.relief(&request, setback, left);
            let jitter = self.shared.rng.pause(failures, config.backoff_first, config.backoff_max);
            self.wait(pause.saturating_add(jitter).max(relief), until).await;
            failures += 1;
        }
        state.into_outcome(request)
    }

    /// Returns the time that a call can spread its retries over. Before it has reached a node, that
    /// is short enough to try five of them within `unreachable_within`.
    fn time_left(&self, state: &RetryState, until: Instant) -> Duration {
        let at = now();
        let left = if at < until { until - at } else { Duration::ZERO };
        if state.reached { left } else { left.min(self.shared.config.unreachable_within / 4) }
    }

    /// Returns the node to try after a failure at `node`. A call that has stalled leaves the shared
    /// rotation, which would lead it back to the node of its stall.
    fn next_node(
        &self,
        request: &ClientRequest,
        state: &RetryState,
        node: &str,
        is_stall: bool,
    ) -> String {
        if !is_stall {
            let shared_next = self.shared.addresses.after_failure_of(node);
            if state.stalled_at.is_none() {
                return shared_next;
            }
        }
        self.shared.addresses.after_stall_at(node, request.route.as_deref())
    }

    fn slots_of(&self, request: &ClientRequest) -> &RequestSlots {
        match request.urgency() {
            Urgency::Urgent => &self.shared.urgent_slots,
            Urgency::Ordinary => &self.shared.slots,
        }
    }

    fn try_slot(&self, request: &ClientRequest, lane: Lane) -> Option<Slot<'_>> {
        let slots = self.slots_of(request);
        slots.try_take(lane, slots.share_of(request, &self.shared.stalls))
    }

    /// Waits for a slot. A request with little time left would likely end unknown, so a call that
    /// is not in doubt leaves the queue an attempt before its end, or a quarter of its time.
    async fn queue(
        &self,
        request: &ClientRequest,
        lane: Lane,
        started: Instant,
        until: Instant,
    ) -> Option<Slot<'_>> {
        let reserve = match lane {
            Lane::Settling => ATTEMPT_TIME_MIN,
            Lane::New | Lane::LongPoll => {
                self.shared.config.attempt_within.min((until - started) / 4)
            }
        };
        let slots = self.slots_of(request);
        slots.take(lane, slots.share_of(request, &self.shared.stalls), until - reserve).await
    }

    /// Records a failure of `node`. Returns the least pause before the next attempt, or `None` if
    /// no attempt can succeed before `until`.
    fn record(
        &self,
        state: &mut RetryState,
        failure: AttemptFailure,
        node: &str,
        until: Instant,
    ) -> Option<Duration> {
        let pause_max = self.shared.config.backoff_max;
        state.reached |= !matches!(failure, AttemptFailure::Unreachable(_));
        match failure {
            AttemptFailure::Unreachable(reason) => {
                state.last = reason;
                return Some(Duration::ZERO);
            }
            AttemptFailure::Retry { last, unanswered } => {
                state.last = last;
                state.unanswered |= unanswered;
                return Some(Duration::ZERO);
            }
            AttemptFailure::Temporary(problem) => {
                // An election usually takes less than the one-second minimum of `Retry-After`, so a
                // paused item uses the backoff instead. So does any stall, for a spare token.
                let skips_wait = problem.slug == "item-paused"
                    || (problem.is_stall() && self.shared.budget.take_spare());
                let wait_s = problem.retry_after_s.filter(|_| !skips_wait);
                state.last = format!("{node}: {}", problem.reason());
                state.answer = Some(state.last.clone());
                state.unanswered |= problem.outcome_unknown();
                state.met_gateway |= problem.is_foreign();
                state.problem = Some(problem);
                return Some(Duration::from_secs(wait_s.unwrap_or(0)).min(pause_max));
            }
            AttemptFailure::Foreign(problem) => {
                state.last = format!("{node}: {problem}");
                state.met_gateway = true;
                // A peer port answers 421 too, and another address may serve.
                if !problem.comes_from_the_wrong_place() {
                    state.problem = Some(problem);
                    return None;
                }
            }
            AttemptFailure::WrongEndpoint(reason) => state.last = reason,
            AttemptFailure::UnknownToken(answer) => {
                if state.last.is_empty() {
                    state.last.push_str("no other node has answered");
                }
                if answer.is_serving || state.unknown_token.is_none() {
                    state.unknown_token = Some(answer);
                }
            }
            AttemptFailure::Limited(problem) => {
                let wait = Duration::from_secs(problem.retry_after_s.unwrap_or(0));
                let is_everywhere = problem.limits_every_node();
                state.met_gateway |= problem.is_foreign();
                state.last = format!("{node}: {}", problem.reason());
                state.answer = Some(state.last.clone());
                state.problem = Some(problem);
                let at = now();
                if at < until && wait < until - at {
                    return Some(if is_everywhere { wait } else { wait.min(pause_max) });
                }
                if is_everywhere {
                    return None;
                }
            }
        }
        state.ruled_out.insert(node.to_owned());
        (!self.shared.addresses.are_all_in(&state.ruled_out)).then_some(Duration::ZERO)
    }

    /// Notes a failed attempt at `node`. Returns the refusal of an unknown token once no node can
    /// accept it, or once all were asked and one that serves has refused it.
    fn refusal_of_token(&self, state: &mut RetryState, node: &str) -> Option<Problem> {
        state.tried.insert(node.to_owned());
        let answer = state.unknown_token.as_ref()?;
        let asked = if answer.is_serving { &state.tried } else { &state.ruled_out };
        self.shared.addresses.are_all_in(asked).then(|| (*answer.problem).clone())
    }

    /// Asks a node that does not know the token whether it serves, unless there is no other.
    async fn weigh(&self, problem: Problem, node: &str, until: Instant) -> UnknownToken {
        let is_alone = self.shared.addresses.are_all_in(&BTreeSet::from([node.to_owned()]));
        let ask = || self.shared.transport.send(Outgoing::get(node, "/readyz"), until);
        let is_serving = is_alone || ask().await.is_ok_and(|answer| answer.status.is_success());
        UnknownToken { node: node.to_owned(), problem: Box::new(problem), is_serving }
    }

    async fn wait(&self, pause: Duration, until: Instant) {
        let at = now();
        if at < until {
            sleep(pause.min(until - at)).await;
        }
    }

    async fn attempt(
        &self,
        request: &ClientRequest,
        passage: Passage<'_>,
        node: &str,
        deadline: AttemptDeadline,
    ) -> Attempt {
        if self.shared.credentials.authorization.is_some()
            && self.shared.addresses.needs_plain_check(node)
            && let Some(failed) = Box::pin(self.check_plain(node, deadline.attempt)).await
        {
            return Attempt::Failed(failed);
        }
        let (batched, slot) = match passage {
            Passage::Batch(operation) => {
                (self.offer(request, operation, node, deadline).await, None)
            }
            Passage::Alone(slot) => (Batched::Alone(None), Some(slot)),
        };
        let result = match batched {
            Batched::Sent(result) => result,
            Batched::Alone(_permit) => {
                let Some(_slot) = slot.or_else(|| self.try_slot(request, Lane::New)) else {
                    return Attempt::Crowded;
                };
                let sent_at = now();
                let result = match self.transmit(request, node, deadline) {
                    Ok(sending) => sending.await,
                    Err(invalid) => return Attempt::Done(Err(invalid)),
                };
                if result.as_ref().is_ok_and(|answer| is_decided_change(request, answer)) {
                    self.shared.batcher.record_latency(now() - sent_at);
                }
                result
            }
        };
        Attempt::Failed(match result {
            Ok(answer) => match self.classify(request, node, answer) {
                Attempt::Done(Err(CallError::Refused(problem))) if problem.is_unknown_token() => {
                    let answer = Box::pin(self.weigh(problem, node, deadline.attempt));
                    AttemptFailure::UnknownToken(answer.await)
                }
                attempt @ (Attempt::Done(_)
                | Attempt::Redirect(_)
                | Attempt::Failed(_)
                | Attempt::Crowded) => {
                    return attempt;
                }
            },
            Err(Failure::NotSent(reason)) if reason.contains(TLS_REJECTED) => {
                AttemptFailure::WrongEndpoint(format!("{node}: {reason}"))
            }
            Err(Failure::NotSent(reason)) => {
                AttemptFailure::Unreachable(format!("{node}: {reason}"))
            }
            Err(Failure::Unanswered(reason)) => {
                let last = format!("{node}: {reason}");
                AttemptFailure::Retry { last, unanswered: true }
            }
        })
    }

    /// Prepares the sending of a request. Fails if a header cannot be encoded.
    pub(super) fn transmit(
        &self,
        request: &ClientRequest,
        node: &str,
        deadline: AttemptDeadline,
    ) -> Result<impl Future<Output = Result<Incoming, Failure>>, CallError> {
        let outgoing = Outgoing {
            method: request.method.clone(),
            node: node.to_owned(),
            path: request.path.clone(),
            headers: self.headers(request, deadline)?,
            body: request.body.clone(),
        };
        // The server may respond right at the deadline, so allow time for transit.
        Ok(self.send_watched(request, node, outgoing, deadline.attempt + GRACE))
    }

    /// Asks without the token whether a node accepts plain HTTP, so that a wrong scheme does not
    /// expose the token. Returns the failure, if any.
    async fn check_plain(&self, node: &str, until: Instant) -> Option<AttemptFailure> {
        let answer = self.shared.transport.send(Outgoing::get(node, "/livez"), until).await;
        match answer.map(|answer| Problem::read(&answer)) {
            Err(failure) => Some(AttemptFailure::Unreachable(format!("{node}: {failure}"))),
            Ok(problem) if problem.slug == "tls-required" => {
                Some(AttemptFailure::WrongEndpoint(format!("{node}: {problem}")))
            }
            // A node at its connection limit responds before it applies `http.plain`.
            Ok(problem) if problem.slug == "overloaded" => {
                Some(AttemptFailure::Unreachable(format!("{node}: {problem}")))
            }
            Ok(_) => {
                self.shared.addresses.record_plain(node);
                None
            }
        }
    }

    fn classify(&self, request: &ClientRequest, node: &str, answer: Incoming) -> Attempt {
        if answer.status.is_redirection()
            && let Some(location) = answer.headers.get(LOCATION).and_then(|it| it.to_str().ok())
            && let Some(leader) = self.shared.addresses.redirected_url(location, &request.path)
        {
            return Attempt::Redirect(leader);
        }
        if let Some(leader) = answer.header(api::HEADER_LEADER) {
            self.shared.addresses.learn(request.route.as_deref(), leader);
        }
        if answer.status.is_success() && is_own_success(request, &answer.body) {
            return Attempt::Done(Ok(answer));
        }
        let problem = Problem::read(&answer);
        // The single calls that follow a rejected batch get their own answers.
        if problem.is_foreign() && !problem.is_temporary() && request.path != STOCK_BATCH {
            return Attempt::Failed(AttemptFailure::Foreign(Box::new(problem)));
        }
        if problem.comes_from_the_wrong_place() {
            return Attempt::Failed(AttemptFailure::WrongEndpoint(format!("{node}: {problem}")));
        }
        if problem.status == 429 && problem.nothing_taken_yet() {
            return Attempt::Failed(AttemptFailure::Limited(Box::new(problem)));
        }
        if problem.is_temporary() {
            return Attempt::Failed(AttemptFailure::Temporary(Box::new(problem)));
        }
        Attempt::Done(Err(CallError::Refused(problem)))
    }

    fn headers(
        &self,
        request: &ClientRequest,
        deadline: AttemptDeadline,
    ) -> Result<HeaderMap, CallError> {
        let mut headers = HeaderMap::new();
        let at = now();
        let left_ms = |moment: Instant| {
            let left = if moment > at { moment - at } else { Duration::ZERO };
            u64::try_from(left.as_millis()).unwrap_or(u64::MAX).clamp(1, api::DEADLINE_MS_MAX)
        };
        let answer_by = request.answer_within.map_or(deadline.attempt, |within| at + within);
        headers.insert(DEADLINE_MS, HeaderValue::from(left_ms(answer_by.min(deadline.attempt))));
        // The absolute deadline is the same in every attempt. A server that supports this header
        // proposes no copy after it. The client's safety does not depend on that.
        let at_ms = unix_ms().saturating_add(left_ms(deadline.overall));
        headers.insert(DEADLINE_AT, HeaderValue::from(at_ms));
        if !request.body.is_empty() {
            headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        }
        if let Some(key) = &request.key {
            headers.insert(KEY, header(key)?);
        }
        if request.is_marked_urgent {
            headers.insert(URGENT, HeaderValue::from_static("true"));
        }
        if let Some(revision) = request.if_match {
            headers.insert(IF_MATCH, header(&format!("\"{revision}\""))?);
        }
        if let Some(tenant) = &self.shared.config.tenant {
            headers.insert(TENANT, header(tenant)?);
        }
        if let Some(authorization) = &self.shared.credentials.authorization {
            headers.insert(AUTHORIZATION, authorization.clone());
        }
        Ok(headers)
    }
}

/// Returns whether a shard has granted or refused a change of an item or a hold.
fn is_decided_change(request: &ClientRequest, answer: &Incoming) -> bool {
    let is_decided = answer.status.is_success() || answer.status == StatusCode::CONFLICT;
    is_decided && request.method == Method::POST && !request.subject().is_empty()
}

/// How much longer than the server the client waits for an answer.
pub(super) const GRACE: Duration = Duration::from_millis(50);
const DEADLINE_MS: HeaderName = HeaderName::from_static(api::HEADER_DEADLINE);
const DEADLINE_AT: HeaderName = HeaderName::from_static("holdfast-deadline-at");
const KEY: HeaderName = HeaderName::from_static(api::HEADER_KEY);
const TENANT: HeaderName = HeaderName::from_static(api::HEADER_TENANT);
