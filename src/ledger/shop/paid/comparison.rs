//! Compares the rows of a purchase with its holds, and finds the paid units that are not sold.

use std::collections::{BTreeMap, BTreeSet};

use super::book::needs_new_order;
use super::orders::{CartMember, OrderCarts, appended_to, show_as_sold, unsold_part};
use super::row::paid_rows;
use super::shards::{Shards, hold_of, includes_of, is_sold, seats_of};
use super::{LostSale, PaidSale, RowKind, RowResult, SalesMatch};
use crate::{HoldId, HoldView, KeyScope};

const OTHER_PARTS: &str = "the rows with `line_included` are not the parts that the order's \
    bundles include now. Repeat the bundle's lost change, and run `holdfast sales record`";

/// A cart's id as text, and the index of one of its lines.
pub(crate) type LineAddress = (String, Option<usize>);

fn address(member: &CartMember) -> LineAddress {
    (member.cart.to_string(), member.line)
}

struct OrderFacts<'a, 'b> {
    ledgers: Shards<'b>,
    carts: OrderCarts<'a>,
    needs_new_order: bool,
    /// Whether rows say which parts the bundles have got.
    has_parts: bool,
    /// The items whose rows may be parts of a bundle, although they lack `line_included`.
    unmarked_parts: BTreeSet<String>,
}

impl OrderFacts<'_, '_> {
    /// Returns whether a member's units were paid for and are not sold.
    fn is_lost(&self, member: &CartMember) -> bool {
        let has_sold_cart = self.carts.cart_of(member).is_some_and(is_sold);
        !member.is_sold() && (member.hold.is_some() || member.is_lost || !has_sold_cart)
    }

    /// Returns whether a line of a sold cart is absent because of its age.
    fn is_forgotten(&self, member: &CartMember) -> bool {
        let is_absent = member.hold.is_none() && !self.is_lost(member);
        is_absent
            && member.name.as_ref().zip(self.carts.cart_of(member)).is_some_and(|(name, cart)| {
                self.ledgers.any(|it| it.may_have_left_memory(name.borrowed(), cart.placed_at))
            })
    }

    /// Returns a member and its parts, which a new sale of its units replaces.
    ///
    /// # Errors
    ///
    /// The reason why that sale would repeat a part, or leave one out.
    fn replaced_by_sale(&self, member: &CartMember) -> Result<Vec<LineAddress>, String> {
        let parts = self.carts.parts_of(member);
        if parts.iter().any(|(part, _)| part.is_sold()) {
            return Err("its bundle is not sold, but a part of it is".to_owned());
        }
        let now = member.name.iter().flat_map(|name| includes_of(self.ledgers, name));
        let then = parts.iter().map(|(it, each)| (it.name.clone().map(|it| it.item), *each));
        if !self.has_parts && !then.eq(now.map(|part| (Some(part.item), part.quantity))) {
            return Err("it was placed with other parts than its item includes now".to_owned());
        }
        Ok(parts.iter().map(|(part, _)| *part).chain([member]).map(address).collect())
    }

    /// Refuses a row whose unsold units may be those of a hold that it does not stand for.
    fn check_unclaimed(&self, sale: &PaidSale, holds: &[&HoldView]) -> Result<(), String> {
        let name = &sale.scope.name;
        let parts = self.carts.members.iter().filter(|member| member.is_part);
        let parts = parts.filter_map(|it| it.hold.as_ref()).filter(|it| it.name == *name);
        let in_bundles: u64 = parts.map(|part| part.quantity).sum();
        let requested: u64 = holds.iter().map(|hold| hold.quantity).sum();
        let is_known_part = in_bundles > 0 && sale.quantity == requested.saturating_add(in_bundles);
        if is_known_part || (holds.is_empty() && self.unmarked_parts.contains(&name.item)) {
            return Err("it may be the part of a bundle with this key. Delete a part's row, or \
                        give a further sale another key"
                .to_owned());
        }
        if self.carts.of_row(sale.row).next().is_none() && self.carts.has_line_without_row() {
            return Err("the order with its key has other items. Name the item that a line with \
                        `from` has got, and give an edited order the key of its last edit"
                .to_owned());
        }
        let mut known = self.carts.members.iter().filter_map(|it| it.hold.as_ref());
        if let Some(cart) = known.find(|it| is_sold(it) && self.ledgers.is_filed(it)) {
            return Err(format!(
                "its key bought other units, in the filed sale {}. Correct the row, or give a \
                 further sale another key",
                cart.id
            ));
        }
        Ok(())
    }
}

/// Returns the parts of each bundle for which all parts have rows with matching quantities. One
/// part alone proves nothing: buyers often add a single item to a bundle.
fn unmarked_parts(ledgers: Shards<'_>, rows: &[&PaidSale]) -> BTreeSet<String> {
    let mut items = BTreeSet::new();
    for bundle in rows {
        let parts = includes_of(ledgers, &bundle.scope.name);
        let has_all = parts.iter().all(|part| {
            let units = part.quantity.saturating_mul(bundle.quantity);
            rows.iter().any(|it| it.scope.name.item == part.item && it.quantity == units)
        });
        if parts.len() > 1 && has_all {
            items.extend(parts.into_iter().map(|part| part.item));
        }
    }
    items
}

