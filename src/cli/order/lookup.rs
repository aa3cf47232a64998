//! Finds the order that a number or an id means. It never guesses between two that could be meant.

use std::collections::BTreeSet;

use clap::Args;
use comfy_table::Table;
use holdfast_client::{Client, Purchase, Reservation, ReservationState};
use holdfast_ledger::HoldId;

use super::view::{line_table, order_table};
use crate::CliError;
use crate::output::width;

const ORDERS_MAX: usize = 1_000;

#[derive(Debug, Args)]
pub(crate) struct OrderArg {
    /// The order's id, or its number: the --reference of its placement or of its confirm.
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    order: String,
}

/// The orders that a verb can mean. No verb but `release` moves an order out of its stage, so a
/// repeated command finds the same one.
#[derive(Clone, Copy)]
pub(super) enum OrderStage {
    /// All that were not released.
    Any,
    Paid,
    /// As `Paid`, and keeps a changed order after its exchange. A change's key belongs to its
    /// order, so a repeat would act again on the exchange.
    Changeable,
}

impl OrderStage {
    fn has(self, order: &Reservation) -> bool {
        use ReservationState::{Released, Returned, Sold};
        match self {
            OrderStage::Any => order.state != Released,
            OrderStage::Paid => matches!(order.state, Sold | Returned) && !is_exchanged(order),
            OrderStage::Changeable => OrderStage::Paid.has(order) || order.changes > 0,
        }
    }

    /// Returns the latest versions of the orders at this stage. If there is none, the others
    /// remain, so that the cluster explains their state.
    fn candidates(self, found: &[Reservation]) -> Vec<&Reservation> {
        let latest = preferred(found.iter().collect(), |order| order.replaced_by.is_none());
        let staged = preferred(latest, |order| self.has(order));
        preferred(staged, |order| order.state != ReservationState::Released)
    }
}

impl OrderArg {
    /// Returns the hold with this id, or else all orders with this number. The list is not empty.
    pub(super) async fn holds(&self, client: &Client) -> Result<Vec<Reservation>, CliError> {
        let name = &self.order;
        if name.parse::<HoldId>().is_ok()
            && let Some(hold) = client.reservation(name).await?
        {
            return Ok(vec![hold]);
        }
        let mut list = client.find_orders(name);
        let mut found = Vec::new();
        while let Some(order) = list.next().await? {
            if found.len() == ORDERS_MAX {
                return Err(CliError::Broken(format!(
                    "more than {ORDERS_MAX} orders have the number {name:?}. Use an id, which \
                     `holdfast hold list --buyer` shows"
                )));
            }
            found.push(order);
        }
        if found.is_empty() {
            return Err(CliError::Broken(format!(
                "no order has the number or id {name:?}. Check its case and --tenant. Old orders \
                 are forgotten unless the history keeps them: see `holdfast cluster limits`"
            )));
        }
        Ok(found)
    }

    /// As [`OrderArg::holds`], and refuses the id of anything but an order.
    pub(super) async fn orders(&self, client: &Client) -> Result<Vec<Reservation>, CliError> {
        let found = self.holds(client).await?;
        let Some(Reservation { id, cart, .. }) = found.iter().find(|hold| !hold.order) else {
            return Ok(found);
        };
        Err(CliError::Broken(match cart {
            Some(cart) => format!("{id} is a line of {cart}. Name that, or use `holdfast hold`"),
            None => format!("{id} is not an order: use `holdfast hold`"),
        }))
    }

    pub(super) async fn one(
        &self,
        client: &Client,
        stage: OrderStage,
    ) -> Result<Reservation, CliError> {
        self.choose(&self.orders(client).await?, stage).cloned()
    }

    /// Returns the order that a payment is for. A number does not say which of its versions was
    /// priced, so it confirms only an order that has no other.
    pub(super) async fn to_confirm(&self, client: &Client) -> Result<Reservation, CliError> {
        let found = self.orders(client).await?;
        let order = self.choose(&found, OrderStage::Any)?;
        let is_unpaid = matches!(order.state, ReservationState::Held | ReservationState::Expired);
        if is_unpaid && found.len() > 1 {
            let cause = format!(
                "{:?} has several versions, and the payment may be for an earlier one. Nothing was \
                 sold. Confirm the id of the version that was paid for",
                self.order
            );
            return Err(refusal(&cause, order_table(found.iter())));
        }
        Ok(order.clone())
    }

    /// Returns the order that was packed without counts. A number does not say whether that was
    /// before an exchange, so it ships only an order that has no other paid version.
    pub(super) async fn to_ship(&self, client: &Client) -> Result<Reservation, CliError> {
        use ReservationState::{Returned, Sold};
        let found = self.orders(client).await?;
        let order = self.choose(&found, OrderStage::Paid)?;
        let paid = Vec::from_iter(found.iter().filter(|it| matches!(it.state, Sold | Returned)));
        if order.shipped == 0 && paid.len() > 1 {
            let cause = format!(
                "{:?} was exchanged since its payment, and the parcel may have the earlier units. \
                 Nothing was shipped. Ship the id of the order that you have packed",
                self.order
            );
            return Err(refusal(&cause, order_table(paid)));
        }
        Ok(order.clone())
    }

