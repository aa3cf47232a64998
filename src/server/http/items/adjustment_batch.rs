//! `adjustments:batch`: up to 1,000 independent adjustments, with one result each, in order.
//!
//! The whole batch fails only if its body is not a list of adjustments or is too long. Each one is
//! read and completed by the code of the single call; only their commands travel together.

use futures_util::future::join_all;
use holdfast_client::api::{BATCH_OPERATIONS_MAX, ProblemKind, UNITS_MAX};
use holdfast_ledger::{Command, ItemName};
use serde::Serialize;
use utoipa::openapi::schema::{ArrayBuilder, Schema};
use utoipa::openapi::{RefOr, Required};
use utoipa::{PartialSchema, ToSchema};

use super::ITEMS_AT_ONCE;
use super::adjustments::{AdjustRequest, ParsedAdjustment, RevisionAdvice, complete};
use super::bodies::ItemBody;
use crate::access::Priority;
use crate::http::access::audit::AuditDetail;
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::problem::HttpError;
use crate::http::problem::body::ProblemBody;
use crate::http::request::HttpCall;
use crate::http::request::explain::BatchExplainer;
use crate::http::request::fields::Fields;
use crate::http::request::json::Json;
use crate::http::response::{self, HandlerResult};
use crate::http::state::HttpState;
use crate::runtime::Instant;
use crate::service::Adjusted;
use crate::shard::{Consistency, Hop, Reply, Request, Statement};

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

/// Merges the members into one object, because `allOf` cannot join objects that are closed.
fn list_schema() -> ArrayBuilder {
    let mut one = AdjustmentHead::schema();
    if let (RefOr::T(Schema::Object(head)), RefOr::T(Schema::Object(single))) =
        (&mut one, AdjustRequest::schema())
    {
        head.properties.extend(single.properties);
    }
    let list = ArrayBuilder::new().items(one).max_items(Some(BATCH_OPERATIONS_MAX));
    list.description(Some("The adjustments. They take effect in no fixed order."))
}

/// The results of a batch of adjustments.
#[derive(Serialize, ToSchema)]
#[schema(as = AdjustmentResults)]
pub(crate) struct AdjustmentBatchBody {
    /// One result for each adjustment, in order.
    results: Vec<AdjustmentResultBody>,
}

/// The result of one adjustment: an item or a problem.
#[derive(Serialize, ToSchema)]
#[schema(as = AdjustmentResult)]
struct AdjustmentResultBody {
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

/// `POST /v1/adjustments:batch`
pub(crate) async fn run(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let parsed = parse(call);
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
            complete(state, call, command, reply).await
        }
    });
    respond(call, join_all(completions).await)
}

pub(crate) fn run_doc() -> RouteDoc {
    RouteDoc::new("items", "Runs up to 1,000 independent adjustments")
        .body::<AdjustmentBatchRequest>(Required::True)
        .returns::<AdjustmentBatchBody>(200, "One result for each adjustment, in order.")
        .or(&[ProblemKind::BodyTimeout, ProblemKind::TooLarge, ProblemKind::Internal])
}

fn parse(call: &HttpCall) -> Result<Vec<Result<ParsedAdjustment, HttpError>>, HttpError> {
    call.query(&[])?;
    let tenant = call.tenant()?;
    let list = call.fields()?.parse(|fields| fields.required().list("adjustments"))?;
    if list.len() > BATCH_OPERATIONS_MAX {
        let detail = format!(
            "The batch has {} adjustments; the limit is {BATCH_OPERATIONS_MAX}. Split it.",
            list.len()
        );
        return Err(HttpError::new(ProblemKind::TooLarge, detail));
    }
    Ok(list.into_iter().map(|json| read(json, tenant)).collect())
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

fn respond(call: &HttpCall, outcomes: Vec<Result<Adjusted, HttpError>>) -> HandlerResult {
    let names = Vec::from_iter(outcomes.iter().flatten().map(|(item, ..)| &*item.name.item));
    let detail = format!("{} of {} accepted: {}", names.len(), outcomes.len(), names.join(", "));
    let mut sent = BatchExplainer::of_list(&call.body, "adjustments");
    let results = outcomes.into_iter().enumerate().map(|(at, outcome)| match outcome {
        Ok((item, replayed, _)) => {
            let item = Some(ItemBody::from(*item));
            AdjustmentResultBody { status: 200, replayed, item, problem: None }
        }
        Err(mut failure) => {
            failure.problem.show(call.positions());
            sent.complete(&mut failure, at);
            let status = failure.problem.status;
            let problem = Some(failure.problem);
            AdjustmentResultBody { status, replayed: false, item: None, problem }
        }
    });
    let mut response = response::ok(&AdjustmentBatchBody { results: results.collect() })?;
    response.extensions_mut().insert(AuditDetail(detail));
    Ok(response)
}
