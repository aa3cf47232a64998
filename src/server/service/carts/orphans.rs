//! Recognises an *orphan*: a part of a bundle that no bundle can return any more.
//!
//! Items keep their sales for different times, and a bundle's item may be deleted. An orphan stays
//! one for ever, so its return may follow the reads at any time.

use holdfast_ledger::shop::cart::LineRef;
use holdfast_ledger::{Found, HoldId, HoldView, Query, Return};

use super::lines::hold_in;
use crate::runtime::Instant;
use crate::service::gateway::{FailedReply, Gateway};
use crate::shard::{Consistency, Outcome, Statement};

impl Gateway {
    /// Returns whether the hold of `returned`, which is a part in `cart`, is an orphan.
    pub(crate) async fn is_orphan(
        &self,
        returned: &Return,
        cart: HoldId,
        deadline: Instant,
    ) -> Result<bool, FailedReply> {
        let query =
            Statement::query(Query::Hold { id: cart, tenant: returned.tenant.clone() }, None);
        let reply = self.forward(query, Consistency::Linearizable, deadline).await;
        let Outcome::Found(found) = &reply.outcome else {
            return Err(FailedReply(Box::new(reply)));
        };
        let Found::Hold(cart) = found else { return Ok(*found == Found::NotFound) };
        if cart.sells_lines() != Some(true) {
            return Ok(false);
        }
        let reads = cart.lines().into_iter().map(LineRef::read).collect();
        let mut lines = Vec::new();
        for reply in self.send(reads, Consistency::Linearizable, deadline).await {
            let answer = FailedReply::check(reply.unknown_as_late())?.into_answer();
            lines.push(answer.and_then(hold_in));
        }
        let number = lines
            .iter()
            .position(|line| line.as_ref().is_some_and(|line| line.id == returned.hold));
        let has_the_part = |bundle: &&HoldView| {
            bundle.bundle_parts().iter().any(|part| Some(part.line.into()) == number)
        };
        let mut holds = lines.iter().flatten().chain([cart]).map(Box::as_ref);
        let Some(bundle) = holds.find(has_the_part) else { return Ok(true) };
        // A part that shipped alone stays sold when its bundle is returned.
        Ok(returned.options.after_shipment && bundle.sold == 0 && bundle.came_back() == 0)
    }
}
