//! Takes the units of a paid sale whose hold is lost or has expired.
//!
//! The lost log had granted the sale, so the rules of its time no longer apply. That log may also
//! have moved units between buckets and released holds. Free units are therefore fetched from any
//! bucket, and a hold that is not paid gives way. A tracked item can even borrow units.

use std::collections::BTreeMap;

use super::bundles::includes_of;
use super::successors::hold_by_id;
use super::{OPERATION, PaidSale, confirm, decide, describe, hold_of, unit_ids};
use crate::server::ledger::seats::UnitChoice;
use crate::server::ledger::{
    Answer, BucketPlacement, Command, Found, HoldId, HoldState, HoldView, ItemName, ItemRef,
    KeyScope, Ledger, Place, PlaceOptions, Query, Refusal, Release, ShardId, ShelfLoan, home_shard,
};
use crate::server::offline::recover::pause::apply_command;
use crate::server::offline::recover::transfers;

/// Places sales one after another.
pub(super) struct SalePlacer<'a> {
    pub(super) ledgers: &'a mut [Ledger],
    /// For each item and shard, the last hold that gave way. No earlier one is held.
    searched: BTreeMap<(ItemRef, ShardId), Option<HoldId>>,
    /// The ids of the holds and carts that gave way.
    pub(super) released: Vec<String>,
    /// The stock that tracked items have borrowed for the current sale.
    loans: Vec<(ShardId, ItemName, ShelfLoan)>,
}

