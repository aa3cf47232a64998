//! Both builds apply one shard's orders in every state, and their repeats while they are forgotten.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{Build, compare, lead_all};
use crate::cart_rules::hall;
use crate::harness::{Clock, Fleet, Plan, SOON, verb_path, wait_for};
use crate::orders::{basket, expired, with};

/// The days of trade, each with the node that leads. Node 3 has today's build.
const CALENDAR: [(i64, usize); 5] = [(0, 1), (2, 1), (30, 3), (91, 3), (100, 1)];

/// The path, key and body of each call so far.
#[derive(Default)]
struct CallLog(Vec<(String, String, Value)>);

impl CallLog {
    async fn post(&mut self, fleet: &Fleet, path: &str, body: Value) -> Value {
        let key = format!("call-{}", self.0.len());
        let answer = fleet.insist(1, path, &key, &body).await;
        assert!(answer.status < 300, "{path} {body}: {}", answer.text);
        self.0.push((path.to_owned(), key, body));
        answer.body
    }

    /// Repeats every call at a node, and returns the statuses.
    async fn repeat(&self, fleet: &Fleet, node: usize) -> BTreeSet<u16> {
        let mut statuses = BTreeSet::new();
        for (path, key, body) in &self.0 {
            statuses.insert(fleet.insist(node, path, key, body).await.status);
        }
        statuses
    }

    async fn change(&mut self, fleet: &Fleet, hold: &Value, verb: &str, body: Value) {
        self.post(fleet, &verb_path(hold["id"].as_str().expect("an id"), verb), body).await;
    }

    /// Leaves orders that are held, edited, sold, shipped, returned, released, expired and void.
    async fn trade(&mut self, fleet: &Fleet, day: i64) {
        let body = |items: &[&str]| basket(&format!("day-{day}"), items);
        let lives: [&[&str]; 5] =
            [&[], &["release"], &["confirm"], &["confirm", "ship"], &["confirm", "return"]];
        for verbs in lives {
            let old = self.post(fleet, "/v1/orders", body(&["shirt"])).await;
            let edit = with(body(&["shirt", "hall", "album"]), json!({"replaces": old["id"]}));
            let new = self.post(fleet, "/v1/orders", edit).await;
            for verb in verbs {
                self.change(fleet, &new, verb, json!({})).await;
            }
        }
        for (verb, members) in [("release", json!({})), ("confirm", json!({"reacquire": true}))] {
            let order = expired(fleet, &format!("{verb}-{day}"), body(&["shirt"])).await;
            self.change(fleet, &order, verb, members).await;
        }
        let (key, scope) = (format!("void-{day}"), json!({"order": true, "buyer": "ann"}));
        self.0.push(("/v1/orders".to_owned(), key.clone(), body(&["shirt"])));
        self.post(fleet, &format!("/v1/receipts/{key}/void"), scope).await;
    }
}

pub(super) async fn trade_for_a_hundred_days() {
    let mut fleet = Fleet::prepare(Plan::new(3, 1).by_item());
    let Some(clock) = Clock::new(fleet.dir().join("clock")) else { return };
    for (node, build) in fleet.ids().zip([Build::Released, Build::Released, Build::Today]) {
        clock.drive(&mut fleet, node);
        fleet.binary_on(node, build.binary());
    }
    fleet.unite().await;
    fleet.put_units("shirt", 500).await;
    let pre_order = json!({"total": 500, "sold_retention_ms": 400 * 86_400_000_u64});
    fleet.put_item("album", &pre_order).await;
    hall(&fleet, "hall", json!({"rows": [{"numbers": [1, 99]}]})).await;
    let (mut calls, mut statuses) = (CallLog::default(), BTreeSet::new());
    for (day, leader) in CALENDAR {
        if day > 0 {
            clock.restart_at(&mut fleet, day * 86_400).await;
        }
        lead_all(&fleet, leader).await;
        Box::pin(calls.trade(&fleet, day)).await;
        statuses.extend(calls.repeat(&fleet, leader).await);
        compare(&fleet).await;
    }
    // The leader forgets in the background, so a fast machine may not have seen it yet.
    wait_for("a repeat finds its hold forgotten", SOON, async || {
        statuses.extend(calls.repeat(&fleet, 1).await);
        let is_complete = statuses.is_superset(&[200, 201, 404, 409].into());
        if is_complete { Ok(()) } else { Err(format!("{statuses:?}")) }
    })
    .await;
    compare(&fleet).await;
}
