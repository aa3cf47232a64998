//! Adjustment routes: change an item's total, count it, and list past changes.

use axum::http::StatusCode;
use holdfast_client::api::{AdjustmentList, ItemAdjustment, ProblemKind, UNITS_MAX};
use holdfast_ledger::{
    Adjust, AdjustmentView, Answer, Change, Command, Count, CountedUnits, FinalAdjust, ItemName,
    ItemView, Protection, Refusal, ShelfReport,
};
use serde::Serialize;
use utoipa::ToSchema;
use utoipa::openapi::Required;

use super::bodies::ItemBody;
use super::conditions::{self, IfMatch};
use super::{item_response, spread, stock};
use crate::http::door::scans::wait_to_scan;
use crate::http::openapi::parameter::{query, text};
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::problem::{HttpError, map_answer, not_found};
use crate::http::request::HttpCall;
use crate::http::request::fields::Fields;
use crate::http::response::{self, HandlerResult};
use crate::http::seats::problems::UNITS_ARE_NAMED;
use crate::http::state::HttpState;
use crate::service::{Adjusted, FailedReply};
use crate::shard::{Consistency, Outcome, Reply, Statement};

const REASONS_UNINDEXED: &str = "This node has yet to index the reasons of its history. Repeat the \
                                 call later, or without `reason`.";

/// `GET /v1/items/{item}/adjustments`
///
/// Reads the item at the requested consistency, then lists from the local replica once that has
/// reached the same log position.
pub(crate) async fn list(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let parameters = call.query(&["limit", "cursor", "consistency", "reason"])?;
    let limit = parameters.limit()?;
    let before = parameters.text("cursor").map_or(Ok(u64::MAX), str::parse).map_err(|_| {
        HttpError::malformed("`cursor` must be the `next_cursor` of the previous page.")
    })?;
    let consistency = parameters.consistency(Consistency::Leader)?;
    let name = call.item()?;
    let (item, origin) = state.find_item(call, &name, consistency).await?;
    state.reach(&origin, call.deadline()?).await?;
    let page = page_of(state, call, &item, before, limit, parameters.text("reason")).await?;
    let page = page.ok_or_else(|| origin.not_found("item"))?;
    Ok(response::json(StatusCode::OK, &page, &origin))
}

/// Lists the adjustments with a number below `before`, from the local replica. Returns `None` if
/// that lacks the item.
pub(super) async fn page_of(
    state: &HttpState,
    call: &HttpCall,
    item: &ItemView,
    before: u64,
    limit: u32,
    reason: Option<&str>,
) -> Result<Option<AdjustmentList>, HttpError> {
    let deadline = call.deadline()?;
    let _place = wait_to_scan(call).await?;
    // One extra entry shows whether there is a next page.
    let range = (before, limit as usize + 1);
    let read = |reason, range| state.gateway.adjustments((item, reason), range, deadline);
    let failed = |reply: FailedReply| match matches!(reply.0.outcome, Outcome::Unsupported) {
        true if reason.is_some() => HttpError::new(ProblemKind::NotImplemented, REASONS_UNINDEXED),
        _ => HttpError::from(reply).for_read(),
    };
    let Some(mut views) = read(reason, range).await.map_err(failed)? else { return Ok(None) };
    let forgotten = if reason.is_some() {
        // All adjustments that were not read count as one gap. It begins after the first, if any.
        let first = read(None, (1, 1)).await.map_err(failed)?.unwrap_or_default();
        state.gateway.adjustments_forgotten_until(item, (u64::MAX, 1), &first)
    } else {
        state.gateway.adjustments_forgotten_until(item, range, &views)
    };
    let mut list = AdjustmentList::default();
    list.forgotten_until = forgotten.map(response::time);
    list.next_cursor =
        response::truncate_page(&mut views, limit).map(|last| last.number.to_string());
    list.adjustments = views.into_iter().map(adjustment).collect();
    Ok(Some(list))
}

pub(crate) fn list_doc() -> RouteDoc {
    let reason = "Lists only those with this reason, in any letter case and spacing. \
                  `forgotten_until` then concerns all of the item's adjustments.";
    RouteDoc::read("items", "Lists the changes of an item's total, newest first")
        .paged()
        .with(query("reason", text(), reason))
        .returns::<AdjustmentList>(200, "A page.")
        .or(&[ProblemKind::NotImplemented])
}

