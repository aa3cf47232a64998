//! Extends, confirms, releases, ships and takes back a [`Reservation`]. Each call on an order
//! reaches all its lines.

use super::changes::{final_or_unknown, invalid};
use super::{CallError, ChangeCall, Client, Reservation, ReturnOrder};
use crate::runtime::Instant;

/// The options of [`Client::confirm`]. The default sells everything that is held.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConfirmOptions {
    /// The number of units to sell. The rest are released. An order is sold whole.
    pub quantity: Option<u64>,
    /// As `quantity`, by the ids of the units. An empty list is refused.
    pub units: Option<Vec<String>>,
    /// Whether an expired hold or order may take its units again.
    pub reacquire: bool,
    /// The caller's own reference, at most 128 bytes.
    pub reference: Option<String>,
}

impl ConfirmOptions {
    /// Also sells after the deadline, if the units are still free.
    #[must_use]
    pub fn reacquire(self) -> ConfirmOptions {
        ConfirmOptions { reacquire: true, ..self }
    }
}

impl Client {
    /// Moves the deadline to `ttl_ms` from now, by default the hold's own lifetime.
    ///
    /// # Errors
    ///
    /// As [`Client::send`].
    pub async fn extend(
        &self,
        id: &str,
        ttl_ms: Option<u64>,
        key: &str,
        deadline: Instant,
    ) -> Result<Reservation, CallError> {
        self.apply(id, ChangeCall::of_extension(ttl_ms, key), deadline).await
    }

    /// Sells held units. [`Client::checkout`] does this together with the payment.
    ///
    /// # Errors
    ///
    /// As [`Client::send`]. After `Unknown` the hold may be sold, so refund nothing yet.
    pub async fn confirm(
        &self,
        id: &str,
        options: &ConfirmOptions,
        key: &str,
        deadline: Instant,
    ) -> Result<Reservation, CallError> {
        self.apply(id, ChangeCall::of_confirm(options, key), deadline).await
    }

    /// Frees unsold units, or leaves a waiting list. No confirm succeeds afterwards.
    ///
    /// # Errors
    ///
    /// As [`Client::send`].
    pub async fn release(
        &self,
        id: &str,
        reason: Option<&str>,
        key: &str,
        deadline: Instant,
    ) -> Result<Reservation, CallError> {
        self.apply(id, ChangeCall::of_release(reason, key), deadline).await
    }

    /// Reports that a whole sale has shipped, with its lines and parts. It is safe to repeat.
    ///
    /// # Errors
    ///
    /// `Refused` with `choice-required` if the sale has changed since its payment, or the shelf
    /// lacks its units: use [`Client::ship_order`] or [`Client::ship_up_to`]. Otherwise as
    /// [`Client::send`].
    pub async fn ship_all(&self, id: &str, deadline: Instant) -> Result<Reservation, CallError> {
        self.apply(id, ChangeCall::of_shipment(None, true), deadline).await
    }

    /// Ships an order as it was read for packing, so that no later line ships. Pass the same
    /// `order` in a repeat.
    ///
    /// # Errors
    ///
    /// `Refused` with `order-changed` if units were cancelled meanwhile, and with `choice-required`
    /// if the shelf lacks them. An outage or a bad token is `Unknown`: repeat the call.
    pub async fn ship_order(
        &self,
        order: &Reservation,
        deadline: Instant,
    ) -> Result<Reservation, CallError> {
        self.ship_parcel(order, false, deadline).await
    }

    /// As [`Client::ship_order`], for units that have left although the shelf's figure lacks them.
    ///
    /// # Errors
    ///
    /// As [`Client::ship_order`].
    pub async fn ship_order_that_has_left(
        &self,
        order: &Reservation,
        deadline: Instant,
    ) -> Result<Reservation, CallError> {
        self.ship_parcel(order, true, deadline).await
    }

    async fn ship_parcel(
        &self,
        order: &Reservation,
        have_left: bool,
        deadline: Instant,
    ) -> Result<Reservation, CallError> {
        let Some(unit_count) = order.unit_count else {
            let rule = "is absent: pass a paid order with its lines, as from `orders_to_ship`";
            return Err(CallError::Refused(invalid("unit_count", rule)));
        };
        let call = ChangeCall::of_parcel(order.line_count, unit_count).have_left(have_left);
        self.apply(&order.id, call, deadline).await.map_err(|error| {
            // No money depends on a shipment, so an open choice is a plain refusal.
            let is_choice =
                matches!(&error, CallError::Refused(why) if why.slug == "choice-required");
            if is_choice { error } else { final_or_unknown(error, None) }
        })
    }

    /// Raises the running total of a hold's or a line's shipped units, so it is safe to repeat. The
    /// parts of a bundle follow it.
    ///
    /// # Errors
    ///
    /// As [`Client::send`].
    pub async fn ship_up_to(
        &self,
        id: &str,
        shipped: u64,
        deadline: Instant,
    ) -> Result<Reservation, CallError> {
        self.apply(id, ChangeCall::of_shipment(Some(shipped), true), deadline).await
    }

    /// Returns sold units. A line with [`Reservation::kept_units`] has not come back whole.
    ///
    /// # Errors
    ///
    /// As [`Client::send`].
    pub async fn take_back(
        &self,
        id: &str,
        units: &ReturnOrder,
        key: &str,
        deadline: Instant,
    ) -> Result<Reservation, CallError> {
        self.apply(id, ChangeCall::of_return(units, key), deadline).await
    }

    async fn apply(
        &self,
        id: &str,
        call: ChangeCall<'_>,
        deadline: Instant,
    ) -> Result<Reservation, CallError> {
        self.run_change(id, call, deadline).await?.into_reservation()
    }
}
