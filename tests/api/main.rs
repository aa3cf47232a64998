//! The public Rust API of the last release. If this crate does not compile, a user's program may
//! not compile either.

mod pinned;

use holdfast::http::Route;
use holdfast::planted::Fault;

const PINNED: &str = include_str!("released.pin");

/// An empty or cut file would compile too.
#[test]
fn pinned_program_matches_every_route_and_fault_and_has_its_own_node() {
    let routes = Route::ALL.iter().map(|route| format!("holdfast::http::Route::{route:?} => "));
    let faults = Fault::ALL.iter().map(|fault| format!("holdfast::planted::Fault::{fault:?} => "));
    let node = "impl holdfast::service::NodeApi for Own".to_owned();
    for code in routes.chain(faults).chain([node]) {
        assert!(PINNED.contains(&code), "released.pin lacks `{code}`");
    }
}
