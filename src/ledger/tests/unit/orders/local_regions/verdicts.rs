//! The calls that the model grants, and those that it refuses.

use super::calls::Call;
use super::model::RegionModel;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Granted,
    Refused,
    /// The rules allow both, such as for a unit that several floors lack.
    Either,
}

impl Verdict {
    fn granted_if(is_granted: bool) -> Verdict {
        if is_granted { Verdict::Granted } else { Verdict::Refused }
    }

    pub(super) fn allows(self, is_granted: bool) -> bool {
        self == Verdict::Either || self == Verdict::granted_if(is_granted)
    }
}

impl RegionModel {
    pub(super) fn verdict(&self, call: &Call) -> Verdict {
        let is_closed =
            |region: &Option<usize>| region.is_some_and(|it| self.regions[it].is_closed);
        match call {
            Call::Deliver { region, .. } | Call::Remove { region, .. } if is_closed(region) => {
                Verdict::Either
            }
            Call::Remove { units, region } => self.of_removal(*units, *region),
            Call::Protect { region, .. } => self.of_protection(*region),
            Call::Layout(plans) => {
                let mut old = self.regions.iter().zip(plans).enumerate();
                Verdict::granted_if(old.all(|(at, (region, plan))| {
                    plan.quota == 0 || plan.quota >= region.quota.min(self.taken(at))
                }))
            }
            Call::Deliver { .. } | Call::Count(_) | Call::Collapse => Verdict::Granted,
            _ => self.of_buyer(call),
        }
    }

    /// A write-off may count before or after the new lines of its call.
    fn of_buyer(&self, call: &Call) -> Verdict {
        // After a collapse, the lines of all regions share one credit.
        let names_closed = call.wishes().iter().any(|wish| self.regions[wish.region].is_closed);
        if self.is_collapsed && names_closed && call.purchase().is_some() {
            return Verdict::Either;
        }
        let mut next = self.clone();
        next.apply(call);
        let before = self.each(RegionModel::taken);
        let after = next.each(RegionModel::taken);
        let Some(back) = call.write_off() else { return self.of_trade(&before, &after) };
        let region = self.purchases[back.purchase].lines[back.line].region;
        let mut without = before.clone();
        let mut with = after.clone();
        without[region] -= back.units;
        with[region] += back.units;
        let first = self.of_trade(&without, &after);
        let last = self.of_trade(&before, &with);
        if first == last { first } else { Verdict::Either }
    }

    /// Judges a change of the units that each region has taken. This is the law.
    fn of_trade(&self, before: &[u64], after: &[u64]) -> Verdict {
        let buyers = Vec::from_iter((0..after.len()).filter(|at| after[*at] > before[*at]));
        let takes_no_more = after.iter().sum::<u64>() <= before.iter().sum();
        if buyers.is_empty() || (self.is_collapsed && takes_no_more) {
            return Verdict::Granted;
        }
        if buyers.iter().any(|at| self.regions[*at].is_closed) {
            return Verdict::Refused;
        }
        let offered = self.free() + before.iter().sum::<u64>();
        let Some(left) = offered.checked_sub(after.iter().sum()) else { return Verdict::Refused };
        let need = |at: usize| self.regions[at].floor.saturating_sub(after[at]);
        let of_others = (0..after.len()).filter(|at| buyers != [*at]).map(need);
        if left >= of_others.sum() {
            // The units that another region gives back may cover a shortage first.
            return if self.balance() < 0 { Verdict::Either } else { Verdict::Granted };
        }
        let exceeds_floor = buyers.iter().any(|at| after[*at] > self.regions[*at].floor);
        if exceeds_floor { Verdict::Refused } else { Verdict::Either }
    }

    /// A tracked item takes every removal. Any other loses only free units, and a named region only
    /// those that it can buy.
    fn of_removal(&self, units: u64, region: Option<usize>) -> Verdict {
        if self.allowance.is_some() {
            return Verdict::Granted;
        }
        let Some(region) = region else { return Verdict::granted_if(units <= self.free()) };
        let before = self.each(RegionModel::taken);
        let mut after = before.clone();
        after[region] += units;
        self.of_trade(&before, &after)
    }

    /// The floors must fit the total. A shortage may take the new units before the total rises.
    fn of_protection(&self, region: usize) -> Verdict {
        if self.regions[region].is_closed || self.total as i64 != self.units {
            return Verdict::Either;
        }
        let floors: u64 = self.regions.iter().map(|it| it.floor).sum();
        let above_floor = self.taken(region).saturating_sub(self.regions[region].floor);
        Verdict::granted_if(floors + above_floor <= self.total)
    }
}
