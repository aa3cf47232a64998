//! Judges one item's waiting list by `docs/guides/waiting.md`, from its holds before and after each
//! entry.
//!
//! The model keeps its own order: that of the entries in which the holds joined. It does not see
//! the order of commands within an entry, so it reports only what no such order can explain.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_ledger::{Found, HoldId, HoldState, HoldView, Ledger, Mode, Query};

use super::side_sale::{holds_in, name_of};
use super::world::World;

/// The item with the list.
pub(super) const LAMP: &str = "lamp";
/// The lifetime of an offer, in ms.
pub(super) const OFFER_MS: u64 = 700;
/// Begins the name of a buyer whose hold is a cart's line. A command ends it, not its deadline.
pub(super) const CART_BUYER: &str = "cart-";
/// The least work that an entry does for a list that has work: the cluster's `sweep_max`.
const STEPS_MIN: u64 = 8;
/// Without faults, the next entry continues a list's work within this time, in ms.
const RESUME_MS_MAX: u64 = 400;

/// A hold after an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct HoldPicture {
    state: HoldState,
    quantity: u64,
    /// The units that the hold keeps from others.
    units: u64,
    expires_at: u64,
}

impl HoldPicture {
    fn of(hold: &HoldView) -> HoldPicture {
        let (state, quantity) = (hold.state, hold.quantity);
        let units = if state == HoldState::Held { quantity } else { hold.sold };
        HoldPicture { state, quantity, units, expires_at: hold.expires_at.0 }
    }
}

/// A place in the list, with the indexes of the entries that began and ended it.
#[derive(Debug, Clone, Copy)]
struct ListPlace {
    joined: u64,
    left: u64,
    quantity: u64,
}

/// The changes of one entry.
#[derive(Debug, Default)]
struct EntryChanges {
    offers: Vec<ListPlace>,
    /// The quantities of new holds that got units at once, and of reacquired ones.
    newcomers: Vec<u64>,
    /// The units that each command may have freed.
    gains: Vec<u64>,
    /// Whether deadlines freed units, which precedes all commands.
    has_due_units: bool,
    /// An upper bound of the steps that offers took. Each unit may need a sweep.
    steps: u64,
    lapses: u64,
}

#[derive(Debug, Default)]
pub(super) struct ListModel {
    /// The holds for which a release was sent.
    pub(super) released: BTreeSet<HoldId>,
    pub(super) total: u64,
    pub(super) free: u64,
    /// Whether the faults are over.
    pub(super) is_calm: bool,
    index: u64,
    /// The time of the last entry, if that left offers to be made.
    backlog_at: Option<u64>,
    holds: BTreeMap<HoldId, HoldPicture>,
    buyers: BTreeSet<String>,
    places: BTreeMap<HoldId, ListPlace>,
    /// By index: at most this many waits have run out, and still cost the list a step.
    lapsed: BTreeMap<u64, u64>,
}

impl ListModel {
    /// Checks an entry the first time that any replica applies it.
    pub(super) fn see(&mut self, world: &World, ledger: &Ledger) -> Result<(), String> {
        if ledger.applied().0 <= self.index {
            return Ok(());
        }
        let Found::Availability(stock) = ledger.run_query(&Query::Availability(name_of(LAMP)))
        else {
            return Ok(());
        };
        self.index = ledger.applied().0;
        let rested = self.backlog_at.take().map_or(0, |at| stock.as_of.0 - at);
        if self.is_calm && rested > RESUME_MS_MAX {
            return Err(format!("units lie idle: {} for {rested} ms", self.free));
        }
        let (had_backlog, mut entry) = (self.first_covered(self.free), EntryChanges::default());
        for hold in holds_in(ledger, LAMP) {
            self.see_hold(&hold, stock.mode, &mut entry)?;
        }
        let total = stock.total.ok_or("an item with a list is spread")?;
        entry.gains.extend(total.checked_sub(self.total).filter(|units| *units > 0));
        let taken: u64 = self.holds.values().map(|hold| hold.units).sum();
        (self.total, self.free) = (total, total.checked_sub(taken).ok_or("a list oversells")?);
        self.check_order(&entry, had_backlog.is_some())?;
        let lapsed = self.lapsed.values().next_back().unwrap_or(&0) + entry.lapses;
        let spare = STEPS_MIN.saturating_sub(entry.steps);
        self.lapsed.insert(self.index, lapsed.saturating_sub(spare));
        if let Some(place) = self.first_covered(self.free).filter(|_| stock.mode == Mode::Open) {
            if lapsed < spare {
                return Err(format!("units lie idle: {} beside {place:?}, {entry:?}", self.free));
            }
            self.backlog_at = Some(stock.as_of.0);
            world.ordered("backlog", true);
        }
        entry.offers.iter().for_each(|_| world.ordered("offer", true));
        (0..entry.lapses).for_each(|_| world.ordered("lapse", true));
        Ok(())
    }

