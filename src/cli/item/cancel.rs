//! `holdfast item cancel`: says what a cancellation ends, asks, and waits until it is complete.

use clap::Args;
use holdfast_client::Client;
use holdfast_server::runtime::{now, sleep};
use http::{Method, StatusCode};
use serde_json::{Value, json};

use super::ending::{bundles_with, some_of};
use super::mode::REPEAT_PAUSE;
use super::outline::read_stock;
use super::sales::PaidOrders;
use crate::CliError;
use crate::output::advice::shell_quote;
use crate::output::format::counted;
use crate::output::{Console, escape_controls, progress, prompt};
use crate::request::{item_path, repeatable};

#[derive(Debug, Args)]
pub(crate) struct CancelArgs {
    /// The item's id.
    item: String,
    /// Show what the cancellation would end, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask. A script needs this.
    #[arg(long, short)]
    yes: bool,
}

impl CancelArgs {
    pub(super) async fn run(self, client: &Client, console: Console) -> Result<(), CliError> {
        let item = &self.item;
        if self.dry_run {
            let (plan, text) = self.survey(client).await?;
            console.report(&plan, || format!("{text}\nThis was a dry run: nothing was changed."));
            return Ok(());
        }
        // With --yes, no survey delays the end of the sale.
        if !self.yes {
            let question = format!(
                "Cancelling is final. To stop selling for a while, use `holdfast item pause`.\n\
                 Cancel {item:?}?"
            );
            prompt::require_terminal(console, &question)?;
            console.message(&self.survey(client).await?.1);
            prompt::confirm(console, &question)?;
        }
        repeatable(self.cancel(client)).await??;
        let PaidOrders { orders, units } =
            PaidOrders::of(client, item).await.inspect_err(|_| {
                console.message("the item is cancelled, but its paid orders could not be counted");
            })?;
        let done =
            json!({"item": item, "cancelled": true, "paid_orders": orders, "paid_units": units});
        console.report(&done, || {
            format!(
                "{item:?} is cancelled, and its unpaid orders are released.\n{}",
                paid(orders, units)
            )
        });
        if orders > 0 {
            let item = shell_quote(item);
            console.message(&format!("list them:   holdfast item sales {item}"));
            console.message(&format!("return them: holdfast item return {item}"));
        }
        Ok(())
    }

    /// Returns the effects of a cancellation, for programs and for people.
    async fn survey(&self, client: &Client) -> Result<(Value, String), CliError> {
        let item = &self.item;
        let PaidOrders { orders, units } = PaidOrders::of(client, item).await?;
        let stock = read_stock(client, item).await?;
        let bundles = bundles_with(client, item).await?;
        let waiting = stock.waiting_holds.unwrap_or(0);
        let held = counted(stock.held as usize, "held unit");
        let mut effects =
            vec![format!("It has {held}. Every unpaid order with it ends, with all its lines.")];
        if waiting > 0 {
            effects.push(format!("It has {}. All waits end.", counted(waiting as usize, "wait")));
        }
        if !bundles.is_empty() {
            effects.push(format!("These bundles with it stop selling: {}.", some_of(&bundles)));
        }
        effects.push(paid(orders, units));
        let plan = json!({
            "item": item, "dry_run": true, "held": stock.held, "waiting_holds": waiting,
            "bundles": bundles, "paid_orders": orders, "paid_units": units,
        });
        Ok((plan, escape_controls(&format!("Cancelling {item:?}:\n- {}", effects.join("\n- ")))))
    }

    /// Repeats the call until it is complete, for as long as the held units fall.
    async fn cancel(&self, client: &Client) -> Result<(), CliError> {
        let path = item_path(&self.item, "/cancel");
        let post = || client.send(Method::POST, &path, None::<&Value>, None, client.deadline());
        let spinner = progress::spinner("cancelling");
        let mut status = post().await?.status;
        let mut fewest = u64::MAX;
        let mut until = client.deadline();
        while status == StatusCode::ACCEPTED {
            if let Ok(stock) = read_stock(client, &self.item).await
                && stock.held < fewest
            {
                fewest = stock.held;
                until = client.deadline();
                spinner.set_message(format!("releasing {}", counted(fewest as usize, "held unit")));
            }
            if now() >= until {
                return Err(unfinished());
            }
            sleep(REPEAT_PAUSE).await;
            // The cancellation is stored, so the failure of a repetition is no refusal.
            status = post().await.map_err(|_| unfinished())?.status;
        }
        Ok(())
    }
}

fn paid(orders: usize, units: u64) -> String {
    let units = counted(units as usize, "unit");
    format!("It has {} with {units}. Only the shop can refund them.", counted(orders, "paid order"))
}

fn unfinished() -> CliError {
    CliError::Unavailable(
        "the cancellation is stored, but is not complete on every shard, so some unpaid orders may \
         still sell. It continues by itself: check `holdfast status`, and run the command again"
            .to_owned(),
    )
}
