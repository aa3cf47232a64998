//! The return of a whole order.
//!
//! `shop/cart/returns.rs` passes the return on to the lines, and a bundle passes it on to its
//! parts. For local lines, that happens within the command.

use super::Carried;
use super::shipping::awaits_shipment;
use super::typed::{LineRecord, OrderRef, OrderedLine};
use crate::holds::hold::replace::Successor;
use crate::holds::hold::transitions::{HoldEffect, Transition};
use crate::holds::record::parts::OwnedParts;
use crate::holds::record::{HoldOperation, RecordStatus};
use crate::shop::cart::{ReturnDebt, ReturnTotals};
use crate::shop::shelf::shipments::Shipped;
use crate::validate::{Checked, refuse, require};
use crate::{Answer, Choice, Ledger, RecordAddress, Refusal, Return, ReturnOptions, Rule};

/// The lines that the return of an order can read.
struct ReadableLines<'a> {
    lines: Vec<OrderedLine<'a>>,
    /// False if the order may have further lines on other shards.
    is_complete: bool,
}

/// The return of a bundle's part that the order makes itself, instead of leaving it to the bundle.
struct SeparateReturn<'a> {
    part: LineRecord<'a>,
    options: ReturnOptions,
}

impl OrderRef<'_> {
    fn readable_lines<'a>(
        self,
        ledger: &'a Ledger,
        request: &'a Return,
    ) -> Checked<ReadableLines<'a>> {
        let carried = request.carried.as_deref();
        if !self.acts_at_once(ledger) || carried == Some(&Carried::Nothing) {
            let local = self.lines(ledger, &[]);
            return Ok(ReadableLines { lines: local, is_complete: self.is_local(ledger) });
        }
        let carried = self.check_carried(ledger, carried)?;
        Ok(ReadableLines { lines: self.lines(ledger, carried), is_complete: true })
    }
}

impl ReadableLines<'_> {
    /// Iterates over the lines and their parts.
    fn holds(&self) -> impl Iterator<Item = &LineRecord<'_>> {
        self.lines.iter().flat_map(OrderedLine::holds)
    }

    /// Returns whether the buyer has shipped units that have not come back.
    fn has_parcel(&self) -> bool {
        self.holds().any(|line| line.record.with_buyer() > 0)
    }

    /// Returns whether the lines show that the order has shipped. The head does not know this if
    /// they were shipped by their own ids.
    fn have_all_shipped(&self) -> bool {
        let is_open =
            |line: &LineRecord<'_>| line.record.awaits_shipment() || line.record.open() > 0;
        self.is_complete && self.has_parcel() && !self.holds().any(is_open)
    }

    /// Returns whether the return would give back a line that never ships, while the buyer keeps
    /// other units. That line may be the gift card that has paid for them.
    fn refills_voucher(&self, order: OrderRef<'_>, options: ReturnOptions) -> bool {
        let is_exchanged = |line: &LineRecord<'_>| line.record.parts.has::<Successor>();
        let has_voucher = self.lines.iter().any(|line| line.own.record.is_voucher());
        // A line that is gone may have shipped.
        let may_have_parcel = self.holds().any(|it| it.record.has_parcel_with_buyer())
            || (self.is_complete && order.lacks_line(&self.lines));
        let keeps_parcel = may_have_parcel && !options.after_shipment;
        has_voucher && (keeps_parcel || self.holds().any(is_exchanged))
    }

    /// Returns the separate returns that the order's return with these `options` needs.
    fn separate_returns(&self, options: ReturnOptions) -> Vec<SeparateReturn<'_>> {
        let mut returns = Vec::new();
        for part in self.lines.iter().flat_map(|line| line.separate_parts(options)) {
            let write_off = options.write_off && part.record.ships();
            let unshipped = ReturnOptions { write_off, after_shipment: false, lines: false };
            returns.push(SeparateReturn { part, options: unshipped });
            if options.after_shipment {
                let shipped = ReturnOptions { after_shipment: true, ..unshipped };
                returns.push(SeparateReturn { part, options: shipped });
            }
        }
        returns
    }
}

impl<'a> OrderedLine<'a> {
    /// Returns the parts that the return of their bundle would miss, or treat wrongly.
    fn separate_parts(&self, options: ReturnOptions) -> Vec<LineRecord<'a>> {
        let bundle = &self.own.record;
        let mut separate = Vec::new();
        let returns_whole_bundle = options.after_shipment || bundle.with_buyer() == 0;
        if returns_whole_bundle {
            for part in &self.parts {
                let record = &part.line.record;
                let has_shipped_alone =
                    record.shipped() > bundle.shipped().saturating_mul(part.each);
                if has_shipped_alone || record.ships() != bundle.ships() {
                    separate.push(part.line);
                }
            }
        }
        // This line is itself a part, whose bundle is gone.
        if self.own.record.is_part() {
            separate.push(self.own);
        }
        separate
    }

    /// Returns the record parts with which a bundle delivers its returns again, if an earlier
    /// return has left units with its parts. The new delivery shows which units they keep now.
    fn with_undelivered_debt(&self) -> Option<OwnedParts> {
        let record = &self.own.record;
        if !record.has_kept_lines() {
            return None;
        }
        let debt: ReturnDebt = record.parts.get()?;
        Some(record.parts.with(&ReturnDebt { is_delivered: false, ..debt }))
    }
}

