//! Webhook routes: set, read, list and remove. Only `PUT` shows the secret.

pub(super) mod bodies;

use std::time::Duration;

use axum::http::StatusCode;
use holdfast_client::api::ProblemKind;
use holdfast_ledger::cluster::webhooks::*;
use holdfast_ledger::events::{EventCursor, EventKinds};
use holdfast_ledger::{Answer, Command, RemoveWebhook, SetWebhook, WebhookReply};
use utoipa::openapi::Required;

use self::bodies::{RemovedWebhook, WebhookBody, WebhookList, WebhookRequest, WebhookWithSecret};
use super::access::audit::AuditDetail;
use super::access::tenants::refuse_new_dot_segment;
use super::events::{CURSOR_EXPIRED, refuse_hidden_positions, tenant_of};
use super::openapi::route_doc::RouteDoc;
use super::problem::HttpError;
use super::request::HttpCall;
use super::request::names::{DOT_SEGMENT_RULE, is_dot_segment};
use super::response::{self, HandlerResult};
use super::state::HttpState;
use crate::feed::{FeedQuery, FeedStart};
use crate::runtime;
use crate::webhook::{WebhookSecret, delivery_query};

const SECRET_VERSION_MAX: u32 = 1_000_000_000;

/// `PUT /v1/webhooks/{name}`
pub(crate) async fn put(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    refuse_hidden_positions(call)?;
    let tenant = tenant_of(state, call).await?;
    let name = call.id_in_path(2, "name")?;
    refuse_new_dot_segment(state, &tenant)?;
    if is_dot_segment(&name) && find(state, call, &name).await?.is_none() {
        return Err(HttpError::invalid("name", DOT_SEGMENT_RULE));
    }
    let WebhookRequest { url, item, types, after, secret_version } = read_request(call)?;
    let node = state.webhooks.get().cloned().unwrap_or_default();
    let uri = node.origins.check(&url).map_err(|rule| HttpError::invalid("url", rule))?;
    let spec = WebhookSpec { tenant, name, url, item, types };
    // The feed waits for leaders and silent members by its own timeouts.
    let resolving = Box::pin(resolve_start(state, &spec, after.as_deref()));
    let start = runtime::timeout_at(call.deadline()?, resolving).await.map_err(|_| late())??;
    let cluster_key = state.gateway.cluster_key().ok_or_else(not_ready)?;
    let generation = u128::from_le_bytes((state.access.random)()) as u64;
    let set = SetWebhook { generation, spec, secret_version, start, moves_cursor: after.is_some() };
    let (answer, origin) = state.change(&call.without_redirect(), Command::SetWebhook(set)).await?;
    let Answer::Webhook(reply) = answer else { return Err(HttpError::unexpected(&answer)) };
    let hook = match reply {
        WebhookReply::Stored(hook) => *hook,
        WebhookReply::TooMany => return Err(too_many()),
    };
    let status = if hook.id.0 == generation { StatusCode::CREATED } else { StatusCode::OK };
    // The rest of a URL may contain a credential.
    let detail = format!("to {}, secret {}", uri.host().unwrap_or_default(), hook.secret_version);
    let secret = WebhookSecret::derive(&cluster_key, &hook, hook.secret_version).reveal();
    let body = WebhookWithSecret { secret, about: WebhookBody::new(hook, state) };
    let mut response = response::json(status, &body, &origin);
    response::set_caching(&mut response, "no-store");
    response.extensions_mut().insert(AuditDetail(detail));
    Ok(response)
}

pub(crate) fn put_doc() -> RouteDoc {
    RouteDoc::change("webhooks", "Creates or changes a webhook, and returns its secret")
        .body::<WebhookRequest>(Required::True)
        .returns::<WebhookWithSecret>(200, "Changed. A failed delivery is retried at once.")
        .returns::<WebhookWithSecret>(201, "Created.")
        .or(&[CURSOR_EXPIRED])
}

fn read_request(call: &HttpCall) -> Result<WebhookRequest, HttpError> {
    let mut fields = call.fields()?;
    let request = WebhookRequest {
        url: fields.required().text("url", WEBHOOK_TEXT_BYTES_MAX).unwrap_or_default().into_owned(),
        item: fields.id("item"),
        types: fields.text("type", WEBHOOK_TEXT_BYTES_MAX).map(String::from),
        after: fields.text("after", WEBHOOK_TEXT_BYTES_MAX).map(String::from),
        secret_version: fields.integer("secret_version", 1, SECRET_VERSION_MAX),
    };
    fields.finish_with(Some(request))
}

