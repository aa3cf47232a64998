//! The audit of an item: recounts its holds and checks the conservation equations.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use holdfast_client::api::{self, ProblemKind};
use holdfast_ledger::{
    BucketAudit, BucketId, CountMismatch, Found, ItemName, ItemNumber, Query, ShardId, UnixMs,
};
use serde::Serialize;
use utoipa::ToSchema;

use super::spread::find_shards;
use crate::http::access::positions::{Position, Positions};
use crate::http::door::scans::wait_to_scan;
use crate::http::holds::long_list::local_origins;
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::problem::{HttpError, Origin, not_found};
use crate::http::request::HttpCall;
use crate::http::response::{self, HandlerResult};
use crate::http::state::HttpState;
use crate::shard::Consistency;

/// The most attempts at an audit while the layout keeps changing.
const AUDITS_MAX: usize = 3;

/// The conservation sums of an item (`GET /v1/items/{item}/audit`).
#[derive(Serialize, ToSchema)]
#[schema(as = Audit)]
pub(crate) struct AuditBody {
    /// The item.
    item: String,
    /// The item's number.
    number: u64,
    /// Whether all conservation checks pass.
    conserved: bool,
    /// A description of each failed check.
    broken: Vec<String>,
    /// The total stock.
    total: u64,
    /// Available units in all buckets. Expired units that are not yet swept count as held.
    available: u64,
    /// Held units in all buckets.
    held: u64,
    /// Sold units in all buckets.
    sold: u64,
    /// Units that left all buckets without a sale: lost, or moved to another item or cluster. The
    /// movements tell which. A withdrawn allowance does not count.
    written_off: u64,
    /// Units sent minus units accepted, over all pairs of buckets.
    in_transit: i64,
    /// Each bucket's equation.
    buckets: Vec<api::BucketAudit>,
    /// The totals of each ordered pair of buckets that has transferred stock.
    transfers: Vec<api::PairAudit>,
    /// The ledger time of the last entry on the item's shards. On an idle shard this time is old,
    /// although the figures are current.
    as_of: api::Timestamp,
    /// The sold units that have shipped. A forgotten sale counts as shipped.
    shipped: u64,
    /// The part of `total` that a tracked item's shelf and allowance do not cover, or another
    /// item's deficit. Available units stay off sale up to this number.
    excess: u64,
}

/// `GET /v1/items/{item}/audit`
pub(crate) async fn read(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let consistency = call.consistency()?;
    let (audit, origin) = audit_of(state, call, &call.item()?, consistency).await?;
    Ok(response::json(StatusCode::OK, &audit, &origin))
}

pub(super) async fn audit_of(
    state: &HttpState,
    call: &HttpCall,
    name: &ItemName,
    consistency: Consistency,
) -> Result<(AuditBody, Origin), HttpError> {
    let query = Query::Sums(name.clone());
    for _ in 0..AUDITS_MAX {
        let shards = find_shards(state, call, name, consistency).await?;
        let mut mismatches = Vec::new();
        for shard in &shards {
            recount(state, call, name, *shard, consistency, &mut mismatches).await?;
        }
        let read = state.find_in(call, &shards, &query, consistency).await?;
        // A shard that was added meanwhile may hold units that these reads missed.
        if shards.len() > 1 && find_shards(state, call, name, consistency).await? != shards {
            continue;
        }
        return sum_audit(name.item.clone(), &shards, read, &mismatches, call.positions());
    }
    Err(HttpError::new(ProblemKind::Overloaded, "The layout kept changing during the audit."))
}

pub(crate) fn read_doc() -> RouteDoc {
    RouteDoc::lookup::<AuditBody>("items", "Checks that every unit of an item is accounted for")
}

