//! Records that every line of an ended cart has acknowledged the end.

use super::prelude::*;
use crate::holds::record::RecordStatus;
use crate::holds::record::cart_parts::CartPart;
use crate::holds::record::parts::OwnedParts;

/// Lets a cart be forgotten and its item be deleted. Callers see no change in the cart.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinesEnded {
    pub shard: ShardId,
    pub cart: HoldId,
    pub tenant: String,
}

impl Handler for LinesEnded {
    type Plan = (RecordAddress, OwnedParts);

    fn destination(ended: &Self) -> Destination<'_> {
        Destination::Shard(ended.shard)
    }

    fn check(ended: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        let hold = ledger.hold(&ended.cart, &ended.tenant)?;
        require(hold.record.status != RecordStatus::Held, "cart", "has not ended")?;
        let Some(cart) = hold.record.parts.get::<CartPart>().filter(|it| !it.lines_ended) else {
            return answer_now(Answer::Noted);
        };
        let parts = hold.record.parts.with(&CartPart { lines_ended: true, ..cart });
        Ok((hold.address(), parts))
    }

    fn apply(_: &Self, (at, parts): Self::Plan, ledger: &mut Ledger) -> Answer {
        ledger.set_parts(at, Some(&parts));
        ledger.schedule_forgetting(at.bucket);
        Answer::Noted
    }
}
