//! An operator who changes the limits, and a link to another cluster.

use super::*;
use crate::shop::link::{LinkCounter, StockId};

impl Market {
    pub(super) fn grow(&mut self) {
        if self.chance(2) {
            let (shard, hours) = (self.any_shard(), 1 + self.below(5));
            let change = LimitChange {
                sold_retention_ms: Some(hours * 3_600_000),
                ..LimitChange::default()
            };
            self.send(shard, Command::SetLimits(SetLimits { shard, change }));
            return;
        }
        let name = ItemName { tenant: "t".into(), item: "Linked".into() };
        let home = self.home(&name);
        let Found::Links(own) = self.ledger(home).run_query(&Query::Links(name.clone())) else {
            let Command::Define(define) = define(9) else { unreachable!() };
            self.send(home, Command::Define(Define { name, ..define }));
            return;
        };
        let (peer, units) = (StockId(self.below(2)), self.below(9));
        let counter = self.pick(&[LinkCounter::Sent(units), LinkCounter::Accepted(units)]);
        let command = match self.chance(12) {
            true => Command::Retire(Retire { name }),
            false => Command::SetLink(SetLink { name, stock_id: own.stock_id, peer, counter }),
        };
        self.send(home, command);
    }
}
