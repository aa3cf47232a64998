//! Carries requests for reports between the HTTP layers of the members.
//!
//! A browser may call only the node that served the dashboard. That node asks the others here.
//! `http/reports.rs` defines the requests and the reports, which change nothing.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures_util::future::join_all;

use crate::routing::Router;
use crate::runtime::Instant;

/// The frame kind of a request for a report.
pub(crate) const REPORT_FRAME: u16 = 61;

/// Answers a member's request. Returns `None` for one that it does not know.
pub type ReportWriter = Box<dyn Fn(&[u8]) -> Option<Vec<u8>> + Send + Sync>;

/// A node's [`ReportWriter`]. The HTTP layer and the service start in either order.
#[derive(Clone, Default)]
pub(crate) struct ReportHook(pub(crate) Arc<OnceLock<ReportWriter>>);

impl std::fmt::Debug for ReportHook {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReportHook").finish_non_exhaustive()
    }
}

impl ReportHook {
    pub(super) fn write(&self, request: &[u8]) -> Option<Vec<u8>> {
        self.0.get()?(request)
    }
}

/// Asks every other member, and returns the reports that arrive by the deadline.
pub(crate) async fn ask_members(router: &Router, request: Bytes, deadline: Instant) -> Vec<Bytes> {
    let mut sent = Vec::new();
    for member in router.others() {
        let request = request.clone();
        sent.push(async move { router.link(&member).send(REPORT_FRAME, request, deadline).await });
    }
    join_all(sent).await.into_iter().flatten().collect()
}
