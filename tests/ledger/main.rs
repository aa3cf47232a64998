//! The ledger: a script for each rule, random runs against a model, and the escrow model check.

mod escrow;
mod golden;
mod model;
mod properties;
mod words;
