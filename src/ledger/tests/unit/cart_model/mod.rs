//! A model check of the cart protocol that drives the real ledger and the real driver.
//!
//! Carts have two lines, on two shards. A message that was sent can be delivered at any later time,
//! any number of times or never, and its answer can be lost. Each entry is applied to a ledger
//! loaded from pages, as by a new leader. Each shard has its own clock.
//!
//! Scenes with one cart are searched exhaustively. The scene with two crossing carts, two attempts
//! each and all events is too large for that, and is sampled by random walks.
//! `cart_model/bundles.rs` adds the scenes and laws of bundles.

#[cfg(test)]
mod bundles;

use std::collections::BTreeSet;
use std::rc::Rc;

use self::bundles::BundleImage;
use super::cart_shop::*;
use super::*;
use crate::HoldState::{Held, Returned, Sold};
use crate::shop::cart::{
    CartDriver, CartOrder, CartOutcome, CartStep, LineReceipt, ReturnDelivery,
};

/// Something outside the protocol. It takes effect at most once, at any moment.
#[derive(Debug, Clone, Copy)]
enum Happening {
    /// An operation on the cart with this index.
    Operation(usize, fn(HoldId) -> Command),
    Void(usize),
    /// A shard's clock reaches this time.
    Clock(usize, u64),
    /// Both clocks pass the retention of receipts.
    Retention,
    /// Another buyer holds the item.
    Rival(usize),
    Delete(usize),
    Create(usize),
    /// The ticket gets other parts.
    Include(Parts),
    /// An operation on the hold of this item.
    OnItem(usize, fn(HoldId) -> Command),
    /// The first cart is returned with its lines.
    Whole,
}

use Happening::{Clock, Create, Retention, Rival};

const CONFIRM: fn(HoldId) -> Command = |cart| confirm(cart, "c", None, true);
const RELEASE: fn(HoldId) -> Command = |cart| release(cart, "r");
const EXTEND: fn(HoldId) -> Command = |cart| extend(cart, 900);
const BUYERS: [&str; 2] = ["ann", "bob"];

#[derive(Debug, Default)]
struct CartScene {
    /// The cart of each attempt. Every second attempt probes a line first.
    attempts: Vec<usize>,
    events: Vec<Happening>,
    opens_at: Option<UnixMs>,
    /// The ticket's parts at the start. With them, each item has four units.
    includes: Parts,
    /// Replaces [`orders`].
    orders: Vec<CartOrder>,
    /// Whether the first order is held at the start.
    is_gathered: bool,
}

fn scenes() -> Vec<CartScene> {
    use Happening::{Delete, Operation, Void};
    let scene = |attempts: usize, events: &[Happening]| CartScene {
        attempts: vec![0; attempts],
        events: events.to_vec(),
        ..CartScene::default()
    };
    let (sale, expiry) = (Operation(0, CONFIRM), Clock(0, START + 500));
    let opening = scene(1, &[Clock(0, 2_000), Clock(1, 2_000)]);
    vec![
        scene(2, &[Rival(PARKING), Clock(1, START + 500)]),
        scene(2, &[Void(0), sale]),
        scene(1, &[sale, Operation(0, give_back), Operation(0, RELEASE)]),
        scene(1, &[sale, expiry, Clock(1, 9_000)]),
        scene(1, &[Clock(0, START + 450), Operation(0, EXTEND), expiry]),
        scene(1, &[sale, Retention]),
        scene(1, &[expiry, Delete(TICKET)]),
        scene(1, &[sale, Delete(PARKING), Create(PARKING)]),
        CartScene { opens_at: Some(UnixMs(2_000)), ..opening },
    ]
}

/// A cart or line, reduced to the facts that the laws need.
#[derive(Debug, Clone, Copy)]
struct SeenHold {
    id: HoldId,
    cart: HoldId,
    buyer: usize,
    state: HoldState,
    line_count: usize,
    is_gathered: bool,
    lines_ended: bool,
}

/// One state of one shard.
struct ShardImage {
    pages: Database,
    holds: Vec<SeenHold>,
    /// The messages of steps 5 and 6 for each owing cart.
    debts: Vec<(Vec<usize>, usize)>,
    bundles: BundleImage,
}