impl Ledger {
    /// Checks the return of a whole order. After shipment, it takes back unshipped lines too.
    pub(crate) fn plan_order_return(
        &self,
        order: OrderRef<'_>,
        request: &Return,
    ) -> Checked<Transition> {
        let rule = "must be left out for an order: to return a part, change the order, or send it \
                    for the lines";
        require(request.units.is_none(), "units", rule)?;
        require(request.quantity.is_none(), "quantity", rule)?;
        let options = ReturnOptions { lines: true, ..request.options };
        let arguments = HoldOperation::Return { quantity: 0, options };
        let (head, operation) =
            self.operation(&request.hold, &request.tenant, &request.key, arguments)?;
        let record = head.record;

        // The parcel of an order whose rest was cancelled can still come back, once.
        let is_sold = record.status == RecordStatus::Sold;
        let is_first_parcel = options.after_shipment && record.came_back() == 0;
        if !is_sold && !is_first_parcel {
            return self.ended(&head);
        }
        let readable = order.readable_lines(self, request)?;
        let has_units_to_return = is_sold
            || record.has_kept_lines()
            || (readable.has_parcel() && order.acts_at_once(self));
        if !has_units_to_return {
            return self.ended(&head);
        }
        if !options.after_shipment && (record.shipped() > 0 || readable.have_all_shipped()) {
            return refuse(Refusal::HoldShipped { hold: self.view_of(&head) });
        }
        if self.follows(Rule::KeptGoodsKeepTheirVouchers)
            && readable.refills_voucher(order, options)
        {
            return refuse(Refusal::Undecided(Choice::ReturnedLines));
        }
        let shipped_lines = order.shipped_lines();
        if options.after_shipment && options.write_off && shipped_lines > 0 {
            let rule = "would write off the lines that were added after the last shipment. Cancel \
                        them first by a plain return, or report their shipment";
            require(!awaits_shipment(&readable.lines, shipped_lines), "restock", rule)?;
        }

        // The lines may have shipped one by one, which the head does not know.
        let shipped = options.after_shipment.then(|| record.parts.with(&Shipped(1)));
        let head_unit = ReturnTotals::of(1, options.write_off);
        let mut parts = self.parts_after_return(&head, shipped, head_unit, options);
        if let Some(parts) = &mut parts {
            self.plan_distant_parts(order, &readable.separate_returns(options), parts)?;
        }
        let change = head.change(operation, HoldEffect::Return { units: record.sold });
        Ok(Transition { parts, ..change })
    }

    /// Adds the separate returns of distant parts to the totals that the head will deliver.
    fn plan_distant_parts(
        &self,
        order: OrderRef<'_>,
        returns: &[SeparateReturn<'_>],
        head_parts: &mut OwnedParts,
    ) -> Checked<()> {
        let mut distant = order.distant();
        for SeparateReturn { part, options } in returns {
            let record = &part.record;
            let units =
                if options.after_shipment { record.with_buyer() } else { record.unshipped() };
            if units > 0 && part.local(self).is_none() {
                distant.raise(part.number, |totals| totals.add_return(units, *options));
            }
        }
        distant.store(head_parts)
    }

    /// Applies the return of an order that [`OrderRef::acts_at_once`].
    pub(crate) fn return_order(&mut self, at: RecordAddress, request: &Return) -> Checked<Answer> {
        self.settle_order(at);
        let order = OrderRef { head: &self.hold(&request.hold, &request.tenant)? };
        let plan = self.plan_order_return(order, request)?;

        // The lines borrow the ledger, so their changes are collected before any is made.
        let readable = order.readable_lines(self, request)?;
        let mut separate_returns = Vec::new();
        for SeparateReturn { part, options } in readable.separate_returns(request.options) {
            separate_returns.push((part.id.address(), options));
        }
        let mut bundles = Vec::new();
        for line in &readable.lines {
            if let Some(parts) = line.with_undelivered_debt() {
                bundles.push((line.own.id.address(), parts));
            }
        }

        for (part, options) in separate_returns {
            self.take_up_to(part, u64::MAX, options);
        }
        for (bundle, parts) in &bundles {
            self.set_parts(*bundle, Some(parts));
        }
        self.take_back(at, request.options, |ledger| ledger.transition(plan, None));
        self.settle_order(at);
        Ok(self.answer_with_lines(at))
    }
}
