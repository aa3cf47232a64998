//! Lets the lines on a cart's own shard follow it within the entry that ends or returns it.
//!
//! The work is that of the holds which begin to owe during the entry, in that order. No list
//! outlives its entry, so a restarted replica does the same. `duties/carts.rs` gets the lines on
//! other shards, and the carts beyond the entry's budget.

use super::attached::LineAddresses;
use super::{CartPart, CartProgress, LineKeys, LineSite};
use crate::holds::hold::transitions::Transition;
use crate::holds::record::parts::OwnedParts;
use crate::holds::record::{HoldRecord, RecordStatus};
use crate::{Answer, Ledger, LineEnd, RecordAddress, Rule};

/// The most lines that one entry settles, at a few microseconds each. Part of the log format.
pub(super) const SETTLED_LINES_MAX: usize = 4_096;
/// The settled lines at which an entry's sweep stops. Further carts expire with their lines in the
/// next entries; the duty would need a command for each line. Part of the log format.
const SWEPT_LINES_MAX: usize = 1_024;

/// The lines of a cart that have not followed its end yet.
struct OpenLines {
    buyer: String,
    keys: LineKeys,
    sites: Vec<LineSite>,
    end: LineEnd,
    /// The cart's parts after step 6, if all lines are on this shard.
    finished: Option<OwnedParts>,
    ended: LineAddresses,
}

impl Ledger {
    /// Applies a checked confirm of a held cart, and settles it. Writes the cart once, where
    /// [`Ledger::settled`] would write it again. Changes nothing if it returns `None`.
    pub(crate) fn sell_with_lines(
        &mut self,
        confirm: &Transition,
        note: Option<&str>,
    ) -> Option<Answer> {
        let at = confirm.at;
        let now = self.now().0;
        if !self.follows(Rule::LinesFollowInSameEntry) {
            return None;
        }
        // Holds are settled in the order in which they began to owe.
        if !self.context.carts.newly_owing.is_empty() {
            return None;
        }
        if confirm.parts.is_some() || !self.context.takes_shortcuts() {
            return None;
        }
        // The second write would drop the receipts of a nearly full record.
        let mut lines = self.open_lines(at, |cart| {
            cart.status_at(now) == RecordStatus::Held && cart.has_spare_receipts()
        })?;
        let parts = Some(lines.finished.take()?);
        self.spend_on_lines(lines.sites.len())?;
        self.apply_transition(Transition { parts, ..*confirm }, note);
        lines.end = LineEnd::Sold(confirm.sold_at);
        self.end_lines(&mut lines);
        self.schedule_forgetting(at.bucket);
        if self.context.unanswered {
            return Some(Answer::Settled);
        }
        let mut answer = self.answer_at(at, false);
        if let Answer::Hold { hold, .. } = &mut answer {
            self.attach_known_lines(hold, &lines.ended);
        }
        Some(answer)
    }

    /// Settles carts after a command, and shows the result in its answer.
    #[inline]
    pub(crate) fn settled(&mut self, mut answer: Answer) -> Answer {
        if self.settle_carts()
            && let Answer::Hold { hold, .. } = &mut answer
            && (hold.cart().is_some() || hold.bundle().is_some())
            && let Some(settled) = self.hold_view(&hold.id, &hold.name.tenant)
        {
            *hold = settled;
            self.attach_lines(hold);
        }
        answer
    }

    /// Settles the holds that have begun to owe. Returns whether there were any.
    #[inline]
    pub(crate) fn settle_carts(&mut self) -> bool {
        if self.context.carts.newly_owing.is_empty() || !self.follows(Rule::LinesFollowInSameEntry)
        {
            return false;
        }
        while let Some(at) = self.context.carts.newly_owing.pop_front() {
            self.settle_hold(at);
        }
        true
    }

    /// Settles one hold, even beyond the entry's budget. The batcher limits such commands.
    pub(crate) fn settle_at_once(&mut self, at: RecordAddress) {
        let left = std::mem::replace(&mut self.context.carts.lines_left, SETTLED_LINES_MAX);
        self.settle_hold(at);
        let carts = &mut self.context.carts;
        carts.lines_left = left.saturating_sub(SETTLED_LINES_MAX.saturating_sub(carts.lines_left));
        carts.newly_owing.retain(|other| *other != at);
    }

