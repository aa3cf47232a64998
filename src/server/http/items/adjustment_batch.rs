//! `adjustments:batch`: up to 1,000 independent adjustments, with one result each, in order.
//!
//! Each one is read and completed by the code of the single call; only their commands travel
//! together.

use axum::http::StatusCode;
use futures_util::future::join_all;
use holdfast_client::api::{ProblemKind, UNITS_MAX};
use holdfast_ledger::{Command, ItemName};
use serde::Serialize;
use utoipa::ToSchema;
use utoipa::openapi::Required;
use utoipa::openapi::schema::ArrayBuilder;

use super::ITEMS_AT_ONCE;
use super::adjustments::{AdjustRequest, ParsedAdjustment, RevisionAdvice, complete};
use super::batch::{self, ChangedItem, ItemResultsBody};
use crate::access::Priority;
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::problem::HttpError;
use crate::http::request::HttpCall;
use crate::http::request::fields::Fields;
use crate::http::request::json::Json;
use crate::http::response::HandlerResult;
use crate::http::state::HttpState;
use crate::runtime::Instant;
use crate::shard::{Consistency, Hop, Reply, Request, Statement};

const LIST: &str = "adjustments";
const IN_BODY: RevisionAdvice = RevisionAdvice {
    beside_delta: "`delta` is relative and takes no `revision`. Omit it, or use `set_total`.",
    missing_for_total: "`set_total` needs the item's `revision`, so that it \
                        cannot overwrite a concurrent change.",
    missing_for_count: "`on_hand` and `allowance` need the item's `revision`, \
                        as read before the count, so that they cannot overwrite a delivery.",
};

/// Up to 1,000 independent adjustments (`POST /v1/adjustments:batch`).
#[derive(Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = AdjustmentBatch)]
pub(crate) struct AdjustmentBatchRequest {
    #[schema(schema_with = list_schema)]
    adjustments: Vec<AdjustmentHead>,
}

/// One adjustment: the members of the single call, and those that replace its path and headers.
#[derive(Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct AdjustmentHead {
    /// The item.
    #[schema(min_length = 1, max_length = 128)]
    item: String,
    /// The idempotency key.
    #[schema(min_length = 1)]
    key: String,
    /// The revision that the single call sends as `If-Match`.
    #[schema(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    revision: Option<u64>,
}

fn list_schema() -> ArrayBuilder {
    batch::list_schema::<AdjustmentHead, AdjustRequest>()
        .description(Some("The adjustments. They take effect in no fixed order."))
}

/// `POST /v1/adjustments:batch`
pub(crate) async fn run(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let parsed = batch::parse(call, LIST, read);
    let _in_flight = state.charge(call, parsed.as_ref().map_or(1, Vec::len), Priority::Ordinary)?;
    // The items may have different leaders.
    let deadline = call.deadline()?;
    let call = &call.without_redirect();
    let commands =
        parsed?.into_iter().map(|one| async move { one?.into_command(state, call).await });
    let commands = join_all(commands).await;
    let mut replies = propose(state, &commands, deadline).await.into_iter();
    let completions = commands.into_iter().map(|command| {
        let sent = command.map(|command| (command, replies.next().unwrap_or_else(Reply::unknown)));
        async move {
            let (command, reply) = sent?;
            let (item, replayed, _) = complete(state, call, command, reply).await?;
            Ok(ChangedItem { item, status: StatusCode::OK, replayed })
        }
    });
    batch::respond(call, LIST, join_all(completions).await)
}

pub(crate) fn run_doc() -> RouteDoc {
    RouteDoc::new("items", "Runs up to 1,000 independent adjustments")
        .body::<AdjustmentBatchRequest>(Required::True)
        .returns::<ItemResultsBody>(200, "One result for each adjustment, in order.")
        .or(&[ProblemKind::BodyTimeout, ProblemKind::TooLarge, ProblemKind::Internal])
}

fn read(json: Json<'_>, tenant: &str) -> Result<ParsedAdjustment, HttpError> {
    let mut fields = Fields::of(json, "adjustment")?;
    if !fields.has("key") {
        let detail = "The adjustment needs `key`: a fresh one for each decision, and the same one \
                      on every retry.";
        return Err(HttpError::new(ProblemKind::KeyMissing, detail));
    }
    let item = fields.required().id("item").unwrap_or_default();
    let key = fields.id("key").unwrap_or_default();
    let revision = fields.integer("revision", 0, UNITS_MAX);
    let name = ItemName { tenant: tenant.to_owned(), item };
    ParsedAdjustment::read(fields, name, key, revision, IN_BODY)
}

/// Returns the replies to the valid commands, in order. Each reply has a whole item, so they are
/// requested in groups that fit a peer message.
async fn propose(
    state: &HttpState,
    commands: &[Result<Command, HttpError>],
    deadline: Instant,
) -> Vec<Reply> {
    let mut groups = Vec::new();
    for group in commands.chunks(ITEMS_AT_ONCE).filter(|group| group.iter().any(Result::is_ok)) {
        let requests = group.iter().flatten().map(|command| {
            let statement = Statement::from(command.clone());
            Request { statement, deadline, consistency: Consistency::Leader, hop: Hop::Forward }
        });
        groups.push(state.node.ask_many(requests.collect()));
    }
    join_all(groups).await.into_iter().flatten().collect()
}
