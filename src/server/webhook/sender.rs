//! Delivers one webhook's events in order, one request at a time.
//!
//! The cursor passes an event only after a 2xx. Each step does one thing, and the caller reads the
//! webhook again before the next, so no request starts after a removal or a lost leadership.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use holdfast_ledger::cluster::webhooks::{
    WebhookFailure, WebhookProgress, WebhookRecord, WebhookSpec,
};
use holdfast_ledger::events::{EventCursor, EventFilter, EventKinds, EventPosition};
use holdfast_ledger::{LogIndex, UnixMs, WebhookReached};
use http::{Request, StatusCode};

use super::delivery::{BODY_BYTES_MAX, BodyLimit, EVENTS_MAX, WebhookDelivery};
use super::{NodeWebhooks, PostOutcome, describe_failure};
use crate::feed::{EventPage, FeedError, FeedQuery};
use crate::runtime::Instant;
use crate::runtime::random::SplitMix64;

/// The longest pause between two steps.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The least time between two reports to shard 0, and the longest wait for events.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(300);
/// The most that chance adds to a pause, in thousandths. Webhooks that failed together then do not
/// return together.
const JITTER_PER_THOUSAND: u64 = 200;
/// The bytes of a body around its events.
const BRACKETS: usize = "[]".len();

/// A sender's access to time, events, the receiver and shard 0.
pub(crate) trait SenderHost: Sync {
    fn webhooks(&self) -> &NodeWebhooks;
    fn cluster_key(&self) -> &[u8];
    fn now(&self) -> Instant;
    fn wall_time(&self) -> UnixMs;
    fn read(
        &self,
        after: EventCursor,
        query: FeedQuery,
    ) -> BoxFuture<'_, Result<EventPage, FeedError>>;
    fn post(&self, request: Request<Bytes>) -> BoxFuture<'_, PostOutcome>;
    /// Proposes a report. A lost one is repeated, because the stored progress still differs.
    fn report(&self, report: WebhookReached) -> BoxFuture<'_, ()>;
}

/// A webhook as the leader of shard 0 has just read it.
pub(crate) struct Assignment {
    pub hook: WebhookRecord,
    /// The number of webhooks in the cluster.
    pub webhooks: u64,
    /// The oldest cursor that each member can serve without the others.
    pub kept_by_each: EventCursor,
    /// By shard, the entry after which none has events. It is 0 before schema version 6.
    pub last_changes: Vec<LogIndex>,
}

/// The state of one webhook that is not stored yet.
pub(crate) struct WebhookSender {
    generation: u64,
    progress: WebhookProgress,
    pending: Option<WebhookDelivery>,
    limit: BodyLimit,
    jitter: SplitMix64,
    retry_at: Instant,
    report_at: Instant,
}

impl WebhookSender {
    pub(crate) fn new(hook: &WebhookRecord, now: Instant) -> WebhookSender {
        WebhookSender {
            generation: hook.generation,
            progress: hook.progress.clone(),
            pending: None,
            limit: BodyLimit::FULL,
            jitter: SplitMix64::new(hook.generation),
            retry_at: now,
            report_at: now,
        }
    }

    /// Reports, reads or sends, whichever is due. Returns the pause before the next step.
    pub(crate) async fn step(&mut self, host: &dyn SenderHost, job: &Assignment) -> Duration {
        let hook = &job.hook;
        let now = host.now();
        // The webhook was changed, or another leader has got further.
        let is_behind = !self.progress.cursor.covers(&hook.progress.cursor);
        if hook.generation != self.generation || is_behind {
            *self = WebhookSender::new(hook, now);
        }
        if now >= self.report_at && self.has_news(job) {
            let generation = self.generation;
            let progress = self.progress.clone();
            host.report(WebhookReached { generation, progress }).await;
            self.report_at = host.now() + REPORT_INTERVAL;
        } else if now < self.retry_at {
            return POLL_INTERVAL.min(self.retry_at - now);
        } else if let Err(failure) = self.advance(host, hook).await {
            self.back_off(host, failure, &hook.spec);
        }
        Duration::ZERO
    }

    /// A cursor that has only passed other events is stored too, or it would expire, and a regroup
    /// would take it for a backlog. Reports are entries of shard 0 themselves, so after the
    /// shards' last changes it must move further than all webhooks' reports can move it. Any move
    /// counts while some member lacks the stored position: that member may be left alone.
    fn has_news(&self, job: &Assignment) -> bool {
        let stored = &job.hook.progress;
        let slack = if stored.cursor.covers(&job.kept_by_each) { 2 * job.webhooks } else { 0 };
        let changes = job.last_changes.iter().map(|index| EventPosition::end_of(index.0));
        let mut moves = stored.cursor.shards.iter().zip(&self.progress.cursor.shards).zip(changes);
        self.progress.cursor.entries_since(&stored.cursor) > slack
            || moves.any(|((from, to), change)| *from < change && change <= *to)
            || *stored != WebhookProgress { cursor: stored.cursor.clone(), ..self.progress.clone() }
    }

