//! Tells `holdfast status` and `holdfast reopen` what a restore has left open.

use serde::Serialize;
use utoipa::ToSchema;

use crate::server::http::HttpState;

/// The restore or recovery that has made a cluster.
#[derive(Serialize, ToSchema)]
pub(crate) struct RestoreHealth {
    /// The time since then, in ms.
    age_ms: u64,
    /// The webhooks whose cursor is still one of the lost cluster.
    webhooks: Vec<StrandedWebhook>,
}

/// A webhook that needs a new cursor.
#[derive(Serialize, ToSchema)]
pub(crate) struct StrandedWebhook {
    /// The webhook's tenant.
    tenant: String,
    /// The webhook's name.
    name: String,
}

pub(crate) fn survey(state: &HttpState, cluster_id: &str) -> Option<RestoreHealth> {
    let (at, mut hooks) = state.gateway.restore_with_webhooks()?;
    hooks.retain(|hook| !cluster_id.starts_with(&format!("{:08x}", hook.progress.cursor.cluster)));
    let hooks = hooks.into_iter().map(|hook| hook.spec);
    Some(RestoreHealth {
        age_ms: state.access.now().0.saturating_sub(at.0),
        webhooks: hooks.map(|it| StrandedWebhook { tenant: it.tenant, name: it.name }).collect(),
    })
}
