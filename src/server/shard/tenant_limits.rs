//! The tenants' limits that a shard's leader enforces: buyers' attempts and remembered holds.
//!
//! Neither limit applies to a key that has a receipt.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use holdfast_ledger::shop::cart::{CartRole, LinePart, WholeLine, is_line_key};
use holdfast_ledger::{
    Answer, ChangeOrder, Command, LeaderId, Ledger, NameRef, PlaceRef, Precheck, Refusal,
};

use super::fence::Fence;
use super::request::{Outcome, Reply};
use crate::access::{
    AccessControl, AttemptKind, AttemptScope, LimitPolicy, Throttled, throttled_for,
};
use crate::raft::PackedCommand;
use crate::runtime::{self, Instant};

/// The least time between two counts of a tenant's holds. A count misses those in flight.
const RECOUNT_AFTER: Duration = Duration::from_secs(1);
/// The `Retry-After` at the limit of holds. Room returns only when retention ends.
const HOLDS_WAIT: Duration = Duration::from_secs(60);

/// A shard's reference to the node's access state. Without one, no limit applies.
#[derive(Debug, Clone, Default)]
pub(crate) struct LeaderLimits(Arc<OnceLock<Arc<AccessControl>>>);

impl LeaderLimits {
    pub(crate) fn attach(&self, access: &Arc<AccessControl>) {
        self.0.get_or_init(|| Arc::clone(access));
    }

    /// Returns the access state if any tenant limits its placements.
    #[inline]
    pub(crate) fn active(&self) -> Option<&Arc<AccessControl>> {
        self.0.get().filter(|access| access.limits_placements())
    }

    /// Returns whether the command is a placement whose tenant limits buyers' attempts.
    pub(super) fn limits_buyer(&self, command: &PackedCommand) -> bool {
        let placing = self.0.get().zip(command.placing());
        placing.is_some_and(|(access, place)| access.limits_attempts(place.name.tenant))
    }

    /// Counts a placement against its buyer's rate, and returns the refusal if it is above it.
    /// `counts` is called only for a buyer that has a limit. `owner` is the buyer of a change.
    #[inline]
    pub(super) fn throttle_buyer(
        &self,
        command: &PackedCommand,
        owner: Option<&str>,
        fence: &Fence,
        counts: impl FnOnce() -> Option<AttemptedItems>,
    ) -> Option<Reply> {
        let access = self.active()?;
        let wish = StockWish::of(command)?;
        let (buyer, attempt) = match command.placing() {
            Some(place) => (place.buyer.filter(|_| !place.options.paid)?, attempt_of(place)?),
            None => (owner?, AttemptKind::Single),
        };
        let limit = access.limits_of(wish.tenant).buyer_attempts_per_minute?;
        let items = if attempt == AttemptKind::Probe { AttemptedItems::Own } else { counts()? };
        let leadership = fence.leadership().map(|leadership| leadership.id);
        let count = |(line, item), attempt| {
            let scope =
                AttemptScope { item: NameRef { item, tenant: wish.tenant }, buyer, leadership };
            access
                .count_attempt(scope, attempt, limit.get())
                .err()
                .map(|over| refusal(over, line, item))
        };
        // A cart that one item throttles counts on none.
        let mut lines = items.of(wish).filter(|(line, _)| line.is_some());
        lines
            .find_map(|it| count(it, AttemptKind::Probe))
            .or_else(|| items.of(wish).find_map(|it| count(it, attempt)))
    }
}

pub(super) fn change_of(command: &PackedCommand) -> Option<&ChangeOrder> {
    let PackedCommand::Other(other) = command else { return None };
    if let Command::ChangeOrder(change) = &**other { Some(change) } else { None }
}

/// The items of which a placement or a change wants units.
#[derive(Debug, Clone, Copy)]
struct StockWish<'a> {
    tenant: &'a str,
    item: Option<&'a str>,
    lines: &'a [WholeLine],
}

impl StockWish<'_> {
    fn of(command: &PackedCommand) -> Option<StockWish<'_>> {
        if let Some(place @ PlaceRef { name, .. }) = command.placing() {
            return Some(StockWish {
                tenant: name.tenant,
                item: name.stock_item(),
                lines: place.whole_lines(),
            });
        }
        let ChangeOrder { tenant, lines, .. } = change_of(command)?;
        (!lines.is_empty()).then_some(StockWish { tenant, item: None, lines })
    }
}

/// The items on which a placement competes for stock, unlike a replay or an invalid request.
#[derive(Debug, Clone, Copy)]
pub(super) enum AttemptedItems {
    Own,
    /// The item of the line that has refused a whole cart.
    Line(usize),
    /// The placement's own item, and those of a whole cart's lines.
    All,
}

impl AttemptedItems {
    pub(super) fn after(command: &PackedCommand, precheck: &Precheck) -> Option<AttemptedItems> {
        let order = command.placing().and_then(PlaceRef::order);
        match precheck {
            // The repeat of a held order only begins its payment.
            Precheck::Admit(demand) if order.is_some() && demand.quantity == 0 => None,
            Precheck::Admit(_) => Some(AttemptedItems::All),
            Precheck::Answer(answer) => AttemptedItems::refused_by(answer),
        }
    }

