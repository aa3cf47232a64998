//! Clusters of real processes on the loopback: races, kills, stops, resizing and upgrades.
//!
//! `make test` runs `promises`, `make test-long` runs `drills`, and `make test-more` the others.

#![cfg_attr(
    not(feature = "drills"),
    allow(dead_code, unused_imports, reason = "the drills use more")
)]

mod access;
mod aliases;
mod backup;
mod between;
mod bundles;
mod calendar;
mod cancel;
mod cart_rules;
mod carts;
mod catalog;
mod changes;
#[path = "../kit/dice.rs"]
mod dice;
mod door;
mod draw;
#[path = "../kit/draw_number.rs"]
mod draw_number;
#[cfg(feature = "drills")]
mod drills;
mod events;
mod formats;
mod harness;
mod history;
mod homes;
mod identity;
mod layout;
mod leadership;
mod limits;
mod links;
mod lost_files;
mod machine;
mod many_items;
mod mixed_limits;
mod monitoring;
mod movements;
mod on_request;
mod orders;
mod process;
mod promises;
mod regions;
#[cfg(feature = "drills")]
mod released;
mod replacements;
mod resume;
mod retryable;
mod sales;
mod seat_verbs;
mod seats;
mod shelf;
mod shipments;
#[path = "../kit/skip.rs"]
mod skip;
mod spread;
mod stock;
mod tenants;
mod timers;
mod tls;
mod total;
mod waiting;
mod webhooks;
mod whole_carts;
mod witnesses;
#[cfg(feature = "drills")]
mod workload;
