//! Judges orders by `docs/guides/orders.md`, from the records after each entry.
//!
//! - An order has all its lines or none.
//! - At most one version of a basket is held or sold.
//! - No key is both sold and ended, and responses tell the ledger's verdict.
//! - A sold line loses exactly the units of its exchanges and returns.
//!
//! A shard hears of an entry only after a replica has applied it. The newest states of all shards
//! therefore never show an effect without its cause.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_ledger::{HoldId, HoldState, HoldView, Ledger, OrderBook, ShardId};
use serde::Deserialize;

use super::super::side_sale::holds_in;
use super::super::world::World;
use super::ITEMS;
use super::item_model::{Deltas, ItemModel, ItemState, UnitGain, check_figures, units_of};
use super::purchase::{Purchase, WantedLine};

/// The note of a hold that the record of a paid sale has placed.
const RECORD_NOTE: &str = "holdfast --sales";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyVerdict {
    Sold,
    Ended,
}

/// An order, a line or a single hold, after the newest entry of its shard.
#[derive(Debug)]
struct SeenHold {
    view: HoldView,
    /// The order of a line.
    order: Option<HoldId>,
    /// Whether an order has never had all its lines.
    is_incomplete: bool,
}

/// The terms and the records of a key.
#[derive(Debug, Default)]
pub(super) struct KeyHistory {
    purchase: Purchase,
    /// Whether the staff has sent the key as a paid sale.
    pub(super) is_recorded: bool,
    /// Whether the return of the whole sale was sent.
    is_given_up: bool,
    holds: BTreeSet<HoldId>,
    verdict: Option<KeyVerdict>,
}

/// The single units that a sold line was asked to give back.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct LineReturns {
    pub(super) sent: u64,
    acknowledged: u64,
    /// The exchanges that have made an order.
    exchanged: u64,
}

#[derive(Debug, Default)]
pub(super) struct OrderModel {
    pub(super) items: ItemModel,
    keys: BTreeMap<String, KeyHistory>,
    holds: BTreeMap<HoldId, SeenHold>,
    returns: BTreeMap<HoldId, LineReturns>,
    newest: BTreeMap<ShardId, u64>,
    /// The keys whose records the present entry has changed.
    changed: BTreeSet<String>,
}

impl SeenHold {
    fn key(&self) -> &str {
        self.view.reference.as_deref().unwrap_or_default()
    }

    fn is_sale(&self) -> bool {
        matches!(self.view.state, HoldState::Sold | HoldState::Returned)
    }

    fn is_held(&self) -> bool {
        self.view.state == HoldState::Held
    }

    fn is_live(&self) -> bool {
        self.is_held() || self.is_sale()
    }

    fn serves(&self, wanted: &WantedLine) -> bool {
        wanted.items.contains(&&*self.view.name.item) && wanted.quantity == self.view.quantity
    }

    fn describe(&self) -> String {
        let HoldView { id, name, state, quantity, sold, note, .. } = &self.view;
        format!(
            "{id} of {}: {quantity} {}, {state:?}, {sold} sold, {note:?}",
            self.key(),
            name.item
        )
    }
}

impl OrderModel {
    /// Stores a purchase before it is sent.
    pub(super) fn store(&mut self, purchase: &Purchase) -> &mut KeyHistory {
        let history = self.keys.entry(purchase.key.clone()).or_default();
        history.purchase = purchase.clone();
        history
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
        for order in holds_in(ledger, OrderBook::of("default").item) {
            self.see_hold(world, order)?;
        }
        let mut deltas = Deltas::new();
        for item in ITEMS {
            let Some(state) = ItemState::read(ledger, item) else { continue };
            let (holds, mut gains) = (holds_in(ledger, item), Vec::new());
            check_figures(&state.stock, &holds)?;
            for hold in holds {
                gains.extend(self.see_hold(world, hold)?);
            }
            deltas.insert(item, self.items.see(world, (item, shard), &state, &gains)?);
        }
        self.items.check_totals(deltas)?;
        for key in std::mem::take(&mut self.changed) {
            let is_spread =
                self.keys[&key].purchase.lines.iter().any(|it| it.items == [super::CAP]);
            let is_atomic = world.plan.shards == 1 || (world.plan.is_shop && !is_spread);
            self.check_key(&key, is_atomic).map_err(|law| self.explain(&law, &key))?;
        }
        Ok(())
    }

