//! One row of a file of paid sales.

use super::SalePredecessor;
use super::orders::with_parts;
use super::shards::{Shards, hold_by_id, hold_of, is_sold};
use crate::shop::seats::HOLD_UNITS_MAX;
use crate::{HoldId, HoldState, HoldView, KeyScope, ShardId, Ship, UnixMs, paid_key};

/// The origin of a row's units. Only `Paid` rows are recorded; the others are only compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum RowKind {
    Paid,
    /// The part of a bundle (`line_included`).
    Part,
    /// A line that the change with this number has added (`line_change`).
    Change(u64),
}

impl RowKind {
    pub fn of(is_included: bool, change: Option<u64>) -> RowKind {
        let own = if is_included { RowKind::Part } else { RowKind::Paid };
        change.filter(|number| *number > 0).map_or(own, RowKind::Change)
    }
}

/// The units of one item in a purchase, as the shop has recorded them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PaidSale {
    /// The row's number in its file.
    pub row: usize,
    /// The item, region, buyer and key of the placement.
    pub scope: KeyScope,
    pub quantity: u64,
    /// The quantity of each line, if the order has several on this item.
    pub line_units: Vec<u64>,
    pub kind: RowKind,
    /// Whether the parts of all bundles have rows.
    pub shows_parts: bool,
    /// The ids of the units, if they have names and the shop knows them.
    pub seats: Vec<String>,
    /// The units that have left.
    pub shipped: u64,
    pub predecessor: Option<SalePredecessor>,
    /// Whether the shop says that the units are a line of an order.
    pub as_order: bool,
    pub order_reference: Option<String>,
    /// The time of the payment, or the earliest one that the shop's record may mean.
    pub paid_at: Option<UnixMs>,
    /// Whether the checkout has refunded the payment instead of selling.
    pub is_refunded: bool,
}

/// One hold's share of a row's shipped units.
pub struct RowShipment {
    pub(super) hold: HoldView,
    pub(super) units: u64,
    /// The commands that bring the hold and its parts up to that share. Never empty.
    pub lacking: Vec<(ShardId, Ship)>,
}

impl PaidSale {
    /// Returns the sale of a row without optional columns.
    pub fn new(row: usize, scope: KeyScope, quantity: u64, seats: Vec<String>) -> PaidSale {
        PaidSale {
            row,
            scope,
            quantity,
            seats,
            line_units: Vec::new(),
            kind: RowKind::Paid,
            shows_parts: false,
            shipped: 0,
            predecessor: None,
            as_order: false,
            order_reference: None,
            paid_at: None,
            is_refunded: false,
        }
    }

    pub fn purchase(&self) -> (String, Option<String>, String) {
        let KeyScope { name, buyer, key, .. } = &self.scope;
        (name.tenant.clone(), buyer.clone(), key.clone())
    }

    pub fn is_change(&self) -> bool {
        matches!(self.kind, RowKind::Change(_))
    }

    /// Returns the key to use if a sold cart already has the row's key.
    pub(super) fn substitute_key(&self) -> String {
        paid_key(&format!("{} {} {:?}", self.scope.key, self.quantity, self.seats))
    }

    /// Finds the substitute that an earlier recovery has sold for these units.
    pub(super) fn substitute(&self, ledgers: Shards<'_>) -> Option<HoldView> {
        let scope = KeyScope { key: self.substitute_key(), ..self.scope.clone() };
        let find = || ledgers.find_record(|it| it.substitute(self.scope.borrowed(), self.quantity));
        let found = hold_of(ledgers, &scope).or_else(|| Some(*find()?));
        found.filter(|it| is_sold(it) && it.quantity == self.quantity && it.requested_lines() == 0)
    }

    /// Divides the shipped units among `holds`, and returns the shares that the ledgers lack.
    pub fn lost_shipments(&self, ledgers: Shards<'_>, holds: &[HoldId]) -> Vec<RowShipment> {
        let tenant = &self.scope.name.tenant;
        let holds = holds.iter().filter(|_| self.shipped > 0);
        let holds =
            Vec::from_iter(holds.filter_map(|id| Some(hold_by_id(ledgers, *id, tenant)?.1)));
        let mut left = holds.iter().map(|it| it.shipped()).fold(self.shipped, u64::saturating_sub);
        let share = |hold: HoldView| {
            let further = left.min(hold.unshipped());
            left = left.saturating_sub(further);
            let units = hold.shipped().saturating_add(further).min(self.shipped);
            let lack = |(hold, each): (HoldId, u64)| {
                let (shard, view) = hold_by_id(ledgers, hold, tenant)?;
                let shipped = Some(units.saturating_mul(each).min(view.shippable()));
                let is_behind = view.state == HoldState::Sold && Some(view.shipped()) < shipped;
                let tenant = tenant.clone();
                // The units of a filed sale count as gone, even if they never ship.
                (is_behind && !ledgers.is_filed(&view))
                    .then_some((shard, Ship { hold, tenant, shipped, ..Ship::default() }))
            };
            let lacking = Vec::from_iter(with_parts(ledgers, &hold).into_iter().filter_map(lack));
            (!lacking.is_empty()).then_some(RowShipment { hold, units, lacking })
        };
        holds.into_iter().filter_map(share).collect()
    }

    /// Returns the row as lines of an order.
    pub fn lines(&self) -> Vec<PaidSale> {
        let quantities = if self.line_units.iter().sum::<u64>() == self.quantity {
            self.line_units.clone()
        } else if self.seats.is_empty() {
            vec![self.quantity]
        } else {
            self.seats.chunks(HOLD_UNITS_MAX).map(|it| it.len() as u64).collect()
        };
        let mut seats = self.seats.iter().cloned();
        let line = |units| {
            let seats = seats.by_ref().take(units as usize).collect();
            PaidSale::new(self.row, self.scope.clone(), units, seats)
        };
        quantities.into_iter().map(line).collect()
    }
}

pub(super) fn paid_rows<'a>(rows: &[&'a PaidSale]) -> Vec<&'a PaidSale> {
    rows.iter().copied().filter(|it| it.kind == RowKind::Paid).collect()
}
