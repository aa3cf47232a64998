//! The return of a whole order. `cart/returns.rs` passes it on to the lines, which a local order
//! does within the command.

use super::shipping::awaits_shipment;
use super::typed::{OrderRef, OrderedLine};
use crate::cart::{RecordAddress, ReturnDebt, ReturnTotals};
use crate::hold::transitions::{HoldEffect, HoldRef, Transition};
use crate::record::{HoldOperation, RecordStatus};
use crate::shelf::shipments::Shipped;
use crate::validate::{Checked, refuse, require};
use crate::{Answer, Ledger, Refusal, Return, ReturnOptions};

impl OrderRef<'_> {
    /// Returns whether a sold order has shipped: as a whole or, if it is local, line by line.
    fn has_shipped(self, ledger: &Ledger) -> bool {
        let lines = || self.holds(ledger).map(|it| it.record);
        self.head.record.shipped() > 0
            || ((self.is_local(ledger) || self.acts_at_once(ledger))
                && lines().all(|it| !it.awaits_shipment() && it.open() == 0)
                && lines().any(|it| it.with_buyer() > 0))
    }

    /// Returns whether an order whose rest was cancelled has a parcel that can still come back.
    fn has_parcel(self, ledger: &Ledger) -> bool {
        let is_out = |line: HoldRef<'_>| line.record.with_buyer() > 0;
        self.head.record.came_back() == 0
            && (self.head.record.has_kept_lines()
                || (self.acts_at_once(ledger) && self.holds(ledger).any(is_out)))
    }
}

impl OrderedLine<'_> {
    /// Iterates over the parts that the return of their bundle would miss, or treat wrongly.
    fn separate_parts(&self, options: ReturnOptions) -> impl Iterator<Item = RecordAddress> {
        let bundle = &self.hold.record;
        let is_all_back = options.after_shipment || bundle.with_buyer() == 0;
        let parts = self.parts.iter().filter(move |(part, each)| {
            let has_shipped_alone = part.record.shipped() > bundle.shipped().saturating_mul(*each);
            is_all_back && (has_shipped_alone || part.record.ships() != bundle.ships())
        });
        let orphan = bundle.is_part().then_some(&self.hold);
        parts.map(|(part, _)| part).chain(orphan).map(HoldRef::address)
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
        if record.status != RecordStatus::Sold
            && !(options.after_shipment && order.has_parcel(self))
        {
            return self.ended(&head);
        } else if !options.after_shipment && order.has_shipped(self) {
            return refuse(Refusal::HoldShipped { hold: self.view_of(&head) });
        }
        if options.after_shipment
            && options.write_off
            && let shipped @ 1.. = order.shipped_lines()
        {
            let rule = "would write off the lines that were added after the last shipment. Cancel \
                        them first by a plain return, or report their shipment";
            require(!awaits_shipment(&order.lines(self), shipped), "restock", rule)?;
        }
        // The lines may have shipped one by one, which the head does not know.
        let shipped = options.after_shipment.then(|| record.parts.with(&Shipped(1)));
        let totals = ReturnTotals::of(1, options.write_off);
        let parts = self.parts_after_return(&head, shipped, totals, options);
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
        let lines = order.lines(self);
        let parts = Vec::from_iter(lines.iter().flat_map(|line| line.separate_parts(options)));
        // A bundle that has left units with a part asks again, so that it shows what is kept now.
        let bundles = Vec::from_iter(lines.iter().filter_map(|OrderedLine { hold, .. }| {
            let debt: ReturnDebt =
                hold.record.parts.get().filter(|_| hold.record.has_kept_lines())?;
            Some((
                hold.address(),
                hold.record.parts.with(&ReturnDebt { is_delivered: false, ..debt }),
            ))
        }));
        for part in parts {
            self.empty_part(part, ReturnOptions { after_shipment: false, ..options });
            self.empty_part(part, options);
        }
        bundles.iter().for_each(|(at, parts)| self.set_parts(*at, Some(parts)));
        self.take_back(at, options, |ledger| ledger.transition(plan, None));
        self.settle_order(at);
        Ok(self.answer_with_lines(at))
    }

    /// Takes back all units of a part that a return with these options can take.
    fn empty_part(&mut self, at: RecordAddress, mut options: ReturnOptions) {
        let Some(part) = self.hold_at(at) else { return };
        (options.lines, options.write_off) = (false, options.write_off && part.record.ships());
        let units = self.returnable(&part, options);
        if self.check_returnable(&part, units, options).is_ok() {
            let totals = ReturnTotals::of(units, options.write_off);
            let parts = self.parts_after_return(&part, None, totals, options);
            self.return_at(at, units, options, parts.as_ref());
        }
    }
}
