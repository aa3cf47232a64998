//! The nodes send a seed's events to webhooks under all of its faults.
//!
//! After the healing, the feed is the truth. No attempt may have skipped or reordered an event, no
//! stored cursor may have passed one that the receiver lacked, and in the end it has them all.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use futures_util::future::join;
use holdfast_server::runtime::{self, now};
use ring::hmac;
use serde_json::{Value, json};

use super::call::{Answer, Ask};
use super::cut::Cut;
use super::phases::{self, ask_until, decided};
use super::plan::{Kind, NODES, Plan};
use super::receiver::{Endpoint, EventId, ORIGIN, Received, id_of};
use super::side_sale::{self, attempt, insist, pause, within};
use super::stage::{leader, place, play_plan, ticket};
use super::trace::Trace;
use super::verdict::Verdict;
use super::world::World;

/// Longer than the longest pause between two attempts.
const CATCH_UP_MAX: Duration = Duration::from_secs(400);

/// Events by their ids.
type Feed = BTreeMap<EventId, Value>;
/// A webhook as a read has shown it, and the newest events that its receiver had by then.
type Sighting = (Value, Received);

struct Subscription {
    name: &'static str,
    /// The filters of its `PUT`.
    filters: Value,
}

pub(super) fn scene(seed: u64, trace: Trace) -> Verdict {
    let plan = Plan { sends_webhooks: true, ..side_sale::plan(seed) };
    super::run_with(plan, &Cut::default(), trace, |world, stop| async move {
        let hooks = [
            ("all", json!({})),
            ("holds", json!({"type": "hold"})),
            ("one-item", json!({"item": world.plan.items[0].name})),
        ]
        .map(|(name, filters)| Subscription { name, filters });
        hooks[1].with_endpoint(&world, |endpoint| endpoint.events_max = Some(8));
        let start = subscribe(&world, &hooks).await?;
        let mut sightings = Vec::new();
        let work = async {
            join(hooks[2].rotate(&world, &stop), watch(&world, &stop, &mut sightings)).await;
            Ok(())
        };
        side_sale::under_faults(&world, &stop, Box::pin(work)).await?;
        check(&world, &hooks, start, &sightings).await
    })
}

/// The sender keeps the leadership of shard 0, and for a while loses touch with that of shard 1.
pub(super) fn out_of_step(seed: u64, trace: Trace) -> Verdict {
    play_plan(bare_plan(seed, 2), trace, async |world: Arc<World>| {
        let hooks = [Subscription { name: "all", filters: json!({}) }];
        let start = subscribe(&world, &hooks).await?;
        for shard in 0..2 {
            let path = format!("/admin/v1/shards/{shard}/leader");
            ask_until(&world, shard, Ask::post(path, "k", json!({"node": shard + 1})), &[200])
                .await?;
        }
        // The third node reaches both, and would otherwise take their shards.
        ask_until(&world, 2, Ask::new("POST", "/admin/v1/nodes/3/drain"), &[202]).await?;
        runtime::sleep(Duration::from_secs(1)).await;
        world.cut_link(0, 1, true);
        world.cut_link(1, 0, true);
        hooks[0].until(&world, |view| view["reason"] == "events-unavailable").await?;
        // Even a node that waits for the feed must meet a short deadline.
        world.call(0, Ask { deadline_ms: 50, ..hooks[0].put("secret_version", json!(1)) }).await;
        for key in ["a", "b", "c", "d"] {
            ask_until(&world, 2, place(key, key, 2_000), &[200, 201]).await?;
        }
        phases::heal(&world);
        check(&world, &hooks, start, &[]).await
    })
}

/// A leader that retries a delivery is cut off, and its successor removes the webhook.
pub(super) fn removal(seed: u64, trace: Trace) -> Verdict {
    play_plan(bare_plan(seed, 1), trace, async |world: Arc<World>| {
        let hook = Subscription { name: "all", filters: json!({}) };
        hook.with_endpoint(&world, |endpoint| endpoint.is_down = true);
        decided(&world, &hook.put("after", json!("now")), &[200, 201]).await?;
        decided(&world, &place("a", "a", 2_000), &[200, 201]).await?;
        within(Duration::from_secs(5), || {
            match hook.with_endpoint(&world, |it| it.attempts.len()) {
                0 => Err("a webhook makes no attempt".to_owned()),
                _ => Ok(()),
            }
        })
        .await?;
        pause(&world, 0..1_000).await;
        let old = leader(&world).await?;
        for other in 0..NODES {
            world.cut_link(old, other, true);
            world.cut_link(other, old, true);
        }
        ask_until(&world, (old + 1) % NODES, Ask::new("DELETE", hook.path()), &[200, 404]).await?;
        hook.with_endpoint(&world, |endpoint| endpoint.is_removed = true);
        runtime::sleep(Duration::from_secs(15)).await;
        Ok(())
    })
}

fn bare_plan(seed: u64, shards: u16) -> Plan {
    let plan = Plan::bare(seed, shards, vec![ticket(10, shards)]);
    Plan { sends_webhooks: true, ..plan }
}