fn adjustment(view: AdjustmentView) -> ItemAdjustment {
    let AdjustmentView { at, delta, set_total, region, report, reason, number: _ } = view;
    let mut entry = ItemAdjustment::default();
    entry.at = response::time(at);
    entry.region = region;
    entry.reason = reason;
    entry.delta = delta;
    entry.set_total = set_total;
    entry.allowance = report.allowance;
    (entry.on_hand, entry.shipped) = report.counted.map(|it| (it.on_hand, it.shipped)).unzip();
    entry
}

/// The longest reason of an adjustment, in bytes.
pub(super) const REASON_BYTES_MAX: usize = 256;
pub(super) const ONLY_FREE_RULE: &str = "must be left out without a negative `delta`";
pub(super) const PROTECT_RULE: &str = "must be left out without a positive `delta` and a `region`";

/// Changes an item's stock (`POST /v1/items/{item}/adjustments`): by `delta` and `reason`, or, with
/// `If-Match`, by `set_total`, or by `on_hand` and `shipped`, `allowance`, or both.
#[derive(Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = AdjustItem)]
pub(crate) struct AdjustRequest {
    /// The units to add (positive) or remove (negative); not 0.
    #[schema(nullable = false)]
    delta: Option<i64>,
    /// The new total. Requires `If-Match`.
    #[schema(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    set_total: Option<u64>,
    /// The region whose quota changes with the total; with `delta` only.
    #[schema(nullable = false, min_length = 1, max_length = 128)]
    region: Option<String>,
    /// The reason, at most 256 bytes; required with `delta`.
    #[schema(nullable = false, min_length = 1, max_length = 256)]
    reason: Option<String>,
    /// The units counted on the shelf, including held and unshipped ones. Makes the item tracked.
    #[schema(nullable = false)]
    on_hand: Option<i64>,
    /// Required with `on_hand`: the item's `shipped`, as read before counting.
    #[schema(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    shipped: Option<u64>,
    /// The units to sell beyond the shelf; if negative, the safety stock. Makes the item tracked.
    #[schema(nullable = false)]
    allowance: Option<i64>,
    /// With a negative `delta`: answers `stock-committed` unless the units are available and on the
    /// shelf. An item that is not tracked always does.
    #[schema(nullable = false)]
    only_free: Option<bool>,
    /// With a positive `delta` and a `region`: raises that region's floor over the new units, so
    /// that no other region can buy them.
    #[schema(nullable = false)]
    protect: Option<bool>,
    /// Stores a refusal of the stock under the key, so that no attempt with that key acts later.
    #[serde(rename = "final")]
    #[schema(nullable = false)]
    is_final: Option<bool>,
}

/// `POST /v1/items/{item}/adjustments`
pub(crate) async fn adjust(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let name = call.item()?;
    let key = call.key()?.into_owned();
    // `*` adds nothing to `delta`, and does not protect `set_total` from a change in between.
    let if_match = match IfMatch::of(call)? {
        None | Some(IfMatch::Any) => None,
        Some(IfMatch::OneOf(_)) => conditions::revision(state, call).await?,
    };
    let adjustment = ParsedAdjustment::read(call.fields()?, name, key, if_match, IF_MATCH)?;
    let command = adjustment.into_command(state, call).await?;
    let reply = state.send(call, Statement::from(command.clone()), Consistency::Leader).await?;
    let (item, replayed, origin) = complete(state, call, command, reply).await?;
    let mut response = item_response(StatusCode::OK, *item, &origin);
    response::mark_replayed(&mut response, replayed);
    Ok(response)
}

pub(crate) fn adjust_doc() -> RouteDoc {
    RouteDoc::change("items", "Changes an item's total, counts it or sets its allowance")
        .keyed()
        .conditional()
        .or(&[UNITS_ARE_NAMED])
        .body::<AdjustRequest>(Required::True)
        .returns::<ItemBody>(200, "Changed.")
        .or(&[
            ProblemKind::StockCommitted,
            ProblemKind::PreconditionRequired,
            ProblemKind::NotImplemented,
        ])
}

