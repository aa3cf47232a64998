//! The record of all orders and of the last answer about each hold, and the laws of one hold.
//!
//! Only one participant acts on a hold at a time. Between two answers, a hold therefore changes
//! only by the request that was answered, by time, by an offer, or by its cart.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde_json::Value;

use super::link::Ask;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum HoldPhase {
    Waiting,
    Held,
    Sold,
    Returned,
    Released,
    Expired,
}

/// A hold as an answer showed it. Its times have one format, so they compare as text.
#[derive(Debug, Clone, Deserialize)]
pub(super) struct SeenHold {
    pub(super) id: String,
    pub(super) item: String,
    pub(super) region: String,
    pub(super) buyer: String,
    /// The order's key, a slash, and the number of the part. Empty for a bundle's part.
    #[serde(default)]
    pub(super) reference: String,
    pub(super) state: HoldPhase,
    pub(super) quantity: u64,
    pub(super) sold: u64,
    #[serde(default)]
    pub(super) shipped: u64,
    #[serde(default)]
    pub(super) to_ship: u64,
    pub(super) replaces: Option<String>,
    pub(super) placed_at: String,
    pub(super) offered_at: Option<String>,
    pub(super) units: Option<Vec<String>>,
    pub(super) cart: Option<String>,
    #[serde(default)]
    pub(super) order: bool,
    #[serde(default)]
    pub(super) gathering: bool,
    #[serde(default)]
    pub(super) included: bool,
    #[serde(default)]
    pub(super) lines: Vec<SeenHold>,
}

impl SeenHold {
    pub(super) fn of(body: &Value) -> SeenHold {
        SeenHold::deserialize(body).unwrap_or_else(|error| panic!("{error}: {body}"))
    }

    /// The copy of a line inside a problem omits `cart`, so the reference decides.
    pub(super) fn is_line(&self) -> bool {
        self.origin().1 > 0
    }

    /// Returns whether the server has added this line for a bundle.
    pub(super) fn is_part(&self) -> bool {
        self.reference.is_empty()
    }

    /// Returns the id of the hold's cart, or its own.
    pub(super) fn cart_id(&self) -> &str {
        self.cart.as_ref().unwrap_or(&self.id)
    }

    pub(super) fn was_sold(&self) -> bool {
        matches!(self.state, HoldPhase::Sold | HoldPhase::Returned)
    }

    /// Returns the units that nobody else can have.
    pub(super) fn taken(&self) -> u64 {
        if self.state == HoldPhase::Held { self.quantity } else { self.sold }
    }

    /// Returns the seats that nobody else can have.
    pub(super) fn seats(&self) -> &[String] {
        self.units.as_deref().filter(|_| self.taken() > 0).unwrap_or_default()
    }

    /// Returns the key of the hold's order, and the number of its part.
    pub(super) fn origin(&self) -> (&str, usize) {
        let (key, part) = self.reference.split_once('/').expect("a reference of the workload");
        (key, part.parse().expect("a number"))
    }

    /// Returns whether the hold can become `next` without a request of its own.
    fn may_drift_to(&self, next: &SeenHold) -> bool {
        use HoldPhase::{Expired, Held, Released, Sold, Waiting};
        let seats = self.units.as_ref().zip(next.units.as_ref());
        let keeps_seats = seats.is_none_or(|(before, after)| before == after);
        keeps_seats
            && match (self.state, next.state) {
                (before, after) if before == after => self.sold == next.sold,
                (Waiting, Held | Expired) => true,
                (Held, Expired) => !self.is_line(),
                (Held, Released) => self.is_line() || self.gathering,
                (Held, Sold) => self.is_line() && next.sold == self.quantity,
                _ => false,
            }
    }
}

/// The effect that an acknowledged request must have had. Seats are listed if it named any.
#[derive(Debug, Clone)]
pub(super) enum Effect {
    Nothing,
    Confirm { quantity: u64, seats: Option<Vec<String>>, reacquire: bool },
    Release,
    Return { quantity: u64, seats: Vec<String> },
    Ship { shipped: u64 },
}

impl Effect {
    fn explains(&self, before: &SeenHold, after: &SeenHold) -> bool {
        use HoldPhase::{Expired, Held, Released, Sold, Waiting};
        match self {
            Effect::Nothing => before.may_drift_to(after),
            Effect::Confirm { .. } if before.was_sold() => before.may_drift_to(after),
            Effect::Confirm { quantity, seats, reacquire } => {
                (matches!(before.state, Waiting | Held) || (before.state == Expired && *reacquire))
                    && (after.state, after.sold) == (Sold, *quantity)
                    && (seats.is_none() || *seats == after.units)
            }
            Effect::Release => !before.was_sold() && after.state == Released,
            Effect::Return { quantity, seats } => {
                after.was_sold()
                    && after.sold + quantity == before.taken()
                    && after.sold >= before.shipped
                    && after.seats().iter().all(|seat| !seats.contains(seat))
            }
            Effect::Ship { shipped } => {
                before.may_drift_to(after) && after.shipped == before.shipped.max(*shipped)
            }
        }
    }
}

