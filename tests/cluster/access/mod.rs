//! Tokens, tenants and their limits on real nodes. The slow cases are in `drills/access.rs`.

mod exposure;
mod files;
mod limits;
mod open;
mod probes;
mod rights;

use serde_json::{Value, json};

use crate::harness::{Answer, Caller, Finished, Fleet, Plan, SOON, holdfast, place_line, wait_for};

/// The operator token of all nodes.
pub(crate) const OPERATOR: &str = "an-operator-token-only-for-these-tests";
pub(crate) const BATCH: &str = "POST /v1/holds:batch";

/// A request, built step by step.
#[derive(Debug, Clone)]
pub(crate) struct Call {
    line: String,
    headers: Vec<(&'static str, String)>,
    body: Option<Value>,
}

/// Starts a request such as `GET /v1/items`. An empty token is none.
pub(crate) fn call(token: &str, line: &str) -> Call {
    let call = Call { line: line.to_owned(), headers: Vec::new(), body: None };
    if token.is_empty() { call } else { call.header("Authorization", &format!("Bearer {token}")) }
}

/// Starts a placement without a key or a body.
pub(crate) fn place_on(token: &str, item: &str) -> Call {
    call(token, &place_line(item))
}

/// Starts a placement of one ticket.
pub(crate) fn place(token: &str, buyer: &str, key: &str) -> Call {
    place_on(token, "ticket").key(key).json(json!({"quantity": 1, "buyer": buyer}))
}

/// Starts a batch that places `count` tickets.
pub(crate) fn batch(token: &str, buyer: &str, key: &str, count: usize) -> Call {
    let one = |n| {
        let key = format!("{key}-{n}");
        json!({"op": "place", "item": "ticket", "key": key, "quantity": 1, "buyer": buyer})
    };
    call(token, BATCH).json(json!({"operations": (0..count).map(one).collect::<Vec<_>>()}))
}

impl Call {
    pub(crate) fn header(mut self, name: &'static str, value: &str) -> Call {
        self.headers.push((name, value.to_owned()));
        self
    }

    pub(crate) fn key(self, key: &str) -> Call {
        self.header("Idempotency-Key", key)
    }

    pub(crate) fn json(self, body: Value) -> Call {
        Call { body: Some(body), ..self }
    }

    /// Sends the request once.
    pub(crate) async fn on(&self, caller: &mut Caller) -> Answer {
        let (method, path) = self.line.split_once(' ').expect("a method and a path");
        let mut headers = vec![("Holdfast-Deadline-Ms", "20000")];
        headers.extend(self.headers.iter().map(|(name, value)| (*name, value.as_str())));
        caller.send(method, path, &headers, self.body.as_ref()).await.expect("a response")
    }

    /// Sends the request until the node decides it.
    pub(crate) async fn to(&self, fleet: &Fleet, node: usize) -> Answer {
        wait_for(&self.line, SOON, async || {
            let answer = self.on(&mut fleet.caller(node)).await;
            if answer.is_not_taken() { Err(answer.text) } else { Ok(answer) }
        })
        .await
    }

    /// As [`Call::to`], and checks the status.
    pub(crate) async fn gets(&self, status: u16, fleet: &Fleet, node: usize) -> Answer {
        let answer = self.to(fleet, node).await;
        assert_eq!(answer.status, status, "{self:?} at node {node}: {}", answer.text);
        answer
    }
}

/// Prepares nodes that share an operator file, saved as an editor on Windows would.
pub(crate) fn prepare(plan: Plan) -> Fleet {
    let mut fleet = Fleet::prepare(plan);
    let file = fleet.dir().join("operator");
    std::fs::write(&file, format!("\u{feff}{OPERATOR}\r\n")).expect("written");
    fleet.ids().for_each(|id| fleet.set_on(id, "access.operator_token_file", file.display()));
    fleet
}

/// Starts an open cluster and then requires tokens.
pub(crate) async fn secured(plan: Plan) -> Fleet {
    let mut fleet = prepare(plan);
    fleet.unite().await;
    everywhere(&fleet, "PUT /admin/v1/access", json!({"mode": "required"})).await;
    fleet
}

/// Repeats an operator's change until every node enforces it.
pub(crate) async fn everywhere(fleet: &Fleet, line: &str, body: Value) {
    let change = call(OPERATOR, line).json(body);
    wait_for(line, SOON, async || {
        let answer = change.to(fleet, 1).await;
        if answer.status == 200 { Ok(()) } else { Err(answer.text) }
    })
    .await;
}

/// Creates a token for one tenant or for all.
pub(crate) async fn token(fleet: &Fleet, tenant: Option<&str>, scopes: &[&str]) -> String {
    let all = tenant.is_none();
    let body = json!({"name": "test", "tenant": tenant, "all_tenants": all, "scopes": scopes});
    let node = *fleet.running().last().expect("a node runs");
    let created = call(OPERATOR, "POST /admin/v1/tokens").json(body).gets(201, fleet, node).await;
    created.text_of("token").to_owned()
}

pub(crate) fn id_of(token: &str) -> &str {
    token.split('_').nth(1).expect("a token")
}

/// Creates a tenant's item `ticket`. Returns a token that sells and configures.
pub(crate) async fn shop(fleet: &Fleet, tenant: &str, total: u64) -> String {
    let token = token(fleet, Some(tenant), &["sell", "configure"]).await;
    call(&token, "PUT /v1/items/ticket").json(json!({"total": total})).gets(201, fleet, 1).await;
    token
}

/// Runs a command against node 1, and checks that it succeeds.
pub(crate) fn run(fleet: &Fleet, line: &str) -> Finished {
    let line = format!("{line} --url {}", fleet.url(1));
    let finished = holdfast(&line.split(' ').collect::<Vec<_>>());
    assert_eq!(finished.code, Some(0), "{line}: {}", finished.output());
    finished
}
