//! Judges replacements by `docs/reference/order-rules.md`, from an item's holds after each entry.
//!
//! A *chain* is a hold and its successors by `replaces`. A successor by `returns` begins a new
//! chain, because the giver may keep other units. Every hold has its key as its reference, and
//! every confirm sells the whole hold.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_ledger::{HoldId, HoldState, HoldView, Ledger, ShardId};

use super::side_sale::holds_in;
use super::world::World;

/// The `max_lifetime_ms` of every item. It is shorter than a hold with all its extensions.
pub(super) const LIFETIME_MS: u64 = 1_200;

/// The units that a placement asked to give back.
#[derive(Debug, Clone, Copy)]
pub(super) enum Surrender {
    Replaces(HoldId),
    Returns(HoldId, u64),
}

/// A hold after the newest entry of its shard.
#[derive(Debug)]
struct ChainLink {
    item: &'static str,
    view: HoldView,
    /// The ledger time from which its chain has had units.
    held_since: Option<u64>,
    successor: Option<HoldId>,
    /// The sold units that successors have taken over.
    passed_on: u64,
}

impl ChainLink {
    fn units(&self) -> u64 {
        if self.view.state == HoldState::Held { self.view.quantity } else { self.view.sold }
    }
}

#[derive(Debug, Default)]
pub(super) struct ChainModel {
    /// The total of each item.
    totals: BTreeMap<&'static str, u64>,
    /// By key, for each replacement that was sent.
    pub(super) requests: BTreeMap<String, Surrender>,
    /// The holds for which a release or a return of their own was sent.
    pub(super) given_up: BTreeSet<HoldId>,
    /// The keys that were refused at their only attempt, or voided without a hold.
    refused: BTreeSet<String>,
    keys: BTreeSet<String>,
    links: BTreeMap<HoldId, ChainLink>,
    newest: BTreeMap<ShardId, u64>,
}

impl ChainModel {
    pub(super) fn of(totals: &[(&'static str, u64)]) -> ChainModel {
        ChainModel { totals: totals.iter().copied().collect(), ..ChainModel::default() }
    }

    /// Checks an entry the first time that any replica applies it.
    pub(super) fn see(
        &mut self,
        world: &World,
        shard: ShardId,
        ledger: &Ledger,
    ) -> Result<(), String> {
        let newest = self.newest.entry(shard).or_default();
        if *newest >= ledger.applied().0 {
            return Ok(());
        }
        *newest = ledger.applied().0;
        for (item, total) in self.totals.clone() {
            let (mut changed, mut placed) = (Vec::new(), Vec::new());
            for view in holds_in(ledger, item) {
                let id = view.id;
                let Some(link) = self.links.get_mut(&id) else {
                    let (held_since, successor) = (None, None);
                    let link = ChainLink { item, view, held_since, successor, passed_on: 0 };
                    self.links.insert(id, link);
                    placed.push(id);
                    continue;
                };
                if (link.view.state, link.view.revision) != (view.state, view.revision) {
                    changed.push(id);
                }
                link.view = view;
            }
            for id in placed {
                changed.extend(self.see_placement(world, id)?);
                changed.push(id);
            }
            changed.iter().try_for_each(|id| self.check_link(id))?;
            if !changed.is_empty() {
                self.check_units(item, total)?;
            }
        }
        Ok(())
    }

    /// Links a new hold to its predecessor, which it returns.
    fn see_placement(&mut self, world: &World, id: HoldId) -> Result<Option<HoldId>, String> {
        let view = self.links[&id].view.clone();
        let key = view.reference.clone().unwrap_or_default();
        if self.refused.contains(&key) || !self.keys.insert(key.clone()) {
            return Err(format!("a refused or used key makes a hold: {view:?}"));
        }
        let request = self.requests.get(&key).copied();
        let named = request.map(|(Surrender::Replaces(old) | Surrender::Returns(old, _))| old);
        if view.facts.as_ref().and_then(|facts| facts.replaces) != named {
            return Err(format!("a hold names another predecessor than {named:?}: {view:?}"));
        }
        let Some(old) = named.and_then(|old| self.links.get_mut(&old)) else { return Ok(None) };
        if let Some(Surrender::Returns(_, units)) = request {
            old.passed_on += units;
            world.ordered("passed on", true);
        } else if let Some(first) = old.successor.replace(id) {
            return Err(format!("a hold has two successors: {first} and {view:?}"));
        } else if old.view.expires_at <= view.now {
            world.ordered("successor of an expired hold", true);
        } else if old.view.expires_at != view.expires_at {
            return Err(format!("a successor has another deadline: {view:?} after {old:?}"));
        } else {
            world.ordered("successor of a live hold", true);
            let held_since = old.held_since;
            self.links.entry(id).and_modify(|link| link.held_since = held_since);
        }
        Ok(named)
    }

    fn check_link(&mut self, id: &HoldId) -> Result<(), String> {
        let Some(link) = self.links.get_mut(id) else { return Ok(()) };
        let HoldView { state, quantity, sold, expires_at, now, .. } = link.view;
        if state == HoldState::Held {
            let since = *link.held_since.get_or_insert(now.0);
            if expires_at.0 > since + LIFETIME_MS {
                return Err(format!("a chain outlives its lifetime: {link:?}"));
            }
        }
        if link.successor.is_some() && state != HoldState::Released {
            return Err(format!("a replaced hold is not released: {link:?}"));
        }
        let is_given_up = self.given_up.contains(id);
        if state == HoldState::Released && link.successor.is_none() && !is_given_up {
            return Err(format!("a hold is released without a successor: {link:?}"));
        }
        let is_sale = matches!(state, HoldState::Sold | HoldState::Returned);
        let came_back = if is_sale { quantity - sold } else { 0 };
        if came_back < link.passed_on || (came_back > link.passed_on && !is_given_up) {
            return Err(format!("a sale has lost other units than it passed on: {link:?}"));
        }
        Ok(())
    }

    /// Checks that no unit has two holders. A list that is served between the halves of a
    /// replacement gets units which the successor keeps.
    fn check_units(&self, item: &str, total: u64) -> Result<(), String> {
        let live = self.links.values().filter(|link| link.item == item && link.units() > 0);
        let taken: u64 = live.clone().map(ChainLink::units).sum();
        if taken > total {
            return Err(format!("units have two holders: {taken} of {total} of {item} are taken"));
        }
        let mut seats = BTreeSet::new();
        for link in live {
            let facts = serde_json::json!(link.view.facts);
            let mut named = facts["units"].as_array().into_iter().flatten();
            if let Some(seat) = named.find(|seat| !seats.insert(seat.to_string())) {
                return Err(format!("a seat has two holders: {seat}"));
            }
        }
        Ok(())
    }

    /// Records that a key has made no hold and never will.
    pub(super) fn refuse(&mut self, key: &str) -> Result<(), String> {
        self.refused.insert(key.to_owned());
        if self.keys.contains(key) {
            Err(format!("a refusal had an effect: {key}"))
        } else {
            Ok(())
        }
    }

    /// Returns a hold's newest state and the units that it keeps from others.
    pub(super) fn standing(&self, id: &HoldId) -> Option<(HoldState, u64)> {
        self.links.get(id).map(|link| (link.view.state, link.units()))
    }
}