    async fn advance(
        &mut self,
        host: &dyn SenderHost,
        hook: &WebhookRecord,
    ) -> Result<(), WebhookFailure> {
        let node = host.webhooks();
        let uri =
            node.origins.check(&hook.spec.url).map_err(|_| WebhookFailure::OriginNotAllowed)?;
        let Some(delivery) = self.pending.take() else { return self.fetch(host, hook).await };
        let request = delivery.request(uri, hook, host.cluster_key(), host.wall_time());
        let result = self.attempt(host, &hook.spec, request).await;
        if result.is_ok() {
            node.deliveries.fetch_add(1, Ordering::Relaxed);
            node.events.fetch_add(delivery.events, Ordering::Relaxed);
            self.limit.note_acknowledged();
            self.reach(delivery.next, &hook.spec);
            return result;
        }
        node.failed_attempts.fetch_add(1, Ordering::Relaxed);
        let is_too_large = self.progress.last_status == Some(StatusCode::PAYLOAD_TOO_LARGE.into());
        if is_too_large && delivery.events > 1 {
            // The next step reads a shorter page from the same cursor.
            self.limit = BodyLimit::half_of(&delivery);
            return Ok(());
        }
        self.pending = Some(delivery);
        result
    }

    async fn fetch(
        &mut self,
        host: &dyn SenderHost,
        hook: &WebhookRecord,
    ) -> Result<(), WebhookFailure> {
        // During an upgrade, a newer node may have accepted a type that this one does not know.
        let query =
            delivery_query(&hook.spec, REPORT_INTERVAL).ok_or(WebhookFailure::EventsUnavailable)?;
        let query = FeedQuery { bytes_max: self.limit.bytes.saturating_sub(BRACKETS), ..query };
        let page = host.read(self.progress.cursor.clone(), query).await.map_err(failure_of)?;
        self.progress.pending_since = page.events.iter().map(|event| event.time).min();
        if page.events.is_empty() {
            self.reach(page.next, &hook.spec);
        } else {
            self.pending = Some(WebhookDelivery::new(hook, page));
        }
        Ok(())
    }

    async fn attempt(
        &mut self,
        host: &dyn SenderHost,
        spec: &WebhookSpec,
        request: Request<Bytes>,
    ) -> Result<(), WebhookFailure> {
        self.progress.last_attempt_at = Some(host.wall_time());
        self.progress.last_status = None;
        let (status, retry_after) = match host.post(request).await {
            PostOutcome::Response { status, retry_after } => (status, retry_after),
            PostOutcome::Failed { failure, cause } => {
                crate::info!(tenant = spec.tenant, webhook = spec.name, cause, "no response");
                return Err(failure);
            }
        };
        self.progress.last_status = Some(status.as_u16());
        if status.is_success() {
            return Ok(());
        }
        self.retry_at = host.now() + retry_after.min(RETRY_MAX);
        Err(if status.is_redirection() {
            WebhookFailure::Redirect
        } else {
            WebhookFailure::BadStatus
        })
    }

    /// Moves the cursor. `pending_since` stays until the next read, so that the lag of a webhook
    /// with a backlog does not drop to zero between two deliveries.
    fn reach(&mut self, cursor: EventCursor, spec: &WebhookSpec) {
        self.progress.cursor = cursor;
        self.progress.failures = 0;
        if self.progress.failure.take().is_some() {
            crate::info!(tenant = spec.tenant, webhook = spec.name, "the webhook works again");
        }
    }

    /// Schedules the next try. A stopped webhook tries too: a node with its events may come back.
    fn back_off(&mut self, host: &dyn SenderHost, failure: WebhookFailure, spec: &WebhookSpec) {
        if self.progress.failure.replace(failure) != Some(failure)
            && let Some((reason, detail)) = describe_failure(&self.progress, host.webhooks())
        {
            crate::warn!(tenant = spec.tenant, webhook = spec.name, reason, "{detail}");
        }
        let now = host.now();
        let mut pause = RETRY_MIN;
        // An election is no reason to spare the receiver.
        if failure != WebhookFailure::EventsUnavailable {
            pause = RETRY_MAX.min(pause * 2_u32.saturating_pow(self.progress.failures));
            self.progress.failures = self.progress.failures.saturating_add(1);
        }
        pause = pause.max(self.retry_at.max(now) - now);
        let share = (self.jitter.next_u64() % JITTER_PER_THOUSAND) as u32;
        self.retry_at = now + pause + pause * share / 1_000;
    }
}

/// Returns the query for one delivery, or `None` if the types are invalid.
pub(crate) fn delivery_query(spec: &WebhookSpec, wait: Duration) -> Option<FeedQuery> {
    let kinds = spec.types.as_deref().map_or(Some(EventKinds::ALL), EventKinds::parse)?;
    let filter = EventFilter { tenant: spec.tenant.clone(), item: spec.item.clone(), kinds };
    Some(FeedQuery { filter, limit: EVENTS_MAX, bytes_max: BODY_BYTES_MAX - BRACKETS, wait })
}

fn failure_of(error: FeedError) -> WebhookFailure {
    match error {
        FeedError::TooOld => WebhookFailure::TooOld,
        FeedError::OtherCluster => WebhookFailure::OtherCluster,
        FeedError::Off => WebhookFailure::EventsOff,
        FeedError::Unavailable(_) => WebhookFailure::EventsUnavailable,
    }
}
