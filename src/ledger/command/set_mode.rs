//! Pauses, resumes or closes an item.
//!
//! Closing is final, and allows nothing that a pause before it refused.
//!
//! `Open` also ends a pause caused by a broken invariant, provided that the
//! invariant holds again; a closed item stays closed.

use super::prelude::*;
use crate::entry::finish::is_conserved;

/// Pauses, resumes or closes an item.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetMode {
    /// The item.
    pub name: ItemName,
    /// The new mode. `Open` also ends a pause for a broken invariant, if the invariant holds again.
    pub mode: Mode,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct ModePlan {
    item: ItemRef,
    mode: Mode,
    broken: bool,
}

impl Handler for SetMode {
    type Plan = ModePlan;

    fn destination(set: &Self) -> Destination<'_> {
        Destination::Home(set.name.borrowed())
    }

    fn scope(set: &Self) -> Scope<'_> {
        Scope::Item(set.name.borrowed())
    }

    fn check(set: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        let (key, item) = ledger.item_at_home(&set.name)?;
        let record = &item.record;
        let deleting = record.home.as_ref().is_some_and(|home| home.deleting.is_some());
        if deleting {
            return refuse(Refusal::UnderWay { operation: Operation::Deletion });
        }
        let opens = set.mode == Mode::Open;
        let closed = record.mode == Mode::Closed;
        let broken = record.invariant_broken
            && !(opens && ledger.buckets_of(key).all(|bucket| is_conserved(bucket, item)));
        let copy_broken = |home: &HomeRecord| home.copies.iter().any(|copy| copy.broken);
        let repairs = broken != record.invariant_broken
            || (opens && record.home.as_ref().is_some_and(copy_broken));
        let known = record.mode == set.mode || (opens && record.invariant_broken && closed);
        if known && !repairs {
            return ledger.item_unchanged(key);
        }
        if closed && !repairs {
            return refuse(Refusal::ItemClosed);
        }
        let mode = if closed { Mode::Closed } else { set.mode };
        Ok(ModePlan { item: key, mode, broken })
    }

    fn apply(_: &Self, plan: Self::Plan, ledger: &mut Ledger) -> Answer {
        let reopens = plan.mode == Mode::Open
            && ledger.is_recovered()
            && ledger.follows(Rule::ReopeningIsRemembered);
        let keeps_pause = plan.mode == Mode::Closed && ledger.follows(Rule::CloseKeepsPause);
        if let Some(item) = ledger.touch_item(plan.item) {
            if keeps_pause && item.record.mode == Mode::Paused {
                let mut definition = item.record.definition.to_definition();
                definition.settings.closed_in_pause = true;
                item.define(definition);
            }
            item.record.is_reopened |= reopens;
            item.record.invariant_broken = plan.broken;
            item.record.mode = plan.mode;
            item.revise_copies();
        }
        ledger.schedule_forgetting_of(plan.item);
        ledger.answer_item(plan.item, false, false)
    }
}
