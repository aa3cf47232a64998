//! A sequential model of an item with one bucket, written from the contract and not from Holdfast's
//! code.
//!
//! The model has no clock. Expiry is a separate step that the caller schedules.

use crate::rng::mix;

/// The state of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyState {
    /// The key is unused.
    Free,
    /// The key was voided.
    Voided,
    Held,
    Sold {
        units: u64,
    },
    Released,
    Expired,
    Returned,
}

/// The key, buyer and quantity of a placement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Placement {
    /// The key's number.
    pub(crate) key: usize,
    /// The buyer's number, if the placement names one.
    pub(crate) buyer: Option<usize>,
    pub(crate) quantity: u64,
}

/// An operation on the item.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    Place(Placement),
    Confirm {
        key: usize,
        quantity: Option<u64>,
        reacquire: bool,
    },
    Release {
        key: usize,
    },
    /// Returns all sold units. Each hold has one return key.
    Return {
        key: usize,
    },
    Extend {
        key: usize,
    },
    Void(Placement),
    Receipt {
        key: usize,
    },
    /// Reads the hold of a key.
    ReadHold {
        key: usize,
    },
    Stock,
    /// A numbered adjustment, which takes effect at most once.
    Adjust {
        number: usize,
        delta: i64,
    },
    /// The hold's deadline passes, without a request.
    Expire {
        key: usize,
    },
}

/// The result of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reply {
    /// The hold's current state.
    Hold(KeyState),
    Voided,
    NotFound,
    Stock {
        available: u64,
        held: u64,
        sold: u64,
        total: u64,
    },
    Done,
    /// Nothing at all is left.
    SoldOut,
    /// Less is left than asked for.
    Insufficient,
    BuyerLimit,
    KeyVoided,
    KeyReused,
    /// The hold has ended in a state that forbids the operation.
    Ended(KeyState),
    NotSold,
    Committed,
    /// A field does not fit the hold.
    Invalid,
    /// The step is impossible in this state.
    Impossible,
}

/// An item.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Item {
    pub(crate) available: u64,
    pub(crate) held: u64,
    pub(crate) sold: u64,
    pub(crate) total: u64,
    limit: Option<u64>,
    slots: Vec<(KeyState, Placement)>,
    used: Vec<u64>,
    adjusted: Vec<bool>,
    hash: u128,
}

fn wide(seed: u64) -> u128 {
    let low = mix(seed);
    (u128::from(mix(low ^ 0x5851_f42d_4c95_7f2d)) << 64) | u128::from(low)
}

fn slot_hash(key: usize, slot: KeyState) -> u128 {
    let (code, units) = match slot {
        KeyState::Free => return 0,
        KeyState::Voided => (1, 0),
        KeyState::Held => (2, 0),
        KeyState::Sold { units } => (3, units),
        KeyState::Released => (4, 0),
        KeyState::Expired => (5, 0),
        KeyState::Returned => (6, 0),
    };
    wide(mix(key as u64).wrapping_add(code) ^ mix(units).rotate_left(17))
}

impl Item {
    /// Creates an item with capacity for `keys` keys and `buyers` buyers.
    pub(crate) fn new(total: u64, limit: Option<u64>, keys: usize, buyers: usize) -> Item {
        let nobody = Placement { key: 0, buyer: None, quantity: 0 };
        Item {
            available: total,
            held: 0,
            sold: 0,
            total,
            limit,
            slots: vec![(KeyState::Free, nobody); keys],
            used: vec![0; buyers],
            adjusted: Vec::new(),
            hash: 0,
        }
    }

    /// Hashes the state. The figures follow from the keys' states and the total.
    pub(crate) fn fingerprint(&self) -> u128 {
        self.hash ^ wide(self.total ^ 0xadad)
    }

    /// Returns the state of a key.
    pub(crate) fn slot(&self, key: usize) -> KeyState {
        self.slots[key].0
    }

