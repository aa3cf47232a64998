//! Decides on which readings of the other buckets a command at a dry bucket may be refused.
//!
//! A first, unpaid placement may get a cached verdict: its buyer loses nothing and can ask again.
//! Any other refusal makes a shop refund, or uses up a key, so it must see every unit that came
//! back before the request arrived.

use holdfast_ledger::Ledger;

use crate::raft::PackedCommand;

/// The readings on which a refusal rests. A later variant is stricter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) enum Evidence {
    /// They may be older than the request, by up to `stock.sold_out_age_ms_max`.
    #[default]
    Cached,
    /// They began after the request arrived.
    Fresh,
}

impl Evidence {
    /// Returns the evidence that the refusal of a command needs. `ledger` is that of its bucket.
    pub(super) fn needed_by(command: &PackedCommand, ledger: &Ledger) -> Evidence {
        // Apart from placements, only late confirms and changes take stock.
        let Some(place) = command.placing() else { return Evidence::Fresh };
        if place.continues_purchase() || place.continues_cart() {
            return Evidence::Fresh;
        }
        // A key that has a record and still needs stock renews an expired order.
        if ledger.knows_key(place.key_scope()) {
            return Evidence::Fresh;
        }
        Evidence::Cached
    }
}