/// The outcome of a placing key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Fate {
    Placed(String),
    /// Every attempt was refused.
    Refused,
    Voided,
    /// A deletion or a recovery has removed the key's receipt.
    Forgotten,
}

/// A placement, with or without lines.
#[derive(Debug, Clone)]
pub(super) struct Order {
    pub(super) ask: Ask,
    pub(super) void: Ask,
    /// The items of its own hold and of each line, or `None` for the book or a deleted item.
    pub(super) wares: Vec<Option<usize>>,
    pub(super) has_bundle: bool,
    pub(super) is_in_book: bool,
    pub(super) fate: Fate,
}

impl Order {
    /// Returns whether the item of one part still exists.
    pub(super) fn has_part(&self, part: usize) -> bool {
        self.wares[part].is_some() || (part == 0 && self.is_in_book)
    }

    /// Returns whether the order has lines, of its own or as a bundle.
    pub(super) fn is_cart(&self) -> bool {
        self.wares.len() > 1 || self.has_bundle
    }
}

#[derive(Debug, Default)]
pub(super) struct Record {
    /// The orders by key.
    pub(super) orders: BTreeMap<String, Order>,
    /// The last answer about each hold, by id.
    pub(super) holds: BTreeMap<String, SeenHold>,
    /// The id of each reference.
    ids: BTreeMap<String, String>,
    /// Holds that an unanswered attempt may have changed, although its retry was refused.
    pub(super) unsure: BTreeSet<String>,
    /// Ids that a deletion or a recovery has removed.
    pub(super) gone: BTreeSet<String>,
    /// The keys of the carts that a recovery has listed as broken.
    pub(super) broken: BTreeSet<String>,
    /// The ids of the carts that have lost a bundle or a part to a deletion or a recovery.
    pub(super) parted: BTreeSet<String>,
    /// How often each feature was reached.
    pub(super) reached: BTreeMap<String, u64>,
    /// Whether the lines of an order expire with it, so that a late confirm can sell them.
    pub(super) has_late_confirms: bool,
    keys: u64,
}

impl Record {
    pub(super) fn note(&mut self, feature: &str) {
        *self.reached.entry(feature.to_owned()).or_default() += 1;
    }

    pub(super) fn fresh_key(&mut self) -> String {
        self.keys += 1;
        format!("k{}", self.keys)
    }

    /// Returns the hold of one part of an order.
    pub(super) fn hold_of(&self, key: &str, part: usize) -> Option<&SeenHold> {
        self.holds.get(self.ids.get(&format!("{key}/{part}"))?)
    }

    /// Checks an answer about a hold and its lines against the previous one, and stores it.
    pub(super) fn observe(&mut self, mut hold: SeenHold, effect: &Effect) {
        if hold.is_part() {
            return;
        }
        for line in std::mem::take(&mut hold.lines) {
            self.observe(line, &Effect::Nothing);
        }
        assert!(!self.gone.contains(&hold.id), "the id of a removed hold is in use: {hold:?}");
        let id = self.ids.entry(hold.reference.clone()).or_insert_with(|| hold.id.clone());
        assert_eq!(*id, hold.id, "one key has made two holds: {hold:?}");
        if let Some(before) = self.holds.remove(&hold.id) {
            let is_same = before.reference == hold.reference && before.quantity == hold.quantity;
            let is_explained = self.unsure.contains(&hold.id)
                || effect.explains(&before, &hold)
                || self.follows_late_order(&before, &hold);
            assert!(is_same && is_explained, "{effect:?} cannot turn {before:?} into {hold:?}");
            match (before.state, hold.state) {
                (HoldPhase::Waiting, _) if hold.offered_at.is_some() => self.note("offer"),
                (HoldPhase::Held, HoldPhase::Expired) => self.note("expiry"),
                (HoldPhase::Expired, HoldPhase::Sold) => self.note("reacquire"),
                _ => {}
            }
            // The copy of a hold inside a problem omits the seats and the shipments.
            hold.units = hold.units.or(before.units);
            hold.shipped = hold.shipped.max(before.shipped);
        }
        self.holds.insert(hold.id.clone(), hold);
    }

    fn follows_late_order(&self, before: &SeenHold, after: &SeenHold) -> bool {
        use HoldPhase::{Expired, Held, Released, Sold};
        self.has_late_confirms
            && after.is_line()
            && self.orders.get(after.origin().0).is_some_and(|order| order.is_in_book)
            && matches!((before.state, after.state), (Held, Expired) | (Expired, Sold | Released))
    }

    /// Forgets the holds and keys of a deleted item.
    pub(super) fn erase(&mut self, ware: usize, name: &str) {
        self.gone.extend(self.holds.extract_if(.., |_, hold| hold.item == name).map(|it| it.0));
        for order in self.orders.values_mut() {
            order.wares.iter_mut().for_each(|part| *part = part.filter(|at| *at != ware));
            if !order.has_part(0) {
                order.fate = Fate::Forgotten;
            }
        }
    }
}
