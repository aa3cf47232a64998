//! `holdfast item move`: takes free units from one item and gives them to another, in one entry.

use clap::Args;
use holdfast_client::{CallError, Client, JointAdjustment, Problem};
use serde_json::json;

use super::adjustments::note_losses;
use super::includes::unchanged_parts;
use super::outline::find_item;
use crate::CliError;
use crate::output::{Console, list_in, rows};
use crate::parse::quantity;
use crate::request::{KeyArg, with_key};

#[derive(Debug, Args)]
pub(crate) struct MoveItemArgs {
    /// The item that gives the units. They must be available and on its shelf.
    from: String,
    /// The item that gets them.
    to: String,
    /// Number of units.
    #[arg(long, value_parser = quantity, allow_negative_numbers = true)]
    quantity: u64,
    /// The reason to record on both items.
    #[arg(long, default_value = "move")]
    reason: String,
    #[command(flatten)]
    key: KeyArg,
}

impl MoveItemArgs {
    pub(super) async fn run(self, client: &Client, console: Console) -> Result<(), CliError> {
        if self.from == self.to {
            return Err(CliError::Usage("name two different items".to_owned()));
        }
        let changes = JointAdjustment::moving(&self.from, &self.to, self.quantity, self.reason);
        let key = self.key.or_fresh(client);
        let moving = client.adjust_together(&changes, &key, client.deadline());
        let instead = "take the units out with `holdfast item adjust --only-free`, and then add \
                       them with the same --reason";
        let moved = with_key(&key, moving).await?.map_err(|error| joint_failure(error, instead))?;
        let body = json!(moved);
        console.data(&body, || rows(list_in(&body), &["item", "total", "available"]));
        // Bundles with the same parts share their goods.
        if moved.items.windows(2).any(|ends| ends[0].parts_unchanged != ends[1].parts_unchanged) {
            let ends = moved.items.iter();
            for warning in ends.filter_map(|end| unchanged_parts(&end.item, &end.parts_unchanged)) {
                console.message(&format!("warning: {warning}"));
            }
        }
        if moved.replayed {
            console.message("(already done: nothing was changed now)");
        } else if let Ok(Some(source)) = find_item(client, &self.from).await {
            note_losses(&source, true, console);
        }
        Ok(())
    }
}

/// Converts the failure of a joint adjustment. `instead` is the advice for several shards.
pub(super) fn joint_failure(error: CallError, instead: &str) -> CliError {
    let CallError::Refused(problem) = error else { return error.into() };
    if problem.reason_code() != Some("several-shards") {
        return CliError::Refused(problem);
    }
    let detail =
        format!("this needs homes by tenant, which `holdfast regroup` gives. Here, {instead}.");
    CliError::Refused(Problem { detail, ..problem })
}
