//! The model: the units of an item, its floors, and each region's held and sold units.
//!
//! It knows no bucket. The rules allow several results for quotas and for floors that must fall, so
//! it takes those from the item's view, once `laws.rs` has checked them.

use super::calls::{Back, Call, Wish};
use super::*;

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Region {
    pub(super) quota: u64,
    pub(super) floor: u64,
    pub(super) is_closed: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    Held { until: u64 },
    Expired,
    Paid,
    Ended,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Line {
    pub(super) region: usize,
    quantity: u64,
    is_kit: bool,
    pub(super) sold: u64,
    /// The sold units that have shipped.
    pub(super) with_buyer: u64,
}

impl Line {
    fn of(Wish { region, units, is_kit }: Wish, stage: Stage) -> Line {
        let sold = if stage == Stage::Paid { units } else { 0 };
        Line { region, quantity: units, is_kit, sold, with_buyer: 0 }
    }

    pub(super) fn wish(&self) -> Wish {
        Wish { region: self.region, units: self.quantity, is_kit: self.is_kit }
    }
}

/// A single hold or an order.
#[derive(Debug, Clone)]
pub(super) struct Purchase {
    pub(super) is_order: bool,
    /// Whether it is older than the collapse. It then takes no units again, and passes none on.
    pub(super) is_dormant: bool,
    pub(super) stage: Stage,
    pub(super) lines: Vec<Line>,
}

impl Purchase {
    pub(super) fn is_open(&self) -> bool {
        match self.stage {
            Stage::Held { .. } | Stage::Expired => true,
            Stage::Paid => self.lines.iter().any(|line| line.sold > 0),
            Stage::Ended => false,
        }
    }

    pub(super) fn has_units_to_ship(&self) -> bool {
        self.lines.iter().any(|line| line.sold > line.with_buyer)
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct RegionModel {
    now: u64,
    /// The units that may be sold in all: the shelf, the shipped units and the allowance.
    pub(super) units: i64,
    /// The item's stored total. It exceeds `units` after a shortage.
    pub(super) total: u64,
    /// Present once the item is tracked.
    pub(super) allowance: Option<i64>,
    /// The units of a transfer from before the upgrade, until they arrive.
    pub(super) in_transit: u64,
    pub(super) is_collapsed: bool,
    pub(super) regions: Vec<Region>,
    pub(super) purchases: Vec<Purchase>,
}

impl RegionModel {
    pub(super) fn new(plans: &[RegionPlan]) -> RegionModel {
        let total = plans.iter().map(|plan| plan.quota).sum();
        let mut model = RegionModel { units: total as i64, total, ..RegionModel::default() };
        model.set_plans(plans);
        model
    }

    fn lines_in(&self, region: usize) -> impl Iterator<Item = (Stage, &Line)> {
        let all = self.purchases.iter().flat_map(|it| it.lines.iter().map(|line| (it.stage, line)));
        all.filter(move |(_, line)| line.region == region)
    }

    pub(super) fn held(&self, region: usize) -> u64 {
        let live = self.lines_in(region).filter(|(stage, _)| matches!(stage, Stage::Held { .. }));
        live.map(|(_, line)| line.quantity).sum()
    }

    pub(super) fn sold(&self, region: usize) -> u64 {
        self.lines_in(region).map(|(_, line)| line.sold).sum()
    }

    pub(super) fn taken(&self, region: usize) -> u64 {
        self.held(region) + self.sold(region)
    }

    /// Returns a figure of each region.
    pub(super) fn each(&self, figure: fn(&RegionModel, usize) -> u64) -> Vec<u64> {
        (0..self.regions.len()).map(|region| figure(self, region)).collect()
    }

    pub(super) fn all_taken(&self) -> u64 {
        self.each(RegionModel::taken).iter().sum()
    }

    pub(super) fn shipped(&self) -> u64 {
        self.purchases.iter().flat_map(|it| &it.lines).map(|line| line.with_buyer).sum()
    }

    /// Returns the units that are neither taken nor in transit. A shortage is negative.
    pub(super) fn balance(&self) -> i64 {
        self.units - (self.all_taken() + self.in_transit) as i64
    }

    /// Returns the free units on sale.
    pub(super) fn free(&self) -> u64 {
        self.balance().max(0).unsigned_abs()
    }

    /// Returns the free units that a region's floor needs.
    pub(super) fn need(&self, region: usize) -> u64 {
        self.regions[region].floor.saturating_sub(self.taken(region))
    }

    pub(super) fn all_needs(&self) -> u64 {
        self.each(RegionModel::need).iter().sum()
    }

    pub(super) fn can_fill_floors(&self) -> bool {
        self.all_needs() <= self.free()
    }

    /// Returns the free units that the other regions' floors do not need.
    pub(super) fn beyond_other_floors(&self, region: usize) -> u64 {
        self.free().saturating_sub(self.all_needs() - self.need(region))
    }

    pub(super) fn wait(&mut self, ms: u64) {
        self.now += ms;
        for purchase in &mut self.purchases {
            if matches!(purchase.stage, Stage::Held { until } if until <= self.now) {
                purchase.stage = Stage::Expired;
            }
        }
    }

    /// Ends the expired purchases, whose receipts do not last.
    pub(super) fn forget_expired(&mut self) {
        let expired = self.purchases.iter_mut().filter(|it| it.stage == Stage::Expired);
        expired.for_each(|purchase| purchase.stage = Stage::Ended);
    }

    /// Applies a call that was granted.
    pub(super) fn apply(&mut self, call: &Call) {
        let fresh = Stage::Held { until: self.now + definition().rules.ttl_ms };
        if let Some(back) = call.back() {
            self.take_back(back);
        }
        match call {
            Call::Hold(_) | Call::Order(_) => self.add(call, fresh),
            Call::Edit(at, _) | Call::Replace(at, _) => {
                let old = std::mem::replace(&mut self.purchases[*at].stage, Stage::Ended);
                self.add(call, if old == Stage::Expired { fresh } else { old });
            }
            Call::Exchange(..) => self.add(call, Stage::Paid),
            Call::Change(at, _, wishes) => {
                self.purchases[*at].lines.extend(wishes.iter().map(|it| Line::of(*it, Stage::Paid)))
            }
            Call::Confirm(at) => {
                self.purchases[*at].stage = Stage::Paid;
                self.purchases[*at].lines.iter_mut().for_each(|line| line.sold = line.quantity);
            }
            Call::Release(at) => self.purchases[*at].stage = Stage::Ended,
            Call::Ship(at) => {
                self.purchases[*at].lines.iter_mut().for_each(|line| line.with_buyer = line.sold)
            }
            Call::Return(_) => {}
            Call::Deliver { units, .. } => self.units += *units as i64,
            Call::Protect { units, region } => self.protect(*units, *region),
            Call::Remove { units, .. } => self.units -= *units as i64,
            Call::Count(report) => self.count(*report),
            Call::Layout(plans) => self.set_plans(plans),
            Call::Collapse => {
                self.is_collapsed = true;
                self.regions.iter_mut().for_each(|region| region.floor = 0);
                self.purchases.iter_mut().for_each(|purchase| purchase.is_dormant = true);
            }
        }
    }

    fn add(&mut self, call: &Call, stage: Stage) {
        let is_order = !matches!(call, Call::Hold(_) | Call::Replace(..));
        let lines = call.wishes().iter().map(|wish| Line::of(*wish, stage)).collect();
        self.purchases.push(Purchase { is_order, is_dormant: false, stage, lines });
    }

    fn take_back(&mut self, Back { purchase, line, units, options }: Back) {
        let line = &mut self.purchases[purchase].lines[line];
        line.sold -= units;
        if options.after_shipment {
            line.with_buyer -= units;
        }
        if options.write_off {
            self.units -= units as i64;
        }
    }

    /// The new units cover a shortage first, and the floor protects the rest.
    fn protect(&mut self, units: u64, region: usize) {
        self.units += units as i64;
        let protected = units.min((self.units - self.all_taken() as i64).max(0).unsigned_abs());
        if protected > 0 {
            self.regions[region].floor = self.taken(region) + self.need(region) + protected;
        }
    }

    fn count(&mut self, ShelfReport { counted, allowance }: ShelfReport) {
        let old_allowance = self.allowance.unwrap_or(0);
        let real = counted.map_or(self.units - old_allowance, |it| it.on_hand + it.shipped as i64);
        let allowance = allowance.unwrap_or(old_allowance);
        self.units = real + allowance;
        self.allowance = Some(allowance);
    }

    fn set_plans(&mut self, plans: &[RegionPlan]) {
        self.regions.resize(plans.len(), Region::default());
        for (region, &RegionPlan { quota, floor, .. }) in self.regions.iter_mut().zip(plans) {
            let is_closed = if quota == region.quota { region.is_closed } else { quota == 0 };
            *region = Region { quota, floor, is_closed };
        }
    }
}
