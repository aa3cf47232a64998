//! Follows a membership operation to completion, even if the contacted node leaves.
//!
//! The watcher polls the nodes of `--url` and falls back to the other members. If a node reports
//! its own removal, the operation that removes it counts as complete.

use std::time::Duration;

use comfy_table::Table;
use holdfast_client::api::{NodeOperation, OperationStep};
use holdfast_client::{CallError, Client, WAS_REMOVED};
use holdfast_server::runtime::{now, sleep};
use serde_json::{Value, json};

use crate::output::progress::spinner;
use crate::output::{Console, is_interactive, members, table};
use crate::response::decode;
use crate::status::view::NodeView;
use crate::{CliError, GlobalArgs, members};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long unreachable nodes are retried before the fallback is used.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct OperationWatcher {
    /// The nodes being polled: initially those of `--url`.
    polled: Client,
    /// The fallback nodes.
    others: Option<Client>,
}

impl OperationWatcher {
    /// Discovers the other members while the nodes of `--url` still serve.
    pub(super) async fn find(global: &GlobalArgs) -> Result<OperationWatcher, CliError> {
        let client = |nodes: &[String]| global.impatient_client(nodes, UNREACHABLE_TIMEOUT);
        let polled = client(&members::serving_only(global).await.url)?;
        let view = match NodeView::fetch(&polled).await {
            Ok(view) => view,
            Err(error @ CallError::Unavailable(_)) => return Err(error.into()),
            // The request that follows will report the error.
            Err(_) => NodeView::default(),
        };
        let known = view.nodes.iter().map(|node| global.credentials.url_of(&node.http_addr));
        let others: Vec<String> = known.filter(|one| !global.url.contains(one)).collect();
        // Without valid addresses there is no fallback.
        Ok(OperationWatcher { polled, others: client(&others).ok() })
    }

    /// Fetches the operation, and switches to the fallback nodes if only they respond.
    async fn fetch(&mut self, path: &str) -> Result<Value, CallError> {
        let why = match self.polled.get(path).await {
            Err(CallError::Unavailable(why)) => why,
            answered => return Ok(answered?.body),
        };
        let Some(others) = self.others.take() else { return Err(CallError::Unavailable(why)) };
        match others.get(path).await {
            Ok(response) => {
                self.others = Some(std::mem::replace(&mut self.polled, others));
                Ok(response.body)
            }
            Err(CallError::Unavailable(also)) => {
                self.others = Some(others);
                Err(CallError::Unavailable(format!("{why}; {also}")))
            }
            Err(error) => Err(error),
        }
    }

