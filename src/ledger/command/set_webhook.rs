//! Creates a webhook or replaces its settings.

use super::prelude::*;
use crate::cluster::webhooks::*;
use crate::events::{ALL_TENANTS, ALL_TENANTS_SINCE, EventCursor};

/// Sets a webhook (shard 0). The node checks the URL's origin, which is not replicated state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetWebhook {
    /// A random number, by which the command also recognises its own effect.
    pub generation: u64,
    pub spec: WebhookSpec,
    /// `None` keeps the secret.
    pub secret_version: Option<u32>,
    /// The cursor of a new webhook.
    pub start: EventCursor,
    /// Whether an existing webhook moves to `start` too.
    pub moves_cursor: bool,
}

/// The outcome of a [`SetWebhook`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum WebhookReply {
    Stored(Box<WebhookRecord>),
    TooMany,
}

impl Handler for SetWebhook {
    type Plan = (usize, WebhookRecord);

    fn since(set: &Self) -> SchemaVersion {
        if set.spec.tenant == ALL_TENANTS { ALL_TENANTS_SINCE } else { SchemaVersion(5) }
    }

    fn destination(_: &Self) -> Destination<'_> {
        Destination::Shard(ROSTER_SHARD)
    }

    fn check(set: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        ledger.check_shard(ROSTER_SHARD)?;
        let WebhookSpec { tenant, name, url, item, types } = &set.spec;
        if tenant != ALL_TENANTS {
            validate::name("tenant", tenant)?;
        }
        validate::name("name", name)?;
        let fits = |text: &str| text.len() <= WEBHOOK_TEXT_BYTES_MAX;
        require(fits(url), "url", "is too long")?;
        require(item.as_deref().is_none_or(fits), "item", "is too long")?;
        require(types.as_deref().is_none_or(fits), "type", "is too long")?;
        match ledger.find_webhook(|hook| hook.spec.is_named(tenant, name)) {
            Some((_, old)) if old.generation == set.generation => answer_now(stored(old.clone())),
            Some((position, old)) => Ok((position, set.replacing(old)?)),
            None => Ok((free_position(tenant, ledger)?, set.created())),
        }
    }

    fn apply(_: &Self, (position, hook): Self::Plan, ledger: &mut Ledger) -> Answer {
        ledger.webhooks.put(&mut ledger.context, position, Some(hook.clone()));
        stored(hook)
    }
}

impl SetWebhook {
    pub fn created(&self) -> WebhookRecord {
        WebhookRecord {
            id: WebhookId(self.generation),
            generation: self.generation,
            spec: self.spec.clone(),
            secret_version: self.secret_version.unwrap_or(1),
            previous_secret_version: None,
            progress: WebhookProgress::at(self.start.clone()),
        }
    }

    fn replacing(&self, old: &WebhookRecord) -> Checked<WebhookRecord> {
        let secret_version = self.secret_version.unwrap_or(old.secret_version);
        if secret_version < old.secret_version {
            return invalid("secret_version", &format!("must be at least {}", old.secret_version));
        }
        let rotated = (secret_version > old.secret_version).then_some(old.secret_version);
        let previous_secret_version = rotated.or(old.previous_secret_version);
        let mut hook =
            WebhookRecord { id: old.id, secret_version, previous_secret_version, ..self.created() };
        if !self.moves_cursor {
            hook.progress = WebhookProgress { failures: 0, ..old.progress.clone() };
        }
        Ok(hook)
    }
}

fn free_position(tenant: &str, ledger: &Ledger) -> Checked<usize> {
    let position = ledger.webhooks.iter().take_while(|hook| hook.is_some()).count();
    let of_tenant = ledger.webhooks().filter(|hook| hook.spec.tenant == tenant).count();
    if position >= WEBHOOKS_MAX || of_tenant >= TENANT_WEBHOOKS_MAX {
        return answer_now(Answer::Webhook(WebhookReply::TooMany));
    }
    Ok(position)
}

fn stored(hook: WebhookRecord) -> Answer {
    Answer::Webhook(WebhookReply::Stored(Box::new(hook)))
}
