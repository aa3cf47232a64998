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
    /// Returns the kind of a row with these values of `line_included` and `line_change`.
    pub fn of(is_included: bool, change: Option<u64>) -> RowKind {
        match change {
            Some(number) if number > 0 => RowKind::Change(number),
            _ if is_included => RowKind::Part,
            _ => RowKind::Paid,
        }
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
    /// The share, as a running total of the hold's shipped units.
    pub(super) units: u64,
    /// The commands that bring the hold and its parts up to that share. Never empty.
    pub lacking: Vec<(ShardId, Ship)>,
}

impl PaidSale {
    /// Returns whether a line that could have named a region has none. A part never names one.
    pub fn lacks_region(&self) -> bool {
        self.scope.region.is_none() && self.kind != RowKind::Part
    }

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

    /// Returns the tenant, the buyer and the key, which all rows of a purchase share.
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
        let hold = match hold_of(ledgers, &scope) {
            Some(hold) => hold,
            // The ledger derives a key of its own for the substitute of a lapsed hold.
            None => *ledgers
                .find_record(|records| records.substitute(self.scope.borrowed(), self.quantity))?,
        };
        let has_same_units = hold.quantity == self.quantity && hold.requested_lines() == 0;
        (is_sold(&hold) && has_same_units).then_some(hold)
    }

    /// Divides the shipped units among `holds`, and returns the shares that the ledgers lack.
    pub fn lost_shipments(&self, ledgers: Shards<'_>, holds: &[HoldId]) -> Vec<RowShipment> {
        if self.shipped == 0 {
            return Vec::new();
        }
        let holds: Vec<HoldView> = holds
            .iter()
            .filter_map(|id| hold_by_id(ledgers, *id, &self.scope.name.tenant))
            .map(|(_, hold)| hold)
            .collect();
        // Each hold keeps the units that it has shipped. The others fill the holds in turn.
        let recorded = holds.iter().map(HoldView::shipped).fold(0, u64::saturating_add);
        let mut unrecorded = self.shipped.saturating_sub(recorded);
        let mut shipments = Vec::new();
        for hold in holds {
            let further = unrecorded.min(hold.unshipped());
            unrecorded = unrecorded.saturating_sub(further);
            let units = hold.shipped().saturating_add(further).min(self.shipped);
            let mut lacking = Vec::new();
            for (id, units_each) in with_parts(ledgers, &hold) {
                lacking.extend(self.ship_up_to(ledgers, id, units.saturating_mul(units_each)));
            }
            if !lacking.is_empty() {
                shipments.push(RowShipment { hold, units, lacking });
            }
        }
        shipments
    }

    /// Returns the command that raises a sold hold's shipped units to `units`, if it has fewer.
    fn ship_up_to(&self, ledgers: Shards<'_>, id: HoldId, units: u64) -> Option<(ShardId, Ship)> {
        let tenant = &self.scope.name.tenant;
        let (shard, hold) = hold_by_id(ledgers, id, tenant)?;
        let shipped = units.min(hold.shippable());
        if hold.state != HoldState::Sold || hold.shipped() >= shipped {
            return None;
        }
        // The units of a filed sale count as gone, even if they never ship.
        if ledgers.is_filed(&hold) {
            return None;
        }
        let tenant = tenant.clone();
        Some((shard, Ship { hold: id, tenant, shipped: Some(shipped), ..Ship::default() }))
    }

    /// Returns the row as lines of an order.
    pub fn lines(&self) -> Vec<PaidSale> {
        let quantities = if self.line_units.iter().sum::<u64>() == self.quantity {
            self.line_units.clone()
        } else if self.seats.is_empty() {
            vec![self.quantity]
        } else {
            self.seats.chunks(HOLD_UNITS_MAX).map(|seats| seats.len() as u64).collect()
        };
        let mut seats_left = self.seats.iter().cloned();
        let mut lines = Vec::new();
        for units in quantities {
            let seats = seats_left.by_ref().take(units as usize).collect();
            lines.push(PaidSale::new(self.row, self.scope.clone(), units, seats));
        }
        lines
    }
}

pub(super) fn paid_rows<'a>(rows: &[&'a PaidSale]) -> Vec<&'a PaidSale> {
    rows.iter().copied().filter(|sale| sale.kind == RowKind::Paid).collect()
}
