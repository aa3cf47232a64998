//! Checks the `returns` of an order's change (`change.rs`), and sums the units that they free.
//!
//! This file changes no state. A line may occur in several returns, so each return is checked
//! against the line as the earlier returns will leave it.

use std::collections::BTreeMap;

use super::handover::OrderHandover;
use super::typed::{LineRecord, OrderRef, OrderedLine};
use crate::holds::hold::transitions::{HoldEffect, HoldRef};
use crate::holds::hold::view::hold_view;
use crate::holds::record::HoldRecord;
use crate::holds::record::parts::OwnedParts;
use crate::shop::cart::ReturnTotals;
use crate::validate::{self, Checked, invalid};
use crate::{Answer, ChangedUnits, HoldId, HoldView, Ledger, LineSelector, Refusal, ReturnOptions};

/// The checked return of some units of one line.
#[derive(Debug)]
pub(super) struct LineReturn {
    pub(super) id: HoldId,
    pub(super) number: usize,
    pub(super) units: u64,
    pub(super) options: ReturnOptions,
    /// The line's record parts after this return and the earlier ones.
    pub(super) parts: OwnedParts,
}

/// The way in which a requested return applies to one line.
#[derive(Debug, Clone, Copy)]
struct LineReturnTerms {
    options: ReturnOptions,
    /// The most units that the line can give back with these options.
    units_max: u64,
}

