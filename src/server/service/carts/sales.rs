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
        let mut line_holds = self.holds_of_key(order, &order.cart.key, deadline).await?;
        let own = line_holds.remove(0);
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
        let separate_sales: Vec<_> =
            line_holds.into_iter().map(|hold| hold.filter(HoldView::is_separate_sale)).collect();

        let (decision, origin) =
            Box::pin(self.place_unsold(order, &separate_sales, deadline)).await?;
        let is_new = matches!(decision, CartDecision::Placed { .. });
        let (cart, mut lines) = match decision {
            CartDecision::Placed { cart, lines } => (cart, Some(lines)),
            CartDecision::Replayed { cart, lines } => (cart, lines),
            CartDecision::StillSold(cart) => (cart, None),
            CartDecision::Refused(_) | CartDecision::LineRefused(_) => {
                return Ok((decision, origin));
            }
        };
        if cart.sells_lines() == Some(false) {
            return Ok((CartDecision::Refused(refusal_of(cart, lapsed)?), origin));
        }

        if lines.is_none() && cart.cart().is_some() {
            lines = Some(self.settle_lines(&cart, deadline).await.ok_or(CartError::Unknown)?);
        }
        let has_ended = |line: &HoldView| line.sells_lines() == Some(false);
        if cart.sells_lines().is_none() && lines.iter().flatten().any(has_ended) {
            // The cart has ended since it was read, so its lines prove nothing. A retry decides.
            return Err(CartError::Unknown);
        }
        let holds =
            lines.iter().flatten().chain(separate_sales.iter().flatten()).chain([&*cart]).collect();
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

    /// Places an order without its lines that have a separate sale. `separate_sales` has one entry
    /// for each line. A refused line is numbered as in `order`.
    async fn place_unsold(
        &self,
        order: &mut CartOrder,
        separate_sales: &[Option<HoldView>],
        deadline: Instant,
    ) -> Result<(CartDecision, Origin), CartError> {
        let unsold: Vec<_> =
            (0..separate_sales.len()).filter(|at| separate_sales[*at].is_none()).collect();
        let lines = unsold.iter().map(|at| order.lines[*at].clone()).collect();
        let mut rest = CartOrder { cart: order.cart.clone(), lines };
        let (decision, origin) = self.place_paid(&mut rest, deadline).await?;
        let CartDecision::LineRefused(RefusedLine { refused: (at, why), .. }) = decision else {
            return Ok((decision, origin));
        };
        // The parts of bundles follow the requested lines, in `rest` as in `order`.
        let at = unsold.get(at).copied().unwrap_or(at + order.lines.len() - unsold.len());
        order.lines.extend(rest.lines.drain(unsold.len()..));
        Ok((refused_line(at, why), origin))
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
        let Some(refusal) = missing_from(holds.clone(), order) else { return Ok(None) };
        let Some(cart) = cart else { return Ok(Some(refusal)) };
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
        let reads =
            Vec::from_iter(scopes.into_iter().map(|scope| self.final_receipt(scope, deadline)));
        join_all(reads).await.into_iter().map(committed_hold).collect()
    }

    /// Reads the receipt of a key from its leader, once no request with that key is in flight.
    async fn final_receipt(&self, scope: KeyScope, deadline: Instant) -> Reply {
        loop {
            let reply = self.receipt(scope.clone(), Consistency::Leader, deadline).await;
            if reply.outcome != Outcome::InFlight {
                return reply;
            }
            if !pause(deadline).await {
                return Reply::bare(Outcome::Late);
            }
        }
    }

    /// Sells a single hold, or places a cart.
    async fn place_paid(
        &self,
        order: &mut CartOrder,
        deadline: Instant,
    ) -> Result<(CartDecision, Origin), CartError> {
        if !order.lines.is_empty() {
            return self.place_cart(order, None, deadline).await;
        }
        let place = Command::Place(order.cart.clone());
        let reply = self.forward(place.into(), Consistency::Leader, deadline).await;
        if needs_parts(&reply) {
            return self.place_cart(order, None, deadline).await;
        }
        let origin = Origin::of(&reply);
        let answer = FailedReply::check(reply)?.into_answer();
        let Some(Answer::Hold { hold: cart, replayed }) = answer else {
            return Err(CartError::Unknown);
        };
        if replayed {
            return Ok((CartDecision::Replayed { cart, lines: None }, origin));
        }
        Ok((CartDecision::Placed { cart, lines: Vec::new() }, origin))
    }

    /// Confirms a paid cart that is still held, and sells its lines.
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
        if replayed {
            return Ok((CartDecision::Replayed { cart, lines: Some(lines) }, origin));
        }
        Ok((CartDecision::Placed { cart, lines }, origin))
    }
}

/// Returns the hold in the reply to a query for a receipt, if the key has one.
fn committed_hold(reply: Reply) -> Result<Option<HoldView>, FailedReply> {
    let outcome = FailedReply::check(reply.unknown_as_late())?.outcome;
    let Outcome::Found(Found::Receipt(Receipt::Committed(hold))) = outcome else {
        return Ok(None);
    };
    Ok(Some(*hold))
}

/// Refuses a sale whose hold has ended. If it ended during this attempt, a retry gets a substitute.
fn refusal_of(hold: Box<HoldView>, before: Option<&HoldView>) -> Result<Refusal, CartError> {
    let had_ended = before.is_some_and(|old| old.id == hold.id);
    if hold.state == HoldState::Released && (had_ended || hold.note.as_deref() != Some(PAID_NOTE)) {
        return Ok(Refusal::HoldReleased { hold });
    }
    if had_ended {
        return Ok(Refusal::HoldExpired { hold });
    }
    Err(CartError::Unknown)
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
    let mut with_units = order.parts().filter(|(_, place)| place.name.stock_item().is_some());
    let (line, _) = with_units.find(|(_, place)| lacks_units(&holds, order, place))?;
    let Some(at) = line else {
        return Some(CartDecision::Refused(Refusal::KeyReused { field: "quantity".to_owned() }));
    };
    let rule = "has units that the key's hold lacks: record them alone, with the same key and \
                buyer, and repeat this call";
    Some(refused_line(at, Refusal::invalid("item", rule)))
}

/// Returns whether `holds` lack some of the order's units on the item of `place`, or its seats.
fn lacks_units(holds: &[&HoldView], order: &CartOrder, place: &Place) -> bool {
    let on_item = || holds.iter().filter(|hold| hold.name == place.name);
    let held: u64 = on_item().map(|hold| hold.quantity).sum();
    let same_item = order.parts().filter(|(_, other)| other.name == place.name);
    let wanted: u64 = same_item.map(|(_, other)| other.quantity).sum();
    if held < wanted {
        return true;
    }
    let held_seats = || on_item().flat_map(|hold| seats_of(hold));
    let named = place.options.named_seats().into_iter().flat_map(|ids| ids.iter());
    let unknown = named.filter(|id| held_seats().all(|seat| seat != id)).count();
    // A hold no longer names the seats that it has given back.
    held < (held_seats().count() + unknown) as u64
}
