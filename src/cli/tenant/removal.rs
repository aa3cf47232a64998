//! `holdfast tenant delete` and `tenant free`.

use clap::Args;
use holdfast_client::Client;
use holdfast_server::runtime::now;
use http::{Method, StatusCode};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::tenant_path;
use crate::access::report_change;
use crate::output::advice::shell_quote;
use crate::output::format::counted;
use crate::output::{Console, progress, prompt};
use crate::request::{fetch_as, repeatable, send};
use crate::response::decode;
use crate::{CliError, GlobalArgs};

#[derive(Debug, Args)]
pub(crate) struct TenantDeleteArgs {
    /// The tenant.
    name: String,
    /// Delete it although units are held or left to ship.
    #[arg(long)]
    erase_sales: bool,
    /// Do not ask. A script needs this.
    #[arg(long, short)]
    yes: bool,
}

#[derive(Debug, Args)]
pub(crate) struct TenantFreeArgs {
    /// The tenant.
    name: String,
    /// Do not ask. A script needs this.
    #[arg(long, short)]
    yes: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct TenantStock {
    items: usize,
    held: u64,
    sold: u64,
    to_ship: u64,
}

impl TenantDeleteArgs {
    pub(super) async fn run(self, global: &GlobalArgs) -> Result<(), CliError> {
        let client = global.bulk_client()?;
        let console = global.console();
        let name = &self.name;
        if !self.yes {
            let TenantStock { items, held, sold, to_ship } =
                fetch_as(&client, &tenant_path(name)).await?;
            let question = format!(
                "The tenant has {}. Its units: {held} held, and {sold} sold with {to_ship} left to \
                 ship.\nDeleting is final. To keep a copy, run `holdfast tenant export {} --to \
                 DIR` first.\nDelete {name:?}?",
                counted(items, "item"),
                shell_quote(name),
            );
            prompt::confirm(console, &question)?;
        }
        let done = repeatable(self.delete(&client)).await??;
        console.report(&done, || {
            format!("{name:?} is deleted. Its name answers 403 until it is freed")
        });
        Ok(())
    }

    /// Repeats the call until it is complete, for as long as items are erased.
    async fn delete(&self, client: &Client) -> Result<Value, CliError> {
        let path = format!("{}?erase_sales={}", tenant_path(&self.name), self.erase_sales);
        let spinner = progress::spinner("deleting");
        let mut fewest = usize::MAX;
        let mut until = client.deadline();
        loop {
            let answer =
                client.send(Method::DELETE, &path, None::<&Value>, None, client.deadline()).await?;
            if answer.status != StatusCode::ACCEPTED {
                return Ok(answer.body);
            }
            let left: usize = decode(&answer.body["items_left"])?;
            if left < fewest {
                fewest = left;
                until = client.deadline();
                spinner.set_message(format!("deleting {}", counted(left, "item")));
            } else if now() >= until {
                return Err(CliError::Unavailable(format!(
                    "the tenant's name is barred, but the deletion has stalled at {}. Check \
                     `holdfast status`, and run the command again",
                    counted(left, "item")
                )));
            }
        }
    }
}

impl TenantFreeArgs {
    pub(super) async fn run(self, client: &Client, console: Console) -> Result<(), CliError> {
        let name = &self.name;
        if !self.yes {
            let question = format!(
                "A late payment callback for the old tenant would find no order, and its shop \
                 would refund it.\nFree {name:?}?"
            );
            prompt::confirm(console, &question)?;
        }
        let change =
            send(client, Method::POST, &format!("{}/free", tenant_path(name)), None).await?;
        report_change(console, &change, &format!("the name {name:?} is free"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::response::fixtures::assert_documented;

    #[test]
    fn responses_are_read_by_their_documented_members() {
        assert_documented::<TenantStock>("Tenant");
    }
}
