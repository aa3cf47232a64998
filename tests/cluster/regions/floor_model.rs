//! Judges the floors of a real cluster by a model that knows only regions (law 15).
//!
//! After each stretch of random trade, every region in turn buys all that it can, and gives it
//! back. Spread regions first get time for their transfers. Local regions are judged after every
//! step, by their first answer. `FLOOR_SEEDS` sets the number of histories for each layout.

use holdfast::api::ItemLayout;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Map, Value, json};

use crate::changes::clerk::{Clerk, says};
use crate::harness::{Answer, SOON, wait_for};
use crate::spread::{plan, run_cases};

const REGIONS: [&str; 3] = ["asia", "eu", "us"];
const ROUNDS: usize = 6;
const STEPS_PER_ROUND: usize = 12;

#[derive(Debug, Clone, Copy, Default)]
struct RegionModel {
    floor: u64,
    /// The held and sold units.
    taken: u64,
}

impl RegionModel {
    /// Returns the free units that the floor claims.
    fn claim(self) -> u64 {
        self.floor.saturating_sub(self.taken)
    }
}

#[derive(Debug)]
struct FloorModel {
    total: u64,
    regions: [RegionModel; 3],
    /// Whether `eu` has several buckets. It may then keep up to its whole floor of free units.
    has_slack: bool,
}

impl FloorModel {
    fn free(&self) -> u64 {
        self.total - self.regions.iter().map(|region| region.taken).sum::<u64>()
    }

    fn floors(&self) -> u64 {
        self.regions.iter().map(|region| region.floor).sum()
    }

    /// Returns the free units that a region is sure of: its claim, less all that floors lack.
    fn own_units(&self, at: usize) -> u64 {
        let claims: u64 = self.regions.iter().map(|region| region.claim()).sum();
        self.regions[at].claim().saturating_sub(claims.saturating_sub(self.free()))
    }

    /// Returns the least and the most that a region can buy. They differ by the slack, and if two
    /// floors compete for too few units.
    fn can_buy(&self, buyer: usize) -> (u64, u64) {
        let others = self.regions.iter().enumerate().filter(|(at, _)| *at != buyer);
        let (mut claimed, mut kept_at_most) = (0, 0);
        for (at, region) in others {
            let has_slack = self.has_slack && REGIONS[at] == "eu";
            claimed += region.claim();
            kept_at_most += if has_slack { region.floor } else { region.claim() };
        }
        let own = self.regions[buyer].claim().min(self.free());
        let least = self.free().saturating_sub(kept_at_most).max(self.own_units(buyer));
        (least, self.free().saturating_sub(claimed).max(own))
    }
}

struct Trade {
    hold: Value,
    region: usize,
    units: u64,
    is_sold: bool,
}

struct FloorRun<'a> {
    shop: Clerk<'a>,
    is_local: bool,
    model: FloorModel,
    trades: Vec<Trade>,
    random: StdRng,
}

