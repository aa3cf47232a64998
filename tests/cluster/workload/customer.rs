//! A customer: places random orders, and takes each through its life, one request at a time.

use serde_json::{Value, json};

use super::Market;
use super::catalog::{BUNDLE, PLAIN_WARES, SECTIONS, Shape};
use super::link::{Ask, DEADLINE_MS, Link};
use super::record::{Effect, Fate, HoldPhase, Order, SeenHold};
use crate::harness::{Answer, Dice, hold_path, place_path, verb_path};

/// The most orders that a customer attends to at once.
const OPEN_ORDERS_MAX: usize = 6;

pub(super) struct Customer {
    number: usize,
    dice: Dice,
    /// The keys of the orders that the customer attends to.
    open: Vec<String>,
    /// The keys of all its orders.
    keys: Vec<String>,
    /// The acknowledged operations, each with its hold's id.
    pub(super) done: Vec<(String, Ask)>,
}

impl Customer {
    pub(super) fn new(number: usize, seed: u64) -> Customer {
        Customer { number, dice: Dice(seed), open: Vec::new(), keys: Vec::new(), done: Vec::new() }
    }

    /// Makes steps until the round ends.
    pub(super) async fn shop(&mut self, market: &Market) {
        let link = &mut market.link();
        while market.is_open.get() {
            let has_room = self.open.len() < OPEN_ORDERS_MAX;
            if self.open.is_empty() || (has_room && self.dice.chance(55)) {
                let order = self.invent(market);
                Box::pin(self.place(market, link, order)).await;
            } else if self.dice.chance(12) {
                Box::pin(self.repeat(market, link)).await;
            } else {
                Box::pin(self.attend(market, link)).await;
            }
            market.steps.set(market.steps.get() + 1);
        }
    }

    /// Places a cart of two plain items for a new buyer, and confirms it if `pays`.
    pub(super) async fn place_plain_cart(&mut self, market: &Market, pays: bool) {
        let (link, own) = (&mut market.link(), self.dice.below(PLAIN_WARES as u64) as usize);
        let line = (own + 1 + self.dice.below(PLAIN_WARES as u64 - 1) as usize) % PLAIN_WARES;
        let mut order = self.order(market, &[own, line], &self.guest());
        // No limit refuses a single unit.
        let body = order.ask.body.as_mut().expect("a placement");
        body["quantity"] = json!(1);
        body["lines"][0]["quantity"] = json!(1);
        if let Some(hold) = Box::pin(self.place(market, link, order)).await.filter(|_| pays) {
            self.confirm(market, link, &hold).await;
        }
    }

    fn invent(&mut self, market: &Market) -> Order {
        if self.dice.chance(5) {
            return self.greedy_cart(market);
        }
        let (dice, all) = (&mut self.dice, market.wares.len() as u64);
        let own = if dice.chance(40) { market.spotlight.get() } else { dice.below(all) as usize };
        let mut wares = vec![own];
        let may_wait = market.wares[own].borrow().shape == Shape::Waiting;
        if dice.chance(if may_wait { 15 } else { 50 }) {
            for _ in 0..=dice.below(2) {
                let among = if dice.chance(40) { PLAIN_WARES as u64 } else { all };
                wares.push(if dice.chance(25) { own } else { dice.below(among) as usize });
            }
            wares.rotate_left(dice.below(2) as usize);
        }
        // All customers serve the same few buyers, who are slowly replaced.
        let mut buyer = format!("b{}", market.steps.get() / 60 + dice.below(5));
        let drawn = wares.iter().map(|at| market.wares[*at].borrow()).find(|ware| ware.has_draw);
        if let Some(ware) = drawn.filter(|_| dice.chance(80)) {
            buyer.clone_from(dice.pick(&ware.insiders));
        }
        let mut order = self.order(market, &wares, &buyer);
        let (dice, body) = (&mut self.dice, order.ask.body.as_mut().expect("a placement"));
        if dice.chance(25) {
            body["ttl_ms"] = json!(50 + dice.below(300));
        }
        if may_wait && wares.len() == 1 && dice.chance(80) {
            body["wait_ms"] = json!(if dice.chance(80) { 600_000 } else { 50 + dice.below(300) });
        }
        order
    }

