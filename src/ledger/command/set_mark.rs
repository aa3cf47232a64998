//! Raises the mark of a draw. The leader of the home shard proposes it.

use super::prelude::*;
use crate::shop::draw::DrawMark;

/// Raises the mark to at most its double. A command that is late or repeated changes nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetMark {
    pub item: ItemRef,
    /// The level that the leader read.
    pub from: u64,
    pub to: u64,
    /// The units that are held or sold on all shards.
    pub taken: u64,
}

impl Handler for SetMark {
    type Plan = DrawMark;

    fn destination(set: &Self) -> Destination<'_> {
        Destination::Item(set.item)
    }

    fn check(set: &Self, ledger: &Ledger) -> Checked<DrawMark> {
        let Some(draw) = ledger.draw_of(set.item) else { return refuse(Refusal::ItemNotFound) };
        let mark = draw.mark();
        if set.from != mark.level {
            return answer_now(Answer::Noted);
        }
        let rises = set.from < set.to && set.to <= mark.ceiling();
        require(rises, "mark", "must rise, and at most double")?;
        Ok(mark.raised(set.to, set.taken, ledger.now()))
    }

    fn apply(set: &Self, mark: DrawMark, ledger: &mut Ledger) -> Answer {
        ledger.store_mark(set.item, mark);
        Answer::Noted
    }
}
