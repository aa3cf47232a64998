//! Keeps a buyer's placements and reacquisitions out of the log until the item's draw admits the
//! buyer, and verdicts until a restored cluster is reopened (`ledger/holds/hold/restored.rs`).
//!
//! The bucket's own shard knows that the item has a draw. The mark comes from this node's replica
//! of the home shard, and is 0 if that knows none: a lagging replica admits late, never early.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use holdfast_ledger::shop::draw::{DrawRef, DrawStock, RAISE_EVERY_MS};
use holdfast_ledger::{
    Answer, Confirm, Found, HoldState, HoldView, ItemRef, Ledger, NameRef, NotAdmitted, Precheck,
    Query, Refusal, RestoredShard, ShardId,
};
use parking_lot::{Mutex, MutexGuard};

use super::tenant_limits::refuses_new_attempt;
use crate::raft::{AppliedState, PackedCommand, Replica};
use crate::runtime::{self, Instant};

/// The longest time for which refusals reuse the stock of a spread item.
const STOCK_AGE_MAX: Duration = Duration::from_millis(100);
/// The shortest wait that a refusal advises, in ms.
const WAIT_MS_MIN: u64 = 1_000;

/// One shard's view of the draws and the pauses on this node.
#[derive(Debug)]
pub(crate) struct GateAdmission {
    shard: ShardId,
    /// The node's replicas, by shard id.
    replicas: OnceLock<Vec<Arc<Replica>>>,
    /// The stock of spread items, and the time at which the cache was cleared.
    stocks: Mutex<(Option<Instant>, BTreeMap<ItemRef, DrawStock>)>,
}

/// The answer to a request that must not enter the log.
pub(super) struct Exclusion {
    pub(super) answer: Answer,
    /// The item's home shard, if the next raise of the mark cannot admit the buyer either.
    pub(super) far_on: Option<ShardId>,
}

impl GateAdmission {
    pub(super) fn new(shard: ShardId) -> GateAdmission {
        GateAdmission { shard, replicas: OnceLock::new(), stocks: Mutex::default() }
    }

    pub(crate) fn attach(&self, replicas: &[Arc<Replica>]) {
        self.replicas.get_or_init(|| replicas.to_vec());
    }

    /// Returns the answer that replaces `precheck` if a draw or a restore excludes the command.
    #[inline]
    pub(super) fn exclude(
        &self,
        command: &PackedCommand,
        precheck: &Precheck,
        state: &AppliedState,
    ) -> Option<Exclusion> {
        if state.ledger.is_recovered()
            && let Some(answer) = self.withhold(command, state)
        {
            return Some(Exclusion { answer, far_on: None });
        }
        if !state.ledger.has_draws() {
            return None;
        }
        if let Some(place) = command.placing() {
            if place.options.paid {
                return None;
            }
            return self.exclude_buyer(place.name, place.buyer, precheck, state);
        }
        let hold = lapsed_hold(reacquisition(command)?, state)?;
        self.exclude_buyer(hold.name.borrowed(), hold.buyer.as_deref(), precheck, state)
    }

    #[inline(never)]
    fn withhold(&self, command: &PackedCommand, state: &AppliedState) -> Option<Answer> {
        let others = |shard, test: &dyn Fn(&Ledger) -> bool| {
            self.replica(shard).is_some_and(|other| test(&other.read_nested().ledger))
        };
        let restored = RestoredShard::of(&state.ledger, state.time().unwrap_or_default(), &others)?;
        match command {
            PackedCommand::Place(place) => restored.withhold_placement(place.borrowed()),
            PackedCommand::Other(other) => restored.withhold(other),
        }
    }

    fn exclude_buyer(
        &self,
        name: NameRef<'_>,
        buyer: Option<&str>,
        precheck: &Precheck,
        state: &AppliedState,
    ) -> Option<Exclusion> {
        let draw = state.ledger.draw_named(name)?;
        let refused = match precheck {
            Precheck::Admit(_) => None,
            Precheck::Answer(answer) if shows_hold(answer) => return None,
            Precheck::Answer(answer) => Some(answer),
        };
        // The ledger gives no stock to a request without a buyer.
        let buyer = buyer?;
        let home = state.ledger.homes().of(name);
        let other = (home != self.shard).then(|| self.replica(home)).flatten();
        let other = other.map(Replica::read_nested);
        let at_home = other.as_ref().and_then(|home| home.ledger.draw_of(draw.item));
        let draw = at_home.unwrap_or(draw);
        let clock = other.as_deref().unwrap_or(state);
        let number = draw.number(buyer);
        let mark = draw.mark();
        if number.is_some_and(|number| number < mark.level) {
            return None;
        }
        let stock = if draw.is_spread() { self.recent_stock(draw) } else { draw.stock_here() };
        // A refusal that admission would not lift is more useful. It is still an exclusion: from
        // an outdated state the gate would otherwise let the log decide.
        if let Some(answer) = refused
            && (!would_compete(answer, state) || stock.is_all_sold())
        {
            return Some(Exclusion { answer: answer.clone(), far_on: None });
        }
        let now = clock.time();
        let wait_ms = |number| mark.least_wait_ms(number, now.unwrap_or(clock.ledger.now()));
        let retry_after_ms = number.map_or(RAISE_EVERY_MS, wait_ms).max(WAIT_MS_MIN);
        let available = stock.free();
        let refusal = NotAdmitted { number, mark: mark.level, available, retry_after_ms };
        // A replica without a time base may still be replaying its log.
        let is_far = now.is_some() && number.is_some_and(|number| number >= mark.ceiling());
        Some(Exclusion {
            answer: Answer::Refused(Refusal::NotAdmitted(refusal)),
            far_on: is_far.then_some(home),
        })
    }

