//! The calls of buyers and operators, in the model's terms, and their random choice.
//!
//! A region is an index of [`REGIONS`]. A purchase is a single hold or an order, by its number.

use super::model::{RegionModel, Stage};
use super::*;

/// A line that a call asks for.
#[derive(Debug, Clone, Copy)]
pub(super) struct Wish {
    pub(super) region: usize,
    pub(super) units: u64,
    pub(super) is_kit: bool,
}

/// Sold units that come back.
#[derive(Debug, Clone, Copy)]
pub(super) struct Back {
    pub(super) purchase: usize,
    pub(super) line: usize,
    pub(super) units: u64,
    pub(super) options: ReturnOptions,
}

#[derive(Debug, Clone)]
pub(super) enum Call {
    Hold(Wish),
    Order(Vec<Wish>),
    /// Confirms a purchase, late if need be.
    Confirm(usize),
    Release(usize),
    Edit(usize, Vec<Wish>),
    /// Replaces a single hold, within its region.
    Replace(usize, Wish),
    Change(usize, Option<Back>, Vec<Wish>),
    Exchange(Back, Vec<Wish>),
    Return(Back),
    Ship(usize),
    Deliver {
        units: u64,
        region: Option<usize>,
    },
    Protect {
        units: u64,
        region: usize,
    },
    Remove {
        units: u64,
        region: Option<usize>,
    },
    Count(ShelfReport),
    /// The plans of the first three regions, or of all.
    Layout(Vec<RegionPlan>),
    Collapse,
}

impl Call {
    /// Returns the earlier purchase that the call names.
    pub(super) fn purchase(&self) -> Option<usize> {
        match self {
            Call::Confirm(at) | Call::Release(at) | Call::Ship(at) => Some(*at),
            Call::Edit(at, _) | Call::Replace(at, _) | Call::Change(at, ..) => Some(*at),
            Call::Exchange(back, _) | Call::Return(back) => Some(back.purchase),
            _ => None,
        }
    }

    /// Returns the lines that the call adds.
    pub(super) fn wishes(&self) -> &[Wish] {
        match self {
            Call::Hold(wish) | Call::Replace(_, wish) => std::slice::from_ref(wish),
            Call::Order(wishes) | Call::Edit(_, wishes) => wishes,
            Call::Change(_, _, wishes) | Call::Exchange(_, wishes) => wishes,
            _ => &[],
        }
    }

    pub(super) fn back(&self) -> Option<Back> {
        match self {
            Call::Change(_, back, _) => *back,
            Call::Exchange(back, _) | Call::Return(back) => Some(*back),
            _ => None,
        }
    }

    pub(super) fn write_off(&self) -> Option<Back> {
        self.back().filter(|back| back.options.write_off)
    }

    pub(super) fn kind(&self, model: &RegionModel) -> &'static str {
        match self {
            Call::Hold(_) => "hold",
            Call::Order(_) => "order",
            Call::Confirm(at) if model.purchases[*at].stage == Stage::Expired => "late confirm",
            Call::Confirm(_) => "confirm",
            Call::Release(_) => "release",
            Call::Edit(..) => "edit",
            Call::Replace(..) => "replacement",
            Call::Change(..) => "change",
            Call::Exchange(..) => "exchange",
            Call::Return(back) if back.options.write_off => "write-off",
            Call::Return(_) => "return",
            Call::Ship(_) => "shipment",
            Call::Deliver { .. } => "delivery",
            Call::Protect { .. } => "protected delivery",
            Call::Remove { .. } => "removal",
            Call::Count(_) => "count",
            Call::Layout(_) => "layout",
            Call::Collapse => "collapse",
        }
    }
}

/// Chooses calls that suit the model's state.
pub(super) struct CallDraw<'a> {
    pub(super) model: &'a RegionModel,
    pub(super) random: &'a mut Random,
}

