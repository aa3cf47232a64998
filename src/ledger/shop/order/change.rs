//! The change of a paid order: its lines give units back, and further lines are sold.
//!
//! The order keeps its id, and its lines their numbers. The head's `CartPart` and `Expansion` stay
//! those of the purchase as it was paid, which retries and files of paid sales are compared with.
//! [`OrderChanges`] has the later lines.
//!
//! The returned units are a credit, as in an exchange (`handover.rs`). Write-offs come last,
//! because one may remove free units that the new lines count on.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::ORDER_LINES_MAX;
use super::handover::OrderHandover;
use super::shipping::ShippedLines;
use super::typed::{LineRecord, OrderRef, OrderedLine};
use crate::holds::hold::transitions::HoldEffect;
use crate::holds::hold::view::hold_view;
use crate::holds::record::parts::{OwnedParts, PartTag, RecordPart};
use crate::holds::record::{HoldRecord, NO_OP_RECEIPTS_MAX, OperationReceipt, RecordStatus};
use crate::shop::cart::line_check::Exemptions;
use crate::shop::cart::local::LocalItems;
use crate::shop::cart::new_lines::NewLines;
use crate::shop::cart::{
    CartPart, LinePart, LineSite, ReturnDebt, ReturnTotals, WholeLine, check_size,
};
use crate::shop::shelf::shipments::{CameBack, NeverShips, Shipped};
use crate::validate::{self, Checked, invalid, refuse, require};
use crate::{
    Answer, BucketRef, ChangeOrder, ChangedUnits, Demand, HoldId, HoldView, Ledger, LineSelector,
    Mode, PlacePlan, Refusal, ReturnOptions, UnixMs,
};

/// The advice for an order that cannot take a change.
pub(crate) const SECOND_ORDER: &str =
    "Place a second order with the same `reference`, and return units by the ids of their lines";

/// The record part of a changed order.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderChanges {
    pub count: u8,
    /// The lines that follow those of the placement.
    pub lines: Vec<AppendedLine>,
}

