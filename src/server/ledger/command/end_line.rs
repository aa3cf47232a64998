//! Ends a line as its cart has ended.

use super::prelude::*;
use crate::server::ledger::cart::{LineRef, is_line_key};
use crate::server::ledger::hold::grant::KeyLocation;
use crate::server::ledger::record::RecordStatus;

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
        location.map_or(Answer::Noted, |at| ledger.end_line(&end.line, at, end.is_sold))
    }
}

impl Ledger {
    /// Ends a line that is held or was not placed.
    pub(in crate::server::ledger) fn end_line(
        &mut self,
        line: &LineRef,
        location: KeyLocation,
        is_sold: bool,
    ) -> Answer {
        let Some(sequence) = location.sequence else {
            if !planted(Fault::LateLineHeld) {
                self.void_key(location, Some(&line.buyer), &line.key);
            }
            return Answer::Noted;
        };
        let at = (location.bucket, location.slot, sequence);
        let answer = if is_sold {
            self.sell_at(at)
        } else if self.is_line_of_late_order(at) {
            self.change_at(at, None, |record| record.status = RecordStatus::Expired)
        } else {
            self.release_at(at)
        };
        self.schedule_forgetting(location.bucket);
        answer
    }
}
