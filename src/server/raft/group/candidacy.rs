//! Keeps a node from standing while the last election may still succeed.
//!
//! openraft stands again after one election timeout. An election waits for four syncs in a row, so
//! on slow disks each would be ended by the next. After each change of its vote, a node therefore
//! holds back for a time that grows with its own disk's delay and with the failed elections. The
//! first applied entry of the new leader ends that, so a well shard's failover never waits.
//!
//! Every election by a timer begins with a pre-vote, and only that is held back. The node still
//! votes, and still takes a leadership that is handed to it.

use std::sync::Arc;
use std::time::Duration;

use holdfast_ledger::LeaderId;
use parking_lot::Mutex;

use crate::raft::replica::Replica;
use crate::runtime::{self, Instant};

/// The syncs of an election: the candidate's vote and a voter's, then both as committed.
const SYNCS_IN_ELECTION: u32 = 4;
/// The longest time that a node holds back, so that a majority that returns soon has a leader.
const HOLD_BACK_MAX: Duration = Duration::from_secs(3);

/// One replica's readiness to stand. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct Candidacy {
    replica: Arc<Replica>,
    state: Arc<Mutex<CandidacyState>>,
}

#[derive(Debug, Default)]
struct CandidacyState {
    election_max: Duration,
    last_vote: Option<SavedVote>,
    /// The elections in a row, before that of the last vote, that led to no applied entry.
    failures: u32,
    /// Whether the node leaves the elections to the other voters.
    is_deferred: bool,
}

#[derive(Debug, Clone, Copy)]
struct SavedVote {
    term: u64,
    holds_back_until: Instant,
}

impl CandidacyState {
    /// Records a vote of `term` whose sync took `took`. `applied_term` is that of the last entry.
    fn voted(&mut self, term: u64, took: Duration, applied_term: u64, now: Instant) {
        match self.last_vote {
            Some(last) if last.term <= applied_term => self.failures = 0,
            Some(last) if last.term < term => self.failures = self.failures.saturating_add(1),
            Some(_) | None => {}
        }
        let doublings = self.failures.checked_sub(1).map(|more| 2_u32.saturating_pow(more));
        let back_off = self.election_max.saturating_mul(doublings.unwrap_or(0));
        let wait = back_off.max(took.saturating_mul(SYNCS_IN_ELECTION)).min(HOLD_BACK_MAX);
        self.last_vote = Some(SavedVote { term, holds_back_until: now + wait });
    }

    fn may_stand(&self, applied_term: u64, now: Instant) -> bool {
        let is_open = |vote: SavedVote| vote.term > applied_term && now < vote.holds_back_until;
        !self.is_deferred && !self.last_vote.is_some_and(is_open)
    }
}

impl Candidacy {
    pub(crate) fn new(replica: Arc<Replica>, election_max: Duration) -> Candidacy {
        let state = CandidacyState { election_max, ..CandidacyState::default() };
        Candidacy { replica, state: Arc::new(Mutex::new(state)) }
    }

    /// Records a vote for `candidate`, whose sync took `took`.
    pub(crate) fn voted(&self, candidate: LeaderId, took: Duration) {
        let applied_term = self.applied_term();
        self.state.lock().voted(candidate.term, took, applied_term, runtime::now());
    }

    /// Sets whether this node leaves the elections to the other voters.
    pub(crate) fn defer(&self, is_deferred: bool) {
        self.state.lock().is_deferred = is_deferred;
    }

    /// Returns whether this node may ask for pre-votes now.
    pub(crate) fn may_stand(&self) -> bool {
        let applied_term = self.applied_term();
        self.state.lock().may_stand(applied_term, runtime::now())
    }

    fn applied_term(&self) -> u64 {
        self.replica.read().applied.map_or(0, |at| at.leader.term)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::fixtures::run;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    /// Votes in `term` after an entry of `applied_term`, and returns how long the node holds back.
    fn wait(state: &mut CandidacyState, term: u64, took: Duration, applied_term: u64) -> Duration {
        let now = runtime::now();
        state.voted(term, took, applied_term, now);
        state.last_vote.expect("it has voted").holds_back_until - now
    }

    #[test]
    fn failed_elections_back_off_until_one_leads_to_an_entry() {
        run(async {
            let state = &mut CandidacyState { election_max: ms(400), ..CandidacyState::default() };
            let waits = [2, 3, 3, 4, 5, 6, 7].map(|term| wait(state, term, ms(1), 1));
            assert_eq!(waits, [4, 400, 400, 800, 1_600, 3_000, 3_000].map(ms));
            assert!(!state.may_stand(1, runtime::now()));
            assert!(state.may_stand(7, runtime::now()), "the leader of term 7 has committed");
            assert_eq!(wait(state, 8, ms(1), 7), ms(4));
        });
    }

    #[test]
    fn slow_disk_holds_back_in_the_first_election() {
        run(async {
            let state = &mut CandidacyState { election_max: ms(400), ..CandidacyState::default() };
            assert_eq!(wait(state, 2, ms(300), 1), ms(1_200));
            assert!(state.may_stand(1, runtime::now() + ms(1_200)));
        });
    }
}
