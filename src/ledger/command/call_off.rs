//! Releases an unpaid hold, cart or order with a cancelled item (`shop/cancellation.rs`).

use super::prelude::*;
use crate::shop::cancellation::CalledOff;

/// Releases a hold unless it has a verdict. The leader of the cancelled item's bucket sends it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallOff {
    pub hold: HoldId,
    /// The cancelled item, which may be unknown to the hold's shard.
    pub item: ItemName,
    /// The number of the line or part with that item.
    pub line: Option<u8>,
}

impl Handler for CallOff {
    type Plan = (RecordAddress, CalledOff);

    fn destination(call: &Self) -> Destination<'_> {
        Destination::of_hold(&call.hold, &call.item.tenant)
    }

    fn check(call: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        validate::item_name(call.item.borrowed())?;
        let hold = ledger.hold(&call.hold, &call.item.tenant)?;
        // An expired hold may have a substitute, which only its own calls take into account.
        if !hold.record.is_unpaid() || !hold.record.status_at(ledger.now().0).is_live() {
            return answer_now(Answer::Noted);
        }
        Ok((hold.address(), CalledOff::of(&hold.record, &call.item.item, call.line)))
    }

    fn apply(_: &Self, (at, cause): Self::Plan, ledger: &mut Ledger) -> Answer {
        ledger.call_off(at, &cause);
        Answer::Settled
    }
}
