//! Reads and writes the roster, which shard 0 stores.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use holdfast_ledger::{
    Answer, Command, Found, NodeId, Query, ROSTER_SHARD, Refusal, Roster, SchemaRange,
    SchemaVersion, SetRoster, UnixMs,
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::cluster_change::ClusterChangeError;
use super::operation::first_roster;
use super::removal::{rejection_message, removal_message};
use crate::peer::PeerId;
use crate::routing::Router;
use crate::runtime::{self, Instant};
use crate::shard::{Outcome, Statement};

/// The polling interval while this node catches up with the leader's roster.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// One node's access to cluster membership. Shared by all threads.
#[derive(Debug)]
pub(crate) struct Coordinator {
    pub(super) router: Arc<Router>,
    /// The reason for this node's removal, once it is known.
    pub(super) dismissed: watch::Sender<Option<String>>,
    /// The newest committed roster from another source than the local replica.
    pub(super) learned: Mutex<Roster>,
    /// The new addresses that shard 0 could not commit, by member.
    pub(super) announcements: Mutex<BTreeMap<NodeId, Announcement>>,
    /// Set at the node's start.
    pub(crate) process: OnceLock<RunningProcess>,
}

/// Tells two processes of one node apart.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RunningProcess {
    /// Drawn at each start.
    pub(crate) id: [u8; 16],
    /// The peer address that the process advertises.
    pub(crate) peer_addr: String,
}

/// An announced peer address that shard 0 could not commit.
#[derive(Debug)]
pub(super) struct Announcement {
    pub(super) peer_addr: String,
    pub(super) at: Instant,
}

impl Coordinator {
    pub(crate) fn new(router: Arc<Router>) -> Coordinator {
        Coordinator {
            router,
            dismissed: watch::Sender::new(None),
            learned: Mutex::default(),
            announcements: Mutex::default(),
            process: OnceLock::new(),
        }
    }

    /// Records that the roster lists this node as removed.
    pub(crate) fn dismiss_self(&self) {
        self.dismissed.send_replace(Some(removal_message(self.router.own())));
    }

    /// Subscribes to this node's removal from the cluster.
    pub(crate) fn dismissed(&self) -> watch::Receiver<Option<String>> {
        self.dismissed.subscribe()
    }

    /// Calls `read` with the locally applied roster.
    pub(crate) fn with_roster<T>(&self, look: impl FnOnce(&Roster) -> T) -> T {
        match self.router.shard(ROSTER_SHARD) {
            Some(handle) => look(handle.replica.read().ledger.roster()),
            None => look(&Roster::default()),
        }
    }

    /// Reads the roster and ledger time from the leader of shard 0. Before the first change, the
    /// roster lists the members of `cluster init`.
    ///
    /// # Errors
    ///
    /// [`ClusterChangeError::Unavailable`] if shard 0 has no leader.
    pub(crate) async fn read_roster(
        &self,
        deadline: Instant,
    ) -> Result<(Roster, UnixMs), ClusterChangeError> {
        let statement = Statement::query(Query::Roster, Some(ROSTER_SHARD));
        let outcome = self.router.send_to_shard(ROSTER_SHARD, statement, deadline).await.outcome;
        let Outcome::Found(Found::Roster { roster, now }) = outcome else {
            let cause = describe(&outcome);
            let message = format!("the roster cannot be read now ({cause}): try again");
            return Err(ClusterChangeError::Unavailable(message));
        };
        let is_new = roster.revision == 0;
        Ok((if is_new { first_roster(&self.router.members(), now) } else { *roster }, now))
    }

    /// Writes the roster. Returns `Ok(false)` if another change came first.
    pub(crate) async fn set_roster(
        &self,
        roster: Roster,
        before: Option<UnixMs>,
        deadline: Instant,
    ) -> Result<bool, ClusterChangeError> {
        let set = SetRoster { if_revision: roster.revision, before, roster };
        self.set(Command::SetRoster(Box::new(set)), deadline).await
    }

    /// Submits a command that is conditional on the roster's revision. Returns whether it matched.
    pub(crate) async fn set(
        &self,
        command: Command,
        deadline: Instant,
    ) -> Result<bool, ClusterChangeError> {
        let outcome =
            self.router.send_to_shard(ROSTER_SHARD, command.into(), deadline).await.outcome;
        if let Outcome::Answered(Answer::Refused(Refusal::Invalid { field, rule })) = &outcome {
            return Err(ClusterChangeError::rule("roster-law", format!("{field} {rule}")));
        }
        if let Outcome::Answered(Answer::Refused(Refusal::RevisionMismatch { .. })) = outcome {
            return Ok(false);
        }
        if outcome == Outcome::Answered(Answer::Noted) {
            return Ok(true);
        }
        if outcome == Outcome::Unknown {
            let message = "the outcome of the change is unknown: check `holdfast node list`";
            return Err(ClusterChangeError::Unknown(message.to_owned()));
        }
        let cause = describe(&outcome);
        Err(ClusterChangeError::Unavailable(format!("nothing was changed ({cause}): try again")))
    }

    pub(crate) fn tag_key(&self) -> [u8; 16] {
        self.router.shard(ROSTER_SHARD).map_or([0; 16], |handle| handle.replica.settings().tag_key)
    }

    /// Returns the applied schema version, and the cluster's version if this node cannot read it.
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
    ) -> Result<SchemaVersion, ClusterChangeError> {
        // An upgrade also increments the roster's revision.
        while self.with_roster(|here| here.revision < roster.revision) {
            if runtime::now() >= deadline {
                let message = "this node has not caught up with its leader: try again";
                return Err(ClusterChangeError::Unavailable(message.to_owned()));
            }
            runtime::sleep(POLL_INTERVAL).await;
        }
        Ok(self.local_schema().0)
    }

    /// Explains to a non-member why it is rejected.
    pub(crate) fn rejection_message(&self, peer: &PeerId) -> String {
        let members = self.router.members();
        self.with_newest_roster(|roster| rejection_message(roster, &members, peer))
    }
}

/// Describes an unexpected outcome for an error message.
pub(crate) fn describe(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Paused(reason) => format!("shard {ROSTER_SHARD} is paused: {}", reason.word()),
        Outcome::Overloaded => "the queue is full".to_owned(),
        Outcome::Late => "the deadline passed".to_owned(),
        Outcome::Unknown => "no answer came in time".to_owned(),
        Outcome::NotServing(message) => message.clone(),
        Outcome::Elsewhere { node, .. } => format!("node {node} is the leader now"),
        Outcome::InFlight => "the request is in flight".to_owned(),
        Outcome::Answered(_) | Outcome::Found(_) | Outcome::Unsupported => {
            "unexpected answer".to_owned()
        }
    }
}
