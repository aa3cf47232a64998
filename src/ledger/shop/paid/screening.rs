//! The first step for a purchase: looks up its keys, and plans their confirms and refunds.

use std::collections::BTreeSet;

use super::book::{check_order, reference_of};
use super::orders::{BookedOrder, PurchaseCarts, appended_to, without};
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
        let carts = PurchaseCarts::find(ledgers, rows, rows);
        if rows.iter().any(|sale| sale.is_refunded) {
            self.screen_refund(ledgers, &carts, rows);
            return;
        }
        let order_check = check_order(ledgers, &carts, rows);
        if let Some(BookedOrder { shard, hold }) = &carts.booked
            && order_check.is_ok()
            && !carts.is_renewed
        {
            self.note_paid(PaidHold {
                rows: carts.rows_of_cart(hold.id).collect_tree(),
                shard: *shard,
                hold: (**hold).clone(),
                confirm: hold.paid_confirm_as(reference_of(rows)),
            });
        }
        // A row whose own item does not know its key shares the fate of its order or cart.
        let why_list_lines = match order_check {
            Err(why) => Some(why),
            Ok(()) if carts.has_released() => Some("its cart was released".to_owned()),
            Ok(()) => None,
        };
        for &sale in rows {
            match receipt(ledgers, &sale.scope) {
                Some((_, Receipt::Voided)) => self.list(sale, "its key was voided".to_owned()),
                Some((shard, Receipt::Committed(hold))) => {
                    self.screen_hold(ledgers, &carts, sale, shard, &hold);
                }
                Some((_, Receipt::Unknown)) | None => {
                    if let Some(why) = &why_list_lines {
                        self.list(sale, why.clone());
                    }
                }
            }
        }
    }

    /// Screens a paid row whose key has placed `hold` on `shard`.
    fn screen_hold(
        &mut self,
        ledgers: Shards<'_>,
        carts: &PurchaseCarts<'_>,
        sale: &PaidSale,
        shard: ShardId,
        hold: &HoldView,
    ) {
        if sale.substitute(ledgers).is_some() {
            return;
        }
        if let Some(confirm) = confirm_of(hold, sale, carts) {
            let rows = carts.rows_of_cart(hold.id).chain([sale.row]).collect_tree();
            self.note_paid(PaidHold { rows, shard, hold: hold.clone(), confirm });
        }
        if is_cancelled(hold) {
            self.list(sale, format!("its hold {} was released", hold.id));
        }
    }

    /// Plans the confirm of a paid hold, if the hold is still held and has none planned.
    fn note_paid(&mut self, paid: PaidHold) {
        if paid.hold.state != HoldState::Held || paid.rows.is_empty() {
            return;
        }
        let is_new = self.confirmed.insert(paid.hold.id);
        if !is_new {
            return;
        }
        for &row in &paid.rows {
            self.settle(row, RowResult::Confirmed);
        }
        self.held.push(paid);
    }

    /// Withdraws a confirm that the ledger has refused.
    pub fn withdraw_confirm(&mut self, paid: &PaidHold, why: &str) {
        self.confirmed.remove(&paid.hold.id);
        for row in &paid.rows {
            self.list(self.by_row[row], why.to_owned());
        }
    }

    /// Screens a refunded purchase. If one of its rows is listed, all are.
    fn screen_refund(
        &mut self,
        ledgers: Shards<'_>,
        carts: &PurchaseCarts<'_>,
        rows: &[&PaidSale],
    ) {
        let holds = all_holds(ledgers, carts, rows);
        self.claimed.extend(holds.iter().map(|hold| hold.id));
        // An order stays sold when its lines come back one by one. So its own state counts only if
        // a line is absent.
        let lacks_line = carts.members.iter().any(|member| member.hold.is_none());
        let sold = holds.iter().find(|hold| hold.sold > 0 && (hold.has_own_units() || lacks_line));
        if let Some(id) = sold.map(cart_id) {
            let why = format!(
                "it was refunded, but {id} is sold. Repeat the return of that sale, or correct \
                 `checkout_refunded`"
            );
            self.list_all(rows, &why);
            return;
        }
        let is_order = carts.order().is_some() || rows.iter().any(|sale| sale.as_order);
        for &sale in rows {
            let mut keys = possible_keys(carts, sale, is_order);
            keys.retain(|scope| is_used(ledgers, scope));
            let is_shipment_lost = sale.shipped > 0 && holds.iter().all(|hold| hold.shipped() == 0);
            let is_exchange_lost = sale.exchange().is_some() && keys.is_empty();
            if is_shipment_lost || is_exchange_lost {
                let why = "it was refunded, but its shipment or its `returns` is lost. Record it \
                           without `checkout_refunded`, and then return it";
                self.list(sale, why.to_owned());
            } else if keys.is_empty() {
                let lost = LostSale::new(sale.clone(), is_order);
                self.lost.push(LostSale { is_unknown: true, ..lost });
            } else {
                for scope in keys {
                    self.note_refund(ledgers, sale.row, scope);
                }
            }
        }
        if let Some(why) = rows.iter().find_map(|sale| self.listed.get(&sale.row)).cloned() {
            self.list_all(rows, &why);
        }
    }

    /// Notes a key that must stay ended.
    pub(super) fn note_refund(&mut self, ledgers: Shards<'_>, row: usize, scope: KeyScope) {
        let sale = self.by_row[&row];
        let needs_refund = is_undecided(ledgers, &scope);
        // The missing volume may have a sold substitute of the key's hold.
        if let Some(why) = ledgers.missing_volume(sale)
            && needs_refund
            && hold_of(ledgers, &scope).is_some_and(|hold| hold.replaced_by().is_some())
        {
            self.list(sale, why);
        }
        self.settle(row, if needs_refund { RowResult::Ended } else { RowResult::Known });
        self.refunded.entry(scope).or_default().insert(row);
    }

    /// Iterates over the refunded keys without a listed row, each with its rows.
    pub fn refunds(&self) -> impl Iterator<Item = (&KeyScope, &BTreeSet<usize>)> {
        self.refunded.iter().filter(|(_, rows)| !rows.iter().any(|row| self.is_listed(*row)))
    }
}

