//! Removes a webhook.

use super::prelude::*;
use crate::cluster::webhooks::WebhookId;

/// Removes a webhook (shard 0) by its id, so that a late copy spares a successor of the same name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveWebhook(pub WebhookId);

impl Handler for RemoveWebhook {
    type Plan = usize;

    fn destination(_: &Self) -> Destination<'_> {
        Destination::Shard(ROSTER_SHARD)
    }

    fn check(RemoveWebhook(id): &Self, ledger: &Ledger) -> Checked<usize> {
        match ledger.find_webhook(|hook| hook.id == *id) {
            Some((position, _)) => Ok(position),
            None => answer_now(Answer::Noted),
        }
    }

    fn apply(_: &Self, position: usize, ledger: &mut Ledger) -> Answer {
        ledger.webhooks.put(&mut ledger.context, position, None);
        Answer::Noted
    }
}
