//! The list of an item's adjustments.

use axum::http::StatusCode;
use axum::response::Response;

use crate::api::{AdjustmentList, ItemAdjustment, ProblemKind};
use crate::http::front::Front;
use crate::http::problem::{HttpError, not_found};
use crate::http::request::HttpCall;
use crate::http::response;
use crate::ledger::{AdjustmentView, Found, Query};
use crate::shard::Consistency;

/// `GET /v1/items/{item}/adjustments`
///
/// Reads the item at the requested consistency, then lists from the local replica once that has
/// reached the same log position.
pub(crate) async fn list(front: &Front, call: &HttpCall) -> Result<Response, HttpError> {
    let parameters = call.query(&["limit", "cursor", "consistency"])?;
    let limit = parameters.limit()?;
    let before = parameters.text("cursor").map_or(Ok(u64::MAX), str::parse).map_err(|_| {
        HttpError::malformed("`cursor` must be the `next_cursor` of the previous page.")
    })?;
    let consistency = parameters.consistency(Consistency::Leader)?;
    let name = call.item()?;
    let (found, origin) = front.find(call, Query::Item(name.clone()), consistency).await?;
    let missing = || HttpError::from(not_found("item")).with_origin(origin);
    let Found::Item(item) = found else { return Err(missing()) };
    if let Some(commit) = origin.commit
        && !front.catch_up(commit, call.deadline()?).await
    {
        return Err(HttpError::new(ProblemKind::DeadlinePassed, "").for_read());
    }
    // One extra entry shows whether there is a next page.
    let wanted = limit as usize + 1;
    let read = front.read_local(item.home, |ledger| ledger.adjustments(&name, before, wanted));
    let mut views = read.flatten().ok_or_else(missing)?;
    let more = response::truncate_page(&mut views, limit);
    let next_cursor = views.last().filter(|_| more).map(|last| last.number.to_string());
    let adjustments = views.into_iter().map(adjustment).collect();
    Ok(response::json(StatusCode::OK, &AdjustmentList { adjustments, next_cursor }, &origin))
}

fn adjustment(view: AdjustmentView) -> ItemAdjustment {
    let AdjustmentView { at, delta, set_total, region, reason, number: _ } = view;
    ItemAdjustment { at: response::time(at), delta, set_total, region, reason }
}
