//! The ledger: a script for each rule, random runs against a model, and the logs of releases.

#[path = "../../../../tests/kit/dice.rs"]
mod dice;
mod golden;
#[path = "../../../../tests/kit/ledger/mod.rs"]
mod kit;
mod log;
mod model;
mod notation;
mod positional;
mod properties;
mod recorded;
mod replay;
mod retention;
#[path = "../../../../tests/kit/spread_shop.rs"]
mod spread_shop;
mod two_shards;
mod version_4;
mod version_6;