    /// Returns one order and its exchanges for the same buyer, oldest first. An id means one order.
    pub(super) async fn with_exchanges(
        &self,
        client: &Client,
        stage: OrderStage,
    ) -> Result<Vec<Reservation>, CliError> {
        let found = self.orders(client).await?;
        let orders = stage.candidates(&found);
        let owners = orders.iter().map(|order| (&origin(order, &found).id, &order.buyer));
        if BTreeSet::from_iter(owners).len() > 1 {
            return Err(self.ambiguous("orders", order_table(orders)));
        }
        Ok(orders.into_iter().rev().cloned().collect())
    }

    pub(super) fn choose<'a>(
        &self,
        found: &'a [Reservation],
        stage: OrderStage,
    ) -> Result<&'a Reservation, CliError> {
        match stage.candidates(found)[..] {
            [order] => Ok(order),
            ref several => Err(self.ambiguous("orders", order_table(several.iter().copied()))),
        }
    }

    /// Chooses the line with an item and these seats, within one order and its exchanges.
    pub(super) fn choose_line<'a>(
        &self,
        found: &'a [Reservation],
        item: &str,
        seats: &[String],
    ) -> Result<&'a Reservation, CliError> {
        let orders = OrderStage::Paid.candidates(found);
        if orders.windows(2).any(|pair| origin(pair[0], found).id != origin(pair[1], found).id) {
            return Err(self.ambiguous("orders", order_table(orders)));
        }
        let all = orders.into_iter().flat_map(with_lines).filter(|hold| !hold.order);
        let lines = all.clone().filter(|line| line.item == item).collect();
        let lines = preferred(preferred(lines, |line| !line.included), |line| line.sold > 0);
        match preferred(lines, |line| seats.iter().all(|seat| line.units.contains(seat)))[..] {
            [line] => Ok(line),
            [] => Err(refusal(&format!("no line has the item {item:?}"), line_table(all))),
            ref several => Err(self.ambiguous("lines", line_table(several.iter().copied()))),
        }
    }

    fn ambiguous(&self, noun: &str, candidates: Table) -> CliError {
        let name = &self.order;
        refusal(&format!("{name:?} may mean several {noun}. Use one id in its place"), candidates)
    }
}

/// Returns the candidate that an earlier run with this key has edited or exchanged. That run has
/// changed what the number means. `buyer` is that of the new order, if it is another.
pub(super) async fn earlier_choice<'a>(
    client: &Client,
    candidates: impl Iterator<Item = &'a Reservation>,
    (key, buyer): (Option<&str>, Option<&str>),
) -> Result<Option<&'a Reservation>, CliError> {
    let Some(key) = key else { return Ok(None) };
    let replaced = Vec::from_iter(candidates.filter(|hold| hold.replaced_by.is_some()));
    let buyers = replaced.iter().filter_map(|hold| buyer.or(hold.buyer.as_deref()));
    for buyer in BTreeSet::from_iter(buyers) {
        let receipt = client.receipt(&Purchase::order(buyer), key).await?;
        let id = receipt.hold.and_then(|order| order.replaces);
        if let Some(hold) = replaced.iter().find(|hold| id.as_ref() == Some(&hold.id)) {
            return Ok(Some(hold));
        }
    }
    Ok(None)
}

/// Returns whether an order still reads as sold, although exchanges have taken all its units.
pub(super) fn is_exchanged(order: &Reservation) -> bool {
    let mut requested = order.lines.iter().filter(|line| !line.included);
    is_emptied(order) && requested.all(|line| line.replaced_by.is_some())
}

/// Returns whether an order still reads as sold, although each of its lines is returned.
pub(super) fn is_emptied(order: &Reservation) -> bool {
    let returned = order.lines.iter().filter(|line| line.state == ReservationState::Returned);
    order.state == ReservationState::Sold && returned.count() == order.line_count
}

pub(super) fn with_lines(hold: &Reservation) -> impl Iterator<Item = &Reservation> + Clone {
    std::iter::once(hold).chain(&hold.lines)
}

/// Follows an order's edits and exchanges back to the first order among `found`.
fn origin<'a>(order: &'a Reservation, found: &'a [Reservation]) -> &'a Reservation {
    let predecessor = |order: &&Reservation| {
        let id = order.replaces.as_ref()?;
        found.iter().find(|other| with_lines(other).any(|hold| hold.id == *id))
    };
    std::iter::successors(Some(order), predecessor).take(found.len()).last().unwrap_or(order)
}

/// Keeps the holds that pass a test, unless none does.
fn preferred(
    mut holds: Vec<&Reservation>,
    test: impl Fn(&Reservation) -> bool,
) -> Vec<&Reservation> {
    if holds.iter().any(|hold| test(hold)) {
        holds.retain(|hold| test(hold));
    }
    holds
}

fn refusal(cause: &str, table: Table) -> CliError {
    CliError::Broken(format!("{cause}:\n{}", width::fit(table, width::of_terminal())))
}
