//! The steps that an order adds to `sales.rs`, and the search for one that a restore has split.
//!
//! A file of sales need not say that its rows were an order. They then become *separate sales*,
//! each with the order's buyer and key on its own item, and the book lacks that key. A retry would
//! buy again and a void would allow a refund, so a recovered cluster seeks those sales first.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::collect::CollectTree;
use holdfast_ledger::shop::cart::CartOrder;
use holdfast_ledger::shop::seats::{UnitChoice, UnitIds};
use holdfast_ledger::{
    Found, HoldSearch, HoldState, HoldView, ItemName, KeyScope, Ledger, Place, Query, Refusal,
    SearchPoint, ShardId,
};

use super::sales::{missing_from, refused_line};
use super::{CartDecision, CartError};
use crate::runtime::{self, Instant};
use crate::service::gateway::{FailedReply, Gateway};
use crate::shard::{Consistency, Outcome, Statement};

/// The holds of one buyer that a search reads at a time.
const PAGE_HOLDS: usize = 1_000;

/// The holds that an order's key has made.
struct OrderTraces {
    /// The order in the book.
    own: Option<HoldView>,
    /// The separate sales on its items.
    sales: Vec<HoldView>,
}

impl Gateway {
    /// Returns whether a recovery or a restore has made the cluster.
    pub(crate) fn is_recovered(&self) -> bool {
        let mut shards = self.node.shards().into_iter();
        shards.any(|shard| self.read_local(shard, Ledger::is_recovered) == Some(true))
    }

    /// Finds a separate sale of a new order that is placed in steps. The ledger checks the others.
    pub(super) async fn sale_of_split(
        &self,
        order: &CartOrder,
        deadline: Instant,
    ) -> Result<Option<Box<HoldView>>, FailedReply> {
        if !order.is_order() || order.cart.options.paid || !self.is_recovered() {
            return Ok(None);
        }
        let OrderTraces { own, sales } = Box::pin(self.traces_of(order, deadline)).await?;
        if own.is_some() {
            return Ok(None);
        }
        Ok(sales.into_iter().next().map(Box::new))
    }

    /// Returns the hold of an order's key in the book, and its separate sales.
    async fn traces_of(
        &self,
        order: &CartOrder,
        deadline: Instant,
    ) -> Result<OrderTraces, FailedReply> {
        let mut scopes = vec![order.cart.borrowed().key_scope().owned()];
        for line in order.lines.iter().filter(|line| !line.is_part()) {
            for item in items_of(line) {
                let name = ItemName { item: item.clone(), ..line.name.clone() };
                let scope = KeyScope { name, region: line.region.clone(), ..scopes[0].clone() };
                if !scopes.contains(&scope) {
                    scopes.push(scope);
                }
            }
        }
        let mut holds = self.holds_of(scopes, deadline).await?.into_iter();
        let own = holds.next().flatten();
        let sales = holds.flatten().filter(HoldView::is_separate_sale).collect();
        Ok(OrderTraces { own, sales })
    }

    /// Finds the scope of a separate sale with an order's key, unless the book has that order. A
    /// void names no items, so this reads all holds of the buyer.
    pub(crate) async fn separate_sale_of(
        &self,
        order: &KeyScope,
        deadline: Instant,
    ) -> Result<Option<KeyScope>, CartError> {
        if !self.is_recovered() || order.buyer.is_none() {
            return Ok(None);
        }
        if self.hold_of(order.clone(), deadline).await?.is_some() {
            return Ok(None);
        }
        let tenant = &order.name.tenant;
        let mut shards = Vec::new();
        for shard in self.homes_of(tenant) {
            self.catch_up_on(shard, tenant, deadline).await?;
            shards.push(shard);
        }
        // Only homes that have caught up know all the other shards of the tenant.
        for shard in self.shards_beside_homes(tenant) {
            self.catch_up_on(shard, tenant, deadline).await?;
            shards.push(shard);
        }
        let buyer = order.buyer.as_deref();
        let search = HoldSearch { tenant, buyer, ..HoldSearch::default() };
        let mut from = SearchPoint::default();
        while runtime::now() < deadline {
            let page = self.search_holds(&shards, search, &from, PAGE_HOLDS, deadline).await?;
            let scope = |sale: HoldView| KeyScope {
                name: sale.name,
                region: Some(sale.region),
                ..order.clone()
            };
            let sales = page.holds.into_iter().filter(HoldView::is_separate_sale);
            let mut scopes: Vec<_> = sales.map(scope).collect();
            scopes.dedup();
            let mut holds = self.holds_of(scopes, deadline).await?.into_iter().flatten();
            if let Some(sale) = holds.find(HoldView::is_separate_sale) {
                return Ok(Some(scope(sale)));
            }
            let Some(next) = page.next else { return Ok(None) };
            from = next;
        }
        Err(CartError::Unknown)
    }

