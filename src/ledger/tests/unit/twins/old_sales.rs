//! Sales of a spread item that ship and come back around the end of a changing retention.
//!
//! The mixed history rarely has a sale as a bucket's oldest record, and only that sets the timer.

use super::*;

impl Market {
    fn sell_spread(&mut self, key: &str) {
        let (name, key) = (Goods::Spread.name(), key.to_owned());
        let buyer = Some(key.clone());
        let place = Place { name, buyer, key, quantity: 3, ..Place::default() };
        for shard in (0..SHARDS).map(ShardId) {
            if let Answer::Hold { hold, .. } = self.send(shard, Command::Place(place.clone())) {
                self.send(shard, confirm(hold.id, &place.key, None, false));
            }
        }
    }

    fn change_retention(&mut self) {
        let (name, mut definition) = (Goods::Spread.name(), definition());
        definition.settings.sold_retention_ms = Some(self.below(3) * 7_200_000);
        let drops = ItemRule::ALL.to_vec();
        self.at_home(
            Goods::Spread,
            Command::Define(Define { name, definition, drops, ..Define::default() }),
        );
        self.configure_copies(&self.view(Goods::Spread).expect("it exists"));
    }

    fn change_sale(&mut self, key: String) {
        let (shard, view) = self.pick(&self.holds.clone());
        let (hold, tenant, some) = (view.id, view.name.tenant, Some(1 + self.below(2)));
        let options = ReturnOptions { after_shipment: self.chance(2), ..ReturnOptions::default() };
        let command = if self.chance(2) {
            Command::Ship(Ship { hold, tenant, shipped: some, ..Ship::default() })
        } else {
            Command::Return(Return {
                hold,
                tenant,
                key,
                quantity: some,
                options,
                ..Return::default()
            })
        };
        self.send(shard, command);
    }
}

#[test]
fn loaded_ledger_forgets_old_sales_when_a_running_one_does() {
    for seed in 1..=8 {
        println!("seed {seed}");
        let mut market = Market::new(seed);
        market.define(Goods::Spread);
        (0..8).for_each(|number| market.sell_spread(&format!("k{number}")));
        market.now += settings().sold_retention_ms;
        for step in 0..40 {
            market.now += market.below(600_000);
            match market.chance(5) {
                true => market.change_retention(),
                false => market.change_sale(format!("r{step}")),
            }
            for twins in &mut market.shards {
                twins.reload(PageSource::Whole);
                twins.compare_fields();
            }
        }
    }
}
