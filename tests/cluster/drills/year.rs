//! A shop's year on real nodes. `HOLDFAST_CLUSTER_SEED` selects another year.

use std::panic::AssertUnwindSafe;

use futures_util::FutureExt;

use crate::harness::Plan;
use crate::workload::year::Chore::{
    self, Cancel, CancelCart, CancelOrder, CancelOrphans, Count, CountAcrossParcels, Deliver,
    EditOrder, Exchange, ExchangeItems, Move, MoveAtOnce, OfferPreOrders, PayLate, Recount, Sell,
    SellAfterWait, SellCart, SellFromEither, SellOrder, Ship, ShipCart, ShipOrder, TakeBack,
    TakeBackOrder,
};
use crate::workload::year::Good::{self, Cup, GiftSet, Mug, Night, Print, Seat};
use crate::workload::year::{DAY, PaidSales, Year};

/// The hours of trade after the opening, and the fires. The opening day's records are compacted
/// between the first two, and forgotten between the next two. Each fire is followed by a
/// compaction or by the end of a retention.
const CALENDAR: [(u64, Option<PaidSales>); 9] = [
    (20, None),
    (28, None),
    (90 * DAY - 12, None),
    (90 * DAY + 6, None),
    (100 * DAY, Some(PaidSales::File)),
    (100 * DAY + 28, None),
    (190 * DAY - 12, Some(PaidSales::Route)),
    (190 * DAY + 6, None),
    (365 * DAY, None),
];

/// The chores of one day, with the number of each.
const CHORES: [(Chore, usize); 20] = [
    (Sell, 3),
    (SellCart, 4),
    (SellAfterWait, 1),
    (Ship, 5),
    (ShipCart, 1),
    (Cancel, 5),
    (CancelCart, 1),
    (CancelOrphans, 1),
    (TakeBack, 4),
    (Exchange, 3),
    (Deliver, 2),
    (Count, 1),
    (Recount, 1),
    (CountAcrossParcels, 1),
    (OfferPreOrders, 1),
    (Move, 1),
    (SellOrder, 3),
    (ShipOrder, 2),
    (CancelOrder, 1),
    (TakeBackOrder, 1),
];

/// The further chores of a day on one shard.
const ONE_SHARD_CHORES: [(Chore, usize); 6] = [
    (EditOrder, 2),
    (PayLate, 1),
    (SellFromEither, 1),
    (ExchangeItems, 3),
    (MoveAtOnce, 1),
    (Deliver, 1),
];

async fn keeps_its_laws(plan: Plan) {
    let day = CHORES.iter().chain(ONE_SHARD_CHORES.iter().filter(|_| plan.shards == 1));
    let chores: Vec<_> = day.flat_map(|&(chore, times)| vec![chore; times]).collect();
    let Some(mut year) = Box::pin(Year::open(plan, &Good::ALL)).await else { return };
    year.work(&[Sell, SellCart, SellCart, SellOrder, Deliver].repeat(5)).await;
    year.trade(&chores).await;
    for (hour, fire) in CALENDAR {
        year.jump_to(hour).await;
        if let Some(way) = fire {
            Box::pin(year.burn_down(way)).await;
        }
        year.trade(&chores).await;
        year.judge().await;
    }
    year.assert_reached(&chores);
}

#[tokio::test]
async fn record_stays_true_for_a_year_on_one_shard() {
    Box::pin(keeps_its_laws(Plan::new(1, 1))).await;
}

#[tokio::test]
async fn record_stays_true_for_a_year_on_four_shards() {
    let mut plan = crate::workload::plan();
    plan.shards = 4;
    Box::pin(keeps_its_laws(plan)).await;
}

/// Items, the chores at some hours, and the words of the law that they break.
type Story = (&'static [Good], &'static [(u64, &'static [Chore])], &'static str);

/// The shop sends only members of version 6 here, so each failure is one of that version's rules.
#[tokio::test]
async fn laws_of_the_year_fail_under_the_rules_of_version_6() {
    let stories: [Story; 7] = [
        (&[Mug], &[(0, &[Sell]), (20, &[Cancel]), (28, &[])], "true after repeated calls"),
        (&[Seat], &[(0, &[Sell]), (0, &[Exchange; 30]), (1, &[])], "goods and a refund"),
        (&[Print], &[(0, &[Sell, Ship, TakeBack])], "hold-shipped"),
        (&[Night], &[(0, &[Sell]), (100 * DAY, &[Cancel])], "a paid order is not recognised"),
        (&[Mug, Cup, GiftSet], &[(0, &[Sell; 9]), (0, &[Ship; 30])], "true after Ship"),
        (&[Mug], &[(0, &[Recount])], "true after Recount"),
        (&[Mug], &[(0, &[OfferPreOrders])], "other units were written off"),
    ];
    for (goods, days, law) in stories {
        let plan = Plan::new(1, 1).set("node.schema_max", 6);
        let Some(mut year) = Box::pin(Year::open(plan, goods)).await else { return };
        let story = Box::pin(async {
            for &(hour, chores) in days {
                if hour > 0 {
                    year.jump_to(hour).await;
                }
                year.work(chores).await;
            }
            year.judge().await;
        });
        let failure = AssertUnwindSafe(story).catch_unwind().await.expect_err(law);
        let message = failure.downcast_ref::<String>().expect("a formatted message");
        assert!(message.contains(law), "{law:?} is not in {message:?}");
    }
}
