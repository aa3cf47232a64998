//! `holdfast events`: prints events, one a line.

use std::io::Write;
use std::time::Duration;

use clap::Args;
use holdfast_client::{BundlePart, CallError, Client, EventPage, StockCause, path_segment};
use holdfast_ledger::events::{EventCursor, EventKinds};
use holdfast_server::runtime::sleep;
use serde_json::{Value, json};

use super::item::includes::spelled;
use super::order::view::{ORDER_LABEL, as_order, as_row};
use super::output::{cell, list_in};
use super::request::note_unknown_item;
use super::response::decode;
use super::serve::stop_signal;
use super::{CliError, GlobalArgs, members};

/// The longest wait of a request, in ms: half of the client's timeout for an attempt.
const WAIT_MS: u64 = 1_000;
/// The pause after no node has answered.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
const LINE_MEMBERS: [&str; 25] = [
    "id",
    "state",
    "total",
    "bucket",
    "quantity",
    "available",
    "held",
    "sold",
    "shipped",
    "on_hand",
    "allowance",
    "short",
    "returned",
    "after_shipment",
    "restock",
    "parcel",
    "came_back",
    "buyer",
    "reference",
    "cart",
    "replaces",
    "replaced_by",
    "changes",
    "change",
    "ships",
];

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  holdfast events --item ticket-1
  holdfast events --after now --type hold.confirmed --follow --json
  holdfast events --tenant '*' --follow

With --json each line is a CloudEvent. At the end, stderr shows the cursor to continue from.")]
pub(super) struct EventsArgs {
    /// Show only this item's events.
    #[arg(long)]
    item: Option<String>,
    /// Show only these types or groups, separated by commas, as in hold.confirmed,item.
    #[arg(long = "type", value_name = "TYPE", value_parser = kinds)]
    kinds: Vec<String>,
    /// Begin after this cursor, or `now`. Default: the oldest event kept.
    #[arg(long, value_name = "CURSOR", value_parser = cursor)]
    after: Option<String>,
    /// Wait for new events until interrupted, through failures of nodes.
    #[arg(long, short)]
    follow: bool,
}

fn kinds(text: &str) -> Result<String, String> {
    let parsed = EventKinds::parse(text).map(|_| text.to_owned());
    parsed.ok_or_else(|| format!("must be {}", EventKinds::RULE))
}

fn cursor(text: &str) -> Result<String, &'static str> {
    let text = text.trim();
    let is_valid = text == "now" || text.parse::<EventCursor>().is_ok();
    is_valid.then(|| text.to_owned()).ok_or("must be `now` or a cursor, which begins with `c1.`")
}

impl EventsArgs {
    pub(super) async fn run(mut self, global: GlobalArgs) -> Result<(), CliError> {
        let client = global.client()?;
        let console = global.console();
        let start = self.after.clone();
        let wait_ms = if self.follow { WAIT_MS.min(global.timeout_ms / 2) } else { 0 };
        if self.follow {
            members::keep_current(&global, &client);
        }
        let done = tokio::select! {
            biased;
            Ok(_) = stop_signal() => Ok(()),
            done = self.print_pages(&client, &global, wait_ms) => done,
        };
        if let Some(cursor) = self.after.as_ref().filter(|_| done.is_ok() || self.after != start) {
            console.message(&format!("continue with --after {cursor}"));
        }
        done
    }

    /// Prints pages, and keeps `after` at the end of the last one printed.
    async fn print_pages(
        &mut self,
        client: &Client,
        global: &GlobalArgs,
        wait_ms: u64,
    ) -> Result<(), CliError> {
        let console = global.console();
        let is_of_all = global.is_for_all_tenants();
        let mut has_connected = false;
        loop {
            let body = match client.get(&self.path(wait_ms)).await {
                Err(error @ CallError::Unavailable(_)) if self.follow && has_connected => {
                    console.message(&format!("note: {error}; still trying"));
                    sleep(RETRY_PAUSE).await;
                    continue;
                }
                page => page?.body,
            };
            let page: EventPage = decode(&body)?;
            if let Some(item) = self.item.as_ref().filter(|_| !has_connected && !is_of_all)
                && page.events.is_empty()
            {
                note_unknown_item(client, console, item).await;
            }
            has_connected = true;
            let show = |event: &Value| match (console.is_json(), is_of_all) {
                (true, _) => event.to_string(),
                (false, true) => format!("{}  {}", cell(&event["tenant"]), line(event)),
                (false, false) => line(event),
            };
            let lines: String = list_in(&body["events"]).iter().map(|it| show(it) + "\n").collect();
            match std::io::stdout().lock().write_all(lines.as_bytes()) {
                // A closed pipe (`| head`) ends the command.
                Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => return Ok(()),
                written => written?,
            }
            self.after = Some(page.next);
            if !self.follow && !page.more {
                return Ok(());
            }
        }
    }

    fn path(&self, wait_ms: u64) -> String {
        let kinds = (!self.kinds.is_empty()).then(|| self.kinds.join(","));
        let mut path = format!("/v1/events?limit=2000&wait_ms={wait_ms}");
        for (name, value) in [("after", &self.after), ("item", &self.item), ("type", &kinds)] {
            path.extend(value.as_ref().map(|value| format!("&{name}={}", path_segment(value))));
        }
        path
    }
}

fn line(event: &Value) -> String {
    let data = event["data"].get("definition").unwrap_or(&event["data"]);
    let [time, kind, item] = ["time", "type", "subject"].map(|name| cell(&event[name]));
    let order = as_order(data);
    let item = if order.is_some() { ORDER_LABEL } else { &item };
    let lines = order.map(|order| format!(" line_count={}", order.line_count));
    let data = &as_row(data);
    let members =
        LINE_MEMBERS.iter().filter_map(|name| Some(format!(" {name}={}", cell(data.get(name)?))));
    // A newer node's event may give these names another shape.
    let includes = decode::<Vec<BundlePart>>(&data["includes"]).ok();
    let adjustments: Vec<StockCause> = decode(&data["adjustments"]).unwrap_or_default();
    let parts = includes.map(|parts| format!(" includes={}", spelled(&parts).join(",")));
    let causes =
        adjustments.iter().map(|it| format!(" adjustment={}:{}", it.cause, json!(it.units)));
    let members: String = members.chain(lines).chain(parts).chain(causes).collect();
    format!("{time}  {kind:<14}  {item} {members}").replace('\n', "\\n")
}
