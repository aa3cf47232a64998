//! A shop's year: the workload's part after the sale.
//!
//! The workload's customers crowd the opening day. Then one shop trades on a few days of a year,
//! one call at a time. It knows its shelves and each buyer's money, and refunds exactly when the
//! manual says so. Between those days the whole cluster restarts under a later clock.
//!
//! | to add | open |
//! |---|---|
//! | an item | `goods.rs` |
//! | a step of the checkout | `checkout.rs` |
//! | a way to place or end an order | `orders.rs` |
//! | a change of a paid order | `changes.rs` |
//! | a late payment or a refund | `callbacks.rs` |
//! | a change of a sale | `parcels.rs` |
//! | a report about the shelf | `warehouse.rs` |
//! | a step after the loss of the cluster | `restore.rs` |
//! | a rule of filed sales | `history.rs` |
//! | a law | `laws.rs` |

mod callbacks;
mod changes;
mod checkout;
mod goods;
mod history;
mod laws;
mod orders;
mod parcels;
mod restore;
mod warehouse;

use std::collections::BTreeMap;

use serde_json::Value;

use self::callbacks::RefundedOrder;
use self::checkout::{Basket, Purchase, Sale};
pub(crate) use self::goods::Good;
pub(crate) use self::restore::{BACKUP_AGE, PaidSales};
use self::warehouse::Stock;
use super::link::{Ask, Link};
use super::{SHARDS, Workload, catalog};
use crate::backup::checkpoint;
use crate::harness::{Answer, Clock, Dice, Fleet, Plan, SOON, wait_for};
use crate::sales::Accountant;

/// The year's times are hours since the opening.
pub(crate) const DAY: u64 = 24;
/// The members that a shop omits while its cluster writes schema version 6.
const MEMBERS_OF_VERSION_7: [&str; 4] =
    ["sold_retention_ms", "after_shipment", "confirm", "only_free"];

/// One piece of the shop's work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Chore {
    Sell,
    SellCart,
    SellAfterWait,
    Ship,
    ShipCart,
    Cancel,
    CancelCart,
    TakeBack,
    Exchange,
    Deliver,
    Count,
    Recount,
    CountAcrossParcels,
    OfferPreOrders,
    Move,
    SellOrder,
    ShipOrder,
    CancelOrder,
    TakeBackOrder,
    RefundLate,
    RefundUnplaced,
    EditOrder,
    ChangeOrder,
    PayLate,
    SellFromEither,
    ExchangeItems,
    MoveAtOnce,
}

/// An acknowledged call that the shop will send again.
struct OldCall {
    ask: Ask,
    /// The last hour at which the manual promises that a repetition succeeds.
    until: u64,
}

/// The shop, its cluster, and everything that the shop knows without asking the cluster.
pub(crate) struct Year {
    workload: Workload,
    fleet: Fleet,
    shards: u16,
    has_version_7: bool,
    has_version_8: bool,
    /// The hours for which the cluster keeps a filed sale.
    history: u64,
    /// Whether the cluster has no history, and nobody has chosen to forget.
    keeps_every_sale: bool,
    clock: Clock,
    hour: u64,
    link: Link,
    dice: Dice,
    accountant: Accountant,
    /// The units of each item in the opening balance of the last restore.
    opening_balance: BTreeMap<String, i64>,
    stock: BTreeMap<Good, Stock>,
    purchases: Vec<Purchase>,
    sales: Vec<Sale>,
    /// For each payment, the units that are paid and not refunded. All units have one price.
    payments: Vec<u64>,
    refunds: Vec<RefundedOrder>,
    /// The order whose payment arrives on the next day.
    unpaid: Option<Basket>,
    old_calls: Vec<OldCall>,
}

impl Year {
    /// Starts a cluster and creates `goods`. Returns `None` without libfaketime.
    pub(crate) async fn open(plan: Plan, goods: &[Good]) -> Option<Box<Year>> {
        Year::on(Fleet::prepare(plan), goods).await
    }