/// A state of the whole model. Shards, attempts and messages are indexes into [`CartModel`].
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct ModelState {
    shards: [usize; 2],
    attempts: Vec<Option<usize>>,
    /// One bit for each event that has taken effect.
    happened: u32,
    sent: BTreeSet<usize>,
    /// The messages of step 5 that were answered.
    acknowledged: BTreeSet<usize>,
    /// The carts that ever had all their lines, and whether each was ever sold.
    gathered: BTreeMap<HoldId, bool>,
    /// The last answer to each message that returns a line.
    receipts: BTreeMap<usize, LineReceipt>,
    /// The parts that each hold's bundle included when it was placed.
    bought: BTreeMap<HoldId, Vec<(String, u64)>>,
}

#[derive(Debug, Clone, Copy)]
enum ModelMove {
    /// An attempt's message arrives, and so does the answer.
    Answer(usize, CartStep, usize),
    /// A message arrives, and no attempt gets the answer.
    Deliver(usize),
    Happen(usize),
}

/// An attempt's next state, or its outcome.
type AttemptProgress = Result<usize, Rc<CartOutcome>>;

/// The states and transitions found so far. Each is computed once.
#[derive(Default)]
struct CartModel<'a> {
    orders: &'a [CartOrder],
    events: &'a [Happening],
    carts: &'a [usize],
    /// The shop at the start, which knows the name of every item.
    first: Option<TestShop>,
    numbers: BTreeMap<String, usize>,
    /// Shard, stamp and command.
    messages: Vec<(usize, u64, Command)>,
    images: Vec<ShardImage>,
    drivers: Vec<(CartDriver<'a>, Vec<(CartStep, usize)>)>,
    entries: BTreeMap<(usize, usize), (usize, Answer)>,
    progress: BTreeMap<(usize, usize, usize), AttemptProgress>,
    event_messages: BTreeMap<(usize, Option<HoldId>), Vec<usize>>,
}

fn orders() -> [CartOrder; 2] {
    [order(BUYERS[0], &[TICKET, PARKING, SHIRT]), order(BUYERS[1], &[PARKING, TICKET, SHIRT])]
}

