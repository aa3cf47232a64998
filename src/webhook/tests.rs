//! The sender in virtual time, with a scripted feed and receiver.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http::{Request, StatusCode};
use parking_lot::Mutex;

use super::*;
use crate::feed::{EventPage, FeedError, FeedEvent, FeedQuery};
use crate::ledger::events::EventCursor;
use crate::ledger::tests::webhooks::{cursor, new_webhook};
use crate::ledger::webhooks::{WebhookRecord, WebhookTrouble};
use crate::ledger::{ShardId, UnixMs, WebhookReached};
use crate::runtime::{self, Instant};

/// Shard 0 has only entries without events. Entry n of shard 1 has the event `n`.
#[derive(Default)]
struct Script {
    elapsed: Duration,
    entries: [u64; 2],
    is_expired: bool,
    status: StatusCode,
    retry_after: Duration,
    /// The timestamp and id of every attempt.
    attempts: Vec<(u64, String)>,
    /// The receiver stores a body whatever it responds, unless it knows the id.
    received: Vec<u64>,
}

struct ScriptedHost {
    began: Instant,
    node: NodeWebhooks,
    hook: Mutex<WebhookRecord>,
    script: Mutex<Script>,
}

impl ScriptedHost {
    fn new(events: u64, status: StatusCode) -> (ScriptedHost, WebhookSender) {
        let origins = AllowedOrigins::parse("http://shop.test").unwrap();
        let host = ScriptedHost {
            began: runtime::now(),
            node: NodeWebhooks { origins, ..NodeWebhooks::default() },
            hook: Mutex::new(new_webhook(1).created()),
            script: Mutex::new(Script { entries: [0, events], status, ..Script::default() }),
        };
        let sender = host.new_leader();
        (host, sender)
    }

    fn new_leader(&self) -> WebhookSender {
        WebhookSender::new(&self.hook.lock(), self.now())
    }

    fn run(&self, sender: &mut WebhookSender, seconds: u64) {
        let end = self.now() + Duration::from_secs(seconds);
        while self.now() < end {
            let job = Assignment { hook: self.hook.lock().clone(), webhooks: 1 };
            let pause = sender.step(self, &job).now_or_never().expect("nothing waits");
            self.script.lock().elapsed += pause;
        }
    }

    fn pauses(&self) -> Vec<u64> {
        self.script.lock().attempts.windows(2).map(|pair| pair[1].0 - pair[0].0).collect()
    }
}

impl SenderHost for ScriptedHost {
    fn webhooks(&self) -> &NodeWebhooks {
        &self.node
    }

    fn cluster_key(&self) -> &[u8] {
        b"sixteen bytes of"
    }

    fn now(&self) -> Instant {
        self.began + self.script.lock().elapsed
    }

    fn wall_time(&self) -> UnixMs {
        UnixMs(self.script.lock().elapsed.as_millis() as u64)
    }

    fn read(
        &self,
        from: EventCursor,
        query: FeedQuery,
    ) -> BoxFuture<'_, Result<EventPage, FeedError>> {
        let mut script = self.script.lock();
        if script.is_expired {
            return async { Err(FeedError::TooOld) }.boxed();
        }
        let read = from.entries_since(&cursor(&[script.entries[0], 0]));
        let last = script.entries[1].min(read + query.limit as u64);
        if read == last {
            script.elapsed += query.wait;
        }
        let event = |n: u64| FeedEvent {
            shard: ShardId(1),
            index: n,
            step: 0,
            time: UnixMs(0),
            json: n.to_string().into(),
        };
        let events = (read + 1..=last).map(event).collect();
        let page =
            EventPage { from, events, next: cursor(&[script.entries[0], last]), more: false };
        async { Ok(page) }.boxed()
    }

    fn post(&self, request: Request<Bytes>) -> BoxFuture<'_, PostOutcome> {
        let mut script = self.script.lock();
        let header = |name: &str| request.headers()[name].to_str().unwrap().to_owned();
        if script.attempts.iter().all(|(_, id)| *id != header("webhook-id")) {
            script.received.extend(serde_json::from_slice::<Vec<u64>>(request.body()).unwrap());
        }
        script.attempts.push((header("webhook-timestamp").parse().unwrap(), header("webhook-id")));
        let Script { status, retry_after, .. } = *script;
        async move { PostOutcome::Response { status, retry_after } }.boxed()
    }

    fn report(&self, report: WebhookReached) -> BoxFuture<'_, ()> {
        self.hook.lock().progress = report.progress;
        self.script.lock().entries[0] += 1;
        async {}.boxed()
    }
}