impl RecordPart for OrderChanges {
    const TAG: PartTag = PartTag::Changes;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppendedLine {
    pub(crate) site: LineSite,
    pub(crate) is_part: bool,
}

/// The record part of an appended line: the number of its change, from 1.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct AddedBy(pub(crate) u8);

impl RecordPart for AddedBy {
    const TAG: PartTag = PartTag::AddedBy;
}

impl HoldView {
    pub(crate) fn appended_lines(&self) -> &[AppendedLine] {
        self.facts.as_ref().and_then(|facts| facts.changes.as_ref()).map_or(&[], |it| &it.lines)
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

    /// Adds the receipt of a change, if need be in the place of those that a sale can do without.
    pub(crate) fn remember_change(&mut self, receipt: OperationReceipt) {
        if self.receipts_used() >= NO_OP_RECEIPTS_MAX {
            self.operations = self.operations.of_returns();
        }
        self.remember(receipt);
    }
}

#[derive(Debug)]
struct LineReturn {
    id: HoldId,
    number: usize,
    units: u64,
    options: ReturnOptions,
    /// The line's parts after this return and the earlier ones.
    parts: OwnedParts,
}

#[derive(Debug)]
pub(crate) struct OrderChangePlan {
    /// The returns of the lines on this shard.
    returns: Vec<LineReturn>,
    /// The requested lines and their parts.
    lines: Vec<WholeLine>,
    /// Has the head's new parts, the credits, and the plans of the lines.
    head: PlacePlan,
    exemptions: Exemptions,
}

impl OrderChangePlan {
    /// See [`PlacePlan::needs`].
    pub(crate) fn needs(&self) -> impl Iterator<Item = (BucketRef, u64)> {
        self.head.needs()
    }
}

impl Ledger {
    /// Checks a change of a settled order, whatever its key.
    pub(crate) fn plan_change(
        &self,
        order @ OrderRef { head }: OrderRef<'_>,
        change: &ChangeOrder,
    ) -> Checked<OrderChangePlan> {
        let exemptions = if change.may_record && head.item.record.mode == Mode::Paused {
            Exemptions::RecordedSale
        } else {
            self.check_not_paused(head.item).map(|()| Exemptions::None)?
        };
        if head.record.confirmed == 0 {
            return self.ended(&self.sale_instead_of(head)?.unwrap_or(*head));
        } else if !order.acts_at_once(self) {
            return invalid(
                "id",
                &format!("names an order with an item on several shards. {SECOND_ORDER}"),
            );
        }
        let known = order.lines(self, order.check_carried(self, change.carried.as_deref())?);
        // A line that is gone may have been sold.
        let lacks_line = known.iter().flat_map(OrderedLine::holds).count() < order.line_count();
        if known.iter().all(|line| line.own.record.sold == 0)
            && !(lacks_line && head.record.sold > 0)
        {
            return refuse(Refusal::Emptied { hold: self.view_of(head) });
        }
        let (mut returns, credits) = self.plan_returns(order, &known, &change.returns)?;
        let mut distant = order.distant();
        for it in returns.extract_if(.., |it| self.hold_at(it.id.address()).is_none()) {
            distant.raise(it.number, |totals| totals.add_return(it.units, it.options));
        }
        let (lines, expansion) = self.with_parts(&change.tenant, &change.lines);
        let too_many = format!(
            "must be fewer: an order has room for at most 100, with its earlier lines and the \
             parts of bundles. {SECOND_ORDER}"
        );
        require(
            order.line_count().saturating_add(lines.len()) <= ORDER_LINES_MAX,
            "lines",
            &too_many,
        )?;
        let new = NewLines {
            tenant: &change.tenant,
            buyer: head.record.buyer,
            reference: head.record.reference,
            lines: &lines,
            first: order.line_count() as u8,
            expansion: Some(&expansion),
            renews: None,
            referrals: &change.referrals,
            exemptions,
        };
        let mut plan = PlacePlan::new(head.location, Demand::default());
        plan.handover = Some(Box::new(credits));
        let planned = LocalItems::of(self).terms_of(new, Some("a change")).and_then(|mut terms| {
            self.plan_lines(new, &mut terms, &mut plan).map(|()| terms.sites)
        });
        let sites = planned.map_err(|answer| expansion.blame_bundle(answer, change.lines.len()))?;
        let mut changes = order.changes();
        changes.count = changes.count.saturating_add(1);
        let appended = |(at, site)| AppendedLine { site, is_part: at >= change.lines.len() };
        changes.lines.extend(sites.into_iter().enumerate().map(appended));
        plan.lines.iter_mut().for_each(|line| line.parts.set(&AddedBy(changes.count)));
        plan.parts = self.parts_after_change(order, &changes, &plan.lines);
        distant.store(&mut plan.parts)?;
        let after = HoldRecord { parts: plan.parts.borrowed(), ..head.record };
        let fits = (lines.is_empty() && !distant.is_owed)
            || (after.has_room_for_change() && check_size(&plan.parts).is_ok());
        require(
            fits,
            "lines",
            &format!("must be fewer: the order's record is full. {SECOND_ORDER}"),
        )?;
        Ok(OrderChangePlan { returns, lines, head: plan, exemptions })
    }

    fn parts_after_change(
        &self,
        order: OrderRef<'_>,
        changes: &OrderChanges,
        lines: &[PlacePlan],
    ) -> OwnedParts {
        let record = &order.head.record;
        // A recovery would deliver the return of the whole order again, to the new lines too.
        let mut parts = record.parts.without::<ReturnDebt>();
        if record.sold == 0 || lines.iter().any(|line| !line.parts.borrowed().has::<NeverShips>()) {
            parts = parts.borrowed().without::<Shipped>().borrowed().without::<CameBack>();
        }
        if let shipped @ 1.. = order.shipped_lines() {
            parts.set(&ShippedLines(shipped));
        }
        if let Some(until) = self.kept_for_retry(order.head) {
            parts.set(&until);
        }
        parts.borrowed().with(changes)
    }

