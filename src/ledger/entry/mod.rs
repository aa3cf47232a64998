//! Applies one log entry: advances time, expires holds, runs the commands, checks the invariants.

pub(super) mod batch_placement;
pub(super) mod budget;
mod calendar;
pub(super) mod finish;
mod last_change;
pub(super) mod prefetch;
pub(super) mod rules;
pub(super) mod slot_order;

use self::batch_placement::AnswerSink;
use crate::format::page::PageId;
use crate::format::page::value::encode_value_page;
use crate::format::payload::Unpacked;
use crate::{Answer, Commands, Ledger, LogIndex};

impl Ledger {
    /// Applies an entry of the log, and returns its answers if `is_answered`.
    ///
    /// The server's crate would compile the two generic functions below itself, and could not
    /// inline the rules into them.
    pub fn apply_payload(
        &mut self,
        index: LogIndex,
        payload: &Unpacked<'_>,
        is_answered: bool,
    ) -> Vec<Answer> {
        if is_answered {
            return self.apply_entry(index, payload);
        }
        self.apply_without_answers(index, payload);
        Vec::new()
    }

    /// Applies one entry and returns one answer per command, in order.
    pub fn apply_entry(&mut self, index: LogIndex, batch: &impl Commands) -> Vec<Answer> {
        let mut answers = AnswerSink::kept(batch.count());
        self.entry(index, batch, &mut answers);
        answers.take()
    }

    /// Like [`Ledger::apply_entry`], but skips building the answers. For replicas on which no
    /// caller waits.
    pub fn apply_without_answers(&mut self, index: LogIndex, batch: &impl Commands) {
        self.context.unanswered = true;
        self.entry(index, batch, &mut AnswerSink::dropped());
        self.context.unanswered = false;
    }

    fn entry(&mut self, index: LogIndex, batch: &impl Commands, answers: &mut AnswerSink) {
        let meta = self.meta();
        self.context.pages.touch(PageId::META, || Some(encode_value_page(&meta)));
        self.context.index = index;
        self.context.now = self.context.now.max(batch.stamp());
        self.context.swept = 0;
        let items_before = self.context.digest.of_items();
        self.begin_entry(batch);
        if let Some(offset_ms) = batch.calendar_offset_ms() {
            self.move_calendar(offset_ms);
        }
        self.sweep_due();
        self.forget_old();
        self.serve_due_lists();
        self.apply_commands(batch, answers);
        self.finish_entry();
        self.note_change(items_before);
    }
}
