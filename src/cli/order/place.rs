//! `holdfast order place`, `edit` and `exchange`: the three ways to a new order.

use clap::Args;
use holdfast_client::{
    Client, ItemInfo, PlaceCall, Problem, Purchase, PurchaseLine, Reservation, ReservationState,
};
use holdfast_ledger::DEFAULT_REGION;
use serde_json::Value;
use unicode_normalization::UnicodeNormalization;

use super::lookup::{OrderArg, OrderStage, earlier_choice, with_lines};
use super::view::print_hold;
use crate::CliError;
use crate::hold::place::{line, sold_units_of, units_of};
use crate::hold::{not_placed, why_paid};
use crate::item::outline::find_item;
use crate::output::Console;
use crate::parse::whole_ms;
use crate::request::{KeyArg, with_key};

/// The flags of every new order.
#[derive(Debug, Args)]
struct NewOrderArgs {
    /// An item with its quantity or seats, like mug=2 or concert=104.12.8,104.12.9 (repeatable).
    #[arg(long = "line", value_name = "ITEM=UNITS", value_parser = line,
        required_unless_present = "choices")]
    lines: Vec<PurchaseLine>,
    /// A line from the first of up to 8 items that has its quantity, like mug/berlin,mug/lyon=2
    /// (repeatable).
    #[arg(long = "from", value_name = "ITEMS=UNITS", value_parser = choice)]
    choices: Vec<PurchaseLine>,
    /// Your order number. An edit or an exchange keeps the old one by default.
    #[arg(long)]
    reference: Option<String>,
    #[command(flatten)]
    key: KeyArg,
}

#[derive(Debug, Args)]
pub(crate) struct PlaceOrderArgs {
    /// The buyer's id.
    #[arg(long)]
    buyer: String,
    #[command(flatten)]
    new: NewOrderArgs,
    /// The buyer's region, for each line whose item has several.
    #[arg(long)]
    region: Option<String>,
    /// Lifetime of the order, in ms. Default: see `order rules`.
    #[arg(long, value_name = "MS", value_parser = whole_ms)]
    ttl_ms: Option<u64>,
}

