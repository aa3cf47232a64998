//! Judges the items of the shop after each entry.
//!
//! - An item's figures are the sums of its holds.
//! - A total changes only by the announced adjustment, once and on all its items together.
//! - A paused item grants only to a recorded sale. No buyer gains a unit of a closed item.

use std::collections::BTreeMap;

use holdfast_ledger::{Availability, Found, HoldState, HoldView, Ledger, Mode, Query, ShardId};

use super::super::side_sale::name_of;
use super::super::world::World;
use super::TOTAL;

/// Units to add to each item.
pub(super) type Deltas = BTreeMap<&'static str, i64>;

/// The change of one hold's units in an entry.
#[derive(Debug)]
pub(super) struct UnitGain {
    pub(super) buyer: String,
    pub(super) units: i64,
    /// Whether the staff has sent the hold's key as a paid sale.
    pub(super) is_recorded: bool,
}

#[derive(Debug, Default)]
pub(super) struct ItemModel {
    stocks: BTreeMap<(&'static str, ShardId), ItemState>,
    /// The adjustment that is under way, until it acts.
    announced: Option<Deltas>,
}

/// Returns the units that a hold keeps from other buyers.
pub(super) fn units_of(hold: &HoldView) -> u64 {
    if hold.state == HoldState::Held { hold.quantity } else { hold.sold }
}

pub(super) fn check_figures(stock: &Availability, holds: &[HoldView]) -> Result<(), String> {
    let sold: u64 = holds.iter().map(|hold| hold.sold).sum();
    let taken: u64 = holds.iter().map(units_of).sum();
    let Some(bucket) = stock.buckets.first() else { return Ok(()) };
    if (bucket.held + bucket.sold, bucket.sold) != (taken, sold) || stock.invariant_broken {
        return Err(format!("the figures miss the holds: {taken} taken, {sold} sold, {stock:?}"));
    }
    Ok(())
}

/// An item on one shard.
#[derive(Debug, Clone)]
pub(super) struct ItemState {
    pub(super) stock: Availability,
    /// The units of the total that recorded sales have lacked.
    deficit: u64,
}

impl ItemState {
    pub(super) fn read(ledger: &Ledger, item: &str) -> Option<ItemState> {
        let found =
            [Query::Stock, Query::Sums].map(|query| ledger.run_query(&query(name_of(item))));
        let [Found::Availability(stock), Found::Audit(audit)] = found else { return None };
        Some(ItemState { stock: *stock, deficit: audit.buckets.iter().map(|it| it.excess).sum() })
    }

    /// Returns the units that exist. Only the home shard knows them.
    fn real_total(&self) -> Option<i64> {
        Some(self.stock.total?.cast_signed() - self.deficit.cast_signed())
    }
}

impl ItemModel {
    pub(super) fn announce(&mut self, deltas: impl IntoIterator<Item = (&'static str, i64)>) {
        self.announced = Some(deltas.into_iter().collect());
    }

    /// Checks that the announced adjustment has acted exactly if its response says so.
    pub(super) fn conclude(&mut self, status: u64) -> Result<(), String> {
        match (status, self.announced.take()) {
            (200, None) | (409, Some(_)) => Ok(()),
            (_, left) => Err(format!("an adjustment belies its response: {status}, {left:?} left")),
        }
    }

    /// Checks the grants of an entry on one item. Returns the change of its total.
    pub(super) fn see(
        &mut self,
        world: &World,
        at: (&'static str, ShardId),
        state: &ItemState,
        gains: &[UnitGain],
    ) -> Result<i64, String> {
        let before = self.stocks.insert(at, state.clone());
        if let Some(before) = &before {
            check_grants(world, before, state, gains)
                .map_err(|law| format!("{law}: {}: {gains:?}", at.0))?;
        }
        let buckets =
            self.stocks.iter().filter(|it| it.0.0 == at.0).flat_map(|it| &it.1.stock.buckets);
        let taken: u64 = buckets.map(|bucket| bucket.held + bucket.sold).sum();
        let total = self.stocks.iter().filter(|it| it.0.0 == at.0).find_map(|it| it.1.stock.total);
        if total.is_some_and(|total| taken > total) {
            return Err(format!("an item is oversold: {taken} of {total:?} of {}", at.0));
        }
        let old = before.as_ref().and_then(ItemState::real_total).unwrap_or(TOTAL.cast_signed());
        Ok(state.real_total().map_or(0, |new| new - old))
    }

    /// Checks the changes of all totals in one entry.
    pub(super) fn check_totals(&mut self, mut deltas: Deltas) -> Result<(), String> {
        deltas.retain(|_, delta| *delta != 0);
        if deltas.is_empty() || self.announced.take_if(|it| *it == deltas).is_some() {
            return Ok(());
        }
        Err(format!("units are not conserved: {deltas:?} instead of {:?}", self.announced))
    }
}

fn check_grants(
    world: &World,
    before: &ItemState,
    after: &ItemState,
    gains: &[UnitGain],
) -> Result<(), &'static str> {
    let grants = || gains.iter().filter(|gain| gain.units > 0);
    if after.deficit > before.deficit && !grants().any(|grant| grant.is_recorded) {
        return Err("a deficit has no recorded sale");
    }
    let (before, after) = (&before.stock, &after.stock);
    let revision = |stock: &Availability| stock.facts.map(|facts| facts.revision);
    // One entry may resume an item, grant, and pause it again, which takes two revisions.
    let stays_paused = (before.mode, after.mode) == (Mode::Paused, Mode::Paused)
        && revision(after) < revision(before).map(|it| it + 2);
    for grant in grants() {
        let of_buyer = gains.iter().filter(|gain| gain.buyer == grant.buyer);
        if before.mode == Mode::Closed && of_buyer.map(|gain| gain.units).sum::<i64>() > 0 {
            return Err("a closed item grants");
        } else if stays_paused && !grant.is_recorded {
            return Err("a paused item grants");
        }
        world.ordered("recorded sale of a paused item", stays_paused);
    }
    Ok(())
}
