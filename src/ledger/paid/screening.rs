//! Reads the verdict that the ledgers have for the keys of one purchase, and plans a missing one.

use std::collections::BTreeSet;

use super::book::{check_order, reference_of};
use super::orders::{OrderCarts, appended_to, without};
use super::row::paid_rows;
use super::shards::{Shards, hold_of, is_cancelled, receipt, seats_of, unit_ids};
use super::{LostSale, PaidSale, RowResult, SalesMatch};
use crate::collect::CollectTree;
use crate::{
    Command, Confirm, HoldState, HoldView, KeyScope, Precheck, Receipt, RecordRefund, ShardId,
};

/// A held hold, cart or order that was paid.
pub struct PaidHold {
    /// The rows that stand for its units. Never empty.
    pub rows: BTreeSet<usize>,
    pub shard: ShardId,
    pub hold: HoldView,
    pub confirm: Confirm,
}

impl<'a> SalesMatch<'a> {
    /// Doubts the rows whose key has the opposite verdict, and notes the holds to confirm or end.
    pub fn screen(&mut self, ledgers: Shards<'_>, rows: &[&'a PaidSale]) {
        let rows = &paid_rows(rows)[..];
        let carts = OrderCarts::find(ledgers, rows, rows);
        if rows.iter().any(|sale| sale.is_refunded) {
            return self.screen_refund(ledgers, &carts, rows);
        }
        let in_book = check_order(ledgers, &carts, rows);
        if let Some((shard, order)) = &carts.order
            && in_book.is_ok()
            && !carts.is_renewed
        {
            self.note_paid(
                (*shard, order),
                order.paid_confirm_as(reference_of(rows)),
                &carts,
                None,
            );
        }
        for &sale in rows {
            let why = match receipt(ledgers, &sale.scope) {
                Some((_, Receipt::Voided)) => Some("its key was voided".to_owned()),
                Some((_, Receipt::Committed(_))) if sale.substitute(ledgers).is_some() => None,
                Some((shard, Receipt::Committed(hold))) => {
                    if let Some(confirm) = confirm_of(&hold, sale, &carts) {
                        self.note_paid((shard, &hold), confirm, &carts, Some(sale.row));
                    }
                    is_cancelled(&hold).then(|| format!("its hold {} was released", hold.id))
                }
                Some((_, Receipt::Unknown)) | None => in_book
                    .clone()
                    .err()
                    .or(carts.has_released().then(|| "its cart was released".to_owned())),
            };
            why.into_iter().for_each(|why| self.doubt(sale, why));
        }
    }

    fn note_paid(
        &mut self,
        (shard, hold): (ShardId, &HoldView),
        confirm: Confirm,
        carts: &OrderCarts<'_>,
        own_row: Option<usize>,
    ) {
        let members = carts.members.iter().filter(|(member, ..)| member.cart == hold.id);
        let rows: BTreeSet<_> = members.filter_map(|(.., row)| *row).chain(own_row).collect_tree();
        if hold.state == HoldState::Held && !rows.is_empty() && self.confirmed.insert(hold.id) {
            rows.iter().for_each(|row| self.settle(*row, RowResult::Confirmed));
            self.held.push(PaidHold { rows, shard, hold: hold.clone(), confirm });
        }
    }

    /// Withdraws a confirm that the ledger has refused.
    pub fn doubt_confirm(&mut self, paid: &PaidHold, why: &str) {
        self.confirmed.remove(&paid.hold.id);
        paid.rows.iter().for_each(|row| self.doubt(self.by_row[row], why.to_owned()));
    }

    fn screen_refund(&mut self, ledgers: Shards<'_>, carts: &OrderCarts<'_>, rows: &[&PaidSale]) {
        let own = rows.iter().filter_map(|it| {
            it.substitute(ledgers).or_else(|| Some(hold_of(ledgers, &it.scope)?.1))
        });
        let members = carts.members.iter().filter_map(|(member, ..)| member.hold.clone());
        let later = carts.order.iter().flat_map(|(_, order)| appended_to(ledgers, order));
        let holds: Vec<_> = members.chain(later).chain(own.map(|hold| *hold)).collect();
        self.claimed.extend(holds.iter().map(|hold| hold.id));
        // An order stays sold when its lines come back one by one.
        let has_lines = carts.members.iter().all(|(member, ..)| member.hold.is_some());
        if let Some(sold) =
            holds.iter().find(|it| it.sold > 0 && (it.has_own_units() || !has_lines))
        {
            let id = sold.facts.as_ref().and_then(|facts| facts.line).map_or(sold.id, |it| it.cart);
            let why = format!(
                "it was refunded, but {id} is sold. Repeat the return of that sale, or correct \
                 `checkout_refunded`"
            );
            return rows.iter().for_each(|sale| self.doubt(sale, why.clone()));
        }
        let is_order = carts.order.is_some() || rows.iter().any(|sale| sale.as_order);
        let is_used = |scope: &KeyScope| {
            receipt(ledgers, scope).is_some_and(|(_, it)| it != Receipt::Unknown)
        };
        for &sale in rows {
            let lines = carts
                .members
                .iter()
                .filter(|(it, _, row)| *row == Some(sale.row) && !carts.is_of_order(it));
            let mut keys: Vec<_> = lines.map(|(_, anchor, _)| anchor.scope.clone()).collect();
            keys.extend(
                is_order.then(|| sale.scope.in_book()).into_iter().chain([sale.scope.clone()]),
            );
            keys.retain(is_used);
            let has_lost_more = sale.shipped > 0 && holds.iter().all(|it| it.shipped() == 0)
                || sale.exchange().is_some() && keys.is_empty();
            if has_lost_more {
                let why = "it was refunded, but its shipment or its `returns` is lost. Record it \
                           without `checkout_refunded`, and then return it";
                self.doubt(sale, why.to_owned());
            } else if keys.is_empty() {
                let (sale, replaces) = (sale.clone(), Vec::new());
                self.lost.push(LostSale {
                    sale,
                    key: None,
                    replaces,
                    joins_order: is_order,
                    is_unknown: true,
                });
            } else {
                keys.into_iter().for_each(|scope| self.note_refund(ledgers, sale.row, scope));
            }
        }
        let doubted = rows.iter().find(|sale| self.doubts.contains_key(&sale.row));
        if let Some(why) = doubted.map(|sale| self.doubts[&sale.row].why.clone()) {
            rows.iter().for_each(|sale| self.doubt(sale, why.clone()));
        }
    }

    /// Notes a key that must stay ended.
    pub(super) fn note_refund(&mut self, ledgers: Shards<'_>, row: usize, scope: KeyScope) {
        let is_open = is_undecided(ledgers, &scope);
        if let Some(why) = ledgers.missing_volume(self.by_row[&row]).filter(|_| is_open)
            && hold_of(ledgers, &scope).is_some_and(|(_, it)| it.replaced_by().is_some())
        {
            // Its substitute may be sold.
            self.doubt(self.by_row[&row], why);
        }
        self.settle(row, if is_open { RowResult::Ended } else { RowResult::Known });
        self.refunded.entry(scope).or_default().insert(row);
    }

    /// Iterates over the refunded keys that are not in doubt, each with its rows.
    pub fn refunds(&self) -> impl Iterator<Item = (&KeyScope, &BTreeSet<usize>)> {
        self.refunded.iter().filter(|(_, rows)| rows.iter().all(|it| !self.doubts.contains_key(it)))
    }
}

/// Returns whether the record of a refund would change a key.
pub(super) fn is_undecided(ledgers: Shards<'_>, scope: &KeyScope) -> bool {
    let refund = Command::RecordRefund(RecordRefund { scope: scope.clone() });
    receipt(ledgers, scope).is_none()
        || (ledgers.any(|it| matches!(it.precheck(&refund), Precheck::Admit(_)))
            && !ledgers.has_filed_verdict(scope))
}

/// Returns the confirm that sells a row's share of the hold of its key, unless it has none.
fn confirm_of(hold: &HoldView, sale: &PaidSale, carts: &OrderCarts<'_>) -> Option<Confirm> {
    if hold.cart().is_some() {
        return Some(hold.paid_confirm());
    }
    // The row also has the units of its order's lines on this item.
    let lines = || carts.of_row(sale.row).filter_map(|line| line.hold.as_ref());
    let seats: Vec<_> = lines().flat_map(seats_of).collect();
    let own = without(sale, lines().map(|line| line.quantity).sum(), &seats);
    let (quantity, units) = (Some(own.quantity), unit_ids(&own.seats));
    (own.quantity > 0).then(|| Confirm { quantity, units, ..hold.paid_confirm() })
}