fn law(holds: bool, broken: &'static str) -> Result<(), &'static str> {
    if holds { Ok(()) } else { Err(broken) }
}

impl<'a> CartModel<'a> {
    fn start(scene: &'a CartScene, orders: &'a [CartOrder], total: u64) -> (Self, ModelState) {
        let mut model =
            CartModel { orders, events: &scene.events, carts: &scene.attempts, ..Self::default() };
        let rules = Definition { opens_at: scene.opens_at, ..definition() };
        model.first = Some(TestShop::new(total, &rules));
        let mut shop = TestShop::new(total, &rules);
        if !scene.includes.is_empty() {
            shop.send(include(TICKET, rules, scene.includes));
        }
        if scene.is_gathered {
            shop.attempt(&orders[0], &[]);
        }
        let mut state = ModelState::default();
        for (at, cart) in scene.attempts.iter().enumerate() {
            state.attempts.push(Some(model.driver(shop.begin(&orders[*cart], &[0][..at % 2]))));
        }
        state.shards = shop.0.map(|ledger| model.image(ledger));
        (model, state)
    }

    fn message(&mut self, command: Command) -> usize {
        self.stamped((shard_of(&command), START, command))
    }

    fn stamped(&mut self, message: (usize, u64, Command)) -> usize {
        *self.numbers.entry(format!("{message:?}")).or_insert_with(|| {
            self.messages.push(message);
            self.messages.len() - 1
        })
    }

    fn driver(&mut self, driver: CartDriver<'a>) -> usize {
        let number = *self.numbers.entry(format!("{driver:?}")).or_insert(self.drivers.len());
        if number == self.drivers.len() {
            let pending = driver.pending().into_iter().map(|(step, it)| (step, self.message(it)));
            let pending = pending.collect();
            self.drivers.push((driver, pending));
        }
        number
    }

    fn image(&mut self, mut ledger: Ledger) -> usize {
        let number = *self.numbers.entry(ledger.digest().to_string()).or_insert(self.images.len());
        if number < self.images.len() {
            return number;
        }
        restarted(&mut ledger);
        assert_eq!(ledger.figures().invariant_broken, 0);
        let see = |hold: HoldView| {
            let (line_count, facts) = (hold.lines().len(), hold.facts?);
            Some(SeenHold {
                id: hold.id,
                cart: facts.line.map_or(hold.id, |line| line.cart),
                buyer: BUYERS.iter().position(|it| Some(*it) == hold.buyer.as_deref())?,
                state: hold.state,
                line_count,
                is_gathered: facts.cart.as_ref().is_some_and(|cart| cart.is_gathered),
                lines_ended: facts.cart.is_some_and(|cart| cart.lines_ended),
            })
        };
        let holds = (0..3).flat_map(|item| holds_of(&ledger, item)).filter_map(see).collect();
        let debts = debts(&ledger).into_iter().map(|(ends, last)| {
            (ends.into_iter().map(|end| self.message(end)).collect(), self.message(last))
        });
        let (debts, bundles) = (debts.collect(), self.bundle_image(&ledger));
        let image = ShardImage { debts, holds, bundles, pages: whole(&mut ledger) };
        self.images.push(image);
        number
    }

    fn holds(&self, state: &ModelState) -> Vec<SeenHold> {
        state.shards.map(|image| &self.images[image].holds[..]).concat()
    }

    fn cart_of(&self, state: &ModelState, buyer: usize) -> Option<HoldId> {
        self.holds(state).iter().find(|it| it.buyer == buyer && it.id == it.cart).map(|it| it.id)
    }

    fn moves(&self, state: &ModelState) -> Vec<ModelMove> {
        let mut moves: Vec<_> = state.sent.iter().copied().map(ModelMove::Deliver).collect();
        for (attempt, driver) in state.attempts.iter().enumerate() {
            let pending = driver.iter().flat_map(|driver| &self.drivers[*driver].1);
            moves.extend(pending.map(|(step, it)| ModelMove::Answer(attempt, *step, *it)));
        }
        let events = (0..self.events.len()).filter(|at| state.happened & (1 << at) == 0);
        moves.extend(events.map(ModelMove::Happen));
        moves
    }

    /// Applies a message, and returns the key of its entry.
    fn deliver(&mut self, state: &mut ModelState, message: usize) -> (usize, usize) {
        let shard = self.messages[message].0;
        let key = (state.shards[shard], message);
        if !self.entries.contains_key(&key) {
            let (_, stamp, command) = self.messages[message].clone();
            let mut ledger = load(ShardId(shard as u16), &self.images[key.0].pages);
            let answer = enter(&mut ledger, stamp, command);
            let image = self.image(ledger);
            self.entries.insert(key, (image, answer));
        }
        state.shards[shard] = self.entries[&key].0;
        key
    }

    fn messages_of(&mut self, state: &ModelState, event: usize) -> Vec<usize> {
        let happening = self.events[event];
        let cart = match happening {
            Happening::Operation(buyer, _) => self.cart_of(state, buyer),
            Happening::Whole => self.cart_of(state, 0),
            Happening::OnItem(item, _) => self.hold_on(state, item),
            _ => None,
        };
        if let Some(known) = self.event_messages.get(&(event, cart)) {
            return known.clone();
        }
        let mut tick = |shard, stamp| self.stamped((shard, stamp, Command::Advance));
        let messages = match happening {
            Clock(shard, stamp) => vec![tick(shard, stamp)],
            Retention => vec![tick(0, AFTER_RETENTION), tick(1, AFTER_RETENTION)],
            Happening::Whole => {
                cart.iter().map(|it| self.message(take_back(*it, None, WHOLE))).collect()
            }
            Happening::Include(parts) => vec![self.message(include(TICKET, definition(), parts))],
            Happening::Operation(_, of) | Happening::OnItem(_, of) => {
                cart.iter().map(|it| self.message(of(*it))).collect()
            }
            Happening::Void(cart) => vec![self.message(void(&self.orders[cart]))],
            Rival(item) => vec![self.message(Command::Place(one_of(item, "rival")))],
            Happening::Delete(item) => vec![self.message(delete(item))],
            Create(item) => vec![self.message(create(item, 1, definition()))],
        };
        self.event_messages.insert((event, cart), messages.clone());
        messages
    }

    fn advance(&mut self, driver: usize, step: CartStep, entry: (usize, usize)) -> AttemptProgress {
        let key = (driver, entry.0, entry.1);
        if !self.progress.contains_key(&key) {
            let mut next = self.drivers[driver].0.clone();
            let progress = match next.advance(step, self.entries[&entry].1.clone()) {
                None => Ok(self.driver(next)),
                Some(CartOutcome::OtherParts(cart)) => {
                    // A driver borrows its order for the life of the model.
                    let order = Box::leak(Box::new(self.orders[0].clone()));
                    let refused = order.expand_as(&cart, |site| self.first.as_ref()?.item_at(site));
                    Ok(self.driver(CartDriver::resume(order, cart, refused)))
                }
                Some(outcome) => Err(Rc::new(outcome)),
            };
            self.progress.insert(key, progress);
        }
        self.progress[&key].clone()
    }

    /// Makes a move. Returns the next state, or the law that the move breaks.
    fn next(&mut self, before: &ModelState, chosen: ModelMove) -> Result<ModelState, &'static str> {
        let mut state = before.clone();
        match chosen {
            ModelMove::Deliver(message) => {
                let entry = self.deliver(&mut state, message);
                self.note_receipt(&mut state, entry)?;
                let mut debts = state.shards.iter().flat_map(|image| &self.images[*image].debts);
                let is_done = !matches!(self.entries[&entry].1, Answer::Refused(_));
                if is_done && debts.any(|(ends, _)| ends.contains(&message)) {
                    state.acknowledged.insert(message);
                }
            }
            ModelMove::Happen(event) => {
                for message in self.messages_of(before, event) {
                    self.deliver(&mut state, message);
                }
                state.happened |= u32::from(state.shards != before.shards) << event;
            }
            ModelMove::Answer(attempt, step, message) => {
                let entry = self.deliver(&mut state, message);
                let progress = self.advance(before.attempts[attempt].expect("runs"), step, entry);
                if let Err(outcome) = &progress {
                    let buyer = self.orders[self.carts[attempt]].cart.buyer.as_deref();
                    self.check_outcome(&state, usize::from(buyer == Some(BUYERS[1])), outcome)?;
                }
                state.attempts[attempt] = progress.ok();
            }
        }
        if state.shards != before.shards {
            self.check_laws(before, &mut state, matches!(chosen, ModelMove::Happen(_)))?;
            self.check_bundles(before, &mut state)?;
        }
        if state != *before {
            self.send_returns(&mut state);
        }
        for driver in before.attempts.iter().chain(&state.attempts).flatten() {
            state.sent.extend(self.drivers[*driver].1.iter().map(|(_, message)| *message));
        }
        for (ends, last) in state.shards.iter().flat_map(|image| &self.images[*image].debts) {
            state.sent.extend(ends);
            if ends.iter().all(|end| state.acknowledged.contains(end)) {
                state.sent.insert(*last);
            }
        }
        Ok(state)
    }

    fn check_outcome(
        &self,
        state: &ModelState,
        buyer: usize,
        outcome: &CartOutcome,
    ) -> Result<(), &'static str> {
        match outcome {
            CartOutcome::LineRefused { refused: (_, Refusal::SaleNotOpen { .. }), .. } => {
                Err("a line is refused although its sale is open by the cart's clock")
            }
            CartOutcome::LineRefused { cart: None, .. } => {
                law(self.cart_of(state, buyer).is_none(), "a key with a cart is called unused")
            }
            CartOutcome::LineRefused { cart: Some(cart), .. } => law(
                cart.state != Held && !state.gathered.contains_key(&cart.id),
                "a refused cart was granted",
            ),
            CartOutcome::Gathered { cart, .. } | CartOutcome::Known(cart) => {
                law(!cart.is_gathering(), "a gathering cart is granted")
            }
            CartOutcome::Refused(_) | CartOutcome::OtherParts(_) => Ok(()),
        }
    }

    /// Together these imply that every line has ended as its cart did once no leader has a duty.
    fn check_laws(
        &self,
        before: &ModelState,
        state: &mut ModelState,
        is_event: bool,
    ) -> Result<(), &'static str> {
        let holds = self.holds(state);
        let find = |id: HoldId| holds.iter().find(|it| it.id == id);
        let is_sold = |hold: &SeenHold| matches!(hold.state, Sold | Returned);
        let (carts, lines): (Vec<SeenHold>, Vec<_>) = holds.iter().partition(|it| it.id == it.cart);
        for cart in &carts {
            let was_sold = state.gathered.get(&cart.id) == Some(&true);
            if (cart.is_gathered && cart.state == Held) || (is_sold(cart) && !was_sold) {
                let held = lines.iter().filter(|it| it.cart == cart.id && it.state == Held);
                law(
                    held.count() == cart.line_count,
                    "a cart is held or sold without all its lines",
                )?;
                state.gathered.insert(cart.id, is_sold(cart));
            }
        }
        for line in &lines {
            if line.state == Held {
                let is_owed = find(line.cart).is_some_and(|cart| !cart.lines_ended);
                law(is_owed, "no cart will ever end a held line")?;
            } else {
                let was_sold = state.gathered.get(&line.cart) == Some(&true);
                law(is_sold(line) == was_sold, "a line has ended otherwise than its cart")?;
            }
        }
        for old in self.holds(before).iter().filter(|old| old.state == Held) {
            let now = find(old.id).ok_or("a held cart or line is forgotten")?;
            law(!old.is_gathered || now.state == Held || is_event, "a granted cart ends unasked")?;
        }
        let debts: usize = state.shards.iter().map(|it| self.images[*it].debts.len()).sum();
        let owing = carts.iter().filter(|cart| cart.state != Held && !cart.lines_ended);
        law(owing.count() <= debts, "no leader has the duty to end a cart's lines")
    }
}