    /// Returns a cart for a new buyer whose two parts fit an item's limit only separately.
    fn greedy_cart(&mut self, market: &Market) -> Order {
        let at = 1 + self.dice.below(PLAIN_WARES as u64 - 1) as usize;
        let mut order = self.order(market, &[at, at], &self.guest());
        let body = order.ask.body.as_mut().expect("a placement");
        body["quantity"] = json!(market.wares[at].borrow().limit.expect("a limit"));
        body["lines"][0]["quantity"] = json!(1);
        body["lines"][0]["region"] = body["region"].clone();
        order
    }

    /// Returns a buyer who has had no hold.
    fn guest(&self) -> String {
        format!("guest-{}-{}", self.number, self.keys.len())
    }

    fn order(&mut self, market: &Market, wares: &[usize], buyer: &str) -> Order {
        let key = market.record.borrow_mut().fresh_key();
        let mut body = self.part(market, wares[0], format!("{key}/0"));
        body["buyer"] = json!(buyer);
        let line = |(number, at): (usize, &usize)| {
            let mut line = self.part(market, *at, format!("{key}/{number}"));
            line["item"] = json!(market.name(*at));
            line
        };
        if wares.len() > 1 {
            body["lines"] = wares.iter().enumerate().skip(1).map(line).collect();
        }
        let item = market.name(wares[0]);
        let scope = json!({"item": item, "buyer": buyer, "region": body["region"]});
        Order {
            void: Ask::post(format!("/v1/receipts/{key}/void"), &key, scope),
            ask: Ask::post(place_path(&item), &key, body),
            wares: wares.iter().copied().map(Some).collect(),
            has_bundle: wares.contains(&BUNDLE),
            is_in_book: false,
            fate: Fate::Refused,
        }
    }

    /// Invents the members that a placement and a line have in common.
    fn part(&mut self, market: &Market, ware: usize, reference: String) -> Value {
        let dice = &mut self.dice;
        let shape = market.wares[ware].borrow().shape;
        let quantity =
            if shape == Shape::Waiting { 1 + dice.below(2) } else { 1 + dice.below(5) / 2 };
        let mut part = json!({"quantity": quantity, "reference": reference});
        if shape == Shape::Regions {
            part["region"] = json!(dice.pick(&["eu", "eu", "us"]));
        } else if shape == Shape::Seats && dice.chance(40) {
            let (section, rows, seats) = dice.pick(&SECTIONS[..2]);
            let (row, first) = (1 + dice.below(*rows), 1 + dice.below(seats - quantity + 1));
            let seat = |seat| format!("{section}.{row}.{seat}");
            part["units"] = (first..first + quantity).map(seat).collect();
        } else if shape == Shape::Seats {
            part["adjacent"] = json!(dice.chance(30));
            part["section"] = json!(dice.pick(&[None, Some("a"), Some("a"), Some("b")]));
        }
        part
    }

    /// Places an order and settles its key. Returns its hold, if it has one.
    async fn place(&mut self, market: &Market, link: &mut Link, order: Order) -> Option<SeenHold> {
        let fits_book = market.has_book && order.wares.len() > 1 && !order.has_bundle;
        let order = if fits_book && self.dice.chance(25) { order.into_book(market) } else { order };
        let (key, mut ask) = (order.ask.key.clone(), order.ask.clone());
        if let [Some(ware)] = order.wares[..]
            && self.dice.chance(25)
        {
            ask = ask.in_batch(&[("op", "place"), ("item", &market.name(ware))]);
        } else if order.is_in_book && self.dice.chance(25) {
            ask = ask.in_batch(&[("op", "order")]);
        }
        let (mut answers, mut is_settled) = (Vec::new(), false);
        match self.dice.below(10) {
            // A deadline that can pass between the steps of a cart. Only the void follows.
            0 => answers.extend(link.attempt(&ask, 1 + self.dice.below(40)).await),
            // The same key twice at once. The order of the two answers is unknown.
            1 => {
                let mut twin = market.link();
                let both = tokio::join!(link.insist(&ask), twin.attempt(&ask, DEADLINE_MS));
                let granted = both.1.ok().filter(|answer| answer.status < 300);
                if let Some(other) = granted.as_ref().filter(|_| both.0.status < 300) {
                    assert_eq!(other.body["id"], both.0.body["id"], "one key has made two holds");
                    market.note("twins");
                }
                answers.push(granted.unwrap_or(both.0));
            }
            _ => {
                answers.push(link.insist(&ask).await);
                is_settled = !link.was_unknown && self.dice.chance(90);
            }
        }
        let mut fate = Fate::Refused;
        for answer in &answers {
            note_placement(market, &order, answer);
            check_parts_together(market, &order, answer);
            // This refusal shows the predecessor, not a hold of the key.
            let shown = market.take(answer, &Effect::Nothing);
            fate = shown.filter(|_| answer.slug() != "hold-shipped").map_or(fate, Fate::Placed);
        }
        if !is_settled {
            let void = link.enforce(&order.void).await;
            let settled = market.take(&void, &Effect::Nothing).map_or(Fate::Voided, Fate::Placed);
            assert!(fate == Fate::Refused || fate == settled, "{fate:?}, and then {void:?}");
            market.note(if settled == Fate::Voided { "void" } else { "void of a hold" });
            fate = settled;
        }
        self.keys.push(key.clone());
        let mut record = market.record.borrow_mut();
        record.orders.insert(key.clone(), Order { fate: fate.clone(), ..order });
        let Fate::Placed(id) = fate else { return None };
        self.open.push(key);
        record.holds.get(&id).cloned()
    }

