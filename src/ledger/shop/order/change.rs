//! The change of a paid order: its lines give units back, and further lines are sold.
//!
//! The order keeps its id, and its lines their numbers. The head's `CartPart` and `Expansion` stay
//! those of the purchase as it was paid, which retries and files of paid sales are compared with.
//! [`OrderChanges`] has the later lines.
//!
//! The returned units are a credit for the new lines, as in an exchange (`handover.rs`). A change
//! acts in three steps: the returns that restock, the new lines, and the write-offs. Write-offs
//! come last, because one may remove free units that the new lines count on.
//!
//! `change_returns.rs` checks the returns.

use super::ORDER_LINES_MAX;
use super::change_returns::LineReturn;
use super::distant::DistantLines;
use super::handover::OrderHandover;
use super::shipping::ShippedLines;
use super::typed::{OrderRef, OrderedLine};
pub(crate) use crate::holds::record::order_parts::AddedBy;
pub(crate) use crate::holds::record::order_parts::{AppendedLine, OrderChanges};
use crate::holds::record::parts::OwnedParts;
use crate::holds::record::{HoldRecord, NO_OP_RECEIPTS_MAX, OperationReceipt, RecordStatus};
use crate::shop::cart::line_check::Exemptions;
use crate::shop::cart::local::LocalItems;
use crate::shop::cart::new_lines::NewLines;
use crate::shop::cart::{CartPart, LinePart, LineSite, ReturnDebt, WholeLine, check_size};
use crate::shop::shelf::shipments::{CameBack, NeverShips, Shipped};
use crate::validate::{Checked, invalid, refuse};
use crate::{
    Answer, BucketRef, ChangeOrder, Demand, HoldView, Ledger, Mode, PlacePlan, Refusal, UnixMs,
};

/// The advice for an order that cannot take a change.
pub(crate) const SECOND_ORDER: &str =
    "Place a second order with the same `reference`, and return units by the ids of their lines";

impl HoldView {
    pub(crate) fn appended_lines(&self) -> &[AppendedLine] {
        let changes = self.facts.as_ref().and_then(|facts| facts.changes.as_ref());
        changes.map_or(&[], |changes| &changes.lines)
    }

    /// Returns whether the hold is a line that its order was not paid with.
    pub fn is_appended(&self) -> bool {
        self.facts.as_ref().is_some_and(|facts| facts.added_by.is_some())
    }
}

impl HoldRecord<'_> {
    /// Returns whether a further change leaves room for the order's shipment and its returns.
    pub(crate) fn has_room_for_change(&self) -> bool {
        let kept = HoldRecord { operations: self.operations.of_returns(), ..*self };
        kept.receipts_used() < NO_OP_RECEIPTS_MAX
    }

    /// Adds the receipt of a change. A full record first drops all receipts other than those of
    /// returns and changes.
    pub(crate) fn remember_change(&mut self, receipt: OperationReceipt) {
        if self.receipts_used() >= NO_OP_RECEIPTS_MAX {
            self.operations = self.operations.of_returns();
        }
        self.remember(receipt);
    }
}

#[derive(Debug)]
pub(crate) struct OrderChangePlan {
    /// The returns of the lines on this shard.
    returns: Vec<LineReturn>,
    /// The requested lines and the parts of their bundles.
    lines: Vec<WholeLine>,
    /// Has the head's new record parts, the credits, and the plans of the new lines.
    head: PlacePlan,
    exemptions: Exemptions,
}

impl OrderChangePlan {
    /// See [`PlacePlan::needs`].
    pub(crate) fn needs(&self) -> impl Iterator<Item = (BucketRef, u64)> {
        self.head.needs()
    }
}

impl OrderRef<'_> {
    /// Returns whether all of the order's units have come back. `lines` are those that still exist.
    fn is_emptied(self, lines: &[OrderedLine<'_>]) -> bool {
        if lines.iter().any(|line| line.own.record.sold > 0) {
            return false;
        }
        // A line that is gone may have been sold, unless the whole order was returned.
        let may_have_sold_line = self.lacks_line(lines) && self.head.record.sold > 0;
        !may_have_sold_line
    }

    /// Returns the order's [`OrderChanges`] after one more change. That change has new lines at
    /// `sites`: first the `requested` ones, and then the parts of their bundles.
    fn changes_with(self, sites: Vec<LineSite>, requested: usize) -> OrderChanges {
        let mut changes = self.changes();
        changes.count = changes.count.saturating_add(1);
        for (index, site) in sites.into_iter().enumerate() {
            changes.lines.push(AppendedLine { site, is_part: index >= requested });
        }
        changes
    }
}

