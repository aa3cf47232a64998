//! Checks a route's permission, and classifies routes for the audit log and for limits.

use holdfast_ledger::cluster::access::Scopes;

use crate::access::{Principal, Priority};
use crate::http::route::Route;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Permission {
    Public,
    /// This scope, for the request's tenant.
    Tenant(Scopes),
    /// This scope, in a token for all tenants.
    Cluster(Scopes),
}

impl Permission {
    /// Checks a token's scopes. The error describes the token that would be accepted.
    pub(super) fn check(self, principal: &Principal) -> Result<(), String> {
        let Some(token) = principal.token() else { return Ok(()) };
        let (scope, reach) = match self {
            Permission::Tenant(scope) if !token.scopes.contains(scope) => (scope, ""),
            Permission::Cluster(scope)
                if !token.scopes.contains(scope) || token.tenant.is_some() =>
            {
                (scope, " for all tenants")
            }
            Permission::Public | Permission::Tenant(_) | Permission::Cluster(_) => return Ok(()),
        };
        Err(format!("This call needs a token with the scope `{}`{reach}.", scope.names().concat()))
    }
}

impl Route {
    pub(crate) fn is_change(self) -> bool {
        self.method() != "GET"
    }

    /// Returns whether a node must be sure that the caller's token is not revoked. A backup
    /// changes nothing, but contains every buyer and the cluster's key.
    pub(super) fn needs_current_tokens(self) -> bool {
        self.is_change() || self == Route::ReadBackup
    }

    /// Returns whether the route belongs in the audit log. A following backup and a link repeat
    /// their calls without end.
    pub(super) fn is_administrative(self) -> bool {
        self.needs_current_tokens()
            && self.permission() != Permission::Tenant(Scopes::SELL)
            && !matches!(self, Route::NoteBackup | Route::PutLink)
    }

    /// Returns whether the route checks or records paid sales.
    pub(super) fn is_about_paid_sales(self) -> bool {
        use Route::{CheckSales, RecordOrder, RecordRefund, RecordSale};
        matches!(self, CheckSales | RecordOrder | RecordRefund | RecordSale)
    }

    /// Returns whether `Holdfast-Tenant: *` stands for all tenants.
    pub(super) fn serves_all_tenants(self) -> bool {
        use Route::{ListEvents, ListWebhooks, PutWebhook, ReadWebhook, RemoveWebhook};
        matches!(self, ListEvents | ListWebhooks | PutWebhook | ReadWebhook | RemoveWebhook)
    }

    pub(super) fn priority(self) -> Priority {
        use Route::{ConfirmHold, ExtendHold, PauseItem, ReleaseHold, VoidKey};
        if matches!(self, ConfirmHold | ExtendHold | ReleaseHold | VoidKey | PauseItem) {
            Priority::Urgent
        } else {
            Priority::Ordinary
        }
    }
}
