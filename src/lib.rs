//! Holdfast sells the last unit exactly once: a Raft-replicated, bucketed-counter inventory store.
//!
//! # Selling from Rust
//!
//! Services need only [`client`] and the wire types in [`api`]. Both come from the much smaller
//! crate `holdfast-client`. This example runs inside a Tokio runtime,
//! against `holdfast demo` after `holdfast item create gig --total 100`:
//!
//! ```no_run
//! use holdfast::client::{Checkout, CheckoutOutcome, Payment, Purchase, Selection};
//! use holdfast::client::{Client, ClientConfig};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), holdfast::client::CheckoutError> {
//! let nodes = ["http://127.0.0.1:7101", "http://127.0.0.1:7102", "http://127.0.0.1:7103"];
//! let client = Client::new(ClientConfig::new(nodes))?;
//!
//! // Call your payment provider in these two, with the key as its idempotency key.
//! let charge = async |_key, _hold| Ok(Payment::Paid);
//! let refund = async |_key| Ok(());
//!
//! let tickets = Purchase::order("ann").with_line("gig", Selection::any(2));
//! let half_an_hour = std::time::Duration::from_secs(30 * 60);
//! let checkout = Checkout::new(tickets, "order-81").pay_within(half_an_hour);
//! match client.checkout(checkout, charge, refund).await? {
//!     CheckoutOutcome::Sold(order) => println!("sold as {}", order.id),
//!     CheckoutOutcome::NotSold(cause) => println!("not sold: {cause}"),
//!     CheckoutOutcome::Pending(cause) => println!("repeat the checkout later: {cause}"),
//! }
//! # Ok(())
//! # }
//! ```
//!
//! # Other modules
//!
//! [`cli`] runs the command line, and [`embed`] starts a node inside another program. The crates of
//! the engine promise nothing.

#![cfg_attr(not(test), deny(clippy::disallowed_methods))]

pub mod embed;

/// The command line.
pub mod cli {
    use std::ffi::OsString;
    use std::process::ExitCode;

    /// Parses the arguments, starting with the program name, runs the verb and returns the exit
    /// code.
    pub fn run(arguments: Vec<OsString>) -> ExitCode {
        // Only this crate knows the commit, so that a new one compiles no other again.
        holdfast_cli::run(arguments, env!("SOURCE_COMMIT"))
    }
}

#[doc(inline)]
pub use holdfast_client::{api, client};
