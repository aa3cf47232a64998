//! Appends to the audit log. The access revision does not change.

use super::prelude::*;
use crate::cluster::access::*;

/// Appends actions (shard 0). A retry must carry the same actions: the first identifies them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordActions(pub Vec<ActionRecord>);

impl Handler for RecordActions {
    type Plan = ();

    fn destination(_: &Self) -> Destination<'_> {
        Destination::Shard(ROSTER_SHARD)
    }

    fn check(RecordActions(actions): &Self, ledger: &Ledger) -> Checked<()> {
        ledger.check_shard(ROSTER_SHARD)?;
        for action in actions {
            validate::reference("tenant", action.tenant.as_deref())?;
            let fits = action.actor.len() <= ACTOR_BYTES_MAX
                && action.call.len().max(action.detail.len()) <= ACTION_TEXT_BYTES_MAX;
            require(fits, "action", "is too long")?;
        }
        if actions.first().is_none_or(|first| ledger.access.actions.iter().any(|old| old == first))
        {
            return answer_now(Answer::Noted);
        }
        Ok(())
    }

    fn apply(RecordActions(actions): &Self, (): (), ledger: &mut Ledger) -> Answer {
        let Ledger { access, context, .. } = ledger;
        let mut number = access.header.get().actions;
        for action in actions {
            number = number.saturating_add(1);
            access.actions.put(context, action_position(number), action.clone());
        }
        access.header.update(context, |header| header.actions = number);
        Answer::Noted
    }
}
