//! The JSON bodies of the access routes.

use std::num::NonZero;

use holdfast_client::api::Timestamp;
use holdfast_ledger::Homes;
use holdfast_ledger::TenantFigures;
use holdfast_ledger::UnixMs;
use holdfast_ledger::cluster::access::TenantStage;
use holdfast_ledger::cluster::access::{
    AccessMark, ActionRecord, TenantLimits, TokenRecord, TokenState,
};
use serde::Serialize;
use utoipa::ToSchema;

use crate::http::response::time;

/// A token to create. Give either `tenant` or `all_tenants`.
#[derive(ToSchema)]
pub(crate) struct TokenRequest {
    /// The token's purpose, in up to 128 bytes.
    pub name: String,
    /// The only tenant for which the token acts.
    #[schema(nullable = false)]
    pub tenant: Option<String>,
    /// Whether the token acts for every tenant. `operate` and `backup` need this.
    #[schema(required = false)]
    pub all_tenants: bool,
    /// Any of `read`, `sell`, `configure`, `operate` and `backup`. `read` is always added.
    pub scopes: Vec<String>,
    /// The lifetime, at most 3,660 days; unlimited when absent.
    #[schema(nullable = false, minimum = 1)]
    pub valid_ms: Option<u64>,
}

/// A token, without its secret.
#[derive(Serialize, ToSchema)]
#[schema(as = Token)]
pub(crate) struct TokenBody {
    id: String,
    name: String,
    /// `null` for all tenants.
    tenant: Option<String>,
    scopes: Vec<&'static str>,
    /// `active`, `expired`, `suspended` or `revoked`.
    state: &'static str,
    created_at: Timestamp,
    /// A token's id, `operator` or `anonymous`.
    created_by: String,
    expires_at: Option<Timestamp>,
}

impl TokenBody {
    pub(super) fn new(token: &TokenRecord, now: UnixMs) -> TokenBody {
        let state = match token.state {
            TokenState::Revoked => "revoked",
            TokenState::Active | TokenState::Suspended if token.is_expired(now) => "expired",
            TokenState::Suspended => "suspended",
            TokenState::Active => "active",
        };
        let TokenRecord { id, name, tenant, created_by, .. } = token.clone();
        let created_at = time(token.created_at);
        let expires_at = token.expires_at.map(time);
        let scopes = token.scopes.names();
        TokenBody { id, name, tenant, scopes, state, created_at, created_by, expires_at }
    }
}

/// A new token.
#[derive(Serialize, ToSchema)]
pub(crate) struct CreatedToken {
    /// The value for `Authorization: Bearer`. It is shown only here.
    pub token: String,
    #[serde(flatten)]
    pub about: TokenBody,
    /// The nodes that do not have the token yet.
    pub pending_nodes: Vec<u64>,
}

/// All stored tokens.
#[derive(Serialize, ToSchema)]
pub(crate) struct TokenList {
    pub tokens: Vec<TokenBody>,
}

/// A change that a majority of the nodes enforces.
#[derive(Serialize, ToSchema)]
pub(crate) struct AccessChange {
    pub revision: u64,
    /// The nodes that have not confirmed it. Within 10 s they enforce it or refuse changes by
    /// token.
    pub pending_nodes: Vec<u64>,
}

/// The caller's rights and limits.
#[derive(Serialize, ToSchema)]
#[schema(as = Caller)]
pub(crate) struct CallerBody {
    /// The token's id, `operator` or `anonymous`.
    pub id: String,
    pub name: Option<String>,
    /// The tenant for which this request acts.
    pub tenant: String,
    pub all_tenants: bool,
    pub scopes: Vec<&'static str>,
    pub expires_at: Option<Timestamp>,
    pub limits: LimitsBody,
}

/// A tenant's limits. An absent limit does not apply.
#[derive(Serialize, ToSchema)]
#[schema(as = TenantLimits)]
pub(crate) struct LimitsBody {
    /// Per node. A quarter is kept for confirm, extend, release, void and pause.
    #[schema(minimum = 1, maximum = 10000000)]
    calls_per_second: Option<u32>,
    /// Placements per buyer and item.
    #[schema(minimum = 1, maximum = 10000000)]
    buyer_attempts_per_minute: Option<u32>,
    /// Remembered holds per shard, including ended ones.
    #[schema(minimum = 1)]
    holds: Option<u64>,
    /// Whether responses leave out log positions, which count all tenants' changes.
    #[schema(required = false)]
    hide_positions: bool,
}

