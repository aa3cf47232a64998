//! `holdfast item close` and `delete`: says what the step stops, asks, and takes it.
//!
//! The survey only informs. If a part of it cannot be read, the command says so and goes on,
//! because an operator may have to close an item during an outage.

use std::collections::BTreeSet;

use holdfast_client::api::LIST_LIMIT_MAX;
use holdfast_client::{CallError, Client, Reservation, path_segment};
use http::Method;
use serde::Serialize;
use serde_json::{Value, json};

use super::mode;
use super::outline::{ListedName, decode_item, parts_of, read_stock};
use crate::link::regions::links_of;
use crate::output::advice::shell_quote;
use crate::output::format::{abridged, counted};
use crate::output::{Console, escape_controls, prompt};
use crate::request::{for_each_listed, item_path, next_cursor, repeatable, send};
use crate::response::decode;
use crate::{CliError, GlobalArgs, with_wait_notice};

/// The most bundles and orders that a message names.
const NAMED_MAX: usize = 10;
/// The most pages of sales that are searched for unshipped orders.
const SALE_PAGES_MAX: usize = 10;

/// A step that cannot be undone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ending {
    Close,
    Delete { if_match: Option<u64>, erase_sales: bool },
}

/// Everything that depends on an item, and the member `affects` of the output with `--json`.
#[derive(Debug, Default, Serialize)]
struct Dependents {
    /// The bundles that include the item.
    bundles: BTreeSet<String>,
    /// The items that this one includes.
    parts: Vec<String>,
    sold: u64,
    /// Sold units that have not shipped.
    unshipped: u64,
    /// Some of their holds.
    unshipped_orders: Vec<UnshippedOrder>,
    held: u64,
    waiting_holds: u64,
    has_draw: bool,
    has_sections: bool,
    links: usize,
    /// The free units of a linked item.
    linked_units: u64,
    /// The parts of the survey that could not be read.
    unchecked: Vec<&'static str>,
}

#[derive(Debug, Serialize)]
struct UnshippedOrder {
    id: String,
    unshipped: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    buyer: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reference: Option<String>,
}

impl Ending {
    pub(super) async fn run(
        self,
        item: &str,
        yes: bool,
        global: &GlobalArgs,
    ) -> Result<(), CliError> {
        let client = global.client()?;
        let console = global.console();
        let survey = with_wait_notice(console, Box::pin(Dependents::of(&client, item, console)));
        let dependents = repeatable(survey).await??;
        let effects = dependents.effects(self, &shell_quote(item));
        let verb = if self == Ending::Close { "Closing" } else { "Deleting" };
        if !effects.is_empty() {
            let text = format!("{verb} {item:?}:\n- {}", effects.join("\n- "));
            console.message(&escape_controls(&text));
        }
        let is_unsure = !dependents.unchecked.is_empty();
        if !yes && (self == Ending::Close || !effects.is_empty() || is_unsure) {
            prompt::confirm(console, &self.question(item))?;
        }
        let mut body = with_wait_notice(console, Box::pin(self.send(&client, item))).await?;
        if console.is_json() && body.is_object() {
            body["affects"] = json!(dependents);
        } else if let Some(members) = body.as_object_mut() {
            // The survey has named them.
            members.retain(|name, _| name != "sales" && name != "more_sales");
        }
        console.object(&body);
        Ok(())
    }

    fn question(self, item: &str) -> String {
        match self {
            Ending::Close => format!(
                "Closing is final: the item never takes a hold again.\n\
                 To stop selling for a while, use `holdfast item pause`. To end its unpaid orders \
                 too, use `holdfast item cancel`.\nClose {item:?}?"
            ),
            Ending::Delete { .. } => format!(
                "To stop selling and keep the sales, use `holdfast item close`.\nDelete {item:?}?"
            ),
        }
    }

    async fn send(self, client: &Client, item: &str) -> Result<Value, CliError> {
        let Ending::Delete { if_match, erase_sales } = self else {
            return mode::set(client, item, "/close").await;
        };
        let path = item_path(item, if erase_sales { "?erase_sales=true" } else { "" });
        let Some(revision) = if_match else {
            return send(client, Method::DELETE, &path, None).await;
        };
        let deleting = client.delete_if_match(&path, revision, client.deadline());
        Ok(repeatable(deleting).await??.body)
    }
}

impl Dependents {
    /// Surveys an item. Says on stderr which parts could not be read.
    async fn of(client: &Client, item: &str, console: Console) -> Result<Dependents, CliError> {
        let (stock, definition, bundles, links, orders) = tokio::join!(
            read_stock(client, item),
            async { decode_item(&client.get(&item_path(item, "")).await?.body) },
            bundles_with(client, item),
            links_of(client, item),
            unshipped_orders(client, item),
        );
        let definition = match definition {
            Err(CallError::Refused(problem)) if problem.status < 500 => {
                return Err(CliError::Refused(problem));
            }
            read => read.map(Some).map_err(CliError::from),
        };
        let mut all = Dependents::default();
        let stock = all.checked("stock", stock.map_err(CliError::from), console);
        let definition = all.checked("rules", definition, console);
        let links = all.checked("links", links.map_err(CliError::from), console);
        let ships = definition.as_ref().is_none_or(|item| item.ships);
        let orders = if ships { orders } else { Ok(Vec::new()) };
        Ok(Dependents {
            bundles: all.checked("bundles", bundles, console),
            sold: stock.sold,
            unshipped: if ships { stock.sold.saturating_sub(stock.shipped) } else { 0 },
            unshipped_orders: all.checked("orders", orders.map_err(CliError::from), console),
            held: stock.held,
            waiting_holds: stock.waiting_holds.unwrap_or(0),
            has_draw: definition.as_ref().is_some_and(|item| item.draw.is_some()),
            parts: definition.map_or_default(parts_of),
            has_sections: stock.named_units,
            links: links.as_ref().map_or(0, |own| own.links.len()),
            linked_units: links.map_or(0, |own| own.free),
            unchecked: all.unchecked,
        })
    }

