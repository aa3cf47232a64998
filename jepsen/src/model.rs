//! The suite's own model of an item with one bucket: what each operation must answer and do, one
//! after the other. Written from the contract, not from Holdfast's code.
//!
//! Time is not in it: that a hold expires is a step of its own, which the caller takes when it may.

use crate::rng::mix;

/// What a key of the item has made.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyState {
    /// Nothing.
    Free,
    /// Given up.
    Voided,
    Held,
    Sold {
        units: u64,
    },
    Released,
    Expired,
    Returned,
}

/// A key: who asks with it, and for how much.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Placement {
    /// Which key, by number.
    pub(crate) key: usize,
    /// Which buyer, by number; `None` is nobody.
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
    /// Always of everything, and always with one key for each hold.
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
    /// An adjustment, by number: each has one effect, however often it is asked.
    Adjust {
        number: usize,
        delta: i64,
    },
    /// The hold's deadline passes. Nobody asks for it.
    Expire {
        key: usize,
    },
}

/// What an operation answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reply {
    /// The hold stands so now.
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
    /// The hold ended so, and the operation does not fit.
    Ended(KeyState),
    NotSold,
    Committed,
    /// A field does not fit the hold.
    Invalid,
    /// It cannot happen now.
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
    /// A new item with room for so many keys, buyers and adjustments.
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

    /// Tells states apart: the figures follow from the slots and the total.
    pub(crate) fn fingerprint(&self) -> u128 {
        self.hash ^ wide(self.total ^ 0xadad)
    }

    /// How the hold of a key stands.
    pub(crate) fn slot(&self, key: usize) -> KeyState {
        self.slots[key].0
    }

    /// What the key's hold was placed for.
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

    /// Why so many units cannot be given to this buyer now.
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

    /// Does one operation.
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

    /// What became of a key.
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
            KeyState::Sold { units: sold } if quantity.is_some_and(|input| input != sold) => {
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