/// The details of the problems with a request's revision.
#[derive(Clone, Copy)]
pub(super) struct RevisionAdvice {
    pub(super) beside_delta: &'static str,
    pub(super) missing_for_total: &'static str,
    pub(super) missing_for_count: &'static str,
}

const IF_MATCH: RevisionAdvice = RevisionAdvice {
    beside_delta: "`delta` is relative and takes no If-Match. Omit the header, or use `set_total`.",
    missing_for_total: "`set_total` needs If-Match with the item's ETag, so that it cannot \
                        overwrite a concurrent change. `*` is not enough.",
    missing_for_count: "`on_hand` and `allowance` need If-Match with the item's `revision`, as \
                        read before the count, so that they cannot overwrite a delivery. `*` is \
                        not enough.",
};

/// A valid adjustment, alone or in a batch.
pub(super) enum ParsedAdjustment {
    Count(Count),
    /// The change does not have the `region` yet, whose ordinal must be looked up.
    Total {
        adjust: Adjust,
        region: Option<String>,
        is_final: bool,
    },
}

impl ParsedAdjustment {
    /// Reads the members of [`AdjustRequest`], and ends the reading.
    pub(super) fn read(
        mut fields: Fields<'_>,
        name: ItemName,
        key: String,
        revision: Option<u64>,
        advice: RevisionAdvice,
    ) -> Result<ParsedAdjustment, HttpError> {
        let required = |detail: &'static str| {
            revision.ok_or_else(|| HttpError::new(ProblemKind::PreconditionRequired, detail))
        };
        // A count needs no stored refusal, because its revision ends it.
        let is_final = fields.flag("final");
        let of_report = ["on_hand", "shipped", "allowance"];
        if of_report.into_iter().any(|field| fields.has(field)) {
            let (report, reason) = read_report(fields)?;
            let if_revision = required(advice.missing_for_count)?;
            return Ok(ParsedAdjustment::Count(Count {
                name,
                key,
                if_revision,
                report,
                reason,
                shipped_elsewhere: None,
                promised_elsewhere: None,
            }));
        }
        // Each is absent or `null` here. An unread `null` would count as an unknown member.
        for field in of_report {
            fields.signed(field);
        }
        let region = fields.id("region");
        let has_delta = fields.has("delta");
        let has_total = fields.has("set_total");
        if has_delta == has_total {
            fields.reject("delta", "must be given, or else `set_total`, but not both");
        }
        let delta = fields.delta("delta");
        let set_total = fields.integer("set_total", 0, UNITS_MAX);
        let has_reason = fields.has("reason");
        let reason = fields.text("reason", REASON_BYTES_MAX).unwrap_or_default().into_owned();
        if region.is_some() && has_total && !has_delta {
            fields.reject("region", "must be left out with `set_total`: it goes with `delta`");
        }
        if delta.is_some() && !has_reason {
            fields.reject("reason", "is required");
        }
        let only_free = fields.flag("only_free");
        if only_free && (!has_delta || delta > Some(0)) {
            fields.reject("only_free", ONLY_FREE_RULE);
        }
        let protect = fields.flag("protect").then(Protection::default);
        if protect.is_some() && (!has_delta || delta < Some(0) || region.is_none()) {
            fields.reject("protect", PROTECT_RULE);
        }
        fields.finish()?;
        let change = match (delta, set_total) {
            (Some(_), _) if revision.is_some() => {
                return Err(HttpError::malformed(advice.beside_delta));
            }
            (Some(delta @ 1..), _) => Change::Raise(delta.unsigned_abs()),
            (Some(delta), _) => Change::Lower(delta.unsigned_abs()),
            (None, Some(total)) => {
                Change::Set { total, if_revision: required(advice.missing_for_total)? }
            }
            (None, None) => return Err(HttpError::unexpected(&"neither delta nor set_total")),
        };
        let adjust = Adjust { name, key, change, reason, only_free, protect };
        Ok(ParsedAdjustment::Total { adjust, region, is_final })
    }

    /// Returns the command to propose.
    ///
    /// # Errors
    ///
    /// Definite failures only: an unknown region.
    pub(super) async fn into_command(
        self,
        state: &HttpState,
        call: &HttpCall,
    ) -> Result<Command, HttpError> {
        let (mut adjust, region, is_final) = match self {
            ParsedAdjustment::Total { adjust, region, is_final } => (adjust, region, is_final),
            ParsedAdjustment::Count(count) => return Ok(Command::Count(count)),
        };
        if let Some(region) = region {
            adjust = Box::pin(in_region(state, call, adjust, &region)).await?;
        }
        if is_final {
            return Ok(Command::FinalAdjust(Box::new(FinalAdjust::One(adjust))));
        }
        Ok(Command::Adjust(adjust))
    }
}

