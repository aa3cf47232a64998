//! Compares the rows of each order with its holds, and finds the paid units that are not sold.

use std::collections::{BTreeMap, BTreeSet};

use super::book::{needs_new_order, sold_under_other_key};
use super::bundles::includes_of;
use super::lookalikes::{Lookalike, OrphanedLines, lookalikes, repetitions};
use super::orders::{CartMember, OrderCarts, unsold_part};
use super::{LostSale, PaidOrder, PaidSale, RowResult, SalesWork, hold_of, is_sold, seats_of};
use crate::server::collect::CollectTree;
use crate::server::ledger::cart::BrokenCart;
use crate::server::ledger::{HoldId, HoldView, ItemName, KeyScope, Ledger};

/// A cart's id as text, and the index of one of its lines.
pub(super) type LineAddress = (String, Option<usize>);

fn address(member: &CartMember) -> LineAddress {
    (member.cart.to_string(), member.line)
}

/// The facts that the rows of one order are compared with.
struct OrderFacts<'a, 'b> {
    ledgers: &'b [Ledger],
    rows: Vec<&'a PaidSale>,
    carts: OrderCarts<'a>,
    needs_new_order: bool,
    orphans: &'b OrphanedLines,
    /// The lines that sold carts lack, other than those which are forgotten or deleted.
    missing: &'b BTreeSet<LineAddress>,
}

impl OrderFacts<'_, '_> {
    /// Returns whether a member's units were paid for and are not sold.
    fn is_lost(&self, member: &CartMember) -> bool {
        let mut all = self.carts.members.iter();
        let is_sold = |it: &CartMember| it.cart == member.cart && it.line.is_none() && it.is_sold();
        !member.is_sold()
            && (self.missing.contains(&address(member)) || !all.any(|(it, ..)| is_sold(it)))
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
        let then = parts.iter().map(|(it, each)| (it.name.as_ref().map(|it| &it.item), *each));
        if !then.eq(now.map(|part| (Some(&part.item), part.quantity))) {
            return Err("it was placed with other parts than its item includes now".to_owned());
        }
        Ok(parts.iter().map(|(part, _)| *part).chain([member]).map(address).collect())
    }

    /// Returns whether the order has rows for a bundle with the part `item`, and for exactly all
    /// its parts. One part alone proves nothing: buyers often add a single item to a bundle.
    fn spells_out_bundle(&self, item: &str) -> bool {
        self.rows.iter().any(|bundle| {
            let parts = includes_of(self.ledgers, &bundle.scope.name);
            parts.len() > 1
                && parts.iter().any(|part| part.item == item)
                && parts.iter().all(|part| {
                    let units = part.quantity.saturating_mul(bundle.quantity);
                    self.rows
                        .iter()
                        .any(|it| it.scope.name.item == part.item && it.quantity == units)
                })
        })
    }

    /// Refuses a row whose unsold units may be those of a hold that it does not stand for.
    fn check_unclaimed(&self, sale: &PaidSale, holds: &[&HoldView]) -> Result<(), String> {
        let name = &sale.scope.name;
        let included = includes_of(self.ledgers, name).iter().map(|part| &part.item);
        for item in std::iter::once(&name.item).chain(included) {
            let name = ItemName { tenant: name.tenant.clone(), item: item.clone() };
            if let Some(line) = self.orphans.find(&name, sale) {
                return Err(format!(
                    "it may be {line}, a sold line whose cart is gone. If it is a further sale, \
                     add it with `holdfast sales record --further`"
                ));
            }
        }
        let parts = self.carts.members.iter().filter(|(member, ..)| member.is_part);
        let parts = parts.filter_map(|(it, ..)| it.hold.as_ref()).filter(|it| it.name == *name);
        let in_bundles: u64 = parts.map(|part| part.quantity).sum();
        let requested: u64 = holds.iter().map(|hold| hold.quantity).sum();
        let is_known_part = in_bundles > 0 && sale.quantity == requested + in_bundles;
        if is_known_part || (holds.is_empty() && self.spells_out_bundle(&name.item)) {
            return Err("it may be the part of a bundle with this key. Delete a part's row, or \
                        give a further sale another key"
                .to_owned());
        }
        if self.carts.of_row(sale.row).next().is_none() && self.carts.has_line_without_row() {
            return Err("the order with its key has other items. Name the item that a line with \
                        `from` has got, and give an edited order the key of its last edit"
                .to_owned());
        }
        Ok(())
    }
}

