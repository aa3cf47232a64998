//! A real shelf beside a collapsed item, with thefts, parcels, slow transfers and slow counts.
//!
//! The model has no buckets: only the units on the shelf, and the holds that have a claim on them.

use super::*;

const STEPS: usize = 120;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SaleStage {
    Unpaid,
    Unshipped,
    WithBuyer,
}

/// A count whose caller has read the figures, and perhaps walked along the shelf.
struct CountUnderWay {
    count: Count,
    /// The number of thefts before the walk.
    seen_thefts: Option<u64>,
}

struct Storeroom {
    shop: SpreadShop,
    on_shelf: u64,
    sales: Vec<(HoldView, SaleStage)>,
    thefts: u64,
    /// The thefts that the last accepted count has seen.
    counted_thefts: u64,
    count: Option<CountUnderWay>,
}

impl Storeroom {
    /// Holds nearly all units in the buckets that then become dormant.
    fn collapsed() -> Storeroom {
        let mut shop = SpreadShop::new(HomeRule::Tenant, None, START);
        let mut sales = Vec::new();
        for region in REGIONS {
            sales.extend(shop.shoes::<5>(region).map(|it| (shop.hold(&it), SaleStage::Unpaid)));
        }
        shop.collapse();
        Storeroom { shop, on_shelf: TOTAL, sales, thefts: 0, counted_thefts: 0, count: None }
    }

    fn promised(&self) -> u64 {
        self.sales.iter().filter(|(_, stage)| *stage != SaleStage::WithBuyer).count() as u64
    }

    fn place(&mut self) {
        let place = self.shop.one("shoe", "us", "bob", &format!("n{}", self.shop.log.len()));
        let Answer::Hold { hold, .. } = self.shop.send(placing(&place)) else { return };
        self.sales.push((*hold, SaleStage::Unpaid));
        let unknown = self.thefts - self.counted_thefts;
        assert!(self.promised() <= self.on_shelf + unknown, "a missing unit was sold");
    }

    fn advance(&mut self, at: usize) {
        let (hold, stage) = &mut self.sales[at];
        if *stage == SaleStage::Unpaid {
            self.shop.accept(pay(hold));
            *stage = SaleStage::Unshipped;
        } else if *stage == SaleStage::Unshipped && self.on_shelf > 0 {
            self.shop.accept(ship(hold.id, 1));
            self.on_shelf -= 1;
            *stage = SaleStage::WithBuyer;
        }
    }

    fn end(&mut self, at: usize) {
        let (hold, stage) = self.sales.swap_remove(at);
        self.on_shelf += u64::from(stage == SaleStage::WithBuyer);
        self.shop.accept(match stage {
            SaleStage::Unpaid => release(hold.id, "r"),
            SaleStage::Unshipped => return_one(&hold, RESTOCK),
            SaleStage::WithBuyer => return_one(&hold, PARCEL),
        });
    }

    /// Reads the figures, walks along the shelf, or reports.
    fn continue_count(&mut self) {
        self.count = match self.count.take() {
            None => {
                let Command::Count(count) = self.shop.count(0) else { panic!("a count") };
                Some(CountUnderWay { count, seen_thefts: None })
            }
            Some(CountUnderWay { mut count, seen_thefts: None }) => {
                count.report.counted.as_mut().expect("units").on_hand = self.on_shelf as i64;
                Some(CountUnderWay { count, seen_thefts: Some(self.thefts) })
            }
            Some(CountUnderWay { count, seen_thefts: Some(thefts) }) => {
                if !matches!(self.shop.send(Command::Count(count)), Answer::Refused(_)) {
                    self.counted_thefts = thefts;
                }
                None
            }
        };
    }

    fn step(&mut self, random: &mut Random) {
        let sale = (!self.sales.is_empty()).then(|| random.below(self.sales.len() as u64) as usize);
        match (random.below(20), sale) {
            (0..5, Some(at)) => self.advance(at),
            (5..7, Some(at)) => self.end(at),
            (7..12, _) => self.continue_count(),
            (12, _) if self.on_shelf > 0 => {
                self.on_shelf -= 1;
                self.thefts += 1;
            }
            (13, _) => self.shop.do_duties(|duty| matches!(duty, Duty::Drain(_))),
            (14..17, _) => self.shop.settle(),
            _ => self.place(),
        }
    }
}

#[test]
fn no_missing_unit_of_a_collapsed_item_sells_and_a_count_at_rest_is_exact() {
    let mut short_runs = 0;
    for seed in 1..=kit::number_from_environment("COLLAPSE_SHELVES", 40) {
        let (mut room, mut random) =
            (Storeroom::collapsed(), Random(seed.wrapping_mul(0x9e37_79b9)));
        (0..STEPS).for_each(|_| room.step(&mut random));
        room.shop.settle();
        room.shop.accept(room.shop.count(room.on_shelf));
        short_runs += u64::from(room.promised() > room.on_shelf);
        while !room.sales.is_empty() {
            let free = room.on_shelf.saturating_sub(room.promised());
            assert_eq!(room.shop.sum("shoe", |it| it.free), free, "seed {seed}");
            room.end(0);
            room.shop.settle();
        }
    }
    assert!(short_runs > 0, "no run has ended with a shortage");
}
