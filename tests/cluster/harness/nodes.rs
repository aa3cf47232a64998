//! Starts membership operations and waits for their results.

use serde_json::{Value, json};

use super::fleet::Fleet;
use super::wire::Answer;
use super::{SOON, wait_for};

/// Returns whether a request was accepted or finally refused. Other answers are retried.
fn is_definite(answer: &Answer) -> bool {
    answer.status < 500
}

impl Fleet {
    /// Sends an admin request to the running nodes until one gives a definite answer.
    pub(crate) async fn order(&self, method: &str, path: &str, body: &Value) -> Answer {
        wait_for(path, SOON, async || {
            for id in self.running() {
                let headers = [("Holdfast-Deadline-Ms", "10000")];
                let body = (method == "POST").then_some(body);
                match self.caller(id).send(method, path, &headers, body).await {
                    Ok(answer) if is_definite(&answer) => return Ok(answer),
                    Ok(_) | Err(_) => {}
                }
            }
            Err("no node takes it".to_owned())
        })
        .await
    }

    /// Starts an operation that must be accepted. Returns its id and token. On a busy machine an
    /// election can outlast the node's own wait, so that refusal is retried.
    pub(crate) async fn begin(&self, method: &str, path: &str) -> (u64, Option<String>) {
        let answer = wait_for(path, SOON, async || {
            let answer = self.order(method, path, &json!({})).await;
            let is_electing = answer.body["reason"] == "every-shard-has-a-leader";
            if is_electing { Err(answer.text) } else { Ok(answer) }
        })
        .await;
        assert_eq!(answer.status, 202, "{path}: {answer:?}");
        let id = answer.body["operation"]["id"].as_u64().expect("an id");
        (id, answer.body["token"].as_str().map(str::to_owned))
    }

    /// Waits until an operation has ended, printing each new step, and returns it.
    pub(crate) async fn ended(&self, operation: u64) -> Value {
        let path = format!("/admin/v1/operations/{operation}");
        let mut printed = String::new();
        wait_for(&format!("operation {operation} ends"), SOON * 3, async || {
            for id in self.running() {
                let Ok(answer) = self.caller(id).get(&path).await else { continue };
                if answer.status != 200 {
                    continue;
                }
                let state = answer.text_of("state").to_owned();
                if state == "done" || state == "cancelled" {
                    return Ok(answer.body);
                }
                let steps = answer.body["steps"].as_array().cloned().unwrap_or_default();
                let now = steps.iter().find(|step| step["state"] == "running");
                let now = now.map(|step| format!("{}: {}", step["step"], step["detail"]));
                let now = now.unwrap_or(state);
                if now != printed {
                    println!("operation {operation}: {now}");
                    printed.clone_from(&now);
                }
                return Err(now);
            }
            Err("nobody says".to_owned())
        })
        .await
    }

    /// Waits until an operation is done.
    pub(crate) async fn done(&self, operation: u64) -> Value {
        let ended = self.ended(operation).await;
        assert_eq!(ended["state"], "done", "{ended}");
        ended
    }

    /// Hands shard 0 to a node, and waits until it leads.
    pub(crate) async fn make_leader(&self, node: usize) {
        wait_for(&format!("node {node} leads"), SOON, async || {
            self.order("POST", "/admin/v1/shards/0/leader", &json!({"node": node})).await;
            let (leader, _) = self.leader_of_shard(0).await;
            if leader == node { Ok(()) } else { Err(format!("node {leader} leads")) }
        })
        .await;
    }

    /// Runs `holdfast recover` with the fleet's nodes as `--url`, whose default is a fixed port.
    pub(crate) fn recover(&self, arguments: &[&str]) -> super::Finished {
        let urls: Vec<_> = self.ids().map(|id| self.url(id)).collect();
        super::holdfast(&[&["recover", "--url", &urls.join(",")], arguments].concat())
    }

