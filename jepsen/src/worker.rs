//! A client at work: every attempt is in the history, and what is unknown is resolved the way that
//! the contract tells services to: the same key again, then a void.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::client::{HttpClient, Timeouts};
use crate::history::{Action, HoldRow, Kind, Process, Value};
use crate::recorder::{EventDetails, Recorder};
use crate::rng::Rng;
use crate::roster::Roster;
use crate::wire::{self, Completion};

/// Attempts with the same key before it is given up.
const ATTEMPTS: u32 = 3;
/// Attempts to void a key while faults go on; what is left is voided at the end.
const VOIDS: u32 = 2;
/// The pause after a node turned a call away.
const BACKOFF: Duration = Duration::from_millis(120);

/// So many calls of a hundred go to a node that was removed, while one still runs.
const STALE_CALLS_PERCENT: u64 = 8;

/// Operations that one client may have in one batch, each a process of its own.
pub(crate) const LANES: u64 = 6;

/// Keys whose fate is not known yet: the final phase voids them.
#[derive(Debug, Default)]
pub(crate) struct Unsettled(Mutex<Vec<Value>>);

impl Unsettled {
    pub(crate) fn add(&self, input: Value) {
        self.0.lock().expect("nobody panics with it").push(input);
    }

    pub(crate) fn take(&self) -> Vec<Value> {
        std::mem::take(&mut self.0.lock().expect("nobody panics with it"))
    }
}

/// What all workers share.
#[derive(Debug, Clone)]
pub(crate) struct Context {
    pub(crate) roster: Roster,
    pub(crate) recorder: Arc<Recorder>,
    pub(crate) unsettled: Arc<Unsettled>,
    /// How many processes there are, lanes of batches included: one that ends goes on under its
    /// number plus this.
    pub(crate) processes: u64,
}

/// What became of a placement, all attempts taken together.
#[derive(Debug, Clone)]
pub(crate) enum Placed {
    /// It made this hold, which stands as the row says.
    Hold(HoldRow),
    /// It made nothing and never will.
    Nothing(Box<Completion>),
    /// Nobody knows yet.
    Unknown,
}

/// A client.
#[derive(Debug)]
pub(crate) struct Worker {
    pub(crate) rng: Rng,
    process: u64,
    context: Context,
    http: HttpClient,
    timeouts: Timeouts,
    keys: u64,
    lanes: Vec<u64>,
}

impl Worker {
    /// Makes client `number`. Its process has that number times [`LANES`] + 1, its lanes the ones
    /// after.
    pub(crate) fn new(context: &Context, number: u64, rng: Rng, timeouts: Timeouts) -> Worker {
        let http = HttpClient::new(&context.roster);
        let process = number * (LANES + 1);
        let lanes = (1..=LANES).map(|lane| process + lane).collect();
        Worker { rng, process, context: context.clone(), http, timeouts, keys: 0, lanes }
    }

    /// How many processes so many clients are.
    pub(crate) fn processes(clients: u64) -> u64 {
        clients * (LANES + 1)
    }

    /// A key that nobody has used.
    pub(crate) fn fresh_key(&mut self) -> String {
        self.keys += 1;
        format!("k{}-{}", self.process % self.context.processes, self.keys)
    }

    /// Any node; now and then one that was removed, as clients do whose list of nodes is old.
    pub(crate) fn any_node(&mut self) -> u64 {
        let removed = self.context.roster.removed();
        if !removed.is_empty() && self.rng.percent(STALE_CALLS_PERCENT) {
            return *self.rng.pick(&removed).expect("there are some");
        }
        let members = self.context.roster.members();
        *self.rng.pick(&members).expect("a cluster has members")
    }

    /// The text of the OpenAPI document, empty when this version has none; `None` when no node can
    /// tell now.
    pub(crate) async fn openapi(&mut self) -> Option<String> {
        let request = crate::client::Request::get("/openapi.json");
        for node in self.context.roster.members() {
            match self.http.send(node, &request, self.timeouts).await {
                Ok(answer) if answer.status == 200 => return Some(answer.text),
                Ok(answer) if matches!(answer.status, 404 | 501) => return Some(String::new()),
                Ok(_) | Err(_) => {}
            }
        }
        None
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
        self.call_at(node, action, input).await
    }

