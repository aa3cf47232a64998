//! Waits until the nodes enforce a committed change of the access state.

use std::time::Duration;

use super::access::SURVEY_TIMEOUT;
use super::gateway::Gateway;
use crate::access::AccessSurvey;
use crate::runtime::{self, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(15);
/// The wait for all nodes, after which a quorum is enough.
const WAIT_FOR_ALL: Duration = Duration::from_secs(1);

impl Gateway {
    /// Collects the members' access state, optionally with their callers that sent no token.
    pub(crate) async fn survey_access(
        &self,
        with_anonymous: bool,
        deadline: Instant,
    ) -> AccessSurvey {
        self.node.survey_access(with_anonymous, deadline.min(runtime::now() + SURVEY_TIMEOUT)).await
    }

    /// Waits until all nodes enforce `revision`, or a quorum does after [`WAIT_FOR_ALL`], or the
    /// deadline is near. Returns the last survey.
    pub(crate) async fn await_enforcement(&self, revision: u64, deadline: Instant) -> AccessSurvey {
        let begun = runtime::now();
        loop {
            let survey = self.survey_access(false, deadline).await;
            let is_everywhere =
                survey.lacking(|node| node.enforces(revision) && node.is_current).is_empty();
            let is_confirmed = survey.confirms(revision);
            let now = runtime::now();
            if (is_confirmed && (is_everywhere || now >= begun + WAIT_FOR_ALL))
                || now + 4 * POLL_INTERVAL >= deadline
                || survey.reports.is_empty()
            {
                return survey;
            }
            runtime::sleep(POLL_INTERVAL).await;
        }
    }
}