    /// Waits until `holdfast status` at a node has this exit code and these words.
    pub(crate) async fn status_says(&self, id: usize, code: i32, words: &str) {
        wait_for(&format!("status exits {code} and says `{words}`"), SOON, async || {
            let status = super::holdfast(&["status", "--url", &self.url(id)]);
            let text = Vec::from_iter(status.stdout.split_whitespace()).join(" ");
            (status.code == Some(code) && text.contains(words)).ok_or_else(|| status.output())
        })
        .await;
    }

    /// Stops all running nodes with SIGTERM.
    pub(crate) async fn stop_all(&mut self) {
        self.running().into_iter().for_each(|id| self.terminate(id));
        for id in self.running() {
            assert!(self.wait_exit(id, SOON).await.success(), "node {id}");
        }
    }

    /// Starts a spare node with a token.
    pub(crate) async fn join(&mut self, id: usize, by: usize, token: &str) {
        let more = ["--join".to_owned(), self.url(by), "--token".to_owned(), token.to_owned()];
        self.start_node_with(id, &more);
        self.wait_up(id).await;
    }

    /// Adds a spare node and waits until it votes.
    pub(crate) async fn add(&mut self, id: usize) {
        let (operation, token) = self.begin("POST", "/admin/v1/nodes").await;
        let by = *self.running().first().expect("a node runs");
        self.join(id, by, &token.expect("a token")).await;
        self.done(operation).await;
    }

    /// Returns the roster's nodes.
    pub(crate) async fn nodes(&self) -> Vec<Value> {
        let answer = self.order("GET", "/admin/v1/nodes", &Value::Null).await;
        assert_eq!(answer.status, 200, "{answer:?}");
        answer.body["nodes"].as_array().cloned().unwrap_or_default()
    }

    /// Returns a node's state in the roster.
    pub(crate) async fn state_of(&self, id: usize) -> String {
        let nodes = self.nodes().await;
        let node = nodes.iter().find(|node| node["id"] == json!(id));
        node.and_then(|node| node["state"].as_str()).unwrap_or("absent").to_owned()
    }

    /// Waits until the running members see these voters in every shard.
    pub(crate) async fn wait_voters(&self, voters: &[u64]) {
        wait_for(&format!("the voters are {voters:?}"), SOON, async || {
            for id in self.running() {
                let view = self.view(id).await?;
                if view.stopped.is_some() {
                    continue;
                }
                if let Some(shard) = view.shards.iter().find(|shard| shard.voters != voters) {
                    return Err(format!("node {id}: {shard:?}"));
                }
            }
            Ok(())
        })
        .await;
    }

    /// Waits until every running node is ready, except removed and drained ones.
    pub(crate) async fn wait_ready_but_removed(&self) {
        for id in self.running() {
            wait_for(&format!("node {id} is ready"), SOON, async || {
                match self.caller(id).get("/readyz").await {
                    Ok(ready) if ready.status == 200 => Ok(()),
                    Ok(ready) if ready.text.contains("was removed") => Ok(()),
                    Ok(ready) if ready.text.contains("it is drained") => Ok(()),
                    other => Err(format!("{other:?}")),
                }
            })
            .await;
        }
    }

    /// Waits until a node reports its removal in its readiness and its responses. Returns the
    /// reason.
    pub(crate) async fn says_why(&self, id: usize) -> String {
        wait_for(&format!("node {id} says that it takes no part"), SOON, async || {
            let ready = self.caller(id).get("/readyz").await.map_err(|lost| format!("{lost:?}"))?;
            let read = self.caller(id).get("/v1/items/ticket?consistency=local").await;
            let read = read.map_err(|lost| format!("{lost:?}"))?;
            let ended = ready.text.contains("takes no part") || ready.text.contains("has stopped");
            if ready.status == 503 && ended && read.status == 503 && read.slug() == "not-serving" {
                Ok(format!("{} {}", ready.text, read.text))
            } else {
                Err(format!("{} {}", ready.text, read.text))
            }
        })
        .await
    }
}
