//! `holdfast ready`: a health check for machines and images without `curl`.

use clap::Args;
use futures_util::future::join_all;
use serde_json::json;

use super::output::escape_controls;
use super::{CliError, GlobalArgs};

/// The most characters of a response that a failure repeats.
const REASON_CHARS_MAX: usize = 2_000;

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  holdfast ready --live
  until holdfast ready; do sleep 1; done

Asks each node of --url once. The check needs no token and sends none.")]
pub(super) struct ReadyArgs {
    /// Check only that the process responds (/livez), even without a cluster or a quorum.
    #[arg(long)]
    live: bool,
    /// Pass while at least one shard sells (/readyz?shards=any), as a load balancer should.
    #[arg(long, conflicts_with = "live")]
    any_shard: bool,
}

impl ReadyArgs {
    pub(super) async fn run(self, mut global: GlobalArgs) -> Result<(), CliError> {
        // The file may not exist before the node has started.
        global.credentials.token_file = None;
        let readyz = if self.any_shard { "/readyz?shards=any" } else { "/readyz" };
        let (path, state) = if self.live { ("/livez", "alive") } else { (readyz, "ready") };
        let probes = global.url.iter().map(|url| probe(&global, url, path, state));
        let mut reasons = Vec::new();
        for reason in join_all(probes).await {
            reasons.extend(reason?);
        }
        if !reasons.is_empty() {
            return Err(CliError::Unavailable(escape_controls(&reasons.join("\n"))));
        }
        global.console().report(&json!({ "state": state }), || state.to_owned());
        Ok(())
    }
}

/// Returns whether a body begins with the line by which a node of any release states `state`.
fn says(state: &str, body: &[u8]) -> bool {
    body.split(|byte| *byte == b'\n').next() == Some(state.as_bytes())
}

/// Returns the reason why a node fails the check, or `None` if it passes.
async fn probe(
    global: &GlobalArgs,
    url: &str,
    path: &str,
    state: &str,
) -> Result<Option<String>, CliError> {
    let reason = match global.client_for(&[url.to_owned()])?.probe(path).await {
        Ok(response) if response.status.is_success() && says(state, &response.body) => {
            return Ok(None);
        }
        Ok(response) => {
            let text = String::from_utf8_lossy(&response.body);
            let text: String = text.trim().chars().take(REASON_CHARS_MAX).collect();
            let foreign = " (the answer is not from Holdfast; check the URL and any gateway)";
            let note = if response.status.is_success() { foreign } else { "" };
            format!("{} {text}{note}", response.status.as_u16())
        }
        Err(failure) => failure.to_string(),
    };
    Ok(Some(format!("{url}: {reason}")))
}
