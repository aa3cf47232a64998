//! `holdfast webhook`: sets, lists and removes a tenant's webhooks.

use clap::{Args, Subcommand};
use holdfast_client::path_segment;
use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::output::format::or_blank;
use super::output::{prompt, stdout, table};
use super::request::{find, note_unknown_item, send};
use super::response::decode;
use super::{CliError, GlobalArgs};

const WEBHOOKS: &str = "/v1/webhooks";

#[derive(Debug, Subcommand)]
pub(super) enum WebhookVerb {
    /// Create or change a webhook, and print its secret.
    #[command(after_help = "Examples:
  holdfast webhook set orders https://shop.example.com/in --type hold > secret
  holdfast webhook set orders --rotate > secret
  holdfast webhook set orders --after oldest")]
    Set(WebhookArgs),
    /// List the webhooks with their lag and last status.
    #[command(after_help = "Example:
  holdfast webhook list")]
    List,
    /// Remove a webhook, with its secret and position.
    #[command(after_help = "Example:
  holdfast webhook remove orders --yes")]
    Remove {
        /// The webhook's name.
        name: String,
        /// Do not ask. A script needs this.
        #[arg(long, short)]
        yes: bool,
    },
}

#[derive(Debug, Args)]
pub(super) struct WebhookArgs {
    /// The webhook's name.
    name: String,
    /// The receiver's URL, with an origin in `events.webhook_origins`. With it, the filters are
    /// replaced too; without it, only the given options change.
    receiver: Option<String>,
    /// Send only this item's events.
    #[arg(long)]
    item: Option<String>,
    /// Send only these types or groups, separated by commas.
    #[arg(long = "type", value_name = "TYPE")]
    types: Option<String>,
    /// Continue from a cursor, `now` or `oldest`. Default: the present position; now if new.
    #[arg(long, value_name = "CURSOR")]
    after: Option<String>,
    /// Make a new secret. The previous one also signs, until the next rotation.
    #[arg(long, conflicts_with = "receiver")]
    rotate: bool,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct WebhookView {
    name: String,
    url: String,
    item: Option<String>,
    #[serde(rename = "type")]
    types: Option<String>,
    secret_version: u64,
    state: String,
    detail: Option<String>,
    cursor: String,
    lag_ms: u64,
    last_status: Option<u16>,
    /// Only the response to a change has it.
    secret: String,
}

impl WebhookVerb {
    /// Asks before a webhook is removed.
    pub(super) async fn confirm(&self, global: &GlobalArgs) -> Result<(), CliError> {
        if let WebhookVerb::Remove { name, yes: false } = self
            && let Some(hook) = find(&global.client()?, &path_of(name)).await?
        {
            let WebhookView { cursor, .. } = decode(&hook)?;
            let question = format!(
                "Removing {name:?} drops its secret, and the events after cursor {cursor} are \
                 never delivered.\nRemove {name:?}?"
            );
            return prompt::confirm(global.console(), &question);
        }
        Ok(())
    }

    pub(super) async fn run(self, global: GlobalArgs) -> Result<(), CliError> {
        match self {
            WebhookVerb::Set(arguments) => arguments.set(&global).await,
            WebhookVerb::List => list(&global).await,
            WebhookVerb::Remove { name, .. } => {
                let gone = send(&global.client()?, Method::DELETE, &path_of(&name), None).await?;
                let WebhookView { name, .. } = decode(&gone)?;
                global.console().report(&gone, || format!("removed webhook {name}"));
                Ok(())
            }
        }
    }
}

impl WebhookArgs {
    async fn set(self, global: &GlobalArgs) -> Result<(), CliError> {
        let client = global.client()?;
        let console = global.console();
        stdout::keep_private("the webhook's secret")?;
        let path = path_of(&self.name);
        let old = match self.receiver {
            Some(url) => WebhookView { url, ..WebhookView::default() },
            None => decode(&client.get(&path).await?.body)?,
        };
        let body = json!({
            "url": old.url,
            "item": self.item.as_deref().or(old.item.as_deref()),
            "type": self.types.as_deref().or(old.types.as_deref()),
            "after": self.after,
            "secret_version": self.rotate.then(|| old.secret_version + 1),
        });
        let saved = send(&client, Method::PUT, &path, Some(&body)).await.inspect_err(|_| {
            if self.rotate {
                console.message("check the secret's version in `webhook list` before you retry");
            }
        })?;
        let hook: WebhookView = decode(&saved)?;
        console.report(&saved, || hook.secret.clone());
        console.message(&format!("webhook {} sends to {}", hook.name, hook.url));
        if let Some(item) = &self.item {
            note_unknown_item(&client, console, item).await;
        }
        Ok(())
    }
}

/// Lets a webhook go on with the oldest events that the cluster has, and keeps its secret.
pub(super) async fn restart(global: &GlobalArgs, tenant: &str, name: &str) -> Result<(), CliError> {
    let client = GlobalArgs { tenant: Some(tenant.to_owned()), ..global.clone() }.client()?;
    let old: WebhookView = decode(&client.get(&path_of(name)).await?.body)?;
    let body = json!({"url": old.url, "item": old.item, "type": old.types, "after": "oldest"});
    send(&client, Method::PUT, &path_of(name), Some(&body)).await?;
    let text = || format!("webhook {name:?} of tenant {tenant} is active");
    global.console().report(&json!({"tenant": tenant, "webhook": name}), text);
    Ok(())
}

async fn list(global: &GlobalArgs) -> Result<(), CliError> {
    let console = global.console();
    let response = global.client()?.get(WEBHOOKS).await?.body;
    let webhooks: Vec<WebhookView> = decode(&response["webhooks"])?;
    let columns =
        ["name", "url", "item", "type", "secret_version", "state", "lag_ms", "last_status"];
    let mut rows = table(&columns);
    for hook in &webhooks {
        rows.add_row([
            hook.name.clone(),
            hook.url.clone(),
            or_blank(hook.item.as_ref()),
            or_blank(hook.types.as_ref()),
            hook.secret_version.to_string(),
            hook.state.clone(),
            hook.lag_ms.to_string(),
            or_blank(hook.last_status),
        ]);
    }
    console.data(&response, || rows);
    for hook in webhooks {
        if let Some(detail) = hook.detail {
            console.message(&format!("{}: {detail}", hook.name));
        }
    }
    Ok(())
}

fn path_of(name: &str) -> String {
    format!("{WEBHOOKS}/{}", path_segment(name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::response::fixtures::assert_documented;

    #[test]
    fn responses_are_read_by_their_documented_members() {
        assert_documented::<WebhookView>("WebhookWithSecret");
    }
}