impl<'a> SalePlacer<'a> {
    pub(super) fn new(ledgers: &'a mut [Ledger]) -> SalePlacer<'a> {
        SalePlacer { ledgers, searched: BTreeMap::new(), released: Vec::new(), loans: Vec::new() }
    }

    /// Takes back the stock that the last sale has borrowed. Returns the items concerned.
    pub(super) fn end_loans(&mut self) -> Vec<ItemName> {
        let end = |(shard, name, loan): (ShardId, _, _)| {
            self.ledgers[usize::from(shard.0)].end_loan(loan);
            name
        };
        self.loans.drain(..).rev().map(end).collect()
    }

    /// Records a sale, or returns the reason why it does not fit. `key` replaces the sale's own.
    pub(super) fn place(&mut self, sale: &PaidSale, key: Option<String>) -> Result<(), String> {
        let (mut scope, name) = (sale.scope.clone(), &sale.scope.name);
        let (mut expired, includes) = (None, includes_of(self.ledgers, name).to_vec());
        if let Some(key) = key {
            scope.key = key;
        } else if let Some((shard, hold)) = hold_of(self.ledgers, &scope) {
            if hold.state == HoldState::Expired && hold.cart().is_none() && includes.is_empty() {
                expired = Some(hold.id);
            } else {
                // The key belongs to a wait, an ended cart or another line of the same cart.
                if hold.state == HoldState::Waiting {
                    self.release(shard, &hold);
                }
                scope.key = sale.substitute_key();
            }
        }
        let (item, _) = self.owner(&scope)?;
        let ledger = &self.ledgers[usize::from(item.home.0)];
        if ledger.has_named_units(name.borrowed(), item.item)
            && sale.seats.is_empty()
            && expired.is_none()
        {
            return Err("the item's units have names, and the row has no `seats`".to_owned());
        }
        if !includes.is_empty() {
            return self.sell_bundle(placement(&scope, sale), &includes, sale);
        }
        let take = |ledgers: &mut [Ledger], shard| match expired {
            Some(hold) => confirm(ledgers, shard, hold, sale),
            None => {
                let place = sale.succeeding(ledgers, placement(&scope, sale));
                sell(ledgers, shard, place, sale)
            }
        };
        let units =
            if expired.is_some() { sale.quantity } else { sale.further_units(self.ledgers)? };
        self.with_room(&scope, units, take).map(drop)
    }

    /// Frees units in a key's bucket until `take` succeeds there. Returns that bucket's shard.
    pub(super) fn with_room(
        &mut self,
        scope: &KeyScope,
        quantity: u64,
        take: impl Fn(&mut [Ledger], ShardId) -> Result<(), Refusal>,
    ) -> Result<ShardId, String> {
        let ((item, bucket), name) = (self.owner(scope)?, &scope.name);
        let mut has_gathered = false;
        loop {
            let Err(refusal) = take(self.ledgers, bucket.shard) else { return Ok(bucket.shard) };
            let is_short = matches!(
                refusal,
                Refusal::SoldOut { .. }
                    | Refusal::SoldOutWithList { .. }
                    | Refusal::InsufficientStock { .. }
            );
            let home = &mut self.ledgers[usize::from(item.home.0)];
            if is_short && let Some(loan) = home.lend_stock(name.borrowed(), quantity) {
                self.loans.push((item.home, name.clone(), loan));
                continue;
            }
            let may_fit = if let Refusal::UnitsTaken { units, may_return } = &refusal {
                *may_return && self.free_seats(item.home, name, units)
            } else {
                is_short
                    && transfers::reachable(self.ledgers, item, bucket.region) >= quantity
                    && (!std::mem::replace(&mut has_gathered, true) || self.free_any(item, name))
            };
            if !may_fit {
                return Err(self.explain(refusal, item.home, name));
            }
            transfers::gather(self.ledgers, item, bucket.bucket, quantity);
        }
    }

    /// Explains a refusal. For a seat it names the other buyer, whom the operator has to call.
    fn explain(&self, refusal: Refusal, shard: ShardId, name: &ItemName) -> String {
        let Refusal::UnitsTaken { units, .. } = &refusal else { return describe(refusal) };
        let holder = |seat: &String| match self.ledgers[usize::from(shard.0)]
            .hold_of_unit(name.borrowed(), seat)
        {
            Ok(Some(hold)) => {
                let (state, buyer) = (hold.state.word(), hold.buyer.unwrap_or_default());
                format!("seat {seat} is {state} to {buyer:?} in hold {}", hold.id)
            }
            Ok(None) | Err(_) => format!("seat {seat} is blocked"),
        };
        units.iter().map(holder).collect::<Vec<_>>().join("; ")
    }

    /// Finds the item and the bucket that owns a key.
    fn owner(&self, scope: &KeyScope) -> Result<(ItemRef, BucketPlacement), String> {
        let shards = u16::try_from(self.ledgers.len()).unwrap_or(u16::MAX);
        let home = &self.ledgers[usize::from(home_shard(scope.name.borrowed(), shards).0)];
        let Found::Item(view) = home.run_query(&Query::Item(scope.name.clone())) else {
            return Err(
                "there is no such item: it is misspelt, was deleted, or was created later. \
                        If it is a new bundle, keep its parts paused too"
                    .to_owned(),
            );
        };
        let bucket = view.owner(scope.region.as_deref(), scope.buyer.as_deref(), &scope.key);
        let region = scope.region.as_deref().unwrap_or_default();
        let bucket = bucket.ok_or_else(|| format!("the item has no region {region:?}"))?;
        Ok((ItemRef { home: view.home, item: view.number }, bucket))
    }

    /// Releases the holds that have these seats. Returns whether there were any.
    fn free_seats(&mut self, shard: ShardId, name: &ItemName, seats: &[String]) -> bool {
        let before = self.released.len();
        for seat in seats {
            let holder = self.ledgers[usize::from(shard.0)].hold_of_unit(name.borrowed(), seat);
            if let Ok(Some(hold)) = holder {
                self.displace(shard, &hold);
            }
        }
        self.released.len() > before
    }

    /// Releases the next held hold of an item. Returns whether there was one.
    fn free_any(&mut self, item: ItemRef, name: &ItemName) -> bool {
        for shard in (0..).map(ShardId).take(self.ledgers.len()) {
            let searched = self.searched.entry((item, shard)).or_insert(Some(HoldId::default()));
            let Some(after) = *searched else { continue };
            let (name, state) = (name.clone(), Some(HoldState::Held));
            let query = Query::Holds { name, buyer: None, state, after: Some(after), limit: 1 };
            let found = self.ledgers[usize::from(shard.0)].run_query(&query);
            let hold = if let Found::Holds { mut holds, .. } = found { holds.pop() } else { None };
            *searched = hold.as_ref().map(|hold| hold.id);
            if let Some(hold) = hold {
                self.displace(shard, &hold);
                return true;
            }
        }
        false
    }

    /// Releases a held hold, with the whole cart that it belongs to.
    fn displace(&mut self, shard: ShardId, hold: &HoldView) {
        let cart = hold.facts.as_ref().and_then(|facts| facts.line).map(|line| line.cart);
        let found = hold_by_id(self.ledgers, cart.unwrap_or(hold.id), &hold.name.tenant);
        let (shard, hold) = found.unwrap_or_else(|| (shard, Box::new(hold.clone())));
        if self.release(shard, &hold) {
            for line in hold.lines() {
                apply_command(self.ledgers, line.site.shard, line.end(false));
            }
            self.released.push(hold.id.to_string());
        }
    }

    /// Releases a hold. Returns whether this has ended it.
    fn release(&mut self, shard: ShardId, hold: &HoldView) -> bool {
        let (tenant, key) = (hold.name.tenant.clone(), OPERATION.to_owned());
        let release = Release { hold: hold.id, tenant, key, reason: Some(OPERATION.to_owned()) };
        let answer = decide(self.ledgers, shard, Command::Release(release));
        matches!(answer, Ok(Answer::Hold { replayed: false, .. }))
    }
}

fn placement(scope: &KeyScope, sale: &PaidSale) -> Place {
    let KeyScope { name, region, buyer, key } = scope.clone();
    // The shop finds a sale with a substitute key by its reference.
    let reference = (key != sale.scope.key).then(|| sale.scope.key.clone());
    let choice = unit_ids(sale).map(UnitChoice::Named);
    let (quantity, options) = (sale.quantity, PlaceOptions { choice, ..PlaceOptions::default() });
    Place { name, region, buyer, key, quantity, ttl_ms: None, reference, options }
}

fn sell(
    ledgers: &mut [Ledger],
    shard: ShardId,
    place: Place,
    sale: &PaidSale,
) -> Result<(), Refusal> {
    let answer = decide(ledgers, shard, Command::Place(place))?;
    let id = if let Answer::Placed(placed) = &answer {
        placed.id
    } else if let Answer::Hold { hold, .. } = &answer {
        hold.id
    } else {
        return Err(Refusal::HoldNotFound);
    };
    confirm(ledgers, shard, id, sale)
}