impl From<TenantLimits> for LimitsBody {
    fn from(limits: TenantLimits) -> LimitsBody {
        LimitsBody {
            calls_per_second: limits.calls_per_second.map(NonZero::get),
            buyer_attempts_per_minute: limits.buyer_attempts_per_minute.map(NonZero::get),
            holds: limits.holds.map(NonZero::get),
            hide_positions: limits.hide_positions,
        }
    }
}

/// A tenant, with its stock and its limits.
#[derive(Serialize, ToSchema)]
#[schema(as = Tenant)]
pub(crate) struct TenantBody {
    pub tenant: String,
    /// `open`, `deleting` until all its items are erased, or `deleted`.
    state: &'static str,
    /// The number of its items.
    items: u64,
    /// The units in its open holds and orders.
    held: u64,
    /// The units that it has sold, and that have not come back.
    sold: u64,
    /// The sold units that have yet to ship.
    to_ship: u64,
    pub limits: LimitsBody,
    /// In a shop, the holds that one shard remembers: `limits.holds` times the shards.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    holds_max: Option<u64>,
}

impl TenantBody {
    pub(super) fn of(
        tenant: String,
        stage: TenantStage,
        figures: TenantFigures,
        limits: TenantLimits,
        homes: Homes,
    ) -> TenantBody {
        let TenantFigures { items, held, sold, to_ship } = figures;
        let state = match stage {
            TenantStage::Open => "open",
            TenantStage::Deleted if items == 0 => "deleted",
            TenantStage::Blocked | TenantStage::Deleted => "deleting",
        };
        let holds = limits.holds.filter(|_| !homes.rule.is_implied());
        TenantBody {
            tenant,
            state,
            items,
            held,
            sold,
            to_ship,
            limits: limits.into(),
            holds_max: holds.map(|it| homes.effective(it.get())),
        }
    }
}

/// The tenants that have items, orders, limits, a token or a webhook, and the deleted ones.
#[derive(Serialize, ToSchema)]
pub(crate) struct TenantList {
    pub tenants: Vec<TenantBody>,
}

/// Whether calls need a token.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = AccessMode)]
pub(crate) enum ModeName {
    Open,
    Required,
}

impl From<AccessMark> for ModeName {
    fn from(mark: AccessMark) -> ModeName {
        if mark.is_required() { ModeName::Required } else { ModeName::Open }
    }
}

/// The mode to set.
#[derive(Serialize, ToSchema)]
#[schema(as = PutAccess)]
pub(crate) struct ModeBody {
    pub mode: ModeName,
}

/// The access state of the cluster.
#[derive(Serialize, ToSchema)]
pub(crate) struct AccessStatus {
    pub mode: ModeName,
    /// The number of changes to mode, tokens and tenants.
    pub revision: u64,
    pub nodes: Vec<NodeAccess>,
    /// The members that did not respond, or whose build has no access control.
    pub silent_nodes: Vec<u64>,
    /// Each node's last 64 callers without a token, since its start or the first token.
    pub anonymous_callers: Vec<AnonymousBody>,
}

/// The access state of one node.
#[derive(Serialize, ToSchema)]
pub(crate) struct NodeAccess {
    pub node: u64,
    pub mode: ModeName,
    pub revision: u64,
    /// Whether the node accepts changes by token.
    pub current: bool,
    /// Whether the API has a certificate.
    pub api_tls: bool,
    /// Whether the peer port requires mutual TLS.
    pub peer_tls: bool,
}

/// A caller that sent no token.
#[derive(Serialize, ToSchema)]
#[schema(as = AnonymousCaller)]
pub(crate) struct AnonymousBody {
    pub node: u64,
    pub address: Option<String>,
    /// Empty for `/admin/v1` and `/metrics`.
    pub tenant: String,
    pub user_agent: String,
    pub calls: u64,
    pub last_at: Timestamp,
}

/// An administrative call.
#[derive(Serialize, ToSchema)]
#[schema(as = Action)]
pub(crate) struct ActionBody {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub number: Option<u64>,
    /// The node that received the call.
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<u64>,
    at: Timestamp,
    /// A token's id, `operator` or `anonymous`.
    actor: String,
    tenant: Option<String>,
    /// The method and the path.
    call: String,
    status: u16,
    detail: String,
}

impl ActionBody {
    /// An action has a `number` and a node once it is stored.
    pub(super) fn new(number: Option<u64>, action: &ActionRecord) -> ActionBody {
        let ActionRecord { at, node, actor, tenant, call, status, detail, .. } = action.clone();
        let node = number.map(|_| node.0);
        let at = time(at);
        ActionBody { number, node, at, actor, tenant, call, status, detail }
    }
}

/// A page of the audit log, newest first.
#[derive(Serialize, ToSchema)]
pub(crate) struct ActionList {
    pub actions: Vec<ActionBody>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_cursor: Option<String>,
}
