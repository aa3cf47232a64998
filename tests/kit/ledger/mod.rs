//! Drives a ledger as a node does: entries, checkpoints and restarts.
//!
//! Each crate's tests include this folder by path. A crate of its own would link a second ledger
//! into the ledger's unit tests, and a feature would compile the product again.

#![allow(dead_code, unused_imports, reason = "each test binary uses its own part")]

mod commands;
mod entries;
mod restarts;
mod seeds;

use holdfast_ledger::Settings;

pub(crate) use self::commands::*;
pub(crate) use self::entries::*;
pub(crate) use self::restarts::*;
pub(crate) use self::seeds::*;

pub(crate) const DAY_MS: u64 = 86_400_000;

/// Returns the product's default settings, with few slots.
pub(crate) const fn settings(shards: u16) -> Settings {
    Settings {
        shards,
        tag_key: *b"golden tag key..",
        slots: 4,
        sweep_max: 512,
        receipt_retention_ms: DAY_MS,
        sold_retention_ms: 90 * DAY_MS,
    }
}
