//! Clusters of real processes on the loopback: races, kills, stops, resizing and upgrades.

mod access;
mod backup;
mod between;
mod bundles;
mod cart_rules;
mod carts;
mod catalog;
mod changes;
#[path = "../dice/mod.rs"]
mod dice;
mod draw;
#[path = "../draw_number/mod.rs"]
mod draw_number;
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
mod machine;
mod many_items;
mod monitoring;
mod movements;
mod on_request;
mod orders;
mod race;
mod released;
mod replacements;
mod resume;
mod retry;
mod retryable;
mod sales;
mod seat_verbs;
mod seats;
mod shelf;
mod shipments;
#[path = "../skip/mod.rs"]
mod skip;
mod stock;
mod tls;
mod total;
mod waiting;
mod webhooks;
mod whole_carts;
mod workload;
