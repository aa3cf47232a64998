//! Places a local cart by one command (`ledger/shop/cart/whole.rs`).
//!
//! The usual order is *ready*: one look at this node's replica shows that it needs no other step
//! first. The ready orders of a batch travel together.

use holdfast_ledger::shop::cart::{CartOrder, CartOutcome};
use holdfast_ledger::{Answer, Ledger, Refusal};

use super::bundles::is_provisional;
use super::{CartError, StepOrigins};
use crate::raft::{PackedCommand, PackedPlace};
use crate::runtime::Instant;
use crate::service::gateway::{FailedReply, Gateway, Origin};
use crate::shard::{Consistency, Outcome, Reply, Statement};

/// The result of a cart's one command, or `None` if the cart needs the steps.
type WholeResult = Result<Option<(CartOutcome, StepOrigins)>, CartError>;

impl Gateway {
    /// Returns whether a cart can be sent as it was requested.
    pub(crate) fn is_ready(&self, order: &CartOrder) -> bool {
        if order.cart.options.paid || order.sole_command_for().is_some() {
            return false;
        }
        let is_ready =
            |home: &Ledger| home.is_local_as_requested(order) && !may_be_split(order, home);
        self.read_local(self.home_of(order.cart.name.borrowed()), is_ready) == Some(true)
    }

    /// Sends a cart's one command. Pass the reply to [`Gateway::place_cart`].
    pub(crate) async fn send_whole(&self, order: &CartOrder, deadline: Instant) -> Reply {
        self.forward(statement_of(order), Consistency::Leader, deadline).await
    }

    /// As [`Gateway::send_whole`], for several carts in one request.
    pub(crate) async fn send_all_whole<'a>(
        &self,
        orders: impl Iterator<Item = &'a CartOrder>,
        deadline: Instant,
    ) -> Vec<Reply> {
        self.send(orders.map(statement_of).collect(), Consistency::Leader, deadline).await
    }

    /// Places an expanded cart by one command, if it is local.
    pub(super) async fn place_whole(
        &self,
        order: &mut CartOrder,
        deadline: Instant,
    ) -> WholeResult {
        let home = self.home_of(order.cart.name.borrowed());
        let has_no_steps =
            order.sole_command_for().is_some() && self.node.homes().keeps_tenants_whole();
        if !has_no_steps && self.read_local(home, |it| it.is_local(order)) != Some(true) {
            return Ok(None);
        }
        if self.read_local(home, |it| may_be_split(order, it)) == Some(true)
            && let Some(sale) = self.sale_of_split(order, deadline).await?
        {
            return Ok(Some((CartOutcome::Known(sale), StepOrigins::Steps(Vec::new()))));
        }
        let reply = self.send_whole(order, deadline).await;
        read_reply(order, reply)
    }
}

/// The home shard cannot see a separate sale in a dormant bucket.
pub(super) fn may_be_split(order: &CartOrder, home: &Ledger) -> bool {
    home.is_recovered() && order.lines.iter().any(|line| home.is_collapsed(line.name.borrowed()))
}

fn statement_of(order: &CartOrder) -> Statement {
    let whole = PackedPlace::with(order.cart.borrowed(), order.whole_options());
    Statement::Command(PackedCommand::Place(whole))
}

/// Reads the reply to a ready cart. Returns `None` if the cart needs another attempt.
pub(super) fn read_ready(order: &mut CartOrder, reply: Reply) -> WholeResult {
    Ok(read_reply(order, reply)?.filter(|(outcome, _)| !is_provisional(order, outcome)))
}

/// Reads the reply to a cart's one command. Returns `None` if the cart must take the steps instead.
fn read_reply(order: &mut CartOrder, reply: Reply) -> WholeResult {
    let origins = StepOrigins::Whole(Origin::of(&reply));
    let Outcome::Answered(answer) = reply.outcome else {
        FailedReply::check(reply)?;
        return Ok(None);
    };
    if let Answer::Refused(Refusal::Line { line, item, .. }) = &answer {
        order.prefer(*line, item);
    }
    if !order.cart.options.paid
        && answer.has_plain_lines()
        && let Answer::Hold { hold: cart, .. } = answer
    {
        return Ok(Some((CartOutcome::Gathered { cart, lines: Vec::new() }, origins)));
    }
    Ok(CartOutcome::of_whole(answer).map(|outcome| (outcome, origins)))
}
