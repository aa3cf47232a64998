//! When a follower last heard from its leader, whether it keeps up with it, and when entries came.
//!
//! openraft keeps naming the last leader for as long as nobody else was elected; without this a
//! follower that is cut off would send its callers after a leader that is silent, and call itself
//! ready. And ledger time goes on from the last stamp and *when that came here*. When it was
//! applied would not do: the last entries of a leader that died are applied after the election, and
//! time would lose the length of it. Nor does it count when what was stamped at a moment that this
//! node does not know comes after an absence.

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::time::Duration;

use parking_lot::Mutex;

use crate::ledger::LogIndex;
use crate::runtime::{Instant, suspend};

/// A silence that is longer begins a new contact.
const SILENCE_MAX: Duration = Duration::from_secs(1);
/// How long a contact is new: what could not be committed before it comes then.
const SETTLE_TIME: Duration = Duration::from_millis(200);

/// Arrivals that are remembered until their entries are applied.
const ARRIVALS_MAX: usize = 256;

/// What came from leaders.
#[derive(Debug, Default)]
pub(crate) struct LeaderContact {
    contact: Mutex<ContactState>,
    arrivals: Mutex<VecDeque<Arrival>>,
}

/// Entries that were appended here as soon as they were stamped.
#[derive(Debug)]
struct Arrival {
    new: RangeInclusive<LogIndex>,
    at: Instant,
}

#[derive(Debug, Default)]
struct ContactState {
    /// When the last append or heartbeat came that was taken.
    last: Option<Instant>,
    /// The greatest index that was sent here.
    sent: LogIndex,
    /// Since when everything committed has been here, with no break longer than a silence, and when
    /// that was last so.
    caught_up: Option<(Instant, Instant)>,
}

impl LeaderContact {
    /// Notes an append that came at this moment, with entries up to `sent`, of a leader that had
    /// committed up to `committed`.
    pub(crate) fn note(&self, arrived_at: Instant, sent: LogIndex, committed: LogIndex) {
        let mut contact = self.contact.lock();
        if contact.last.is_none_or(|known| known < arrived_at) {
            contact.last = Some(arrived_at);
        }
        contact.sent = contact.sent.max(sent);
        if committed <= contact.sent {
            let lasts =
                |(_, at): &(Instant, Instant)| suspend::elapsed(*at, arrived_at) <= SILENCE_MAX;
            let since = contact.caught_up.filter(lasts).map_or(arrived_at, |(since, _)| since);
            contact.caught_up = Some((since, arrived_at));
        }
    }

    /// Tells whether something came within this time.
    pub(crate) fn within(&self, time: Duration) -> bool {
        let last = self.contact.lock().last;
        last.is_some_and(|at| suspend::elapsed(at, suspend::now()) < time)
    }

    /// Tells whether what is committed comes here as it happens.
    pub(crate) fn is_caught_up(&self) -> bool {
        let (caught_up, now) = (self.contact.lock().caught_up, suspend::now());
        let age = |at: Instant| suspend::elapsed(at, now);
        caught_up.is_some_and(|(since, at)| age(since) >= SETTLE_TIME && age(at) <= SILENCE_MAX)
    }

    /// Notes that the log goes on from `first` with entries that are appended now, in place of any
    /// that it had there; `new` are those of them that were stamped just now.
    pub(crate) fn appended(&self, first: LogIndex, new: Option<RangeInclusive<LogIndex>>) {
        let mut arrivals = self.arrivals.lock();
        while arrivals.back().is_some_and(|arrival| *arrival.new.end() >= first) {
            arrivals.pop_back();
        }
        if let Some(new) = new {
            if arrivals.len() == ARRIVALS_MAX {
                arrivals.pop_front();
            }
            arrivals.push_back(Arrival { new, at: suspend::now() });
        }
    }

    /// Returns when the entry at `index`, which is applied now, was appended here; `None` when it
    /// had been stamped long before, or nobody knows when.
    pub(crate) fn arrived_at(&self, index: LogIndex) -> Option<Instant> {
        let mut arrivals = self.arrivals.lock();
        while arrivals.front().is_some_and(|arrival| *arrival.new.end() < index) {
            arrivals.pop_front();
        }
        arrivals.front().filter(|arrival| arrival.new.contains(&index)).map(|arrival| arrival.at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime;

    #[test]
    fn suspension_breaks_the_contact_with_the_leader() {
        let leader_contact = LeaderContact::default();
        leader_contact.note(suspend::now() - SETTLE_TIME, LogIndex(7), LogIndex(7));
        suspend::tests::suspend_for_an_hour();
        assert!(!leader_contact.within(Duration::from_secs(600)));
        assert!(!leader_contact.is_caught_up(), "entries that arrive now may be an hour old");
    }

    #[test]
    fn entry_is_as_old_as_its_last_arrival() {
        let leader_contact = LeaderContact::default();
        let (from, to) = (LogIndex, LogIndex);
        leader_contact.appended(from(1), Some(from(1)..=to(4)));
        let before = runtime::now();
        // Another leader puts others in the place of the last two.
        leader_contact.appended(from(3), Some(from(3)..=to(5)));
        leader_contact.appended(from(6), None);
        assert!(leader_contact.arrived_at(LogIndex(3)).is_some_and(|at| at >= before));
        assert!(leader_contact.arrived_at(LogIndex(5)).is_some_and(|at| at >= before));
        assert_eq!(leader_contact.arrived_at(LogIndex(6)), None, "it was stamped long before");
    }

    #[test]
    fn a_follower_keeps_up_once_everything_committed_has_been_there_for_a_moment() {
        let ago = |ms| runtime::now() - Duration::from_millis(ms);
        let leader_contact = LeaderContact::default();
        assert!(!leader_contact.is_caught_up(), "nobody has been heard");
        leader_contact.note(ago(900), LogIndex(10), LogIndex(500));
        assert!(!leader_contact.is_caught_up(), "it is sent what happened long ago");
        leader_contact.note(ago(800), LogIndex(500), LogIndex(500));
        assert!(leader_contact.is_caught_up());
        // A heartbeat that overtakes the entries is no backlog.
        leader_contact.note(ago(100), LogIndex(0), LogIndex(501));
        assert!(leader_contact.is_caught_up());
    }

    #[test]
    fn a_contact_after_a_silence_is_a_new_one() {
        let ago = |ms| runtime::now() - Duration::from_millis(ms);
        let leader_contact = LeaderContact::default();
        leader_contact.note(ago(5_000), LogIndex(7), LogIndex(7));
        assert!(!leader_contact.is_caught_up(), "it was cut off");
        leader_contact.note(ago(50), LogIndex(8), LogIndex(7));
        assert!(
            !leader_contact.is_caught_up(),
            "what comes now may have waited for a quorum for hours"
        );
        leader_contact.note(ago(0), LogIndex(9), LogIndex(8));
        assert!(!leader_contact.is_caught_up());
    }
}
