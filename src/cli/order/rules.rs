//! `holdfast order rules`: shows and changes the rules of a tenant's order book.

use clap::Args;
use holdfast_client::api::{HoldRules, LIST_LIMIT_MAX};
use holdfast_client::{Client, OrderRules};
use holdfast_ledger::shop::order::PAYMENT_MS_MAX;
use serde_json::json;

use crate::CliError;
use crate::item::rules::{completed, retention_ms};
use crate::output::Console;
use crate::output::format::{counted, listed};
use crate::parse::whole_ms;
use crate::request::{for_each_listed, repeatable};

const NAMED_ITEMS_MAX: usize = 3;

#[derive(Debug, Args)]
pub(crate) struct OrderRuleArgs {
    /// Default lifetime of an order, in ms. Of an item's rules for holds, only its
    /// max_lifetime_ms binds an order.
    #[arg(long, value_name = "MS", value_parser = whole_ms)]
    ttl_ms: Option<u64>,
    /// Maximum lifetime that a request may ask for, in ms.
    #[arg(long, value_name = "MS", value_parser = whole_ms)]
    max_ttl_ms: Option<u64>,
    /// Maximum number of extensions per order.
    #[arg(long, value_name = "N")]
    max_extends: Option<u32>,
    /// Maximum time from placement to expiry, including extensions and edits, in ms. Each item's
    /// own max_lifetime_ms binds its orders too.
    #[arg(long, value_name = "MS", value_parser = whole_ms)]
    max_lifetime_ms: Option<u64>,
    /// Remember each order and its key for at least this long, like 400d. A paid order also stays
    /// while an item remembers its line. With 0, only the cluster's retention applies. After a
    /// shorter time is set, older orders are filed, or without history forgotten for good.
    #[arg(long, value_name = "TIME", value_parser = retention_ms)]
    sold_retention: Option<u64>,
    /// Let an order keep its units for up to this long while its payment is open, like 14d, despite
    /// any max_lifetime_ms, even an item's. The limit is 60d, and 0 removes the rule.
    #[arg(long, value_name = "TIME", value_parser = payment_ms)]
    hold_for_payment: Option<u64>,
}

impl OrderRuleArgs {
    pub(super) async fn run(self, client: &Client, console: Console) -> Result<(), CliError> {
        let mut book = client.order_book().await?;
        let old = book.hold.clone().unwrap_or_default();
        let OrderRuleArgs { ttl_ms, max_ttl_ms, max_extends, max_lifetime_ms, .. } = self;
        let hold = completed(&HoldRules { ttl_ms, max_ttl_ms, max_extends, max_lifetime_ms }, &old);
        let mut change = OrderRules::default();
        change.hold = (hold != old).then_some(hold);
        change.sold_retention_ms = self.sold_retention;
        change.hold_for_payment_ms = self.hold_for_payment;
        if change != OrderRules::default() {
            book = repeatable(client.put_order_book(&change, client.deadline())).await??;
        }
        console.object(&json!(book));
        let Some(wanted_ms) = [ttl_ms, max_ttl_ms, max_lifetime_ms].into_iter().max().flatten()
        else {
            return Ok(());
        };
        match shorter_items(client, wanted_ms).await {
            Ok(None) => {}
            Ok(Some(items)) => console.message(&format!(
                "warning: an order lasts no longer than the max_lifetime_ms of any of its items. \
                 {items}.\n  to raise an item's: holdfast item set ITEM --max-lifetime-ms \
                 {wanted_ms}\n  to hold units during a payment, whatever the items say: holdfast \
                 order rules --hold-for-payment TIME"
            )),
            Err(error) => {
                console.message(&format!("warning: the items' limits were not checked: {error}"));
            }
        }
        Ok(())
    }
}

/// Names the items whose orders last less than `wanted_ms`, including those yet to be created.
async fn shorter_items(client: &Client, wanted_ms: u64) -> Result<Option<String>, CliError> {
    let mut count = 0;
    let mut named = Vec::new();
    for_each_listed(client, &format!("/v1/items?limit={LIST_LIMIT_MAX}"), async |item| {
        let limit = item["hold"]["max_lifetime_ms"].as_u64().filter(|_| item["state"] != "closed");
        if let Some(ms) = limit.filter(|ms| *ms < wanted_ms) {
            count += 1;
            named.extend((count <= NAMED_ITEMS_MAX).then(|| format!("{} ({ms} ms)", item["item"])));
        }
        Ok(())
    })
    .await?;
    let default_ms = holdfast_ledger::HoldRules::default().lifetime_ms_max;
    let items = counted(count, "item");
    let named = listed(named);
    let causes = [
        (count > 0).then(|| format!("That is shorter for {items}, such as {named}")),
        (default_ms < wanted_ms).then(|| format!("A new item has {default_ms} ms by default")),
    ];
    Ok(causes.into_iter().flatten().reduce(|first, second| format!("{first}. {second}")))
}

fn payment_ms(text: &str) -> Result<u64, String> {
    let rule = "must be 0, or a time with its unit, like 14d, up to 60d";
    retention_ms(text).ok().filter(|ms| *ms <= PAYMENT_MS_MAX).ok_or_else(|| rule.to_owned())
}