    /// Returns whether a node that does not lead may refuse a buyer far above the mark. A replica
    /// that keeps up lacks at most one raise, so that buyer cannot have a hold.
    pub(super) fn may_refuse_early(&self, home: ShardId) -> bool {
        self.replica(home).is_some_and(|home| home.is_caught_up() && !home.is_suspect())
    }

    /// Sums an item's stock over this node's replicas. `draw` is that of the home shard.
    pub(crate) fn stock(&self, draw: DrawRef<'_>) -> DrawStock {
        let of_copy = |shard| {
            let state = self.replica(shard)?.read_nested();
            state.ledger.draw_of(draw.item).map(DrawRef::stock_here)
        };
        draw.copies().into_iter().filter_map(of_copy).fold(draw.stock_here(), DrawStock::plus)
    }

    /// As [`GateAdmission::stock`], without locking every shard for every refusal.
    fn recent_stock(&self, draw: DrawRef<'_>) -> DrawStock {
        let mut stocks = self.stocks.lock();
        let now = runtime::now();
        if stocks.0.is_none_or(|cleared| now > cleared + STOCK_AGE_MAX) {
            *stocks = (Some(now), BTreeMap::new());
        }
        if let Some(stock) = stocks.1.get(&draw.item) {
            return *stock;
        }
        // Other threads wait for this mutex while they hold replicas' locks.
        let stock = MutexGuard::unlocked(&mut stocks, || self.stock(draw));
        stocks.1.insert(draw.item, stock);
        stock
    }

    fn replica(&self, shard: ShardId) -> Option<&Replica> {
        self.replicas.get()?.get(usize::from(shard.0)).map(Arc::as_ref)
    }
}

/// Returns the command if it is a confirm that may take stock again. A confirm that names units
/// needs no check: a hall has one bucket, so the ledger gives it a draw only before its first hold.
fn reacquisition(command: &PackedCommand) -> Option<&Confirm> {
    let PackedCommand::Other(other) = command else { return None };
    other.reacquisition()
}

/// Returns the confirm's hold if the next entry would find it expired.
fn lapsed_hold(confirm: &Confirm, state: &AppliedState) -> Option<Box<HoldView>> {
    let query = Query::Hold { id: confirm.hold, tenant: confirm.tenant.clone() };
    let Found::Hold(hold) = state.ledger.run_query(&query) else { return None };
    let is_due = hold.expires_at <= state.time().unwrap_or(hold.now);
    let is_live = matches!(hold.state, HoldState::Held | HoldState::Waiting);
    (hold.state == HoldState::Expired || (is_live && is_due)).then_some(hold)
}

/// Returns whether the answer comes from the key's own hold. Receipts come before admission.
fn shows_hold(answer: &Answer) -> bool {
    use Refusal::{HoldConfirmed, HoldExpired, HoldReleased};
    let Answer::Refused(refusal) = answer else { return matches!(answer, Answer::Hold { .. }) };
    matches!(refusal, HoldConfirmed { .. } | HoldExpired { .. } | HoldReleased { .. })
}

/// Returns whether a refused placement competes for stock in an open sale.
fn would_compete(answer: &Answer, state: &AppliedState) -> bool {
    if let Answer::Refused(Refusal::SaleNotOpen { opens_at, .. }) = answer {
        return opens_at.zip(state.calendar()).is_some_and(|(opens_at, now)| opens_at <= now);
    }
    // The probe of a cart's line answers `Noted` in place of a grant. A line refuses a whole
    // cart only after the cart's own item has granted it.
    refuses_new_attempt(answer)
        || matches!(answer, Answer::Noted | Answer::Refused(Refusal::Line { .. }))
}

/// Returns whether a refused request for stock may meet a draw in entries that are not applied yet.
pub(super) fn may_gain_draw(command: &PackedCommand, answer: &Answer) -> bool {
    use Refusal::{ItemNotFound, NotOwner, SaleNotOpen};
    (command.is_place() || reacquisition(command).is_some())
        && matches!(answer, Answer::Refused(ItemNotFound | NotOwner | SaleNotOpen { .. }))
}
