//! The reports that a node gives to other members, for the dashboard. They travel as JSON, so that
//! a later build can add fields.

use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::state::HttpState;
use super::{admin, response};
use crate::runtime::{self, Instant};

/// The longest wait for a member. A page must not stall because one is down.
const REPORT_TIMEOUT: Duration = Duration::from_millis(750);

/// A request for a report. Part of the peer format.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum ReportRequest {
    /// The body of `GET /admin/v1/cluster`.
    Cluster,
    /// The `SalesHistory` of the member's own replicas.
    Sales { tenant: String, item: Option<String> },
}

impl HttpState {
    /// Answers a member's request.
    pub(super) fn write_report(&self, request: &[u8]) -> Option<Vec<u8>> {
        Some(match serde_json::from_slice(request).ok()? {
            ReportRequest::Cluster => response::to_json(&admin::own_view(self)),
            ReportRequest::Sales { tenant, item } => {
                let shards = self.all_shards().ok()?;
                response::to_json(&self.gateway.sales_history(&tenant, item.as_deref(), &shards))
            }
        })
    }

    /// Returns the reports of the other members that answer in time.
    pub(super) async fn collect_reports<T: DeserializeOwned>(
        &self,
        request: &ReportRequest,
        deadline: Instant,
    ) -> Vec<T> {
        let deadline = deadline.min(runtime::now() + REPORT_TIMEOUT);
        let reports = self.node.collect_reports(response::to_json(request).into(), deadline).await;
        reports.iter().filter_map(|report| serde_json::from_slice(report).ok()).collect()
    }
}
