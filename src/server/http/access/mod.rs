//! Access control at the API: `guard` checks every request against the `policy`; `tokens`,
//! `tenants`, `mode` and `audit` serve the routes that manage it.

pub(super) mod audit;
pub(super) mod bodies;
pub(super) mod browser;
pub(super) mod guard;
pub(super) mod mode;
pub(super) mod policy;
pub(super) mod positions;
pub(super) mod problems;
mod propagation;
pub(super) mod tenants;
pub(super) mod tokens;