impl FloorRun<'_> {
    /// Asks for units under a new key and buyer, which choose any of the region's buckets.
    async fn take(&mut self, region: usize, units: u64) -> Answer {
        let key = format!("k{}", self.random.random::<u64>());
        let body = json!({"buyer": key, "region": REGIONS[region], "quantity": units});
        self.shop.take("cam", &key, body).await
    }

    async fn buy(&mut self) {
        let (region, units) = (self.random.random_range(0..3), self.random.random_range(1..=9));
        let answer = self.take(region, units).await;
        if answer.status == 409 {
            let is_needless = self.is_local && units <= self.model.can_buy(region).0;
            assert!(!is_needless, "{} in {:?}: {}", REGIONS[region], self.model, answer.text);
            return;
        }
        let (hold, is_sold) = (says(answer, "20"), self.random.random_bool(0.7));
        if is_sold {
            self.shop.does(&hold, "confirm", json!({})).await;
        }
        self.model.regions[region].taken += units;
        self.trades.push(Trade { hold, region, units, is_sold });
    }

    /// Releases, returns or writes off.
    async fn end_trade(&mut self) {
        let at = self.random.random_range(0..self.trades.len());
        let Trade { hold, region, units, is_sold } = self.trades.swap_remove(at);
        self.model.regions[region].taken -= units;
        if !is_sold {
            self.shop.does(&hold, "release", json!({})).await;
        } else if self.random.random_bool(0.6) {
            self.shop.does(&hold, "return", json!({})).await;
        } else {
            self.shop.does(&hold, "return", json!({"restock": false})).await;
            self.model.total -= units;
            self.follow_write_off().await;
        }
    }

    /// The floors fall only as far as the total forces them. The manual does not say which.
    async fn follow_write_off(&mut self) {
        if !self.is_local {
            self.shop.audit_shows("cam", "/total", self.model.total).await;
        }
        let item = self.shop.read("/v1/items/cam").await;
        assert_eq!(item["total"], self.model.total, "{item}");
        let floors = self.model.floors().min(self.model.total);
        for (name, region) in REGIONS.into_iter().zip(&mut self.model.regions) {
            let floor = item["regions"][name]["floor"].as_u64().unwrap_or(0);
            assert!(floor <= region.floor, "{item}");
            region.floor = floor;
        }
        assert_eq!(self.model.floors(), floors, "{item}");
    }

    async fn deliver(&mut self) {
        let (at, units) = (self.random.random_range(0..3), self.random.random_range(1..=8));
        let protect = self.random.random_bool(0.5);
        let body =
            json!({"delta": units, "region": REGIONS[at], "protect": protect, "reason": "van"});
        let key = format!("d{}", self.random.random::<u64>());
        let answer = self.shop.send("POST /v1/items/cam/adjustments", &key, body).await;
        let RegionModel { floor, taken } = self.model.regions[at];
        if protect && self.model.floors() + taken.saturating_sub(floor) > self.model.total {
            says(answer, "422");
            return;
        }
        says(answer, "200");
        self.model.total += units;
        if protect {
            self.model.regions[at].floor = floor.max(taken) + units;
        }
    }

    /// Deals the units out anew, at times without regard to those that are taken.
    async fn move_quotas(&mut self) {
        let keeps_taken = self.random.random_bool(0.7);
        let mut quotas = self.model.regions.map(|it| if keeps_taken { it.taken.max(1) } else { 1 });
        let Some(mut left) = self.model.total.checked_sub(quotas.iter().sum()) else { return };
        while left > 0 {
            let units = self.random.random_range(1..=left);
            quotas[self.random.random_range(0..3)] += units;
            left -= units;
        }
        let floors = quotas.map(|quota| self.random.random_range(0..=2 * quota).min(quota));
        let plan = |at: usize| json!({"quota": quotas[at], "floor": floors[at]});
        let regions = Map::from_iter((0..3).map(|at| (REGIONS[at].to_owned(), plan(at))));
        let answer = self.shop.set_regions("cam", regions.into()).await;
        if answer.slug() == "stock-committed" && !keeps_taken {
            return;
        }
        says(answer, "20");
        self.model.regions.iter_mut().zip(floors).for_each(|(region, floor)| region.floor = floor);
    }

    async fn step(&mut self) {
        match self.random.random_range(0..10) {
            0..3 if !self.trades.is_empty() => self.end_trade().await,
            3 => self.deliver().await,
            4 | 5 => self.move_quotas().await,
            _ => self.buy().await,
        }
    }

    /// Waits until each region has its own units, and no more than the model lets it buy.
    async fn await_rest(&self) {
        wait_for("the floors are filled", SOON, async || {
            let layout = self.shop.read("/v1/items/cam/layout").await;
            let free = REGIONS.map(|it| layout["regions"][it]["available"].as_u64().unwrap_or(0));
            let is_known = layout["behind"].as_array().is_none_or(Vec::is_empty);
            let is_settled =
                layout["in_transit"] == 0 && free.iter().sum::<u64>() == self.model.free();
            let is_fair = (0..3).all(|at| {
                (self.model.own_units(at)..=self.model.can_buy(at).1).contains(&free[at])
            });
            let is_at_rest = is_known && is_settled && is_fair && has_units_at_shares(&layout);
            if is_at_rest { Ok(()) } else { Err(format!("{:?}: {layout}", self.model)) }
        })
        .await;
    }

    async fn check_local_region(&mut self, region: usize) {
        let (least, most) = self.model.can_buy(region);
        let greedy = self.take(region, most + 1).await;
        let state = format!("{} in {:?}: {}", REGIONS[region], self.model, greedy.text);
        match greedy.slug() {
            "sold-out" => assert_eq!(least, 0, "{state}"),
            "insufficient-stock" => {
                let available = greedy.body["available_hint"].as_u64().expect("a number");
                assert!((least.max(1)..=most).contains(&available), "{state}");
            }
            _ => panic!("{state}"),
        }
        if least > 0 {
            let answer = self.take(region, least).await;
            assert_eq!(answer.status, 201, "{state}, then {}", answer.text);
            self.shop.does(&answer.body, "release", json!({})).await;
        }
    }

    async fn check_spread_region(&mut self, region: usize) {
        let (least, most) = self.model.can_buy(region);
        wait_for("the region gets no further unit", SOON, async || {
            self.await_rest().await;
            let greedy = self.take(region, most + 1).await;
            if greedy.status == 409 {
                return Ok(());
            }
            // A unit that moves between the buckets of a region can be lent for a moment.
            let state = format!("{} in {:?}: {}", REGIONS[region], self.model, greedy.text);
            assert!(self.model.has_slack, "{state}");
            self.shop.does(&says(greedy, "201"), "release", json!({})).await;
            Err(state)
        })
        .await;
        if least > 0 {
            let hold = wait_for("the region buys its units", SOON, async || {
                let answer = self.take(region, least).await;
                let state = format!("{} in {:?}: {}", REGIONS[region], self.model, answer.text);
                if answer.status == 201 { Ok(answer.body) } else { Err(state) }
            })
            .await;
            self.shop.does(&hold, "release", json!({})).await;
        }
    }
}

