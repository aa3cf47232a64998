//! `holdfast hold receipt` and `void`: the outcome of a placement's key.

use clap::Args;
use holdfast_client::api::ReceiptState;
use holdfast_client::{
    Client, KeyReceipt, Reservation, ReservationState, is_cart, is_exchanged, is_restored_alone,
    path_segment,
};

use super::{CART_IS_PAID, RESTORED_IS_PAID, query, why_paid};
use crate::CliError;
use crate::order::view::{as_order, print_hold};
use crate::output::{Console, cell};
use crate::response::decode;

/// A placement's idempotency key and its scope.
#[derive(Debug, Args)]
pub(crate) struct ReceiptArgs {
    /// The placement's idempotency key.
    key: String,
    /// The item's id.
    #[arg(long, required_unless_present = "order")]
    item: Option<String>,
    /// The key is that of an order, which has no item.
    #[arg(long, requires = "buyer", conflicts_with_all = ["item", "region"])]
    order: bool,
    /// The buyer given in the placement.
    #[arg(long)]
    buyer: Option<String>,
    /// The region given in the placement.
    #[arg(long)]
    region: Option<String>,
}

impl ReceiptArgs {
    pub(super) async fn look_up(self, client: &Client, console: Console) -> Result<(), CliError> {
        let order = self.order.then(|| "true".to_owned());
        let query = query(&[
            ("item", self.item),
            ("order", order),
            ("buyer", self.buyer),
            ("region", self.region),
        ]);
        let path = format!("/v1/receipts/{}?{query}", path_segment(&self.key));
        let body = client.get(&path).await?.body;
        if as_order(&body["hold"]).is_some() && !console.is_json() {
            console.line(&format!("state: {}", cell(&body["state"])));
            print_hold(console, &body["hold"]);
        } else {
            console.object(&body);
        }
        if matches!(decode(&body), Ok(KeyReceipt { state: ReceiptState::NotFound, .. })) {
            console.message(
                "no result yet, but an attempt may still be in flight: use `holdfast hold void` to \
                 settle it",
            );
        }
        Ok(())
    }

    pub(super) async fn void(self, client: &Client, console: Console) -> Result<(), CliError> {
        let buyer = self.buyer.as_deref();
        let region = self.region.as_deref();
        let voided = client
            .void_raw(self.item.as_deref(), buyer, region, &self.key, client.deadline())
            .await?;
        let Some(hold) = voided else {
            console.object(&serde_json::json!({ "key": self.key, "state": "voided" }));
            console.message(holdfast_client::api::VOIDED_MEANS);
            return Ok(());
        };
        print_hold(console, &hold);
        let Reservation { id, state, order: is_order, .. } = decode(&hold)?;
        let noun = if is_order { "order" } else { "hold" };
        let kind = if is_cart(&hold) && !is_order { "cart" } else { noun };
        let release = format!("holdfast {noun} release {id}");
        console.message(&match state {
            ReservationState::Waiting => {
                format!("the key had already joined the list. To leave it: {release}")
            }
            ReservationState::Held => {
                format!("the key had already created this {noun}. To release it: {release}")
            }
            ReservationState::Returned if is_order || is_exchanged(&hold) => why_paid(&hold),
            ReservationState::Returned if is_cart(&hold) => {
                format!("{CART_IS_PAID}. To see the lines: holdfast hold get {id}")
            }
            ReservationState::Returned if is_restored_alone(&hold) => RESTORED_IS_PAID.to_owned(),
            ReservationState::Expired => format!(
                "the key had already created this {kind}, which is expired. A late payment may \
                 still buy it, so before a refund: {release}"
            ),
            ReservationState::Sold
            | ReservationState::Returned
            | ReservationState::Released
            | _ => {
                let state = cell(&hold["state"]);
                format!("the key had already created this {kind}, which is {state}")
            }
        });
        Ok(())
    }
}
