//! Records a webhook's progress.

use super::prelude::*;
use crate::cluster::webhooks::{WebhookProgress, WebhookRecord};

/// The sender's report (shard 0). It is ignored if the webhook has changed since the sender read
/// it, or if its cursor is behind the stored one on any shard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WebhookReached {
    pub generation: u64,
    pub progress: WebhookProgress,
}

impl Handler for WebhookReached {
    type Plan = (usize, WebhookRecord);

    fn destination(_: &Self) -> Destination<'_> {
        Destination::Shard(ROSTER_SHARD)
    }

    fn check(report: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        let WebhookReached { generation, progress } = report;
        let found = ledger.find_webhook(|hook| {
            hook.generation == *generation
                && hook.progress != *progress
                && progress.cursor.covers(&hook.progress.cursor)
        });
        let Some((position, hook)) = found else { return answer_now(Answer::Noted) };
        Ok((position, WebhookRecord { progress: progress.clone(), ..hook.clone() }))
    }

    fn apply(_: &Self, (position, hook): Self::Plan, ledger: &mut Ledger) -> Answer {
        ledger.webhooks.put(&mut ledger.context, position, Some(hook));
        Answer::Noted
    }
}
