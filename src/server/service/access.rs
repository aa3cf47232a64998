//! Exchanges access reports with the other members. `access/survey.rs` interprets them.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use holdfast_client::collect::CollectTree;
use holdfast_ledger::ROSTER_SHARD;
use holdfast_ledger::cluster::access::AccessMark;
use holdfast_ledger::format::codec;
use serde::{Deserialize, Serialize};

use super::entrance::Service;
use crate::access::{AccessControl, AccessReport, AccessSurvey};
use crate::routing::MemberSpec;
use crate::runtime::{Instant, suspend};

/// The frame kind of a [`SurveyRequest`]. Builds without access control refuse it.
pub(super) const ACCESS_FRAME: u16 = 56;
pub(crate) const SURVEY_TIMEOUT: Duration = Duration::from_millis(500);

/// Requests an [`AccessReport`]. Part of the peer format.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct SurveyRequest {
    known: AccessMark,
    with_anonymous: bool,
}

impl Service {
    /// Connects the service and its shards to the node's access state.
    pub(crate) fn attach_access(&self, access: &Arc<AccessControl>) {
        self.access.get_or_init(|| Arc::clone(access));
        self.router.shards().iter().for_each(|shard| shard.tenant_limits.attach(access));
        self.follow_access();
    }

    /// Brings the access state up to the local replica of shard 0.
    pub(crate) fn follow_access(&self) {
        if let Some((access, shard)) = self.access.get().zip(self.router.shard(ROSTER_SHARD)) {
            access.follow(shard.replica.read().ledger.access());
        }
    }

    pub(super) fn access_report(&self, request: SurveyRequest) -> Option<AccessReport> {
        let (access, shard) = self.access.get().zip(self.router.shard(ROSTER_SHARD))?;
        self.follow_access();
        access.hear(request.known);
        let membership = shard.group.membership().at.map(|at| (at.leader, at.index));
        Some(AccessReport { membership, ..access.report(request.with_anonymous) })
    }

    /// Asks every member for its report, and renews the lease as soon as a quorum allows it.
    pub(crate) async fn survey_access(
        &self,
        with_anonymous: bool,
        deadline: Instant,
    ) -> AccessSurvey {
        let Some((access, shard)) = self.access.get().zip(self.router.shard(ROSTER_SHARD)) else {
            return AccessSurvey::default();
        };
        let begun = suspend::now();
        let members = self.router.members();
        let latest = shard.group.membership();
        let applied = shard.replica.read().applied;
        // The tokens must be at least as new as the membership that counts as applied.
        self.follow_access();
        let at = latest.at.filter(|at| applied.is_some_and(|applied| applied.index >= at.index));
        let mut survey = AccessSurvey {
            reports: members.iter().map(|member| (member.node, None)).collect_tree(),
            membership: at.map(|at| (at.leader, at.index)),
            voters: latest.voters,
        };
        let request = SurveyRequest { known: access.mark(), with_anonymous };
        let mut pending = FuturesUnordered::new();
        for to in members {
            pending.push(async move { (to.node, self.fetch_report(&to, request, deadline).await) });
        }
        while let Some((node, report)) = pending.next().await {
            let Some(report) = report else { continue };
            access.hear(report.known);
            survey.reports.insert(node, Some(report));
            access.renew(&survey, begun);
        }
        survey
    }

    async fn fetch_report(
        &self,
        member: &MemberSpec,
        request: SurveyRequest,
        deadline: Instant,
    ) -> Option<AccessReport> {
        if member.node == self.router.own() {
            return self.access_report(request);
        }
        let body = Bytes::from(codec::encode(&request).ok()?);
        let sent = self.router.link(member).send(ACCESS_FRAME, body, deadline);
        codec::decode(&sent.await.ok()?).ok()
    }
}