/// Visits every state of a scene. Returns their number, or a broken law and a shortest way to it.
fn search(scene: &CartScene) -> Result<usize, String> {
    let orders = if scene.orders.is_empty() { orders().into() } else { scene.orders.clone() };
    let total = if scene.includes.is_empty() { 1 } else { 4 };
    let (mut model, first) = CartModel::start(scene, &orders, total);
    let mut queue = std::collections::VecDeque::from([(first, Vec::new())]);
    let mut seen = BTreeSet::new();
    while let Some((state, path)) = queue.pop_front() {
        for chosen in model.moves(&state) {
            let path = || [&path[..], &[chosen]].concat();
            let next = model.next(&state, chosen).map_err(|law| format!("{law}: {:?}", path()))?;
            if next != state && seen.insert(next.clone()) {
                queue.push_back((next, path()));
            }
        }
    }
    Ok(seen.len())
}

#[test]
fn one_cart_keeps_the_laws_in_every_interleaving() {
    for scene in scenes() {
        let states = search(&scene).unwrap_or_else(|broken| panic!("{broken}\nin {scene:?}"));
        println!("{states} states: {:?}", scene.events);
    }
}

#[test]
fn bundles_keep_the_laws_in_every_interleaving() {
    for scene in bundles::scenes() {
        let states = search(&scene).unwrap_or_else(|broken| panic!("{broken}\nin {scene:?}"));
        println!("{states} states: {:?}", scene.events);
    }
}

