//! Follows a membership operation to completion, even if the contacted node leaves.
//!
//! The watcher polls the nodes of `--url` and falls back to the other members. If a node reports
//! its own removal, the operation that removes it counts as complete.

use std::time::Duration;

use comfy_table::Table;
use serde_json::{Value, json};

use crate::cli::json::JsonFields;
use crate::cli::output::progress::spinner;
use crate::cli::output::{Console, is_interactive, members, rows};
use crate::cli::{CliError, GlobalArgs, members};
use crate::client::{CallError, Client, WAS_REMOVED};
use crate::server::runtime::{now, sleep};

/// The interval between polls of an operation.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long unreachable nodes are retried before the fallback is used.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(2);

/// Polls the state of an operation.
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
        let response = match polled.get("/admin/v1/cluster").await {
            Ok(response) => response.body,
            Err(error @ CallError::Unavailable(_)) => return Err(error.into()),
            // The request that follows will report the error.
            Err(_) => Value::Null,
        };
        let known = response.list("nodes").iter();
        let known = known.filter_map(|node| node["http_addr"].as_str());
        let known = known.map(|address| global.credentials.url_of(address));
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
        let (until, path) = (now() + within, format!("/admin/v1/operations/{operation}"));
        let bar = spinner("waiting for the cluster");
        let (mut printed, mut at) = (0, Value::Null);
        loop {
            let response = match self.fetch(&path).await {
                Ok(response) => response,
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
            let steps = steps_of(&response);
            let done = steps.iter().take_while(|step| step["state"] == "done").count();
            for step in steps.iter().take(done).skip(printed) {
                bar.suspend(|| console.message(&format!("done: {}", step.text("title"))));
            }
            printed = printed.max(done);
            let running = steps.iter().find(|step| step["state"] == "running");
            if let Some(step) = running {
                let message = format!("{}: {}", step.text("title"), step.text("detail"));
                // Without a spinner, print each step once.
                if !is_interactive() && at != step["step"] {
                    console.message(&format!("now: {}", message.trim_end_matches(": ")));
                }
                at = step["step"].clone();
                bar.set_message(message);
            }
            match response.text("state") {
                "done" => {
                    bar.finish_and_clear();
                    let note = response.text("note");
                    if !note.is_empty() && !steps.iter().any(|step| step["title"] == note) {
                        console.message(note);
                    }
                    console.data(&response, || steps_table(&response, &steps));
                    return Ok(());
                }
                "cancelled" => {
                    let note = response.text("note");
                    let message = format!("operation {operation} was cancelled: {note}");
                    return Err(CliError::Broken(message));
                }
                _ => {}
            }
            if now() >= until {
                let at = match running.map(|step| step.text("detail")) {
                    None => "it has not begun",
                    Some("") if response.text("state") == "queued" => "it is queued",
                    Some("") => "it has begun",
                    Some(detail) => detail,
                };
                return Err(CliError::Unavailable(format!(
                    "operation {operation} is still running ({at}). To follow it: `holdfast node \
                     wait {operation}`"
                )));
            }
            last = response;
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Returns whether the error `why` reports the removal of the node that the operation removes.
fn confirms_removal(why: &str, last: &Value) -> bool {
    let leaver = match last.text("kind") {
        "remove" => last["node"].as_u64(),
        "replace" => last["replaces"].as_u64(),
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
fn steps_of(response: &Value) -> Vec<Value> {
    let mut steps = response.list("steps").to_vec();
    let note = response.text("note");
    let notify = steps.iter_mut().find(|step| step["step"] == "tell" && step["state"] == "done");
    if let Some(notify) = notify.filter(|_| !note.is_empty()) {
        notify["title"] = json!(note);
    }
    steps
}

/// Tabulates a finished operation's steps, or names the operation if it has none.
fn steps_table(response: &Value, steps: &[Value]) -> Table {
    if !steps.is_empty() {
        return rows(steps, &["step", "state", "title"]);
    }
    let kind = response.text("kind");
    members(&json!({"done": format!("{kind} of node {}", response["node"])}))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::ledger::NodeId;

    #[test]
    fn removed_node_confirms_only_its_own_removal() {
        let why = format!(
            "this node takes no part: {}",
            crate::server::membership::removal_message(NodeId(3))
        );
        let says = |last: Value| confirms_removal(&why, &last);
        assert!(says(json!({"kind": "remove", "node": 3})));
        assert!(says(json!({"kind": "replace", "node": 4, "replaces": 3})));
        assert!(!says(json!({"kind": "remove", "node": 33})));
        assert!(!says(json!({"kind": "remove", "node": 2})));
        assert!(!says(json!({"kind": "drain", "node": 3})));
        assert!(!says(Value::Null));
    }

    #[test]
    fn silent_node_is_not_reported_as_notified() {
        let steps = json!([{"step": "forget", "state": "done", "title": "out"},
            {"step": "tell", "state": "done", "title": "the node is told that it was removed"}]);
        let titled = steps_of(&json!({"steps": steps, "note": "node 3 did not answer"}));
        assert_eq!(titled[1]["title"], "node 3 did not answer");
        assert_eq!(steps_of(&json!({ "steps": steps })), steps.as_array().cloned().expect("two"));
    }

    #[test]
    fn an_operation_without_steps_is_shown_as_done_and_not_as_an_empty_table() {
        let response = json!({"kind": "undrain", "node": 2, "steps": []});
        let text = steps_table(&response, &[]).to_string();
        assert!(text.contains("undrain of node 2"), "{text}");
    }
}
