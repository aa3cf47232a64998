//! Gives the rows of an order's lines the values that only the order has.
//!
//! An order makes no row. Its event is usually on its lines' page; otherwise the order is read. The
//! values never change after the confirm, so a row does not depend on where a page or a run ends.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, stream};
use holdfast_client::Reservation;
use holdfast_ledger::{HoldId, ItemNumber, ShardId};

use super::feed::{SalesFeed, SalesPage};
use super::row::SaleEvent;
use crate::CliError;

/// The most orders that are kept for later pages, which bounds the memory of a long run.
const KEPT_ORDERS_MAX: usize = 50_000;
/// The most concurrent reads of orders. More could time out under a tenant's rate limit.
const READS_AT_ONCE: usize = 8;

/// The orders that a run has met.
#[derive(Default)]
pub(super) struct SoldOrders {
    /// Each order's `reference`, `confirm_reference` and `replaces`.
    by_id: BTreeMap<String, [Option<String>; 3]>,
    /// The items on which plain carts were placed. No hold of theirs is an order.
    cart_items: BTreeSet<(ShardId, ItemNumber)>,
}

impl SoldOrders {
    /// Removes the events of orders from a page, and completes those of their lines.
    pub(super) async fn merge_into_lines(
        &mut self,
        SalesPage { events, next }: &mut SalesPage,
        feed: &SalesFeed,
    ) -> Result<(), CliError> {
        if self.by_id.len() > KEPT_ORDERS_MAX {
            self.by_id.clear();
        }
        events.iter().for_each(|event| self.remember(&event.data));
        events.retain(|event| !event.data.order);
        let carts = events.iter().filter_map(|event| event.data.cart.clone());
        let mut missing: BTreeSet<_> = carts.filter(|id| self.may_lack(id)).collect();
        // A batch's orders follow all its lines. The read of a filed one would take a whole volume.
        let mut ahead = next.clone();
        while missing.len() > READS_AT_ONCE
            && next.shards.iter().zip(&ahead.shards).any(|(a, b)| a.steps > 0 && a.index == b.index)
            && let Ok(page) = feed.page_after(&ahead, u64::MAX).await?
        {
            page.events.iter().for_each(|event| self.remember(&event.data));
            missing.retain(|id| self.may_lack(id));
            ahead = page.next;
        }
        let reads = stream::iter(&missing).map(|id| feed.sold_cart(id));
        let mut reads = reads.buffer_unordered(READS_AT_ONCE);
        while let Some(cart) = reads.next().await {
            cart?.iter().for_each(|cart| self.remember(cart));
        }
        for SaleEvent { data: line, .. } in events {
            if let Some(order) = line.cart.as_ref().and_then(|id| self.by_id.get(id)) {
                let own = [&mut line.reference, &mut line.confirm_reference, &mut line.replaces];
                for (own, shared) in own.into_iter().zip(order) {
                    *own = own.take().or_else(|| shared.clone());
                }
            }
        }
        Ok(())
    }

    fn remember(&mut self, hold: &Reservation) {
        if hold.order {
            let shared = [&hold.reference, &hold.confirm_reference, &hold.replaces];
            self.by_id.insert(hold.id.clone(), shared.map(Option::clone));
        } else if hold.line_count > 0 {
            self.cart_items.extend(item_of(&hold.id));
        }
    }

    /// Returns whether a line's cart may be an order that the run has not met.
    fn may_lack(&self, id: &str) -> bool {
        !self.by_id.contains_key(id) && item_of(id).is_some_and(|it| !self.cart_items.contains(&it))
    }
}

fn item_of(id: &str) -> Option<(ShardId, ItemNumber)> {
    id.parse().ok().map(|id: HoldId| (id.home, id.item))
}
