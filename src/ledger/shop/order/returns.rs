//! The return of a whole order. `shop/cart/returns.rs` passes it on to the lines, which a local
//! order does within the command.

use super::Carried;
use super::shipping::awaits_shipment;
use super::typed::{LineRecord, OrderRef, OrderedLine};
use crate::holds::hold::transitions::{HoldEffect, Transition};
use crate::holds::record::{HoldOperation, RecordStatus};
use crate::shop::cart::{RecordAddress, ReturnDebt, ReturnTotals};
use crate::shop::shelf::shipments::Shipped;
use crate::validate::{Checked, refuse, require};
use crate::{Answer, Ledger, Refusal, Return, ReturnOptions};

impl OrderRef<'_> {
    /// Returns the lines that a return can judge, and whether those are all.
    fn lines_for<'a>(
        self,
        ledger: &'a Ledger,
        request: &'a Return,
    ) -> Checked<(Vec<OrderedLine<'a>>, bool)> {
        let carried = request.carried.as_deref();
        if !self.acts_at_once(ledger) || carried == Some(&Carried::Nothing) {
            return Ok((self.lines(ledger, &[]), self.is_local(ledger)));
        }
        Ok((self.lines(ledger, self.check_carried(ledger, carried)?), true))
    }
}

impl OrderedLine<'_> {
    /// Iterates over the parts that the return of their bundle would miss, or treat wrongly. Each
    /// comes with the options that empty it.
    fn separate_parts(
        &self,
        options: ReturnOptions,
    ) -> impl Iterator<Item = (&LineRecord<'_>, ReturnOptions)> {
        let bundle = &self.own.record;
        let is_all_back = options.after_shipment || bundle.with_buyer() == 0;
        let parts = self.parts.iter().filter(move |(part, each)| {
            let has_shipped_alone = part.record.shipped() > bundle.shipped().saturating_mul(*each);
            is_all_back && (has_shipped_alone || part.record.ships() != bundle.ships())
        });
        let orphan = bundle.is_part().then_some(&self.own);
        parts.map(|(part, _)| part).chain(orphan).flat_map(move |part| {
            let write_off = options.write_off && part.record.ships();
            let kinds = [false].into_iter().chain(options.after_shipment.then_some(true));
            kinds.map(move |after_shipment| {
                (part, ReturnOptions { write_off, after_shipment, lines: false })
            })
        })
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
        let (record, is_sold) = (head.record, head.record.status == RecordStatus::Sold);
        // The parcel of an order whose rest was cancelled can still come back.
        if !is_sold && (!options.after_shipment || record.came_back() > 0) {
            return self.ended(&head);
        }
        let (lines, are_all) = order.lines_for(self, request)?;
        let all = || lines.iter().flat_map(OrderedLine::holds).map(|it| it.record);
        let has_parcel = all().any(|it| it.with_buyer() > 0);
        let has_shipped_by_lines =
            are_all && has_parcel && all().all(|it| !it.awaits_shipment() && it.open() == 0);
        if !(is_sold || record.has_kept_lines() || (has_parcel && order.acts_at_once(self))) {
            return self.ended(&head);
        } else if !options.after_shipment && (record.shipped() > 0 || has_shipped_by_lines) {
            return refuse(Refusal::HoldShipped { hold: self.view_of(&head) });
        }
        if options.after_shipment
            && options.write_off
            && let shipped @ 1.. = order.shipped_lines()
        {
            let rule = "would write off the lines that were added after the last shipment. Cancel \
                        them first by a plain return, or report their shipment";
            require(!awaits_shipment(&lines, shipped), "restock", rule)?;
        }
        // The lines may have shipped one by one, which the head does not know.
        let shipped = options.after_shipment.then(|| record.parts.with(&Shipped(1)));
        let totals = ReturnTotals::of(1, options.write_off);
        let mut parts = self.parts_after_return(&head, shipped, totals, options);
        let mut distant = order.distant();
        for (part, options) in lines.iter().flat_map(|line| line.separate_parts(options)) {
            let (out, unshipped) = (part.record.with_buyer(), part.record.unshipped());
            let units = if options.after_shipment { out } else { unshipped };
            if units > 0 && part.local(self).is_none() {
                distant.raise(part.number, |totals| totals.add_return(units, options));
            }
        }
        parts.iter_mut().try_for_each(|parts| distant.store(parts))?;
        Ok(Transition {
            parts,
            ..head.change(operation, HoldEffect::Return { units: record.sold })
        })
    }

    /// Returns an order that acts at once.
    pub(crate) fn return_order(&mut self, at: RecordAddress, request: &Return) -> Checked<Answer> {
        self.settle_order(at);
        let order = OrderRef { head: &self.hold(&request.hold, &request.tenant)? };
        let (plan, options) = (self.plan_order_return(order, request)?, request.options);
        let (lines, _) = order.lines_for(self, request)?;
        let parts = lines.iter().flat_map(|line| line.separate_parts(options));
        let parts = Vec::from_iter(parts.map(|(part, options)| (part.id.address(), options)));
        // A bundle that has left units with a part asks again, so that it shows what is kept now.
        let bundles = Vec::from_iter(lines.iter().filter_map(|OrderedLine { own, .. }| {
            let debt: ReturnDebt =
                own.record.parts.get().filter(|_| own.record.has_kept_lines())?;
            let debt = ReturnDebt { is_delivered: false, ..debt };
            Some((own.id.address(), own.record.parts.with(&debt)))
        }));
        parts.into_iter().for_each(|(part, options)| self.take_up_to(part, u64::MAX, options));
        bundles.iter().for_each(|(at, parts)| self.set_parts(*at, Some(parts)));
        self.take_back(at, options, |ledger| ledger.transition(plan, None));
        self.settle_order(at);
        Ok(self.answer_with_lines(at))
    }
}
