//! The security requirements of the routes, and the problems of access control.

use holdfast_client::api::ProblemKind as K;
use utoipa::openapi::security::{HttpAuthScheme, HttpBuilder, SecurityRequirement, SecurityScheme};

use super::route_doc::RouteDoc;
use crate::http::access::policy::Permission;
use crate::http::access::problems::{FORBIDDEN, TOO_MANY_REQUESTS, UNAUTHENTICATED, UNKNOWN_HOST};
use crate::http::problem::catalog::TLS_REQUIRED;
use crate::http::route::Route;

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
