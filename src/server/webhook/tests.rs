//! The sender in virtual time, with a scripted feed and receiver.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use holdfast_ledger::cluster::webhooks::{WebhookFailure, WebhookRecord};
use holdfast_ledger::events::EventCursor;
use holdfast_ledger::{LogIndex, ShardId, UnixMs, WebhookReached};
use http::{HeaderMap, Request, StatusCode};
use parking_lot::Mutex;

use super::*;
use crate::feed::{EventPage, FeedError, FeedEvent, FeedQuery};
use crate::kit::{cursor, new_webhook};
use crate::runtime::{self, Instant};

const EVENT_BYTES: usize = 1_000;

/// Shard 0 has only entries without events. Entry n of shard 1 has the event `n`.
#[derive(Default)]
struct Script {
    elapsed: Duration,
    entries: [u64; 2],
    is_expired: bool,
    /// The entries before which some member has no events.
    kept_by_each: [u64; 2],
    last_change: LogIndex,
    /// The receiver responds to a longer body with 413.
    body_bytes_max: Option<usize>,
    /// The length of every attempt's body.
    lengths: Vec<usize>,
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
            let kept_by_each = cursor(&self.script.lock().kept_by_each);
            let (hook, last_change) = (self.hook.lock().clone(), self.script.lock().last_change);
            let last_changes = vec![last_change, LogIndex(self.script.lock().entries[1])];
            let job = Assignment { hook, webhooks: 1, kept_by_each, last_changes };
            let pause = sender.step(self, &job).now_or_never().expect("nothing waits");
            self.script.lock().elapsed += pause;
        }
    }

    fn pauses(&self) -> Vec<u64> {
        self.script.lock().attempts.windows(2).map(|pair| pair[1].0 - pair[0].0).collect()
    }
}

/// Returns whether a pause in whole seconds is the planned one with up to a fifth more.
fn is_about(pause: u64, planned: u64) -> bool {
    (planned..=planned + planned / 5 + 1).contains(&pause)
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
        let fitting = (query.bytes_max / (EVENT_BYTES + 1)).clamp(1, query.limit);
        let last = script.entries[1].min(read + fitting as u64);
        if read == last {
            script.elapsed += query.wait;
        }
        let event = |n: u64| FeedEvent {
            shard: ShardId(1),
            index: n,
            step: 0,
            time: UnixMs(0),
            json: format!("{n:EVENT_BYTES$}").into(),
        };
        let events = (read + 1..=last).map(event).collect();
        let page =
            EventPage { from, events, next: cursor(&[script.entries[0], last]), more: false };
        async { Ok(page) }.boxed()
    }

    fn post(&self, request: Request<Bytes>) -> BoxFuture<'_, PostOutcome> {
        let mut script = self.script.lock();
        script.lengths.push(request.body().len());
        if script.body_bytes_max.is_some_and(|max| request.body().len() > max) {
            let (status, retry_after) = (StatusCode::PAYLOAD_TOO_LARGE, Duration::ZERO);
            return async move { PostOutcome::Response { status, retry_after } }.boxed();
        }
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
    let (pauses, planned) = (host.pauses(), (0..).map(|failures| 300.min(1 << failures)));
    assert!(pauses.iter().zip(planned).all(|(is, planned)| is_about(*is, planned)), "{pauses:?}");
    assert!(BTreeSet::from_iter(&pauses[9..]).len() > 5, "the longest pauses vary: {pauses:?}");
    assert_eq!(host.script.lock().received, [1, 2, 3]);
    let stored = host.hook.lock().progress.clone();
    assert_eq!(
        (WebhookState::of(&stored), stored.last_status),
        (WebhookState::Retrying, Some(500))
    );
    assert_eq!((stored.lag_ms(UnixMs(3_600_000)), stored.cursor), (3_600_000, cursor(&[0, 0])));

    host.script.lock().status = StatusCode::NO_CONTENT;
    host.run(&mut sender, 360);
    assert_eq!(host.script.lock().received, Vec::from_iter(1..=603));
    assert_eq!(host.script.lock().lengths.iter().max(), Some(&(65 * (EVENT_BYTES + 1) + 1)));
    let stored = host.hook.lock().progress.clone();
    assert_eq!((stored.failure, stored.failures, stored.pending_since), (None, 0, None));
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
    host.run(&mut sender, 370);
    host.hook.lock().generation += 1;
    host.run(&mut sender, 1);
    let [first, second] = host.pauses()[..] else { panic!("{:?}", host.pauses()) };
    assert!(is_about(first, 300) && first + second == 370, "{first} {second}");
}

