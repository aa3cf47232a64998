//! Tenant routes. A tenant needs no creation: every name is one, without limits at first.

use std::collections::BTreeMap;
use std::num::NonZero;

use holdfast_ledger::cluster::access::{TenantLimits, TenantRecord};
use holdfast_ledger::{Command, SetAccess};
use utoipa::openapi::Required;

use super::bodies::{LimitsBody, TenantBody, TenantList};
use super::removal::refuse_deleted;
use super::{access_change_doc, access_read_doc};
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::problem::HttpError;
use crate::http::request::HttpCall;
use crate::http::request::names::{DOT_SEGMENT_RULE, is_dot_segment};
use crate::http::response::{self, HandlerResult};
use crate::http::state::HttpState;
use crate::service::ReadPace;

/// The highest rate that can be set.
const RATE_MAX: u32 = 10_000_000;

/// `GET /admin/v1/tenants`
pub(crate) async fn list(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    state.all_shards()?;
    let names = state.gateway.tenant_names().ok_or_else(|| state.not_serving())?;
    let mut pace = ReadPace::before(call.deadline()?);
    let mut tenants = Vec::new();
    let limits = state.gateway.tenant_limits().ok_or_else(|| state.not_serving())?;
    for tenant in names {
        tenants.push(body_of(state, tenant, &limits, &mut pace).await?);
    }
    response::ok(&TenantList { tenants })
}

async fn body_of(
    state: &HttpState,
    tenant: String,
    limits: &BTreeMap<String, TenantLimits>,
    pace: &mut ReadPace,
) -> Result<TenantBody, HttpError> {
    let figures = state.gateway.tenant_figures(&tenant, pace).await;
    let figures = figures.ok_or_else(|| state.not_serving())?;
    let stage = state.access.removals().get(&tenant).map_or_default(|removal| removal.stage);
    let limits = limits.get(&tenant).copied().unwrap_or_default();
    Ok(TenantBody::of(tenant, stage, figures, limits, state.node.homes()))
}

pub(crate) fn list_doc() -> RouteDoc {
    access_read_doc::<TenantList>("Lists every tenant, with its stock and limits")
}

/// `GET /admin/v1/tenants/{tenant}`
pub(crate) async fn read(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let tenant = call.id_in_path(3, "tenant")?;
    let limits = state.gateway.tenant_limits().ok_or_else(|| state.not_serving())?;
    response::ok(&body_of(state, tenant, &limits, &mut ReadPace::before(call.deadline()?)).await?)
}

pub(crate) fn read_doc() -> RouteDoc {
    access_read_doc::<TenantBody>("Reads a tenant's stock and limits")
}

/// `PUT /admin/v1/tenants/{tenant}`
pub(crate) async fn put(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let name = call.id_in_path(3, "tenant")?;
    refuse_deleted(state, &name)?;
    refuse_new_dot_segment(state, &name)?;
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
    let set = SetAccess::Tenant(TenantRecord { name, limits });
    state.set_access(call, Command::SetAccess(set), detail).await
}

pub(crate) fn put_doc() -> RouteDoc {
    access_change_doc("Replaces a tenant's limits; `{}` removes them")
        .body::<LimitsBody>(Required::True)
}

/// Refuses the first item, webhook, token or limit of a tenant whose name cannot be in a path.
pub(crate) fn refuse_new_dot_segment(state: &HttpState, tenant: &str) -> Result<(), HttpError> {
    if !is_dot_segment(tenant) {
        return Ok(());
    }
    let names = state.gateway.tenant_names().ok_or_else(|| state.not_serving())?;
    if names.contains(tenant) {
        Ok(())
    } else {
        Err(HttpError::invalid("tenant", DOT_SEGMENT_RULE))
    }
}
