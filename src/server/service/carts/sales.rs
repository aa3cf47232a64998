//! Records a paid sale on a running cluster. `ledger/holds/hold/paid.rs` has the rules.
//!
//! A single hold takes one command. A cart takes its usual steps, and is then confirmed. A restore
//! records the lines of a lost cart as separate sales with the cart's key; these count as lines.

use futures_util::future::join_all;
use holdfast_ledger::shop::cart::CartOrder;
use holdfast_ledger::shop::paid::seats_of;
use holdfast_ledger::{
    Answer, Command, Found, HoldState, HoldView, KeyScope, PAID_NOTE, Place, Receipt, Refusal,
    ScopeRef, paid_line_key,
};

use super::bundles::needs_parts;
use super::{CartDecision, CartError, RefusedLine, pause};
use crate::runtime::Instant;
use crate::service::gateway::{FailedReply, Gateway, Origin};
use crate::shard::{Consistency, Outcome, Reply};

impl Gateway {
    /// Records an order whose placements are `paid`. Any hold in the decision is sold. If a line is
    /// refused, the parts of bundles are appended to `order`, so that the index is valid.
    pub(crate) async fn record_sale(
        &self,
        order: &mut CartOrder,
        deadline: Instant,
    ) -> Result<(CartDecision, Origin), CartError> {
        if let Some(decision) = Box::pin(self.prepare_paid_order(order, deadline)).await? {
            return Ok((decision, Origin::default()));
        }
        let mut known = self.holds_of_key(order, &order.cart.key, deadline).await?;
        let own = known.remove(0);
        if own.is_none()
            && let Some(refusal) = Box::pin(self.check_not_ordered(order, deadline)).await?
        {
            return Ok((refusal, Origin::default()));
        }
        let lapsed = own.as_ref().filter(|cart| cart.sells_lines() == Some(false));
        let is_unrecorded =
            |cart: &HoldView| cart.requested_lines() > 0 && cart.replaced_by().is_none();
        if order.lines.is_empty() && lapsed.is_some_and(is_unrecorded) {
            let rule = "is required, because the key has a cart that has ended";
            return Ok((CartDecision::Refused(Refusal::invalid("lines", rule)), Origin::default()));
        }
        for hold in &mut known {
            hold.take_if(|it| !it.is_separate_sale());
        }
        let open: Vec<_> = (0..known.len()).filter(|at| known[*at].is_none()).collect();
        let lines = open.iter().map(|at| order.lines[*at].clone()).collect();
        let mut rest = CartOrder { cart: order.cart.clone(), lines };
        let (decision, origin) = Box::pin(self.place_paid(&mut rest, deadline)).await?;
        let (cart, lines, is_new) = match decision {
            CartDecision::Placed { cart, lines } => (cart, Some(lines), true),
            CartDecision::Replayed { cart, lines } => (cart, lines, false),
            CartDecision::StillSold(cart) => (cart, None, false),
            CartDecision::Refused(_) => return Ok((decision, origin)),
            CartDecision::LineRefused(RefusedLine { refused: (at, why), .. }) => {
                let at = open.get(at).copied().unwrap_or(at + order.lines.len() - open.len());
                order.lines.extend(rest.lines.drain(open.len()..));
                return Ok((refused_line(at, why), origin));
            }
        };
        if cart.sells_lines() == Some(false) {
            return Ok((CartDecision::Refused(refusal_of(cart, lapsed)?), origin));
        }
        let lines = match lines {
            None if cart.cart().is_some() => {
                Some(self.settle_lines(&cart, deadline).await.ok_or(CartError::Unknown)?)
            }
            lines => lines,
        };
        let has_ended = |line: &HoldView| line.sells_lines() == Some(false);
        if cart.sells_lines().is_none() && lines.iter().flatten().any(has_ended) {
            // The cart has ended since it was read, so its lines prove nothing. A retry decides.
            return Err(CartError::Unknown);
        }
        let holds = lines.iter().flatten().chain(known.iter().flatten()).chain([&*cart]).collect();
        if let Some(refusal) = self.find_missing(holds, order, own.as_ref(), deadline).await? {
            return Ok((refusal, origin));
        }
        match cart.sells_lines() {
            Some(true) if is_new => Ok((CartDecision::Placed { cart, lines: Vec::new() }, origin)),
            Some(true) => Ok((CartDecision::Replayed { cart, lines }, origin)),
            None if cart.cart().is_some() => {
                Box::pin(self.confirm_paid(&cart, order, deadline)).await
            }
            // The command's answer was lost. A retry decides.
            Some(false) | None => Err(CartError::Unknown),
        }
    }

    /// As [`missing_from`], and also looks for the lines of `cart` that a restore has sold under
    /// keys of their own.
    async fn find_missing(
        &self,
        holds: Vec<&HoldView>,
        order: &CartOrder,
        cart: Option<&HoldView>,
        deadline: Instant,
    ) -> Result<Option<CartDecision>, FailedReply> {
        let missing = missing_from(holds.clone(), order);
        let Some(cart) = cart.filter(|_| missing.is_some()) else { return Ok(missing) };
        let mut others = Vec::new();
        for number in 0..cart.requested_lines() {
            let key = paid_line_key(cart.id, Some(number));
            others.extend(self.holds_of_key(order, &key, deadline).await?.into_iter().flatten());
        }
        Ok(missing_from(holds.into_iter().chain(&others).collect(), order))
    }