/// Returns whether the bundles of a purchase would now get the parts that its rows show.
fn has_same_parts(ledgers: Shards<'_>, rows: &[&PaidSale]) -> bool {
    let (mut then, mut now) = (BTreeMap::new(), BTreeMap::new());
    let add = |sum: &mut u64, units| *sum = sum.saturating_add(units);
    for part in rows.iter().filter(|it| it.kind == RowKind::Part) {
        add(then.entry(part.scope.name.item.clone()).or_default(), part.quantity);
    }
    for sale in paid_rows(rows) {
        for part in includes_of(ledgers, &sale.scope.name) {
            add(now.entry(part.item).or_default(), part.quantity.saturating_mul(sale.quantity));
        }
    }
    then == now
}

/// Returns the lines that the row of a change stands for, or the reason to list it.
fn added_lines(ledgers: Shards<'_>, sale: &PaidSale, number: u64) -> Result<Vec<HoldId>, String> {
    let order = hold_of(ledgers, &sale.scope.in_book()).unwrap_or_default();
    let changes = order.facts.as_ref().and_then(|facts| facts.changes.as_ref());
    if changes.map_or(0, |it| it.count.into()) < number {
        return Err(format!("change {number} of its order is lost. Repeat that change"));
    }
    let mut lines = appended_to(ledgers, &order);
    let lacks_line = lines.len() < order.appended_lines().len();
    let added_by = |line: &HoldView| Some(u64::from(line.facts.as_ref()?.added_by?));
    lines.retain(|line| line.name == sale.scope.name && added_by(line) == Some(number));
    let has_units = lacks_line || lines.iter().map(|it| it.quantity).sum::<u64>() >= sale.quantity;
    let is_named = |seat| sale.seats.is_empty() || sale.seats.contains(seat);
    if has_units && lines.iter().flat_map(seats_of).all(is_named) {
        return Ok(lines.iter().map(|line| line.id).collect());
    }
    Err(format!(
        "change {number} of its order has added other units. Restore again, and repeat the changes \
         of orders and bundles in their sequence. Or mend the order, and correct the row"
    ))
}