    /// Stores a record. Returns `None` if the entry has not changed it.
    fn see_hold(&mut self, world: &World, view: HoldView) -> Result<Option<UnitGain>, String> {
        let old = self.holds.get(&view.id).map(|old| &old.view);
        if old.is_some_and(|old| {
            (old.state, old.sold, &old.note, &old.facts)
                == (view.state, view.sold, &view.note, &view.facts)
        }) {
            return Ok(None);
        }
        let facts = serde_json::json!(view.facts);
        let order = HoldId::deserialize(&facts["line"]["cart"]).ok();
        let new = SeenHold { view, order, is_incomplete: facts["cart"]["is_gathered"] == false };
        let Some(history) = self.keys.get_mut(new.key()) else {
            return Err(format!("nobody has sent this hold: {}", new.describe()));
        };
        if old.is_some_and(|old| old.shipped() > new.view.shipped()) {
            return Err(format!("a shipment is undone: {}", new.describe()));
        }
        count_change(world, history, old, &new);
        let units = units_of(&new.view).cast_signed() - old.map_or(0, units_of).cast_signed();
        if let Some(unit) = history.purchase.returns.filter(|_| history.holds.is_empty()) {
            self.returns.entry(unit.line).or_default().exchanged += 1;
            self.changed.extend(self.holds.get(&unit.line).map(|line| line.key().to_owned()));
        }
        if old.is_none() && !facts["renews"].is_null() {
            world.ordered("renewal", true);
            // One entry can let an order expire, renew it and forget it.
            for id in &history.holds {
                let is_due = |it: &&mut SeenHold| {
                    it.order.is_none() && it.is_held() && it.view.expires_at <= new.view.now
                };
                if let Some(due) = self.holds.get_mut(id).filter(is_due) {
                    due.view.state = HoldState::Expired;
                }
            }
        }
        history.holds.insert(new.view.id);
        self.changed.insert(new.key().to_owned());
        self.holds.insert(new.view.id, new);
        let (buyer, is_recorded) = (history.purchase.buyer.clone(), history.is_recorded);
        Ok(Some(UnitGain { buyer, units, is_recorded }))
    }

    fn holds_of<'a>(&'a self, key: &'a KeyHistory) -> impl Iterator<Item = &'a SeenHold> {
        key.holds.iter().map(|id| &self.holds[id])
    }

    /// Returns a key's orders. A renewal or a recorded sale adds one.
    fn orders_of<'a>(&'a self, key: &'a KeyHistory) -> impl Iterator<Item = &'a SeenHold> {
        self.holds_of(key).filter(|hold| hold.order.is_none())
    }