/// Sets the webhooks, and returns the cursor at which all of them start.
async fn subscribe(world: &Arc<World>, hooks: &[Subscription]) -> Result<String, String> {
    let start = decided(world, &Ask::get("/v1/events?after=now"), &[200]).await?.body;
    for hook in hooks {
        let answer = decided(world, &hook.put("after", start["next"].clone()), &[200, 201]).await?;
        hook.learn_secret(world, &answer);
    }
    Ok(start["next"].as_str().unwrap_or_default().to_owned())
}

/// Lets the webhooks catch up, and compares all that the receiver has seen with the feed.
async fn check(
    world: &Arc<World>,
    hooks: &[Subscription],
    mut cursor: String,
    sightings: &[Sighting],
) -> Result<(), String> {
    let mut feed = Feed::new();
    if !read_feed(world, &mut cursor, &mut feed).await? {
        return check_after_loss(world, hooks, &json!(cursor)).await;
    }
    for hook in hooks {
        hook.catch_up(world, &hook.select(&feed)).await?;
    }
    // Holds still expire, so the feed is read again to cover the attempts until now.
    let copy = |it: &mut Endpoint| (it.attempts.clone(), it.stored.clone());
    let endpoints: Vec<_> = hooks.iter().map(|hook| hook.with_endpoint(world, copy)).collect();
    if !read_feed(world, &mut cursor, &mut feed).await? {
        return Err(format!("a cursor expires after the healing: {cursor}"));
    }
    for (hook, (attempts, stored)) in hooks.iter().zip(endpoints) {
        let wanted = hook.select(&feed);
        if let Some((_, event)) = stored.iter().find(|(id, it)| wanted.get(*id) != Some(*it)) {
            return Err(format!("an event is not that of the feed: {}, {event}", hook.name));
        }
        attempts.iter().try_for_each(|(ids, received)| check_attempt(&wanted, ids, received))?;
        let mut own = sightings.iter().filter(|(view, _)| view["name"] == hook.name);
        own.try_for_each(|sighting| check_cursor(&wanted, sighting))?;
        world.ordered("compared", true);
    }
    Ok(())
}

/// Nodes with a full disk delete their events. If no member has the early ones, each webhook must
/// deliver those that remain, or report that it has stopped.
async fn check_after_loss(
    world: &Arc<World>,
    hooks: &[Subscription],
    expired: &Value,
) -> Result<(), String> {
    if !world.tally.faults.lock().contains_key(&Kind::DiskFull) {
        return Err("events are lost without a full disk".to_owned());
    }
    let at = world.members_at()[0];
    let oldest = ask_until(world, at, Ask::get("/v1/events?limit=1"), &[200]).await?.body;
    let (mut cursor, mut feed) =
        (oldest["next"].as_str().unwrap_or_default().to_owned(), Feed::new());
    read_feed(world, &mut cursor, &mut feed).await?;
    // A shard that has lost nothing also has events from before the webhooks.
    feed.retain(|id, _| !has_passed(expired, *id));
    for hook in hooks {
        let wanted = hook.select(&feed);
        let has_ended = |view: &Value| view["reason"] == "too-old" || is_level(view, &wanted);
        if hook.until(world, has_ended).await?["state"] == "active" {
            hook.catch_up(world, &wanted).await?;
        }
    }
    Ok(())
}

async fn watch(world: &Arc<World>, stop: &AtomicBool, sightings: &mut Vec<Sighting>) {
    while !stop.load(Ordering::Relaxed) {
        pause(world, 0..800).await;
        let Some(list) = attempt(world, Ask::get("/v1/webhooks")).await else { continue };
        for view in list.body["webhooks"].as_array().into_iter().flatten() {
            let endpoints = world.endpoints.lock();
            let endpoint = &endpoints[view["name"].as_str().unwrap_or_default()];
            sightings.push((view.clone(), endpoint.received.clone()));
        }
    }
}

/// Adds all events from `cursor` to the newest that any member has. Returns false if the cursor
/// has expired.
async fn read_feed(
    world: &Arc<World>,
    cursor: &mut String,
    feed: &mut Feed,
) -> Result<bool, String> {
    phases::level(world).await?;
    loop {
        let ask = Ask::get(format!("/v1/events?limit=1000&after={cursor}"));
        let page = ask_until(world, world.members_at()[0], ask, &[200, 410]).await?.body;
        let Some(next) = page["next"].as_str() else { return Ok(false) };
        let events = page["events"].as_array().into_iter().flatten();
        feed.extend(events.filter_map(|event| Some((id_of(event)?, event.clone()))));
        next.clone_into(cursor);
        if page["more"] == false {
            return Ok(true);
        }
    }
}

/// Returns the event of a shard that follows `after`, or the shard's first.
fn successor(feed: &Feed, shard: u64, after: Option<&EventId>) -> Option<EventId> {
    let from = after.map_or(Bound::Included([shard, 0, 0]), |id| Bound::Excluded(*id));
    feed.range((from, Bound::Excluded([shard + 1, 0, 0]))).next().map(|(id, _)| *id)
}