#[test]
fn hour_of_failures_backs_off_and_skips_no_event() {
    let (host, mut sender) = ScriptedHost::new(3, StatusCode::INTERNAL_SERVER_ERROR);
    for _ in 0..60 {
        host.run(&mut sender, 60);
        host.script.lock().entries[1] += 10;
    }
    assert_eq!(host.pauses(), [&[1, 2, 4, 8, 16, 32, 64, 128, 256][..], &[300; 10]].concat());
    assert_eq!(host.script.lock().received, [1, 2, 3]);
    let stored = host.hook.lock().progress.clone();
    assert_eq!(
        (WebhookState::of(&stored), stored.last_status),
        (WebhookState::Retrying, Some(500))
    );
    assert_eq!((stored.lag_ms(host.wall_time()), stored.cursor), (3_600_000, cursor(&[0, 0])));

    host.script.lock().status = StatusCode::NO_CONTENT;
    host.run(&mut sender, 300);
    assert_eq!(host.script.lock().received, Vec::from_iter(1..=603));
    assert_eq!(host.script.lock().attempts.len(), 20 + 1 + 6);
    let stored = host.hook.lock().progress.clone();
    assert_eq!((stored.trouble, stored.failures, stored.pending_since), (None, 0, None));
}

#[test]
fn delivery_that_a_new_leader_cuts_differently_has_another_id() {
    let (host, mut sender) = ScriptedHost::new(2, StatusCode::GATEWAY_TIMEOUT);
    host.run(&mut sender, 2);
    host.run(&mut host.new_leader(), 2);
    assert_eq!(host.script.lock().received, [1, 2]);
    host.script.lock().entries[1] = 3;
    host.run(&mut host.new_leader(), 2);
    assert_eq!(host.script.lock().received, [1, 2, 1, 2, 3]);
}

#[test]
fn retry_after_counts_up_to_five_minutes_and_a_change_ends_the_pause() {
    let (host, mut sender) = ScriptedHost::new(1, StatusCode::TOO_MANY_REQUESTS);
    host.script.lock().retry_after = Duration::MAX;
    host.run(&mut sender, 310);
    host.hook.lock().generation += 1;
    host.run(&mut sender, 1);
    assert_eq!(host.pauses(), [300, 10]);
}

#[test]
fn quiet_webhook_follows_the_log_but_not_its_own_reports() {
    let (host, mut sender) = ScriptedHost::new(0, StatusCode::OK);
    host.script.lock().entries[0] = 50;
    host.run(&mut sender, 600);
    assert_eq!(host.hook.lock().progress.cursor, cursor(&[50, 0]));
    assert_eq!(host.script.lock().entries[0], 51);
}

#[test]
fn webhook_stops_without_its_events_or_its_origin() {
    let (mut host, mut sender) = ScriptedHost::new(5, StatusCode::OK);
    let mut assert_stops = |host: &ScriptedHost, trouble| {
        host.run(&mut sender, 20_000);
        let stored = host.hook.lock().progress.clone();
        assert_eq!(WebhookState::of(&stored), WebhookState::Stopped);
        assert_eq!((stored.trouble, stored.cursor), (Some(trouble), cursor(&[0, 0])));
    };
    host.script.lock().is_expired = true;
    assert_stops(&host, WebhookTrouble::TooOld);
    host.script.lock().is_expired = false;
    host.node.origins = AllowedOrigins::default();
    assert_stops(&host, WebhookTrouble::OriginNotAllowed);
    assert!(host.script.lock().attempts.is_empty());
}

#[test]
fn secret_is_stable_and_differs_by_cluster_life_and_version() {
    let secret = |key: &[u8], id, version| {
        WebhookSecret::derive(key, &new_webhook(id).created(), version).reveal()
    };
    assert_eq!(secret(b"a", 1, 1), "whsec_zh6suQCUxfvFlE64RYNXXp7eZV2OqzoIXgQdW15wPoI=");
    let all = [secret(b"a", 1, 1), secret(b"b", 1, 1), secret(b"a", 2, 1), secret(b"a", 1, 2)];
    assert_eq!(BTreeSet::from(all).len(), 4);
}
