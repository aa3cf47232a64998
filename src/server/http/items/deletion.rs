//! Deletes an item, and names the paid sales that go with it.

use axum::http::StatusCode;
use holdfast_client::api::ProblemKind;
use holdfast_ledger::{DeleteUnsold, HoldSearch, HoldState, HoldView, ItemName, SearchPoint};
use serde::Serialize;
use utoipa::ToSchema;

use super::{conditions, spread};
use crate::http::holds::bodies::HoldBody;
use crate::http::holds::search::catch_up;
use crate::http::openapi::parameter::{one_of, query};
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::problem::choices::CHOICE_REQUIRED;
use crate::http::request::HttpCall;
use crate::http::response::{self, HandlerResult};
use crate::http::state::HttpState;
use crate::runtime;
use crate::shard::Consistency;

const NAMED_SALES_MAX: usize = 100;

/// The answer to `DELETE /v1/items/{item}`.
#[derive(Serialize, ToSchema)]
#[schema(as = DeletedItem)]
pub(crate) struct DeletionBody {
    /// The item.
    item: String,
    /// The number that will not be used again.
    number: u64,
    /// The paid sales that are erased, unshipped ones first. A line names its order in `cart`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false, max_items = 100)]
    sales: Vec<HoldBody>,
    /// True if `sales` may lack some: further ones, old ones, or those of a shard that was slow.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    more_sales: bool,
}

/// `DELETE /v1/items/{item}`
pub(crate) async fn delete(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let erases_sales = call.query(&["erase_sales"])?.flag("erase_sales")?;
    call.optional_fields()?.finish()?;
    let name = call.item()?;
    let deadline = call.deadline()?;
    let item = name.item.clone();
    state.gateway.wait_before_deletion(name.borrowed(), deadline).await;
    let if_revision = conditions::revision(state, call).await?;
    // The survey only informs, so it leaves most of the time to the deletion.
    let now = runtime::now();
    let survey = Box::pin(paid_sales(state, call, &name));
    let found = runtime::timeout((deadline.max(now) - now) / 4, survey).await;
    let (sales, more_sales) = found.ok().flatten().unwrap_or((Vec::new(), true));
    let steps = state.item_steps(call)?;
    let can_spare_sales = state.node.schema() >= DeleteUnsold::SINCE;
    let (number, origin) = match if_revision {
        _ if can_spare_sales && !erases_sales => steps.delete_unsold(name, if_revision).await?,
        Some(revision) => steps.delete_at_revision(name, revision).await?,
        None => steps.delete(name).await?,
    };
    let is_line = |sale: &HoldView| sale.facts.as_ref().is_some_and(|facts| facts.line.is_some());
    if let Some(line) = sales.iter().find(|sale| sale.units_to_ship() > 0 && is_line(sale)) {
        state.gateway.await_erasure(line, &origin, deadline).await;
    }
    let sales = HoldBody::of_each(state, call, sales);
    let gone = DeletionBody { item, number: number.0, sales, more_sales };
    Ok(response::json(StatusCode::OK, &gone, &origin))
}

pub(crate) fn delete_doc() -> RouteDoc {
    let erase_sales = "True deletes the item although it has paid sales that have not shipped, or \
                       that never ship.";
    RouteDoc::change("items", "Deletes an item that has no open holds")
        .conditional()
        .with(query("erase_sales", one_of(&["true", "false"]), erase_sales))
        .or(&[CHOICE_REQUIRED])
        .returns::<DeletionBody>(200, "Deleted.")
        .or(&[ProblemKind::StockCommitted, ProblemKind::Validation])
}

/// Returns an item's first sales, and whether it may have more.
async fn paid_sales(
    state: &HttpState,
    call: &HttpCall,
    name: &ItemName,
) -> Option<(Vec<HoldView>, bool)> {
    let deadline = call.deadline().ok()?;
    let call = &call.without_redirect();
    let shards = spread::find_shards(state, call, name, Consistency::Leader).await.ok()?;
    catch_up(state, call, &shards, Consistency::Leader).await.ok()?;
    let tenant = &name.tenant;
    let item = Some(&*name.item);
    let start = SearchPoint::default();
    let mut sales = Vec::new();
    let mut more = state.gateway.has_old_sales(&shards, name.borrowed());
    for only_unshipped in [true, false] {
        let sold = Some(HoldState::Sold);
        let search = HoldSearch { tenant, item, buyer: None, state: sold, only_unshipped };
        let found = state.gateway.search_holds(&shards, search, &start, NAMED_SALES_MAX, deadline);
        let mut found = found.await.ok()?;
        found.holds.retain(|hold| sales.iter().all(|it: &HoldView| it.id != hold.id));
        sales.extend(found.holds);
        more |= found.next.is_some() || sales.len() > NAMED_SALES_MAX;
    }
    sales.truncate(NAMED_SALES_MAX);
    Some((sales, more))
}
