//! Ends a line as its cart has ended.

use super::prelude::*;
use crate::holds::bucket::HOUR_MS;
use crate::holds::hold::grant::KeyLocation;
use crate::holds::record::RecordStatus;
use crate::shop::cart::{LineRef, is_line_key};

/// Sells or releases a held line. Voids the key of a line that was not placed, because its
/// placement may still arrive. Answers like [`ReadLine`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndLine {
    pub(crate) line: LineRef,
    pub(crate) is_sold: bool,
}

/// The fate of a cart, which its lines share.
#[derive(Debug, Clone, Copy)]
pub(crate) enum LineEnd {
    /// Has the time of the sale, if that is known.
    Sold(Option<u64>),
    Unsold,
}

impl Handler for EndLine {
    /// `None` if the item is gone. Only an entry may conclude that: the leader's memory can be
    /// behind the replica in which the bucket was seen.
    type Plan = Option<KeyLocation>;

    fn destination(end: &Self) -> Destination<'_> {
        Destination::Shard(end.line.site.shard)
    }

    fn check(EndLine { line, .. }: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        ledger.check_shard(line.site.shard)?;
        let is_valid = is_line_key(&line.key) && validate::is_wide_name(&line.buyer);
        require(is_valid, "line", "is malformed")?;
        if ledger.has_ended(line) {
            return answer_now(ledger.answer_line(line));
        }
        Ok(ledger.locate_line(line))
    }

    fn apply(end: &Self, location: Self::Plan, ledger: &mut Ledger) -> Answer {
        let LineRef { buyer, key, .. } = &end.line;
        let fate = if end.is_sold {
            LineEnd::Sold(ledger.time_of_cart(&end.line))
        } else {
            LineEnd::Unsold
        };
        let ended = location.and_then(|at| ledger.end_line((buyer, key), at, fate));
        ended.map_or(Answer::Noted, |at| ledger.answer_at(at, false))
    }
}

impl Ledger {
    /// Returns the time of the sale of a line's cart. A cart on another shard was sold just before.
    fn time_of_cart(&self, line: &LineRef) -> Option<u64> {
        match line.cart().and_then(|cart| self.hold_at(cart.address())) {
            Some(cart) => cart.record.sold_at,
            None => self.time_of_new_sale(),
        }
    }

    /// Ends a line that is held, and returns its address, or one that was not placed.
    pub(crate) fn end_line(
        &mut self,
        (buyer, key): (&str, &str),
        location: KeyLocation,
        end: LineEnd,
    ) -> Option<RecordAddress> {
        let Some(sequence) = location.sequence else {
            self.void_key(location, Some(buyer), key);
            return None;
        };
        let at = RecordAddress { bucket: location.bucket, slot: location.slot, sequence };
        let expires = matches!(end, LineEnd::Unsold) && self.is_line_of_late_order(at);
        let mut hour = 0;
        self.revise_at(at, None, |record| {
            hour = record.placed_at / HOUR_MS;
            if let LineEnd::Sold(sold_at) = end {
                record.sell_all(sold_at);
            } else if expires {
                record.status = RecordStatus::Expired;
            } else {
                record.status = RecordStatus::Released;
            }
        });
        let is_finished = true;
        self.schedule_after_cart(location.bucket, hour, is_finished);
        Some(at)
    }
}