impl Ledger {
    /// Checks the returns, and adds the units that they free to `credits`. The result has the
    /// sequence in which the returns act: write-offs come last.
    pub(super) fn plan_returns(
        &self,
        order: OrderRef<'_>,
        lines: &[OrderedLine<'_>],
        returns: &[ChangedUnits],
        credits: &mut OrderHandover,
    ) -> Checked<Vec<LineReturn>> {
        let mut sorted = Vec::from_iter(returns.iter().enumerate());
        sorted.sort_by_key(|(_, returned)| returned.write_off);

        let mut plans = Vec::new();
        let mut bundles = BTreeMap::new();
        for (index, returned) in sorted {
            let blame = |answer| of_return(answer, index);
            let line = self.select_line(lines, returned).map_err(blame)?;
            if !line.parts.is_empty() {
                bundles.insert(line.own.number, line.own);
            }
            let rest =
                OrderedLine { own: after_returns(line.own, &plans), parts: line.parts.clone() };
            let plan = self.plan_line_return(order, &rest, returned, credits).map_err(blame)?;
            plans.push(plan);
        }
        for bundle in bundles.into_values() {
            self.credit_parts(bundle, &plans, credits);
        }
        Ok(plans)
    }

    /// Credits the units that the parts of a local bundle give back for the returns in `plans`.
    fn credit_parts(
        &self,
        bundle: LineRecord<'_>,
        plans: &[LineReturn],
        credits: &mut OrderHandover,
    ) {
        let parts_after = |returns| match after_returns(bundle, returns).local(self) {
            Some(bundle) => self.returning_parts(&bundle),
            None => Vec::new(),
        };
        // The write-off of a bundle restocks a part that never ships, but only after the new lines
        // are sold. Only the units that are restocked before the write-offs can serve those lines.
        let first_write_off = plans.partition_point(|plan| !plan.options.write_off);
        let mut before_write_offs = parts_after(&plans[..first_write_off]).into_iter();
        for (part, back) in parts_after(plans) {
            let restocked_early = before_write_offs.next().map_or(0, |(_, early)| early.restocked);
            let restocked = restocked_early.min(back.restocked);
            let written_off = back.units().saturating_sub(restocked);
            credits.add(&part, ReturnTotals { restocked, written_off }, part.record.buyer);
        }
    }

    /// Finds the line of a return. If the return names an item that is in several lines, only one
    /// of them may have units that this return could take.
    fn select_line<'a>(
        &self,
        lines: &'a [OrderedLine<'a>],
        returned: &ChangedUnits,
    ) -> Checked<&'a OrderedLine<'a>> {
        let field = match returned.line {
            LineSelector::Item(_) => "item",
            LineSelector::Hold(_) => "hold",
        };
        let named = lines.iter().filter(|line| self.is_selected(&line.own, &returned.line));
        let has_seats = |line: &OrderedLine<'_>| self.has_named_seats(&line.own, returned);
        let can_give_back = |line: &OrderedLine<'_>| {
            returned.terms_for(line, self).units_max > 0 && has_seats(line)
        };

        let candidates = Vec::from_iter(named.clone().filter(|line| can_give_back(line)));
        if candidates.len() > 1 {
            let ids = Vec::from_iter(candidates.iter().map(|line| line.own.id.to_string()));
            let rule =
                format!("is in several lines. Name one in `hold` instead: {}", ids.join(", "));
            return invalid(field, &rule);
        }
        if let Some(line) = candidates.first() {
            return Ok(line);
        }
        // No line can give the units back. The check of the closest one explains why.
        if let Some(closest) = named.max_by_key(|line| (has_seats(line), line.own.record.sold)) {
            return Ok(closest);
        }
        let rule = "must be that of one of the order's `lines`. A part comes back with its bundle";
        invalid(field, rule)
    }

    /// Returns whether a selector names a line. The part of a bundle cannot be named.
    fn is_selected(&self, line: &LineRecord<'_>, selector: &LineSelector) -> bool {
        let is_named = match selector {
            LineSelector::Item(name) => {
                let item = self.live_item(line.id.item_ref());
                item.is_some_and(|item| item.record.name.item == *name)
            }
            LineSelector::Hold(id) => line.id == *id,
        };
        is_named && !line.record.is_part()
    }

    /// Returns whether a line still has all the seats that a return names, if it names any.
    fn has_named_seats(&self, line: &LineRecord<'_>, returned: &ChangedUnits) -> bool {
        let Some(ids) = &returned.units else { return true };
        let Some(hold) = line.local(self) else { return false };
        let Ok((named, kept)) = hold.unit_bits(ids, returned.quantity) else { return false };
        named & !kept == 0
    }

    /// Checks one return. A distant line has no seats, and frees no stock for the new lines.
    fn plan_line_return(
        &self,
        order: OrderRef<'_>,
        line: &OrderedLine<'_>,
        returned: &ChangedUnits,
        credits: &mut OrderHandover,
    ) -> Checked<LineReturn> {
        let LineRecord { number, id, record } = line.own;
        let local = line.own.local(self);
        let units = returned.quantity;
        validate::quantity("quantity", units)?;
        let named_seats = named_seats(returned, local.as_ref())?;
        let sold = record.sold;
        if named_seats.is_none() && units > sold {
            return invalid("quantity", &format!("must be at most {sold}, the line's sold units"));
        }

        let terms = returned.terms_for(line, self);
        let LineReturnTerms { options, units_max } = terms;
        let back = ReturnTotals::of(units, options.write_off);
        let changed_parts = if let Some(hold) = &local {
            let without_seats = hold.return_units(units, named_seats)?;
            options.check_units(units, units_max, || self.view_of(hold))?;
            self.check_returnable(hold, units, options)?;
            let parts = self.parts_after_return(hold, without_seats, back, options);
            let credit = credits.add(hold, back, record.buyer);
            if !options.write_off {
                credit.seats.extend(hold.handed_over(parts.as_ref()));
            }
            parts
        } else {
            options.check_units(units, units_max, || self.distant_view(order, line.own))?;
            self.totals_after_return(&record, None, back, options)
        };
        self.credit_dormant_lines(line, units, terms, credits);

        let parts = changed_parts.unwrap_or_else(|| record.parts.owned());
        Ok(LineReturn { id, number, units, options, parts })
    }

    /// Frees the buyer's limit for the `units` that a line and its parts give back to dormant
    /// buckets (`holds/collapse/mod.rs`).
    fn credit_dormant_lines(
        &self,
        line: &OrderedLine<'_>,
        units: u64,
        terms: LineReturnTerms,
        credits: &mut OrderHandover,
    ) {
        for part in &line.parts {
            // A part that has shipped ahead of its bundle may stay sold, and then frees nothing.
            let record = &part.line.record;
            let has_all_units = record.sold >= line.own.record.sold.saturating_mul(part.each);
            let can_follow = terms.options.after_shipment
                || record.unshipped() >= terms.units_max.saturating_mul(part.each);
            if has_all_units && can_follow && self.is_in_dormant_bucket(part.line.id) {
                credits.add_dormant(part.line.id, units.saturating_mul(part.each));
            }
        }
        if self.is_in_dormant_bucket(line.own.id) {
            credits.add_dormant(line.own.id, units);
        }
    }

    fn is_in_dormant_bucket(&self, id: HoldId) -> bool {
        let bucket = id.address().bucket;
        self.live_item(id.item_ref()).is_some_and(|item| item.is_dormant(bucket))
    }

    /// Returns the view of a distant line for a refusal, or that of its order if its item is gone.
    fn distant_view(&self, order: OrderRef<'_>, line: LineRecord<'_>) -> Box<HoldView> {
        let id = line.id;
        let Some(item) = self.live_item(id.item_ref()) else {
            return self.view_of(order.head);
        };
        // A carried record has no buyer.
        let record = HoldRecord { buyer: order.head.record.buyer, ..line.record };
        let region = item.region_name(id.region);
        let mut view = hold_view(id, item.record.name.clone(), &region, &record, self.now());
        view.set_facts(record.own_facts(self.now()));
        view
    }
}