impl Ledger {
    /// Checks a change of a settled order. The caller checks the change's key.
    pub(crate) fn plan_change(
        &self,
        order: OrderRef<'_>,
        change: &ChangeOrder,
    ) -> Checked<OrderChangePlan> {
        let head = order.head;
        let exemptions = self.check_changeable(order, change)?;
        let carried = order.check_carried(self, change.carried.as_deref())?;
        let old_lines = order.lines(self, carried);
        if order.is_emptied(&old_lines) {
            return refuse(Refusal::Emptied { hold: self.view_of(head) });
        }

        let mut credits = OrderHandover::default();
        let mut returns = self.plan_returns(order, &old_lines, &change.returns, &mut credits)?;
        let distant = self.take_distant_returns(order, &mut returns);

        let mut plan = PlacePlan::new(head.location, Demand::default());
        plan.handover = Some(Box::new(credits));
        let lines = self.plan_appended_lines(order, change, exemptions, &mut plan)?;
        distant.store(&mut plan.parts)?;

        // A change that only returns units of local lines needs no further room.
        if !lines.is_empty() || distant.is_owed {
            let grown = HoldRecord { parts: plan.parts.borrowed(), ..head.record };
            if !grown.has_room_for_change() || check_size(&plan.parts).is_err() {
                let rule = format!("must be fewer: the order's record is full. {SECOND_ORDER}");
                return invalid("lines", &rule);
            }
        }
        Ok(OrderChangePlan { returns, lines, head: plan, exemptions })
    }

    /// Returns the units that a change gives back to a bucket, or `None` if its returns are wrong.
    pub(crate) fn given_back_by(&self, change: &ChangeOrder, bucket: BucketRef) -> Option<u64> {
        let head = self.hold(&change.order, &change.tenant).ok()?;
        let order = head.order()?;
        let lines = order.lines(self, order.check_carried(self, change.carried.as_deref()).ok()?);
        let mut credits = OrderHandover::default();
        self.plan_returns(order, &lines, &change.returns, &mut credits).ok()?;
        Some(credits.credit_in(bucket).map_or(0, |credit| credit.units))
    }

    /// Checks that the order is paid and can change now. Returns the rules that its new lines skip.
    fn check_changeable(&self, order: OrderRef<'_>, change: &ChangeOrder) -> Checked<Exemptions> {
        let head = order.head;
        let repeats_lost_change = change.may_record && head.item.record.mode == Mode::Paused;
        if !repeats_lost_change {
            self.check_not_paused(head.item)?;
        }
        if head.record.confirmed == 0 {
            let shown = self.sale_instead_of(head)?.unwrap_or(*head);
            return self.ended(&shown);
        }
        if !order.acts_at_once(self) {
            let rule = format!("names an order with an item on several shards. {SECOND_ORDER}");
            return invalid("id", &rule);
        }
        Ok(if repeats_lost_change { Exemptions::RecordedSale } else { Exemptions::None })
    }

    /// Removes the returns of distant lines from `returns`, and adds them to the totals that the
    /// head will deliver to those lines (`distant.rs`).
    fn take_distant_returns(
        &self,
        order: OrderRef<'_>,
        returns: &mut Vec<LineReturn>,
    ) -> DistantLines {
        let mut distant = order.distant();
        let is_distant = |returned: &mut LineReturn| self.hold_at(returned.id.address()).is_none();
        for LineReturn { number, units, options, .. } in returns.extract_if(.., is_distant) {
            distant.raise(number, |totals| totals.add_return(units, options));
        }
        distant
    }