    fn see_hold(
        &mut self,
        hold: &HoldView,
        mode: Mode,
        entry: &mut EntryChanges,
    ) -> Result<(), String> {
        let (after, buyer) = (HoldPicture::of(hold), hold.buyer.as_deref().unwrap_or_default());
        let Some(before) = self.holds.insert(hold.id, after) else {
            if let Some(old) = hold.facts.as_ref().and_then(|facts| facts.replaces) {
                // A successor competes only for further units. Its predecessor's count as a gain.
                let own = self.holds.get(&old).map_or(0, |old| old.quantity);
                entry.newcomers.extend(after.quantity.checked_sub(own).filter(|units| *units > 0));
                entry.gains.extend((after.units == 0).then_some(after.quantity));
                return Ok(());
            }
            if !self.buyers.insert(buyer.to_owned()) {
                return Err(format!("a retry made a second hold: {buyer}"));
            }
            if after.state == HoldState::Waiting {
                let (joined, quantity) = (self.index, after.quantity);
                self.places.insert(hold.id, ListPlace { joined, left: u64::MAX, quantity });
            } else {
                entry.newcomers.push(after.quantity);
                entry.gains.extend((after.units == 0).then_some(after.quantity));
            }
            return Ok(());
        };
        let is_due = before.expires_at <= hold.now.0 && !buyer.starts_with(CART_BUYER);
        let broken = |law: &str| Err(format!("{law}: {buyer}, {before:?} to {after:?}"));
        let has_waited = before.state == HoldState::Waiting;
        if after == before {
            return Ok(());
        } else if after.state == HoldState::Waiting {
            return broken("a wait changes or begins again");
        } else if !has_waited && before.state != HoldState::Held && after.state == HoldState::Held {
            return broken("an ended hold gets units");
        }
        let Some(place) = self.places.get_mut(&hold.id).filter(|_| has_waited) else {
            let has_run_out = is_due && before.state == HoldState::Held;
            let kept = if has_run_out { 0 } else { before.units };
            entry.has_due_units |= has_run_out;
            entry.gains.extend(kept.checked_sub(after.units).filter(|units| *units > 0));
            entry.newcomers.extend(after.units.checked_sub(kept).filter(|units| *units > 0));
            return Ok(());
        };
        place.left = self.index;
        match after.state {
            HoldState::Held if is_due => return broken("a wait is served after its end"),
            HoldState::Held if after.expires_at < hold.now.0 + OFFER_MS => {
                return broken("an offer is too short");
            }
            HoldState::Released if !self.released.contains(&hold.id) => {
                return broken("a wait is released unasked");
            }
            HoldState::Sold if is_due => entry.newcomers.push(after.units),
            HoldState::Held | HoldState::Sold => entry.offers.push(*place),
            // The hold may have had its offer earlier in this entry.
            HoldState::Released | HoldState::Returned => entry.gains.push(after.quantity),
            HoldState::Expired if is_due || mode == Mode::Closed => {}
            HoldState::Expired => return broken("a wait ends early"),
            HoldState::Waiting => unreachable!("handled above"),
        }
        entry.lapses += u64::from(is_due);
        entry.steps += if is_due { 0 } else { 1 + after.quantity };
        Ok(())
    }

    /// Checks that no hold got units while these covered a hold that has waited longer.
    fn check_order(&self, entry: &EntryChanges, had_backlog: bool) -> Result<(), String> {
        let gained: u64 = entry.gains.iter().sum();
        // The least that was free at a grant, wherever the gains lie in the entry.
        let least_free = |quantity: u64| quantity + self.free.saturating_sub(gained);
        // With one source of units, all offers follow it, in the order of the list.
        let has_one_source =
            entry.gains.len() + usize::from(entry.has_due_units || had_backlog) <= 1;
        for offer in &entry.offers {
            let later = entry.offers.iter().filter(|other| other.joined > offer.joined);
            let exact = self.free + offer.quantity + later.map(|it| it.quantity).sum::<u64>();
            let free = if has_one_source { exact } else { least_free(offer.quantity) };
            if let Some(older) = self.first_covered(free).filter(|it| it.joined < offer.joined) {
                return Err(format!("an offer passes an older wait: {older:?}, {entry:?}"));
            }
        }
        for free in entry.newcomers.iter().copied().map(least_free) {
            if let Some(older) = self.first_covered(free).filter(|it| it.joined < self.index) {
                return Err(format!("a newcomer passes the list: {older:?}, {entry:?}"));
            }
        }
        Ok(())
    }

    fn open_places(&self) -> impl Iterator<Item = &ListPlace> {
        self.places.values().filter(|place| place.left == u64::MAX)
    }

    fn first_covered(&self, units: u64) -> Option<ListPlace> {
        let covered = self.open_places().filter(|place| place.quantity <= units);
        covered.min_by_key(|place| place.joined).copied()
    }

    /// Returns the units that holds wait for.
    pub(super) fn waiting(&self) -> u64 {
        self.open_places().map(|place| place.quantity).sum()
    }

    /// Lists the holds in a state.
    pub(super) fn holds(&self, state: HoldState) -> Vec<HoldId> {
        self.holds.iter().filter(|(_, hold)| hold.state == state).map(|(id, _)| *id).collect()
    }

    pub(super) fn has_joined(&self, id: &HoldId) -> bool {
        self.places.contains_key(id)
    }

    /// Checks the `ahead` that a read of the state at `index` has shown.
    pub(super) fn check_read(
        &self,
        id: &HoldId,
        index: u64,
        ahead: Option<u64>,
    ) -> Result<(), String> {
        let waits = |place: &&ListPlace| (place.joined..place.left).contains(&index);
        let expected = self.places.get(id).filter(waits).map(|own| {
            let before = |end| self.places.values().filter(waits).filter(move |it| it.joined < end);
            let lapsed = self.lapsed.range(..=index).next_back().map_or(0, |(_, count)| *count);
            before(own.joined).count() as u64..before(own.joined + 1).count() as u64 + lapsed
        });
        match (&expected, ahead) {
            (None, None) => Ok(()),
            (Some(range), Some(ahead)) if range.contains(&ahead) => Ok(()),
            _ => Err(format!("a read shows another place: {id} has {ahead:?}, not {expected:?}")),
        }
    }
}