impl ChangedUnits {
    /// Adapts the return's options to one line.
    fn terms_for(&self, line: &OrderedLine<'_>, ledger: &Ledger) -> LineReturnTerms {
        let record = &line.own.record;
        let parts = line.parts.iter().map(|part| (part.line.record, part.each));
        let in_parcels = ledger.in_parcels_with(record, parts);
        // A shop sends `after_shipment` for a whole parcel, also for a line that never ships, such
        // as the gift card that paid for it. Such a line takes a plain return instead.
        let after_shipment = self.after_shipment && (record.ships() || in_parcels > 0);
        LineReturnTerms {
            options: ReturnOptions { write_off: self.write_off, after_shipment, lines: false },
            units_max: if after_shipment { in_parcels } else { record.unshipped() },
        }
    }
}

/// Returns the seats that a return names, as bits in its line's list. `local` is the line, unless
/// it is distant.
fn named_seats(returned: &ChangedUnits, local: Option<&HoldRef<'_>>) -> Checked<Option<u64>> {
    let Some(ids) = &returned.units else { return Ok(None) };
    let Some(hold) = local else {
        return invalid("units", "must be left out: the item has no named units");
    };
    let (named, _) = hold.unit_bits(ids, returned.quantity)?;
    Ok(Some(named))
}

/// Returns a line as it will be after these returns.
fn after_returns<'a>(mut line: LineRecord<'a>, returns: &'a [LineReturn]) -> LineRecord<'a> {
    for returned in returns.iter().filter(|returned| returned.number == line.number) {
        HoldEffect::Return { units: returned.units }.on(&mut line.record);
        line.record.parts = returned.parts.borrowed();
    }
    line
}

/// Restates the refusal of a return as one of the element `index` of `returns`.
fn of_return(mut answer: Box<Answer>, index: usize) -> Box<Answer> {
    if let Answer::Refused(Refusal::Invalid { field, .. }) = &mut *answer {
        // The check of seats may blame `key`, which an element of `returns` does not have.
        let name = if field == "key" { "units" } else { field.as_str() };
        *field = format!("returns.{index}.{name}");
    }
    answer
}
