//! Places a cart that has several wishes for one hall, so that none takes the units of another.
//!
//! This node finds an order that meets them all in its replica, and sends the lines in that order.
//! The cart's own units are always taken first. If their turn is later, the cart names the units
//! that are left for it. A retry cannot repeat that choice, so it continues from its key's receipt.

use holdfast_ledger::shop::cart::{CartOrder, CartOutcome, CartStep};
use holdfast_ledger::shop::seats::UnitIds;
use holdfast_ledger::{Answer, Found, ItemName, Ledger, Query, Receipt, Refusal};

use super::{CartError, StepOrigins, pause};
use crate::runtime::Instant;
use crate::service::gateway::{FailedReply, Gateway, Origin};
use crate::shard::{Consistency, Outcome};

/// How often units are chosen while other buyers take them first. Then the ledger chooses.
const CHOICES_MAX: usize = 3;

/// The units that one part of a cart gets in a hall.
struct SeatingTurn {
    /// The number of the line, or `None` for the cart's own part.
    line: Option<usize>,
    units: UnitIds,
}

impl Gateway {
    /// Runs attempts until one is not refused because of this node's own choice.
    pub(super) async fn drive_seated(
        &self,
        order: &CartOrder,
        deadline: Instant,
    ) -> Result<(CartOutcome, StepOrigins), CartError> {
        let mut choices = 0..CHOICES_MAX;
        loop {
            let (receipt, origin) = self.cart_receipt(order, deadline).await?;
            let mut driver = self.new_driver(order, deadline).await?;
            let is_new = receipt == Some(Receipt::Unknown) && choices.next().is_some();
            let mut is_seated = false;
            if let Some(Receipt::Committed(hold)) = receipt
                && order.was_seated_as(&hold)
            {
                let replay = Answer::Hold { hold, replayed: true };
                if let Some(outcome) = driver.advance(CartStep::Cart, replay) {
                    return Ok((outcome, StepOrigins::Steps(vec![(CartStep::Cart, origin)])));
                }
            }
            for hall in order.contested_items() {
                let turns = self.serving_order(order, hall, deadline).await.unwrap_or_default();
                let lines: Vec<_> = turns.iter().filter_map(|turn| turn.line).collect();
                driver.reorder(&lines);
                let own_later = turns.into_iter().skip(1).find(|turn| turn.line.is_none());
                if is_new && let Some(turn) = own_later {
                    driver.seat(turn.units);
                    is_seated = true;
                }
            }
            let (outcome, origins) = self.drive(order, driver, deadline).await?;
            let CartOutcome::Refused(why) = &outcome else { return Ok((outcome, origins)) };
            // A copy of this request, or another buyer, has come between choice and placement.
            let is_overtaken = (is_new && matches!(why, Refusal::KeyReused { .. }))
                || (is_seated && matches!(why, Refusal::UnitsTaken { .. }));
            if !is_overtaken {
                return Ok((outcome, origins));
            }
        }
    }

    /// Returns the receipt of the cart's key once no request with it is in flight, or `None` if the
    /// item does not exist.
    async fn cart_receipt(
        &self,
        order: &CartOrder,
        deadline: Instant,
    ) -> Result<(Option<Receipt>, Origin), CartError> {
        loop {
            let scope = order.cart.borrowed().key_scope().owned();
            let reply = self.receipt(scope, Consistency::Leader, deadline).await;
            let reply = FailedReply::check(reply.unknown_as_late())?;
            let origin = Origin::of(&reply);
            if let Outcome::Found(Found::Receipt(receipt)) = reply.outcome {
                return Ok((Some(receipt), origin));
            }
            if reply.outcome != Outcome::InFlight {
                return Ok((None, origin));
            }
            if !pause(deadline).await {
                return Err(CartError::Unknown);
            }
        }
    }

    /// Returns the cart's parts for one hall in an order that meets them all. The cart's own part
    /// counts only until it is placed.
    async fn serving_order(
        &self,
        order: &CartOrder,
        hall: &ItemName,
        deadline: Instant,
    ) -> Option<Vec<SeatingTurn>> {
        // An outdated choice is only refused, so a replica that still lags may make it.
        self.catch_up_with_leader(Query::Item(hall.clone()), None, deadline).await.ok()?;
        let key = Query::Receipt(order.cart.borrowed().key_scope().owned());
        let read = |ledger: &Ledger| {
            let is_placed = matches!(ledger.run_query(&key), Found::Receipt(Receipt::Committed(_)));
            Some((ledger.hall_now(hall.borrowed())?, is_placed))
        };
        let (copy, is_placed) = self.read_local(self.home_of(hall.borrowed()), read)??;
        let parts = order.parts().skip(is_placed.into()).filter(|(_, part)| part.name == *hall);
        let (lines, wishes): (Vec<_>, Vec<_>) =
            parts.map(|(line, part)| (line, part.wish())).unzip();
        let turns = copy.serving_order(&wishes)?;
        Some(turns.into_iter().map(|(at, units)| SeatingTurn { line: lines[at], units }).collect())
    }
}
