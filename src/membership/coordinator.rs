//! Reads and writes the roster, which shard 0 stores.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::operation::first_roster;
use super::order::OrderError;
use super::removal::{rejection_message, removal_message};
use crate::ledger::{
    Answer, Command, Found, Query, ROSTER_SHARD, Refusal, Roster, SchemaRange, SchemaVersion,
    SetRoster, UnixMs,
};
use crate::peer::PeerId;
use crate::routing::Router;
use crate::runtime::{self, Instant};
use crate::shard::{Outcome, Question};

/// How often it is looked whether this node has applied what it has read from the leader.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// One node's access to cluster membership. Shared by all threads.
#[derive(Debug)]
pub(crate) struct Coordinator {
    pub(super) router: Arc<Router>,
    /// The reason for this node's removal, once it is known.
    pub(super) dismissed: watch::Sender<Option<String>>,
}

impl Coordinator {
    pub(crate) fn new(router: Arc<Router>) -> Coordinator {
        Coordinator { router, dismissed: watch::Sender::new(None) }
    }

    /// Records that the roster lists this node as removed.
    pub(crate) fn dismiss_self(&self) {
        self.dismissed.send_replace(Some(removal_message(self.router.own())));
    }

    /// Subscribes to this node's removal from the cluster.
    pub(crate) fn dismissed(&self) -> watch::Receiver<Option<String>> {
        self.dismissed.subscribe()
    }

    /// Looks at the roster as it is applied here.
    pub(crate) fn with_roster<T>(&self, look: impl FnOnce(&Roster) -> T) -> T {
        match self.router.shard(ROSTER_SHARD) {
            Some(handle) => look(handle.replica.read().ledger.roster()),
            None => look(&Roster::default()),
        }
    }

    /// Reads the roster from its leader; that of `cluster init` when nobody has changed it.
    ///
    /// # Errors
    ///
    /// Words, when nobody leads shard 0 now.
    pub(crate) async fn read_roster(&self, deadline: Instant) -> Result<(Roster, UnixMs), String> {
        let question = Question::query(Query::Roster, Some(ROSTER_SHARD));
        let outcome = self.router.ask_shard(ROSTER_SHARD, question, deadline).await.outcome;
        let Outcome::Found(Found::Roster { roster, now }) = outcome else {
            return Err(format!(
                "the roster cannot be read now ({}): try again",
                describe(&outcome)
            ));
        };
        let is_new = roster.revision == 0;
        Ok((if is_new { first_roster(&self.router.members(), now) } else { *roster }, now))
    }

    /// Sets the roster if it is still as it was read. `Ok(false)`: another change came first.
    ///
    /// # Errors
    ///
    /// [`OrderError`].
    pub(crate) async fn set_roster(
        &self,
        roster: Roster,
        before: Option<UnixMs>,
        deadline: Instant,
    ) -> Result<bool, OrderError> {
        let set = SetRoster { if_revision: roster.revision, before, roster };
        self.set(Command::SetRoster(Box::new(set)), deadline).await
    }

    /// Changes what stands in shard 0 about the nodes, if the roster is still as it was read.
    pub(crate) async fn set(
        &self,
        command: Command,
        deadline: Instant,
    ) -> Result<bool, OrderError> {
        let question = Question::from(command);
        let reply = self.router.ask_shard(ROSTER_SHARD, question, deadline).await;
        if let Outcome::Answered(Answer::Refused(Refusal::Invalid { field, rule })) = &reply.outcome
        {
            return Err(OrderError::rule("roster-law", format!("{field} {rule}")));
        }
        if let Outcome::Answered(Answer::Refused(Refusal::RevisionMismatch { .. })) = reply.outcome
        {
            return Ok(false);
        }
        if reply.outcome == Outcome::Answered(Answer::Noted) {
            return Ok(true);
        }
        if reply.outcome == Outcome::Unknown {
            let message = "the outcome of the change is unknown: check `holdfast node list`";
            return Err(OrderError::Unknown(message.to_owned()));
        }
        let cause = describe(&reply.outcome);
        Err(OrderError::Unavailable(format!("nothing was changed ({cause}): try again")))
    }

    pub(crate) fn tag_key(&self) -> [u8; 16] {
        self.router
            .shard(ROSTER_SHARD)
            .map(|handle| handle.replica.settings().tag_key)
            .unwrap_or_default()
    }

    /// Returns the schema version that has been applied here, and the one that this node does not
    /// read, when the cluster has come to that.
    pub(crate) fn local_schema(&self) -> (SchemaVersion, Option<SchemaVersion>) {
        let handle = self.router.shard(ROSTER_SHARD);
        let active = handle.map(|handle| handle.replica.read().ledger.schema());
        let beyond = handle.and_then(|handle| handle.replica.beyond());
        (active.unwrap_or_default(), beyond)
    }

    /// Returns the schema versions that this node reads.
    pub(crate) fn supported_schemas(&self) -> SchemaRange {
        let all = SchemaRange::up_to(SchemaVersion::NEWEST);
        self.router.shard(ROSTER_SHARD).map_or(all, |handle| handle.replica.reads())
    }

    /// Returns the schema version as of a roster that was read from its leader.
    pub(crate) async fn schema_of(
        &self,
        roster: &Roster,
        deadline: Instant,
    ) -> Result<SchemaVersion, OrderError> {
        // A raise raises the roster's revision too.
        while self.with_roster(|here| here.revision < roster.revision) {
            if runtime::now() >= deadline {
                let words = "this node has not applied yet what its leader has: try again";
                return Err(OrderError::Unavailable(words.to_owned()));
            }
            runtime::sleep(POLL_INTERVAL).await;
        }
        Ok(self.local_schema().0)
    }

    /// Explains to a non-member why it is rejected.
    pub(crate) fn rejection_message(&self, peer: &PeerId) -> String {
        self.with_roster(|roster| rejection_message(roster, peer))
    }
}

/// Says in a word what came of a question instead of its answer.
pub(crate) fn describe(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Paused(reason) => format!("shard {ROSTER_SHARD} is paused: {}", reason.word()),
        Outcome::Overloaded => "too much is queued".to_owned(),
        Outcome::Late => "the deadline came first".to_owned(),
        Outcome::Unknown => "no answer came in time".to_owned(),
        Outcome::NotServing(words) => words.clone(),
        Outcome::Elsewhere { node, .. } => format!("node {node} leads it now"),
        Outcome::InFlight => "it is under way".to_owned(),
        Outcome::Answered(_) | Outcome::Found(_) => "another answer came".to_owned(),
    }
}
