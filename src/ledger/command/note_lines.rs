//! Tells an order about its lines on other shards (`shop/order/distant.rs`).

use super::prelude::*;
use crate::holds::record::parts::OwnedParts;
use crate::shop::cart::LineSet;
use crate::shop::order::distant::LineTotals;
use crate::shop::order::erased::ErasedLine;

/// Answers with the order, or with `Answer::Noted` if no order has this id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteLines {
    pub(crate) order: HoldId,
    pub(crate) tenant: String,
    pub(crate) note: LineNote,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum LineNote {
    /// Every line has the totals of this round.
    Delivered { round: u64, done: LineSet, missed: LineSet },
    /// These lines have nothing left to ship.
    Done(LineSet),
    /// A line wants these totals: it ships by its own id, or a restore has lost them in the head.
    /// It must have applied every cancellation, or it could ship a unit that a change has replaced.
    Wants { line: usize, totals: LineTotals },
    /// The line's item was deleted.
    Erased { item: String, line: ErasedLine },
}

impl Handler for NoteLines {
    /// The order's new parts.
    type Plan = OwnedParts;

    fn destination(note: &Self) -> Destination<'_> {
        Destination::of_hold(&note.order, &note.tenant)
    }

    fn check(NoteLines { order, tenant, note }: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        let head = ledger.hold(order, tenant).ok().filter(|it| it.record.confirmed > 0);
        let Some(order) = head.as_ref().and_then(|head| head.order()) else {
            return answer_now(Answer::Noted);
        };
        let record = &order.head.record;
        let mut lines = order.distant();
        match *note {
            LineNote::Delivered { round, done, missed } if round == lines.round => {
                lines.is_owed = false;
                lines.done = lines.done.union(done);
                lines.missed = missed;
            }
            LineNote::Done(done) => lines.done = lines.done.union(done),
            LineNote::Wants { line, totals }
                if totals.cancelled.units() >= lines.totals_of(line).cancelled.units()
                    && (!record.is_returning()
                        || totals.returned() > lines.totals_of(line).returned()) =>
            {
                lines.raise(line, |known| *known = totals);
                lines.store(&mut record.parts.owned())?;
            }
            LineNote::Erased { ref line, .. } => {
                lines.erased.insert(line.number.into());
                lines.done.insert(line.number.into());
            }
            LineNote::Delivered { .. } | LineNote::Wants { .. } => {}
        }
        if lines == order.distant() {
            return ledger.already_done(order.head);
        }
        Ok(record.parts.with(&lines))
    }

    fn apply(note: &Self, parts: Self::Plan, ledger: &mut Ledger) -> Answer {
        let at = note.order.address();
        ledger.set_parts(at, Some(&parts));
        ledger.note_distant_parcel(at);
        if let LineNote::Erased { item, line } = &note.note {
            ledger.note_erased_line(item, line);
        }
        ledger.context.shipping.judge(at);
        ledger.schedule_forgetting(at.bucket);
        ledger.answer_at(at, false)
    }
}
