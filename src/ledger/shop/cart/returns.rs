//! Returns that reach further lines: from a bundle to its parts, and from a cart that is returned
//! whole to its requested lines.
//!
//! | step | entry | shard |
//! |---|---|---|
//! | 1 | the return, which raises the hold's running totals | the hold's |
//! | 2 | `ReturnLine` for each line, with its share of the totals | the line's |
//! | 3 | `LinesReturned`, if the totals are still the same | the hold's |
//!
//! The hold's leader repeats steps 2 and 3, and keeps the hold until then. A line always
//! acknowledges, even if it can return nothing. A line that is a bundle passes its returns on in
//! the same way. Only it knows how many of its units have shipped, and so must keep their parts.
//!
//! The units of a bundle that come back after shipment are a second pair of running totals.

use serde::{Deserialize, Serialize};

use super::bundle::{BundleFacts, PartSite};
use super::{LinePart, LineRef, LineSet, line_key};
use crate::holds::hold::replace::Successor;
use crate::holds::hold::transitions::HoldRef;
pub(crate) use crate::holds::record::cart_parts::ReturnTotals;
use crate::holds::record::parts::{PartTag, RecordPart};
use crate::holds::record::{HoldRecord, RecordStatus};
use crate::shop::order::distant::DistantLines;
use crate::validate::{Checked, refuse};
use crate::{
    Answer, Choice, Command, HoldId, HoldState, HoldView, Ledger, LineNote, LinesReturned,
    NoteLines, PartParcels, Refusal, ReturnLine, ReturnOptions, Rule, ShardId,
};

/// The returns that a hold passes on.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OwedReturns {
    /// The hold's own returned units, if it is one of a bundle.
    pub(super) own: ReturnTotals,
    /// Present once a cart was returned whole: whether its lines are written off.
    pub(super) whole: Option<bool>,
}

/// The record part of a hold that has passed on a return.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReturnDebt {
    pub(crate) owed: OwedReturns,
    /// Whether every line has acknowledged `owed`.
    pub(crate) is_delivered: bool,
    /// The lines of the cart that have kept units which they were to return.
    pub(crate) stayed_sold: LineSet,
}

impl RecordPart for ReturnDebt {
    const TAG: PartTag = PartTag::ReturnDebt;
}

impl BundleFacts {
    /// Returns whether a return has not reached all its lines yet.
    pub fn is_returning(&self) -> bool {
        self.returns.is_some_and(|debt| !debt.is_delivered)
    }

    /// Returns the numbers of the lines that have kept units which they were to return.
    pub fn stayed_sold(&self) -> Vec<usize> {
        if let Some(debt) = self.returns {
            return debt.stayed_sold.lines().collect();
        }
        let Some(distant) = &self.distant else { return Vec::new() };
        distant.missed.lines().collect()
    }
}

impl HoldRecord<'_> {
    /// Returns whether the hold's leader has a return, or the totals of distant lines, to deliver.
    pub(crate) fn owes_returns(&self) -> bool {
        self.is_returning() || self.parts.get::<DistantLines>().is_some_and(|lines| lines.is_owed)
    }

    pub(crate) fn is_returning(&self) -> bool {
        self.parts.get::<ReturnDebt>().is_some_and(|debt| !debt.is_delivered)
    }

    pub(crate) fn may_have_sold_lines(&self) -> bool {
        self.has_requested_lines() || self.has_kept_lines()
    }

    /// Returns whether a return has left units with some of the hold's lines.
    pub(crate) fn has_kept_lines(&self) -> bool {
        self.parts.get::<ReturnDebt>().is_some_and(|debt| !debt.stayed_sold.is_empty())
    }

    /// Returns the hold's debt after a return of its own `units`, if lines must hear of it.
    pub(crate) fn debt_after(
        &self,
        units: ReturnTotals,
        options: ReturnOptions,
    ) -> Option<ReturnDebt> {
        let before = self.parts.get::<ReturnDebt>().unwrap_or_default();
        let mut owed = before.owed;
        let is_bundle = self.has_bundle_parts();
        if is_bundle && !options.after_shipment {
            owed.own = owed.own.with(units, u64::saturating_add);
        }
        if options.lines && self.has_requested_lines() {
            owed.whole = owed.whole.or(Some(options.write_off));
        }
        let passes_on_parcel = options.after_shipment && (is_bundle || options.lines);
        if owed == before.owed && !passes_on_parcel {
            return None;
        }
        Some(ReturnDebt { owed, is_delivered: false, ..before })
    }

    /// Returns whether a whole return would give back units of this line that never ship, such as
    /// the cents of a gift card.
    pub(crate) fn is_voucher(&self) -> bool {
        self.sold > 0 && !self.ships() && !self.is_part() && !self.parts.has::<Successor>()
    }

    pub(crate) fn has_parcel_with_buyer(&self) -> bool {
        self.ships() && self.with_buyer() > 0
    }

    /// Refuses a return that only the line's cart can make, or its bundle, unless it `may_leave`.
    pub(crate) fn check_own_return(&self, options: ReturnOptions, may_leave: bool) -> Checked<()> {
        let Some(LinePart { cart, .. }) = self.parts.get() else { return Ok(()) };
        if self.is_part() {
            return if may_leave { Ok(()) } else { refuse(Refusal::PartOfBundle { cart }) };
        }
        if options.lines { refuse(Refusal::PartOfCart { cart }) } else { Ok(()) }
    }

    /// Returns whether these options return a cart whose own units have all come back or shipped.
    pub(crate) fn returns_only_lines(&self, options: ReturnOptions) -> bool {
        options.lines
            && matches!(self.status, RecordStatus::Sold | RecordStatus::Returned)
            && self.unshipped() == 0
            && self.debt_after(ReturnTotals::default(), options).is_some()
    }
}