    /// Prints an operation's steps until it ends. `last` is its initial state, or `null` if
    /// unknown.
    pub(super) async fn watch(
        mut self,
        console: Console,
        operation: u64,
        mut last: Value,
        within: Duration,
    ) -> Result<(), CliError> {
        let until = now() + within;
        let path = format!("/admin/v1/operations/{operation}");
        let bar = spinner("waiting for the cluster");
        let mut printed = 0;
        let mut at = String::new();
        loop {
            let body = match self.fetch(&path).await {
                Ok(body) => body,
                Err(CallError::Unavailable(why)) if confirms_removal(&why, &last) => {
                    as_completed(&last)
                }
                // The only known node was removed and will never serve again.
                Err(error @ CallError::Unavailable(_))
                    if self.others.is_none() && error.to_string().contains(WAS_REMOVED) =>
                {
                    return Err(error.into());
                }
                // The operation continues while the cluster briefly has no leader.
                Err(CallError::Unavailable(why)) if now() < until => {
                    bar.set_message(format!("cannot fetch the operation: {why}"));
                    sleep(POLL_INTERVAL).await;
                    continue;
                }
                Err(error) => return Err(error.into()),
            };
            let response: NodeOperation = decode(&body)?;
            let steps = steps_of(&response);
            let done = steps.iter().take_while(|step| step.state == "done").count();
            for step in steps.iter().take(done).skip(printed) {
                bar.suspend(|| console.message(&format!("done: {}", step.title)));
            }
            printed = printed.max(done);
            let running = steps.iter().find(|step| step.state == "running");
            if let Some(step) = running {
                let message = format!("{}: {}", step.title, step.detail);
                // Without a spinner, print each step once, and again with each new note.
                let stage = format!("{} {}", step.step, response.note);
                if !is_interactive() && at != stage {
                    console.message(&format!("now: {}", message.trim_end_matches(": ")));
                }
                at = stage;
                bar.set_message(message);
            }
            match response.state.as_str() {
                "done" => {
                    bar.finish_and_clear();
                    let note = response.note.as_str();
                    if !note.is_empty() && !steps.iter().any(|step| step.title == note) {
                        console.message(note);
                    }
                    console.data(&body, || steps_table(&response, &steps));
                    return Ok(());
                }
                "cancelled" => {
                    let message = format!("operation {operation} was cancelled: {}", response.note);
                    return Err(CliError::Broken(message));
                }
                _ => {}
            }
            if now() >= until {
                let at = match running.map(|step| step.detail.as_str()) {
                    None => "it has not begun",
                    Some("") if response.state == "queued" => "it is queued",
                    Some("") => "it has begun",
                    Some(detail) => detail,
                };
                return Err(CliError::Unavailable(format!(
                    "operation {operation} is still running ({at}). To follow it: `holdfast node \
                     wait {operation}`"
                )));
            }
            last = body;
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Returns whether the error `why` reports the removal of the node that the operation removes.
fn confirms_removal(why: &str, last: &Value) -> bool {
    let last: NodeOperation = decode(last).unwrap_or_default();
    let leaver = match last.kind.as_str() {
        "remove" => Some(last.node),
        "replace" => last.replaces,
        _ => None,
    };
    leaver.is_some_and(|node| why.contains(&format!("node {node} {WAS_REMOVED}")))
}

/// Marks an operation as done after the removed node has confirmed its removal.
fn as_completed(last: &Value) -> Value {
    let mut response = last.clone();
    for step in response["steps"].as_array_mut().into_iter().flatten() {
        step["state"] = json!("done");
    }
    response["state"] = json!("done");
    response["note"] =
        json!("the node that was taken out says so itself; no other node could be asked");
    response
}

/// Returns an operation's steps. The note, if any, replaces the title of a finished `tell` step,
/// because the removed node may not have received the notice.
fn steps_of(response: &NodeOperation) -> Vec<OperationStep> {
    let mut steps = response.steps.clone();
    let note = response.note.as_str();
    let notify = steps.iter_mut().find(|step| step.step == "tell" && step.state == "done");
    if let Some(notify) = notify.filter(|_| !note.is_empty()) {
        notify.title = note.to_owned();
    }
    steps
}

/// Tabulates a finished operation's steps, or names the operation if it has none.
fn steps_table(response: &NodeOperation, steps: &[OperationStep]) -> Table {
    if !steps.is_empty() {
        let mut rows = table(&["step", "state", "title"]);
        rows.add_rows(steps.iter().map(|step| [&step.step, &step.state, &step.title]));
        return rows;
    }
    let kind = response.kind.as_str();
    members(&json!({"done": format!("{kind} of node {}", response.node)}))
}

#[cfg(test)]
mod tests {
    use holdfast_ledger::NodeId;

    use super::*;
    use crate::response::fixtures::completed;

    #[test]
    fn removed_node_confirms_only_its_own_removal() {
        let why = format!(
            "this node takes no part: {}",
            holdfast_server::membership::removal_message(NodeId(3))
        );
        let says = |last: Value| confirms_removal(&why, &completed::<NodeOperation>(&last));
        assert!(says(json!({"kind": "remove", "node": 3})));
        assert!(says(json!({"kind": "replace", "node": 4, "replaces": 3})));
        assert!(!says(json!({"kind": "remove", "node": 33})));
        assert!(!says(json!({"kind": "remove", "node": 2})));
        assert!(!says(json!({"kind": "drain", "node": 3})));
        assert!(!confirms_removal(&why, &Value::Null));
    }

    #[test]
    fn silent_node_is_not_reported_as_notified() {
        let steps = json!([{"step": "forget", "state": "done", "title": "out"},
            {"step": "tell", "state": "done", "title": "the node is told that it was removed"}]);
        let read = |body: Value| {
            steps_of(&decode(&completed::<NodeOperation>(&body)).expect("an operation"))
        };
        let titled = read(json!({"steps": steps, "note": "node 3 did not answer"}));
        assert_eq!(titled[1].title, "node 3 did not answer");
        assert_eq!(json!(read(json!({ "steps": steps }))), steps);
    }

    #[test]
    fn an_operation_without_steps_is_shown_as_done_and_not_as_an_empty_table() {
        let response = completed::<NodeOperation>(&json!({"kind": "undrain", "node": 2}));
        let text = steps_table(&decode(&response).expect("an operation"), &[]).to_string();
        assert!(text.contains("undrain of node 2"), "{text}");
    }
}
