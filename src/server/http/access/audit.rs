//! The audit log: a line in the node's log at once, and a record in shard 0 soon after.

use axum::response::Response;
use holdfast_ledger::NodeId;
use holdfast_ledger::cluster::access::{ACTION_TEXT_BYTES_MAX, ActionRecord};

use super::access_read_doc;
use super::bodies::{ActionBody, ActionList};
use super::policy::Permission;
use crate::access::AccessControl;
use crate::http::openapi::parameter::{cursor, limit};
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::request::{HttpCall, digits};
use crate::http::response::{self, HandlerResult};
use crate::http::route::Route;
use crate::http::state::HttpState;

/// A response extension: a handler's description of its change. Bodies are never recorded,
/// because some contain secrets.
#[derive(Debug, Clone)]
pub(crate) struct AuditDetail(pub String);

/// Records a call. Refused calls reach only the node's log, at a limited rate, so that they cannot
/// push real actions out of the ledger. For the same reason, the many calls of a file of paid
/// sales are all logged, but not stored.
pub(super) fn record(access: &AccessControl, route: Route, call: &HttpCall, response: &Response) {
    let principal = &call.clearance.principal;
    let status = response.status();
    let counts_only_success = route.permission() == Permission::Public || !route.is_change();
    let is_refused = !call.clearance.is_granted
        || matches!(status.as_u16(), 401 | 429)
        || (counts_only_success && !status.is_success());
    if is_refused && (principal.is_anonymous() || !access.audit.admits_refusal(access.uptime())) {
        return;
    }
    // The query of a successful call has only known parameters.
    let query = call.parts.uri.query().filter(|_| status.is_success());
    let detail = response.extensions().get::<AuditDetail>().map(|detail| &*detail.0).or(query);
    let has_tenant = matches!(route.permission(), Permission::Tenant(_));
    let action = ActionRecord {
        at: access.now(),
        node: NodeId::default(),
        serial: 0,
        actor: principal.actor().to_owned(),
        tenant: call.tenant().ok().filter(|_| has_tenant).map(str::to_owned),
        call: printable(&format!("{} {}", route.method(), call.parts.uri.path())),
        status: status.as_u16(),
        detail: printable(detail.unwrap_or_default()),
    };
    let line = serde_json::to_string(&ActionBody::new(None, &action)).unwrap_or_default();
    tracing::info!(target: "audit", "{line}");
    if !is_refused && route.is_administrative() && !route.is_about_paid_sales() {
        access.audit.push(action);
    }
}

/// Shortens text to the stored length and removes control characters.
fn printable(text: &str) -> String {
    let fits = |(at, char): &(usize, char)| at + char.len_utf8() <= ACTION_TEXT_BYTES_MAX;
    text.char_indices().take_while(fits).map(|(_, char)| char).filter(|c| !c.is_control()).collect()
}

/// `GET /admin/v1/actions`
pub(crate) async fn list(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let parameters = call.query(&["limit", "cursor"])?;
    let limit = parameters.limit()?;
    let before = parameters.text("cursor").map_or(Some(u64::MAX), |text| digits(text.as_bytes()));
    let before = before
        .ok_or_else(|| parameters.wrong("cursor", "the `next_cursor` of the previous page"))?;
    let page = state.gateway.actions(before, limit as usize + 1);
    let page = page.ok_or_else(|| state.not_serving())?.into_iter();
    let mut actions: Vec<_> = page.map(|(number, it)| ActionBody::new(Some(number), &it)).collect();
    let last = response::truncate_page(&mut actions, limit).and_then(|last| last.number);
    response::ok(&ActionList { actions, next_cursor: last.map(|number| number.to_string()) })
}

pub(crate) fn list_doc() -> RouteDoc {
    access_read_doc::<ActionList>("Lists the last 4,096 administrative calls")
        .with(limit())
        .with(cursor())
}