/// Returns whether each region's free units have reached the buckets that protect them. This only
/// tells when stock is at rest.
fn has_units_at_shares(layout: &Value) -> bool {
    let layout: ItemLayout = serde_json::from_value(layout.clone()).expect("a layout");
    layout.regions.iter().all(|(name, region)| {
        let own = layout.buckets.iter().filter(|bucket| bucket.region == *name);
        let kept = own.map(|it| it.available.min(it.floor.saturating_sub(it.held + it.sold)));
        let claim = region.floor.saturating_sub(region.held + region.sold);
        kept.sum::<u64>() >= claim.min(region.available)
    })
}

async fn trade(shop: Clerk<'_>, seed: u64, is_local: bool, buckets_in_eu: u64) {
    let share = |buckets: u64| json!({"quota": 20, "floor": 10, "buckets": buckets});
    let regions = json!({"asia": share(1), "eu": share(buckets_in_eu), "us": share(1)});
    let hold = json!({"ttl_ms": 600_000});
    let rules = json!({"total": 60, "regions": regions, "local_regions": is_local, "hold": hold});
    shop.define("cam", rules).await;
    let regions = [RegionModel { floor: 10, taken: 0 }; 3];
    let model = FloorModel { total: 60, regions, has_slack: buckets_in_eu > 1 };
    let random = StdRng::seed_from_u64(seed);
    let mut run = FloorRun { shop, is_local, model, trades: Vec::new(), random };
    for step in 1..=ROUNDS * STEPS_PER_ROUND {
        run.step().await;
        for region in 0..3 {
            if is_local {
                run.check_local_region(region).await;
            } else if step % STEPS_PER_ROUND == 0 {
                run.check_spread_region(region).await;
            }
        }
    }
}

#[tokio::test]
async fn each_region_buys_what_a_model_of_regions_allows() {
    let fleet = run_cases(plan().shop().set("stock.transit_percent_max", 20), &[]).await;
    let seeds = std::env::var("FLOOR_SEEDS").map_or(1, |it| it.parse().expect("a number"));
    for seed in 1..=seeds {
        for (is_local, buckets_in_eu) in [(true, 1), (false, 1), (false, 2)] {
            let tenant = format!("shop-{seed}-{is_local}-{buckets_in_eu}");
            println!("{tenant}");
            let shop = Clerk { node: 2, ..Clerk::of(&fleet, &tenant) };
            Box::pin(trade(shop, seed, is_local, buckets_in_eu)).await;
        }
    }
}
