//! Checks a request's head: the caller's identity, permission and limits.

use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderMap, HeaderValue, Uri, header};
use axum::response::Response;
use base64::prelude::{BASE64_STANDARD, Engine};
use holdfast_ledger::cluster::access::Scopes;

use super::policy::Permission;
use super::positions::Positions;
use super::problems::{FORBIDDEN, MISSING, OTHER_TENANT, SCOPE, UNAUTHENTICATED, barred};
use super::{audit, browser};
use crate::access::{Denial, InFlightPermit, Principal, Priority, Tenant, secret};
use crate::http::problem::{COMMIT, HttpError};
use crate::http::request::{EVERY_TENANT, HttpCall};
use crate::http::route::Route;
use crate::http::server::visitor::Visitor;
use crate::http::state::HttpState;
use crate::runtime;

/// A token is checked again if its body takes longer, because the lease may have ended.
const CLEARANCE_AGE_MAX: Duration = Duration::from_millis(100);

/// The result of [`HttpState::authorize`].
#[derive(Debug, Clone, Default)]
pub(crate) struct Clearance {
    pub principal: Principal,
    /// The tenant whose limits apply.
    tenant: Option<Arc<Tenant>>,
    /// The generation of the access state that was checked.
    generation: u64,
    pub is_granted: bool,
}

impl Clearance {
    /// Returns whether the caller may not see log positions.
    pub(crate) fn hides_positions(&self) -> bool {
        let sees_all = self.principal.token().is_some_and(|token| token.tenant.is_none());
        !sees_all && self.tenant.as_ref().is_some_and(|tenant| tenant.limits.hide_positions)
    }
}

impl HttpCall {
    /// Refuses unless the caller's token has a permission.
    pub(crate) fn require(&self, needs: Permission) -> Result<(), HttpError> {
        let checked = needs.check(&self.clearance.principal);
        checked.map_err(|why| HttpError::new(FORBIDDEN, why).with_reason(SCOPE))
    }

    /// Returns whether the response shows log positions.
    pub(crate) fn positions(&self) -> Positions {
        if self.clearance.hides_positions() { Positions::Hidden } else { Positions::Visible }
    }
}

impl HttpState {
    /// Identifies the caller and checks the route's permission. Sets `call.clearance`.
    pub(crate) fn authorize(&self, route: Route, call: &mut HttpCall) -> Result<(), HttpError> {
        let generation = self.access.generation();
        call.clearance = Clearance { generation, ..Clearance::default() };
        refuse_token_in_url(&call.parts.uri)?;
        // The verbose answer lists log positions, which count all tenants' sales.
        let is_verbose = route == Route::Readyz && call.query(&["shards", "exclude"]).is_err();
        let needs = if is_verbose { Permission::Cluster(Scopes::READ) } else { route.permission() };
        call.clearance.principal = match self.authenticate(call, route.needs_current_tokens()) {
            Err(_) if needs == Permission::Public => Principal::Anonymous,
            result => result?,
        };
        let principal = &call.clearance.principal;
        if principal.is_anonymous() {
            self.check_anonymous(route, needs, call)?;
        } else if let Some(visitor) = Visitor::of(&call.parts) {
            visitor.mark_authenticated();
        }
        call.require(needs)?;
        if let Some(own) = principal.tenant()
            && call.named_tenant()?.is_some_and(|named| named != own)
        {
            let detail = format!("The token belongs to the tenant `{own}` and acts for no other.");
            return Err(HttpError::new(FORBIDDEN, detail).with_reason(OTHER_TENANT));
        }
        if matches!(needs, Permission::Tenant(_)) && route != Route::ReadSelf {
            self.check_tenant(route, call)?;
        }
        if generation > 0
            && matches!(needs, Permission::Tenant(_))
            && !matches!(principal, Principal::Operator)
        {
            call.clearance.tenant = self.access.tenant(call.tenant()?);
        }
        call.clearance.is_granted = true;
        Ok(())
    }

    /// Refuses a name that is barred, and `*` where it means nothing.
    fn check_tenant(&self, route: Route, call: &HttpCall) -> Result<(), HttpError> {
        // A tenant that has this name from an earlier release keeps its items.
        if call.is_for_all_tenants()
            && !route.serves_all_tenants()
            && !self.gateway.has_data_of(EVERY_TENANT)
        {
            return Err(HttpError::malformed(
                "`Holdfast-Tenant: *` stands for all tenants only in calls on events and webhooks. \
                 Name one tenant.",
            ));
        }
        if call.clearance.generation > 0 && self.gateway.is_barred(call.tenant()?)? {
            return Err(barred(call.tenant()?));
        }
        Ok(())
    }

    /// Returns whether the caller's rights may have ended since [`HttpState::authorize`].
    pub(crate) fn must_authorize_again(&self, call: &HttpCall) -> bool {
        let Clearance { generation, principal, .. } = &call.clearance;
        *generation != self.access.generation()
            || (principal.token().is_some() && runtime::now() - call.arrived > CLEARANCE_AGE_MAX)
    }

