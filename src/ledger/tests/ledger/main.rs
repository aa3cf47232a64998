//! The ledger: a script for each rule, random runs against a model, and the escrow model check.

#[path = "../../../../tests/dice/mod.rs"]
mod dice;
mod escrow;
mod golden;
mod log;
mod model;
mod notation;
mod properties;
mod recorded;
mod replay;
mod retention;
mod version_4;
mod version_6;
