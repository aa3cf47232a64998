//! Token routes: create, list, revoke, resume, and a caller's view of itself.

use axum::http::StatusCode;
use holdfast_ledger::cluster::access::{Scopes, TokenRecord, TokenState};
use holdfast_ledger::{Command, SetAccess, UnixMs};
use utoipa::openapi::Required;

use super::audit::AuditDetail;
use super::bodies::{CallerBody, CreatedToken, TokenBody, TokenList, TokenRequest};
use super::removal::refuse_deleted;
use super::tenants::refuse_new_dot_segment;
use super::{access_change_doc, access_read_doc};
use crate::access::secret;
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::problem::{HttpError, Origin};
use crate::http::request::{EVERY_TENANT, HttpCall};
use crate::http::response::{self, HandlerResult};
use crate::http::state::HttpState;

const NAME_BYTES_MAX: usize = 128;
/// The longest finite lifetime: 3,660 days.
const VALID_MS_MAX: u64 = 3_660 * 86_400_000;

/// `POST /admin/v1/tokens`
pub(crate) async fn create(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let request = read_request(call)?;
    if request.all_tenants == request.tenant.is_some() {
        return Err(HttpError::invalid("tenant", "must be given, or else `all_tenants`, not both"));
    }
    if request.tenant.as_deref() == Some(EVERY_TENANT) {
        return Err(HttpError::invalid(
            "tenant",
            "must be one tenant: for all, send `all_tenants`",
        ));
    }
    if let Some(tenant) = &request.tenant {
        refuse_deleted(state, tenant)?;
        refuse_new_dot_segment(state, tenant)?;
    }
    let add = |all: Scopes, name: &String| Some(all.with(Scopes::named(name)?));
    let scopes = request.scopes.iter().try_fold(Scopes::READ, add).ok_or_else(|| {
        HttpError::invalid("scopes", format!("must be among {}", Scopes::ALL.names().join(", ")))
    })?;
    let (token, id, hash) = secret::new_token(&*state.access.random);
    let now = state.access.now();
    let reach = request.tenant.as_ref().map_or("all tenants".into(), |it| format!("tenant {it}"));
    let detail = format!("token {id}: {} for {reach}", scopes.names().join(", "));
    let record = TokenRecord {
        id,
        hash,
        name: request.name,
        tenant: request.tenant,
        scopes,
        created_at: now,
        created_by: call.clearance.principal.actor().to_owned(),
        expires_at: request.valid_ms.map(|ms| UnixMs(now.0.saturating_add(ms))),
        state: TokenState::Active,
    };
    let about = TokenBody::new(&record, now);
    // The secret cannot be shown again, so it is returned even if few nodes have the token yet.
    let (change, _) =
        state.propagate(call, Command::SetAccess(SetAccess::CreateToken(record))).await?;
    let created = CreatedToken { token, about, pending_nodes: change.pending_nodes };
    let mut response = response::json(StatusCode::CREATED, &created, &Origin::default());
    response::set_caching(&mut response, "no-store");
    response.extensions_mut().insert(AuditDetail(detail));
    Ok(response)
}

pub(crate) fn create_doc() -> RouteDoc {
    RouteDoc::change("access", "Creates a token; each call creates another")
        .body::<TokenRequest>(Required::True)
        .returns::<CreatedToken>(201, "Created.")
}

fn read_request(call: &HttpCall) -> Result<TokenRequest, HttpError> {
    let mut fields = call.fields()?;
    let scopes = fields.required().list("scopes").unwrap_or_default().into_iter();
    let request = TokenRequest {
        name: fields.required().text("name", NAME_BYTES_MAX).unwrap_or_default().into_owned(),
        tenant: fields.id("tenant"),
        all_tenants: fields.flag("all_tenants"),
        scopes: scopes.map(|scope| scope.into_text().unwrap_or_default().into_owned()).collect(),
        valid_ms: fields.integer("valid_ms", 1, VALID_MS_MAX),
    };
    fields.finish_with(Some(request))
}

/// `GET /admin/v1/tokens`
pub(crate) async fn list(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let tokens = state.gateway.tokens().ok_or_else(|| state.not_serving())?;
    let show = |token: &TokenRecord| TokenBody::new(token, state.access.now());
    response::ok(&TokenList { tokens: tokens.iter().map(show).collect() })
}

pub(crate) fn list_doc() -> RouteDoc {
    access_read_doc::<TokenList>("Lists the tokens")
}

/// `DELETE /admin/v1/tokens/{token}` and `POST /admin/v1/tokens/{token}/resume`
pub(crate) async fn set_state(
    state: &HttpState,
    call: &HttpCall,
    wanted: TokenState,
) -> HandlerResult {
    call.query(&[])?;
    let id = call.id_in_path(3, "token")?;
    let set = SetAccess::TokenState { id, state: wanted };
    state.set_access(call, Command::SetAccess(set), String::new()).await
}

pub(crate) fn revoke_doc() -> RouteDoc {
    access_change_doc("Revokes a token permanently")
}

pub(crate) fn resume_doc() -> RouteDoc {
    access_change_doc("Activates a token that a recovery suspended")
}

/// `GET /v1/self`
pub(crate) async fn caller(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    call.deadline()?;
    let principal = &call.clearance.principal;
    let tenant = call.tenant()?;
    let token = principal.token();
    response::ok(&CallerBody {
        id: principal.actor().to_owned(),
        name: token.map(|token| token.name.clone()),
        tenant: tenant.to_owned(),
        all_tenants: principal.tenant().is_none(),
        scopes: token.map_or(Scopes::ALL, |token| token.scopes).names(),
        expires_at: token.and_then(|token| token.expires_at).map(response::time),
        limits: state.access.limits_of(tenant).into(),
    })
}

pub(crate) fn caller_doc() -> RouteDoc {
    access_read_doc::<CallerBody>("Shows the caller's tenant, scopes and limits")
}
