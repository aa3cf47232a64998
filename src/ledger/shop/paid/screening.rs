//! The first step for a purchase: looks up its keys, and plans their confirms and refunds.

use std::collections::BTreeSet;

use super::book::{check_order, reference_of};
use super::orders::{OrderCarts, appended_to, without};
use super::row::paid_rows;
use super::shards::{Shards, cart_id, hold_of, is_cancelled, receipt, seats_of, unit_ids};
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
    /// Lists paid rows with ended keys and refunded rows with sales. Notes what to confirm or end.
    pub fn screen(&mut self, ledgers: Shards<'_>, rows: &[&'a PaidSale]) {
        let rows = &paid_rows(rows)[..];
        let carts = OrderCarts::find(ledgers, rows, rows);
        if rows.iter().any(|sale| sale.is_refunded) {
            return self.screen_refund(ledgers, &carts, rows);
        }
        let rows_of =
            |id| carts.members.iter().filter_map(move |it| it.row.filter(|_| it.cart == id));
        let in_book = check_order(ledgers, &carts, rows);
        if let Some((shard, order)) = &carts.order
            && in_book.is_ok()
            && !carts.is_renewed
        {
            let confirm = order.paid_confirm_as(reference_of(rows));
            let rows = rows_of(order.id).collect_tree();
            self.note_paid(PaidHold { rows, shard: *shard, hold: (**order).clone(), confirm });
        }
        let released = carts.has_released().then(|| "its cart was released".to_owned());
        let why_unknown = in_book.err().or(released);
        for &sale in rows {
            let why = match receipt(ledgers, &sale.scope) {
                Some((_, Receipt::Voided)) => Some("its key was voided".to_owned()),
                Some((_, Receipt::Committed(_))) if sale.substitute(ledgers).is_some() => None,
                Some((shard, Receipt::Committed(hold))) => {
                    if let Some(confirm) = confirm_of(&hold, sale, &carts) {
                        let rows = rows_of(hold.id).chain([sale.row]).collect_tree();
                        self.note_paid(PaidHold { rows, shard, hold: (*hold).clone(), confirm });
                    }
                    is_cancelled(&hold).then(|| format!("its hold {} was released", hold.id))
                }
                Some((_, Receipt::Unknown)) | None => why_unknown.clone(),
            };
            why.into_iter().for_each(|why| self.list(sale, why));
        }
    }

    fn note_paid(&mut self, paid: PaidHold) {
        let PaidHold { rows, hold, .. } = &paid;
        if hold.state == HoldState::Held && !rows.is_empty() && self.confirmed.insert(hold.id) {
            rows.iter().for_each(|row| self.settle(*row, RowResult::Confirmed));
            self.held.push(paid);
        }
    }

    /// Withdraws a confirm that the ledger has refused.
    pub fn withdraw_confirm(&mut self, paid: &PaidHold, why: &str) {
        self.confirmed.remove(&paid.hold.id);
        paid.rows.iter().for_each(|row| self.list(self.by_row[row], why.to_owned()));
    }

    fn screen_refund(&mut self, ledgers: Shards<'_>, carts: &OrderCarts<'_>, rows: &[&PaidSale]) {
        let own = |it: &&PaidSale| it.substitute(ledgers).or_else(|| hold_of(ledgers, &it.scope));
        let members = carts.members.iter().filter_map(|member| member.hold.clone());
        let later = carts.order.iter().flat_map(|(_, order)| appended_to(ledgers, order));
        let holds: Vec<_> = members.chain(later).chain(rows.iter().filter_map(own)).collect();
        self.claimed.extend(holds.iter().map(|hold| hold.id));
        // An order stays sold when its lines come back one by one.
        let has_lines = carts.members.iter().all(|member| member.hold.is_some());
        let has_units = |it: &&HoldView| it.sold > 0 && (it.has_own_units() || !has_lines);
        if let Some(id) = holds.iter().find(has_units).map(cart_id) {
            let why = format!(
                "it was refunded, but {id} is sold. Repeat the return of that sale, or correct \
                 `checkout_refunded`"
            );
            return rows.iter().for_each(|sale| self.list(sale, why.clone()));
        }
        let is_order = carts.order.is_some() || rows.iter().any(|sale| sale.as_order);
        let is_used = |scope: &KeyScope| {
            receipt(ledgers, scope).is_some_and(|(_, it)| it != Receipt::Unknown)
        };
        for &sale in rows {
            let lines = carts.of_row(sale.row).filter(|it| !carts.is_of_order(it));
            let mut keys: Vec<_> = lines.map(|it| carts.anchors[&it.cart].scope.clone()).collect();
            keys.extend(is_order.then(|| sale.scope.in_book()));
            keys.push(sale.scope.clone());
            keys.retain(is_used);
            let has_lost_more = sale.shipped > 0 && holds.iter().all(|it| it.shipped() == 0)
                || sale.exchange().is_some() && keys.is_empty();
            if has_lost_more {
                let why = "it was refunded, but its shipment or its `returns` is lost. Record it \
                           without `checkout_refunded`, and then return it";
                self.list(sale, why.to_owned());
            } else if keys.is_empty() {
                let lost = LostSale::new(sale.clone(), is_order);
                self.lost.push(LostSale { is_unknown: true, ..lost });
            } else {
                keys.into_iter().for_each(|scope| self.note_refund(ledgers, sale.row, scope));
            }
        }
        if let Some(why) = rows.iter().find_map(|sale| self.listed.get(&sale.row)).cloned() {
            rows.iter().for_each(|sale| self.list(sale, why.clone()));
        }
    }

    /// Notes a key that must stay ended.
    pub(super) fn note_refund(&mut self, ledgers: Shards<'_>, row: usize, scope: KeyScope) {
        let is_open = is_undecided(ledgers, &scope);
        if let Some(why) = ledgers.missing_volume(self.by_row[&row]).filter(|_| is_open)
            && hold_of(ledgers, &scope).is_some_and(|it| it.replaced_by().is_some())
        {
            // Its substitute may be sold.
            self.list(self.by_row[&row], why);
        }
        self.settle(row, if is_open { RowResult::Ended } else { RowResult::Known });
        self.refunded.entry(scope).or_default().insert(row);
    }

    /// Iterates over the refunded keys without a listed row, each with its rows.
    pub fn refunds(&self) -> impl Iterator<Item = (&KeyScope, &BTreeSet<usize>)> {
        self.refunded.iter().filter(|(_, rows)| rows.iter().all(|it| !self.listed.contains_key(it)))
    }
}

/// Returns whether the record of a refund would change a key.
pub(super) fn is_undecided(ledgers: Shards<'_>, scope: &KeyScope) -> bool {
    let refund = Command::RecordRefund(RecordRefund { scope: scope.clone() });
    receipt(ledgers, scope).is_none_or(|(_, receipt)| {
        let acts = || ledgers.any(|it| matches!(it.precheck(&refund), Precheck::Admit(_)));
        (receipt == Receipt::Unknown || acts()) && !ledgers.has_filed_verdict(scope)
    })
}

/// Returns the confirm for the hold of a row's key, or `None` if lines have all the row's units.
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
