//! The descriptions of the access routes, and the security requirements of all routes.

use serde_json::json;
use utoipa::ToSchema;
use utoipa::openapi::Required;
use utoipa::openapi::security::{HttpAuthScheme, HttpBuilder, SecurityRequirement, SecurityScheme};

use super::parameter::{cursor, limit};
use super::route_doc::RouteDoc;
use crate::api::ProblemKind as K;
use crate::server::http::access::bodies::*;
use crate::server::http::access::policy::Permission;
use crate::server::http::access::problems::{
    FORBIDDEN, TOO_MANY_REQUESTS, UNAUTHENTICATED, UNKNOWN_HOST,
};
use crate::server::http::problem::catalog::TLS_REQUIRED;
use crate::server::http::route::Route;

/// The name of the security scheme.
pub(super) const SCHEME: &str = "token";

pub(super) fn scheme() -> SecurityScheme {
    let about = "A token from `holdfast token create`, or a node's operator token. Each operation \
                 lists its scope, and `all-tenants` if one tenant's token is not enough. An open \
                 cluster also accepts calls without a token.";
    let bearer = HttpBuilder::new().scheme(HttpAuthScheme::Bearer).description(Some(about));
    SecurityScheme::Http(bearer.build())
}

/// Returns a route's alternative requirements. The empty one applies to an open cluster.
pub(super) fn requirements(route: Route) -> Vec<SecurityRequirement> {
    let roles = match route.permission() {
        Permission::Public => return Vec::new(),
        Permission::Tenant(scope) => scope.names(),
        Permission::Cluster(scope) => [scope.names(), vec!["all-tenants"]].concat(),
    };
    vec![SecurityRequirement::new(SCHEME, roles), SecurityRequirement::default()]
}

/// Returns a route's description with the problems of access control.
pub(super) fn guarded(route: Route) -> RouteDoc {
    let doc = route.doc().or(&[FORBIDDEN, TLS_REQUIRED, UNKNOWN_HOST]);
    match route.permission() {
        Permission::Public if route == Route::Readyz => doc.or(&[UNAUTHENTICATED]),
        Permission::Public => doc,
        Permission::Tenant(_) => doc.or(&[UNAUTHENTICATED, TOO_MANY_REQUESTS]).or(&[K::NotServing]),
        Permission::Cluster(_) => doc.or(&[UNAUTHENTICATED]).or(&[K::NotServing]),
    }
}

pub(crate) fn read_self() -> RouteDoc {
    read::<CallerBody>("Shows the caller's tenant, scopes and limits")
}

pub(crate) fn create_token() -> RouteDoc {
    RouteDoc::change("access", "Creates a token; each call creates another")
        .body::<TokenRequest>(Required::True)
        .example(json!({"name": "checkout", "tenant": "shop", "scopes": ["sell"]}))
        .returns::<CreatedToken>(201, "Created.")
}

pub(crate) fn list_tokens() -> RouteDoc {
    read::<TokenList>("Lists the tokens")
}

pub(crate) fn revoke_token() -> RouteDoc {
    change("Revokes a token permanently")
}

pub(crate) fn resume_token() -> RouteDoc {
    change("Activates a token that a recovery suspended")
}

pub(crate) fn list_tenants() -> RouteDoc {
    read::<TenantList>("Lists the tenants that have limits or a token")
}

pub(crate) fn read_tenant() -> RouteDoc {
    read::<TenantBody>("Reads a tenant's limits")
}

pub(crate) fn put_tenant() -> RouteDoc {
    change("Replaces a tenant's limits; `{}` removes them")
        .body::<LimitsBody>(Required::True)
        .example(json!({"calls_per_second": 5_000, "buyer_attempts_per_minute": 30}))
}

pub(crate) fn read_access() -> RouteDoc {
    read::<AccessStatus>("Shows the access mode, each node's state and callers without a token")
}

pub(crate) fn put_access() -> RouteDoc {
    change("Sets the access mode; `required` needs a token even on an open cluster")
        .body::<ModeBody>(Required::True)
}

pub(crate) fn list_actions() -> RouteDoc {
    read::<ActionList>("Lists the last 4,096 administrative calls").with(limit()).with(cursor())
}

fn read<T: ToSchema>(summary: &'static str) -> RouteDoc {
    RouteDoc::new("access", summary).returns::<T>(200, "The state as this node knows it.")
}

fn change(summary: &'static str) -> RouteDoc {
    RouteDoc::change("access", summary)
        .returns::<AccessChange>(200, "Every node enforces the change.")
        .returns::<AccessChange>(202, "A majority enforces the change.")
}