impl<'a> SalesMatch<'a> {
    /// Finds the units of a screened purchase that are not sold, and that no confirm will sell.
    pub fn compare(&mut self, ledgers: Shards<'_>, all: &[&'a PaidSale]) {
        let (rows, lost_before) = (&paid_rows(all)[..], self.lost.len());
        let is_open = |it: &&PaidSale| !it.is_refunded && !self.listed.contains_key(&it.row);
        let fitting: Vec<_> = rows.iter().copied().filter(is_open).collect();
        let mut carts = OrderCarts::find(ledgers, &fitting, rows);
        carts.assume_confirmed(&self.confirmed);
        self.paid_carts.extend(carts.anchors.keys());
        self.renewed.extend(carts.order.iter().filter(|_| carts.is_renewed).map(|it| it.1.id));
        let needs_new_order = needs_new_order(ledgers, &carts, rows);
        let has_parts = all.iter().any(|it| it.shows_parts);
        let unmarked_parts = unmarked_parts(ledgers, if has_parts { &[] } else { rows });
        let facts = OrderFacts { ledgers, carts, needs_new_order, has_parts, unmarked_parts };
        for sale in fitting {
            self.compare_row(&facts, sale).unwrap_or_else(|why| self.list(sale, why));
        }
        self.find_lost_members(&facts);
        let is_lost = self.lost.len() > lost_before;
        let has_other_parts =
            has_parts && (is_lost || rows.is_empty()) && !has_same_parts(ledgers, all);
        for sale in all {
            if let RowKind::Change(number) = sale.kind {
                self.settle(sale.row, RowResult::Known);
                match added_lines(ledgers, sale, number) {
                    Ok(lines) => drop(self.holds.insert(sale.row, lines)),
                    Err(why) => self.list(sale, why),
                }
            } else if has_other_parts {
                self.list(sale, OTHER_PARTS.to_owned());
            } else if sale.kind == RowKind::Part {
                self.settle(sale.row, RowResult::Known);
            } else if is_lost && !has_parts && !includes_of(ledgers, &sale.scope.name).is_empty() {
                self.assumed_parts.insert(sale.row);
            }
        }
    }

    /// Notes a row as known or lost. The error is the reason to list it.
    fn compare_row(&mut self, facts: &OrderFacts<'_, '_>, sale: &PaidSale) -> Result<(), String> {
        let ledgers = facts.ledgers;
        let members: Vec<_> = facts.carts.of_row(sale.row).collect();
        let own = hold_of(ledgers, &sale.scope);
        let mut own = own.filter(|hold| hold.cart().is_none() && self.claimed.insert(hold.id));
        own.iter_mut().filter(|hold| self.confirmed.contains(&hold.id)).for_each(show_as_sold);
        let holds: Vec<_> = members.iter().filter_map(|it| it.hold.as_ref()).chain(&own).collect();
        self.claimed.extend(holds.iter().map(|hold| hold.id));
        self.holds.insert(sale.row, holds.iter().map(|hold| hold.id).collect());
        for (part, _) in members.iter().flat_map(|member| facts.carts.parts_of(member)) {
            self.needed_items.entry(sale.row).or_default().extend(part.name.clone());
        }
        let lost: Vec<_> = members.iter().filter(|member| facts.is_lost(member)).collect();
        let sold: Vec<_> = holds.iter().copied().filter(|hold| is_sold(hold)).collect();
        let rest = unsold_part(ledgers, sale, &sold, lost.is_empty())?;
        let replaced: Result<Vec<_>, _> =
            lost.iter().map(|member| facts.replaced_by_sale(member)).collect();
        let substitute = if rest.quantity > 0 { rest.substitute(ledgers) } else { None };
        if rest.quantity == 0 || substitute.is_some() {
            self.holds.entry(sale.row).or_default().extend(substitute.map(|hold| hold.id));
            // An earlier recovery may have sold the lost lines again, under either key.
            let is_again = |hold: &&HoldView| {
                hold.is_recorded_sale() && lost.iter().all(|it| it.cart != hold.id)
            };
            if rest.quantity > 0 || sold.iter().any(is_again) {
                self.repaired.extend(replaced.unwrap_or_default().concat());
            }
            return sale.check_returned(ledgers).map(|()| self.settle(sale.row, RowResult::Known));
        } else if let Some(line) = members.iter().find(|member| facts.is_forgotten(member)) {
            self.outlived.insert(sale.row, line.cart);
            self.settle(sale.row, RowResult::Known);
            return Ok(());
        }
        if let Some(hold) = own.as_ref().filter(|hold| is_sold(hold)) {
            return Err(format!("its key bought other units, in hold {}", hold.id));
        }
        facts.check_unclaimed(sale, &holds)?;
        let joins_order = facts.needs_new_order && facts.carts.is_order_only(ledgers, sale);
        let has_order = facts.carts.order.iter().any(|(_, it)| it.replaced_by().is_none());
        let is_unknown = own.is_none() && members.is_empty() && !has_order;
        let replaces = replaced?.concat();
        self.lost.push(LostSale { replaces, is_unknown, ..LostSale::new(rest, joins_order) });
        Ok(())
    }

    /// Notes the lost lines that have no row. A cart is paid as a whole, and so is a bundle.
    fn find_lost_members(&mut self, facts: &OrderFacts<'a, '_>) {
        for member in facts.carts.members.iter().filter(|it| !it.is_part && !it.is_substitute) {
            let anchor = facts.carts.anchors[&member.cart];
            self.anchors.insert(member.cart.to_string(), anchor);
            if let Some(hold) = member.hold.as_ref().filter(|hold| is_sold(hold)) {
                for (part, each) in facts.carts.parts_of(member) {
                    if facts.is_lost(part) {
                        let units = each.saturating_mul(hold.sold);
                        self.note_lost(facts, part, units, vec![address(part)]);
                    }
                }
            } else if member.row.is_none()
                && facts.is_lost(member)
                && member.hold.as_ref().is_none_or(HoldView::has_own_units)
            {
                let number = member.line.unwrap_or_default();
                match (&member.hold, facts.replaced_by_sale(member)) {
                    (Some(hold), Ok(all)) => self.note_lost(facts, member, hold.quantity, all),
                    (Some(_), Err(why)) => self.list(anchor, format!("line {number}: {why}")),
                    (None, _) => self.list(anchor, lacks_line(number)),
                }
            }
        }
        for member in facts.carts.members.iter().filter(|it| it.is_substitute) {
            let parts = facts.carts.parts_of(member).into_iter().map(|(part, _)| part);
            self.repaired.extend(parts.chain([member]).map(address));
        }
    }

    fn note_lost(
        &mut self,
        facts: &OrderFacts<'_, '_>,
        member: &CartMember,
        quantity: u64,
        replaces: Vec<LineAddress>,
    ) {
        let Some(name) = member.name.clone() else { return };
        if quantity == 0 {
            return self.repaired.extend(replaces);
        }
        let region = member.hold.as_ref().map(|hold| hold.region.clone());
        let seats = member.hold.as_ref().map(seats_of).unwrap_or_default().to_vec();
        let anchor = facts.carts.anchors[&member.cart];
        let scope = KeyScope { name, region, ..anchor.scope.clone() };
        let joins_order = facts.needs_new_order && facts.carts.is_of_order(member);
        let lost = LostSale::new(PaidSale::new(anchor.row, scope, quantity, seats), joins_order);
        self.lost.push(LostSale { key: Some(member.substitute_key()), replaces, ..lost });
    }
}

pub fn lacks_line(number: usize) -> String {
    format!("its cart has lost line {number}, and no row has that line's units. Add them")
}