    /// Checks the returns in the sequence in which they act, and sums their credits.
    fn plan_returns(
        &self,
        order: OrderRef<'_>,
        lines: &[OrderedLine<'_>],
        returns: &[ChangedUnits],
    ) -> Checked<(Vec<LineReturn>, OrderHandover)> {
        let (mut plans, mut credits) = (Vec::new(), OrderHandover::default());
        let mut sorted = Vec::from_iter(returns.iter().enumerate());
        sorted.sort_by_key(|(_, returned)| returned.write_off);
        let mut bundles = BTreeMap::new();
        for (index, returned) in sorted {
            let checked = self.select_line(lines, returned).and_then(|line| {
                bundles.extend((!line.parts.is_empty()).then_some((line.own.number, line.own)));
                let line =
                    OrderedLine { own: after_returns(line.own, &plans), parts: line.parts.clone() };
                self.plan_line_return(order, &line, returned, &mut credits)
            });
            plans.push(checked.map_err(|answer| of_return(answer, index))?);
        }
        let early = &plans[..plans.partition_point(|it| !it.options.write_off)];
        for bundle in bundles.into_values() {
            let parts_after = |returns| {
                let bundle = after_returns(bundle, returns).local(self);
                bundle.map(|it| self.returning_parts(&it)).unwrap_or_default()
            };
            // A write-off restocks a part that never ships, but only after the new lines are sold.
            let mut in_time = parts_after(early).into_iter();
            for (part, back) in parts_after(&plans) {
                let restocked = in_time.next().map_or(0, |it| it.1.restocked).min(back.restocked);
                let written_off = back.units().saturating_sub(restocked);
                credits.add(&part, ReturnTotals { restocked, written_off }, part.record.buyer);
            }
        }
        Ok((plans, credits))
    }

    /// Finds the line of a return. Of several lines of an item, only one may have such units.
    fn select_line<'a>(
        &self,
        lines: &'a [OrderedLine<'a>],
        returned: &ChangedUnits,
    ) -> Checked<&'a OrderedLine<'a>> {
        let (field, is_named): (_, &dyn Fn(HoldId) -> bool) = match &returned.line {
            LineSelector::Item(item) => ("item", &move |id| {
                self.live_item((id.home, id.item)).is_some_and(|it| it.record.name.item == *item)
            }),
            LineSelector::Hold(named) => ("hold", &move |id| id == *named),
        };
        let named = || lines.iter().filter(|it| is_named(it.own.id) && !it.own.record.is_part());
        let has_seats = |line: &LineRecord<'_>| {
            returned.units.as_ref().is_none_or(|ids| {
                let bits =
                    line.local(self).and_then(|it| it.unit_bits(ids, returned.quantity).ok());
                bits.is_some_and(|(bits, kept)| bits & !kept == 0)
            })
        };
        let able = Vec::from_iter(
            named().filter(|it| returned.terms_for(it, self).1 > 0 && has_seats(&it.own)),
        );
        if able.len() > 1 {
            let ids = Vec::from_iter(able.iter().map(|line| line.own.id.to_string()));
            return invalid(
                field,
                &format!("is in several lines. Name one in `hold` instead: {}", ids.join(", ")),
            );
        }
        // Without an able line, the nearest one explains the refusal.
        let nearest = || named().max_by_key(|it| (has_seats(&it.own), it.own.record.sold));
        let rule = "must be that of one of the order's `lines`. A part comes back with its bundle";
        able.first().copied().or_else(nearest).map_or_else(|| invalid(field, rule), Ok)
    }

    /// A distant line has no seats, and gives the new lines no units.
    fn plan_line_return(
        &self,
        order: OrderRef<'_>,
        line: &OrderedLine<'_>,
        returned: &ChangedUnits,
        credits: &mut OrderHandover,
    ) -> Checked<LineReturn> {
        let (LineRecord { number, id, record }, local) = (line.own, line.own.local(self));
        let (units, (options, most), sold) =
            (returned.quantity, returned.terms_for(line, self), record.sold);
        validate::quantity("quantity", units)?;
        let rule = "must be left out: the item has no named units";
        require(local.is_some() || returned.units.is_none(), "units", rule)?;
        let named = returned.units.as_ref().zip(local).map(|(ids, it)| it.unit_bits(ids, units));
        let named = named.transpose()?.map(|(bits, _)| bits);
        if named.is_none() && units > sold {
            return invalid("quantity", &format!("must be at most {sold}, the line's sold units"));
        }
        let back = ReturnTotals::of(units, options.write_off);
        let parts = if let Some(line) = &local {
            let seats = line.return_units(units, named)?;
            options.check_units(units, most, || self.view_of(line))?;
            self.check_returnable(line, units, options)?;
            let parts = self.parts_after_return(line, seats, back, options);
            let seats = line.handed_over(parts.as_ref()).filter(|_| !options.write_off);
            credits.add(line, back, record.buyer).seats.extend(seats);
            parts
        } else {
            options.check_units(units, most, || self.distant_view(order, line.own))?;
            self.totals_after_return(&record, None, back, options)
        };
        // A part that has shipped ahead of its bundle may stay sold.
        let follows = |(part, each): &&(LineRecord<'_>, u64)| {
            part.record.sold >= sold.saturating_mul(*each)
                && (options.after_shipment || part.record.unshipped() >= most.saturating_mul(*each))
        };
        for (LineRecord { id, .. }, each) in
            line.parts.iter().filter(follows).chain([&(line.own, 1)])
        {
            if self.live_item((id.home, id.item)).is_some_and(|it| it.is_dormant(id.address().0)) {
                credits.add_dormant(*id, units.saturating_mul(*each));
            }
        }
        let parts = parts.unwrap_or_else(|| record.parts.owned());
        Ok(LineReturn { id, number, units, options, parts })
    }

