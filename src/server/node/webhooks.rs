//! Runs one sender task for each webhook while this node leads shard 0.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use holdfast_client::Credentials;
use holdfast_ledger::cluster::webhooks::WebhookId;
use holdfast_ledger::events::EventCursor;
use holdfast_ledger::{Command, ROSTER_SHARD, UnixMs, WebhookReached};
use parking_lot::Mutex;

use super::NodeError;
use super::controller::NodeController;
use super::running::RunningNode;
use crate::clock::WallClock;
use crate::config::EventsSection;
use crate::feed::{EventFeed, EventPage, FeedError, FeedQuery, FeedStart};
use crate::routing::Router;
use crate::runtime::{self, Instant, JoinHandle};
use crate::shard::ShardHandle;
use crate::webhook::{
    AllowedOrigins, Assignment, NO_AUTHORITIES, NodeWebhooks, POLL_INTERVAL, PostOutcome,
    SenderHost, WebhookSender, WebhookTransport,
};

const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// The time between two polls of the events that the members keep.
const MEMBERS_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The task that starts senders.
#[derive(Clone)]
pub(super) struct WebhookDuty {
    pub webhooks: Arc<NodeWebhooks>,
    transport: WebhookTransport,
    /// See [`Assignment::kept_by_each`]. Until the first poll, no cursor covers it.
    kept_by_each: Arc<Mutex<EventCursor>>,
}

impl WebhookDuty {
    /// Reads the allowed origins and the trusted authorities.
    pub(super) fn configure(events: &EventsSection) -> Result<WebhookDuty, NodeError> {
        let list = events.webhook_origins.as_deref().unwrap_or_default();
        let origins = AllowedOrigins::parse(list).map_err(NodeError::Mismatch)?;
        let mut authorities = Credentials::default();
        let mut lacks_authorities = false;
        if let Some(file) = &events.webhook_ca {
            let invalid = |error| NodeError::Mismatch(format!("events.webhook_ca: {error}"));
            authorities = authorities.watched_ca_file(file).map_err(invalid)?;
        } else if origins.has_https() {
            // Loading the system's authorities blocks, so it must not wait for the first delivery.
            lacks_authorities = !Credentials::system_has_authorities();
        }
        if lacks_authorities {
            crate::warn!("https webhooks will fail. {NO_AUTHORITIES}");
        }
        Ok(WebhookDuty {
            webhooks: Arc::new(NodeWebhooks { origins, lacks_authorities, ..Default::default() }),
            transport: WebhookTransport::trusting(authorities),
            kept_by_each: Arc::default(),
        })
    }

    /// Runs until the node ends.
    pub(super) async fn run(self, controller: Weak<NodeController>) {
        let mut tasks: BTreeMap<WebhookId, JoinHandle<()>> = BTreeMap::new();
        let mut poll_at = runtime::now();
        while let Some(controller) = controller.upgrade() {
            tasks.retain(|_, task| task.now_or_never().is_none());
            let feed = controller.running().map(|running| {
                for id in led_webhooks(&running) {
                    let host = || self.host(&controller, &running);
                    tasks.entry(id).or_insert_with(|| runtime::spawn(host().serve(id)));
                }
                Arc::clone(&running.feed)
            });
            drop(controller);
            if let Some(feed) = feed.filter(|_| !tasks.is_empty() && runtime::now() >= poll_at) {
                poll_at = runtime::now() + MEMBERS_POLL_INTERVAL;
                let kept = feed.kept_by_each().await;
                *self.kept_by_each.lock() = kept;
            }
            runtime::tick(POLL_INTERVAL).await;
        }
    }

    fn host(&self, controller: &NodeController, running: &RunningNode) -> LeaderHost {
        LeaderHost {
            duty: self.clone(),
            shard: running.shards[usize::from(ROSTER_SHARD.0)].clone(),
            router: Arc::clone(&running.service.router),
            feed: Arc::clone(&running.feed),
            clock: controller.parts.clock.clone(),
            cluster_key: running.identity.settings.tag_key,
            stop: running.stop.subscribe(),
        }
    }
}

