//! `holdfast item draw`: shows a draw, sets its value, or prints its key.

use clap::Args;
use holdfast_client::{Client, path_segment};
use http::Method;
use ring::digest::{SHA256, digest};
use serde::Deserialize;
use serde_json::json;

use super::sheet::cells::excerpt;
use crate::CliError;
use crate::output::Console;
use crate::output::format::admitted_share;
use crate::output::stdout;
use crate::request::{item_path, send};
use crate::response::decode;

/// The words that programs print for a missing value, in lower case.
const PLACEHOLDERS: [&str; 13] = [
    "",
    "null",
    "undefined",
    "none",
    "nil",
    "(nil)",
    "(null)",
    "nan",
    "n/a",
    "true",
    "false",
    "-",
    "0x",
];
/// Parts of the error messages of web servers, beacons and command-line tools, in lower case.
const ERROR_PHRASES: [&str; 8] = [
    "error",
    "not found",
    "future beacon",
    "too early",
    "too many requests",
    "bad gateway",
    "unavailable",
    "curl:",
];

#[derive(Debug, Args)]
pub(crate) struct DrawArgs {
    /// The item's id.
    item: String,
    /// Draw: set the value, exactly as the source published it. It cannot be changed afterwards.
    #[arg(long, group = "action")]
    value: Option<String>,
    /// Set the value even if it looks like the output of a failed command, such as `null`.
    #[arg(long, requires = "value")]
    verbatim: bool,
    /// Print only the key, for a CDN worker. Keep it secret until the sale is over.
    #[arg(long, group = "action")]
    key: bool,
    /// Show this buyer's number, and whether the buyer is admitted.
    #[arg(long, group = "action")]
    buyer: Option<String>,
}

#[derive(Deserialize)]
struct DrawOutline {
    value: Option<String>,
    #[serde(default)]
    mark: u64,
}

impl DrawArgs {
    pub(super) async fn run(self, client: &Client, console: Console) -> Result<(), CliError> {
        let path = item_path(&self.item, "/draw");
        if self.key {
            stdout::keep_private("the draw's key")?;
            let draw = send(client, Method::POST, &format!("{path}/key"), None).await?;
            let key: String = decode(&draw["key"])?;
            console.report(&draw, || key);
            return Ok(());
        }
        let draw = if let Some(value) = self.value {
            // `$(cat FILE)` keeps a byte order mark and a carriage return.
            let value = value.trim_start_matches('\u{feff}').trim_ascii();
            if let Some(cause) = mistake(value).filter(|_| !self.verbatim) {
                return Err(CliError::Usage(format!(
                    "--value {} {cause}.\nA draw is final, so nothing was set. If the source \
                     published exactly this text, add --verbatim",
                    excerpt(value)
                )));
            }
            send(client, Method::POST, &path, Some(&json!({"value": value}))).await?
        } else {
            let buyer = self.buyer.map(|buyer| format!("&buyer={}", path_segment(&buyer)));
            let buyer = buyer.unwrap_or_default();
            client.get(&format!("{path}?consistency=leader{buyer}")).await?.body
        };
        console.object(&draw);
        if let DrawOutline { value: Some(_), mark } = decode(&draw)? {
            let share = admitted_share(mark);
            console.message(&format!("the mark admits {share} of all buyers"));
        } else {
            console.message("nobody can buy yet: publish the commitment, then draw with --value");
        }
        Ok(())
    }
}

/// Parses the source of a draw, which is as final as its value.
pub(super) fn source(text: &str) -> Result<String, &'static str> {
    if is_placeholder(text) {
        return Err("stands for a missing value. Describe where the random value is published");
    }
    Ok(text.to_owned())
}

fn is_placeholder(text: &str) -> bool {
    PLACEHOLDERS.iter().any(|word| text.trim().eq_ignore_ascii_case(word))
}

/// Returns the sign that a value comes from a failed command, as a sentence without its subject.
fn mistake(value: &str) -> Option<&'static str> {
    let lower = value.to_ascii_lowercase();
    let is_hash_of = |input: &str| {
        let hash = digest(&SHA256, input.as_bytes());
        lower.contains(&String::from_iter(hash.as_ref().iter().map(|byte| format!("{byte:02x}"))))
    };
    Some(if is_placeholder(value) {
        "stands for a missing value: check the command that fetched it. An answer of drand's v2 \
         API has no `randomness`; use the SHA-256 of the bytes of its `signature`"
    } else if ["", "\n", "null", "null\n"].into_iter().any(is_hash_of) {
        "is the SHA-256 of a missing value: the command before the hash has failed"
    } else if value.ends_with(" -") || value.ends_with(" *-") || lower.contains("(stdin)") {
        "includes the file name that the hash program prints: pass only the digits"
    } else if value.starts_with(['"', '\'']) {
        "includes quotation marks: use `jq -r`"
    } else if value.starts_with(['$', '%', '`']) || value.starts_with("{{") {
        "is a variable that was not expanded"
    } else if value.starts_with(['{', '[', '<']) || value.contains('\n') {
        "is a whole response or a placeholder: pass only the random value"
    } else if ERROR_PHRASES.iter().any(|phrase| lower.contains(phrase)) {
        "is an error message: check the command that fetched it"
    } else {
        return None;
    })
}
