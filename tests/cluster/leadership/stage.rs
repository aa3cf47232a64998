//! A probe's view of the cluster: the current step, and requests to the node that leads in it.

use std::rc::Rc;
use std::time::Duration;

use holdfast_ledger::{NameRef, home_shard};
use serde_json::{Value, json};
use tokio::sync::watch;

use super::relay::Loss;
use crate::access::{Call, call};
use crate::harness::{Answer, Fleet, pass, place_path, verb_path, wait_for};
use crate::webhooks::Receiver;

/// The node that leads first and last.
pub(super) const A: usize = 1;
/// The node that leads in between. It founds no shard.
pub(super) const B: usize = 3;
pub(super) const BYSTANDER: usize = 2;
pub(super) const SHARDS: u16 = 2;
/// The time that a duty has for its work. The slowest one runs every 5 s.
pub(super) const PATIENCE: Duration = Duration::from_secs(20);
/// The deadline of a request to the cut-off leader. Its fence closes a second earlier.
pub(super) const STRANDED: Duration = Duration::from_secs(4);
/// The pause between two tries of a probe. Many probes poll at once.
const POLL_PAUSE: Duration = Duration::from_millis(50);

/// A step begins when every probe has finished the one before. A probe starts in `Setup`, and must
/// enter `Away` and a later step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Step {
    Start,
    /// A leads. Changes that clear other probes' caches belong here, such as a tenant's limits.
    Setup,
    /// A leads.
    Warm,
    /// A's last moment. Before an election it is cut off already, and nothing commits.
    Leaving,
    /// B leads, and A follows.
    Away,
    /// A leads again.
    Back,
    /// A still leads, and no other probe writes to shard 1.
    Quiet,
    End,
}

/// The parts that all probes share.
pub(super) struct Venue {
    pub(super) fleet: Fleet,
    pub(super) receiver: Receiver,
    pub(super) loss: Loss,
    pub(super) step: watch::Sender<Step>,
}

/// One probe's position among the steps.
pub(super) struct Stage {
    pub(super) venue: Rc<Venue>,
    /// The step that the probe is in or waits for.
    step: watch::Sender<Step>,
}

impl Stage {
    pub(super) fn new(venue: &Rc<Venue>) -> Stage {
        Stage { venue: Rc::clone(venue), step: watch::Sender::new(Step::Start) }
    }

    /// Waits until `step` begins.
    pub(super) async fn enter(&self, step: Step) {
        let last = self.step.send_replace(step);
        assert!(last < step && (last >= Step::Away || step <= Step::Away), "{last:?}, {step:?}");
        self.venue.step.subscribe().wait_for(|now| *now >= step).await.expect("the venue lives");
    }

    pub(super) fn leave(&self) {
        assert!(self.step.send_replace(Step::End) >= Step::Back, "a probe ends under A again");
    }

    pub(super) async fn has_finished(&self, step: Step) {
        self.step.subscribe().wait_for(|own| *own > step).await.expect("the stage lives");
    }

    pub(super) fn fleet(&self) -> &Fleet {
        &self.venue.fleet
    }

    pub(super) fn leader(&self) -> usize {
        if *self.step.borrow() == Step::Away { B } else { A }
    }

    /// Returns whether the leader is cut off from the other nodes.
    pub(super) fn is_cut_off(&self) -> bool {
        self.venue.loss == Loss::Election && *self.step.borrow() == Step::Leaving
    }

    /// Sends a request to the leader, and checks the status.
    pub(super) async fn gets(&self, status: u16, request: Call) -> Answer {
        request.gets(status, self.fleet(), self.leader()).await
    }

    /// Repeats a request to the leader until its answer passes `test`.
    pub(super) async fn until(
        &self,
        what: &str,
        request: Call,
        test: impl Fn(&Answer) -> bool,
    ) -> Answer {
        let what = format!("{what} in {:?}", *self.step.borrow());
        wait_for(&what, PATIENCE, async || {
            let answer = request.to(self.fleet(), self.leader()).await;
            if test(&answer) {
                return Ok(answer);
            }
            pass(POLL_PAUSE).await;
            Err(answer.text.chars().take(1_000).collect())
        })
        .await
    }

    /// Creates an item whose home is `shard`. Returns its name, which begins with `stem`.
    pub(super) async fn create(&self, stem: &str, shard: u16, rules: Value) -> String {
        let is_at_home =
            |item: &String| home_shard(NameRef { tenant: "default", item }, SHARDS).0 == shard;
        let item = (0..100).map(|n| format!("{stem}-{n}")).find(is_at_home).expect("a name");
        let made = self.gets(201, put(&item, rules)).await;
        assert_eq!(made.body["layout"]["home_shard"], shard, "{}", made.text);
        item
    }
}

pub(super) fn get(path: &str) -> Call {
    call("", &format!("GET {path}"))
}

pub(super) fn post(path: &str, key: &str, body: Value) -> Call {
    call("", &format!("POST {path}")).key(key).json(body)
}

pub(super) fn put(item: &str, rules: Value) -> Call {
    call("", &format!("PUT /v1/items/{item}")).json(rules)
}

pub(super) fn order(item: &str, key: &str, body: Value) -> Call {
    post(&place_path(item), key, body)
}

/// Builds a placement of one unit.
pub(super) fn one(item: &str, key: &str, buyer: &str) -> Call {
    order(item, key, json!({"quantity": 1, "buyer": buyer}))
}

pub(super) fn release(hold: &Answer) -> Call {
    post(&verb_path(hold.text_of("id"), "release"), "release", json!({}))
}

pub(super) fn is_held(hold: &Answer) -> bool {
    hold.text_of("state") == "held"
}