    /// Waits until this node's replica of a shard has all that its leader has applied.
    async fn catch_up_on(
        &self,
        shard: ShardId,
        tenant: &str,
        deadline: Instant,
    ) -> Result<(), CartError> {
        let query = Query::Items { tenant: tenant.to_owned(), after: None, limit: 0 };
        if !self.catch_up_with_leader(query, Some(shard), deadline).await? {
            return Err(CartError::Unknown);
        }
        Ok(())
    }

    /// Fills in a paid order's items and seats from the holds of its key. Returns a decision if
    /// those holds already make it a replay or a refusal.
    pub(super) async fn prepare_paid_order(
        &self,
        order: &mut CartOrder,
        deadline: Instant,
    ) -> Result<Option<CartDecision>, CartError> {
        if !order.is_order() {
            return Ok(None);
        }
        let OrderTraces { own, sales } = self.traces_of(order, deadline).await?;
        let sale = Box::pin(self.substitute_of(own.as_ref(), deadline)).await?;
        let lines = self.requested_lines(sale.as_deref().or(own.as_ref()), deadline).await?;
        order.cart.ttl_ms = None;
        if let Err(at) = choose_items(&mut order.lines, lines.iter().chain(&sales)) {
            let rule = "cannot be repeated, because the choice is lost: name the `item` that the \
                        order has got";
            return Ok(Some(refused_line(at, Refusal::invalid("from", rule))));
        }
        if sales.iter().any(|sale| sale.facts.iter().any(|facts| facts.replaces.is_some())) {
            // That sale has made the exchange.
            order.cart.options.returns = None;
        }
        let Some(own) = own else { return Ok(replay_of_split(order, &sales)) };
        if own.sells_lines() == Some(true) || own.replaced_by().is_some() {
            return Ok(None);
        }
        if own.sells_lines().is_some() {
            name_seats(&mut order.lines, &lines);
        }
        Ok(check_covers(order, &own, &lines).err().map(CartDecision::Refused))
    }

    /// Refuses a new sale on an item if an order with its key has sold those units, or still can.
    pub(super) async fn check_not_ordered(
        &self,
        sale: &CartOrder,
        deadline: Instant,
    ) -> Result<Option<CartDecision>, CartError> {
        if sale.is_order() {
            return Ok(None);
        }
        let scope = sale.cart.borrowed().key_scope().owned().in_book();
        let Some(order) = self.hold_of(scope, deadline).await? else { return Ok(None) };
        let lines = self.requested_lines(Some(&order), deadline).await?;
        let is_sold = order.sells_lines() == Some(true);
        let is_repeated = |line: &HoldView| {
            let is_in_sale = sale.parts().any(|(_, place)| place.name == line.name);
            is_in_sale && (!is_sold || line.sells_lines() != Some(false))
        };
        // An unsold order outlives its lines, and a renewal brings them back.
        let may_have_item = !is_sold && lines.len() < order.requested_lines();
        if !may_have_item && !lines.iter().any(is_repeated) {
            return Ok(None);
        }
        let rule = format!(
            "is in the order {} with this buyer and key: record that order, with POST /v1/sales or \
             a file of all its rows",
            order.id
        );
        Ok(Some(CartDecision::Refused(Refusal::invalid("item", &rule))))
    }

    /// Reads the order that was recorded in place of an expired one.
    async fn substitute_of(
        &self,
        order: Option<&HoldView>,
        deadline: Instant,
    ) -> Result<Option<Box<HoldView>>, FailedReply> {
        let Some(order) = order else { return Ok(None) };
        if order.state != HoldState::Expired {
            return Ok(None);
        }
        let Some(id) = order.replaced_by() else { return Ok(None) };
        let query = Statement::query(Query::Hold { id, tenant: order.name.tenant.clone() }, None);
        let reply = self.forward(query, Consistency::Leader, deadline).await;
        let outcome = FailedReply::check(reply.unknown_as_late())?.outcome;
        Ok(if let Outcome::Found(Found::Hold(sale)) = outcome { Some(sale) } else { None })
    }

    async fn hold_of(
        &self,
        scope: KeyScope,
        deadline: Instant,
    ) -> Result<Option<HoldView>, FailedReply> {
        Ok(self.holds_of(vec![scope], deadline).await?.pop().flatten())
    }

