//! Adds the parts of a cart's bundles, and places the cart.
//!
//! The local replicas supply `includes`. If they lag, the bundle's leader refuses with its own
//! `includes` before anything is taken, and the attempt is repeated with those.

use std::collections::BTreeMap;

use holdfast_ledger::shop::cart::{BundlePart, CartDriver, CartOrder, CartOutcome, LineSite};
use holdfast_ledger::{Answer, HoldView, ItemName, ItemRef, NameRef, Query, Refusal};

use super::{CartError, StepOrigins, pause};
use crate::runtime::Instant;
use crate::service::gateway::Gateway;
use crate::shard::{Outcome, Reply};

/// Returns whether the reply to a placement without lines shows that it must be placed as a cart.
#[inline]
pub(crate) fn needs_parts(reply: &Reply) -> bool {
    let Outcome::Answered(answer) = &reply.outcome else { return false };
    // A leader that recovers a lost answer from the key's receipt does not compare the requests.
    matches!(answer, Answer::Refused(Refusal::Unexpanded { .. }))
        || matches!(answer, Answer::Hold { hold, .. } if hold.cart().is_some())
}

/// Returns whether another attempt can end otherwise: the order had outdated parts, or it met
/// lines that its leader ends within moments.
pub(super) fn is_provisional(order: &CartOrder, outcome: &CartOutcome) -> bool {
    matches!(outcome, CartOutcome::Refused(Refusal::LinesEnding))
        || order.outdated_by(outcome).is_some()
}

impl Gateway {
    /// Returns the parts of a bundle in this node's replica. Any other item has none.
    pub(crate) fn local_includes(&self, name: NameRef<'_>) -> Vec<BundlePart> {
        let read =
            self.read_local(self.home_of(name), |it| it.includes_of(name).map(<[_]>::to_vec));
        read.flatten().unwrap_or_default()
    }

    /// Runs attempts until one has the right parts, and leaves those in `order`.
    pub(super) async fn drive_expanded(
        &self,
        order: &mut CartOrder,
        deadline: Instant,
    ) -> Result<(CartOutcome, StepOrigins), CartError> {
        let mut of_leaders: BTreeMap<ItemName, Vec<BundlePart>> = BTreeMap::new();
        loop {
            order.expand(|_, place| match of_leaders.get(&place.name) {
                Some(includes) => includes.clone(),
                None if place.name.stock_item().is_none() => Vec::new(),
                None => self.local_includes(place.name.borrowed()),
            });
            let (outcome, origins) = self.attempt_cart(order, deadline).await?;
            if let CartOutcome::OtherParts(cart) = outcome {
                return Box::pin(self.resume(order, cart, deadline)).await;
            }
            let repeats = match order.outdated_by(&outcome) {
                // Each item is corrected once, which bounds the attempts.
                Some((name, parts)) => of_leaders.insert(name.clone(), parts.to_vec()).is_none(),
                None => is_provisional(order, &outcome) && pause(deadline).await,
            };
            if !repeats {
                return Ok((outcome, origins));
            }
        }
    }

    /// Runs one attempt with the parts that `order` has: one command if possible, or else steps.
    async fn attempt_cart(
        &self,
        order: &mut CartOrder,
        deadline: Instant,
    ) -> Result<(CartOutcome, StepOrigins), CartError> {
        if let Some(done) = self.place_whole(order, deadline).await? {
            return Ok(done);
        }
        if let Some(sale) = self.sale_of_split(order, deadline).await? {
            return Ok((CartOutcome::Known(sale), StepOrigins::Steps(Vec::new())));
        }
        if !order.contested_items().is_empty() {
            return Box::pin(self.drive_seated(order, deadline)).await;
        }
        let driver = CartDriver::new(order, self.survey_cart(order, deadline).await?);
        self.drive(order, driver, deadline).await
    }

    /// Completes a gathering cart with the parts that it was placed with.
    async fn resume(
        &self,
        order: &mut CartOrder,
        cart: Box<HoldView>,
        deadline: Instant,
    ) -> Result<(CartOutcome, StepOrigins), CartError> {
        let homes = self.node.homes();
        let home_of = |site: LineSite| homes.of_item(&cart.name.tenant, site.bucket.home);
        let item_at = |site: LineSite| {
            let bucket = site.bucket;
            let item = self.read_local(home_of(site), |ledger| {
                ledger.item_by_number(bucket.home, bucket.item)
            });
            Some(item??.name.item)
        };
        for line in cart.lines().iter().filter(|line| item_at(line.site).is_none()) {
            // Only a replica that has caught up shows that the item is gone.
            let item = ItemRef { home: line.site.bucket.home, item: line.site.bucket.item };
            let asked =
                self.catch_up_with_leader(Query::Levels(item), Some(home_of(line.site)), deadline);
            if !asked.await.unwrap_or(false) {
                return Err(CartError::Unknown);
            }
        }
        let refused = order.expand_as(&cart, item_at);
        self.drive(order, CartDriver::resume(order, cart, refused), deadline).await
    }
}
