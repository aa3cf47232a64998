//! Gathers the state that a change is checked against, and waits out elections.

use std::time::Duration;

use futures_util::future::join;
use holdfast_ledger::{Answer, Command, ROSTER_SHARD, UnixMs};

use super::cluster_change::{ClusterChangeError, RuleViolation};
use super::coordinator::{Coordinator, describe};
use super::member_rpc::REPORT_TIMEOUT;
use super::report::ClusterView;
use crate::runtime::{self, Instant, time_between};
use crate::shard::{Outcome, Statement};

/// The time for which a transient violation is retried. It exceeds an election with default timers.
const TRANSIENT_WAIT_MAX: Duration = Duration::from_secs(2);

const RETRY_DELAY: Duration = Duration::from_millis(100);

impl Coordinator {
    /// Reads the roster, ledger time and every node's report. Fails if shard 0 has no leader.
    pub(crate) async fn view(
        &self,
        deadline: Instant,
    ) -> Result<(ClusterView, UnixMs), ClusterChangeError> {
        let (roster, now) = self.read_roster(deadline).await?;
        let schema = self.schema_of(&roster, deadline).await?;
        let (seen, reads) = join(self.poll_nodes(roster.clone()), self.poll_schemas(&roster)).await;
        Ok((ClusterView { schema, reads, ..seen }, now))
    }

    /// Runs a check on the current view. Transient violations are retried briefly, so an election
    /// does not fail a change.
    pub(crate) async fn check<T>(
        &self,
        deadline: Instant,
        check: impl Fn(&ClusterView) -> Result<T, RuleViolation>,
    ) -> Result<(T, ClusterView, UnixMs), ClusterChangeError> {
        let until = retry_until(deadline);
        loop {
            let (view, now) = self.view(deadline).await?;
            match check(&view) {
                Ok(judged) => return Ok((judged, view, now)),
                Err(rule) if rule.is_transient() && runtime::now() < until => {
                    runtime::sleep(RETRY_DELAY).await;
                }
                Err(rule) => return Err(rule.into()),
            }
        }
    }

    /// Advances the ledger time of shard 0, from which token deadlines are computed.
    pub(crate) async fn advance_roster(&self, deadline: Instant) -> Result<(), ClusterChangeError> {
        let until = retry_until(deadline);
        loop {
            let statement = Statement::from(Command::Advance);
            let outcome =
                self.router.send_to_shard(ROSTER_SHARD, statement, deadline).await.outcome;
            if let Outcome::Answered(Answer::Advanced { .. }) = outcome {
                return Ok(());
            }
            // Nothing was proposed, and elections are short.
            if matches!(outcome, Outcome::Paused(_)) && runtime::now() < until {
                runtime::sleep(RETRY_DELAY).await;
                continue;
            }
            let why = describe(&outcome);
            let message = format!("shard {ROSTER_SHARD} does not answer now ({why}): try again");
            return Err(ClusterChangeError::Unavailable(message));
        }
    }
}

/// Returns the time at which retries must stop so that the slowest last attempt meets `deadline`.
fn retry_until(deadline: Instant) -> Instant {
    let now = runtime::now();
    let left = time_between(now, deadline);
    now + left.saturating_sub(2 * RETRY_DELAY + REPORT_TIMEOUT).min(TRANSIENT_WAIT_MAX)
}