    /// Repeats an old request under its key. It must have no effect.
    async fn repeat(&mut self, market: &Market, link: &mut Link) {
        if !self.done.is_empty() && self.dice.chance(50) {
            let (id, ask) = self.dice.pick(&self.done);
            if market.record.borrow().holds.contains_key(id) {
                market.operate(link, id, ask, &Effect::Nothing).await;
                market.note("retry of an operation");
            }
        } else {
            let key = self.dice.pick(&self.keys);
            market.replay(link, key).await;
        }
    }

    /// Acts on one of the open orders.
    async fn attend(&mut self, market: &Market, link: &mut Link) {
        let at = self.dice.below(self.open.len() as u64) as usize;
        let parts = market.parts_of(&self.open[at]);
        let Some(own) = parts.first() else {
            self.open.swap_remove(at);
            return;
        };
        let is_sold = |part: &&SeenHold| own.was_sold() && part.taken() > 0 && !part.order;
        let sold: Vec<_> = parts.iter().filter(is_sold).collect();
        let roll = self.dice.below(100);
        if market.keeps_stock() && self.dice.chance(25) {
            let is_single = parts.len() == 1 && (own.taken() > 0 || !own.was_sold());
            if is_single && (sold.is_empty() || self.dice.chance(50)) {
                return Box::pin(self.replace(market, link, own)).await;
            } else if !sold.is_empty() {
                let part = *self.dice.pick(&sold);
                return self.ship(market, link, part).await;
            }
        }
        let is_over = sold.is_empty() && !matches!(own.state, HoldPhase::Held | HoldPhase::Waiting);
        if (is_over && roll < 70) || (own.was_sold() && roll >= 75) {
            self.open.swap_remove(at);
        }
        if is_over && roll < 60 && own.state != HoldPhase::Expired {
            return;
        }
        if !sold.is_empty() && roll < 75 {
            let part = *self.dice.pick(&sold);
            return self.give_back(market, link, part).await;
        }
        match self.dice.below(100) {
            0..80 if own.state == HoldPhase::Waiting => market.replay(link, own.origin().0).await,
            80..90 if own.state == HoldPhase::Waiting => self.confirm(market, link, own).await,
            0..60 => self.confirm(market, link, own).await,
            60..75 => {
                let body = json!({"ttl_ms": *self.dice.pick(&[200, 700_000])});
                self.change(market, link, own, ("extend", body), &Effect::Nothing).await;
            }
            _ => {
                // Sometimes the release goes to a line, which must refuse it.
                let hold = if roll.is_multiple_of(8) { self.dice.pick(&parts) } else { own };
                let effect = if hold.is_line() { Effect::Nothing } else { Effect::Release };
                self.change(market, link, hold, ("release", json!({})), &effect).await;
            }
        }
    }

