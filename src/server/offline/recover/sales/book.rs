//! Sells the lost rows of one order together.

use std::collections::BTreeSet;

use holdfast_client::collect::CollectTree;
use holdfast_ledger::shop::cart::CartOrder;
use holdfast_ledger::shop::paid::Shards::Offline;
use holdfast_ledger::shop::paid::{
    PaidSale, add_parts, hold_by_id, members_of, order_from, seats_of, unit_ids, with_parts,
};
use holdfast_ledger::shop::seats::UnitChoice;
use holdfast_ledger::{Command, HoldId, HoldState, HoldView, Homes, Ledger, Place, SetOrderBook};

use super::decide;
use super::history::recall_for;
use super::placing::SalePlacer;
use super::room::NoRoom;

impl SalePlacer<'_> {
    /// Sells rows as one order, or nothing. Returns the ids of each row's lines.
    pub(super) fn place_order(&mut self, rows: &[&PaidSale]) -> Result<Vec<Vec<HoldId>>, String> {
        let mut order = order_from(self.shards(), rows)?;
        recall_for(self.ledgers, self.filed, &order.cart)?;
        add_parts(Offline(self.ledgers), &mut order);
        let homes = Homes::among(self.ledgers);
        if let Some(ability) = order.sole_command_for().filter(|_| !homes.keeps_tenants_whole()) {
            return Err(format!("an order with {ability} needs a cluster with homes by tenant"));
        }
        let home = homes.of(order.cart.name.borrowed());
        let open = Command::SetOrderBook(SetOrderBook::open(&order.cart.name.tenant));
        decide(self.ledgers, home, open)?;
        self.make_room_for_lines(&order)?;
        let sold = if order.sole_command_for().is_some() {
            let hold = self.place_new(home, order.whole())?;
            decide(self.ledgers, home, Command::Confirm(hold.paid_confirm()))?;
            hold
        } else {
            self.sell_cart(home, &order)?
        };
        let lines = members_of(Offline(self.ledgers), &sold).into_iter().skip(1);
        let mut ids = lines.filter_map(|line| Some(line.hold?.id));
        Ok(rows.iter().map(|sale| ids.by_ref().take(sale.lines().len()).collect()).collect())
    }

    fn make_room_for_lines(&mut self, order: &CartOrder) -> Result<(), String> {
        let of_line = |item: &str, why| format!("its order's {item:?} does not fit: {why}");
        let mut claims = Vec::new();
        for need in needs_of(self.ledgers, order) {
            let claim = self.claim(&need, need.probe());
            let mut claim = claim.map_err(|why| of_line(&need.name.item, why))?;
            claim.credited = order.cart.options.predecessor();
            claims.push(claim);
        }
        self.make_room(&claims)
            .map_err(|NoRoom { claim, why }| of_line(&claims[claim].name.item, why))
    }
}

/// Returns placements of the units that an order needs together, beyond those of its predecessor.
fn needs_of(ledgers: &[Ledger], order: &CartOrder) -> Vec<Place> {
    let given = given_back(ledgers, &order.cart);
    let need = |line: &Place| {
        // Units that go back to another region's bucket do not serve the line.
        let site = ledgers.iter().find_map(|ledger| ledger.site_of(line));
        let serves = |hold: &HoldView| {
            hold.name == line.name && site.is_none_or(|(it, _)| it.bucket.bucket == hold.id.bucket)
        };
        let given = given.iter().filter(|(it, _)| serves(it));
        let mut need = line.clone();
        if let Some(ids) = line.options.named_seats() {
            let kept: BTreeSet<_> = given.flat_map(|(it, _)| seats_of(it)).collect_tree();
            let seats: Vec<_> =
                ids.iter().map(str::to_owned).filter(|it| !kept.contains(it)).collect();
            need.quantity = seats.len() as u64;
            need.options.choice = unit_ids(&seats).map(UnitChoice::Named);
        } else {
            let same =
                order.lines.iter().filter(|it| it.name == line.name && it.region == line.region);
            let units = same.map(|it| it.quantity).fold(0, u64::saturating_add);
            need.quantity = given.map(|(_, units)| *units).fold(units, u64::saturating_sub);
        }
        need
    };
    // The first line of an item and region stands for all of them, unless they name seats.
    let mut counted = BTreeSet::new();
    let lines = order.lines.iter().filter(|line| {
        line.options.named_seats().is_some() || counted.insert((&line.name, &line.region))
    });
    lines.map(need).filter(|need| need.quantity > 0).collect()
}

/// Returns the holds from which an edit or an exchange gets units, with those units.
fn given_back(ledgers: &[Ledger], order: &Place) -> Vec<(HoldView, u64)> {
    let find = |id| Some(hold_by_id(Offline(ledgers), id, &order.name.tenant)?.1);
    let Some(old) = order.options.predecessor().and_then(find) else { return Vec::new() };
    if let Some(returned) = &order.options.returns {
        let share = |(id, each)| Some((find(id)?, returned.quantity.saturating_mul(each)));
        return with_parts(Offline(ledgers), &old).into_iter().filter_map(share).collect();
    }
    let lines = members_of(Offline(ledgers), &old).into_iter().filter_map(|member| member.hold);
    lines.filter(|it| it.state == HoldState::Held).map(|it| (it.clone(), it.quantity)).collect()
}
