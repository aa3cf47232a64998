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
        let ended = location.and_then(|at| ledger.end_line((buyer, key), at, end.is_sold));
        ended.map_or(Answer::Noted, |at| ledger.answer_at(at, false))
    }
}

impl Ledger {
    /// Ends a line that is held, and returns its address, or one that was not placed.
    pub(crate) fn end_line(
        &mut self,
        (buyer, key): (&str, &str),
        location: KeyLocation,
        is_sold: bool,
    ) -> Option<RecordAddress> {
        let Some(sequence) = location.sequence else {
            self.void_key(location, Some(buyer), key);
            return None;
        };
        let at = RecordAddress { bucket: location.bucket, slot: location.slot, sequence };
        let expires = !is_sold && self.is_line_of_late_order(at);
        let mut hour = 0;
        self.revise_at(at, None, |record| {
            hour = record.placed_at / HOUR_MS;
            if is_sold {
                record.sell_all();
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
