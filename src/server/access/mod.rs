//! One node's access state in memory: tokens, tenants' usage, and the lease that bounds how long
//! a revoked token can work.
//!
//! The ledger of shard 0 is the source. `http/access` enforces this state, and `node/access` keeps
//! it up to date. `docs/internals/api.md` explains the design.

mod anonymous;
mod audit;
mod buyers;
mod control;
mod rate;
pub mod secret;
mod survey;
mod tenant;
mod throttled;

pub(crate) use buyers::{AttemptKind, AttemptScope};
pub use control::AccessControl;
pub(crate) use control::{Denial, LocalAccess, Principal, Removals};
pub(crate) use survey::AccessReport;
pub use survey::AccessSurvey;
pub(crate) use tenant::{InFlightPermit, Priority, Tenant};
pub(crate) use throttled::{LimitPolicy, Throttled, throttled_for};