    pub(super) fn refused_by(answer: &Answer) -> Option<AttemptedItems> {
        if let Answer::Refused(Refusal::Line { line, why, .. }) = answer {
            return competes(why).then_some(AttemptedItems::Line(*line));
        }
        refuses_new_attempt(answer).then_some(AttemptedItems::Own)
    }

    /// Iterates over the different items, each with the index of its line. A book is none.
    fn of(self, wish: StockWish<'_>) -> impl Iterator<Item = (Option<usize>, &str)> {
        let lines = wish.lines.iter().enumerate();
        let lines = lines.flat_map(|(at, line)| line.items().map(move |item| (Some(at), item)));
        let all = wish.item.map(|item| (None, item)).into_iter().chain(lines);
        all.clone().filter(move |&(line, item)| match self {
            AttemptedItems::Own => line.is_none(),
            AttemptedItems::Line(at) => line == Some(at),
            AttemptedItems::All => all.clone().find(|it| it.1 == item) == Some((line, item)),
        })
    }
}

/// Returns how a placement counts, so that a cart is one attempt on each of its items.
fn attempt_of(place: PlaceRef<'_>) -> Option<AttemptKind> {
    match place.options.cart.as_deref() {
        Some(CartRole::Probe { .. }) if is_line_key(place.key) => Some(AttemptKind::Probe),
        Some(CartRole::Line { part: LinePart { cart, .. }, bucket, .. }) => {
            let is_carts_item = (cart.home, cart.item) == (bucket.home, bucket.item);
            (!is_carts_item).then_some(AttemptKind::OfCart(*cart))
        }
        Some(CartRole::Probe { .. } | CartRole::Cart(_) | CartRole::Whole { .. }) | None => {
            Some(AttemptKind::Single)
        }
    }
}

/// Returns whether an answer refuses an unused key on the shard that owns it.
pub(super) fn refuses_new_attempt(answer: &Answer) -> bool {
    matches!(answer, Answer::Refused(refusal) if competes(refusal))
}

fn competes(refusal: &Refusal) -> bool {
    use Refusal::{BuyerLimit, InsufficientStock, SaleNotOpen, SoldOut};
    matches!(
        refusal,
        SoldOut { .. } | InsufficientStock { .. } | BuyerLimit { .. } | SaleNotOpen { .. }
    ) || refusal.is_shortage()
        || matches!(refusal, Refusal::NotAdmitted(_))
}

/// Refuses a placement, or a whole cart because of a `line`.
fn refusal(throttled: Throttled, line: Option<usize>, item: &str) -> Reply {
    let why = Refusal::Throttled(throttled);
    let why = match line {
        Some(line) => Refusal::Line { line, item: item.to_owned(), why: Box::new(why) },
        None => why,
    };
    Reply::bare(Outcome::Answered(Answer::Refused(why)))
}

/// Estimates each limited tenant's holds as its last count plus the placements admitted since.
#[derive(Debug, Default)]
pub(crate) struct HoldEstimates {
    /// The leadership and the generation of the limits under which the estimates were made.
    valid_for: Option<(Option<LeaderId>, u64)>,
    /// The estimate and the time of its count.
    tenants: BTreeMap<String, (u64, Instant)>,
}

impl HoldEstimates {
    /// Counts a placement that is about to be admitted, or returns its refusal. `leader` is that of
    /// the last applied entry.
    pub(super) fn throttle(
        &mut self,
        access: &AccessControl,
        command: &PackedCommand,
        ledger: &Ledger,
        leader: Option<LeaderId>,
    ) -> Option<Reply> {
        let StockWish { tenant, lines, .. } = StockWish::of(command)?;
        let limit = ledger.homes().effective(access.limits_of(tenant).holds?.get());
        let valid_for = Some((leader, access.generation()));
        if self.valid_for != valid_for {
            *self = HoldEstimates { valid_for, tenants: BTreeMap::new() };
        }
        let expanded = change_of(command).map(|_| ledger.with_parts(tenant, lines).0);
        let own = u64::from(command.is_place());
        let wanted = own + expanded.as_deref().unwrap_or(lines).len() as u64;
        let is_due = |&(holds, at): &(u64, Instant)| {
            holds + wanted > limit && runtime::now() - at >= RECOUNT_AFTER
        };
        if self.tenants.get(tenant).is_none_or(is_due) {
            let counted = (ledger.remembered_holds(tenant), runtime::now());
            self.tenants.insert(tenant.to_owned(), counted);
        }
        let (holds, _) = self.tenants.get_mut(tenant)?;
        if *holds + wanted <= limit {
            *holds += wanted;
            return None;
        }
        let throttled = throttled_for(LimitPolicy::Holds, limit, HOLDS_WAIT);
        let first_line_over = limit
            .checked_sub(*holds + own)
            .map(|line| line as usize)
            .filter(|at| *at < lines.len());
        let item = first_line_over.and_then(|at| lines.get(at)).map_or("", |it| &it.item);
        AttemptedItems::after(command, &command.precheck(ledger))
            .map(|_| refusal(throttled, first_line_over, item))
    }
}