    async fn requested_lines(
        &self,
        order: Option<&HoldView>,
        deadline: Instant,
    ) -> Result<Vec<HoldView>, FailedReply> {
        let Some(order) = order else { return Ok(Vec::new()) };
        let lines = self.read_lines(order, Consistency::Leader, deadline).await?;
        Ok(lines.into_iter().flatten().filter(|it| !it.is_part() && !it.is_appended()).collect())
    }
}

/// Decides a paid order that the book lacks, if each of its lines has a separate sale.
fn replay_of_split(order: &CartOrder, sales: &[HoldView]) -> Option<CartDecision> {
    let first = sales.first()?;
    let has_sale = |line: &Place| sales.iter().any(|sale| sale.name == line.name);
    if !order.lines.iter().all(has_sale) {
        return None;
    }
    if let Some(refusal) = missing_from(sales.iter().collect(), order) {
        return Some(refusal);
    }
    Some(CartDecision::Replayed { cart: Box::new(first.clone()), lines: None })
}

/// Checks that a paid order has all units of `own`, the unsold order of its key. `own_lines` are
/// the requested lines of `own` that still exist.
fn check_covers(paid: &CartOrder, own: &HoldView, own_lines: &[HoldView]) -> Result<(), Refusal> {
    let is_expired = own.state == HoldState::Expired;
    if is_expired && own_lines.len() < own.requested_lines() {
        // The order has outlived its lines, and knows only their items.
        let requested = own.lines().into_iter().take(own.requested_lines());
        let items: BTreeSet<_> =
            requested.map(|line| (line.site.bucket.home, line.site.bucket.item)).collect_tree();
        if paid.lines.len() < items.len() {
            return Err(Refusal::invalid("lines", "must have all lines of the key's order"));
        }
        return Ok(());
    }
    let paid_units: u64 = paid.lines.iter().map(|line| line.quantity).sum();
    let own_units: u64 = own_lines.iter().map(|line| line.quantity).sum();
    if is_expired && paid_units == own_units && own.had_choice(own_lines) {
        // A lost renewal may have chosen other items.
        return Ok(());
    }
    if own.state == HoldState::Released {
        return Ok(());
    }
    for HoldView { name, .. } in own_lines {
        let had = own_lines.iter().filter(|line| line.name == *name).map(|line| line.quantity);
        let has = paid.lines.iter().filter(|line| line.name == *name).map(|line| line.quantity);
        if has.sum::<u64>() < had.sum() {
            let item = &name.item;
            let rule = format!("must have all units of the key's order, also those of `{item}`");
            return Err(Refusal::invalid("lines", &rule));
        }
    }
    Ok(())
}

/// Returns a line's item, and then its alternatives.
fn items_of(line: &Place) -> impl Iterator<Item = &String> {
    std::iter::once(&line.name.item).chain(line.options.alternatives.iter().flatten())
}

/// Gives each line with `from` the item that the key's holds show. A guess would leave the units of
/// the real location on sale. Returns the number of a line whose choice is not known.
fn choose_items<'a>(
    lines: &mut [Place],
    holds: impl Iterator<Item = &'a HoldView>,
) -> Result<(), usize> {
    let mut left: BTreeMap<String, u64> = BTreeMap::new();
    for hold in holds {
        *left.entry(hold.name.item.clone()).or_default() += hold.quantity;
    }
    let mut lines: Vec<_> = lines.iter_mut().enumerate().collect();
    lines.sort_by_key(|(_, line)| items_of(line).count() > 1);
    for (at, line) in lines {
        if items_of(line).count() > 1 {
            let item = items_of(line).find(|it| left.get(*it) >= Some(&line.quantity)).cloned();
            line.name.item = item.ok_or(at)?;
        }
        line.options.alternatives = None;
        if let Some(units) = left.get_mut(&line.name.item) {
            *units = units.saturating_sub(line.quantity);
        }
    }
    Ok(())
}

/// Gives each line that asks for the best seats the seats that it had in the ended order.
fn name_seats(lines: &mut [Place], old: &[HoldView]) {
    for had in old {
        let Some(seats) = had.facts.as_ref().and_then(|facts| facts.units.as_ref()) else {
            continue;
        };
        let is_alike = |line: &Place| line.name == had.name && line.quantity == had.quantity;
        let names_them =
            |line: &Place| first_named_seat(line).is_some_and(|seat| seats.contains(&seat));
        if lines.iter().any(|line| is_alike(line) && names_them(line)) {
            continue;
        }
        let unnamed =
            lines.iter_mut().find(|line| is_alike(line) && first_named_seat(line).is_none());
        if let Some(line) = unnamed {
            line.options.choice = Some(UnitChoice::Named(UnitIds(seats.join("\n"))));
        }
    }
}

fn first_named_seat(line: &Place) -> Option<String> {
    line.options.named_seats()?.iter().next().map(str::to_owned)
}