#[cfg(feature = "sim")]
impl NodeController {
    /// Returns the task that sends a simulated node's webhooks. Only `origin` is allowed, and
    /// `receiver` gets every request.
    ///
    /// # Errors
    ///
    /// [`NodeError`] if `origin` is invalid.
    pub fn simulate_webhooks(
        self: &Arc<Self>,
        state: &crate::http::HttpState,
        origin: &str,
        receiver: crate::webhook::SimReceiver,
    ) -> Result<BoxFuture<'static, ()>, NodeError> {
        let mut events = self.config.events.clone();
        events.webhook_origins = Some(origin.to_owned());
        let mut duty = WebhookDuty::configure(&events)?;
        duty.transport.receiver = Some(receiver);
        state.webhooks.get_or_init(|| Arc::clone(&duty.webhooks));
        Ok(Box::pin(duty.run(Arc::downgrade(self))))
    }
}

fn led_webhooks(running: &RunningNode) -> Vec<WebhookId> {
    match running.service.router.shard(ROSTER_SHARD).filter(|shard| shard.leads()) {
        Some(shard) => shard.replica.read().ledger.webhooks().map(|hook| hook.id).collect(),
        None => Vec::new(),
    }
}

/// The parts of a node that a sender uses. A slow receiver must not keep the whole node alive.
struct LeaderHost {
    duty: WebhookDuty,
    shard: ShardHandle,
    router: Arc<Router>,
    feed: Arc<EventFeed>,
    clock: WallClock,
    cluster_key: [u8; 16],
    stop: tokio::sync::watch::Receiver<bool>,
}

impl LeaderHost {
    /// Sends until the webhook is removed or this node stops leading.
    async fn serve(self, id: WebhookId) {
        let mut sender = None;
        while let Some((job, is_current)) = self.assignment(id) {
            let sender = sender.get_or_insert_with(|| WebhookSender::new(&job.hook, self.now()));
            let pause = if is_current { sender.step(&self, &job).await } else { POLL_INTERVAL };
            if pause.is_zero() { runtime::yield_now().await } else { runtime::sleep(pause).await }
        }
    }

    /// Reads a webhook. The flag is whether the leadership fence vouches for it: a new or cut-off
    /// leader may not know of its removal.
    fn assignment(&self, id: WebhookId) -> Option<(Assignment, bool)> {
        let is_deposed = !self.shard.is_leader();
        if *self.stop.borrow() || is_deposed {
            return None;
        }
        let state = self.shard.replica.read();
        let hook = state.ledger.webhooks().find(|hook| hook.id == id)?.clone();
        let webhooks = state.ledger.webhooks().count() as u64;
        let applied = state.applied;
        drop(state);
        let last_change =
            |it: &ShardHandle| it.replica.read().ledger.last_change().unwrap_or_default();
        let last_changes = self.router.shards().iter().map(last_change).collect();
        let kept_by_each = self.duty.kept_by_each.lock().clone();
        let is_current = self.shard.fence.may_answer(applied).is_ok();
        Some((Assignment { hook, webhooks, kept_by_each, last_changes }, is_current))
    }
}

impl SenderHost for LeaderHost {
    fn webhooks(&self) -> &NodeWebhooks {
        &self.duty.webhooks
    }

    fn cluster_key(&self) -> &[u8] {
        &self.cluster_key
    }

    fn now(&self) -> Instant {
        runtime::now()
    }

    fn wall_time(&self) -> UnixMs {
        self.clock.now()
    }

    fn read(
        &self,
        after: EventCursor,
        query: FeedQuery,
    ) -> BoxFuture<'_, Result<EventPage, FeedError>> {
        Box::pin(async move { self.feed.read(FeedStart::After(after), &query).await })
    }

    fn post(&self, request: http::Request<Bytes>) -> BoxFuture<'_, PostOutcome> {
        Box::pin(self.duty.transport.post(request, self.clock.now()))
    }

    /// Needs no check of the schema version: a stored webhook proves it.
    fn report(&self, report: WebhookReached) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let command = Command::WebhookReached(report);
            self.router.command_on(ROSTER_SHARD, command, self.now() + REPORT_TIMEOUT).await;
        })
    }
}
