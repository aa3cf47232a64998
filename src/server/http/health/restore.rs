//! Tells `holdfast status` and `holdfast reopen` what a restore has left open.

use holdfast_client::api::Timestamp;
use serde::Serialize;
use utoipa::ToSchema;

use crate::http::{HttpState, response};

/// The most paused order books in a node's view.
const ORDER_BOOKS_SHOWN_MAX: usize = 100;

/// The restore or recovery that has made a cluster.
#[derive(Serialize, ToSchema)]
pub(crate) struct RestoreHealth {
    /// The time since then, in ms.
    age_ms: u64,
    /// The webhooks whose cursor is still one of the lost cluster.
    webhooks: Vec<StrandedWebhook>,
    /// The first 100 tenants whose order books are still paused.
    order_books: Vec<String>,
}

/// A webhook that needs a new cursor.
#[derive(Serialize, ToSchema)]
pub(crate) struct StrandedWebhook {
    /// The webhook's tenant.
    tenant: String,
    /// The webhook's name.
    name: String,
    /// The time of the oldest event that its receiver had not acknowledged. Such events are lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    undelivered_since: Option<Timestamp>,
}

pub(crate) fn survey(state: &HttpState, cluster_id: &str) -> Option<RestoreHealth> {
    let (at, mut hooks) = state.gateway.restore_with_webhooks()?;
    hooks.retain(|hook| !cluster_id.starts_with(&format!("{:08x}", hook.progress.cursor.cluster)));
    let hooks = hooks.into_iter().map(|hook| StrandedWebhook {
        tenant: hook.spec.shown_tenant().to_owned(),
        name: hook.spec.name,
        undelivered_since: hook.progress.pending_since.map(response::time),
    });
    Some(RestoreHealth {
        age_ms: state.access.now().0.saturating_sub(at.0),
        webhooks: hooks.collect(),
        order_books: state.gateway.paused_order_books(ORDER_BOOKS_SHOWN_MAX),
    })
}
