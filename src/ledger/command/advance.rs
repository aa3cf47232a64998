//! Advances ledger time. The entry itself does the work; the command only reports it.

use super::prelude::*;

pub(crate) struct Advance;

impl Handler<()> for Advance {
    type Plan = ();

    fn destination(_: &()) -> Destination<'_> {
        Destination::Unspecified
    }

    fn check(_: &(), _: &Ledger) -> Checked<Self::Plan> {
        Ok(())
    }

    fn apply(_: &(), (): Self::Plan, ledger: &mut Ledger) -> Answer {
        Answer::Advanced { swept: ledger.context.swept }
    }
}