/// Turns `after` into a cursor, and checks that events can be read from there.
async fn resolve_start(
    state: &HttpState,
    spec: &WebhookSpec,
    after: Option<&str>,
) -> Result<EventCursor, HttpError> {
    let invalid = |()| HttpError::invalid("after", "must be `now`, `oldest` or a cursor of events");
    let start = match after.unwrap_or("now") {
        "now" => FeedStart::Now,
        "oldest" => FeedStart::Oldest,
        cursor => FeedStart::After(cursor.parse().map_err(invalid)?),
    };
    let query = delivery_query(spec, Duration::ZERO);
    let query =
        query.ok_or_else(|| HttpError::invalid("type", format!("must be {}", EventKinds::RULE)))?;
    let feed = state.node.events().ok_or_else(not_ready)?;
    Ok(feed.read(start, &FeedQuery { limit: 1, ..query }).await?.from)
}

/// `GET /v1/webhooks`
pub(crate) async fn list(state: &HttpState, call: &HttpCall) -> HandlerResult {
    refuse_hidden_positions(call)?;
    let mut hooks = of_tenant(state, call).await?;
    hooks.sort_by(|a, b| a.spec.name.cmp(&b.spec.name));
    let show = |hook| WebhookBody::new(hook, state);
    response::ok(&WebhookList { webhooks: hooks.into_iter().map(show).collect() })
}

pub(crate) fn list_doc() -> RouteDoc {
    RouteDoc::read("webhooks", "Lists the tenant's webhooks").returns::<WebhookList>(200, "All.")
}

/// `GET /v1/webhooks/{name}`
pub(crate) async fn read(state: &HttpState, call: &HttpCall) -> HandlerResult {
    refuse_hidden_positions(call)?;
    response::ok(&WebhookBody::new(named(state, call).await?, state))
}

pub(crate) fn read_doc() -> RouteDoc {
    RouteDoc::read("webhooks", "Reads a webhook's settings, lag and last status")
        .returns::<WebhookBody>(200, "The webhook, without its secret.")
}

/// `DELETE /v1/webhooks/{name}`
pub(crate) async fn remove(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let hook = named(state, call).await?;
    state.change(&call.without_redirect(), Command::RemoveWebhook(RemoveWebhook(hook.id))).await?;
    response::ok(&RemovedWebhook { name: hook.spec.name })
}

pub(crate) fn remove_doc() -> RouteDoc {
    RouteDoc::change("webhooks", "Removes a webhook")
        .returns::<RemovedWebhook>(200, "Removed. A delivery under way may still arrive.")
}

async fn named(state: &HttpState, call: &HttpCall) -> Result<WebhookRecord, HttpError> {
    let hook = find(state, call, &call.id_in_path(2, "name")?).await?;
    hook.ok_or_else(|| HttpError::new(ProblemKind::NotFound, "There is no webhook with this name."))
}

async fn find(
    state: &HttpState,
    call: &HttpCall,
    name: &str,
) -> Result<Option<WebhookRecord>, HttpError> {
    Ok(of_tenant(state, call).await?.into_iter().find(|hook| hook.spec.name == name))
}

/// Reads the caller's webhooks from the local replica, once it has caught up with the leader.
async fn of_tenant(state: &HttpState, call: &HttpCall) -> Result<Vec<WebhookRecord>, HttpError> {
    call.query(&[])?;
    let tenant = tenant_of(state, call).await?;
    let deadline = call.deadline()?;
    if state.roster_lags(deadline).await? {
        return Err(not_ready());
    }
    state.gateway.webhooks_of(&tenant).ok_or_else(not_ready)
}

fn not_ready() -> HttpError {
    HttpError::new(ProblemKind::NotServing, "This node has no current data. Ask another node.")
}

fn late() -> HttpError {
    let detail = "The deadline passed before this node could read events; nothing was changed. \
                  Ask another node, or send a longer Holdfast-Deadline-Ms.";
    HttpError::new(ProblemKind::DeadlinePassed, detail)
}

fn too_many() -> HttpError {
    let detail = format!(
        "A tenant can have {TENANT_WEBHOOKS_MAX} webhooks, and a cluster {WEBHOOKS_MAX}. Remove \
         one first. One webhook can serve all tenants: send `Holdfast-Tenant: *`."
    );
    HttpError::new(ProblemKind::ClusterRefused, detail).with_reason("too-many-webhooks")
}
