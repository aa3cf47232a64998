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
    SearchPoint,
};

use super::sales::{missing_from, refused_line};
use super::{CartDecision, CartError};
use crate::runtime::{self, Instant};
use crate::service::gateway::{FailedReply, Gateway};
use crate::shard::{Consistency, Outcome, Statement};

/// The holds of one buyer that a search reads at a time.
const PAGE_HOLDS: usize = 1_000;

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
        let (own, sales) = Box::pin(self.traces_of(order, deadline)).await?;
        Ok(sales.into_iter().next().filter(|_| own.is_none()).map(Box::new))
    }

    /// Returns the hold of an order's key in the book, and its separate sales.
    async fn traces_of(
        &self,
        order: &CartOrder,
        deadline: Instant,
    ) -> Result<(Option<HoldView>, Vec<HoldView>), FailedReply> {
        let mut scopes = vec![order.cart.borrowed().key_scope().owned()];
        for line in order.lines.iter().filter(|line| !line.is_part()) {
            for item in items_of(line) {
                let name = ItemName { item: item.clone(), ..line.name.clone() };
                let scope = KeyScope { name, region: line.region.clone(), ..scopes[0].clone() };
                scopes.extend(Some(scope).filter(|scope| !scopes.contains(scope)));
            }
        }
        let mut holds = self.holds_of(scopes, deadline).await?.into_iter();
        Ok((holds.next().flatten(), holds.flatten().filter(HoldView::is_separate_sale).collect()))
    }

    /// Finds the scope of a separate sale with an order's key, unless the book has that order. A
    /// void names no items, so this reads all holds of the buyer.
    pub(crate) async fn separate_sale_of(
        &self,
        order: &KeyScope,
        deadline: Instant,
    ) -> Result<Option<KeyScope>, CartError> {
        if !self.is_recovered()
            || order.buyer.is_none()
            || self.hold_of(order.clone(), deadline).await?.is_some()
        {
            return Ok(None);
        }
        let mut shards = Vec::new();
        for is_first in [true, false] {
            let tenant = &order.name.tenant;
            let next =
                if is_first { self.homes_of(tenant) } else { self.shards_beside_homes(tenant) };
            for shard in next {
                let query = Query::Items { tenant: tenant.clone(), after: None, limit: 0 };
                if !self.catch_up_with_leader(query, Some(shard), deadline).await? {
                    return Err(CartError::Unknown);
                }
                shards.push(shard);
            }
        }
        let tenant = &order.name.tenant;
        let buyer = order.buyer.as_deref();
        let search = HoldSearch { tenant, buyer, ..HoldSearch::default() };
        let mut from = SearchPoint::default();
        while runtime::now() < deadline {
            let page = self.search_holds(&shards, search, &from, PAGE_HOLDS, deadline).await?;
            let scope =
                |it: HoldView| KeyScope { name: it.name, region: Some(it.region), ..order.clone() };
            let sales = page.holds.into_iter().filter(HoldView::is_separate_sale);
            let mut scopes: Vec<_> = sales.map(scope).collect();
            scopes.dedup();
            let mut holds = self.holds_of(scopes, deadline).await?.into_iter().flatten();
            match (holds.find(HoldView::is_separate_sale), page.next) {
                (None, Some(next)) => from = next,
                (sale, _) => return Ok(sale.map(scope)),
            }
        }
        Err(CartError::Unknown)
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
        let (own, sales) = self.traces_of(order, deadline).await?;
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
        let Some(own) = own else {
            let is_split =
                order.lines.iter().all(|it| sales.iter().any(|sale| sale.name == it.name));
            let Some(sale) = sales.first().filter(|_| is_split) else { return Ok(None) };
            let known = CartDecision::Replayed { cart: Box::new(sale.clone()), lines: None };
            return Ok(missing_from(sales.iter().collect(), order).or(Some(known)));
        };
        if own.sells_lines() == Some(true) || own.replaced_by().is_some() {
            return Ok(None);
        }
        if own.sells_lines().is_some() {
            name_seats(&mut order.lines, &lines);
        }
        if own.state == HoldState::Expired && lines.len() < own.requested_lines() {
            // The order has outlived its lines, and knows only their items.
            let sites = own.lines().into_iter().take(own.requested_lines());
            let items: BTreeSet<_> =
                sites.map(|it| (it.site.bucket.home, it.site.bucket.item)).collect_tree();
            let refusal = Refusal::invalid("lines", "must have all lines of the key's order");
            return Ok((order.lines.len() < items.len()).then_some(CartDecision::Refused(refusal)));
        }
        let paid: u64 = order.lines.iter().map(|line| line.quantity).sum();
        if own.state == HoldState::Expired
            && paid == lines.iter().map(|line| line.quantity).sum::<u64>()
            && own.had_choice(&lines)
        {
            // A lost renewal may have chosen other items.
            return Ok(None);
        }
        let lacks_units = |line: &HoldView| {
            let had = lines.iter().filter(|it| it.name == line.name).map(|it| it.quantity);
            let has = order.lines.iter().filter(|it| it.name == line.name).map(|it| it.quantity);
            has.sum::<u64>() < had.sum()
        };
        let lacking = lines.iter().find(|it| own.state != HoldState::Released && lacks_units(it));
        Ok(lacking.map(|HoldView { name: ItemName { item, .. }, .. }| {
            let rule = format!("must have all units of the key's order, also those of `{item}`");
            CartDecision::Refused(Refusal::invalid("lines", &rule))
        }))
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
        let is_repeated = |line: &HoldView| {
            sale.parts().any(|(_, place)| place.name == line.name)
                && (order.sells_lines() != Some(true) || line.sells_lines() != Some(false))
        };
        let rule = format!(
            "is in the order {} with this buyer and key: record that order, with POST /v1/sales or \
             a file of all its rows",
            order.id
        );
        // An unsold order outlives its lines, and a renewal brings them back.
        let may_have_item =
            order.sells_lines() != Some(true) && lines.len() < order.requested_lines();
        Ok((may_have_item || lines.iter().any(is_repeated))
            .then(|| CartDecision::Refused(Refusal::invalid("item", &rule))))
    }

    /// Reads the order that was recorded in place of an expired one.
    async fn substitute_of(
        &self,
        order: Option<&HoldView>,
        deadline: Instant,
    ) -> Result<Option<Box<HoldView>>, FailedReply> {
        let expired = order.filter(|it| it.state == HoldState::Expired);
        let Some((order, id)) = expired.zip(expired.and_then(HoldView::replaced_by)) else {
            return Ok(None);
        };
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
    let named = |line: &Place| line.options.named_seats()?.iter().next().map(str::to_owned);
    for had in old {
        let Some(seats) = had.facts.as_ref().and_then(|facts| facts.units.as_ref()) else {
            continue;
        };
        let is_like = |it: &Place| it.name == had.name && it.quantity == had.quantity;
        let has_seat = |it: &Place| named(it).is_some_and(|seat| seats.contains(&seat));
        if !lines.iter().any(|it| is_like(it) && has_seat(it))
            && let Some(line) = lines.iter_mut().find(|it| is_like(it) && named(it).is_none())
        {
            line.options.choice = Some(UnitChoice::Named(UnitIds(seats.join("\n"))));
        }
    }
}