    async fn confirm(&mut self, market: &Market, link: &mut Link, hold: &SeenHold) {
        let is_cart = market.record.borrow().orders[hold.origin().0].is_cart();
        let is_partial = hold.quantity > 1 && self.dice.chance(if is_cart { 5 } else { 40 });
        let (quantity, reacquire) = (hold.quantity - u64::from(is_partial), self.dice.chance(60));
        let seats = hold.units.as_ref().filter(|_| is_partial).map(|seats| seats[1..].to_vec());
        let seats = seats.filter(|seats| seats.len() as u64 == quantity);
        let requested = is_partial.then_some(quantity);
        let body = json!({"quantity": requested, "units": seats, "reacquire": reacquire});
        let effect = Effect::Confirm { quantity, seats, reacquire };
        if self.change(market, link, hold, ("confirm", body), &effect).await && !hold.was_sold() {
            assert!(!(is_cart && is_partial), "a cart was sold in part: {hold:?}");
            if is_cart || is_partial {
                market.note(if is_cart { "confirm of a cart" } else { "partial confirm" });
            }
        }
    }

    async fn give_back(&mut self, market: &Market, link: &mut Link, hold: &SeenHold) {
        let quantity = if self.dice.chance(30) { 1 } else { hold.taken() };
        let seats: Vec<_> = hold.seats().iter().take(quantity as usize).cloned().collect();
        let body = json!({"quantity": quantity, "units": (!seats.is_empty()).then_some(&seats)});
        let effect = Effect::Return { quantity, seats };
        if self.change(market, link, hold, ("return", body), &effect).await && hold.is_line() {
            market.note("return of a line");
        }
    }

    async fn ship(&mut self, market: &Market, link: &mut Link, hold: &SeenHold) {
        let shipped = if self.dice.chance(50) { 1 } else { hold.taken() };
        let body = json!({"shipped": shipped});
        self.change(market, link, hold, ("ship", body), &Effect::Ship { shipped }).await;
    }

    /// Places a successor for the same buyer. It releases an unsold hold, or returns a sold unit.
    async fn replace(&mut self, market: &Market, link: &mut Link, old: &SeenHold) {
        let Some(ware) = market.record.borrow().orders[old.origin().0].wares[0] else { return };
        let mut order = self.order(market, &[ware], &old.buyer);
        let body = order.ask.body.as_mut().expect("a placement");
        let seats: Vec<String> = old.seats().iter().take(1).cloned().collect();
        if body["region"].is_string() {
            body["region"] = json!(old.region);
            order.void.body.as_mut().expect("a scope")["region"] = json!(old.region);
        } else if body["units"].is_null() && !seats.is_empty() {
            *body = json!({"buyer": old.buyer, "reference": body["reference"], "units": seats});
        }
        let (feature, effect) = if old.was_sold() {
            body["returns"] = match seats.is_empty() {
                true => json!({"hold": old.id, "quantity": 1}),
                false => json!({"hold": old.id, "units": seats}),
            };
            body["confirm"] = json!(false);
            ("successor of a sale", Effect::Return { quantity: 1, seats })
        } else {
            body["replaces"] = json!(old.id);
            ("successor", Effect::Release)
        };
        let is_placed = self.place(market, link, order).await.is_some();
        let read = link.read(&hold_path(&old.id)).await;
        market.take(&read, if is_placed { &effect } else { &Effect::Nothing });
        if is_placed {
            market.note(feature);
        }
    }

    /// Sends an operation under a new key. Returns whether it succeeded.
    async fn change(
        &mut self,
        market: &Market,
        link: &mut Link,
        hold: &SeenHold,
        (verb, body): (&str, Value),
        effect: &Effect,
    ) -> bool {
        let key = market.record.borrow_mut().fresh_key();
        let mut ask = Ask::post(verb_path(&hold.id, verb), &key, body);
        if self.dice.chance(20) {
            ask = ask.in_batch(&[("op", verb), ("hold", &hold.id)]);
        }
        let is_done = market.operate(link, &hold.id, &ask, effect).await;
        if is_done {
            market.note(verb);
            self.done.push((hold.id.clone(), ask));
        }
        is_done
    }
}

/// Checks that the parts of a cart on its own item count together against the buyer's limit.
fn check_parts_together(market: &Market, order: &Order, answer: &Answer) {
    let Some(ware) = order.wares[0].map(|at| market.wares[at].borrow()) else { return };
    let own = order.ask.body.as_ref().expect("a placement");
    let lines = own["lines"].as_array().into_iter().flatten();
    let lines = lines.filter(|line| line["item"] == ware.name && line["region"] == own["region"]);
    let units: u64 = lines.chain([own]).filter_map(|part| part["quantity"].as_u64()).sum();
    let is_successor = own["replaces"].is_string() || own["returns"].is_object();
    if !is_successor && ware.loosest_limit.is_some_and(|limit| units > limit) {
        assert!(answer.status >= 300, "a cart is above the limit: {order:?}: {}", answer.text);
        if answer.slug() == "buyer-limit" && answer.body["retry_same_key"] == false {
            market.note("line above the limit");
        }
    }
}

