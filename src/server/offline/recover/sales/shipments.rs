//! Repeats the shipments of paid sales, so that a return cannot restock units that have left.
//!
//! This is the last step, because a sale that is placed again has a new id, and because a successor
//! can take only unshipped units.

use holdfast_ledger::shop::order::Carried;
use holdfast_ledger::shop::paid::Shards::WithFiled;
use holdfast_ledger::{Command, Ledger};

use super::{SalesWork, decide};

impl SalesWork<'_> {
    /// Ships the units of every row that is recorded.
    pub(super) fn ship_all(&mut self, ledgers: &mut [Ledger]) {
        for (row, holds) in std::mem::take(&mut self.found.holds) {
            let sale = self.found.by_row[&row];
            if self.found.listed.contains_key(&row) {
                continue;
            }
            let shares = sale.lost_shipments(WithFiled(ledgers, self.filed), &holds);
            let was_lost = !shares.is_empty();
            let ship = |(shard, units)| {
                let mut ship = Command::Ship(units);
                ship.carry(Carried::Nothing);
                decide(ledgers, shard, ship).map(drop)
            };
            match shares.into_iter().flat_map(|share| share.lacking).try_for_each(ship) {
                Ok(()) => self.report.shipped += usize::from(was_lost),
                Err(why) => self.found.list(sale, format!("it is sold, but not shipped: {why}")),
            }
        }
    }
}
