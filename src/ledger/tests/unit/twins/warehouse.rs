//! A warehouse that ships, counts and writes off.

use super::history::operation_key;
use super::*;

impl Market {
    pub(super) fn keep_stock(&mut self) {
        if self.chance(3) {
            return self.count();
        }
        let is_sold = |(shard, hold): &&(ShardId, HoldView)| {
            let now = self.ledger(*shard).hold_view(&hold.id, &hold.name.tenant);
            now.is_some_and(|now| now.state == HoldState::Sold)
        };
        let sales: Vec<_> = self.holds.iter().filter(is_sold).cloned().collect();
        if sales.is_empty() {
            return;
        }
        let (shard, view) = self.pick(&sales);
        let (hold, tenant, some) = (view.id, view.name.tenant.clone(), self.chance(3).then_some(1));
        let (ships, after_shipment) = (!self.chance(4), self.chance(3));
        if ships {
            self.send(
                shard,
                Command::Ship(Ship {
                    hold,
                    tenant: tenant.clone(),
                    shipped: some,
                    ..Ship::default()
                }),
            );
        }
        if !ships || after_shipment {
            let options = ReturnOptions { write_off: !ships, after_shipment, lines: false };
            let (key, quantity) = (operation_key(&view, 3), some);
            let returned = Return { hold, tenant, key, quantity, options, ..Return::default() };
            self.send(shard, Command::Return(returned));
        }
    }

    fn count(&mut self) {
        let goods = self.pick(&[Goods::Plain, Goods::List, Goods::Local]);
        let Some(item) = self.view(goods) else { return };
        let Some((stock, _)) = self.ledger(item.home_shard()).stock_here(item.name.borrowed())
        else {
            return;
        };
        let facts = stock.facts.expect("a local read has facts");
        let on_hand = self.below(if goods == Goods::Plain { 24 } else { 4 }) as i64 - 1;
        let counted = Some(CountedUnits { on_hand, shipped: facts.shipped });
        let report = ShelfReport { counted, allowance: self.chance(3).then_some(1) };
        let (name, key) = (goods.name(), format!("c{}", self.below(40)));
        let count = Count {
            name,
            key,
            if_revision: item.revision,
            report,
            reason: String::new(),
            shipped_elsewhere: None,
            promised_elsewhere: None,
        };
        self.at_home(goods, Command::Count(count));
    }
}
