//! Ends a key that a dormant bucket has referred. The released `Void` has no room for a referral.

use super::final_end::KeyEnd;
use super::prelude::*;
use crate::holds::hold::grant::KeyLocation;

/// Acts and answers as the command of its verdict would in bucket 0.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndReferred {
    pub(crate) void: Void,
    pub(crate) verdict: KeyVerdict,
    pub(crate) referral: Referral,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum KeyVerdict {
    Void,
    FinalVoid,
    Refund,
}

impl Handler for EndReferred {
    type Plan = KeyLocation;

    fn destination(end: &Self) -> Destination<'_> {
        Destination::Home(end.void.scope.name.borrowed())
    }

    fn scope(end: &Self) -> Scope<'_> {
        Void::scope(&end.void)
    }

    fn check(end: &Self, ledger: &Ledger) -> Checked<KeyLocation> {
        let (location, ..) = end.void.locate(ledger, &[end.referral])?;
        if location.sequence.is_some() {
            end.plain().check(ledger)?;
        }
        Ok(location)
    }

    fn apply(end: &Self, location: KeyLocation, ledger: &mut Ledger) -> Answer {
        if location.sequence.is_some() {
            return end.plain().execute(ledger);
        }
        let answer = Void::apply(&end.void, location, ledger);
        if end.verdict != KeyVerdict::Void
            && let Some(at) = end.void.unkept(ledger)
        {
            ledger.keep_verdict(at);
        }
        answer
    }
}

impl EndReferred {
    /// Returns the command without the referral, which a key with a record does not need.
    pub(crate) fn plain(&self) -> Command {
        let void = self.void.clone();
        match self.verdict {
            KeyVerdict::Void => Command::Void(void),
            KeyVerdict::FinalVoid => Command::FinalVoid(void),
            KeyVerdict::Refund => Command::RecordRefund(RecordRefund { scope: void.scope }),
        }
    }
}
