//! The list and the results that the batches of adjustments and of definitions share.
//!
//! A whole batch fails only if its body is not a list or is too long.

use axum::http::StatusCode;
use holdfast_client::api::{BATCH_OPERATIONS_MAX, ProblemKind};
use holdfast_ledger::ItemView;
use serde::Serialize;
use utoipa::openapi::RefOr;
use utoipa::openapi::schema::{ArrayBuilder, Schema};
use utoipa::{PartialSchema, ToSchema};

use super::bodies::ItemBody;
use crate::http::access::audit::AuditDetail;
use crate::http::problem::HttpError;
use crate::http::problem::body::ProblemBody;
use crate::http::request::HttpCall;
use crate::http::request::explain::BatchExplainer;
use crate::http::request::json::Json;
use crate::http::response::{self, HandlerResult};

/// The results of a batch of adjustments or definitions.
#[derive(Serialize, ToSchema)]
#[schema(as = AdjustmentResults)]
pub(crate) struct ItemResultsBody {
    /// One result for each change, in order.
    results: Vec<ItemResultBody>,
}

/// The result of one change: an item or a problem.
#[derive(Serialize, ToSchema)]
#[schema(as = AdjustmentResult)]
struct ItemResultBody {
    /// The status that the single call would have had.
    status: u16,
    /// Whether the adjustment was a retry, or changed no figure.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    replayed: bool,
    /// The item as it is now.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    item: Option<ItemBody>,
    /// The problem.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    problem: Option<Box<ProblemBody>>,
}

/// A change that has succeeded.
pub(super) struct ChangedItem {
    pub(super) item: Box<ItemView>,
    pub(super) status: StatusCode,
    pub(super) replayed: bool,
}

/// Describes a list whose entries have the members of both types. They are merged into one object,
/// because `allOf` cannot join objects that are closed.
pub(super) fn list_schema<Head: PartialSchema, Single: PartialSchema>() -> ArrayBuilder {
    let mut one = Head::schema();
    if let (RefOr::T(Schema::Object(head)), RefOr::T(Schema::Object(single))) =
        (&mut one, Single::schema())
    {
        head.properties.extend(single.properties);
    }
    ArrayBuilder::new().items(one).max_items(Some(BATCH_OPERATIONS_MAX))
}

/// Reads each entry of the member `list`. `read` also gets the tenant.
pub(super) fn parse<T>(
    call: &HttpCall,
    list: &str,
    read: impl Fn(Json<'_>, &str) -> Result<T, HttpError>,
) -> Result<Vec<Result<T, HttpError>>, HttpError> {
    call.query(&[])?;
    let tenant = call.tenant()?;
    let entries = call.fields()?.parse(|fields| fields.required().list(list))?;
    if entries.len() > BATCH_OPERATIONS_MAX {
        let detail = format!(
            "The batch has {} {list}; the limit is {BATCH_OPERATIONS_MAX}. Split it.",
            entries.len()
        );
        return Err(HttpError::new(ProblemKind::TooLarge, detail));
    }
    Ok(entries.into_iter().map(|json| read(json, tenant)).collect())
}

/// Writes the results of the entries of the member `list`.
pub(super) fn respond(
    call: &HttpCall,
    list: &'static str,
    outcomes: Vec<Result<ChangedItem, HttpError>>,
) -> HandlerResult {
    let names = Vec::from_iter(outcomes.iter().flatten().map(|it| &*it.item.name.item));
    let detail = format!("{} of {} accepted: {}", names.len(), outcomes.len(), names.join(", "));
    let mut sent = BatchExplainer::of_list(&call.body, list);
    let results = outcomes.into_iter().enumerate().map(|(at, outcome)| match outcome {
        Ok(ChangedItem { item, status, replayed }) => {
            let item = Some(ItemBody::from(*item));
            ItemResultBody { status: status.as_u16(), replayed, item, problem: None }
        }
        Err(mut failure) => {
            failure.problem.show(call.positions());
            sent.complete(&mut failure, at);
            let status = failure.problem.status;
            let problem = Some(failure.problem);
            ItemResultBody { status, replayed: false, item: None, problem }
        }
    });
    let mut response = response::ok(&ItemResultsBody { results: results.collect() })?;
    response.extensions_mut().insert(AuditDetail(detail));
    Ok(response)
}
