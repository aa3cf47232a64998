//! Bars a tenant's name, or frees it. Repeating a step has no effect.
//!
//! The tenant's items may be on any shard, and are deleted by their own commands.

use super::prelude::*;
use crate::cluster::access::*;
use crate::events::EventCursor;

/// One step of a tenant's deletion (shard 0). Answers with the revision of the access state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveTenant {
    pub tenant: String,
    pub step: TenantStep,
}

/// A change of a [`TenantStage`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TenantStep {
    Block,
    Unblock,
    /// Also ends the tenant's tokens, limits and webhooks.
    Delete,
    /// Has the end of the deleted tenant's events.
    Free(EventCursor),
}

impl Handler for RemoveTenant {
    type Plan = (usize, TenantRemoval);

    fn destination(_: &Self) -> Destination<'_> {
        Destination::Shard(ROSTER_SHARD)
    }

    fn check(remove: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        ledger.check_shard(ROSTER_SHARD)?;
        validate::name("tenant", &remove.tenant)?;
        let access = &ledger.access;
        let position = access.removals().take_while(|it| it.tenant != remove.tenant).count();
        let first = || TenantRemoval { tenant: remove.tenant.clone(), ..TenantRemoval::default() };
        let mut removal = access.removals.get(position).cloned().unwrap_or_else(first);
        removal.stage = match (&remove.step, removal.stage) {
            (TenantStep::Block, TenantStage::Open) => TenantStage::Blocked,
            (TenantStep::Unblock, TenantStage::Blocked) => TenantStage::Open,
            (TenantStep::Delete, TenantStage::Blocked) => TenantStage::Deleted,
            (TenantStep::Delete, TenantStage::Open) => {
                return invalid("tenant", "was opened again while its deletion began");
            }
            (TenantStep::Free(end), TenantStage::Deleted) => {
                removal.hidden_until = Some(end.clone());
                TenantStage::Open
            }
            _ => return answer_now(Answer::Access(AccessReply::Done(access.mark().revision))),
        };
        require(position < REMOVALS_MAX, "tenant", "cannot be deleted: 65,536 other names were")?;
        Ok((position, removal))
    }

    fn apply(remove: &Self, (position, removal): Self::Plan, ledger: &mut Ledger) -> Answer {
        // A call that was under way at the deletion may have added some since.
        if matches!(remove.step, TenantStep::Delete | TenantStep::Free(_)) {
            ledger.end_rights_of(&removal.tenant);
        }
        let Ledger { access, context, .. } = ledger;
        access.removals.put(context, position, removal);
        Answer::Access(AccessReply::Done(access.revise(context)))
    }
}

impl Ledger {
    /// Revokes a tenant's tokens, and removes its limits and webhooks.
    fn end_rights_of(&mut self, tenant: &str) {
        while let Some((position, _)) = self.find_webhook(|hook| hook.spec.tenant == tenant) {
            self.webhooks.put(&mut self.context, position, None);
        }
        let Ledger { access, context, .. } = self;
        let own =
            access.tokens().enumerate().filter(|(_, it)| it.tenant.as_deref() == Some(tenant));
        for (position, token) in Vec::from_iter(own.map(|(at, token)| (at, token.clone()))) {
            access.tokens.put(
                context,
                position,
                TokenRecord { state: TokenState::Revoked, ..token },
            );
        }
        let limited = access.tenants.iter().position(|record| record.name == tenant);
        if let Some(position) = limited {
            let free = TenantRecord { name: tenant.to_owned(), limits: TenantLimits::default() };
            access.tenants.put(context, position, free);
        }
    }
}
