//! One row of a file of paid sales.

use super::SalePredecessor;
use super::orders::with_parts;
use super::shards::{Shards, hold_by_id, hold_of, is_sold};
use crate::seats::HOLD_UNITS_MAX;
use crate::{HoldId, HoldState, HoldView, KeyScope, ShardId, Ship, UnixMs, paid_key};

/// A sale in the shop's own records. No two have the same item, region, buyer and key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PaidSale {
    /// The row's number in its file.
    pub row: usize,
    /// The item, region, buyer and key of the placement.
    pub scope: KeyScope,
    /// The units that were paid for.
    pub quantity: u64,
    /// The ids of those units, if they have names and the shop knows them.
    pub seats: Vec<String>,
    /// The units that have left.
    pub shipped: u64,
    /// The hold that this one has replaced.
    pub predecessor: Option<SalePredecessor>,
    /// Whether the shop says that the units are a line of an order.
    pub as_order: bool,
    /// The reference of that order.
    pub order_reference: Option<String>,
    /// The time of the payment, or the earliest one that the shop's record may mean.
    pub paid_at: Option<UnixMs>,
    /// Whether the checkout has refunded the payment instead of selling.
    pub is_refunded: bool,
}

/// One hold's share of a row's shipped units.
pub struct RowShipment {
    pub(super) hold: Box<HoldView>,
    pub(super) units: u64,
    /// The running totals that the hold or its parts have not reached. Never empty.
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
            shipped: 0,
            predecessor: None,
            as_order: false,
            order_reference: None,
            paid_at: None,
            is_refunded: false,
        }
    }

    /// Returns the tenant, buyer and key, which the rows of one cart or order share.
    pub fn purchase(&self) -> (String, Option<String>, String) {
        let KeyScope { name, buyer, key, .. } = &self.scope;
        (name.tenant.clone(), buyer.clone(), key.clone())
    }

    /// Returns the key under which the sale is placed if a sold cart has its own.
    pub(super) fn substitute_key(&self) -> String {
        paid_key(&format!("{} {} {:?}", self.scope.key, self.quantity, self.seats))
    }

    /// Returns the sale that an earlier recovery has made of these units under another key.
    pub(super) fn substitute(&self, ledgers: Shards<'_>) -> Option<Box<HoldView>> {
        let scope = KeyScope { key: self.substitute_key(), ..self.scope.clone() };
        let find = || ledgers.find_record(|it| it.substitute(self.scope.borrowed(), self.quantity));
        let found = hold_of(ledgers, &scope).map(|(_, hold)| hold).or_else(find);
        found.filter(|it| is_sold(it) && it.quantity == self.quantity && it.requested_lines() == 0)
    }

    /// Divides the shipped units among `holds`, and returns the shares that the ledgers lack.
    pub fn lost_shipments(&self, ledgers: Shards<'_>, holds: &[HoldId]) -> Vec<RowShipment> {
        let (tenant, mut left) = (&self.scope.name.tenant, self.shipped);
        let share = |id: &HoldId| {
            let (_, hold) = hold_by_id(ledgers, *id, tenant)?;
            let units = left.min(hold.shippable());
            left = left.saturating_sub(units);
            let lack = |(hold, each): (HoldId, u64)| {
                let (shard, view) = hold_by_id(ledgers, hold, tenant)?;
                let total = units.saturating_mul(each).min(view.shippable());
                let is_behind = view.state == HoldState::Sold && view.shipped() < total;
                // The units of a filed sale count as gone, even if they never ship.
                (is_behind && !ledgers.is_filed(&view)).then(|| {
                    (
                        shard,
                        Ship {
                            hold,
                            tenant: tenant.clone(),
                            shipped: Some(total),
                            line_count: None,
                            unit_count: None,
                        },
                    )
                })
            };
            let lacking = Vec::from_iter(with_parts(ledgers, &hold).into_iter().filter_map(lack));
            (!lacking.is_empty()).then_some(RowShipment { hold, units, lacking })
        };
        holds.iter().filter(|_| self.shipped > 0).filter_map(share).collect()
    }

    /// Returns the row as lines of an order. It takes several only if it has many seats.
    pub fn lines(&self) -> Vec<PaidSale> {
        let line = |units, seats: &[String]| {
            PaidSale::new(self.row, self.scope.clone(), units, seats.to_vec())
        };
        match self.seats.is_empty() {
            true => vec![line(self.quantity, &[])],
            false => {
                self.seats.chunks(HOLD_UNITS_MAX).map(|it| line(it.len() as u64, it)).collect()
            }
        }
    }
}