    fn versions_of<'a>(&'a self, key: &str) -> impl Iterator<Item = &'a KeyHistory> + use<'a> {
        let basket = &self.keys[key].purchase.basket;
        self.keys.values().filter(move |other| other.purchase.basket == *basket)
    }

    fn explain(&self, law: &str, key: &str) -> String {
        let holds = self.versions_of(key).flat_map(|version| self.holds_of(version));
        format!("{law}: {key}: {:#?}", holds.map(SeenHold::describe).collect::<Vec<_>>())
    }

    fn check_key(&mut self, key: &str, is_atomic: bool) -> Result<(), String> {
        let history = &self.keys[key];
        for hold in self.holds_of(history) {
            match hold.order {
                None => self.check_lines(history, hold, is_atomic)?,
                Some(order) if history.holds.contains(&order) => self.check_returns(hold)?,
                Some(_) => return Err("a line has no order".to_owned()),
            }
        }
        let orders = self.versions_of(key).flat_map(|version| self.orders_of(version));
        if orders.filter(|order| order.is_live()).count() > 1 {
            return Err("two versions of a basket are held or sold".to_owned());
        }
        let has = |test: fn(&SeenHold) -> bool| self.orders_of(history).any(test);
        // A record that a line has refused leaves its key undecided.
        let is_ended = has(|SeenHold { view, .. }| {
            view.state == HoldState::Released && view.note.as_deref() != Some(RECORD_NOTE)
        });
        let is_sold = has(SeenHold::is_sale);
        if history.verdict == Some(KeyVerdict::Sold) && !is_sold {
            return Err("a sale is undone".to_owned());
        }
        let verdicts = [(is_ended, KeyVerdict::Ended), (is_sold, KeyVerdict::Sold)];
        verdicts.into_iter().filter(|it| it.0).try_for_each(|it| self.decide(key, it.1))
    }

    /// Checks that an order is whole. Unless `is_atomic`, its lines may lag behind it.
    fn check_lines(
        &self,
        key: &KeyHistory,
        order: &SeenHold,
        is_atomic: bool,
    ) -> Result<(), &'static str> {
        let lines = || self.holds_of(key).filter(|line| line.order == Some(order.view.id));
        let wanted = &key.purchase.lines;
        let is_whole = lines().count() == wanted.len()
            && wanted.iter().all(|wanted| lines().any(|line| line.serves(wanted)));
        // Even on one shard, a node that has not heard of an item gathers the lines step by step.
        if !is_whole && (!order.is_incomplete || order.is_sale()) {
            return Err("an order has other lines than its request");
        }
        let follows = |line: &SeenHold| match order.view.state {
            HoldState::Held | HoldState::Waiting => line.is_held(),
            HoldState::Sold | HoldState::Returned if line.is_held() => !is_atomic,
            HoldState::Sold | HoldState::Returned => line.is_sale(),
            HoldState::Released if is_atomic => !line.is_live(),
            // An order reads as expired before the sweep that ends all its lines.
            HoldState::Expired if is_atomic && line.is_held() => lines().all(SeenHold::is_held),
            HoldState::Released | HoldState::Expired => !line.is_sale(),
        };
        if lines().all(follows) { Ok(()) } else { Err("a line does not follow its order") }
    }

    fn check_returns(&self, line: &SeenHold) -> Result<(), String> {
        let asked = self.returns.get(&line.view.id).copied().unwrap_or_default();
        let back = if line.is_sale() { line.view.quantity - line.view.sold } else { 0 };
        let is_bounded = !self.keys[line.key()].is_given_up;
        if back < asked.exchanged + asked.acknowledged
            || (is_bounded && back > asked.exchanged + asked.sent)
            || line.view.shipped() > line.view.sold + line.view.came_back()
        {
            return Err(format!("a line gives back other units than {asked:?}: {:?}", line.view));
        }
        Ok(())
    }

    /// Gives a key its only verdict.
    pub(super) fn decide(&mut self, key: &str, verdict: KeyVerdict) -> Result<(), String> {
        let history = self.keys.entry(key.to_owned()).or_default();
        if *history.verdict.get_or_insert(verdict) != verdict {
            return Err("a key is both sold and ended".to_owned());
        }
        Ok(())
    }

    pub(super) fn verdict(&self, key: &str) -> Option<KeyVerdict> {
        self.keys.get(key)?.verdict
    }

    /// Checks the verdict that a response has told the shop.
    pub(super) fn check_told(&self, key: &str, told: KeyVerdict) -> Result<(), String> {
        if self.verdict(key) == Some(told) {
            return Ok(());
        }
        Err(self.explain(&format!("a response wrongly says {told:?}"), key))
    }

    pub(super) fn sale_of(&self, key: &str) -> Option<HoldId> {
        Some(self.orders_of(&self.keys[key]).find(|order| order.is_sale())?.view.id)
    }

    pub(super) fn returns_of(&mut self, line: HoldId) -> &mut LineReturns {
        self.returns.entry(line).or_default()
    }

    pub(super) fn acknowledge_return(&mut self, line: HoldId) -> Result<(), String> {
        self.returns_of(line).acknowledged += 1;
        self.check_returns(self.holds.get(&line).ok_or("a response shows an unknown line")?)
    }

    /// Returns the keys of these buyers that have sold units, and allows their return.
    pub(super) fn give_up_sales(&mut self, buyers: &[String]) -> Vec<String> {
        let has_units = |id: &HoldId| {
            let view = &self.holds[id].view;
            view.sold > 0 && ITEMS.contains(&&*view.name.item)
        };
        let mut keys = Vec::new();
        for (key, history) in &mut self.keys {
            if buyers.contains(&history.purchase.buyer) && history.holds.iter().any(has_units) {
                history.is_given_up = true;
                keys.push(key.clone());
            }
        }
        keys
    }

    /// Checks that nothing is held, so that every line has followed its order.
    pub(super) fn check_rest(&self) -> Result<(), String> {
        let held = self.holds.values().find(|hold| hold.is_held());
        held.map_or(Ok(()), |hold| Err(self.explain("units stay held", hold.key())))
    }
}

/// Counts the events for which the tests have floors.
fn count_change(world: &World, key: &KeyHistory, old: Option<&HoldView>, new: &SeenHold) {
    let Purchase { lines, replaces, returns, .. } = &key.purchase;
    match (old, new.order) {
        (None, None) => {
            world.ordered("edit", replaces.is_some() && key.holds.is_empty());
            world.ordered("exchange", returns.is_some());
            let is_record = new.view.note.as_deref() == Some(RECORD_NOTE);
            world.ordered("record of an expired order", is_record && !key.holds.is_empty());
            world.ordered("gathering order", new.is_incomplete);
        }
        (None, Some(_)) => {
            let is_later = |line: &WantedLine| line.items[1..].contains(&&*new.view.name.item);
            world.ordered("later item of `from`", lines.iter().any(is_later));
        }
        (Some(old), None) => {
            world.ordered("sold order", old.state == HoldState::Held && new.is_sale());
            world.ordered("late confirm", old.state == HoldState::Expired && new.is_sale());
            let has_ended = old.state == HoldState::Held && !new.is_live();
            world.ordered("end of an incomplete order", has_ended && new.is_incomplete);
        }
        (Some(old), Some(_)) => {
            world.ordered("shipment", new.view.shipped() > old.shipped());
            world.ordered("return after a shipment", new.view.came_back() > old.came_back());
        }
    }
}
