//! A client that records every attempt. It resolves unknown outcomes as the contract prescribes: by
//! retrying the key, then by voiding it.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::client::{HttpClient, Timeouts};
use crate::history::{Action, HoldRow, Kind, Process, Value};
use crate::recorder::{EventDetails, Recorder};
use crate::rng::Rng;
use crate::roster::Roster;
use crate::wire::{self, Completion};

/// Attempts with one key.
const ATTEMPTS: u32 = 3;
/// Attempts to void a key before it is left to the final phase.
const VOIDS: u32 = 2;
/// The mean pause after a node was unavailable.
const BACKOFF: Duration = Duration::from_millis(120);

/// The longest head start in a race. Without one, a confirm or a release nearly always precedes a
/// placement in their common entry.
const HEAD_START_MS_MAX: u64 = 20;

/// The share of calls that go to a removed node while one still runs.
const STALE_CALLS_PERCENT: u64 = 8;

/// Operations that one client may have in one batch, each a process of its own.
pub(crate) const LANES: u64 = 6;

/// Keys with unknown outcomes. The final phase voids them.
#[derive(Debug, Default)]
pub(crate) struct Unsettled(Mutex<Vec<Value>>);

impl Unsettled {
    pub(crate) fn add(&self, input: Value) {
        self.0.lock().expect("the lock is not poisoned").push(input);
    }

    pub(crate) fn take(&self) -> Vec<Value> {
        std::mem::take(&mut self.0.lock().expect("the lock is not poisoned"))
    }
}

/// The state that all workers share.
#[derive(Debug, Clone)]
pub(crate) struct Context {
    pub(crate) roster: Roster,
    pub(crate) recorder: Arc<Recorder>,
    pub(crate) unsettled: Arc<Unsettled>,
    /// The number of processes, including batch lanes. After an unknown outcome, a client adds this
    /// to its process number.
    pub(crate) processes: u64,
}

/// The outcome of all attempts at one placement.
#[derive(Debug, Clone)]
pub(crate) enum Placed {
    /// The key has this hold.
    Hold(Box<HoldRow>),
    /// The key has no hold and never will.
    Nothing(Box<Completion>),
    /// The outcome is still unknown.
    Unknown,
}

/// A client.
#[derive(Debug)]
pub(crate) struct Worker {
    pub(crate) rng: Rng,
    process: u64,
    context: Context,
    http: HttpClient,
    /// The connections for the second call of a race.
    rival_http: HttpClient,
    timeouts: Timeouts,
    keys: u64,
    lanes: Vec<u64>,
}

impl Worker {
    /// Creates client `number`. It owns [`LANES`] + 1 consecutive process numbers.
    pub(crate) fn new(context: &Context, number: u64, rng: Rng, timeouts: Timeouts) -> Worker {
        let [http, rival_http] = [(); 2].map(|()| HttpClient::new(&context.roster));
        let process = number * (LANES + 1);
        let lanes = (1..=LANES).map(|lane| process + lane).collect();
        Worker {
            rng,
            process,
            context: context.clone(),
            http,
            rival_http,
            timeouts,
            keys: 0,
            lanes,
        }
    }

    /// Returns the number of processes that `clients` clients need.
    pub(crate) fn processes(clients: u64) -> u64 {
        clients * (LANES + 1)
    }

    /// Returns an unused key.
    pub(crate) fn fresh_key(&mut self) -> String {
        self.keys += 1;
        format!("k{}-{}", self.process % self.context.processes, self.keys)
    }

    /// Picks a node. Occasionally picks a removed one, as a client with a stale list would.
    pub(crate) fn any_node(&mut self) -> u64 {
        let removed = self.context.roster.removed();
        if !removed.is_empty() && self.rng.percent(STALE_CALLS_PERCENT) {
            return *self.rng.pick(&removed).expect("the list is not empty");
        }
        let members = self.context.roster.members();
        *self.rng.pick(&members).expect("a cluster has members")
    }

