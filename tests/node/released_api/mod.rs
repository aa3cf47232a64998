//! A program that uses only the released paths gets correct results from today's engine.
//!
//! `tests/api` checks only that such a program compiles. More wrappers are called by
//! `src/ledger/tests/ledger/{version_4.rs, recorded}`, `tests/http/routes.rs`, `config.rs` and
//! `embedded.rs`.

#![cfg(not(feature = "sim"))]

mod entries;
mod ledger;
mod node;
mod shard;

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast::config::{self, Config};
use holdfast::ledger::{Command, Define, Definition, HoldRules, ItemName, Place, Settings};
use holdfast::planted::{self, Fault};
use holdfast::runtime::{self, Instant};
use holdfast::shard::{Consistency, Hop, Question, Request};

fn settings(shards: u16) -> Settings {
    Settings { shards, ..crate::node_parts::offer("c0", 1).settings }
}

fn name(item: &str) -> ItemName {
    ItemName { tenant: "default".to_owned(), item: item.to_owned() }
}

/// Defines `shirt` with four units.
fn shirt() -> Define {
    let (rules, metadata) = (HoldRules::default(), BTreeMap::new());
    let definition =
        Definition { rules, limit_per_buyer: None, opens_at: None, closes_at: None, metadata };
    let (name, regions) = (name("shirt"), BTreeMap::new());
    Define { name, total: Some(4), regions, definition, if_revision: None }
}

fn place(key: &str, quantity: u64) -> Place {
    let (name, key, buyer) = (name("shirt"), key.to_owned(), Some("ann".to_owned()));
    Place { name, region: None, buyer, key, quantity, ttl_ms: None, reference: Some("r".into()) }
}

fn placing(key: &str, quantity: u64) -> Command {
    Command::Place(place(key, quantity))
}

fn deadline() -> Instant {
    runtime::now() + Duration::from_secs(60)
}

fn request(question: impl Into<Question>) -> Request {
    let (consistency, hop) = (Consistency::Leader, Hop::Forward);
    Request { question: question.into(), deadline: deadline(), consistency, hop }
}

#[test]
fn configuration_is_written_loaded_and_checked() {
    let dir = tempfile::TempDir::new().expect("a directory");
    let (mut config, file) = (Config::for_test("data"), dir.path().join("node.toml"));
    config.raft = config::Raft { election_max_ms: 777, ..config::Raft::default() };
    assert_eq!(config.raft.lease_ms(), 777);
    std::fs::write(&file, config.to_toml_documented()).expect("the file is written");
    assert_eq!(Config::load(Some(&file), [], []).as_ref(), Ok(&config));
    assert_eq!(config.validate(), Ok(()));
    config.cluster.shards = 65;
    assert_eq!(config.validate().expect_err("too many shards").faults.len(), 1);
}

#[test]
fn each_fault_has_the_name_rule_and_state_of_the_servers() {
    use holdfast::server::planted as server;
    for fault in Fault::ALL {
        let same = server::Fault::ALL.iter().find(|it| format!("{it:?}") == format!("{fault:?}"));
        let same = *same.expect("the server has the fault");
        assert_eq!((fault.name(), fault.rule()), (same.name(), same.rule()));
        assert_eq!(fault.to_string(), same.name());
        assert_eq!(planted::planted(*fault), server::planted(same));
        assert_eq!(planted::carried() == Some(*fault), server::planted(same));
    }
}
