//! Access control at the API: `guard` checks every request against the `policy`; `tokens`,
//! `tenants`, `removal`, `mode` and `audit` serve the routes that manage it.

pub(super) mod audit;
pub(super) mod bodies;
pub(super) mod browser;
pub(super) mod guard;
pub(super) mod mode;
pub(super) mod policy;
pub(super) mod positions;
pub(super) mod problems;
mod propagation;
pub(super) mod removal;
pub(super) mod tenants;
pub(super) mod tokens;

use utoipa::ToSchema;

use self::bodies::AccessChange;
use super::openapi::route_doc::RouteDoc;

fn access_read_doc<T: ToSchema>(summary: &'static str) -> RouteDoc {
    RouteDoc::new("access", summary).returns::<T>(200, "The state as this node knows it.")
}

fn access_change_doc(summary: &'static str) -> RouteDoc {
    RouteDoc::change("access", summary)
        .returns::<AccessChange>(200, "Every node enforces the change.")
        .returns::<AccessChange>(202, "A majority enforces the change.")
}