#[test]
fn crossing_carts_keep_the_laws_on_random_walks() {
    let mut events = vec![Retention, Rival(SHIRT)];
    for at in 0..2 {
        events.extend([CONFIRM, RELEASE, EXTEND, give_back].map(|of| Happening::Operation(at, of)));
        events.extend([Clock(at, START + 500), Clock(at, 9_000), Happening::Void(at)]);
        events.extend([Happening::Delete(at), Create(at)]);
    }
    let scene = CartScene { attempts: vec![0, 0, 1, 1], events, ..CartScene::default() };
    let (orders, mut random, mut sales) = (orders(), Random(27), 0);
    let walks = std::env::var("CART_WALKS").map_or(20, |it| it.parse::<u32>().expect("a number"));
    for total in [1, 2] {
        let (mut model, first) = CartModel::start(&scene, &orders, total);
        for walk in 0..walks {
            let mut state = first.clone();
            for step in 0..120 {
                let mut moves = model.moves(&state);
                // Early events would end most carts before they have their lines.
                if step < walk * 7 % 60 || random.below(3) > 0 {
                    moves.retain(|it| !matches!(it, ModelMove::Happen(_)));
                }
                let chosen = moves[random.below(moves.len() as u64) as usize];
                let next = model.next(&state, chosen);
                state = next.unwrap_or_else(|law| panic!("{law}: walk {walk}, step {step}"));
            }
            sales += state.gathered.values().filter(|is_sold| **is_sold).count();
        }
    }
    assert!(sales > 0, "no walk reached a sale");
}
