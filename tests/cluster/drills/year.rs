//! A shop's year on real nodes. `HOLDFAST_CLUSTER_SEED` selects another year.

use std::panic::AssertUnwindSafe;

use futures_util::FutureExt;

use crate::harness::Plan;
use crate::workload::year::Chore::{
    self, Cancel, CancelCart, CancelOrder, ChangeOrder, Count, CountAcrossParcels, Deliver,
    EditOrder, Exchange, ExchangeItems, Move, MoveAtOnce, OfferPreOrders, PayLate, Recount,
    RefundLate, RefundUnplaced, Sell, SellAfterWait, SellCart, SellFromEither, SellOrder, Ship,
    ShipCart, ShipOrder, TakeBack, TakeBackOrder,
};
use crate::workload::year::Good::{
    self, Cup, FarCup, GiftSet, Lamp, Mug, Night, Print, Seat, Voucher,
};
use crate::workload::year::{BACKUP_AGE, DAY, PaidSales, Year};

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

/// The days without trade. A bank transfer arrives, and the provider repeats its callbacks.
const QUIET_DAYS: [u64; 2] = [2, 30];

/// The chores of one day, with the number of each.
const CHORES: [(Chore, usize); 21] = [
    (Sell, 3),
    (SellCart, 4),
    (SellAfterWait, 1),
    (Ship, 5),
    (ShipCart, 1),
    (Cancel, 5),
    (CancelCart, 1),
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
    (RefundLate, 1),
    (RefundUnplaced, 1),
];

/// The further chores of a day on one shard.
const ONE_SHARD_CHORES: [(Chore, usize); 7] = [
    (ChangeOrder, 4),
    (EditOrder, 2),
    (PayLate, 1),
    (SellFromEither, 1),
    (ExchangeItems, 3),
    (MoveAtOnce, 1),
    (Deliver, 1),
];

async fn keeps_its_laws(plan: Plan, goods: &[Good]) {
    let day = CHORES.iter().chain(ONE_SHARD_CHORES.iter().filter(|_| plan.shards == 1));
    let chores: Vec<_> = day.flat_map(|&(chore, times)| vec![chore; times]).collect();
    let Some(mut year) = Box::pin(Year::open(plan, goods)).await else { return };
    year.work(&[Sell, SellCart, SellCart, SellOrder, Deliver].repeat(5)).await;
    year.trade(&chores).await;
    let mut quiet_days = QUIET_DAYS.into_iter().peekable();
    for (hour, fire) in CALENDAR {
        while let Some(day) = quiet_days.next_if(|day| day * DAY < hour) {
            Box::pin(year.await_transfer()).await;
            year.jump_to(day * DAY).await;
        }
        year.jump_to(hour - fire.map_or(0, |_| BACKUP_AGE)).await;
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
    Box::pin(keeps_its_laws(Plan::new(1, 1).by_item(), &Good::ALL)).await;
}

#[tokio::test]
async fn record_stays_true_for_a_year_on_four_shards() {
    let mut plan = crate::workload::plan();
    plan.shards = 4;
    Box::pin(keeps_its_laws(plan, &Good::ALL)).await;
}

/// The items that are left out would keep most orders in memory.
#[tokio::test]
async fn record_stays_true_for_a_year_with_history_and_a_retention_of_two_days() {
    let goods = [Mug, Cup, FarCup, Lamp, Seat, Voucher, GiftSet];
    Box::pin(keeps_its_laws(crate::history::plan(3), &goods)).await;
}

/// Items, the chores at some hours, and the words of the law that they break.
type Story = (&'static [Good], &'static [(u64, &'static [Chore])], &'static str);

/// The shop sends only members of version 6 here, so each failure is one of that version's rules.
#[tokio::test]
#[ignore = "needs the last released binary: run `make test-released`"]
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
    for story in stories {
        Box::pin(tell(6, story)).await;
    }
}

#[tokio::test]
#[ignore = "needs the last released binary: run `make test-released`"]
async fn laws_of_the_year_fail_under_the_rules_of_version_7() {
    let stories: [Story; 3] = [
        (&[Mug], &[(0, &[RefundLate]), (2 * DAY, &[])], "a refunded key can buy"),
        (&[Mug], &[(0, &[RefundUnplaced]), (2 * DAY, &[])], "a refunded key can buy"),
        (&[Seat], &[(0, &[SellOrder]), (100 * DAY, &[])], "a paid order is not recognised"),
    ];
    for story in stories {
        Box::pin(tell(7, story)).await;
    }
    let slow_payment = async |year: &mut Year| {
        Box::pin(year.await_transfer()).await;
        year.jump_to(2 * DAY).await;
    };
    Box::pin(breaks(7, &[Mug], slow_payment, "a payment for free goods is refunded")).await;
}

async fn tell(schema: u16, (goods, days, law): Story) {
    let story = async |year: &mut Year| {
        for &(hour, chores) in days {
            if hour > 0 {
                year.jump_to(hour).await;
            }
            year.work(chores).await;
        }
        year.judge().await;
    };
    Box::pin(breaks(schema, goods, story, law)).await;
}

/// Checks that a story fails under an older schema version, with the words of a law.
async fn breaks(schema: u16, goods: &[Good], story: impl AsyncFnOnce(&mut Year), law: &str) {
    let fleet = crate::released::migration::prepare_at(schema, Plan::new(1, 1).by_item());
    let Some(mut year) = Box::pin(Year::on(fleet, goods)).await else { return };
    let failure = AssertUnwindSafe(Box::pin(story(&mut year))).catch_unwind().await.expect_err(law);
    let message = failure.downcast_ref::<String>().expect("a formatted message");
    assert!(message.contains(law), "{law:?} is not in {message:?}");
}