impl CallDraw<'_> {
    /// Draws a new purchase, or the next call for an earlier one.
    pub(super) fn of_buyer(&mut self) -> Call {
        let purchases = self.model.purchases.iter().enumerate();
        let open = Vec::from_iter(purchases.filter(|(_, it)| it.is_open()).map(|(at, _)| at));
        if !open.is_empty() && self.random.chance(68) {
            let at = *self.random.pick(&open);
            return match self.model.purchases[at].stage {
                Stage::Paid => self.after_sale(at),
                _ => self.before_sale(at),
            };
        }
        if self.random.chance(40) { Call::Hold(self.wish()) } else { Call::Order(self.wishes()) }
    }

    fn before_sale(&mut self, at: usize) -> Call {
        let purchase = &self.model.purchases[at];
        match self.random.below(10) {
            0..2 => Call::Release(at),
            _ if purchase.is_dormant && purchase.stage == Stage::Expired => Call::Release(at),
            _ if purchase.is_dormant => Call::Confirm(at),
            2..5 if purchase.is_order => Call::Edit(at, self.successors(at)),
            2..5 => Call::Replace(at, self.wish_in(purchase.lines[0].region)),
            _ => Call::Confirm(at),
        }
    }

    fn after_sale(&mut self, at: usize) -> Call {
        let purchase = &self.model.purchases[at];
        let back = self.back(at);
        match self.random.below(10) {
            0..2 if purchase.has_units_to_ship() => Call::Ship(at),
            _ if purchase.is_dormant => Call::Return(back),
            2..5 if purchase.is_order => {
                Call::Change(at, self.random.chance(75).then_some(back), self.successors(at))
            }
            5..7 => Call::Exchange(back, self.successors(at)),
            _ => Call::Return(back),
        }
    }

    fn back(&mut self, purchase: usize) -> Back {
        let lines = self.model.purchases[purchase].lines.iter().enumerate();
        let sold = Vec::from_iter(lines.filter(|(_, line)| line.sold > 0));
        let (line, state) = *self.random.pick(&sold);
        let after_shipment = state.with_buyer > 0;
        let most = if after_shipment { state.with_buyer } else { state.sold };
        let units = if self.random.chance(60) { most } else { 1 + self.random.below(most) };
        let options =
            ReturnOptions { write_off: self.random.chance(25), after_shipment, ..RESTOCK };
        Back { purchase, line, units, options }
    }

    fn region(&mut self) -> usize {
        self.random.below(self.model.regions.len() as u64) as usize
    }

    pub(super) fn wish(&mut self) -> Wish {
        let region = self.region();
        self.wish_in(region)
    }

    /// Often asks for all that the region can buy, or for one more.
    fn wish_in(&mut self, region: usize) -> Wish {
        let units = match self.random.below(10) {
            0..3 => self.model.beyond_other_floors(region) + self.random.below(2),
            _ => 1 + self.random.below(3),
        };
        Wish { region, units: units.max(1), is_kit: false }
    }

    fn wishes(&mut self) -> Vec<Wish> {
        let mut wishes = Vec::from_iter((0..=self.random.below(3)).map(|_| self.wish()));
        if self.random.chance(20) {
            wishes[0] = Wish { is_kit: true, ..self.wish_in(0) };
        }
        wishes
    }

    /// Draws new lines, or moves one of a purchase's own lines to any region.
    fn successors(&mut self, at: usize) -> Vec<Wish> {
        if self.random.chance(50) {
            return self.wishes();
        }
        let lines = self.model.purchases[at].lines.iter().take(3);
        let mut wishes = Vec::from_iter(lines.map(|line| line.wish()));
        wishes[0] = Wish { region: self.region(), is_kit: false, ..wishes[0] };
        wishes
    }

    pub(super) fn of_operator(&mut self) -> Call {
        let units = 1 + self.random.below(5);
        let region = self.region();
        let has_floors = self.model.regions.len() > 1 && !self.model.is_collapsed;
        let named = self.random.chance(50).then_some(region);
        match self.random.below(40) {
            0 if has_floors => Call::Collapse,
            1..6 if has_floors => Call::Protect { units, region },
            6..18 if !self.model.is_collapsed => Call::Layout(self.plans()),
            18..24 => Call::Remove { units, region: named },
            24..30 => Call::Count(self.report()),
            _ => Call::Deliver { units, region: named },
        }
    }

    /// Finds about as many units as are promised, or as are expected.
    pub(super) fn report(&mut self) -> ShelfReport {
        let shipped = self.model.shipped();
        let base = if self.random.chance(50) { self.model.all_taken() } else { self.model.total };
        let on_hand = (base - shipped + self.random.below(8)).saturating_sub(4) as i64;
        let allowance = self.random.chance(35).then(|| self.random.below(9) as i64 - 2);
        let is_counted = allowance.is_none() || self.random.chance(50);
        ShelfReport { counted: is_counted.then_some(CountedUnits { on_hand, shipped }), allowance }
    }

    /// Deals the total out anew, at times without regard to the units that are taken.
    pub(super) fn plans(&mut self) -> Vec<RegionPlan> {
        let count = self.model.regions.len().max(3 + usize::from(self.random.chance(40)));
        let mut quotas = vec![0; count];
        if self.random.chance(60) {
            quotas = Vec::from_iter((0..count).map(|region| self.model.taken(region)));
        }
        let mut left = self.model.total.saturating_sub(quotas.iter().sum());
        while left > 0 {
            let units = 1 + self.random.below(left.min(4));
            quotas[self.random.below(count as u64) as usize] += units;
            left -= units;
        }
        if self.random.chance(20) {
            let closed = self.region();
            let heir = self.region();
            let quota = std::mem::take(&mut quotas[closed]);
            quotas[heir] += quota;
        }
        let plan = |quota: u64| {
            let floor = self.random.below(2 * quota + 1).min(quota);
            RegionPlan { quota, floor: if self.random.chance(30) { 0 } else { floor }, buckets: 1 }
        };
        quotas.into_iter().map(plan).collect()
    }
}
