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
        if fixed.iter().all(|part| estimated.is_some_and(|it| std::ptr::eq(it, *part))) {
            return None;
        }
        let names: BTreeSet<_> = fixed.iter().map(|part| &part.name).collect_tree();
        for name in names {
            let parts: Vec<_> = fixed.iter().copied().filter(|part| part.name == *name).collect();
            // A stale replica must not make a caller give up.
            if self.local_obstacle(name.borrowed(), &parts, estimated).is_some()
                && let Ok(true) =
                    self.catch_up_with_leader(Query::Item(name.clone()), None, deadline).await
                && let Some(obstacle) = self.local_obstacle(name.borrowed(), &parts, estimated)
            {
                return Some((name, obstacle));
            }
        }
        None
    }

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
            let shard = self.local_site(&shards, part).map_or(home, |(site, _)| site.shard);
            let alike = parts.iter().filter(|it| it.region == part.region);
            let quantity = alike.map(|it| it.quantity).fold(0, u64::saturating_add);
            let is_estimated = estimated.is_some_and(|it| std::ptr::eq(it, *part));
            let choice = part.options.choice.as_ref();
            let alone = (!is_estimated).then(|| self.estimate_placement(shard, own, choice));
            let sum = (quantity > own.quantity).then(|| {
                let sum = self.estimate_placement(shard, PlaceRef { quantity, ..own }, None)?;
                Some(if has_choice { sum.with_withheld() } else { sum })
            });
            let mut estimates = alone.into_iter().chain(sum).flatten();
            if let Some(estimate) = estimates.find(|it| it.is_unattainable()) {
                return Some(CartObstacle::Stock(estimate));
            }
        }
        let wishes: Vec<_> = parts.iter().map(|part| part.wish()).collect();
        let is_hopeless = wishes.len() > 1
            && has_choice
            && self
                .read_local(home, |it| it.hall_without_holds(name))??
                .serving_order(&wishes)
                .is_none();
        is_hopeless.then_some(CartObstacle::SameSeats)
    }
}