    /// Returns the placement of a key.
    pub(crate) fn ask(&self, key: usize) -> Placement {
        self.slots[key].1
    }

    fn set(&mut self, key: usize, slot: KeyState) {
        self.hash ^= slot_hash(key, self.slots[key].0) ^ slot_hash(key, slot);
        self.slots[key].0 = slot;
    }

    fn use_up(&mut self, buyer: Option<usize>, units: u64) {
        if let Some(buyer) = buyer {
            self.used[buyer] += units;
        }
    }

    fn give_back(&mut self, buyer: Option<usize>, units: u64) {
        if let Some(buyer) = buyer {
            self.used[buyer] -= units;
        }
    }

    /// Returns the refusal, if any, of `quantity` units for this buyer.
    fn refuses(&self, buyer: Option<usize>, quantity: u64) -> Option<Reply> {
        let used = buyer.map_or(0, |buyer| self.used[buyer]);
        if self.limit.is_some_and(|limit| used + quantity > limit) {
            return Some(Reply::BuyerLimit);
        }
        match self.available {
            0 => Some(Reply::SoldOut),
            left if left < quantity => Some(Reply::Insufficient),
            _ => None,
        }
    }

    /// Applies one operation.
    pub(crate) fn step(&mut self, step: Step) -> Reply {
        match step {
            Step::Place(ask) => self.place(ask),
            Step::Confirm { key, quantity, reacquire } => self.confirm(key, quantity, reacquire),
            Step::Release { key } => self.release(key),
            Step::Return { key } => self.return_sale(key),
            Step::Extend { key } if self.slot(key) == KeyState::Held => Reply::Hold(KeyState::Held),
            Step::Extend { key } => unless_free(self.slot(key)),
            Step::Void(ask) => {
                if self.slot(ask.key) == KeyState::Free {
                    self.slots[ask.key].1 = ask;
                    self.set(ask.key, KeyState::Voided);
                }
                self.receipt(ask.key)
            }
            Step::Receipt { key } => self.receipt(key),
            Step::ReadHold { key } if self.slot(key) == KeyState::Voided => Reply::NotFound,
            Step::ReadHold { key } => self.receipt(key),
            Step::Stock => Reply::Stock {
                available: self.available,
                held: self.held,
                sold: self.sold,
                total: self.total,
            },
            Step::Adjust { number, delta } => self.adjust(number, delta),
            Step::Expire { key } => self.expire(key),
        }
    }

    /// Returns the receipt of a key.
    fn receipt(&self, key: usize) -> Reply {
        match self.slot(key) {
            KeyState::Free => Reply::NotFound,
            KeyState::Voided => Reply::Voided,
            created @ (KeyState::Held
            | KeyState::Sold { .. }
            | KeyState::Released
            | KeyState::Expired
            | KeyState::Returned) => Reply::Hold(created),
        }
    }

    fn place(&mut self, ask: Placement) -> Reply {
        let slot = self.slot(ask.key);
        let differs = self.ask(ask.key).quantity != ask.quantity;
        match slot {
            KeyState::Free => {}
            KeyState::Voided => return Reply::KeyVoided,
            KeyState::Held
            | KeyState::Sold { .. }
            | KeyState::Released
            | KeyState::Expired
            | KeyState::Returned
                if differs =>
            {
                return Reply::KeyReused;
            }
            KeyState::Held => return Reply::Hold(KeyState::Held),
            KeyState::Sold { .. } | KeyState::Released | KeyState::Expired | KeyState::Returned => {
                return Reply::Ended(slot);
            }
        }
        if let Some(no) = self.refuses(ask.buyer, ask.quantity) {
            return no;
        }
        self.available -= ask.quantity;
        self.held += ask.quantity;
        self.use_up(ask.buyer, ask.quantity);
        self.slots[ask.key].1 = ask;
        self.set(ask.key, KeyState::Held);
        Reply::Hold(KeyState::Held)
    }

