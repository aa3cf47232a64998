//! Finds out whether a refused cart can never be completed, whichever of its parts was refused.

use std::collections::BTreeSet;

use holdfast_client::collect::CollectTree;
use holdfast_ledger::shop::cart::CartOrder;
use holdfast_ledger::{ItemName, NameRef, Place, PlaceRef, Query};

use crate::runtime::Instant;
use crate::service::gateway::Gateway;
use crate::service::reads::estimate::StockEstimate;

/// The reason why an item can never grant a cart's parts.
#[derive(Debug)]
pub(crate) enum CartObstacle {
    NoItem,
    /// A part, or the sum of the parts for one region, is unattainable.
    Stock(StockEstimate),
    /// The parts need the same seats, even if every hold ends.
    SameSeats,
}

impl Gateway {
    /// Returns the first item that can never grant its parts of a cart. The part `estimated` is
    /// known to be attainable by itself.
    pub(crate) async fn cart_obstacle<'a>(
        &self,
        order: &'a CartOrder,
        estimated: Option<&Place>,
        deadline: Instant,
    ) -> Option<(&'a ItemName, CartObstacle)> {
        if order.cart.options.predecessor().is_some() {
            // The estimates do not know which units the order keeps.
            return None;
        }
        let is_fixed =
            |part: &&Place| part.name.stock_item().is_some() && part.options.alternatives.is_none();
        let fixed: Vec<_> = order.parts().map(|(_, part)| part).filter(is_fixed).collect();
        if fixed.iter().all(|part| is_estimated(part, estimated)) {
            return None;
        }
        let names: BTreeSet<_> = fixed.iter().map(|part| &part.name).collect_tree();
        for name in names {
            let parts: Vec<_> = fixed.iter().copied().filter(|part| part.name == *name).collect();
            if self.local_obstacle(name.borrowed(), &parts, estimated).is_none() {
                continue;
            }
            // A stale replica must not make a caller give up.
            let query = Query::Item(name.clone());
            let Ok(true) = self.catch_up_with_leader(query, None, deadline).await else { continue };
            if let Some(obstacle) = self.local_obstacle(name.borrowed(), &parts, estimated) {
                return Some((name, obstacle));
            }
        }
        None
    }

    /// Returns the obstacle to one item's `parts` that this node's replicas show.
    fn local_obstacle(
        &self,
        name: NameRef<'_>,
        parts: &[&Place],
        estimated: Option<&Place>,
    ) -> Option<CartObstacle> {
        let shards = self.node.shards();
        let home = self.home_of(name);
        if self.read_local(home, |ledger| ledger.default_region(name).is_none())? {
            return Some(CartObstacle::NoItem);
        }
        let has_choice = parts.iter().any(|part| part.options.choice.is_some());
        for part in parts {
            let own = part.borrowed();
            let shard = self.local_site(&shards, part).map_or(home, |found| found.site.shard);
            let same_region = parts.iter().filter(|other| other.region == part.region);
            let quantity = same_region.map(|other| other.quantity).fold(0, u64::saturating_add);
            if !is_estimated(part, estimated)
                && let Some(alone) =
                    self.estimate_placement(shard, own, part.options.choice.as_ref())
                && alone.is_unattainable()
            {
                return Some(CartObstacle::Stock(alone));
            }
            if quantity > own.quantity
                && let Some(sum) =
                    self.estimate_placement(shard, PlaceRef { quantity, ..own }, None)
            {
                let sum = if has_choice { sum.with_withheld() } else { sum };
                if sum.is_unattainable() {
                    return Some(CartObstacle::Stock(sum));
                }
            }
        }
        if parts.len() <= 1 || !has_choice {
            return None;
        }
        let wishes: Vec<_> = parts.iter().map(|part| part.wish()).collect();
        let empty_hall = self.read_local(home, |ledger| ledger.hall_without_holds(name))??;
        empty_hall.serving_order(&wishes).is_none().then_some(CartObstacle::SameSeats)
    }
}

/// Returns whether `part` is the very placement that the caller has estimated, not just an equal.
fn is_estimated(part: &Place, estimated: Option<&Place>) -> bool {
    estimated.is_some_and(|estimated| std::ptr::eq(estimated, part))
}
