//! One module for each kind of input that is fuzzed.

mod files;
mod http_bodies;
mod ledger;
mod text;
mod wire;