/// Takes the steps that follow the reply to an adjustment's command.
pub(super) async fn complete(
    state: &HttpState,
    call: &HttpCall,
    command: Command,
    reply: Reply,
) -> Result<Adjusted, HttpError> {
    let (mut item, replayed, origin) = take_steps(state, call, command, reply).await?;
    if let Some(shelf) = item.shelf.filter(|_| item.is_collapsed())
        && let Some(local) = state.gateway.local_stock(item.name.borrowed())
    {
        item.shelf = Some(stock::whole_shelf(shelf, &local.parts));
    }
    Ok((item, replayed, origin))
}

async fn take_steps(
    state: &HttpState,
    call: &HttpCall,
    command: Command,
    reply: Reply,
) -> Result<Adjusted, HttpError> {
    if let Command::Adjust(adjust) = command {
        return Ok(Box::pin(state.item_steps(call)?.complete_adjustment(adjust, reply)).await?);
    } else if let Command::FinalAdjust(last) = command
        && let FinalAdjust::One(adjust) = *last
    {
        let steps = state.item_steps(call)?;
        return Ok(Box::pin(steps.complete_final_adjustment(adjust, reply)).await?);
    }
    match map_answer(reply)? {
        (Answer::Item { item, replayed, .. }, origin) => Ok((item, replayed, origin)),
        (other, _) => Err(HttpError::unexpected(&other)),
    }
}

/// Reads a count or an allowance, and its reason.
fn read_report(mut fields: Fields<'_>) -> Result<(ShelfReport, String), HttpError> {
    if fields.has("on_hand") && !fields.has("shipped") {
        let rule = "must be given with `on_hand`: send the item's `shipped` as it was before the \
                    count, from /v1/stock";
        fields.reject("shipped", rule);
    } else if fields.has("shipped") && !fields.has("on_hand") {
        fields.reject("shipped", "must be left out without `on_hand`");
    }
    for other in ["delta", "set_total", "region"] {
        fields.read(other, |_| Err::<(), _>("must be left out with `on_hand` or `allowance`"));
    }
    if fields.flag("only_free") {
        fields.reject("only_free", ONLY_FREE_RULE);
    }
    if fields.flag("protect") {
        fields.reject("protect", PROTECT_RULE);
    }
    let counted = fields.signed("on_hand").zip(fields.integer("shipped", 0, UNITS_MAX));
    let counted = counted.map(|(on_hand, shipped)| CountedUnits { on_hand, shipped });
    let report = ShelfReport { counted, allowance: fields.signed("allowance") };
    let reason = fields.text("reason", REASON_BYTES_MAX).unwrap_or_default().into_owned();
    fields.finish().map(|()| (report, reason))
}

/// Lets a region's quota change with a `delta`, and reads the facts that protect its units.
async fn in_region(
    state: &HttpState,
    call: &HttpCall,
    mut adjust: Adjust,
    region: &str,
) -> Result<Adjust, HttpError> {
    let item = spread::read(state, call, &adjust.name).await?.ok_or_else(|| not_found("item"))?;
    let info = item.region_list.iter().find(|info| info.name == region);
    let region = info.ok_or(Refusal::RegionNotFound)?.ordinal;
    adjust.change = if let Change::Raise(units) = adjust.change {
        Change::RaiseIn { units, region }
    } else if let Change::Lower(units) = adjust.change {
        Change::LowerIn { units, region }
    } else {
        return Err(HttpError::unexpected(&adjust.change));
    };
    if adjust.protect.is_some() && !item.is_collapsed() {
        adjust.protect = Some(state.item_steps(call)?.protection_of(&item, region).await?);
    }
    Ok(adjust)
}