/// Returns the holds of a purchase: the members of its carts, the lines that changes have added to
/// its order, and the substitute or else the hold of each row's key.
fn all_holds(ledgers: Shards<'_>, carts: &PurchaseCarts<'_>, rows: &[&PaidSale]) -> Vec<HoldView> {
    let mut holds: Vec<_> = carts.members.iter().filter_map(|member| member.hold.clone()).collect();
    if let Some(order) = carts.order() {
        holds.extend(appended_to(ledgers, order));
    }
    for sale in rows {
        holds.extend(sale.substitute(ledgers).or_else(|| hold_of(ledgers, &sale.scope)));
    }
    holds
}

/// Returns the keys that may have placed a row's units: those of its carts, its order and itself.
fn possible_keys(carts: &PurchaseCarts<'_>, sale: &PaidSale, is_order: bool) -> Vec<KeyScope> {
    let mut keys = Vec::new();
    for member in carts.members_of_row(sale.row) {
        if !carts.is_of_order(member) {
            keys.push(carts.anchors[&member.cart].scope.clone());
        }
    }
    if is_order {
        keys.push(sale.scope.in_book());
    }
    keys.push(sale.scope.clone());
    keys
}

/// Returns whether a key has placed a hold, or was voided.
fn is_used(ledgers: Shards<'_>, scope: &KeyScope) -> bool {
    receipt(ledgers, scope).is_some_and(|(_, receipt)| receipt != Receipt::Unknown)
}

/// Returns whether the record of a refund would change a key.
pub(super) fn is_undecided(ledgers: Shards<'_>, scope: &KeyScope) -> bool {
    let Some((_, receipt)) = receipt(ledgers, scope) else { return true };
    let refund = Command::RecordRefund(RecordRefund { scope: scope.clone() });
    let would_act = receipt == Receipt::Unknown
        || ledgers.any(|ledger| matches!(ledger.precheck(&refund), Precheck::Admit(_)));
    would_act && !ledgers.has_filed_verdict(scope)
}

/// Returns the confirm for the hold of a row's key, or `None` if lines have all the row's units.
fn confirm_of(hold: &HoldView, sale: &PaidSale, carts: &PurchaseCarts<'_>) -> Option<Confirm> {
    if hold.cart().is_some() {
        return Some(hold.paid_confirm());
    }
    // The row also has the units of its order's lines on this item.
    let units_in_lines = carts.holds_of_row(sale.row).map(|line| line.quantity).sum();
    let seats_in_lines: Vec<_> = carts.holds_of_row(sale.row).flat_map(seats_of).collect();
    let own = without(sale, units_in_lines, &seats_in_lines);
    if own.quantity == 0 {
        return None;
    }
    let units = unit_ids(&own.seats);
    Some(Confirm { quantity: Some(own.quantity), units, ..hold.paid_confirm() })
}