/// Recounts an item's holds on one shard, in steps so that sales do not stall. A discrepancy is
/// permanent, so the steps need no common snapshot.
async fn recount(
    state: &HttpState,
    call: &HttpCall,
    name: &ItemName,
    shard: ShardId,
    consistency: Consistency,
    mismatches: &mut Vec<(ItemNumber, CountMismatch)>,
) -> Result<(), HttpError> {
    let shards = [shard];
    if local_origins(state, call, &shards, name.borrowed(), consistency).await?.is_some() {
        let _place = wait_to_scan(call).await?;
        let found = state.gateway.recount_holds(shard, name.borrowed(), call.deadline()?).await;
        mismatches.extend(found.ok_or_else(HttpError::late_read)?);
        return Ok(());
    }
    let mut from = None;
    loop {
        let query = Query::Recount { name: name.clone(), from };
        let mut results = state.find_all(call, &shards, &query, consistency).await?;
        let Some(found) = results.pop() else { return Ok(()) };
        let Found::Recount(recount) = found else { return Err(HttpError::unexpected(&found)) };
        from = recount.next;
        mismatches.extend(recount.astray.into_iter().map(|one| (recount.number, one)));
        if from.is_none() {
            return Ok(());
        }
    }
}

fn sum_audit(
    item: String,
    shards: &[ShardId],
    read: Vec<(Found, Origin)>,
    mismatches: &[(ItemNumber, CountMismatch)],
    positions: Positions,
) -> Result<(AuditBody, Origin), HttpError> {
    let Some((Found::Audit(home), origin)) = read.first() else {
        return Err(not_found("item").into());
    };
    let number = home.number;
    let mut origin = *origin;
    let total = home.total.ok_or_else(|| not_found("item"))?;
    if read.len() > 1 {
        origin.commit = None;
    }
    let mut as_of = UnixMs(u64::MAX);
    let mut sums = AuditSums::default();
    for (&shard, (found, _)) in shards.iter().zip(read) {
        if let Found::Audit(audit) = found {
            // Skip a different item that was created under the same name.
            if audit.number == number {
                as_of = as_of.min(audit.as_of);
                for mut bucket in audit.buckets {
                    let of = |one: &&(ItemNumber, CountMismatch)| {
                        one.0 == number && one.1.bucket == bucket.bucket
                    };
                    for (_, one) in mismatches.iter().filter(of) {
                        bucket.held_counted = bucket.held_counted.saturating_add_signed(one.held);
                        bucket.sold_counted = bucket.sold_counted.saturating_add_signed(one.sold);
                        let shipped = &mut bucket.shipped_counted;
                        *shipped = shipped.saturating_add_signed(one.shipped);
                    }
                    sums.add(shard, positions.index(audit.applied), bucket);
                }
            }
        } else if found != Found::NotFound {
            return Err(HttpError::unexpected(&found));
        }
    }
    Ok((sums.check(item, number.0, total, as_of), origin))
}

/// The running sums of an audit. Sent units come from the donor and accepted units from the
/// receiver, so the total is exact even if the shards were read at different times.
#[derive(Default)]
struct AuditSums {
    buckets: Vec<api::BucketAudit>,
    /// (donor, receiver) → (sent, accepted).
    pairs: BTreeMap<(BucketId, BucketId), (u64, u64)>,
    shipped: u64,
    excess: u64,
    /// The failed checks of shipments.
    broken: Vec<String>,
}

impl AuditSums {
    fn add(&mut self, shard: ShardId, applied: Position, bucket: BucketAudit) {
        self.add_shipments(&bucket);
        for (donor, units) in &bucket.accepted {
            self.pairs.entry((*donor, bucket.bucket)).or_default().1 = *units;
        }
        for (receiver, units) in &bucket.sent {
            self.pairs.entry((bucket.bucket, *receiver)).or_default().0 = *units;
        }
        let sum = |pairs: &[(BucketId, u64)]| {
            pairs.iter().fold(0u64, |sum, (_, units)| sum.saturating_add(*units))
        };
        self.buckets.push(api::BucketAudit {
            id: bucket.bucket.0,
            shard: shard.0,
            applied: applied.visible(),
            region: bucket.region,
            received: bucket.received,
            accepted: sum(&bucket.accepted),
            available: bucket.available,
            held: bucket.held,
            due: bucket.due,
            sold: bucket.sold,
            written_off: bucket.written_off,
            sent: sum(&bucket.sent),
            held_counted: bucket.held_counted,
            sold_counted: bucket.sold_counted.saturating_add(bucket.sold_forgotten),
            holds: bucket.holds,
        });
    }