    fn settle_hold(&mut self, at: RecordAddress) {
        self.end_local_lines(at);
        if self.owes_returns_at(at) {
            // Returns are decided from views, which a replica without callers leaves empty.
            let unanswered = std::mem::take(&mut self.context.unanswered);
            self.return_local_lines(at);
            self.context.unanswered = unanswered;
        }
    }

    /// Returns whether the sweep at the start of an entry may take another hold.
    pub(crate) fn may_sweep_lines(&self) -> bool {
        SETTLED_LINES_MAX.saturating_sub(self.context.carts.lines_left) < SWEPT_LINES_MAX
    }

    fn owes_returns_at(&self, at: RecordAddress) -> bool {
        if !self.context.carts.owing.contains_key(&at) {
            return false;
        }
        let Some(bucket) = self.buckets.get(&at.bucket) else { return false };
        bucket.record(at.slot, at.sequence).is_some_and(|record| record.owes_returns())
    }

    pub(crate) fn has_all_lines(&self, cart: &CartPart) -> bool {
        cart.terms.sites.iter().all(|site| site.shard == self.context.shard)
    }

    /// Takes the budget for all of a hold's lines, or for none.
    fn spend_on_lines(&mut self, lines: usize) -> Option<()> {
        let left = &mut self.context.carts.lines_left;
        *left = left.checked_sub(lines)?;
        Some(())
    }

    /// Runs step 5 for the lines on this shard, and step 6 if there are no others.
    fn end_local_lines(&mut self, at: RecordAddress) -> Option<()> {
        let mut lines = self.open_lines(at, |cart| cart.status != RecordStatus::Held)?;
        let local = lines.sites.iter().filter(|site| site.shard == self.context.shard);
        self.spend_on_lines(local.count())?;
        self.end_lines(&mut lines);
        self.set_parts(at, Some(&lines.finished?));
        self.schedule_forgetting(at.bucket);
        Some(())
    }

    fn open_lines(
        &self,
        at: RecordAddress,
        is_wanted: impl FnOnce(&HoldRecord<'_>) -> bool,
    ) -> Option<OpenLines> {
        let bucket = self.buckets.get(&at.bucket)?;
        let record = bucket.record(at.slot, at.sequence).filter(is_wanted)?;
        let cart = record.parts.get::<CartPart>().filter(|cart| !cart.lines_ended)?;
        let ended = CartProgress { is_gathered: cart.is_gathered, lines_ended: true };
        Some(OpenLines {
            buyer: record.buyer.unwrap_or_default().to_owned(),
            keys: LineKeys::of(&self.id_of(bucket, at.slot, at.sequence, record.placed_at)),
            end: if record.confirmed > 0 { LineEnd::Sold(record.sold_at) } else { LineEnd::Unsold },
            finished: if self.has_all_lines(&cart) { ended.written(record.parts) } else { None },
            sites: cart.terms.sites,
            ended: LineAddresses::new(),
        })
    }

    fn end_lines(&mut self, lines: &mut OpenLines) {
        let OpenLines { buyer, keys, sites, end, ended, .. } = lines;
        let own = self.context.shard;
        for (number, site) in sites.iter().enumerate().filter(|(_, site)| site.shard == own) {
            let key = keys.nth(number);
            let Some(location) = self.locate_line_key(*site, buyer, key) else { continue };
            if !self.has_ended_at(location) {
                ended.extend(self.end_line((buyer, key), location, *end));
            }
        }
    }

    /// Runs step 2 of `returns.rs` for the lines on this shard, and step 3 if there are no others.
    fn return_local_lines(&mut self, at: RecordAddress) -> Option<()> {
        let hold = self.view_at(at)?;
        let own = self.context.shard;
        let delivery = hold.owed_returns()?;
        self.spend_on_lines(delivery.lines.len())?;
        let mut answers = Vec::with_capacity(delivery.lines.len());
        for (shard, command) in delivery.messages() {
            let answer = if shard == own { Some(command.execute(self)) } else { None };
            answers.push(answer);
        }
        // Only the gate can recall a filed part, so the leader's duty must send its message.
        if answers.contains(&Some(Answer::Noted)) && self.is_filed_alone(&self.hold_at(at)?.record)
        {
            return None;
        }
        // While the cart owes, its caller also waits for the parts of its lines on other shards.
        if hold.cart().is_none_or(|cart| self.has_all_lines(cart)) {
            delivery.conclusion_from(&answers)?.execute(self);
        }
        Some(())
    }
}
