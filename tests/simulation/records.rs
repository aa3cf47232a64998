//! The clients' history: every key, hold and adjustment, with its known and unknown outcomes.

use std::collections::{BTreeMap, BTreeSet};

use holdfast::api::{Hold, HoldState};
use holdfast_server::runtime::now;

use super::call::{Answer, CallResult};
use super::plan::{ItemPlan, Plan};

/// Microseconds of virtual time.
pub(crate) type Us = u64;

/// Returns the current virtual time.
pub(crate) fn moment() -> Us {
    u64::try_from(now().elapsed_since_start().as_micros()).unwrap_or(u64::MAX)
}

/// The history of one placement key.
#[derive(Debug, Clone)]
pub(crate) struct KeyRecord {
    pub(crate) item: usize,
    pub(crate) buyer: String,
    pub(crate) quantity: u64,
    pub(crate) first_sent: Us,
    /// Attempts whose outcome is unknown.
    pub(crate) unknown: u32,
    /// The shard and index of the placement, from its 201.
    pub(crate) placed_at: Option<(u16, u64)>,
    /// The shard and index of each refusal that carried no hold.
    pub(crate) refused_at: Vec<(u16, u64)>,
    /// The key's hold, if any response named one.
    pub(crate) hold: Option<String>,
    /// Whether a 201 arrived that was not a replay.
    pub(crate) granted: bool,
    /// When a void was first acknowledged.
    pub(crate) voided: Option<Us>,
    /// Whether a void was ever sent.
    pub(crate) void_sent: bool,
}

/// The history of one hold, as its buyer saw it.
#[derive(Debug, Clone, Default)]
pub(crate) struct HoldRecord {
    /// Units sold by an acknowledged confirm.
    pub(crate) confirmed: Option<u64>,
    pub(crate) confirmed_since: Us,
    pub(crate) confirmed_at: Option<(u16, u64)>,
    pub(crate) confirm_maybe: bool,
    pub(crate) reacquire_sent: bool,
    pub(crate) released: bool,
    pub(crate) released_since: Us,
    pub(crate) release_maybe: bool,
    pub(crate) returned: u64,
    pub(crate) return_maybe: u64,
    /// When a response first showed that the hold had given up its units.
    pub(crate) gone_by: Option<Us>,
    /// Log positions at which a confirm without `reacquire` got `hold-expired`.
    pub(crate) refused_as_expired: Vec<(u16, u64)>,
}

/// A change of an item's total.
#[derive(Debug, Clone)]
pub(crate) struct Adjustment {
    pub(crate) item: usize,
    pub(crate) delta: i64,
    pub(crate) sent: Us,
    pub(crate) acked: Option<Us>,
    /// When the adjustment was known to have had no effect.
    pub(crate) refused: Option<Us>,
}

/// A placement that was refused for lack of stock.
#[derive(Debug, Clone)]
pub(crate) struct Refusal {
    pub(crate) item: usize,
    pub(crate) sent: Us,
    pub(crate) answered: Us,
    /// The refusal is correct if fewer units than this were free at some moment.
    pub(crate) wanted: u64,
    #[expect(dead_code, reason = "Debug prints it if the refusal was wrong")]
    pub(crate) message: String,
}

/// An interval during which an item was certainly paused.
#[derive(Debug, Clone)]
pub(crate) struct Pause {
    pub(crate) item: usize,
    pub(crate) from: Us,
    pub(crate) until: Option<Us>,
}

/// The history of all clients.
#[derive(Debug, Default)]
pub(crate) struct SaleRecords {
    pub(crate) keys: BTreeMap<String, KeyRecord>,
    pub(crate) holds: BTreeMap<String, HoldRecord>,
    pub(crate) adjustments: Vec<Adjustment>,
    pub(crate) refusals: Vec<Refusal>,
    pub(crate) pauses: Vec<Pause>,
    /// Items for which a delayed pause or resume may still arrive.
    pub(crate) modes_unsure: BTreeMap<usize, bool>,
    /// Items with several buckets.
    pub(crate) spread: BTreeSet<usize>,
    /// Items whose regions may withhold units from each other.
    pub(crate) walled: BTreeSet<usize>,
    /// Grants: item, sent, answered.
    pub(crate) grants: Vec<(usize, Us, Us)>,
}

/// Parses a body as a hold.
pub(crate) fn hold_of(body: &serde_json::Value) -> Option<Hold> {
    serde_json::from_value(body.clone()).ok()
}

impl SaleRecords {
    /// Returns an empty history for the plan's items.
    pub(crate) fn of(plan: &Plan) -> SaleRecords {
        let which = |chosen: fn(&ItemPlan) -> bool| {
            (0..).zip(&plan.items).filter(|(_, item)| chosen(item)).map(|(at, _)| at).collect()
        };
        SaleRecords {
            spread: which(ItemPlan::is_spread),
            walled: which(|item| !item.regions.is_empty()),
            ..SaleRecords::default()
        }
    }

    /// Records a key before its first attempt.
    pub(crate) fn open_key(&mut self, key: &str, item: usize, buyer: &str, quantity: u64) {
        let record = KeyRecord {
            item,
            buyer: buyer.to_owned(),
            quantity,
            first_sent: moment(),
            unknown: 0,
            placed_at: None,
            refused_at: Vec::new(),
            hold: None,
            granted: false,
            voided: None,
            void_sent: false,
        };
        self.keys.insert(key.to_owned(), record);
    }