impl<'a> SalesWork<'a> {
    /// Finds the paid units that are not sold. Carts must be reconciled, and no time has passed.
    pub(in super::super) fn find_lost(&mut self, ledgers: &[Ledger], broken: &[BrokenCart]) {
        if self.orders.is_empty() {
            return;
        }
        let orphans = &OrphanedLines::of(ledgers);
        let lines = broken.iter().flat_map(|it| it.missing.iter().map(move |hold| (it, hold)));
        let missing = &lines.map(|(it, hold)| (it.cart.clone(), hold.line)).collect_tree();
        let mut paid_carts = BTreeSet::new();
        for PaidOrder { rows, fitting, was_unsold } in std::mem::take(&mut self.orders) {
            let carts = OrderCarts::find(ledgers, &fitting, &rows);
            paid_carts.extend(carts.members.iter().map(|(member, ..)| member.cart));
            let needs_new_order = needs_new_order(ledgers, &carts, &rows);
            let facts = OrderFacts { ledgers, rows, carts, needs_new_order, orphans, missing };
            for sale in fitting {
                match self.compare(&facts, sale) {
                    Ok(true) if was_unsold => self.settle(sale, RowResult::Confirmed),
                    Ok(true) => self.settle(sale, RowResult::Known),
                    Ok(false) => {}
                    Err(why) => self.refuse(ledgers, sale, why),
                }
            }
            self.find_lost_members(&facts);
        }
        // A successor may take units of a predecessor that is sold again only now.
        self.lost.sort_by_key(|lost| (lost.sale.predecessor.is_some(), lost.sale.row));
        self.refuse_lookalikes(ledgers, &paid_carts);
    }

    /// Returns whether all units of a row are sold, and otherwise notes them as lost.
    fn compare(&mut self, facts: &OrderFacts<'_, '_>, sale: &PaidSale) -> Result<bool, String> {
        let ledgers = facts.ledgers;
        let members: Vec<_> = facts.carts.of_row(sale.row).collect();
        let own = hold_of(ledgers, &sale.scope).map(|(_, hold)| *hold);
        let own = own.filter(|hold| hold.cart().is_none() && self.claimed.insert(hold.id));
        let holds: Vec<_> = members.iter().filter_map(|it| it.hold.as_ref()).chain(&own).collect();
        self.claimed.extend(holds.iter().map(|hold| hold.id));
        self.note_shipment(sale, &holds);
        for (part, _) in members.iter().flat_map(|member| facts.carts.parts_of(member)) {
            self.placed_parts.entry(sale.row).or_default().extend(part.name.clone());
        }
        let lost: Vec<_> = members.iter().filter(|member| facts.is_lost(member)).collect();
        let sold: Vec<_> = holds.iter().copied().filter(|hold| is_sold(hold)).collect();
        let rest = unsold_part(ledgers, sale, &sold, lost.is_empty())?;
        let replaced: Result<Vec<_>, _> =
            lost.iter().map(|member| facts.replaced_by_sale(member)).collect();
        if rest.quantity == 0 || rest.is_substituted(ledgers) {
            // An earlier recovery may have sold the lost lines again, under either key.
            let is_again = |hold: &&HoldView| {
                hold.is_recorded_sale() && lost.iter().all(|it| it.cart != hold.id)
            };
            if rest.quantity > 0 || sold.iter().any(is_again) {
                self.repaired.extend(replaced.unwrap_or_default().concat());
            }
            return Ok(true);
        }
        if let Some(hold) = own.as_ref().filter(|hold| is_sold(hold)) {
            return Err(format!("its key bought other units, in hold {}", hold.id));
        }
        facts.check_unclaimed(sale, &holds)?;
        let joins_order = facts.needs_new_order && facts.carts.has_no_other(ledgers, sale);
        self.lost.push(LostSale {
            sale: rest,
            key: None,
            replaces: replaced?.concat(),
            joins_order,
        });
        Ok(false)
    }