    /// Returns the hold that a key has made on the item of each of an order's placements.
    async fn holds_of_key(
        &self,
        order: &CartOrder,
        key: &str,
        deadline: Instant,
    ) -> Result<Vec<Option<HoldView>>, FailedReply> {
        let scope = |place: &Place| ScopeRef { key, ..place.borrowed().key_scope() }.owned();
        let scopes = order.parts().map(|(_, place)| scope(place)).collect();
        self.holds_of(scopes, deadline).await
    }

    /// Asks the leaders for the hold of each key. A key in flight is not unused, so it is awaited.
    pub(super) async fn holds_of(
        &self,
        scopes: Vec<KeyScope>,
        deadline: Instant,
    ) -> Result<Vec<Option<HoldView>>, FailedReply> {
        let read = |scope: KeyScope| async move {
            loop {
                let reply = self.receipt(scope.clone(), Consistency::Leader, deadline).await;
                if reply.outcome != Outcome::InFlight {
                    return reply;
                } else if !pause(deadline).await {
                    return Reply::bare(Outcome::Late);
                }
            }
        };
        let hold = |reply: Reply| {
            let outcome = FailedReply::check(reply.unknown_as_late())?.outcome;
            let Outcome::Found(Found::Receipt(Receipt::Committed(hold))) = outcome else {
                return Ok(None);
            };
            Ok(Some(*hold))
        };
        join_all(Vec::from_iter(scopes.into_iter().map(read))).await.into_iter().map(hold).collect()
    }

    /// Sells a single hold, or places a cart.
    async fn place_paid(
        &self,
        order: &mut CartOrder,
        deadline: Instant,
    ) -> Result<(CartDecision, Origin), CartError> {
        if order.lines.is_empty() {
            let place = Command::Place(order.cart.clone());
            let reply = self.forward(place.into(), Consistency::Leader, deadline).await;
            if !needs_parts(&reply) {
                let origin = Origin::of(&reply);
                let answer = FailedReply::check(reply)?.into_answer();
                let Some(Answer::Hold { hold: cart, replayed }) = answer else {
                    return Err(CartError::Unknown);
                };
                let decision = match replayed {
                    true => CartDecision::Replayed { cart, lines: None },
                    false => CartDecision::Placed { cart, lines: Vec::new() },
                };
                return Ok((decision, origin));
            }
        }
        self.place_cart(order, None, deadline).await
    }

    async fn confirm_paid(
        &self,
        cart: &HoldView,
        order: &CartOrder,
        deadline: Instant,
    ) -> Result<(CartDecision, Origin), CartError> {
        let confirm = Command::Confirm(cart.paid_confirm_as(order.cart.reference.as_deref()));
        let reply = self.forward(confirm.into(), Consistency::Leader, deadline).await;
        let origin = Origin::of(&reply);
        let Some(Answer::Hold { hold: cart, replayed }) = reply.into_answer() else {
            return Err(CartError::Unknown);
        };
        let lines = self.settle_lines(&cart, deadline).await.ok_or(CartError::Unknown)?;
        let decision = match replayed {
            true => CartDecision::Replayed { cart, lines: Some(lines) },
            false => CartDecision::Placed { cart, lines },
        };
        Ok((decision, origin))
    }
}

/// Refuses a sale whose hold has ended. If it ended during this attempt, a retry gets a substitute.
fn refusal_of(hold: Box<HoldView>, before: Option<&HoldView>) -> Result<Refusal, CartError> {
    let had_ended = before.is_some_and(|old| old.id == hold.id);
    if hold.state == HoldState::Released && (had_ended || hold.note.as_deref() != Some(PAID_NOTE)) {
        return Ok(Refusal::HoldReleased { hold });
    }
    had_ended.then_some(Refusal::HoldExpired { hold }).ok_or(CartError::Unknown)
}

/// A refused paid cart does not use up its key, because the next attempt gets a substitute.
pub(super) fn refused_line(at: usize, why: Refusal) -> CartDecision {
    CartDecision::LineRefused(RefusedLine { refused: (at, why), is_cart_released: false })
}

/// Refuses the first placement of an order whose units the key's holds do not have.
pub(super) fn missing_from(mut holds: Vec<&HoldView>, order: &CartOrder) -> Option<CartDecision> {
    holds.retain(|hold| !hold.is_part() && hold.sells_lines() != Some(false));
    holds.sort_by_key(|hold| hold.id);
    holds.dedup_by_key(|hold| hold.id);
    let is_missing = |(_, place): &(_, &Place)| {
        let holds = || holds.iter().filter(|hold| hold.name == place.name);
        let wanted = order.parts().filter(|(_, other)| other.name == place.name);
        let units: u64 = holds().map(|hold| hold.quantity).sum();
        let seats = || holds().flat_map(|it| seats_of(it));
        let named = place.options.named_seats().into_iter().flat_map(|ids| ids.iter());
        let unknown = named.filter(|id| seats().all(|it| it != id)).count();
        // A hold no longer names the seats that it has given back.
        units < wanted.map(|(_, other)| other.quantity).sum()
            || units < (seats().count() + unknown) as u64
    };
    Some(match order.parts().filter(|(_, it)| it.name.stock_item().is_some()).find(is_missing)?.0 {
        None => CartDecision::Refused(Refusal::KeyReused { field: "quantity".to_owned() }),
        Some(at) => {
            let rule = "has units that the key's hold lacks: record them alone, with the same key \
                        and buyer, and repeat this call";
            refused_line(at, Refusal::invalid("item", rule))
        }
    })
}
