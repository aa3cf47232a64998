//! Reads a line of a cart. The cart knows its lines' buckets and keys, but not their ids.

use super::prelude::*;
use crate::shop::cart::LineRef;

/// Answers with the line's hold, or with `Answer::Noted` if it has none.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadLine(pub LineRef);

impl Handler for ReadLine {
    type Plan = !;

    fn destination(ReadLine(line): &Self) -> Destination<'_> {
        Destination::Shard(line.site.shard)
    }

    fn check(ReadLine(line): &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        answer_now(ledger.answer_line(line))
    }

    fn apply(_: &Self, plan: Self::Plan, _: &mut Ledger) -> Answer {
        match plan {}
    }
}

impl Ledger {
    /// Returns a line's hold, if this replica has it.
    pub fn line_view(&self, line: &LineRef) -> Option<Box<HoldView>> {
        let at = self.locate_line(line)?;
        self.view_at(RecordAddress { bucket: at.bucket, slot: at.slot, sequence: at.sequence? })
    }

    pub(super) fn answer_line(&self, line: &LineRef) -> Answer {
        self.line_view(line).map_or(Answer::Noted, |hold| Answer::Hold { hold, replayed: false })
    }
}