    /// As [`Year::open`], on nodes that were prepared.
    pub(crate) async fn on(mut fleet: Fleet, goods: &[Good]) -> Option<Box<Year>> {
        let shards = fleet.plan.shards;
        let clock = Clock::new(fleet.dir().join("clock"))?;
        fleet.ids().for_each(|id| clock.drive(&mut fleet, id));
        fleet.unite().await;
        let has_crowd = shards >= SHARDS;
        let wares = if has_crowd { catalog::wares() } else { Vec::new() };
        let mut workload = Box::pin(Workload::start_with(fleet.all_http(), wares)).await;
        if has_crowd {
            workload.keep_stock().await;
            workload.use_order_book();
            Box::pin(workload.round_with(4, async {})).await;
        }
        let schema = fleet.read(1, "/admin/v1/cluster").await.body["schema"]["active"].as_u64();
        let history_ms = fleet.read(1, "/admin/v1/limits").await.body["history_ms"].as_u64();
        let mut year = Box::new(Year {
            link: workload.market.link(),
            accountant: Accountant::new(&fleet, "books"),
            workload,
            fleet,
            shards,
            has_version_7: schema >= Some(7),
            has_version_8: schema >= Some(8),
            history: history_ms.unwrap_or(0) / 3_600_000,
            keeps_every_sale: schema >= Some(12) && history_ms == Some(0),
            clock,
            hour: 0,
            dice: Dice(super::seed() ^ u64::from(shards) << 32),
            opening_balance: BTreeMap::new(),
            stock: BTreeMap::new(),
            purchases: Vec::new(),
            sales: Vec::new(),
            payments: Vec::new(),
            refunds: Vec::new(),
            unpaid: None,
            old_calls: Vec::new(),
        });
        if year.has_history() {
            year.shorten_retention().await;
        } else if year.keeps_every_sale && shards == 1 {
            year.choose_to_forget().await;
        }
        for good in goods {
            year.create(*good).await;
        }
        Some(year)
    }

    /// Does the chores in their order, and compares the figures after each.
    pub(crate) async fn work(&mut self, chores: &[Chore]) {
        for &chore in chores {
            if Box::pin(self.perform(chore)).await.is_some() {
                self.note(&format!("{chore:?}"));
                self.judge_figures(&format!("{chore:?}")).await;
            }
        }
    }

    /// Does the chores in a random order.
    pub(crate) async fn trade(&mut self, chores: &[Chore]) {
        let mut chores = chores.to_vec();
        chores.sort_by_cached_key(|_| self.dice.roll());
        self.work(&chores).await;
    }

    /// Returns `None` if the shop has no occasion for the chore.
    async fn perform(&mut self, chore: Chore) -> Option<()> {
        match chore {
            Chore::Sell => self.sell(1).await,
            Chore::SellCart => self.sell(3).await,
            Chore::SellAfterWait => self.sell_after_wait().await,
            Chore::Ship => self.ship().await,
            Chore::ShipCart => self.ship_cart().await,
            Chore::Cancel => self.cancel().await,
            Chore::CancelCart => self.cancel_cart().await,
            Chore::TakeBack => self.take_back().await,
            Chore::Exchange => self.exchange().await,
            Chore::Deliver => self.replenish().await,
            Chore::Count => self.count_after_theft().await,
            Chore::Recount => self.recount().await,
            Chore::CountAcrossParcels => self.count_across_parcels().await,
            Chore::OfferPreOrders => self.offer_pre_orders().await,
            Chore::Move => self.move_cups().await,
            Chore::SellOrder => self.sell_order().await,
            Chore::ShipOrder => self.ship_order().await,
            Chore::CancelOrder => self.cancel_order().await,
            Chore::TakeBackOrder => self.take_back_order().await,
            Chore::RefundLate => self.refund_late().await,
            Chore::RefundUnplaced => self.refund_unplaced().await,
            Chore::EditOrder => self.edit_order().await,
            Chore::ChangeOrder => self.change_order().await,
            Chore::PayLate => self.pay_late().await,
            Chore::SellFromEither => self.sell_from_either().await,
            Chore::ExchangeItems => self.exchange_items().await,
            Chore::MoveAtOnce => self.move_cups_at_once().await,
        }
    }