    /// One attempt at a node.
    pub(crate) async fn call_at(&mut self, node: u64, action: Action, input: Value) -> Completion {
        let request = wire::request(action, &input);
        let details = EventDetails { node: Some(node), ..EventDetails::default() };
        self.note(Kind::Invoke, action, input.clone(), details);
        let received = self.http.send(node, &request, self.timeouts).await;
        let completion = wire::completion(action, &input, received);
        self.end(node, action, &completion);
        completion
    }

    fn end(&mut self, node: u64, action: Action, completion: &Completion) {
        let Completion { kind, value, commit, error } = completion.clone();
        self.note(kind, action, value, EventDetails { node: Some(node), commit, error });
        if kind == Kind::Info {
            self.process += self.context.processes;
        }
    }

    /// Several placements in one request: each is an operation of a process of its own, since they
    /// are done at once: at most [`LANES`].
    pub(crate) async fn batch(&mut self, input: &[Value]) -> Vec<Completion> {
        let node = self.any_node();
        let operations: Vec<serde_json::Value> = input.iter().map(batched).collect();
        let request = crate::client::Request {
            method: "POST",
            path: "/v1/holds:batch".to_owned(),
            body: Some(serde_json::json!({ "operations": operations })),
            ..crate::client::Request::default()
        };
        let usual = self.process;
        for (at, input) in input.iter().enumerate() {
            self.process = self.lanes[at];
            let details = EventDetails { node: Some(node), ..EventDetails::default() };
            self.note(Kind::Invoke, Action::Place, input.clone(), details);
        }
        let received = self.http.send(node, &request, self.timeouts).await;
        let mut completions = Vec::with_capacity(input.len());
        for (at, input) in input.iter().enumerate() {
            let completion = match &received {
                Ok(response) if response.status == 200 => {
                    batch_completion(input, &response.body["results"][at])
                }
                Ok(_) | Err(_) => wire::completion(Action::Place, input, received.clone()),
            };
            self.process = self.lanes[at];
            self.end(node, Action::Place, &completion);
            self.lanes[at] = self.process;
            completions.push(completion);
        }
        self.process = usual;
        completions
    }

    /// Places a hold and does not give up before its fate is known, or the key is left to the final
    /// phase.
    pub(crate) async fn place(&mut self, input: Value) -> Placed {
        let first = self.call(Action::Place, input.clone()).await;
        self.settle(input, first).await
    }

    /// Goes on with a placement after its first attempt.
    pub(crate) async fn settle(&mut self, input: Value, first: Completion) -> Placed {
        let (mut completion, mut unknown) = (first, false);
        for attempt in 1..=ATTEMPTS {
            unknown |= completion.kind == Kind::Info;
            if let Some(row) = completion.row() {
                return Placed::Hold(row.clone());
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
        // A refusal of a retry does not speak for an attempt that was never answered.
        if unknown { self.void(input).await } else { Placed::Nothing(Box::new(completion)) }
    }

    /// Gives up on a key.
    pub(crate) async fn void(&mut self, input: Value) -> Placed {
        let scope = scope_of(&input);
        for _ in 0..VOIDS {
            let completion = self.call(Action::Void, scope.clone()).await;
            if let Some(row) = completion.row() {
                return Placed::Hold(row.clone());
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

    /// Does something to a hold, with the same key until it is answered.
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

/// What names a placing key.
pub(crate) fn scope_of(input: &Value) -> Value {
    Value {
        item: input.item.clone(),
        key: input.key.clone(),
        buyer: input.buyer.clone(),
        region: input.region.clone(),
        workload: input.workload.clone(),
        ..Value::default()
    }
}

fn batched(input: &Value) -> serde_json::Value {
    let mut body = wire::placement_body(input);
    let members = body.as_object_mut().expect("an object");
    members.insert("op".to_owned(), "place".into());
    members.insert("key".to_owned(), input.key.clone().into());
    members.insert("item".to_owned(), input.item.clone().into());
    body
}

fn batch_completion(input: &Value, result: &serde_json::Value) -> Completion {
    let Some(status) = result["status"].as_u64().and_then(|status| u16::try_from(status).ok())
    else {
        let error = Some("a batch without a result for this operation".to_owned());
        return Completion { kind: Kind::Info, value: input.clone(), commit: None, error };
    };
    let message = if (200..300).contains(&status) { &result["hold"] } else { &result["problem"] };
    let commit = result["commit"].as_str().and_then(crate::history::Commit::parse);
    let replayed = result["replayed"].as_bool().unwrap_or(false);
    wire::interpret(Action::Place, input, status, message, replayed, commit)
}
