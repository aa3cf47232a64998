//! Lets the change of a paid order borrow before it is refused, because a shop refunds on that.
//!
//! The ledger stores a final change's refusal for a dry bucket only if the change names the line as
//! exhausted (`ledger/command/change_order.rs`). So the change waits like a placement, and is
//! repeated with that finding.

use holdfast_ledger::{Answer, ChangeOrder, Command, Refusal};

use super::exchange::StockExchange;
use crate::raft::PackedCommand;
use crate::shard::{Addressed, Outcome, Reply, Statement};

impl StockExchange {
    /// Replaces the refusal of a change whose line could not borrow in time by a retryable one.
    pub(super) fn unless_change(&self, addressed: &Addressed, refusal: Reply) -> Reply {
        if change_in(&addressed.statement).is_none() {
            return refusal;
        }
        Reply { outcome: Outcome::Answered(Answer::Refused(Refusal::StockMoving)), ..refusal }
    }
}

/// Returns a final change with the finding that no bucket can help the line of its `refusal`.
pub(super) fn as_exhausted(addressed: &Addressed, refusal: &Refusal) -> Option<Addressed> {
    let change = change_in(&addressed.statement).filter(|change| change.is_final)?;
    let exhausted = ChangeOrder { exhausted: Some(refusal.dry_line()?), ..change.clone() };
    let statement = Command::ChangeOrder(Box::new(exhausted)).into();
    Some(Addressed { statement, ..addressed.clone() })
}

fn change_in(statement: &Statement) -> Option<&ChangeOrder> {
    let Statement::Command(PackedCommand::Other(command)) = statement else { return None };
    let Command::ChangeOrder(change) = &**command else { return None };
    Some(change)
}
