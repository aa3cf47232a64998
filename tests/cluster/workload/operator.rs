//! The operator: changes one item after another while the customers buy.
//!
//! After a verb that restricts a sale, the operator lists the item's holds, lets the customers try,
//! and lists them again. No difference between the two lists may break the restriction.

use std::collections::BTreeSet;
use std::time::Duration;

use jiff::Timestamp;
use serde_json::json;

use super::catalog::{FUTURE, PAST, SECTIONS, Shape, TRACKED, Ware};
use super::laws::Restrictions;
use super::link::{Ask, Link};
use super::record::HoldPhase;
use super::{Market, SHARDS};
use crate::harness::{Answer, Dice};

/// The steps that the customers get while a restriction holds, and again after each verb.
const STEPS_PER_VERB: u64 = 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verb {
    Pause,
    ShutWindow,
    ChangeLimit,
    Adjust,
    Count,
    Block,
    MoveStock,
    HandOver,
    /// The item is deleted and created again after the round.
    Close,
}

/// A verb, and the test for the items that it may be given.
type Card = (Verb, fn(&Ware) -> bool);

/// The operator plays all cards in a random order, each on a random item, and then deals again.
const DECK: [Card; 11] = [
    (Verb::Pause, |_| true),
    (Verb::ShutWindow, |_| true),
    (Verb::ShutWindow, |ware| ware.shape == Shape::Waiting),
    (Verb::ChangeLimit, |ware| ware.limit.is_some()),
    (Verb::Adjust, |ware| ware.shape != Shape::Seats),
    (Verb::Count, |ware| !ware.wanted.is_empty()),
    (Verb::Block, |ware| ware.shape == Shape::Seats),
    (Verb::MoveStock, Ware::is_spread),
    (Verb::HandOver, |_| true),
    (Verb::HandOver, |_| true),
    (Verb::Close, |_| true),
];

pub(super) struct Operator {
    dice: Dice,
    /// The verbs and items that remain before all are dealt again.
    deck: Vec<(Verb, usize)>,
    /// Whether the operator may close items.
    pub(super) closes: bool,
}

impl Operator {
    pub(super) fn new(seed: u64) -> Operator {
        Operator { dice: Dice(seed), deck: Vec::new(), closes: true }
    }

    /// Performs the next `verbs` verbs.
    pub(super) async fn work(&mut self, market: &Market, verbs: usize) {
        let link = &mut market.link();
        for _ in 0..verbs {
            if self.deck.is_empty() {
                self.deal(market);
            }
            let card = self.dice.below(self.deck.len() as u64) as usize;
            let (verb, at) = self.deck.swap_remove(card);
            if !market.wares[at].borrow().is_closed {
                market.spotlight.set(at);
                market.wait_steps(STEPS_PER_VERB).await;
                Box::pin(self.perform(market, link, verb, at)).await;
            }
        }
    }

    fn deal(&mut self, market: &Market) {
        for (verb, fits) in DECK {
            let wares = (0..market.wares.len()).filter(|at| fits(&market.wares[*at].borrow()));
            let wares: Vec<usize> = wares.collect();
            if !wares.is_empty() {
                self.deck.push((verb, *self.dice.pick(&wares)));
            }
        }
    }

    async fn perform(&mut self, market: &Market, link: &mut Link, verb: Verb, at: usize) {
        let item = format!("/v1/items/{}", market.name(at));
        let mode = |verb| Ask::post(format!("{item}/{verb}"), verb, json!({}));
        let shut =
            Restrictions { shut: Some(PAST.to_owned()..FUTURE.to_owned()), ..market.rules(at) };
        match verb {
            Verb::Pause => {
                link.enforce(&mode("pause")).await;
                market.watch(link, at, "pause", &shut).await;
                link.enforce(&mode("resume")).await;
            }
            Verb::Close if self.closes => {
                link.enforce(&mode("close")).await;
                market.wares[at].borrow_mut().is_closed = true;
                market.watch(link, at, "close", &shut).await;
            }
            Verb::Close => {}
            Verb::ShutWindow => self.shut_window(market, link, at).await,
            Verb::ChangeLimit => {
                {
                    let mut ware = market.wares[at].borrow_mut();
                    ware.limit = ware.limit.map(|_| 2 + self.dice.below(3));
                    ware.loosest_limit = ware.loosest_limit.max(ware.limit);
                }
                market.define(link, at, &json!({})).await;
                market.watch(link, at, "change of the limit", &market.rules(at)).await;
            }
            Verb::Adjust => {
                market.adjust(link, at, *self.dice.pick(&[-3, -2, -1, -1, 2])).await;
            }
            Verb::Count => {
                let spare = *self.dice.pick(&[-3, -1, 2]);
                market.take_stock(link, STEPS_PER_VERB, spare, *self.dice.pick(&[-2, 0, 5])).await;
            }
            Verb::Block => self.block(market, link, at).await,
            Verb::MoveStock => self.move_stock(market, link, &item).await,
            Verb::HandOver => self.hand_over(market, link).await,
        }
    }

