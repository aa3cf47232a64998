//! Lets a gathering cart expect a line in bucket 0, after a dormant bucket has referred it.
//!
//! That bucket never takes the line's key, so no line is left behind. Without the move, the line
//! would miss its `EndLine`; and a refusal would send a paid buyer away while stock is free.

use super::prelude::*;
use crate::holds::record::cart_parts::{BundleLine, CartPart, LineSite};
use crate::holds::record::parts::OwnedParts;

/// Changes the line's site in its cart, or in the line of its bundle. Answers with that hold.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveLine {
    pub(crate) hold: HoldId,
    pub(crate) tenant: String,
    pub(crate) line: usize,
}

impl Handler for MoveLine {
    type Plan = (RecordAddress, OwnedParts);

    fn destination(moved: &Self) -> Destination<'_> {
        Destination::of_hold(&moved.hold, &moved.tenant)
    }

    fn check(MoveLine { hold, tenant, line }: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        let hold = ledger.hold(hold, tenant)?;
        let record = &hold.record;
        let mut parts = hold.record.parts.owned();
        let bring_home = |site: &mut LineSite| {
            site.shard = ledger.homes().of_item(tenant, site.bucket.home);
            site.bucket.bucket = BucketId(0);
        };
        if let Some(BundleLine::Bundle(mut sites)) = record.parts.get() {
            for part in sites.iter_mut() {
                if usize::from(part.line) == *line {
                    bring_home(&mut part.site);
                }
            }
            parts.set(&BundleLine::Bundle(sites));
        } else if let Some(mut cart) = record.parts.get::<CartPart>()
            && record.is_gathering(ledger.now().0)
        {
            if let Some(site) = cart.terms.sites.get_mut(*line) {
                bring_home(site);
            }
            parts.set(&cart);
        }
        if parts.borrowed() == record.parts {
            ledger.already_done(&hold)
        } else {
            Ok((hold.address(), parts))
        }
    }

    fn apply(_: &Self, (at, parts): Self::Plan, ledger: &mut Ledger) -> Answer {
        ledger.set_parts(at, Some(&parts));
        ledger.answer_at(at, false)
    }
}