    /// Creates an item, with its seats if it is a hall. Returns `None` unless all of it exists.
    pub(crate) async fn create(&mut self, plan: Value) -> Option<Value> {
        let created = self.call(Action::Create, plan.clone()).await;
        let is_whole = created.kind == Kind::Ok
            && (plan.seats.is_none() || self.call(Action::Section, plan).await.kind == Kind::Ok);
        is_whole.then_some(created.value)
    }

    /// Pauses between 0 and twice `mean`.
    pub(crate) async fn idle(&mut self, mean: Duration) {
        let ms = u64::try_from(mean.as_millis()).unwrap_or(u64::MAX / 4);
        tokio::time::sleep(Duration::from_millis(self.rng.between(0, 2 * ms))).await;
    }

    fn note(&self, kind: Kind, action: Action, value: Value, details: EventDetails) {
        self.context.recorder.note(kind, Process::Client(self.process), action, value, details);
    }

    /// One attempt at any node.
    pub(crate) async fn call(&mut self, action: Action, input: Value) -> Completion {
        let node = self.any_node();
        Box::pin(self.call_at(node, action, input)).await
    }

    /// One attempt at a node.
    pub(crate) async fn call_at(&mut self, node: u64, action: Action, input: Value) -> Completion {
        let request = wire::request(action, &input);
        self.begin(node, action, &input);
        let received = self.http.send(node, &request, self.timeouts).await;
        let completion = wire::completion(action, &input, received);
        self.end(node, action, &completion);
        completion
    }

    fn begin(&self, node: u64, action: Action, input: &Value) {
        let details = EventDetails { node: Some(node), ..EventDetails::default() };
        self.note(Kind::Invoke, action, input.clone(), details);
    }

    fn end(&mut self, node: u64, action: Action, completion: &Completion) {
        let Completion { kind, value, commit, error } = completion.clone();
        self.note(kind, action, value, EventDetails { node: Some(node), commit, error });
        if kind == Kind::Info {
            self.process += self.context.processes;
        }
    }

    /// Records an event under the process number of a lane.
    fn in_lane(&mut self, lane: usize, record: impl FnOnce(&mut Worker)) {
        std::mem::swap(&mut self.process, &mut self.lanes[lane]);
        record(self);
        std::mem::swap(&mut self.process, &mut self.lanes[lane]);
    }

    /// Sends one attempt of each of two operations, each to any node. In half of the races the
    /// first has a head start.
    pub(crate) async fn race(&mut self, calls: &[(Action, Value); 2]) -> Vec<Completion> {
        let nodes = [self.any_node(), self.any_node()];
        let requests = calls.each_ref().map(|(action, input)| wire::request(*action, input));
        for (lane, (action, input)) in calls.iter().enumerate() {
            self.in_lane(lane, |worker| worker.begin(nodes[lane], *action, input));
        }
        let lag = self.rng.percent(50).then(|| self.rng.between(1, HEAD_START_MS_MAX));
        let rival = async {
            if let Some(ms) = lag {
                tokio::time::sleep(Duration::from_millis(ms)).await;
            }
            self.rival_http.send(nodes[1], &requests[1], self.timeouts).await
        };
        let (first, second) = tokio::join!(
            Box::pin(self.http.send(nodes[0], &requests[0], self.timeouts)),
            Box::pin(rival),
        );
        let mut completions = Vec::new();
        for (lane, ((action, input), received)) in calls.iter().zip([first, second]).enumerate() {
            let completion = wire::completion(*action, input, received);
            self.in_lane(lane, |worker| worker.end(nodes[lane], *action, &completion));
            completions.push(completion);
        }
        completions
    }

    /// Sends up to [`LANES`] operations in one request. They are concurrent, so each has its own
    /// process.
    pub(crate) async fn batch(&mut self, calls: &[(Action, Value)]) -> Vec<Completion> {
        let node = self.any_node();
        let operations: Vec<_> =
            calls.iter().map(|(action, input)| wire::batched(*action, input)).collect();
        let request = crate::client::Request {
            method: "POST",
            path: "/v1/holds:batch".to_owned(),
            body: Some(serde_json::json!({ "operations": operations })),
            ..crate::client::Request::default()
        };
        for (at, (action, input)) in calls.iter().enumerate() {
            self.in_lane(at, |worker| worker.begin(node, *action, input));
        }
        let received = self.http.send(node, &request, self.timeouts).await;
        let mut completions = Vec::with_capacity(calls.len());
        for (at, (action, input)) in calls.iter().enumerate() {
            let completion = match &received {
                Ok(response) if response.status == 200 => {
                    batch_completion(*action, input, &response.body["results"][at])
                }
                Ok(_) | Err(_) => wire::completion(*action, input, received.clone()),
            };
            self.in_lane(at, |worker| worker.end(node, *action, &completion));
            completions.push(completion);
        }
        completions
    }

