//! Adds the parts of a cart's bundles, and places the cart.
//!
//! The local replicas supply `includes`. If they lag, the bundle's leader refuses with its own
//! `includes` before anything is taken, and the attempt is repeated with those.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::collect::CollectTree;
use holdfast_ledger::shop::cart::{BundlePart, CartDriver, CartOrder, CartOutcome, LineSite};
use holdfast_ledger::{
    Answer, HoldView, ItemName, ItemRef, Ledger, NameRef, Place, Query, Refusal, RegionInfo,
};

use super::{CartError, StepOrigins, pause};
use crate::runtime::Instant;
use crate::service::gateway::Gateway;
use crate::shard::{Outcome, Reply};

/// The regions in which a bundle takes a part. `None` is the part's default region.
pub(crate) type PartRegions = BTreeSet<Option<String>>;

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

    /// Returns the regions of a part in which a bundle's open regions take it, as this node's
    /// replicas show them. `None` stands for the part's default region.
    pub(crate) fn regions_for_part(&self, bundle: &[RegionInfo], part: NameRef<'_>) -> PartRegions {
        let open = || bundle.iter().filter(|region| !region.closed);
        let read = |home: &Ledger| {
            open().map(|region| home.region_for_part(part, &region.name)).collect_tree()
        };
        if open().next().is_some()
            && let Some(regions) = self.read_local(self.home_of(part), read)
        {
            return regions;
        }
        BTreeSet::from([None])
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
            self.catch_up_on_unknown_items(order, deadline).await;
            self.name_part_regions(order);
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

    fn name_part_regions(&self, order: &mut CartOrder) {
        order.name_part_regions(|name, read| self.read_local(self.home_of(name), read)?);
    }

    /// Waits for the replicas that lack an item of a cart with parts. They cannot tell its regions.
    async fn catch_up_on_unknown_items(&self, order: &CartOrder, deadline: Instant) {
        if !order.lines.iter().any(Place::is_part) {
            return;
        }
        for (_, Place { name, .. }) in order.parts() {
            if name.stock_item().is_some() && self.has_item(name.borrowed()) == Some(false) {
                // The attempt needs the same leader, and reports its failure.
                let _ = self.catch_up_with_leader(Query::Item(name.clone()), None, deadline).await;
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
        let driver = self.new_driver(order, deadline).await?;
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
        self.name_part_regions(order);
        self.drive(order, CartDriver::resume(order, cart, refused), deadline).await
    }
}