impl Ledger {
    /// Refuses the return of a whole cart that would give back a voucher while the buyer keeps
    /// goods. It sees only the lines on this shard.
    pub(crate) fn check_vouchers_of_cart(&self, cart: &HoldRef<'_>) -> Checked<()> {
        let is_returned =
            cart.record.parts.get().is_some_and(|it: ReturnDebt| it.owed.whole.is_some());
        if is_returned || !self.follows(Rule::KeptGoodsKeepTheirVouchers) {
            return Ok(());
        }
        let lines = self.full_view(cart).lines();
        let lines = lines.iter().filter_map(|line| self.line_hold(line));
        let records = Vec::from_iter(lines.map(|line| line.record).chain([cart.record]));
        let is_kept =
            |it: &HoldRecord<'_>| it.has_parcel_with_buyer() || it.parts.has::<Successor>();
        if records.iter().any(HoldRecord::is_voucher) && records.iter().any(is_kept) {
            return refuse(Refusal::Undecided(Choice::ReturnedLines));
        }
        Ok(())
    }
}

/// A line's answer to step 2.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LineReceipt {
    Returned,
    StayedSold,
    /// The line is forgotten or lost, or its item was deleted.
    Absent,
}

impl ReturnLine {
    /// Reads the answer to this command. Returns `None` unless it is an acknowledgement.
    pub(crate) fn receipt(&self, answer: &Answer) -> Option<LineReceipt> {
        let Answer::Hold { hold, .. } = answer else {
            return (*answer == Answer::Noted).then_some(LineReceipt::Absent);
        };
        let returned = self.totals.units().saturating_add(self.parcels.came_back.units());
        // The successor of an exchange is outside the cart, so the return does not reach it.
        let has_kept = hold.sold > hold.quantity.saturating_sub(returned) || hold.is_exchanged();
        Some(if has_kept { LineReceipt::StayedSold } else { LineReceipt::Returned })
    }
}

/// Steps 2 and 3 for one hold.
#[derive(Debug, Clone)]
pub struct ReturnDelivery {
    /// Each line's number in its cart, and its command.
    pub lines: Vec<(usize, ReturnLine)>,
    hold: HoldId,
    tenant: String,
    owed: OwedReturns,
    came_back: u64,
    /// Present if the messages are those of a round of `shop/order/distant.rs`.
    round: Option<u64>,
}

impl HoldView {
    /// Returns whether the buyer of a returned cart or bundle may still have some of its units.
    /// `lines` are those that exist, or `None` if a shard did not answer.
    pub fn may_be_sold(&self, lines: Option<&[HoldView]>) -> bool {
        let Some(lines) = lines else { return true };
        // An unshipped part stays sold only for a write-off that its item cannot make.
        let is_sold = |line: &HoldView| {
            if line.is_part() {
                return line.sold > line.unshipped();
            }
            line.state == HoldState::Sold || line.is_exchanged()
        };
        // A line's item may forget its sales before the cart's does.
        let lacks_line = lines.iter().filter(|it| !it.is_part()).count() < self.requested_lines();
        let debt = self.bundle().and_then(|facts| facts.returns).unwrap_or_default();
        let is_all_back =
            debt.owed.whole.is_some() && debt.is_delivered && debt.stayed_sold.is_empty();
        self.pays_for_others() || lines.iter().any(is_sold) || (lacks_line && !is_all_back)
    }

    /// Returns the hold's next delivery, unless its lines have acknowledged everything.
    pub fn owed_returns(&self) -> Option<ReturnDelivery> {
        let facts = self.bundle()?;
        if facts.distant.as_ref().is_some_and(|lines| lines.is_owed) {
            return self.all_totals();
        }
        if !facts.is_returning() {
            return None;
        }
        self.all_returns()
    }

