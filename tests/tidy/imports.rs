//! Rules for imports inside a crate: the floors of the rooms, and the places that may name a
//! library. Cargo enforces the order of the crates.

use super::project::{CLIENT, PRODUCT, SERVER, read, sources};
use super::{Source, enforce, finds};

/// The rooms of the server and of the client, and their floors: a room imports only from lower
/// ones. `runtime`, `clock` and `tls` have a part in each crate.
const FLOORS: &[(&str, u8)] = &[
    // `lib.rs`.
    ("crate", TOP_FLOOR),
    ("offline", 10),
    ("node", 9),
    ("http", 8),
    ("service", 7),
    ("webhook", 7),
    ("backup", 6),
    ("duties", 6),
    ("feed", 6),
    ("membership", 6),
    ("transfer", 6),
    ("routing", 5),
    ("shard", 4),
    ("raft", 3),
    ("trace", 3),
    ("storage", 2),
    ("peer", 2),
    ("client", 2),
    ("access", 2),
    ("api", 1),
    ("config", 1),
    ("clock", 1),
    ("tls", 1),
    ("runtime", 0),
    ("logging", 0),
    ("printable", 0),
    ("collect", 0),
    ("whole_file", 0),
];

/// The floor whose files may import every room.
const TOP_FLOOR: u8 = 11;

/// Crates that only these places of the product may name.
const CRATES: [(&str, &[&str]); 7] = [
    // Its macros would give a line another target than the released one.
    (
        "tracing",
        &["src/server/logging.rs", "src/server/http/access/audit.rs", "src/cli/serve/mod.rs"],
    ),
    ("openraft", &["src/server/raft/"]),
    ("openraft_rt", &["src/server/raft/", "clients/rust/src/runtime"]),
    ("openraft_rt_tokio", &["src/server/raft/", "clients/rust/src/runtime"]),
    ("lsm_tree", &["src/server/storage/history/lsm.rs"]),
    ("sled", &["src/server/storage/"]),
    ("axum", &["src/server/http/", "src/server/offline/recover/tests/verdicts/wire.rs"]),
];

/// Returns the room of a path that begins with `crate`.
fn room(path: &[String]) -> &str {
    path.get(1).unwrap_or(&path[0])
}

fn floor(room: &str) -> Option<u8> {
    FLOORS.iter().find(|(name, _)| *name == room).map(|(_, floor)| *floor)
}

fn imports_that_climb(file: &Source) -> Vec<String> {
    let here = room(&file.module);
    let Some(own) = floor(here) else {
        return vec![format!("{}: `{here}` is no room; add it to FLOORS", file.path)];
    };
    let mut faults = Vec::new();
    // The macros of `logging` are at the crate's root.
    for name in file.imports().filter(|name| file.is_shipped(name.at) && name.after != "!") {
        let there = room(&name.segments);
        if there == here || own == TOP_FLOOR {
            continue;
        }
        if name.is_relative {
            faults
                .push(file.fault(name.at, "this `super::` leaves the room; begin with `crate::`"));
        } else if floor(there).is_none_or(|other| other >= own) {
            let advice = format!(
                "`{here}` (floor {own}) may not import `{there}`; take what you need as an \
                 argument, or move the item down"
            );
            faults.push(file.fault(name.at, &advice));
        }
    }
    faults
}

#[test]
fn rooms_import_only_from_lower_floors() {
    enforce(imports_that_climb, &[SERVER, CLIENT]);
}

#[test]
fn every_room_of_the_table_exists() {
    let files = sources(&[SERVER, CLIENT]);
    for (name, _) in FLOORS {
        let exists = files.iter().any(|file| room(&file.module) == *name);
        assert!(exists, "`{name}` is in FLOORS and not in the product; remove it");
    }
}

#[test]
fn import_that_climbs_is_noticed() {
    for (path, text, count) in [
        ("shard/gate.rs", "use crate::http::Router;", 1),
        ("duties/mod.rs", "use crate::transfer::Delivery;", 1),
        ("routing/router.rs", "use crate::transfer::StockExchange;", 1),
        ("node/mod.rs", "use crate::{offline::recover};", 1),
        ("shard/gate.rs", "use crate::{peer::{Peer, http}, node::N, raft as r};", 1),
        ("config/keys.rs", "fn f() -> crate::clock::WallClock {}", 1),
        ("storage/log.rs", "fn f(p: crate::peer::Peer) {}", 1),
        ("shard/gate.rs", "fn f() { select! { a = crate::http::g() => {} } }", 1),
        ("shard/gate.rs", "macro_rules! m { () => { $crate::http::g() } }", 1),
        ("shard/gate.rs", "use crate::nowhere::X; use crate as s;", 2),
        ("attic.rs", "fn f() {}", 1),
        ("clock.rs", "use super::node::Node;", 1),
        ("http/items.rs", "use super::super::shard::Gate;", 1),
        ("http/items.rs", "use super::problem::Problem; use crate::shard::Gate;", 0),
        ("clock.rs", "mod inner { pub(in crate::clock) use super::Reader; }", 0),
        ("clock.rs", "use crate::runtime::now; fn f() { crate::warn!() }", 0),
        ("config/mod.rs", "// crate::http\nconst A: &str = \"crate::http::x\";", 0),
        ("clock.rs", "#[cfg(test)] mod tests { use super::*; use crate::node::N; }", 0),
    ] {
        finds(imports_that_climb, &format!("src/server/{path}"), text, count);
    }
    finds(imports_that_climb, "clients/rust/src/api/hold.rs", "use crate::client::Step;", 1);
    finds(imports_that_climb, "src/server/lib.rs", "use crate::node::Node;", 0);
}