    /// Notes the lost lines that have no row. A cart is paid as a whole, and so is a bundle.
    fn find_lost_members(&mut self, facts: &OrderFacts<'a, '_>) {
        for (member, anchor, row) in &facts.carts.members {
            if member.line.is_none() {
                self.anchors.insert(member.cart.to_string(), anchor);
            }
            if member.is_part || member.is_replaced {
                continue;
            }
            if let Some(hold) = member.hold.as_ref().filter(|hold| is_sold(hold)) {
                for (part, each) in facts.carts.parts_of(member) {
                    if facts.is_lost(part) {
                        self.note_lost(facts, anchor, part, each * hold.sold, vec![address(part)]);
                    } else if part.is_replaced {
                        self.repaired.insert(address(part));
                    }
                }
            } else if row.is_none()
                && facts.is_lost(member)
                && !member.hold.as_ref().is_some_and(HoldView::is_order)
            {
                let number = member.line.unwrap_or_default();
                match (&member.hold, facts.replaced_by_sale(member)) {
                    (Some(hold), Ok(all)) => {
                        self.note_lost(facts, anchor, member, hold.quantity, all)
                    }
                    (Some(_), Err(why)) => {
                        self.refuse(facts.ledgers, anchor, format!("line {number}: {why}"));
                    }
                    (None, _) => self.refuse(facts.ledgers, anchor, lacks_line(number)),
                }
            }
        }
        for (member, ..) in facts.carts.members.iter().filter(|(it, ..)| it.is_replaced) {
            let parts = facts.carts.parts_of(member).into_iter().map(|(part, _)| part);
            self.repaired.extend(parts.chain([member]).map(address));
        }
    }

    fn note_lost(
        &mut self,
        facts: &OrderFacts<'_, '_>,
        anchor: &PaidSale,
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
        let (row, scope) = (anchor.row, KeyScope { name, region, ..anchor.scope.clone() });
        let sale = PaidSale::new(row, scope, quantity, seats);
        let joins_order = facts.needs_new_order && facts.carts.is_of_order(member);
        self.lost.push(LostSale {
            sale,
            key: Some(member.substitute_key()),
            replaces,
            joins_order,
        });
    }

    /// Lists the lost rows that resemble a known hold, with the other lost rows of their orders,
    /// and the rows that repeat another.
    fn refuse_lookalikes(&mut self, ledgers: &[Ledger], paid_carts: &BTreeSet<HoldId>) {
        let (rows, lines): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.lost).into_iter().partition(|lost| lost.key.is_none());
        let sales: Vec<_> = rows.iter().map(|lost| &lost.sale).collect();
        let found = lookalikes(ledgers, (&sales, &self.spellings), &self.claimed, paid_carts);
        let lost_rows = sales.iter().map(|it| it.row).collect_tree();
        let repeated = repetitions(ledgers, self.sales.iter().collect(), &lost_rows);
        let orders = sales.iter().filter_map(|it| Some((it.purchase(), found.get(&it.row)?)));
        let orders: BTreeMap<_, _> = orders.collect_tree();
        let mut purchases: BTreeMap<_, Vec<_>> = BTreeMap::new();
        sales.iter().for_each(|sale| purchases.entry(sale.purchase()).or_default().push(*sale));
        let twin = |(key, rows): (_, Vec<_>)| {
            Some((key, sold_under_other_key(ledgers, &rows, paid_carts)?))
        };
        let twins: BTreeMap<_, _> = purchases.into_iter().filter_map(twin).collect_tree();
        self.lost = lines;
        for lost in rows {
            let (sale, row) = (&lost.sale, lost.sale.row);
            if let Some(like) = found.get(&row).or_else(|| orders.get(&sale.purchase()).copied()) {
                self.refuse(ledgers, sale, looks_like(like));
                self.withhold_cart(ledgers, row, &like.hold);
            } else if let Some(order) = twins.get(&sale.purchase()) {
                let why = format!(
                    "order {order} has its buyer, reference and units, but another key. Correct \
                     the key, or for a further sale, give that order its rows too"
                );
                self.refuse(ledgers, sale, why);
            } else if let Some(other) = repeated.get(&row) {
                let why = format!(
                    "it repeats row {other} in another spelling. Delete it, or give a further \
                     sale another key"
                );
                self.refuse(ledgers, sale, why);
            } else {
                self.lost.push(lost);
            }
        }
    }
}

pub(super) fn lacks_line(number: usize) -> String {
    format!("its cart has lost line {number}, and no row has that line's units. Add them")
}

fn looks_like(Lookalike { key, hold }: &Lookalike) -> String {
    let buyer = hold.buyer.as_ref().map_or("no buyer".to_owned(), |it| format!("buyer {it:?}"));
    let HoldView { id, name: ItemName { tenant, item }, region, .. } = hold;
    if hold.is_order() {
        return format!(
            "it looks like a line of order {id} of tenant {tenant}, with key {key:?} and {buyer}. \
             Give the row exactly these, and that line's region. If this is a further sale, give \
             it another key"
        );
    }
    format!(
        "it looks like hold {id} or a line of it, on {item:?} of tenant {tenant} with key {key:?}, \
         {buyer} and region {region:?}. Give that hold a row with exactly these. If this is a \
         further sale, give it another key"
    )
}
