//! Tenant routes. A tenant needs no creation: every name is one, without limits at first.

use std::num::NonZero;

use holdfast_ledger::SetAccess;
use holdfast_ledger::cluster::access::{TenantLimits, TenantRecord};
use utoipa::openapi::Required;

use super::bodies::{LimitsBody, TenantBody, TenantList};
use super::{access_change_doc, access_read_doc};
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::request::HttpCall;
use crate::http::response::{self, HandlerResult};
use crate::http::state::HttpState;

/// The highest rate that can be set.
const RATE_MAX: u32 = 10_000_000;

/// `GET /admin/v1/tenants`
pub(crate) async fn list(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let known = state.gateway.tenant_limits().ok_or_else(|| state.not_serving())?.into_iter();
    let tenants = known.map(|(tenant, limits)| TenantBody::of(tenant, limits, state.node.homes()));
    response::ok(&TenantList { tenants: tenants.collect() })
}

pub(crate) fn list_doc() -> RouteDoc {
    access_read_doc::<TenantList>("Lists the tenants that have limits or a token")
}

/// `GET /admin/v1/tenants/{tenant}`
pub(crate) async fn read(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let tenant = call.id_in_path(3, "tenant")?;
    let mut known = state.gateway.tenant_limits().ok_or_else(|| state.not_serving())?;
    let limits = known.remove(&tenant).unwrap_or_default();
    response::ok(&TenantBody::of(tenant, limits, state.node.homes()))
}

pub(crate) fn read_doc() -> RouteDoc {
    access_read_doc::<TenantBody>("Reads a tenant's limits")
}

/// `PUT /admin/v1/tenants/{tenant}`
pub(crate) async fn put(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let name = call.id_in_path(3, "tenant")?;
    let mut fields = call.fields()?;
    let mut rate = |name| fields.integer(name, 1, RATE_MAX).and_then(NonZero::new);
    let limits = TenantLimits {
        calls_per_second: rate("calls_per_second"),
        buyer_attempts_per_minute: rate("buyer_attempts_per_minute"),
        holds: fields.units("holds").and_then(NonZero::new),
        hide_positions: fields.flag("hide_positions"),
    };
    fields.finish()?;
    let detail = serde_json::to_string(&LimitsBody::from(limits)).unwrap_or_default();
    state.set_access(call, SetAccess::Tenant(TenantRecord { name, limits }), detail).await
}

pub(crate) fn put_doc() -> RouteDoc {
    access_change_doc("Replaces a tenant's limits; `{}` removes them")
        .body::<LimitsBody>(Required::True)
}
