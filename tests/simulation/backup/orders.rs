//! Compares the holds of a restored state with the shoppers' records.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_ledger::{HoldState, HoldView, KeyScope};
use holdfast_server::backup::BackupMark;
use holdfast_server::offline::recover::{ClusterRecovery, PaidSale};
use serde::Deserialize;
use serde_json::json;

use super::super::side_sale::{holds_in, name_of};
use super::shoppers::{ITEMS, KEY, OrderRecord, PartRecord, RequestTimes};

/// The shoppers' holds in a restored state.
pub(super) struct RestoredOrders<'a> {
    restored: &'a ClusterRecovery,
    mark: &'a BackupMark,
    by_buyer: BTreeMap<String, Vec<HoldView>>,
}

impl<'a> RestoredOrders<'a> {
    pub(super) fn of(restored: &'a ClusterRecovery, mark: &'a BackupMark) -> RestoredOrders<'a> {
        let mut by_buyer: BTreeMap<String, Vec<HoldView>> = BTreeMap::new();
        for ledger in restored.ledgers() {
            for hold in ITEMS.into_iter().flat_map(|item| holds_in(ledger, item)) {
                by_buyer.entry(hold.buyer.clone().unwrap_or_default()).or_default().push(hold);
            }
        }
        RestoredOrders { restored, mark, by_buyer }
    }

    /// Checks an order against the mark's promise.
    pub(super) fn check(&self, order: &OrderRecord) -> Result<(), String> {
        let checked = order.parts.iter().try_for_each(|part| self.check_part(order, part));
        checked
            .and_then(|()| self.check_end(order))
            .and_then(|()| self.check_lines(order))
            .map_err(|law| format!("{law}: {order:?} has {:?}", self.by_buyer.get(&order.buyer)))
    }

    fn check_part(&self, order: &OrderRecord, part: &PartRecord) -> Result<(), String> {
        let holds = self.holds(&order.buyer, part.item);
        let (hold, state) = (holds.first(), holds.first().map(|hold| hold.state));
        if holds.len() > 1 {
            return Err("a key has two holds".to_owned());
        }
        self.compare("placement", order.placed, hold.is_some())?;
        self.compare("confirm", order.confirmed, hold.is_some_and(|hold| is_sale(hold)))?;
        self.compare("return", part.returned, state == Some(HoldState::Returned))?;
        let Some(hold) = hold.filter(|_| self.is_covered(order.placed)) else { return Ok(()) };
        let has_units = matches!(hold.state, HoldState::Held | HoldState::Sold);
        if hold.id.to_string() != part.id
            || hold.quantity != part.quantity
            || (has_units && seats_of(hold) != part.seats)
        {
            return Err("a hold differs from its acknowledgement".to_owned());
        }
        Ok(())
    }

    /// Checks that an order is released or expired only for a reason.
    fn check_end(&self, order: &OrderRecord) -> Result<(), String> {
        let Some(own) = self.holds(&order.buyer, order.parts[0].item).pop() else { return Ok(()) };
        let is_due = own.expires_at <= self.mark.to;
        if own.state == HoldState::Expired && !is_due {
            return Err("a hold has expired early".to_owned());
        }
        // A restore releases a cart that may be incomplete, or whose lines know of its expiry.
        let may_be_ended = order.parts.len() > 1 && (is_due || !self.is_covered(order.placed));
        match own.state == HoldState::Released {
            true if may_be_ended => Ok(()),
            is_released => self.compare("release", order.released, is_released),
        }
    }

    /// Checks that a cart's lines agree with it, or that the restore lists the cart.
    fn check_lines(&self, order: &OrderRecord) -> Result<(), String> {
        let parts = order.parts.iter().map(|part| self.holds(&order.buyer, part.item).pop());
        let parts: Vec<Option<&HoldView>> = parts.collect();
        let count =
            |test: fn(&HoldView) -> bool| parts.iter().flatten().filter(|it| test(it)).count();
        let (sold, held) = (count(is_sale), count(|hold| hold.state == HoldState::Held));
        let agrees = if sold > 0 {
            let buyer = format!("{:?}", order.buyer);
            let doubts = &self.restored.left().doubts;
            (sold < parts.len()) == doubts.iter().any(|doubt| doubt.why.contains(&buyer))
        } else {
            // The new cluster ends the lines of a cart that has expired during the restore.
            let is_expired = parts[0].is_some_and(|own| own.state == HoldState::Expired);
            held == 0 || held == parts.len() || is_expired
        };
        if agrees { Ok(()) } else { Err("a cart's lines disagree with it".to_owned()) }
    }

    /// Checks that each sale is recorded once or listed, and that nothing else is sold. `listed`
    /// has the items that are in doubt without the sales.
    pub(super) fn check_sales(
        &self,
        orders: &[OrderRecord],
        sales: &[PaidSale],
        listed: &BTreeSet<String>,
    ) -> Result<(), String> {
        // A return that the backup lacks has let two paid sales share a unit.
        let is_lost = |it: RequestTimes| it.first_sent.is_some() && !self.is_covered(it);
        let parts = orders.iter().flat_map(|order| &order.parts);
        let short: BTreeSet<_> =
            parts.filter(|it| is_lost(it.returned)).map(|it| it.item).collect();
        let doubts = &self.restored.left().doubts;
        for sale in sales {
            let (buyer, item) = (sale.scope.buyer.as_deref(), sale.scope.name.item.as_str());
            let holds = self.holds(buyer.unwrap_or_default(), item);
            let sold: Vec<_> = holds.iter().filter(|hold| is_sale(hold)).collect();
            let unfit = self.restored.sales().unfit.iter().find(|unfit| unfit.row == sale.row);
            let is_right = match (&sold[..], unfit) {
                ([hold], None) => {
                    hold.quantity == sale.quantity
                        && (hold.state == HoldState::Returned || seats_of(hold) == sale.seats)
                }
                ([], Some(_)) => {
                    (short.contains(item) || listed.contains(item) || self.mark.from.is_none())
                        && doubts.iter().any(|doubt| doubt.item == item)
                }
                // A restore cannot know the key of a line whose cart is lost.
                ([line], Some(_)) => self.is_orphan(line),
                _ => false,
            };
            if !is_right {
                return Err(format!(
                    "a paid sale is not sold once: {sale:?}, {unfit:?}, {holds:?}"
                ));
            }
        }
        let unpaid = orders.iter().filter(|order| order.confirmed.first_sent.is_none());
        let mut holds = unpaid.filter_map(|order| self.by_buyer.get(&order.buyer)).flatten();
        match holds.find(|hold| is_sale(hold)) {
            Some(hold) => Err(format!("an unpaid hold is sold: {hold:?}")),
            None => Ok(()),
        }
    }

    /// Checks the presence of a request's effect against the mark's two times.
    fn compare(&self, request: &str, times: RequestTimes, is_there: bool) -> Result<(), String> {
        if !is_there && self.is_covered(times) {
            return Err(format!("an acknowledged {request} is lost"));
        }
        if is_there && times.first_sent.is_none_or(|sent| sent > self.mark.to) {
            return Err(format!("a {request} is there before it was sent"));
        }
        Ok(())
    }

    fn is_orphan(&self, line: &HoldView) -> bool {
        let cart = json!(line.facts)["line"]["cart"].clone();
        !cart.is_null() && self.by_buyer.values().flatten().all(|hold| json!(hold.id) != cart)
    }

    fn is_covered(&self, times: RequestTimes) -> bool {
        times.acknowledged.zip(self.mark.from).is_some_and(|(at, from)| at < from)
    }

    fn holds(&self, buyer: &str, item: &str) -> Vec<&HoldView> {
        let all = self.by_buyer.get(buyer).into_iter().flatten();
        all.filter(|hold| hold.name.item == item).collect()
    }
}

/// Returns a row for each part of each order whose confirm was acknowledged.
pub(super) fn paid_sales(orders: &[OrderRecord]) -> Vec<PaidSale> {
    let paid = orders.iter().filter(|order| order.confirmed.acknowledged.is_some());
    let parts = paid.flat_map(|order| order.parts.iter().map(move |part| (order, part)));
    let rows = parts.enumerate().map(|(row, (order, part))| {
        let (name, buyer) = (name_of(part.item), Some(order.buyer.clone()));
        let scope = KeyScope { name, region: None, buyer, key: KEY.to_owned() };
        PaidSale::new(row, scope, part.quantity, part.seats.clone())
    });
    rows.collect()
}

pub(super) fn seats_of(hold: &HoldView) -> Vec<String> {
    Vec::deserialize(&json!(hold.facts)["units"]).unwrap_or_default()
}

fn is_sale(hold: &HoldView) -> bool {
    matches!(hold.state, HoldState::Sold | HoldState::Returned)
}