    /// Restarts the cluster at a later hour, and repeats the old calls and checkouts.
    pub(crate) async fn jump_to(&mut self, hour: u64) {
        let can_pay_late = self.shards == 1 && self.has_version_7 && hour < self.hour + DAY;
        let unpaid =
            if can_pay_late && self.unpaid.is_none() { self.fill_order(&[]).await } else { None };
        // Node 1 then loads pages, while the others replay their logs to the same digests.
        if self.dice.chance(50) {
            checkpoint(&self.fleet, self.shards).await;
        }
        self.restart_at(hour).await;
        Box::pin(self.await_filing(hour - self.hour)).await;
        // The retention of this sale begins at the hour of its placement.
        if let Some(order) = unpaid {
            Box::pin(self.reacquire(order)).await;
        }
        self.hour = hour;
        if let Some(order) = self.unpaid.take() {
            Box::pin(self.receive_transfer(order)).await;
        }
        Box::pin(self.repeat_calls()).await;
    }

    async fn restart_at(&mut self, hour: u64) {
        self.clock.restart_at(&mut self.fleet, (hour * 3_600).cast_signed()).await;
        self.link = self.workload.market.link();
    }

    async fn repeat_calls(&mut self) {
        self.old_calls.retain(|call| call.until >= self.hour);
        for at in 0..self.old_calls.len() {
            if self.spares_call() {
                continue;
            }
            let ask = &self.old_calls[at].ask;
            let answer = self.link.insist(ask).await;
            assert_eq!(answer.status, 200, "a repeated call fails: {ask:?}: {}", answer.text);
        }
        for purchase in 0..self.purchases.len() {
            if !self.spares_call() {
                self.repeat_checkout(purchase).await;
            }
        }
        self.repeat_refunded_callbacks().await;
        self.judge_figures("repeated calls").await;
    }

    /// Checks that the year has had an occasion for each chore, and for old callbacks.
    pub(crate) fn assert_reached(&self, chores: &[Chore]) {
        let reached = &self.workload.market.record.borrow().reached;
        let callbacks = [2, 30, 89].map(|day| format!("callback on day {day}"));
        let filed = self.has_history().then(|| "filed sale".to_owned());
        for feature in chores.iter().map(|it| format!("{it:?}")).chain(callbacks).chain(filed) {
            assert!(reached.contains_key(&feature), "not reached: {feature}");
        }
    }

    fn note(&self, feature: &str) {
        self.workload.market.note(feature);
    }

    /// Makes a request with a new key. It omits null members, and those that the cluster lacks.
    fn request(&self, method: &'static str, path: String, mut body: Value) -> Ask {
        body.as_object_mut().expect("an object").retain(|name, value| {
            !value.is_null() && (self.has_version_7 || !MEMBERS_OF_VERSION_7.contains(&&**name))
        });
        Ask::new(method, path, &self.workload.market.record.borrow_mut().fresh_key(), Some(body))
    }

    /// Sends a request that the manual allows, and prints it for the reader of a failure.
    async fn demand(&mut self, ask: &Ask) -> Answer {
        let answer = wait_for("the stock in transit arrives", SOON, async || {
            let answer = self.link.insist(ask).await;
            let may_arrive = self.shards > 1 && answer.body["retryable"] == true;
            if may_arrive { Err(format!("{ask:?}: {}", answer.text)) } else { Ok(answer) }
        })
        .await;
        let body = ask.body.clone().unwrap_or_default();
        println!("hour {}: {} {} {body} {}", self.hour, ask.key, ask.path, answer.text_of("id"));
        assert!(answer.status < 300, "the shop is refused: {ask:?}: {}", answer.text);
        answer
    }

    /// Picks one of the candidates, if there are any.
    fn choose<T: Copy>(&mut self, candidates: &[T]) -> Option<T> {
        (!candidates.is_empty()).then(|| *self.dice.pick(candidates))
    }
}