    /// Places a hold and resolves the outcome, or leaves the key to the final phase.
    pub(crate) async fn place(&mut self, input: Value) -> Placed {
        let first = self.call(Action::Place, input.clone()).await;
        self.settle(input, first).await
    }

    /// Resolves a placement after its first attempt.
    pub(crate) async fn settle(&mut self, input: Value, first: Completion) -> Placed {
        let (mut completion, mut unknown) = (first, false);
        for attempt in 1..=ATTEMPTS {
            unknown |= completion.kind == Kind::Info;
            if let Some(row) = completion.row() {
                return Placed::Hold(Box::new(row.clone()));
            }
            let again = completion.kind == Kind::Info || completion.was_unavailable();
            if !again || attempt == ATTEMPTS {
                break;
            }
            if completion.was_unavailable() {
                self.idle(BACKOFF).await;
            }
            completion = self.call(Action::Place, input.clone()).await;
        }
        // A refused retry does not resolve an earlier unanswered attempt.
        if unknown {
            Box::pin(self.void(input)).await
        } else {
            Placed::Nothing(Box::new(completion))
        }
    }

    /// Voids a key.
    pub(crate) async fn void(&mut self, input: Value) -> Placed {
        let scope = scope_of(&input);
        for _ in 0..VOIDS {
            let completion = self.call(Action::Void, scope.clone()).await;
            if let Some(row) = completion.row() {
                return Placed::Hold(Box::new(row.clone()));
            }
            if completion.kind == Kind::Ok {
                return Placed::Nothing(Box::new(completion));
            }
            self.idle(BACKOFF).await;
        }
        self.context.unsettled.add(scope);
        Placed::Unknown
    }

    /// Leaves a key to the final phase.
    pub(crate) fn leave_unsettled(&self, input: &Value) {
        self.context.unsettled.add(scope_of(input));
    }

    /// Sends an operation, and retries while its outcome is unknown or the node is unavailable.
    pub(crate) async fn finish(&mut self, action: Action, input: Value) -> Completion {
        let mut completion = self.call(action, input.clone()).await;
        for _ in 1..ATTEMPTS {
            if completion.kind != Kind::Info && !completion.was_unavailable() {
                break;
            }
            self.idle(BACKOFF).await;
            completion = self.call(action, input.clone()).await;
        }
        completion
    }
}

/// Returns the fields that identify a placing key.
pub(crate) fn scope_of(input: &Value) -> Value {
    Value {
        item: input.item.clone(),
        tenant: input.tenant.clone(),
        order: input.order,
        key: input.key.clone(),
        buyer: input.buyer.clone(),
        region: input.region.clone(),
        workload: input.workload.clone(),
        ..Value::default()
    }
}

/// Returns the calls of a batch of placements.
pub(crate) fn placements(inputs: &[Value]) -> Vec<(Action, Value)> {
    inputs.iter().map(|input| (Action::Place, input.clone())).collect()
}

fn batch_completion(action: Action, input: &Value, result: &serde_json::Value) -> Completion {
    let Some(status) = result["status"].as_u64().and_then(|status| u16::try_from(status).ok())
    else {
        let error = Some("a batch without a result for this operation".to_owned());
        return Completion { kind: Kind::Info, value: input.clone(), commit: None, error };
    };
    let body = if (200..300).contains(&status) { &result["hold"] } else { &result["problem"] };
    let commit = result["commit"].as_str().and_then(crate::history::Commit::parse);
    let replayed = result["replayed"].as_bool().unwrap_or(false);
    let input = Value { is_batched: Some(true), ..input.clone() };
    wire::interpret(action, &input, status, body, replayed, commit)
}