/// Checks that an attempt leaves no gap after the stored events, and has none within.
fn check_attempt(feed: &Feed, ids: &[EventId], received: &Received) -> Result<(), String> {
    let mut last = Received::new();
    for id in ids {
        let is_next = match last.insert(id[0], *id) {
            Some(before) => successor(feed, id[0], Some(&before)) == Some(*id),
            None => successor(feed, id[0], received.get(&id[0])).is_none_or(|next| *id <= next),
        };
        if !is_next {
            return Err(format!("a delivery skips an event: {id:?} of {ids:?} after {received:?}"));
        }
    }
    Ok(())
}

/// Returns whether a cursor lies after an event. The cursor has a part for each shard:
/// the last whole entry, or an entry and its next step.
fn has_passed(cursor: &Value, [shard, revision, step]: EventId) -> bool {
    let part = cursor.as_str().and_then(|it| it.split('.').nth(2 + shard as usize));
    let numbers: Vec<u64> = part.unwrap_or("0").split('-').flat_map(str::parse).collect();
    (revision, step) < (numbers[0], numbers.get(1).copied().unwrap_or(u64::MAX))
}

fn is_level(view: &Value, feed: &Feed) -> bool {
    view["state"] == "active" && feed.keys().all(|id| has_passed(&view["cursor"], *id))
}

fn check_cursor(feed: &Feed, (view, received): &Sighting) -> Result<(), String> {
    let shards = feed.keys().next_back().map_or(0, |last| last[0] + 1);
    let mut missing = (0..shards).filter_map(|shard| successor(feed, shard, received.get(&shard)));
    match missing.find(|id| has_passed(&view["cursor"], *id)) {
        Some(id) => Err(format!("a cursor passes an undelivered event: {id:?}, {view}")),
        None => Ok(()),
    }
}

impl Subscription {
    fn path(&self) -> String {
        format!("/v1/webhooks/{}", self.name)
    }

    fn put(&self, member: &str, value: Value) -> Ask {
        let mut body = self.filters.clone();
        (body["url"], body[member]) = (json!(format!("{ORIGIN}/{}", self.name)), value);
        Ask::put(self.path(), body)
    }

    fn with_endpoint<T>(&self, world: &World, work: impl FnOnce(&mut Endpoint) -> T) -> T {
        work(world.endpoints.lock().entry(self.name.to_owned()).or_default())
    }

    fn learn_secret(&self, world: &World, answer: &Answer) {
        let text = answer.body["secret"].as_str().and_then(|it| it.strip_prefix("whsec_"));
        let secret = text.and_then(|text| BASE64_STANDARD.decode(text).ok());
        let key = secret.map(|secret| hmac::Key::new(hmac::HMAC_SHA256, &secret));
        self.with_endpoint(world, |endpoint| endpoint.secrets.extend(key));
    }

    /// The receiver learns each secret before the next rotation, so it knows one of the last two.
    async fn rotate(&self, world: &Arc<World>, stop: &AtomicBool) {
        for version in 2_u32.. {
            pause(world, 1_000..4_000).await;
            let rotation = self.put("secret_version", json!(version));
            let Some(answer) = insist(world, stop, rotation).await else { return };
            world.ordered("rotation", answer.status == 200);
            self.learn_secret(world, &answer);
        }
    }

    /// Applies the filters without the product's help.
    fn select(&self, feed: &Feed) -> Feed {
        let is_wanted = |event: &Value| {
            let group = event["type"].as_str().and_then(|kind| kind.split('.').next());
            self.filters["type"].as_str().is_none_or(|wanted| group == Some(wanted))
                && self.filters["item"].as_str().is_none_or(|wanted| event["subject"] == wanted)
        };
        feed.iter()
            .filter(|(_, event)| is_wanted(event))
            .map(|(id, it)| (*id, it.clone()))
            .collect()
    }

    /// Reads the webhook until it is as wanted.
    async fn until(
        &self,
        world: &Arc<World>,
        is_wanted: impl Fn(&Value) -> bool,
    ) -> Result<Value, String> {
        let until = now() + CATCH_UP_MAX;
        loop {
            let view = decided(world, &Ask::get(self.path()), &[200]).await?.body;
            if is_wanted(&view) {
                return Ok(view);
            } else if now() > until {
                return Err(format!("a webhook does not move on: {view}"));
            }
            runtime::sleep(Duration::from_millis(500)).await;
        }
    }

    /// Waits until the cursor has passed every event. The receiver must then have them all.
    async fn catch_up(&self, world: &Arc<World>, feed: &Feed) -> Result<(), String> {
        let view = self.until(world, |view| is_level(view, feed)).await?;
        let lacks =
            |it: &mut Endpoint| feed.keys().find(|id| !it.stored.contains_key(*id)).copied();
        match self.with_endpoint(world, lacks) {
            Some(id) => Err(format!("an event is missing at a receiver: {id:?}, {view}")),
            None => Ok(()),
        }
    }
}
