//! A *final* release or void: its key is remembered for a retention of sales from now on, so a
//! refund may follow. Before `Rule::EndedKeyIsKept`, no other end outlasted its receipts.
//!
//! Both also make an earlier release or void final. The end of an order is always final.

use super::prelude::*;
use crate::holds::bucket::retention::KeptUntil;
use crate::holds::hold::transitions::HoldRef;
use crate::holds::record::RecordStatus;

/// A command that can end a key.
pub(crate) trait KeyEnd: Handler + Sized {
    fn record<'a>(&self, ledger: &'a Ledger) -> Option<HoldRef<'a>>;

    /// Returns the key's record if that has ended, and would be forgotten with its receipts.
    fn unkept(&self, ledger: &Ledger) -> Option<RecordAddress> {
        let hold = self.record(ledger)?;
        let has_ended = matches!(hold.record.status, RecordStatus::Released | RecordStatus::Voided);
        if !has_ended {
            return None;
        }
        let is_kept = hold.bucket.keeps_every_key() || hold.record.parts.has::<KeptUntil>();
        if is_kept { None } else { Some(hold.address()) }
    }
}

impl KeyEnd for Release {
    fn record<'a>(&self, ledger: &'a Ledger) -> Option<HoldRef<'a>> {
        ledger.hold(&self.hold, &self.tenant).ok()
    }
}

impl KeyEnd for Void {
    fn record<'a>(&self, ledger: &'a Ledger) -> Option<HoldRef<'a>> {
        ledger.hold_of_key(self.scope.borrowed()).ok()?
    }
}

/// The handler of both commands.
pub(crate) struct FinalEnd;

impl<End: KeyEnd> Handler<End> for FinalEnd {
    type Plan = ();

    fn destination(end: &End) -> Destination<'_> {
        End::destination(end)
    }

    fn scope(end: &End) -> Scope<'_> {
        End::scope(end)
    }

    fn check(end: &End, ledger: &Ledger) -> Checked<()> {
        End::check(end, ledger).map(drop).or_else(|answer| {
            let is_replay = !matches!(*answer, Answer::Refused(_));
            if is_replay && end.unkept(ledger).is_some() { Ok(()) } else { Err(answer) }
        })
    }

    fn apply(end: &End, (): (), ledger: &mut Ledger) -> Answer {
        let answer = End::execute(end, ledger);
        if let Some(at) = end.unkept(ledger) {
            ledger.keep_verdict(at);
        }
        answer
    }
}

impl Void {
    /// Returns the plain or the final command.
    pub fn command(self, is_final: bool) -> Command {
        if is_final { Command::FinalVoid(self) } else { Command::Void(self) }
    }
}

impl Command {
    /// Returns the void, and whether it is final, if the command is one.
    pub fn voiding(&self) -> Option<(&Void, bool)> {
        let (Command::Void(void) | Command::FinalVoid(void)) = self else { return None };
        Some((void, matches!(self, Command::FinalVoid(_))))
    }
}