    fn checked<T: Default>(
        &mut self,
        part: &'static str,
        read: Result<T, CliError>,
        console: Console,
    ) -> T {
        read.unwrap_or_else(|error| {
            self.unchecked.push(part);
            console.message(&format!("warning: the item's {part} could not be checked: {error}"));
            T::default()
        })
    }

    /// Returns one sentence for each thing that the step changes.
    fn effects(&self, ending: Ending, item: &str) -> Vec<String> {
        let units = |count: u64, kind: &str| counted(count as usize, &format!("{kind} unit"));
        let either = |closed, deleted| if ending == Ending::Close { closed } else { deleted };
        let mut all = Vec::new();
        if !self.bundles.is_empty() {
            let count = counted(self.bundles.len(), "bundle");
            let names = some_of(&self.bundles);
            all.push(format!("This stops the sale of {count} with the item as a part: {names}."));
        }
        if self.sold > 0 && ending != Ending::Close {
            let sold = units(self.sold, "sold");
            all.push(format!("It has {sold}. Its sales can no longer be looked up or returned."));
            if !self.parts.is_empty() {
                all.push(format!("The units of its parts stay sold: {}.", some_of(&self.parts)));
            }
        }
        if self.unshipped > 0 {
            let fate = either("They can still be shipped", "They can no longer be shipped");
            all.push(format!(
                "It has {} not yet shipped. {fate}:{}\n    all sales: holdfast hold list {item} \
                 --state sold",
                units(self.unshipped, "paid"),
                String::from_iter(self.unshipped_orders.iter().map(order_line)),
            ));
        }
        if self.held > 0 {
            let fate = either("can still be confirmed", "prevent the deletion until they end");
            all.push(format!("It has {}. Open holds {fate}.", units(self.held, "held")));
        }
        if self.waiting_holds > 0 {
            let fate = either("All waits expire", "Waits prevent the deletion: close it first");
            let waits = counted(self.waiting_holds as usize, "waiting hold");
            all.push(format!("It has {waits}. {fate}."));
        }
        if self.has_draw {
            let fate = either("becomes public", "is erased, so nobody can check the draw");
            all.push(format!("Its draw ends. The key {fate}."));
        }
        if self.has_sections && ending != Ending::Close {
            all.push(format!("Its plan is erased. Save it: holdfast item sections {item} --json"));
        }
        if self.links > 0 {
            all.push(format!(
                "It has {} to other clusters, which cannot sell its {} or those on their way to \
                 it. To hand them over, use `holdfast link retire` instead.",
                counted(self.links, "link"),
                units(self.linked_units, "free"),
            ));
        }
        all
    }
}

/// Returns the names of the bundles that include `part`.
pub(super) async fn bundles_with(
    client: &Client,
    part: &str,
) -> Result<BTreeSet<String>, CliError> {
    let mut names = BTreeSet::new();
    let path = format!("/v1/stock?limit={LIST_LIMIT_MAX}&includes={}", path_segment(part));
    for_each_listed(client, &path, async |row| {
        names.insert(decode::<ListedName>(row)?.item);
        Ok(())
    })
    .await?;
    Ok(names)
}

/// Returns up to [`NAMED_MAX`] sales with units that have not shipped.
async fn unshipped_orders(client: &Client, item: &str) -> Result<Vec<UnshippedOrder>, CallError> {
    let path = format!("/v1/holds?item={}&state=sold&limit={LIST_LIMIT_MAX}", path_segment(item));
    let mut orders = Vec::new();
    let mut cursor = String::new();
    for _ in 0..SALE_PAGES_MAX {
        let page = client.get(&format!("{path}{cursor}")).await?.body;
        let sales: Vec<Reservation> = decode(&page["holds"])?;
        for Reservation { id, sold, shipped, buyer, reference, .. } in sales {
            if sold > shipped {
                orders.push(UnshippedOrder { id, unshipped: sold - shipped, buyer, reference });
            }
        }
        match next_cursor(&page).filter(|_| orders.len() < NAMED_MAX) {
            Some(next) => cursor = format!("&cursor={}", path_segment(next)),
            None => break,
        }
    }
    orders.truncate(NAMED_MAX);
    Ok(orders)
}

fn order_line(order: &UnshippedOrder) -> String {
    let known =
        |(name, text): (&str, &Option<String>)| Some(format!(", {name} {:?}", text.as_ref()?));
    let details = [("buyer", &order.buyer), ("reference", &order.reference)];
    let details = String::from_iter(details.into_iter().filter_map(known));
    let units = counted(order.unshipped as usize, "unit");
    format!("\n    {}: {units}{details}", order.id)
}

pub(super) fn some_of<'a>(names: impl IntoIterator<Item = &'a String>) -> String {
    abridged(names.into_iter().map(|name| format!("{name:?}")), NAMED_MAX)
}
