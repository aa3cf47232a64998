//! Summarises for `holdfast status` whether access control lets each tenant sell.

use holdfast_ledger::cluster::access::Scopes;
use serde::Serialize;
use utoipa::ToSchema;

use super::tokens::TokenHealth;
use crate::http::state::HttpState;

/// The most tenants in a node's view. `holdfast status` counts the items of each.
pub const TENANTS_SHOWN_MAX: usize = 32;

/// A tenant that has items.
#[derive(Serialize, ToSchema)]
pub(crate) struct TenantHealth {
    /// The tenant's name.
    tenant: String,
    /// Whether tokens are required, and no valid one has the scope `sell` for this tenant.
    lacks_seller: bool,
    /// Whether a shard remembers as many holds as the tenant's limit allows.
    at_holds_limit: bool,
}

/// Describes the first tenants that have items.
pub(crate) fn survey(state: &HttpState) -> Vec<TenantHealth> {
    let access = &state.access;
    let now = state.access.now();
    let homes = state.node.homes();
    let mut sellers = access.tokens();
    sellers.retain(|token| {
        token.scopes.contains(Scopes::SELL)
            && TokenHealth::of(token, now).is_some_and(TokenHealth::is_accepted)
    });
    let describe = |(tenant, holds): (String, u64)| {
        let has_seller =
            sellers.iter().any(|it| it.tenant.as_ref().is_none_or(|own| *own == tenant));
        TenantHealth {
            lacks_seller: access.is_required() && !has_seller,
            at_holds_limit: access
                .limits_of(&tenant)
                .holds
                .is_some_and(|most| holds >= homes.effective(most.get())),
            tenant,
        }
    };
    state.gateway.tenants_with_items(TENANTS_SHOWN_MAX).into_iter().map(describe).collect()
}
