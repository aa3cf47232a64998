//! The routes that read sales by their time, from memory and history alike.
//!
//! The pages come from this node's replicas, once those are as fresh as requested.

pub(super) mod list;
pub(super) mod report;
pub(super) mod returns;

use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::api::Timestamp;
use holdfast_ledger::shop::sales::{ListedSale, SalePosition, SaleStep};
use holdfast_ledger::{BucketId, Found, HoldId, HoldView, ItemName, ItemView, Query, Rule, UnixMs};
use utoipa::openapi::path::Parameter;

use super::door::scans::wait_to_scan;
use super::holds::search::catch_up;
use super::openapi::parameter::{query, text};
use super::problem::{HttpError, Origin, map_found};
use super::request::{HttpCall, Parameters};
use super::state::HttpState;
use crate::service::{SaleRange, shards_of};
use crate::shard::{Consistency, Hop, Request, Statement};

const CURSOR_RULE: &str = "the `next_cursor` of the previous page";

/// Reads the parameters `sold_from`, `sold_until` and `cursor`.
pub(super) fn range_of(parameters: &Parameters) -> Result<SaleRange, HttpError> {
    let time = |name| {
        // A raw `+` in a query arrives as a space.
        let read = |text: &str| Timestamp::read(&text.replace(' ', "+"));
        let rule = "a time from 1970 on with its offset, such as 2027-01-05T00:00:00Z";
        let time = parameters.text(name).map(read).transpose();
        time.map(|time| time.map(|it| UnixMs(it.0))).map_err(|_| parameters.wrong(name, rule))
    };
    let first = SalePosition::first_at(time("sold_from")?.unwrap_or_default());
    let until = time("sold_until")?.unwrap_or(UnixMs(u64::MAX));
    if until < first.time {
        return Err(parameters.wrong("sold_until", "no earlier than `sold_from`"));
    }
    let read = |text| position_of(text).ok_or_else(|| parameters.wrong("cursor", CURSOR_RULE));
    let cursor = parameters.text("cursor").map(read).transpose()?;
    Ok(SaleRange { from: first.max(cursor.unwrap_or_default()), until })
}

pub(super) fn sold_from() -> Parameter {
    query("sold_from", text(), "Only the sales from this time on, in RFC 3339.")
}

pub(super) fn sold_until() -> Parameter {
    query("sold_until", text(), "Only the sales before this time, in RFC 3339.")
}

pub(super) fn cursor_of(SalePosition { time, bucket, slot, sequence }: SalePosition) -> String {
    format!("{}.{}.{slot}.{sequence}", time.0, bucket.0)
}

fn position_of(cursor: &str) -> Option<SalePosition> {
    let mut parts = cursor.splitn(4, '.');
    Some(SalePosition {
        time: UnixMs(parts.next()?.parse().ok()?),
        bucket: BucketId(parts.next()?.parse().ok()?),
        slot: parts.next()?.parse().ok()?,
        sequence: parts.next()?.parse().ok()?,
    })
}

/// Refuses until all nodes date their sales. The index of an older member would claim to have the
/// filed ones.
pub(super) async fn require_sale_times(
    state: &HttpState,
    call: &HttpCall,
) -> Result<(), HttpError> {
    let since = Rule::SaleHasTime.since();
    if state.node.schema() < since {
        state.require_schema(since, call.deadline()?).await?;
    }
    Ok(())
}

/// One page of an item's sales.
pub(super) struct SalePage {
    pub(super) item: Box<ItemView>,
    pub(super) step: SaleStep<ListedSale>,
    pub(super) origin: Origin,
}

impl SalePage {
    /// Fails with `not-found` if there is no such item.
    pub(super) async fn read(
        state: &HttpState,
        call: &HttpCall,
        name: &ItemName,
        range: SaleRange,
        limit: usize,
        consistency: Consistency,
    ) -> Result<SalePage, HttpError> {
        let (item, origin) = state.find_item(call, name, consistency).await?;
        require_sale_times(state, call).await?;
        catch_up(state, call, &shards_of(&item), consistency).await?;
        let _place = wait_to_scan(call).await?;
        let step = state.gateway.list_sales(&item, range, limit, call.deadline()?).await;
        let step = step.map_err(|reply| HttpError::from(reply).for_read())?;
        Ok(SalePage { item, step, origin })
    }

    /// Reads the carts and orders of the page's lines, as far as they are remembered.
    pub(super) async fn carts(
        &self,
        state: &HttpState,
        call: &HttpCall,
    ) -> Result<BTreeMap<HoldId, HoldView>, HttpError> {
        let tenant = call.tenant()?;
        let deadline = call.deadline()?;
        let read = |id| {
            let statement = Statement::query(Query::Hold { id, tenant: tenant.to_owned() }, None);
            Request { statement, deadline, consistency: Consistency::Leader, hop: Hop::Forward }
        };
        let ids =
            BTreeSet::from_iter(self.step.sales.iter().filter_map(|it| it.hold.cart_of_line()));
        let mut carts = BTreeMap::new();
        for reply in state.node.ask_many(ids.into_iter().map(read).collect()).await {
            if let (Found::Hold(cart), _) = map_found(reply)? {
                carts.insert(cart.id, *cart);
            }
        }
        Ok(carts)
    }
}
