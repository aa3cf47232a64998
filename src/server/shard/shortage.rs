//! Refuses new purchases while the leader's node is short of disk space or memory.
//!
//! A purchase that has begun goes on: its buyer may have paid. Only the gate can tell the two
//! apart, because a paid checkout begins with a repeat of its order, which looks like a new one.

use std::sync::atomic::{AtomicBool, Ordering};

use holdfast_ledger::shop::cart::CartRole;
use holdfast_ledger::{Ledger, PlaceRef};

use super::request::Outcome;
use crate::raft::PackedCommand;

/// It travels in [`Outcome::NotServing`], which a forwarding node of any release passes on.
const SHORT_OF_MEMORY: &str = "The leader's memory is nearly full, so it takes no new orders; \
    nothing was taken. Earlier orders can still be paid. Retry with the same key later. An \
    operator must give the nodes more memory: `holdfast status` names the steps.";

/// The resources of which one shard's node is short. The node's watches set them.
#[derive(Debug, Default)]
pub(crate) struct Shortages {
    disk: AtomicBool,
    memory: AtomicBool,
}

impl Shortages {
    pub(crate) fn set_disk(&self, is_short: bool) {
        self.disk.store(is_short, Ordering::Relaxed);
    }

    pub(crate) fn set_memory(&self, is_short: bool) {
        self.memory.store(is_short, Ordering::Relaxed);
    }

    pub(crate) fn is_short_of_memory(&self) -> bool {
        self.memory.load(Ordering::Relaxed)
    }

    /// Returns the outcome of a command that a shortage keeps out of the log.
    #[inline]
    pub(super) fn refuse(&self, command: &PackedCommand, ledger: &Ledger) -> Option<Outcome> {
        let is_short_of_memory = self.is_short_of_memory();
        if !is_short_of_memory && !self.disk.load(Ordering::Relaxed) {
            return None;
        }
        if !begins_purchase(command.placing()?, ledger) {
            return None;
        }
        if is_short_of_memory {
            return Some(Outcome::NotServing(SHORT_OF_MEMORY.to_owned()));
        }
        Some(Outcome::Overloaded)
    }
}

fn begins_purchase(place: PlaceRef<'_>, ledger: &Ledger) -> bool {
    match place.options.cart.as_deref() {
        // A probe takes nothing, and the cart of a line has passed already.
        Some(CartRole::Probe { .. } | CartRole::Line { .. }) => false,
        Some(CartRole::Cart(_) | CartRole::Whole { .. }) | None => {
            !place.continues_purchase() && !ledger.knows_key(place.key_scope())
        }
    }
}