    /// Returns the delivery of an order's totals to its distant lines.
    pub(super) fn all_totals(&self) -> Option<ReturnDelivery> {
        let DistantLines { round, totals, .. } = self.bundle()?.distant.as_ref()?;
        let all = self.lines();
        let mut lines = Vec::new();
        for &(number, totals) in totals {
            let Some(line) = all.get(number) else { continue };
            let message = ReturnLine { of_order: Some(totals), ..ReturnLine::of(line.clone()) };
            lines.push((number, message));
        }
        Some(ReturnDelivery {
            lines,
            hold: self.id,
            tenant: self.name.tenant.clone(),
            owed: OwedReturns::default(),
            came_back: 0,
            round: Some(*round),
        })
    }

    /// Returns the delivery of all returns that the hold has ever passed on.
    pub(super) fn all_returns(&self) -> Option<ReturnDelivery> {
        let owed = self.bundle()?.returns?.owed;
        let came_back = self.bundle()?.came_back;
        let mut lines = Vec::new();
        if let Some(is_written_off) = owed.whole {
            let totals = ReturnTotals::of(u64::MAX, is_written_off);
            let mut parcels = PartParcels::default();
            if !self.has_own_units() {
                parcels.came_back = came_back.scaled(u64::MAX, u64::saturating_mul);
            }
            for (number, line) in self.lines().into_iter().enumerate() {
                if self.has_requested(number) {
                    lines.push((number, ReturnLine { totals, parcels, ..ReturnLine::of(line) }));
                }
            }
        }
        if owed.own.units() > 0 || came_back.units() > 0 {
            for part in self.bundle_parts() {
                lines.push((usize::from(part.line), self.return_of_part(part, owed, came_back)));
            }
        }
        Some(ReturnDelivery {
            lines,
            hold: self.id,
            tenant: self.name.tenant.clone(),
            owed,
            came_back: came_back.units(),
            round: None,
        })
    }

    /// Returns the message that gives one part its share of this bundle's returns.
    fn return_of_part(
        &self,
        part: PartSite,
        owed: OwedReturns,
        came_back: ReturnTotals,
    ) -> ReturnLine {
        let shipped = if came_back.units() > 0 { self.shipped().max(came_back.units()) } else { 0 };
        ReturnLine {
            totals: owed.own.scaled(part.each, u64::saturating_mul),
            parcels: PartParcels {
                shipped: shipped.saturating_mul(part.each),
                came_back: came_back.scaled(part.each, u64::saturating_mul),
            },
            bundle_never_ships: !self.ships(),
            ..ReturnLine::of(self.line_of(part))
        }
    }

    /// Identifies the line that holds one of this hold's [`HoldView::bundle_parts`].
    pub fn line_of(&self, part: PartSite) -> LineRef {
        let line = self.facts.as_ref().and_then(|facts| facts.line);
        let key = line_key(&line.map_or(self.id, |line| line.cart), usize::from(part.line));
        LineRef { site: part.site, buyer: self.buyer.clone().unwrap_or_default(), key }
    }
}

impl ReturnDelivery {
    /// Returns the commands of step 2, each with its shard.
    pub fn messages(&self) -> impl Iterator<Item = (ShardId, Command)> {
        self.lines.iter().map(|(_, it)| (it.line.site.shard, Command::ReturnLine(it.clone())))
    }

    /// Returns the command of step 3 if `answers` acknowledge all [`Self::messages`].
    pub fn conclusion_from(&self, answers: &[Option<Answer>]) -> Option<Command> {
        let last = self.conclusion(|at, command| command.receipt(answers.get(at)?.as_ref()?))?;
        let Some(round) = self.round else { return Some(last) };
        let mut done = LineSet::default();
        let mut missed = LineSet::default();
        for ((line, _), answer) in self.lines.iter().zip(answers) {
            let Some(Answer::Hold { hold, .. }) = answer else { continue };
            if hold.units_to_ship() == 0 {
                done.insert(*line);
            }
            if hold.bundle().is_some_and(|facts| facts.has_missed) {
                missed.insert(*line);
            }
        }
        let note = LineNote::Delivered { round, done, missed };
        Some(Command::NoteLines(NoteLines { order: self.hold, tenant: self.tenant.clone(), note }))
    }

    /// Returns the command of step 3 if `receipt_at` has a receipt for each message.
    pub(crate) fn conclusion(
        &self,
        receipt_at: impl Fn(usize, &ReturnLine) -> Option<LineReceipt>,
    ) -> Option<Command> {
        let mut stayed_sold = LineSet::default();
        let mut absent = LineSet::default();
        for (at, (line, command)) in self.lines.iter().enumerate() {
            match receipt_at(at, command)? {
                LineReceipt::Returned => {}
                LineReceipt::StayedSold => stayed_sold.insert(*line),
                LineReceipt::Absent => absent.insert(*line),
            }
        }
        let ReturnDelivery { hold, owed, came_back, .. } = *self;
        let tenant = self.tenant.clone();
        Some(Command::LinesReturned(LinesReturned {
            hold,
            tenant,
            owed,
            came_back,
            stayed_sold,
            absent,
        }))
    }
}