#[test]
fn retry_after_is_seconds_or_a_date_by_the_receivers_clock() {
    let wait = |value: &str, date: Option<&str>| {
        let mut headers = HeaderMap::new();
        headers.insert("retry-after", value.parse().unwrap());
        headers.extend(date.map(|date| (http::header::DATE, date.parse().unwrap())));
        // 2027-01-08T10:00:00Z
        transport::retry_after(&headers, UnixMs(1_799_402_400_000)).map(|wait| wait.as_millis())
    };
    let date = "Fri, 08 Jan 2027 10:02:00 GMT";
    for value in ["120", date, "Friday, 08-Jan-27 10:02:00 GMT", "Fri Jan  8 10:02:00 2027"] {
        assert_eq!(wait(value, None), Some(120_000), "{value}");
    }
    assert_eq!(wait(date, Some("Fri, 08 Jan 2027 10:01:55 GMT")), Some(5_000));
    assert_eq!(wait("1.5", None), Some(1_500));
    assert!(wait(&"9".repeat(30), None) > Some(300_000));
    for value in ["", "soon", "NaN", "-5", "Fri, 08 Jan 2027 09:00:00 GMT"] {
        assert_eq!(wait(value, None).unwrap_or(0), 0, "{value}");
    }
}

#[test]
fn delivery_is_halved_after_a_413_and_grows_again() {
    let (host, mut sender) = ScriptedHost::new(200, StatusCode::OK);
    host.script.lock().body_bytes_max = Some(10_000);
    host.run(&mut sender, 1);
    let events = |length: &usize| length / (EVENT_BYTES + 1);
    assert_eq!(
        Vec::from_iter(host.script.lock().lengths[..5].iter().map(events)),
        [65, 32, 15, 7, 7]
    );
    assert_eq!(host.script.lock().received, Vec::from_iter(1..=200));
    host.script.lock().body_bytes_max = None;
    host.script.lock().entries[1] = 1_000;
    host.run(&mut sender, 1);
    assert_eq!(host.script.lock().lengths.iter().rev().map(events).nth(1), Some(14));
    assert_eq!(host.script.lock().received, Vec::from_iter(1..=1_000));
}

#[test]
fn single_event_that_is_too_large_is_repeated_and_never_skipped() {
    let (host, mut sender) = ScriptedHost::new(3, StatusCode::OK);
    host.script.lock().body_bytes_max = Some(100);
    host.run(&mut sender, 10);
    assert_eq!(host.script.lock().lengths, [3_004, 1_002, 1_002, 1_002, 1_002]);
    let (reason, detail) =
        describe_failure(&host.hook.lock().progress, &host.node).expect("a failure");
    assert!(reason == "bad-status" && detail.contains("single event"), "{detail}");
    host.script.lock().body_bytes_max = None;
    host.run(&mut sender, 10);
    assert_eq!(host.script.lock().received, [1, 2, 3]);
}

#[test]
fn quiet_webhook_follows_the_log_but_not_its_own_reports() {
    let (host, mut sender) = ScriptedHost::new(0, StatusCode::OK);
    host.script.lock().entries[0] = 50;
    host.run(&mut sender, 600);
    assert_eq!(host.hook.lock().progress.cursor, cursor(&[50, 0]));
    assert_eq!(host.script.lock().entries[0], 51);
    host.script.lock().kept_by_each = [51, 0];
    host.run(&mut sender, 600);
    assert_eq!(host.hook.lock().progress.cursor, cursor(&[51, 0]), "a member begins there");
    assert_eq!(host.script.lock().entries[0], 52);
    host.script.lock().entries[0] = 53;
    host.script.lock().last_change = LogIndex(53);
    host.run(&mut sender, 600);
    assert_eq!(host.hook.lock().progress.cursor, cursor(&[53, 0]), "another tenant has sold");
    assert_eq!(host.script.lock().entries[0], 54);
}

#[test]
fn webhook_stops_without_its_events_or_its_origin() {
    let (mut host, mut sender) = ScriptedHost::new(5, StatusCode::OK);
    let mut assert_stops = |host: &ScriptedHost, failure| {
        host.run(&mut sender, 20_000);
        let stored = host.hook.lock().progress.clone();
        assert_eq!(WebhookState::of(&stored), WebhookState::Stopped);
        assert_eq!((stored.failure, stored.cursor), (Some(failure), cursor(&[0, 0])));
    };
    host.script.lock().is_expired = true;
    assert_stops(&host, WebhookFailure::TooOld);
    host.script.lock().is_expired = false;
    host.node.origins = AllowedOrigins::default();
    assert_stops(&host, WebhookFailure::OriginNotAllowed);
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