    /// Checks the new lines against the credits in `plan`. Adds their plans and the head's new
    /// record parts to `plan`. Returns the new lines, followed by the parts of their bundles.
    fn plan_appended_lines(
        &self,
        order: OrderRef<'_>,
        change: &ChangeOrder,
        exemptions: Exemptions,
        plan: &mut PlacePlan,
    ) -> Checked<Vec<WholeLine>> {
        let (lines, expansion) = self.with_parts(&change.tenant, &change.lines);
        if order.line_count().saturating_add(lines.len()) > ORDER_LINES_MAX {
            let rule = format!(
                "must be fewer: an order has room for at most 100, with its earlier lines and the \
                 parts of bundles. {SECOND_ORDER}"
            );
            return invalid("lines", &rule);
        }
        let new = NewLines {
            tenant: &change.tenant,
            buyer: order.head.record.buyer,
            reference: order.head.record.reference,
            lines: &lines,
            first: order.line_count() as u8,
            expansion: Some(&expansion),
            renews: None,
            referrals: &change.referrals,
            exemptions,
        };
        let requested = change.lines.len();
        let blame = |answer| expansion.blame_bundle(answer, requested);
        let mut terms = LocalItems::of(self).terms_of(new, Some("a change")).map_err(blame)?;
        self.plan_lines(new, &mut terms, plan).map_err(blame)?;

        let changes = order.changes_with(terms.sites, requested);
        for line in &mut plan.lines {
            line.parts.set(&AddedBy(changes.count));
        }
        plan.parts = self.parts_after_change(order, &changes, &plan.lines);
        Ok(lines)
    }

    /// Returns the head's record parts after a change that appends `new_lines`.
    fn parts_after_change(
        &self,
        order: OrderRef<'_>,
        changes: &OrderChanges,
        new_lines: &[PlacePlan],
    ) -> OwnedParts {
        let record = &order.head.record;
        // A recovery would deliver the return of the whole order again, to the new lines too.
        let mut parts = record.parts.without::<ReturnDebt>();

        // The order counts as unshipped again, and only `ShippedLines` recalls its last shipment.
        let was_returned = record.sold == 0;
        let has_more_to_ship =
            new_lines.iter().any(|line| !line.parts.borrowed().has::<NeverShips>());
        if was_returned || has_more_to_ship {
            parts = parts.borrowed().without::<Shipped>();
            parts = parts.borrowed().without::<CameBack>();
        }
        let shipped_lines = order.shipped_lines();
        if shipped_lines > 0 {
            parts.set(&ShippedLines(shipped_lines));
        }
        if let Some(until) = self.kept_for_retry(order.head) {
            parts.set(&until);
        }
        parts.borrowed().with(changes)
    }

    /// Applies a change that was planned after the sweep for its units.
    pub(crate) fn change_order(
        &mut self,
        change: &ChangeOrder,
        mut plan: OrderChangePlan,
        receipt: OperationReceipt,
    ) -> Answer {
        if plan.exemptions == Exemptions::RecordedSale {
            self.cover_needs(plan.needs());
        }
        self.take_back_all(plan.returns.iter().filter(|it| !it.options.write_off));
        self.append_lines(change, &mut plan);
        self.take_back_all(plan.returns.iter().filter(|it| it.options.write_off));

        let at = change.order.address();
        self.change_at(at, Some(&plan.head.parts), |head| {
            // An order that was returned as a whole is sold again.
            head.status = RecordStatus::Sold;
            head.sold = head.confirmed;
            head.remember_change(receipt);
        });
        let book = at.bucket;
        self.schedule_forgetting(book);
        self.answer_with_lines(at)
    }

    fn take_back_all<'a>(&mut self, returns: impl Iterator<Item = &'a LineReturn>) {
        for LineReturn { id, units, options, parts, .. } in returns {
            self.return_at(id.address(), *units, *options, Some(parts));
            self.settle_at_once(id.address());
        }
    }

    /// Inserts the new lines and sells them.
    fn append_lines(&mut self, change: &ChangeOrder, plan: &mut OrderChangePlan) -> Option<()> {
        let head = self.head_at(change.order.address())?;
        let buyer = head.record.buyer.map(str::to_owned);
        let reference = head.record.reference.map(str::to_owned);
        // An answer derives each line's deadline from the head, so all lines store the same one.
        let life_ms = head.record.parts.get::<CartPart>()?.terms.life_ms;
        let latest = UnixMs(head.record.placed_at.saturating_add(life_ms));
        let new = NewLines {
            tenant: &change.tenant,
            buyer: buyer.as_deref(),
            reference: reference.as_deref(),
            lines: &plan.lines,
            first: head.order()?.line_count() as u8,
            expansion: None,
            renews: None,
            referrals: &change.referrals,
            exemptions: plan.exemptions,
        };
        let link = LinePart { cart: change.order, latest };
        let is_recorded = matches!(plan.exemptions, Exemptions::RecordedSale);
        let sold_at = self.time_of_new_sale().filter(|_| !is_recorded);
        self.insert_lines(new, link, &mut plan.head.lines, |ledger, at| {
            let bucket = at.bucket;
            ledger.sell_dated(at, sold_at);
            ledger.schedule_forgetting(bucket);
        })
    }
}