    fn distant_view(&self, OrderRef { head }: OrderRef<'_>, line: LineRecord<'_>) -> Box<HoldView> {
        let (id, record) = (line.id, HoldRecord { buyer: head.record.buyer, ..line.record });
        let Some(item) = self.live_item((id.home, id.item)) else { return self.view_of(head) };
        let (name, region) = (item.record.name.clone(), item.region_name(id.region));
        let mut view = hold_view(id, name, &region, &record, self.now());
        view.set_facts(record.own_facts(self.now()));
        view
    }

    /// Applies a change that was planned after the sweep for its units.
    pub(crate) fn change_order(
        &mut self,
        change: &ChangeOrder,
        mut plan: OrderChangePlan,
        receipt: OperationReceipt,
    ) -> Answer {
        let at = change.order.address();
        if plan.exemptions == Exemptions::RecordedSale {
            plan.needs().for_each(|need| self.cover_need(need));
        }
        self.take_back_all(plan.returns.iter().filter(|it| !it.options.write_off));
        self.append_lines(change, &mut plan);
        self.take_back_all(plan.returns.iter().filter(|it| it.options.write_off));
        self.change_at(at, Some(&plan.head.parts), |head| {
            (head.status, head.sold) = (RecordStatus::Sold, head.confirmed);
            head.remember_change(receipt);
        });
        self.schedule_forgetting(at.0);
        self.answer_with_lines(at)
    }

    fn take_back_all<'a>(&mut self, returns: impl Iterator<Item = &'a LineReturn>) {
        for LineReturn { id, units, options, parts, .. } in returns {
            self.return_at(id.address(), *units, *options, Some(parts));
            self.settle_at_once(id.address());
        }
    }

    fn append_lines(&mut self, change: &ChangeOrder, plan: &mut OrderChangePlan) -> Option<()> {
        let head = self.head_at(change.order.address())?;
        let [buyer, reference] =
            [head.record.buyer, head.record.reference].map(|it| it.map(str::to_owned));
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
        self.insert_lines(new, link, &mut plan.head.lines, |ledger, at| {
            ledger.sell_at(at);
            ledger.schedule_forgetting(at.0);
        })
    }
}

impl ChangedUnits {
    /// Returns the options for a line, and the most units that they can take. A shop sends one
    /// option for a whole parcel, also for the gift card that paid for it.
    fn terms_for(&self, line: &OrderedLine<'_>, ledger: &Ledger) -> (ReturnOptions, u64) {
        let (record, parts) = (&line.own.record, line.parts.iter().map(|it| (it.0.record, it.1)));
        let out = ledger.in_parcels_with(record, parts);
        let after_shipment = self.after_shipment && (record.ships() || out > 0);
        let options = ReturnOptions { write_off: self.write_off, after_shipment, lines: false };
        (options, if after_shipment { out } else { record.unshipped() })
    }
}

/// Returns a line as it will be after these returns.
fn after_returns<'a>(mut line: LineRecord<'a>, returns: &'a [LineReturn]) -> LineRecord<'a> {
    for LineReturn { units, parts, .. } in returns.iter().filter(|it| it.number == line.number) {
        HoldEffect::Return { units: *units }.on(&mut line.record);
        line.record.parts = parts.borrowed();
    }
    line
}

/// Restates the refusal of a return as one of an element of `returns`.
fn of_return(mut answer: Box<Answer>, index: usize) -> Box<Answer> {
    if let Answer::Refused(Refusal::Invalid { field, .. }) = &mut *answer {
        *field =
            format!("returns.{index}.{}", if field == "key" { "units" } else { field.as_str() });
    }
    answer
}
