//! `holdfast sales export` and `sales report` against real nodes. The slow cases are in
//! `drills/sales.rs`.

mod by_time;
mod directory;
mod rows;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::harness::{Finished, Fleet, holdfast, place_path, verb_path};

/// A row, by the names of its columns.
pub(crate) type SalesRow = BTreeMap<String, String>;

/// A directory of exported files, and the accountant who takes them away.
pub(crate) struct Accountant {
    pub(crate) dir: PathBuf,
    pub(crate) urls: String,
    /// The names of all files taken so far.
    pub(crate) names: Vec<String>,
    pub(crate) rows: Vec<SalesRow>,
}

impl Accountant {
    pub(crate) fn new(fleet: &Fleet, dir: &str) -> Accountant {
        let urls = fleet.ids().map(|id| fleet.url(id)).collect::<Vec<_>>().join(",");
        Accountant { dir: fleet.dir().join(dir), urls, names: Vec::new(), rows: Vec::new() }
    }

    pub(crate) fn arguments<'a>(&'a self, flags: &'a str) -> Vec<&'a str> {
        let dir = self.dir.to_str().expect("UTF-8");
        let line = ["sales", "export", "--to", dir, "--url", &self.urls];
        line.into_iter().chain(flags.split_whitespace()).collect()
    }

    /// Runs the export and checks its exit code.
    pub(crate) fn export(&self, flags: &str, code: i32) -> Finished {
        let finished = holdfast(&self.arguments(flags));
        assert_eq!(finished.code, Some(code), "{flags}: {}", finished.output());
        finished
    }

    /// Runs an export that must fail with these words.
    pub(crate) fn is_refused(&self, flags: &str, code: i32, words: &[&str]) {
        let message = self.export(flags, code).stderr;
        assert!(words.iter().all(|word| message.contains(word)), "{words:?} in {message}");
    }

    /// Returns the sorted names that `DIR/*` matches.
    pub(crate) fn visible(&self) -> Vec<String> {
        let entries = fs::read_dir(&self.dir).into_iter().flatten().flatten();
        let names = entries.map(|entry| entry.file_name().into_string().expect("UTF-8"));
        let names: BTreeSet<_> = names.filter(|name| !name.starts_with('.')).collect();
        names.into_iter().collect()
    }

    /// Takes all files away, and returns their rows. Checks that the numbers have no hole, and that
    /// no number and no event comes twice.
    pub(crate) fn take(&mut self) -> Vec<SalesRow> {
        let first = self.rows.len();
        for name in self.visible() {
            let path = self.dir.join(&name);
            assert!(name.starts_with(&format!("sales-{:06}", self.names.len() + 1)), "{name}");
            if name.ends_with(".csv") {
                self.rows.extend(read_rows(&path, b','));
            }
            fs::remove_file(path).expect("removed");
            self.names.push(name);
        }
        let events: BTreeSet<_> = self.rows.iter().map(|row| &row["event"]).collect();
        assert_eq!(events.len(), self.rows.len(), "an event has two rows");
        self.rows[first..].to_vec()
    }

    /// Exports, and returns some columns of the new rows, joined by `|`.
    pub(crate) fn next(&mut self, flags: &str, columns: &str) -> Vec<String> {
        self.export(flags, 0);
        let cells = |row: &SalesRow| {
            columns.split(' ').map(|name| row[name].as_str()).collect::<Vec<_>>().join("|")
        };
        self.take().iter().map(cells).collect()
    }

    pub(crate) fn units_of(&self, item: &str) -> i64 {
        let rows = self.rows.iter().filter(|row| row["item"].trim_start_matches('\'') == item);
        rows.map(|row| row["units"].parse::<i64>().expect("a number")).sum()
    }

    pub(crate) async fn agrees_with_audit(&self, fleet: &Fleet, item: &str) {
        let audit = fleet.read(fleet.running()[0], &format!("/v1/items/{item}/audit")).await;
        assert_eq!(self.units_of(item), audit.number_of("sold") as i64, "{item}");
    }
}

pub(crate) fn read_rows(path: &Path, delimiter: u8) -> Vec<SalesRow> {
    let reader = csv::ReaderBuilder::new().delimiter(delimiter).from_path(path);
    let rows: Result<Vec<_>, _> = reader.expect("a file").deserialize().collect();
    let rows = rows.expect("whole rows");
    assert!(!rows.is_empty(), "{path:?} has no rows");
    rows
}

/// Sends a change with a fresh key, and checks that it succeeds.
pub(crate) async fn post(fleet: &Fleet, path: &str, body: Value) -> Value {
    let key = format!("k{}", rand::random::<u64>());
    let answer = fleet.insist(fleet.running()[0], path, &key, &body).await;
    assert!(answer.status < 300, "{path}: {}", answer.text);
    answer.body
}

pub(crate) async fn place(fleet: &Fleet, item: &str, body: Value) -> Value {
    post(fleet, &place_path(item), body).await
}

pub(crate) async fn change(fleet: &Fleet, hold: &Value, action: &str, body: Value) -> Value {
    post(fleet, &verb_path(hold["id"].as_str().expect("an id"), action), body).await
}

pub(crate) async fn sell(fleet: &Fleet, item: &str, body: Value) -> Value {
    change(fleet, &place(fleet, item, body).await, "confirm", json!({})).await
}

/// Sells three units to each of `count` buyers in batches. Every fourth buyer returns one.
pub(crate) async fn sell_many(fleet: &Fleet, item: &str, count: usize) {
    let (node, round) = (fleet.running()[0], rand::random::<u64>());
    let place = |n| {
        json!({"op": "place", "item": item, "key": format!("{round}-{n}"), "quantity": 3,
               "buyer": format!("b{n}"), "reference": "r".repeat(100), "ttl_ms": 600_000})
    };
    let placed = fleet.place_batch(node, &(0..count).map(place).collect::<Vec<_>>()).await;
    let holds = placed.iter().map(|result| &result["hold"]["id"]);
    let confirms = holds.clone().map(|id| json!({"op": "confirm", "hold": id, "key": "pay"}));
    fleet.place_batch(node, &confirms.collect::<Vec<_>>()).await;
    let back = |id| json!({"op": "return", "hold": id, "key": "back", "quantity": 1});
    fleet.place_batch(node, &holds.step_by(4).map(back).collect::<Vec<_>>()).await;
}
