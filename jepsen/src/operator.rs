//! Membership requests over HTTP, as `holdfast node` sends them, and their results.

use std::time::{Duration, Instant};

use serde_json::{Value as Json, json};

use crate::client::{HttpClient, Request, Response, Timeouts};
use crate::cluster::Cluster;

/// How long a change is retried while the cluster cannot accept it.
const SUBMIT_TIMEOUT: Duration = Duration::from_secs(25);
/// How long the suite waits for an operation: longer than its limit at the end of `full`.
pub(crate) const OPERATION_TIMEOUT: Duration = Duration::from_secs(75);
/// The interval between retries, and between polls of an operation.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The deadline of an operator's request.
const DEADLINE_MS: u64 = 2_500;
/// Refusals that are transient while a cluster recovers from a fault.
const TRANSIENT_RULES: [&str; 5] = [
    "every-shard-has-a-leader",
    "node-answers",
    "one-operation-at-a-time",
    "quorum",
    "somebody-may-lead",
];

/// A membership change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MemberChange {
    Add,
    AddLearner,
    Promote(u64),
    /// The flag allows fewer than three voters to remain.
    Demote(u64, bool),
    Drain(u64),
    Undrain(u64),
    Remove(u64),
    Replace(u64),
}

/// An operation that has begun.
#[derive(Debug, Clone)]
pub(crate) struct StartedOperation {
    pub(crate) id: u64,
    pub(crate) node: u64,
    pub(crate) token: Option<String>,
}

impl MemberChange {
    /// Returns the operation's kind as the cluster lists it.
    pub(crate) fn label(self) -> &'static str {
        match self {
            MemberChange::Add => "add",
            MemberChange::AddLearner => "add-learner",
            MemberChange::Promote(_) => "promote",
            MemberChange::Demote(..) => "demote",
            MemberChange::Drain(_) => "drain",
            MemberChange::Undrain(_) => "undrain",
            MemberChange::Remove(_) => "remove",
            MemberChange::Replace(_) => "replace",
        }
    }

    fn request(self) -> Request {
        let (method, path, body) = match self {
            MemberChange::Add => ("POST", String::new(), Some(json!({"learner": false}))),
            MemberChange::AddLearner => ("POST", String::new(), Some(json!({"learner": true}))),
            MemberChange::Replace(node) => ("POST", format!("/{node}/replace"), Some(json!({}))),
            MemberChange::Remove(node) => ("DELETE", format!("/{node}"), None),
            MemberChange::Demote(node, true) => {
                ("POST", format!("/{node}/demote?allow_fewer=true"), None)
            }
            MemberChange::Demote(node, false) => ("POST", format!("/{node}/demote"), None),
            MemberChange::Promote(node)
            | MemberChange::Drain(node)
            | MemberChange::Undrain(node) => ("POST", format!("/{node}/{}", self.label()), None),
        };
        Request { method, path: format!("/admin/v1/nodes{path}"), body, ..Request::default() }
    }

    /// Returns whether a listed operation corresponds to this change.
    fn began(self, operation: &Json) -> bool {
        let about = match self {
            MemberChange::Add | MemberChange::AddLearner => {
                return operation["kind"] == self.label();
            }
            MemberChange::Replace(node) => return operation["replaces"] == node,
            MemberChange::Promote(node)
            | MemberChange::Demote(node, _)
            | MemberChange::Drain(node)
            | MemberChange::Undrain(node)
            | MemberChange::Remove(node) => node,
        };
        operation["kind"] == self.label() && operation["node"] == about
    }
}

/// The rule that a refusal names.
fn rule(answer: &Response) -> &str {
    answer.body["reason"].as_str().unwrap_or_default()
}

impl Cluster {
    /// Asks any member that answers.
    async fn ask_any(&mut self, request: &Request) -> Option<Response> {
        for node in self.ids() {
            let queried = self.http.send(node, request, Timeouts::of_ms(DEADLINE_MS)).await;
            if let Ok(answer) = queried
                && answer.status == 200
            {
                return Some(answer);
            }
        }
        None
    }

    async fn operations(&mut self) -> Option<Vec<Json>> {
        let answer = self.ask_any(&Request::get("/admin/v1/operations")).await?;
        answer.body["operations"].as_array().cloned()
    }