    fn confirm(&mut self, key: usize, quantity: Option<u64>, reacquire: bool) -> Reply {
        let (slot, ask) = self.slots[key];
        let units = quantity.unwrap_or(ask.quantity);
        match slot {
            KeyState::Sold { units: sold }
                if quantity.is_some_and(|requested| requested != sold) =>
            {
                Reply::Invalid
            }
            KeyState::Sold { .. } => Reply::Hold(slot),
            KeyState::Held if units > ask.quantity => Reply::Invalid,
            KeyState::Held => {
                self.held -= ask.quantity;
                self.sold += units;
                self.available += ask.quantity - units;
                self.give_back(ask.buyer, ask.quantity - units);
                self.set(key, KeyState::Sold { units });
                Reply::Hold(KeyState::Sold { units })
            }
            KeyState::Expired if reacquire && units > ask.quantity => Reply::Invalid,
            KeyState::Expired if reacquire => {
                if let Some(no) = self.refuses(ask.buyer, units) {
                    return no;
                }
                self.available -= units;
                self.sold += units;
                self.use_up(ask.buyer, units);
                self.set(key, KeyState::Sold { units });
                Reply::Hold(KeyState::Sold { units })
            }
            KeyState::Free
            | KeyState::Voided
            | KeyState::Released
            | KeyState::Expired
            | KeyState::Returned => unless_free(slot),
        }
    }

    fn release(&mut self, key: usize) -> Reply {
        let (slot, ask) = self.slots[key];
        match slot {
            KeyState::Held => {
                self.held -= ask.quantity;
                self.available += ask.quantity;
                self.give_back(ask.buyer, ask.quantity);
                self.set(key, KeyState::Released);
                Reply::Hold(KeyState::Released)
            }
            KeyState::Expired => {
                self.set(key, KeyState::Released);
                Reply::Hold(KeyState::Released)
            }
            KeyState::Released => Reply::Hold(KeyState::Released),
            KeyState::Free | KeyState::Voided | KeyState::Sold { .. } | KeyState::Returned => {
                unless_free(slot)
            }
        }
    }

    fn return_sale(&mut self, key: usize) -> Reply {
        let (slot, ask) = self.slots[key];
        match slot {
            KeyState::Sold { units } => {
                self.sold -= units;
                self.available += units;
                self.give_back(ask.buyer, units);
                self.set(key, KeyState::Returned);
                Reply::Hold(KeyState::Returned)
            }
            KeyState::Returned => Reply::Hold(KeyState::Returned),
            KeyState::Held => Reply::NotSold,
            KeyState::Free | KeyState::Voided | KeyState::Released | KeyState::Expired => {
                unless_free(slot)
            }
        }
    }

    fn adjust(&mut self, number: usize, delta: i64) -> Reply {
        if self.adjusted.len() <= number {
            self.adjusted.resize(number + 1, false);
        }
        if self.adjusted[number] {
            return Reply::Done;
        }
        let units = delta.unsigned_abs();
        if delta < 0 && self.available < units {
            return Reply::Committed;
        }
        if delta < 0 {
            self.available -= units;
            self.total -= units;
        } else {
            self.available += units;
            self.total += units;
        }
        self.adjusted[number] = true;
        self.hash ^= wide(mix(number as u64) ^ 0xadd);
        Reply::Done
    }

    fn expire(&mut self, key: usize) -> Reply {
        let (slot, ask) = self.slots[key];
        if slot != KeyState::Held {
            return Reply::Impossible;
        }
        self.held -= ask.quantity;
        self.available += ask.quantity;
        self.give_back(ask.buyer, ask.quantity);
        self.set(key, KeyState::Expired);
        Reply::Done
    }
}

fn unless_free(slot: KeyState) -> Reply {
    match slot {
        KeyState::Free | KeyState::Voided => Reply::NotFound,
        KeyState::Held
        | KeyState::Sold { .. }
        | KeyState::Released
        | KeyState::Expired
        | KeyState::Returned => Reply::Ended(slot),
    }
}