/// Counts the features that the answer to a new placement shows.
fn note_placement(market: &Market, order: &Order, answer: &Answer) {
    let wares: Vec<_> = order.wares.iter().flatten().map(|at| market.wares[*at].borrow()).collect();
    let body = order.ask.body.as_ref().expect("a placement");
    let may_wait = body.get("wait_ms").is_some();
    let kind = match wares.len() {
        1 if may_wait => "wait",
        1 => "hold",
        _ if order.is_in_book => "order",
        _ => "cart",
    };
    if answer.status >= 300 {
        return market.note(&format!("{kind}: {}", answer.slug()));
    }
    let features = [
        ("across shards", wares.iter().any(|ware| ware.home != wares[0].home)),
        ("with seats", wares.iter().any(|ware| ware.shape == Shape::Seats)),
        ("with best seats", body.get("adjacent").is_some()),
        ("with a spread item", wares.iter().any(|ware| ware.is_spread())),
        ("with a draw", wares.iter().any(|ware| ware.has_draw)),
        ("with a waiting list", wares.iter().any(|ware| ware.shape == Shape::Waiting)),
        ("with a bundle", order.has_bundle),
        ("in the list", answer.status == 202),
    ];
    for (feature, _) in features.iter().filter(|(_, is_reached)| *is_reached) {
        market.note(&format!("{kind} {feature}"));
    }
}

impl Market {
    /// Records the hold that an answer shows, if any, and returns its id.
    fn take(&self, answer: &Answer, effect: &Effect) -> Option<String> {
        let view = answer.body.get("hold").filter(|hold| hold.is_object());
        let hold = SeenHold::of(view.or(answer.body.get("id").and(Some(&answer.body)))?);
        let id = hold.id.clone();
        let effect = if answer.status < 300 { effect } else { &Effect::Nothing };
        self.record.borrow_mut().observe(hold, effect);
        Some(id)
    }

    /// Returns the known holds of an order, its own first. Returns none if that one is gone.
    fn parts_of(&self, key: &str) -> Vec<SeenHold> {
        let record = self.record.borrow();
        let Order { fate: Fate::Placed(_), wares, .. } = &record.orders[key] else {
            return Vec::new();
        };
        (0..wares.len()).filter_map(|part| record.hold_of(key, part)).cloned().collect()
    }

    /// Sends an operation on a known hold. Returns whether it succeeded.
    async fn operate(&self, link: &mut Link, id: &str, ask: &Ask, effect: &Effect) -> bool {
        let answer = link.insist(ask).await;
        assert_ne!(answer.status, 404, "an acknowledged hold is gone: {ask:?}: {answer:?}");
        if answer.status >= 300 {
            self.note(&format!("operation: {}", answer.slug()));
        }
        if answer.status >= 300 && link.was_unknown {
            self.record.borrow_mut().unsure.insert(id.to_owned());
        }
        self.take(&answer, effect);
        answer.status < 300
    }

    pub(super) async fn release(&self, link: &mut Link, id: &str) {
        // During a recovery's pause, only this reason frees the units of an order.
        let reason = self.is_paused.get().then_some("holdfast recover");
        let ask = Ask::post(verb_path(id, "release"), "operator", json!({"reason": reason}));
        self.operate(link, id, &ask, &Effect::Release).await;
    }

    /// Repeats a placement whose key has a receipt. The answer must come from that receipt.
    pub(super) async fn replay(&self, link: &mut Link, key: &str) {
        let Order { ask, fate, .. } = self.record.borrow().orders[key].clone();
        if matches!(fate, Fate::Refused | Fate::Forgotten) {
            return;
        }
        let answer = link.insist(&ask).await;
        let view = self.take(&answer, &Effect::Nothing).map_or(Fate::Voided, Fate::Placed);
        assert_eq!(view, fate, "a retry has another outcome: {ask:?}: {answer:?}");
        self.note("retry of a placement");
    }
}
