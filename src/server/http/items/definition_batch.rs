//! `POST /v1/items:batch`: up to 1,000 independent definitions, with one result each, in order.
//!
//! Each one is read and carried out by the code of `PUT /v1/items/{item}`.

use futures_util::future::join_all;
use holdfast_client::api::{ProblemKind, UNITS_MAX};
use holdfast_ledger::{Define, ItemName};
use serde::Serialize;
use utoipa::ToSchema;
use utoipa::openapi::Required;
use utoipa::openapi::schema::ArrayBuilder;

use super::batch::{self, ChangedItem, ItemResultsBody};
use super::bodies::ItemRequest;
use super::{DefinedItem, ITEMS_AT_ONCE, define, read_define};
use crate::access::Priority;
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::problem::HttpError;
use crate::http::request::HttpCall;
use crate::http::request::fields::Fields;
use crate::http::request::json::Json;
use crate::http::response::HandlerResult;
use crate::http::state::HttpState;

const LIST: &str = "items";

/// Up to 1,000 independent definitions (`POST /v1/items:batch`).
#[derive(Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = ItemBatch)]
pub(crate) struct DefinitionBatchRequest {
    #[schema(schema_with = list_schema)]
    items: Vec<DefinitionHead>,
}

/// One definition: the members of the single call, and those that replace its path and header.
#[derive(Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct DefinitionHead {
    /// The item.
    #[schema(min_length = 1, max_length = 128)]
    item: String,
    /// The revision that the single call sends as `If-Match`.
    #[schema(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    revision: Option<u64>,
}

fn list_schema() -> ArrayBuilder {
    batch::list_schema::<DefinitionHead, ItemRequest>()
        .description(Some("The definitions. They take effect in no fixed order."))
}

/// `POST /v1/items:batch`
pub(crate) async fn run(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let parsed = batch::parse(call, LIST, read);
    let _in_flight = state.charge(call, parsed.as_ref().map_or(1, Vec::len), Priority::Ordinary)?;
    // The items may have different leaders.
    let call = &call.without_redirect();
    let mut parsed = parsed?.into_iter();
    let mut outcomes = Vec::with_capacity(parsed.len());
    while parsed.len() > 0 {
        let changes = parsed.by_ref().take(ITEMS_AT_ONCE).map(|one| async move {
            let defined = Box::pin(define(state, call, one?)).await;
            let DefinedItem { item, status, .. } =
                defined.map_err(HttpError::for_keyless_change)?;
            Ok(ChangedItem { item, status, replayed: false })
        });
        outcomes.extend(join_all(changes).await);
    }
    batch::respond(call, LIST, outcomes)
}

pub(crate) fn run_doc() -> RouteDoc {
    RouteDoc::new("items", "Creates or redefines up to 1,000 independent items")
        .body::<DefinitionBatchRequest>(Required::True)
        .returns::<ItemResultsBody>(200, "One result for each definition, in order.")
        .or(&[ProblemKind::BodyTimeout, ProblemKind::TooLarge, ProblemKind::Internal])
}

fn read(json: Json<'_>, tenant: &str) -> Result<Define, HttpError> {
    let mut fields = Fields::of(json, "item")?;
    let item = fields.required().id("item").unwrap_or_default();
    let revision = fields.integer("revision", 0, UNITS_MAX);
    read_define(fields, ItemName { tenant: tenant.to_owned(), item }, revision)
}
