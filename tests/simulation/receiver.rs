//! The shop that receives webhooks. It fails, stalls and loses responses until the healing.
//!
//! It checks each attempt as that starts, and keeps what `webhooks.rs` compares with the feed.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use axum::http::{Request, Response};
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use holdfast_server::http::HttpState;
use holdfast_server::node::NodeController;
use holdfast_server::runtime::life::{self, Life};
use ring::hmac;
use serde_json::Value;
use tokio::sync::oneshot;

use super::side_sale::pause;
use super::world::World;

/// Names the model. No connection is ever opened to it.
pub(super) const ORIGIN: &str = "http://receiver.invalid";

/// An event's shard, revision and step.
pub(super) type EventId = [u64; 3];
/// The newest stored event of each shard.
pub(super) type Received = BTreeMap<u64, EventId>;

pub(super) fn id_of(event: &Value) -> Option<EventId> {
    let parts = event["id"].as_str()?.split('-').map(|part| part.parse().ok());
    parts.collect::<Option<Vec<u64>>>()?.try_into().ok()
}

/// One webhook's URL.
#[derive(Default)]
pub(crate) struct Endpoint {
    pub(super) secrets: Vec<hmac::Key>,
    /// Larger deliveries get a 413.
    pub(super) events_max: Option<usize>,
    pub(super) is_down: bool,
    /// Whether the webhook's removal was acknowledged.
    pub(super) is_removed: bool,
    pub(super) stored: BTreeMap<EventId, Value>,
    pub(super) received: Received,
    /// The events of each attempt, and the newest ones that were stored when it started.
    pub(super) attempts: Vec<(Vec<EventId>, Received)>,
    bodies: BTreeMap<String, Bytes>,
    /// The attempt for which each machine waits.
    awaited: BTreeMap<usize, Weak<()>>,
}

/// The fate of one attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    Acknowledged,
    /// The request takes seconds to arrive, perhaps longer than its sender leads.
    Late,
    /// The events are stored, and the connection breaks.
    Reset,
    /// The events are stored, and no response comes.
    Silent,
    Unreachable,
    Refused(u16),
}

impl Endpoint {
    /// Checks an attempt that a machine starts, and returns its events.
    fn admit(
        &mut self,
        world: &World,
        at: usize,
        request: &Request<Bytes>,
    ) -> Result<Vec<Value>, String> {
        let header =
            |name| request.headers().get(name).and_then(|it| it.to_str().ok()).unwrap_or("");
        let (id, body) = (header("webhook-id"), request.body());
        if self.is_removed {
            return Err(format!("a delivery starts after the removal: {id}"));
        } else if self.awaited.get(&at).is_some_and(|open| open.strong_count() > 0) {
            return Err(format!("a node sends two deliveries at once: {id}"));
        }
        let signed = [format!("{id}.{}.", header("webhook-timestamp")).as_bytes(), body].concat();
        let is_signed_with = |secret| {
            let expected = format!("v1,{}", BASE64_STANDARD.encode(hmac::sign(secret, &signed)));
            header("webhook-signature").split(' ').any(|one| one == expected)
        };
        if !self.secrets.is_empty() && !self.secrets.iter().any(is_signed_with) {
            return Err(format!("a delivery has no known signature: {id}"));
        }
        match self.bodies.insert(id.to_owned(), body.clone()) {
            Some(known) if known != body => return Err(format!("an id has two bodies: {id}")),
            Some(_) => world.ordered("repeated id", true),
            None => {}
        }
        let events: Vec<Value> = serde_json::from_slice(body).unwrap_or_default();
        let ids: Vec<_> = events.iter().filter_map(id_of).collect();
        if ids.len() < events.len() || !(1..=100).contains(&ids.len()) || body.len() > 64 << 10 {
            return Err(format!("a delivery is malformed or too large: {body:?}"));
        }
        self.attempts.push((ids, self.received.clone()));
        Ok(events)
    }

    fn fate(&self, world: &World, events: usize) -> Fate {
        if self.is_down || self.secrets.is_empty() {
            return Fate::Unreachable;
        } else if self.events_max.is_some_and(|max| events > max) {
            return Fate::Refused(413);
        } else if world.is_healed() {
            return Fate::Acknowledged;
        }
        match world.draw(0..400) {
            0 => Fate::Silent,
            1..9 => Fate::Late,
            9..17 => Fate::Reset,
            17..23 => Fate::Unreachable,
            23..35 => Fate::Refused([302, 410, 500, 503][world.pick(4)]),
            _ => Fate::Acknowledged,
        }
    }

    fn store(&mut self, events: Vec<Value>) -> Result<(), String> {
        for event in events {
            let id = id_of(&event).expect("the attempt was checked");
            let newest = self.received.entry(id[0]).or_default();
            *newest = id.max(*newest);
            if self.stored.insert(id, event).is_some_and(|known| known != self.stored[&id]) {
                return Err(format!("an event comes again with other content: {id:?}"));
            }
        }
        Ok(())
    }
}

impl World {
    /// Starts the real sender of webhooks in a node's process.
    pub(super) fn send_webhooks(
        self: &Arc<World>,
        at: usize,
        life: &Life,
        node: &Arc<NodeController>,
        http_state: &HttpState,
    ) {
        let world = Arc::clone(self);
        let receiver = Arc::new(move |request: Request<Bytes>| world.receive(at, &request));
        drop(
            life.spawn(
                node.simulate_webhooks(http_state, ORIGIN, receiver).expect("a valid origin"),
            ),
        );
    }

    fn receive(
        self: &Arc<World>,
        at: usize,
        request: &Request<Bytes>,
    ) -> BoxFuture<'static, Option<Response<()>>> {
        let (name, open) = (request.uri().path()[1..].to_owned(), Arc::new(()));
        let mut endpoints = self.endpoints.lock();
        let endpoint = endpoints.entry(name.clone()).or_default();
        let events = endpoint.admit(self, at, request).unwrap_or_else(|law| {
            self.broken(law);
            Vec::new()
        });
        endpoint.awaited.insert(at, Arc::downgrade(&open));
        let fate = endpoint.fate(self, events.len());
        let span = [events.first(), events.last()].map(|event| event.and_then(id_of));
        self.trace.say_of(self.machines[at].id, format!("posts {span:?} to {name}: {fate:?}"));
        self.ordered(fate.name(), true);
        let (world, (respond, response)) = (Arc::clone(self), oneshot::channel());
        drop(life::spawn_in_the_world(async move {
            pause(&world, if fate == Fate::Late { 500..4_000 } else { 1..40 }).await;
            if !matches!(fate, Fate::Unreachable | Fate::Refused(_)) {
                let stored = world.endpoints.lock().entry(name).or_default().store(events);
                stored.unwrap_or_else(|law| world.broken(law));
            }
            respond.send(()).ok();
        }));
        Box::pin(async move {
            let _open = open;
            response.await.ok()?;
            let status = match fate {
                Fate::Acknowledged | Fate::Late => 204,
                Fate::Refused(status) => status,
                Fate::Reset | Fate::Unreachable => return None,
                Fate::Silent => std::future::pending().await,
            };
            let head = Response::builder().status(status);
            if status == 503 { head.header("retry-after", 2) } else { head }.body(()).ok()
        })
    }
}

impl Fate {
    /// Names the fate in a run's statistics.
    fn name(self) -> &'static str {
        match self {
            Fate::Acknowledged => "delivery",
            Fate::Late => "late delivery",
            Fate::Reset | Fate::Silent => "lost response",
            Fate::Refused(413) => "too large",
            Fate::Unreachable | Fate::Refused(_) => "failed delivery",
        }
    }
}
