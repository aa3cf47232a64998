//! Lists and deletes tenants. These calls need a token for all tenants.

use http::Method;
use serde::{Deserialize, Serialize};

use super::encoding::not_a;
use super::{CallError, Client, path_segment};
use crate::runtime::Instant;

/// A tenant with its stock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TenantInfo {
    /// The name.
    pub tenant: String,
    /// `open`, `deleting` or `deleted`.
    pub state: String,
    /// The number of its items.
    pub items: u64,
    /// The units in its open holds and orders.
    pub held: u64,
    /// The units that it has sold, and that have not come back.
    pub sold: u64,
    /// The sold units that have yet to ship.
    pub to_ship: u64,
}

impl Client {
    /// Lists every tenant.
    ///
    /// # Errors
    ///
    /// As [`Client::get`].
    pub async fn list_tenants(&self) -> Result<Vec<TenantInfo>, CallError> {
        let list = self.get("/admin/v1/tenants").await?.body["tenants"].take();
        serde_json::from_value(list).map_err(|e| not_a("a list of tenants", e))
    }

    /// Deletes a tenant with all that it has, and bars its name. Units that are held or left to
    /// ship prevent that, unless `erase_sales`.
    ///
    /// # Errors
    ///
    /// As [`Client::send`]. After `Unknown`, a repeat continues the deletion.
    pub async fn delete_tenant(
        &self,
        tenant: &str,
        erase_sales: bool,
        deadline: Instant,
    ) -> Result<(), CallError> {
        let path = format!("/admin/v1/tenants/{}?erase_sales={erase_sales}", path_segment(tenant));
        self.complete(Method::DELETE, &path, deadline).await.map(drop)
    }

    /// Lets the name of a deleted tenant be used again. Wait until no payment callback can come for
    /// the old tenant, or its order would be refunded.
    ///
    /// # Errors
    ///
    /// As [`Client::send`]. The call is safe to repeat.
    pub async fn free_tenant(&self, tenant: &str, deadline: Instant) -> Result<(), CallError> {
        let path = format!("/admin/v1/tenants/{}/free", path_segment(tenant));
        self.send::<()>(Method::POST, &path, None, None, deadline).await.map(drop)
    }
}