    fn authenticate(&self, call: &HttpCall, is_change: bool) -> Result<Principal, HttpError> {
        // An empty or removed node knows no stored token. A service should try another node; an
        // operator means this one, and needs its operator token.
        let redirect = |denial| {
            if !self.access.lacks_replica() {
                denial
            } else if call.parts.uri.path().starts_with("/v1/") {
                Denial::Stale
            } else if denial == Denial::Unknown {
                Denial::NoReplica
            } else {
                denial
            }
        };
        let mut has_foreign = false;
        // A proxy may add credentials of its own.
        let sent = call.parts.headers.get_all(header::AUTHORIZATION).iter();
        for bearer in sent.filter_map(|value| credentials(value.as_bytes(), "bearer")) {
            match self.access.identify(bearer, is_change).map_err(redirect)? {
                Principal::Anonymous => has_foreign = true,
                known @ (Principal::Operator | Principal::Token(_)) => return Ok(known),
            }
        }
        refuse_misplaced_token(&call.parts.headers)?;
        if !self.access.is_required() {
            return Ok(Principal::Anonymous);
        }
        if has_foreign {
            return Err(Denial::Unknown.into());
        }
        let detail = "This node requires a token. Send `Authorization: Bearer TOKEN`, or pass \
                      `--token-file` to the command line.";
        Err(HttpError::new(UNAUTHENTICATED, detail).with_reason(MISSING))
    }

    fn check_anonymous(
        &self,
        route: Route,
        needs: Permission,
        call: &HttpCall,
    ) -> Result<(), HttpError> {
        let access = &self.access;
        let headers = &call.parts.headers;
        let hosts = access.local.get().and_then(|local| local.hosts.as_deref());
        browser::check(headers, hosts.filter(|_| !access.is_required()), route.is_change())?;
        if access.is_in_use() && needs != Permission::Public {
            let address = Visitor::of(&call.parts).map(Visitor::address);
            let agent = headers.get(header::USER_AGENT).and_then(|agent| agent.to_str().ok());
            let tenant = call.tenant().ok().filter(|_| matches!(needs, Permission::Tenant(_)));
            access.anonymous.note(address, tenant.unwrap_or(""), agent.unwrap_or(""), access.now());
        }
        Ok(())
    }

    /// Authorizes a request and counts it against its tenant's limits.
    pub(crate) fn admit(
        &self,
        route: Route,
        call: &mut HttpCall,
    ) -> Result<Option<InFlightPermit>, HttpError> {
        self.authorize(route, call)?;
        // A batch's handler counts it, once its operations are known.
        if route.is_batch() { Ok(None) } else { self.charge(call, 1, route.priority()) }
    }

    /// Counts operations against the tenant's limits. Keep the permit until they are answered.
    pub(crate) fn charge(
        &self,
        call: &HttpCall,
        operations: usize,
        priority: Priority,
    ) -> Result<Option<InFlightPermit>, HttpError> {
        let Some(tenant) = &call.clearance.tenant else { return Ok(None) };
        let operations = u32::try_from(operations.max(1)).expect("a batch is limited");
        Ok(self.access.admit(tenant, operations, priority)?)
    }

    /// Records an administrative call, and removes the header that the caller may not see.
    pub(crate) fn conclude(&self, route: Route, call: &HttpCall, response: &mut Response) {
        // A deletion counts only the sales that were answered before its tenant was barred, and a
        // later answer may show an order as missing.
        if call.clearance.generation != self.access.generation()
            && call.clearance.is_granted
            && matches!(route.permission(), Permission::Tenant(_))
            && let Ok(tenant) = call.tenant()
            && self.access.is_barred(tenant) == Ok(true)
        {
            *response = barred(tenant).into_response(&call.parts.uri);
        }
        if route.is_administrative() || response.extensions().get::<audit::AuditDetail>().is_some()
        {
            audit::record(&self.access, route, call, response);
        }
        if call.clearance.hides_positions() {
            response.headers_mut().remove(COMMIT);
        }
    }
}

/// Returns the credentials in a value of `Authorization`, if it has this scheme.
pub(in crate::http) fn credentials<'a>(value: &'a [u8], scheme: &str) -> Option<&'a str> {
    let (used, rest) = value.split_at_checked(scheme.len())?;
    let rest = rest.strip_prefix(b" ").filter(|_| used.eq_ignore_ascii_case(scheme.as_bytes()))?;
    std::str::from_utf8(rest.trim_ascii()).ok()
}

/// Refuses a token that is not sent as a bearer token. On an open cluster its call would otherwise
/// act for the default tenant, with full rights. An operator token has no tenant and loses nothing.
fn refuse_misplaced_token(headers: &HeaderMap) -> Result<(), HttpError> {
    let has_token = |value: &HeaderValue| secret::stored_appears_in(value.as_bytes());
    let is_in_basic = |value: &HeaderValue| {
        let decoded =
            credentials(value.as_bytes(), "basic").and_then(|it| BASE64_STANDARD.decode(it).ok());
        decoded.is_some_and(|bytes| secret::stored_appears_in(&bytes))
    };
    let Some((name, _)) = headers.iter().find(|(_, it)| has_token(it) || is_in_basic(it)) else {
        return Ok(());
    };
    let detail = format!(
        "The header `{name}` contains a Holdfast token in a form that is not accepted. Send \
         exactly `Authorization: Bearer TOKEN`, without quotes."
    );
    Err(HttpError::new(UNAUTHENTICATED, detail).with_reason(MISSING))
}

/// Refuses a URL with a token before an error message or the audit log can repeat it.
pub(crate) fn refuse_token_in_url(uri: &Uri) -> Result<(), HttpError> {
    if secret::appears_in(uri.path()) || uri.query().is_some_and(secret::appears_in) {
        return Err(HttpError::malformed(
            "The URL contains a token. Proxies log URLs, so revoke that token by its id, and send \
             its successor as `Authorization: Bearer TOKEN`.",
        ));
    }
    Ok(())
}
