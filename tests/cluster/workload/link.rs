//! Sends a request to random nodes until its answer is definite. No answer may be a 500.

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::Instant;

use super::record::SeenHold;
use crate::harness::{Answer, Caller, Dice, Lost, SOON, Sent, pass};

/// The deadline of an attempt that is meant to be answered, in ms.
pub(crate) const DEADLINE_MS: u64 = 5_000;
const RETRY_AFTER: Duration = Duration::from_millis(20);

/// A request with an idempotency key.
#[derive(Debug, Clone)]
pub(crate) struct Ask {
    pub(crate) method: &'static str,
    pub(crate) path: String,
    pub(crate) key: String,
    pub(crate) body: Option<Value>,
    pub(crate) if_match: Option<String>,
}

impl Ask {
    pub(crate) fn new(method: &'static str, path: String, key: &str, body: Option<Value>) -> Ask {
        Ask { method, path, key: key.to_owned(), body, if_match: None }
    }

    pub(crate) fn post(path: String, key: &str, body: Value) -> Ask {
        Ask::new("POST", path, key, Some(body))
    }

    /// Wraps the request in a batch. `members` replace its path.
    pub(crate) fn in_batch(&self, members: &[(&str, &str)]) -> Ask {
        let mut operation = self.body.clone().unwrap_or_default();
        // A shipment takes no key in a batch.
        let key = (!members.contains(&("op", "ship"))).then_some(("key", self.key.as_str()));
        for (name, value) in members.iter().chain(&key) {
            operation[*name] = json!(value);
        }
        Ask::post("/v1/holds:batch".to_owned(), &self.key, json!({"operations": [operation]}))
    }
}

/// One participant's connections.
pub(crate) struct Link {
    callers: Vec<Caller>,
    dice: Dice,
    /// Whether the last call of [`Link::insist`] made an attempt whose outcome is unknown.
    pub(crate) was_unknown: bool,
}

impl Link {
    pub(crate) fn new(nodes: &[SocketAddr], seed: u64) -> Link {
        let callers = nodes.iter().copied().map(Caller::new).collect();
        Link { callers, dice: Dice(seed), was_unknown: false }
    }

    /// Makes one attempt. The result of a batch takes the form of a single call's answer.
    pub(crate) async fn attempt(&mut self, ask: &Ask, deadline_ms: u64) -> Sent {
        let deadline_ms = deadline_ms.to_string();
        let mut headers = vec![("Idempotency-Key", &*ask.key)];
        headers.push(("Holdfast-Deadline-Ms", &deadline_ms));
        headers.extend(ask.if_match.as_deref().map(|tag| ("If-Match", tag)));
        let node = self.dice.below(self.callers.len() as u64) as usize;
        let sent = self.callers[node].send(ask.method, &ask.path, &headers, ask.body.as_ref());
        let mut answer = sent.await?;
        if let Some(result) = answer.body.get("results").map(|results| results[0].clone()) {
            answer.status = serde_json::from_value(result["status"].clone()).expect("a status");
            answer.body = result[if answer.status < 300 { "hold" } else { "problem" }].clone();
        }
        let is_allowed = answer.status < 500 || matches!(answer.status, 503 | 504);
        assert!(is_allowed, "an internal error: {ask:?}: {answer:?}");
        assert_ne!(answer.text_of("reason"), "invariant", "{ask:?}: {answer:?}");
        // The workload never sends two different requests under one key.
        assert_ne!(answer.slug(), "idempotency-key-reused", "{ask:?}: {answer:?}");
        Ok(answer)
    }

    /// Repeats a request until it succeeds or is refused. An operator's pause is a refusal.
    pub(crate) async fn insist(&mut self, ask: &Ask) -> Answer {
        let until = Instant::now() + SOON * 2;
        self.was_unknown = false;
        loop {
            let sent = self.attempt(ask, DEADLINE_MS).await;
            match &sent {
                Ok(answer) if answer.status < 500 => return answer.clone(),
                Ok(answer) if answer.text_of("reason") == "operator" => return answer.clone(),
                Ok(answer) => self.was_unknown |= answer.is_unknown(),
                Err(Lost::Unknown(_)) => self.was_unknown = true,
                Err(Lost::NotSent(_)) => {}
            }
            assert!(Instant::now() < until, "never answered: {ask:?}: {sent:?}");
            pass(RETRY_AFTER).await;
        }
    }

    /// Repeats an operator's request until every shard has the change.
    pub(crate) async fn enforce(&mut self, ask: &Ask) -> Answer {
        let until = Instant::now() + SOON * 2;
        loop {
            let answer = self.insist(ask).await;
            if matches!(answer.status, 200 | 201) {
                return answer;
            }
            assert!(answer.status == 202 && Instant::now() < until, "{ask:?}: {answer:?}");
            pass(RETRY_AFTER).await;
        }
    }

    /// Makes a linearizable read.
    pub(crate) async fn find(&mut self, path: &str) -> Answer {
        let separator = if path.contains('?') { '&' } else { '?' };
        let path = format!("{path}{separator}consistency=linearizable");
        self.insist(&Ask::new("GET", path, "read", None)).await
    }

    /// Makes a linearizable read that must succeed.
    pub(crate) async fn read(&mut self, path: &str) -> Answer {
        let answer = self.find(path).await;
        assert_eq!(answer.status, 200, "{path}: {answer:?}");
        answer
    }

    /// Reads every page of a list, and returns the elements of `member`. `path` has a query.
    pub(crate) async fn pages(&mut self, path: &str, member: &str) -> Vec<Value> {
        let (mut all, mut cursor) = (Vec::new(), String::new());
        loop {
            let read = Ask::new("GET", format!("{path}{cursor}"), "read", None);
            let page = self.enforce(&read).await;
            all.extend_from_slice(page.body[member].as_array().expect("a list"));
            let Some(next) = page.body["next_cursor"].as_str() else { return all };
            cursor = format!("&cursor={next}");
        }
    }

    /// Lists the holds that a query selects, by linearizable reads.
    pub(super) async fn holds(&mut self, query: &str) -> Vec<SeenHold> {
        let path = format!("/v1/holds?{query}&limit=1000&consistency=linearizable");
        self.pages(&path, "holds").await.iter().map(SeenHold::of).collect()
    }
}