    fn add_shipments(&mut self, bucket: &BucketAudit) {
        let [shipped, counted] = [bucket.shipped, bucket.shipped_counted]
            .map(|it| it.saturating_add(bucket.sold_forgotten));
        let id = bucket.bucket.0;
        let sold = bucket.sold;
        if shipped != counted {
            self.broken.push(format!("bucket {id}: shipped {shipped} but {counted} counted"));
        }
        if shipped > sold {
            self.broken.push(format!("bucket {id}: shipped {shipped} of {sold} sold"));
        }
        self.shipped = self.shipped.saturating_add(shipped);
        self.excess = self.excess.saturating_add(bucket.excess);
    }

    fn check(mut self, item: String, number: u64, total: u64, as_of: UnixMs) -> AuditBody {
        self.buckets.sort_by_key(|bucket| bucket.id);
        let mut broken = self.broken;
        let wide = |n: u64| i128::from(n);
        for b in &self.buckets {
            let name = format!("bucket {}", b.id);
            let inflow = wide(b.received) + wide(b.accepted);
            let outflow: i128 =
                [b.available, b.held, b.sold, b.written_off, b.sent].map(wide).iter().sum();
            if inflow != outflow {
                broken.push(format!("{name}: {inflow} came in and {outflow} are accounted for"));
            }
            if b.held != b.held_counted {
                broken.push(format!("{name}: held {} but {} counted", b.held, b.held_counted));
            }
            if b.sold != b.sold_counted {
                broken.push(format!("{name}: sold {} but {} counted", b.sold, b.sold_counted));
            }
            if !b.holds && broken.is_empty() {
                broken.push(format!("{name}: the ledger reports a violated equation"));
            }
        }
        let sum = |of: fn(&api::BucketAudit) -> u64| {
            self.buckets.iter().fold(0u64, |sum, b| sum.saturating_add(of(b)))
        };
        let available = sum(|b| b.available);
        let held = sum(|b| b.held);
        let sold = sum(|b| b.sold);
        let written_off = sum(|b| b.written_off);
        let mut in_transit: i128 = self.pairs.values().map(|(s, r)| wide(*s) - wide(*r)).sum();
        if self.buckets.iter().any(|b| b.id != 0 && b.written_off > 0) {
            // Such units are on their way out of the total.
            in_transit += wide(total) + wide(written_off) - wide(sum(|b| b.received));
        }
        let in_all = wide(available) + wide(held) + wide(sold) + in_transit;
        if in_all != wide(total) {
            broken
                .push(format!("the item: units accounted for are {in_all}, the total is {total}"));
        }
        // A unit that moved between two reads may be counted twice. `in_transit` is then negative
        // by the same amount.
        if wide(held) + wide(sold) > wide(total) - in_transit.min(0) {
            broken.push(format!("the item: {held} held and {sold} sold of {total}"));
        }
        let transfers = self.pairs.into_iter().map(|((from, to), (sent, accepted))| {
            api::PairAudit { from: from.0, to: to.0, sent, accepted }
        });
        AuditBody {
            item,
            number,
            conserved: broken.is_empty(),
            broken,
            total,
            available,
            held,
            sold,
            written_off,
            in_transit: i64::try_from(in_transit).unwrap_or(i64::MAX),
            buckets: self.buckets,
            transfers: transfers.collect(),
            as_of: response::time(as_of),
            shipped: self.shipped,
            excess: self.excess,
        }
    }
}