#[derive(Debug, Args)]
pub(crate) struct EditOrderArgs {
    #[command(flatten)]
    old: OrderArg,
    #[command(flatten)]
    new: NewOrderArgs,
    /// Pass the order to this buyer, such as a guest who has signed in. That buyer's limits apply.
    #[arg(long)]
    buyer: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct ExchangeArgs {
    #[command(flatten)]
    old: OrderArg,
    /// The units that come back, like shirt/M=1 or concert=104.12.8. ORDER may also be the id of
    /// their line, or of any sold hold.
    #[arg(long = "return", value_name = "ITEM=UNITS", value_parser = line)]
    returned: PurchaseLine,
    #[command(flatten)]
    new: NewOrderArgs,
    /// The buyer of the new order. Default: that of the old one.
    #[arg(long)]
    buyer: Option<String>,
    /// Take back shipped units instead of unshipped ones.
    #[arg(long)]
    after_shipment: bool,
    /// Write the old units off instead of selling them again.
    #[arg(long)]
    no_restock: bool,
    /// Only hold the new order, as for a surcharge. The old units stay returned if it expires.
    #[arg(long)]
    no_confirm: bool,
}

pub(super) fn choice(text: &str) -> Result<PurchaseLine, String> {
    let (items, selection) = units_of(text, "mug/berlin,mug/lyon=2")?;
    if !selection.units.is_empty() {
        return Err("must end with a whole quantity: name seats with --line".to_owned());
    }
    Ok(PurchaseLine::first_of(items.split(',').map(str::trim), selection.quantity))
}

impl PlaceOrderArgs {
    pub(super) async fn run(self, client: &Client, console: Console) -> Result<(), CliError> {
        let mut order = self.new.order_of(&self.buyer);
        order.ttl_ms = self.ttl_ms;
        if let Some(region) = &self.region {
            set_region(client, region, &mut order.lines).await?;
        }
        self.new.send(client, console, &order).await
    }
}

impl EditOrderArgs {
    pub(super) async fn run(self, client: &Client, console: Console) -> Result<(), CliError> {
        let found = self.old.orders(client).await?;
        let buyer = self.buyer.as_deref();
        let earlier = earlier_choice(client, found.iter(), (self.new.key.key.as_deref(), buyer));
        let old = earlier.await?.map_or_else(|| self.old.choose(&found, OrderStage::Any), Ok)?;
        let mut order = self.new.order_of(buyer.or(old.buyer.as_deref()).unwrap_or_default());
        order.replaces = Some(old.id.clone());
        keep_regions(client, &old.lines, &mut order.lines).await?;
        match self.new.send(client, console, &order).await {
            Err(CliError::Refused(problem)) if problem.slug == "not-replaceable" => {
                Err(CliError::Refused(with_edit_advice(problem, &old.id)))
            }
            result => result,
        }
    }
}

/// Returns the first of a line's items that has several regions.
async fn regional_item(client: &Client, line: &PurchaseLine) -> Result<Option<ItemInfo>, CliError> {
    for name in line.item.iter().chain(line.from.iter().flatten()) {
        if let Some(item) = find_item(client, name).await?.filter(|it| it.regions.len() > 1) {
            return Ok(Some(item));
        }
    }
    Ok(None)
}

/// Names a region in each line that has a choice.
pub(super) async fn set_region(
    client: &Client,
    region: &str,
    lines: &mut [PurchaseLine],
) -> Result<(), CliError> {
    for line in lines {
        line.region = regional_item(client, line).await?.map(|_| region.to_owned());
    }
    Ok(())
}

/// Gives each new line the region of its item's old line, or else another region of the old lines
/// that its item has.
pub(super) async fn keep_regions(
    client: &Client,
    old: &[Reservation],
    new: &mut [PurchaseLine],
) -> Result<(), CliError> {
    let chosen = || old.iter().filter(|line| !line.included);
    let named = || chosen().filter(|line| line.region != DEFAULT_REGION);
    for line in new.iter_mut().filter(|_| named().next().is_some()) {
        let Some(item) = regional_item(client, line).await? else { continue };
        let mut sources = chosen().filter(|it| it.item == item.item).chain(named());
        let source = sources.find(|it| item.regions.contains_key(&it.region));
        line.region = source.map(|it| it.region.clone()).filter(|it| it != DEFAULT_REGION);
    }
    Ok(())
}

/// Names a command where the node's advice names a route.
fn with_edit_advice(problem: Problem, id: &str) -> Problem {
    let (state, verb) = match problem.reason_code() {
        Some("sold") => ("is paid, so it cannot be edited. To add or return units", "change"),
        Some("ended") => ("was released, returned or edited before. To see which", "show"),
        _ => return problem,
    };
    let detail =
        format!("the order {state}, use `holdfast order {verb} {id}`. Nothing was changed.");
    Problem { detail, ..problem }
}

impl ExchangeArgs {
    pub(super) async fn run(self, client: &Client, console: Console) -> Result<(), CliError> {
        let item = self.returned.item.unwrap_or_default().nfc().to_string();
        let selection = self.returned.selection;
        let found = self.old.holds(client).await?;
        let lines = found.iter().flat_map(with_lines).filter(|line| line.item == item);
        let scope = (self.new.key.key.as_deref(), self.buyer.as_deref());
        let old = match earlier_choice(client, lines, scope).await? {
            Some(line) => line,
            None => self.old.choose_line(&found, &item, &selection.units)?,
        };
        let Some(buyer) = self.buyer.as_ref().or(old.buyer.as_ref()) else {
            return Err(CliError::Usage("the old sale has no buyer: add --buyer".to_owned()));
        };
        let mut sold = sold_units_of(&old.id, selection);
        sold.after_shipment = self.after_shipment;
        sold.restock = !self.no_restock;
        let mut order = self.new.order_of(buyer);
        order.returns = Some(sold);
        order.confirm = Some(!self.no_confirm);
        keep_regions(client, std::slice::from_ref(old), &mut order.lines).await?;
        // The line lacks a number that its order got with the confirm.
        let whole = found.iter().find(|hold| old.cart.as_ref() == Some(&hold.id));
        order.reference = order.reference.or_else(|| whole?.reference.clone());
        self.new.send(client, console, &order).await
    }
}

impl NewOrderArgs {
    fn order_of(&self, buyer: &str) -> Purchase {
        let mut order = Purchase::order(buyer);
        order.lines = self.lines.iter().chain(&self.choices).cloned().collect();
        order.reference.clone_from(&self.reference);
        order
    }

    async fn send(
        self,
        client: &Client,
        console: Console,
        order: &Purchase,
    ) -> Result<(), CliError> {
        // An earlier run with this key may have had an unknown outcome.
        let key_was_used = self.key.key.is_some();
        let key = self.key.or_fresh(client);
        let call = PlaceCall { key_was_used, ..order.call(&key) };
        let placed = with_key(&key, client.place_raw(call, order, client.deadline())).await?;
        let raw = placed.map_err(|failure| not_placed(*failure))?;
        let body: Value = raw.parse().map_err(CliError::Usage)?;
        let Reservation { id, state, .. } = raw.parse().map_err(CliError::Usage)?;
        print_hold(console, &body);
        if raw.replayed {
            console.message("(replayed: this key already created this order)");
        }
        if state == ReservationState::Returned {
            console.message(&why_paid(&body));
        } else if state == ReservationState::Held && order.returns.is_some() {
            console.message(&format!(
                "the old units are returned. To sell the new ones: holdfast order confirm {id}"
            ));
        }
        Ok(())
    }
}
