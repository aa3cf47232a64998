//! Looks ahead for requests: which wish to serve first, and whether one can ever be met.
//!
//! No entry depends on these results, so they are no part of a schema version.

use super::{HOLD_UNITS_MAX, Hall, Section, UnitChoice, UnitFilter, UnitIds, UnitNumber};
use crate::{Ledger, LogIndex, NameRef};

/// The most orders that are tried for one set of wishes.
const ORDERS_MAX: usize = 8;

/// A request for units of one item.
#[derive(Debug, Clone, Copy)]
pub struct UnitWish<'a> {
    pub(crate) choice: Option<&'a UnitChoice>,
    pub(crate) quantity: u64,
}

/// A copy of a hall's sections in which taken units are blocked. A search in it needs no lock on
/// the ledger.
#[derive(Debug)]
pub struct HallCopy(Vec<Section>);

impl HallCopy {
    /// Returns an order in which all wishes are met, as each wish's index and units.
    pub fn serving_order(self, wishes: &[UnitWish<'_>]) -> Option<Vec<(usize, UnitIds)>> {
        let mut hall = Hall::of(self.0)?;
        let order = hall.block_for_all(wishes)?;
        let ids = |units: Vec<UnitNumber>| {
            UnitIds(units.iter().map(|unit| hall.id_of(*unit)).collect::<Vec<_>>().join("\n"))
        };
        Some(order.into_iter().map(|(at, units)| (at, ids(units))).collect())
    }
}

impl Hall {
    /// Returns how many units a wish could get once every hold has ended. Stops counting when they
    /// suffice.
    pub(crate) fn attainable(&self, wish: UnitWish<'_>) -> u64 {
        let filter = match wish.choice {
            Some(UnitChoice::Named(ids)) => {
                let units = ids.iter().filter_map(|id| self.unit(id));
                let may_be_free = |it: &UnitNumber| {
                    let position = it.position();
                    self.sections[it.section()].unsold_runs(position..position + 1).count() > 0
                };
                return units.filter(may_be_free).count() as u64;
            }
            Some(UnitChoice::Best(filter)) => &**filter,
            None => &UnitFilter::default(),
        };
        let runs = self.matching_rows(filter).flat_map(|(section, row)| {
            section.unsold_runs(section.positions(row)).map(|run| run.len() as u64)
        });
        let mut units = 0;
        for run in runs {
            units = if filter.adjacent { units.max(run) } else { units + run };
            if units >= wish.quantity {
                break;
            }
        }
        units
    }

    /// Counts the unsold units that a wish passes over because they are on request.
    pub(crate) fn withheld(&self, choice: Option<&UnitChoice>) -> u64 {
        if !self.has_on_request() {
            return 0;
        }
        let filter = match choice {
            Some(UnitChoice::Named(_)) => return 0,
            Some(UnitChoice::Best(filter)) => &**filter,
            None => &UnitFilter::default(),
        };
        let rows = self.withheld_rows(filter);
        let runs = rows.flat_map(|(section, row)| section.unsold_runs(section.positions(row)));
        runs.map(|run| run.len() as u64).sum()
    }

    /// Finds an order in which all wishes are met: the given one, or else one that begins with the
    /// named units and the wishes that were left without. Returns each wish's index and units.
    fn block_for_all(&mut self, wishes: &[UnitWish<'_>]) -> Option<Vec<(usize, Vec<UnitNumber>)>> {
        let mut order: Vec<usize> = (0..wishes.len()).collect();
        for _ in 0..ORDERS_MAX {
            let served: Vec<_> =
                order.iter().map_while(|at| Some((*at, self.block_for(wishes[*at])?))).collect();
            let Some(&unmet) = order.get(served.len()) else { return Some(served) };
            for (_, units) in &served {
                self.change(units, LogIndex(0), Section::unblock);
            }
            let is_named = |at: usize| matches!(wishes[at].choice, Some(UnitChoice::Named(_)));
            let priority = |at: &usize| (!is_named(*at), *at != unmet);
            if order.is_sorted_by_key(priority) {
                break;
            }
            order.sort_by_key(priority);
        }
        None
    }

    /// Chooses a wish's units as a placement would, and blocks them. The hall has no buyers.
    fn block_for(
        &mut self,
        UnitWish { choice, quantity }: UnitWish<'_>,
    ) -> Option<Vec<UnitNumber>> {
        let size = usize::try_from(quantity).ok().filter(|it| *it <= HOLD_UNITS_MAX)?;
        let units = match choice {
            Some(UnitChoice::Named(ids)) => self.resolve(ids, quantity).ok()?,
            Some(UnitChoice::Best(filter)) => self.best(filter, size).ok()?,
            None => self.best(&UnitFilter::default(), size).ok()?,
        };
        if units.iter().any(|it| self.sections[it.section()].is_blocked(it.position())) {
            return None;
        }
        self.change(&units, LogIndex(0), Section::block);
        Some(units)
    }
}

impl Ledger {
    /// Copies an item's hall with the units that are free now.
    pub fn hall_now(&self, name: NameRef<'_>) -> Option<HallCopy> {
        self.copy_hall(name, true)
    }

    /// Copies an item's hall with the units that are free once every hold has ended.
    pub fn hall_without_holds(&self, name: NameRef<'_>) -> Option<HallCopy> {
        self.copy_hall(name, false)
    }

    fn copy_hall(&self, name: NameRef<'_>, held_is_taken: bool) -> Option<HallCopy> {
        let sections = self.hall(self.named(name)?.0)?.sections.iter();
        Some(HallCopy(sections.map(|it| it.with_taken_blocked(held_is_taken)).collect()))
    }
}