/// The ledger's counters, which must stay readable without the rest of it.
const STOCK: &str = "src/ledger/stock/";
/// The only modules of the ledger that they may import.
const BELOW_STOCK: [&str; 4] = ["stock", "ids", "compact", "format::page::varint"];

fn imports_above_stock(file: &Source) -> Vec<String> {
    let is_below = |path: &[String]| {
        let path = format!("{}::", path.join("::"));
        BELOW_STOCK.iter().any(|module| path.starts_with(&format!("crate::{module}::")))
    };
    let advice = "`stock/` knows no hold, order or `Ledger`; take what you need as an argument";
    let above = file.imports().filter(|name| !is_below(&name.segments));
    above.map(|name| file.fault(name.at, advice)).collect()
}

#[test]
fn stock_imports_no_hold_order_or_ledger() {
    enforce(imports_above_stock, &[STOCK]);
}

#[test]
fn import_above_stock_is_noticed() {
    for (text, count) in [
        ("use crate::Ledger;", 1),
        ("use crate::{holds::bucket::Bucket, ids::BucketId, shop::order};", 2),
        ("use super::super::context::LedgerContext;", 1),
        ("fn f(page: crate::format::page::PageId) {}", 1),
        ("use super::BucketStock; use crate::format::page::varint::put_all;", 0),
    ] {
        finds(imports_above_stock, &format!("{STOCK}escrow.rs"), text, count);
    }
}

/// The ledger's holds, on which its shop is built.
const HOLDS: &str = "src/ledger/holds/";
/// The files of [`HOLDS`] that import from the shop. This list may only shrink.
const TIED_TO_SHOP: [&str; 11] = [
    "bucket/mod.rs",
    "bucket/pages.rs",
    "bucket/retention.rs",
    "collapse/referral.rs",
    "collapse/regions.rs",
    "hold/facts.rs",
    "hold/options.rs",
    "hold/paid.rs",
    "hold/restored.rs",
    "hold/substitutes.rs",
    "item/settings.rs",
];

#[test]
fn only_the_listed_files_of_holds_import_from_the_shop() {
    let is_tied = |file: &Source| {
        file.imports().any(|name| name.segments.get(1).is_some_and(|room| room == "shop"))
    };
    let files = sources(&[HOLDS]);
    let tied = files.iter().filter(|file| is_tied(file));
    let mut tied = Vec::from_iter(tied.filter_map(|file| file.path.strip_prefix(HOLDS)));
    tied.sort_unstable();
    assert_eq!(tied, TIED_TO_SHOP, "move a plain type down into `holds/`");
}

fn crates_out_of_place(file: &Source) -> Vec<String> {
    let mut faults = Vec::new();
    for (name, places) in CRATES.into_iter().filter(|(_, places)| !file.is_in(places)) {
        let advice = format!("`{name}` is named only in {places:?}; use that room's interface");
        faults.extend(file.mentions(name).map(|name| file.fault(name.at, &advice)));
    }
    faults
}

#[test]
fn each_library_is_named_only_in_its_room() {
    enforce(crates_out_of_place, PRODUCT);
}

#[test]
fn library_out_of_place_is_noticed() {
    let rule = crates_out_of_place;
    finds(rule, "src/server/shard/gate.rs", "use openraft::Raft;", 1);
    finds(rule, "src/server/raft/mod.rs", "use sled::Db;", 1);
    finds(rule, "src/server/node.rs", "use axum as web;", 1);
    finds(rule, "src/server/node.rs", "fn f() { openraft_rt_tokio::TokioRuntime::new() }", 1);
    finds(rule, "clients/rust/src/runtime/mod.rs", "use openraft_rt::Instant;", 0);
    finds(rule, "src/server/node.rs", "fn f() { tracing::warn!() }", 1);
    finds(rule, "src/server/runtime/mod.rs", "use openraft::Raft;", 1);
    finds(rule, "src/server/raft/mod.rs", "use openraft::Raft; // sled, axum", 0);
}

fn uses_of_the_product(file: &Source) -> Vec<String> {
    let advice = "the partition suite talks HTTP only and never names `holdfast`; copy the code";
    let names = file.mentions("holdfast").chain(file.mentions("holdfast_client"));
    names.map(|name| file.fault(name.at, advice)).collect()
}

#[test]
fn partition_suite_shares_no_code_with_what_it_judges() {
    enforce(uses_of_the_product, &["jepsen/"]);
    let depends = |line: &str| line.starts_with("holdfast") || line.contains("path = \"..");
    assert!(!read("jepsen/Cargo.toml").lines().any(depends), "jepsen may not depend on holdfast");
}

#[test]
fn partition_suite_that_names_the_product_is_noticed() {
    let rule = uses_of_the_product;
    finds(rule, "jepsen/src/model.rs", "use holdfast::api::Hold;", 1);
    finds(rule, "jepsen/src/model.rs", "const BINARY: &str = \"holdfast\"; // holdfast::", 0);
}