    /// Returns the id of the newest operation, or 0.
    async fn newest(&mut self) -> Result<u64, String> {
        let began = Instant::now();
        loop {
            if let Some(all) = self.operations().await {
                return Ok(all.iter().filter_map(|one| one["id"].as_u64()).max().unwrap_or(0));
            }
            if began.elapsed() > SUBMIT_TIMEOUT {
                return Err(format!("no node lists the operations within {SUBMIT_TIMEOUT:?}"));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Submits a change exactly once, trying the nodes in turn.
    ///
    /// # Errors
    ///
    /// Returns a permanent refusal, or the last response after a timeout.
    pub(crate) async fn submit(
        &mut self,
        change: MemberChange,
    ) -> Result<StartedOperation, String> {
        let before = self.newest().await?;
        let began = Instant::now();
        let (mut unknown, mut message) = (false, String::new());
        while began.elapsed() < SUBMIT_TIMEOUT {
            for node in self.ids() {
                if unknown && let Some(begun) = self.adopt(change, before).await {
                    return Ok(begun);
                }
                let timeouts = Timeouts::of_ms(DEADLINE_MS);
                match self.http.send(node, &change.request(), timeouts).await {
                    Ok(answer) if answer.status == 202 => {
                        let operation = &answer.body["operation"];
                        let number = |name: &str| operation[name].as_u64().unwrap_or_default();
                        let token = answer.body["token"].as_str().map(str::to_owned);
                        return Ok(StartedOperation {
                            id: number("id"),
                            node: number("node"),
                            token,
                        });
                    }
                    Ok(answer) if (400..500).contains(&answer.status) => {
                        message = format!("{} {}", rule(&answer), answer.body["detail"]);
                        if !unknown && !TRANSIENT_RULES.contains(&rule(&answer)) {
                            return Err(format!("refused: {message}"));
                        }
                    }
                    Ok(answer) => {
                        unknown |= answer.status != 503;
                        message = format!("{} {}", answer.status, answer.text);
                    }
                    Err(lost) => {
                        unknown |= matches!(lost, crate::client::SendError::Unknown(_));
                        lost.why().clone_into(&mut message);
                    }
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        Err(format!("{} was not taken within {SUBMIT_TIMEOUT:?}: {message}", change.label()))
    }

    /// Finds the operation of an unanswered request. Cancels it if its join token was lost.
    async fn adopt(&mut self, change: MemberChange, before: u64) -> Option<StartedOperation> {
        let all = self.operations().await?;
        let newer = |one: &&Json| one["id"].as_u64().is_some_and(|id| id > before);
        let found = all
            .iter()
            .filter(newer)
            .find(|one| change.began(one) && one["state"] != "cancelled")?;
        let (id, node) = (found["id"].as_u64()?, found["node"].as_u64()?);
        if found["state"] != "waiting" {
            return Some(StartedOperation { id, node, token: None });
        }
        let path = format!("/admin/v1/operations/{id}/cancel");
        let cancel = Request { method: "POST", path, ..Request::default() };
        let _ = self.ask_any(&cancel).await;
        None
    }

    /// Submits a change that must be refused. Returns the rule that refuses it.
    ///
    /// # Errors
    ///
    /// Returns the last response if no node refused.
    pub(crate) async fn refused(&mut self, change: MemberChange) -> Result<String, String> {
        let mut message = String::new();
        for node in self.ids() {
            let timeouts = Timeouts::of_ms(DEADLINE_MS);
            match self.http.send(node, &change.request(), timeouts).await {
                Ok(answer) if answer.status == 409 => return Ok(rule(&answer).to_owned()),
                Ok(answer) => message = format!("{} {}", answer.status, answer.text),
                Err(lost) => lost.why().clone_into(&mut message),
            }
        }
        Err(message)
    }

    /// Waits for an operation to finish. Returns its duration and its note.
    ///
    /// # Errors
    ///
    /// Fails if the operation is cancelled or times out, and names its current step.
    pub(crate) async fn done(&mut self, id: u64) -> Result<(Duration, String), String> {
        let began = Instant::now();
        let request = Request::get(format!("/admin/v1/operations/{id}"));
        let mut last = String::new();
        while began.elapsed() < OPERATION_TIMEOUT {
            if let Some(answer) = self.ask_any(&request).await {
                let note = answer.body["note"].as_str().unwrap_or_default().to_owned();
                match answer.body["state"].as_str() {
                    Some("done") => return Ok((began.elapsed(), note)),
                    Some("cancelled") => {
                        return Err(format!("the operation was cancelled: {note}"));
                    }
                    Some(_) | None => {
                        let steps = answer.body["steps"].as_array().cloned().unwrap_or_default();
                        let running = steps.into_iter().find(|step| step["state"] == "running");
                        last = running.map_or(note, |step| step.to_string());
                    }
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(format!("not done within {OPERATION_TIMEOUT:?}: {last}"))
    }

    /// Returns the nodes and their states as one node lists them.
    pub(crate) async fn listed_nodes(&mut self, queried: u64) -> Option<Vec<(u64, String)>> {
        let request = Request::get("/admin/v1/nodes");
        let timeouts = Timeouts::of_ms(DEADLINE_MS);
        let answer = self.http.send(queried, &request, timeouts).await.ok()?;
        let seat = |seat: &Json| Some((seat["id"].as_u64()?, seat["state"].as_str()?.to_owned()));
        answer.body["nodes"].as_array()?.iter().map(seat).collect()
    }

    /// Returns how many shards a node reports leading.
    pub(crate) async fn leads(&mut self, node: u64) -> Option<u64> {
        let view = self.view(node).await?;
        let shards = view["shards"].as_array()?;
        let leads = shards.iter().filter(|s| s["role"] == "leader" && s["paused"].is_null());
        Some(leads.count() as u64)
    }
}

/// Asks node `via` to hand a shard's leadership to node `to`. Returns "done" or the failure.
pub(crate) async fn hand_over(http: &mut HttpClient, via: u64, shard: u64, to: u64) -> String {
    let path = format!("/admin/v1/shards/{shard}/leader");
    let body = Some(json!({"node": to}));
    let request = Request { method: "POST", path, body, ..Request::default() };
    match http.send(via, &request, Timeouts::of_ms(DEADLINE_MS)).await {
        Ok(answer) if answer.status == 200 => "done".to_owned(),
        Ok(answer) => format!("{} {}", rule(&answer), answer.body["detail"]),
        Err(lost) => lost.why().to_owned(),
    }
}
