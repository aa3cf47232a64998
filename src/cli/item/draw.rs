//! `holdfast item draw`: shows a draw, sets its value, or prints its key.

use clap::Args;
use http::Method;
use serde_json::json;

use crate::cli::CliError;
use crate::cli::json::JsonFields;
use crate::cli::output::Console;
use crate::cli::output::format::admitted_share;
use crate::cli::request::{item_path, send};
use crate::client::{Client, path_segment};

#[derive(Debug, Args)]
pub(in crate::cli) struct DrawArgs {
    /// The item's id.
    item: String,
    /// Draw: set the value, exactly as the source published it. It cannot be changed afterwards.
    #[arg(long, group = "action")]
    value: Option<String>,
    /// Print only the key, for a CDN worker. Keep it secret until the sale is over.
    #[arg(long, group = "action")]
    key: bool,
    /// Show this buyer's number, and whether the buyer is admitted.
    #[arg(long, group = "action")]
    buyer: Option<String>,
}

impl DrawArgs {
    pub(super) async fn run(self, client: &Client, console: Console) -> Result<(), CliError> {
        let path = item_path(&self.item, "/draw");
        if self.key {
            let draw = send(client, Method::POST, &format!("{path}/key"), None).await?;
            console.report(&draw, || draw.text("key").to_owned());
            return Ok(());
        }
        let draw = if let Some(value) = self.value {
            // `$(cat FILE)` keeps a byte order mark and a carriage return.
            let body = json!({"value": value.trim_start_matches('\u{feff}').trim_ascii()});
            send(client, Method::POST, &path, Some(&body)).await?
        } else {
            let buyer = self.buyer.map(|buyer| format!("&buyer={}", path_segment(&buyer)));
            let buyer = buyer.unwrap_or_default();
            client.get(&format!("{path}?consistency=leader{buyer}")).await?.body
        };
        console.object(&draw);
        if draw.has("value") {
            let share = admitted_share(draw.count("mark"));
            console.message(&format!("the mark admits {share} of all buyers"));
        } else {
            console.message("nobody can buy yet: publish the commitment, then draw with --value");
        }
        Ok(())
    }
}