    /// Moves one end of the sale window, far away or close to the present, and then removes it.
    async fn shut_window(&mut self, market: &Market, link: &mut Link, at: usize) {
        // A list must stand still outside the window, so give the customers time to form one.
        let attempts = if market.wares[at].borrow().shape == Shape::Waiting { 5 } else { 0 };
        for _ in 0..attempts {
            if market.list(link, at).await.iter().any(|hold| hold.state == HoldPhase::Waiting) {
                break;
            }
            market.wait_steps(STEPS_PER_VERB).await;
        }
        let soon = format!("{:.3}", Timestamp::now() + Duration::from_millis(150));
        let (sale, shut) = match self.dice.below(10) {
            0 => (json!({"opens_at": soon}), PAST.to_owned()..soon),
            1 => (json!({"closes_at": soon}), soon..FUTURE.to_owned()),
            2..6 => (json!({"opens_at": FUTURE}), PAST.to_owned()..FUTURE.to_owned()),
            _ => (json!({"closes_at": PAST}), PAST.to_owned()..FUTURE.to_owned()),
        };
        market.define(link, at, &sale).await;
        let restrictions = Restrictions { shut: Some(shut), ..market.rules(at) };
        market.watch(link, at, "shut window", &restrictions).await;
        market.define(link, at, &json!({})).await;
    }

    /// Replaces the blocked seats of the first section, whether or not somebody has them.
    async fn block(&mut self, market: &Market, link: &mut Link, at: usize) {
        let (section, rows, seats) = SECTIONS[0];
        let path = format!("/v1/items/{}/sections/{section}", market.name(at));
        let read = link.read(&path).await;
        let seat = |_| format!("{}.{}", 1 + self.dice.below(rows), 1 + self.dice.below(seats));
        let blocked: BTreeSet<String> = (0..6).map(seat).collect();
        let mut body = read.body.clone();
        body["blocked"] = json!(blocked);
        let if_match = read.header("etag").map(str::to_owned);
        link.enforce(&Ask { if_match, ..Ask::new("PUT", path, "block", Some(body)) }).await;
        let blocked = blocked.iter().map(|seat| format!("{section}.{seat}")).collect();
        market.watch(link, at, "block", &Restrictions { blocked, ..market.rules(at) }).await;
    }

    async fn move_stock(&mut self, market: &Market, link: &mut Link, item: &str) {
        for from in 0..3 {
            let key = market.record.borrow_mut().fresh_key();
            let to = (from + 1 + self.dice.below(2)) % 3;
            let body = json!({"from": from, "to": to, "quantity": 1 + self.dice.below(2)});
            if link.insist(&Ask::post(format!("{item}/transfers"), &key, body)).await.status < 300 {
                market.note("move of stock");
            }
        }
    }

    async fn hand_over(&mut self, market: &Market, link: &mut Link) {
        let leaders = market.leaders.borrow().clone();
        if leaders.is_empty() {
            return;
        }
        let path = format!("/admin/v1/shards/{}/leader", self.dice.below(SHARDS.into()));
        let body = json!({"node": self.dice.pick(&leaders)});
        if link.insist(&Ask::post(path, "lead", body)).await.status == 200 {
            market.note("handover");
        }
    }
}

impl Market {
    /// Returns the restrictions of an item that is on sale.
    fn rules(&self, at: usize) -> Restrictions {
        Restrictions { limit: self.wares[at].borrow().limit, ..Restrictions::default() }
    }

    /// Checks that the customers' next steps keep the restrictions that `verb` has set.
    async fn watch(&self, link: &mut Link, at: usize, verb: &str, restrictions: &Restrictions) {
        let before = self.list(link, at).await;
        let is_waited_for = before.iter().any(|hold| hold.state == HoldPhase::Waiting);
        if is_waited_for && restrictions.is_always_shut() {
            // These units would serve a waiting hold.
            self.adjust(link, at, 3).await;
            self.note(&format!("restock of a list after {verb}"));
        }
        self.wait_steps(STEPS_PER_VERB).await;
        restrictions.check(&before, &self.list(link, at).await);
        self.note(verb);
    }

    /// Changes an item's total, and records the totals that the answer allows.
    pub(super) async fn adjust(&self, link: &mut Link, at: usize, delta: i64) -> Answer {
        let key = self.record.borrow_mut().fresh_key();
        let region = (self.wares[at].borrow().shape == Shape::Regions).then_some("eu");
        let body = json!({"delta": delta, "reason": "recount", "region": region});
        let path = format!("/v1/items/{}/adjustments", self.name(at));
        let answer = link.insist(&Ask::post(path, &key, body)).await;
        let Ware { totals, wanted, .. } = &mut *self.wares[at].borrow_mut();
        if at == TRACKED {
            assert_eq!(answer.status, 200, "a report of the shelf is refused: {answer:?}");
            wanted.extend(wanted.last().map(|wanted| wanted + delta));
            *totals = BTreeSet::from([answer.number_of("total")]);
            return answer;
        }
        let changed: BTreeSet<u64> =
            totals.iter().filter_map(|total| total.checked_add_signed(delta)).collect();
        if answer.status == 200 {
            self.note(if delta > 0 { "higher total" } else { "lower total" });
            *totals = changed;
        } else if link.was_unknown {
            totals.extend(changed);
        }
        answer
    }
}