    /// Records that a key made this hold, whose state was read at some moment after `sent`.
    pub(crate) fn see_hold(&mut self, key: &str, sent: Us, hold: &Hold) -> Result<(), String> {
        let Some(record) = self.keys.get_mut(key) else {
            return Err(format!("a hold for a key that nobody sent: {hold:?}"));
        };
        if record.hold.get_or_insert_with(|| hold.id.clone()) != &hold.id {
            return Err(format!("key {key} made two holds: {:?} and {}", record.hold, hold.id));
        }
        if hold.quantity != record.quantity
            || hold.buyer.as_ref() != Some(&record.buyer)
            || hold.reference.as_deref() != Some(key)
        {
            return Err(format!("the hold of key {key} differs from the request: {hold:?}"));
        }
        let known = self.holds.entry(hold.id.clone()).or_default();
        let ended = matches!(hold.state, HoldState::Released | HoldState::Expired);
        if ended || hold.state == HoldState::Returned {
            known.gone_by.get_or_insert_with(moment);
        }
        known.check(sent, hold)
    }

    /// Records the result of one attempt to place.
    pub(crate) fn record_attempt(
        &mut self,
        key: &str,
        sent: Us,
        result: &CallResult,
    ) -> Result<(), String> {
        let answer = match result {
            CallResult::Refused => return Ok(()),
            CallResult::Lost => {
                self.keys.get_mut(key).expect("opened").unknown += 1;
                return Ok(());
            }
            CallResult::Answer(answer) => answer,
        };
        self.place_answered(key, sent, answer)
    }

    /// Records one answer to a placement.
    pub(crate) fn place_answered(
        &mut self,
        key: &str,
        sent: Us,
        answer: &Answer,
    ) -> Result<(), String> {
        let record = self.keys.get_mut(key).expect("opened");
        let (item, quantity) = (record.item, record.quantity);
        if !answer.is_definite() {
            record.unknown += 1;
            return Ok(());
        }
        if matches!(answer.status, 200 | 201) {
            if record.voided.is_some_and(|since| since < sent) {
                return Err(format!("key {key} was voided and granted afterwards"));
            }
            let is_new = answer.status == 201 && !answer.replayed;
            if is_new && std::mem::replace(&mut record.granted, true) {
                return Err(format!("key {key} was granted anew twice"));
            }
            if is_new {
                self.grants.push((item, sent, moment()));
            }
            if is_new {
                record.placed_at = answer.commit.map(|commit| (commit.shard, commit.index));
            }
            let hold = hold_of(&answer.body)
                .ok_or_else(|| format!("a grant without a hold: {}", answer.body))?;
            return self.see_hold(key, sent, &hold);
        }
        if let Some(hold) = answer.body.get("hold").and_then(hold_of) {
            return self.see_hold(key, sent, &hold);
        }
        if answer.status == 409 {
            record.refused_at.extend(answer.commit.map(|commit| (commit.shard, commit.index)));
        }
        let wanted = match answer.slug() {
            // Other regions may have free units that this buyer cannot get.
            "sold-out" if self.walled.contains(&item) => return Ok(()),
            "sold-out" => 1,
            // For a spread item this refusal proves nothing: stock may be in transit.
            "insufficient-stock" if self.spread.contains(&item) => return Ok(()),
            "insufficient-stock" => quantity,
            "key-voided" if !record.void_sent => {
                return Err(format!("key {key} is reported as voided without a void"));
            }
            _ => return Ok(()),
        };
        let message = format!("{} for {key}: {}", answer.slug(), answer.body);
        self.refusals.push(Refusal { item, sent, answered: moment(), wanted, message });
        Ok(())
    }
}

impl HoldRecord {
    /// Checks a read of the hold against the operations acknowledged before `sent`.
    fn check(&self, sent: Us, hold: &Hold) -> Result<(), String> {
        let state = hold.state;
        let sold = self.confirmed.is_some() && self.confirmed_since < sent;
        if sold && !matches!(state, HoldState::Sold | HoldState::Returned) {
            return Err(format!("a sale was acknowledged and is lost: {hold:?}"));
        }
        if self.released && self.released_since < sent && state != HoldState::Released {
            return Err(format!("a release was acknowledged and is lost: {hold:?}"));
        }
        Ok(())
    }

    /// Checks the hold's final state against its whole history.
    pub(crate) fn check_end(&self, hold: &Hold) -> Result<(), String> {
        self.check(Us::MAX, hold)?;
        let is_sale = matches!(hold.state, HoldState::Sold | HoldState::Returned);
        if is_sale && self.confirmed.is_none() && !self.confirm_maybe {
            return Err(format!("sold, and no confirm can have done it: {hold:?} {self:?}"));
        }
        if hold.state == HoldState::Released && !self.released && !self.release_maybe {
            return Err(format!("released, and nobody released it: {hold:?} {self:?}"));
        }
        if let Some(sold) = self.confirmed {
            let back = sold.saturating_sub(hold.sold);
            if hold.sold > sold || back < self.returned || back > self.returned + self.return_maybe
            {
                return Err(format!("units of a sale do not add up: {hold:?} {self:?}"));
            }
        }
        Ok(())
    }
}
