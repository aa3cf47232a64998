//! Tracks a follower's contact with its leader and the arrival times of entries.
//!
//! openraft reports the last leader until another is elected. Without the contact time, a
//! partitioned follower would forward requests to a silent leader and report itself ready.
//!
//! Ledger time runs on from the last stamp and that entry's *arrival*. The apply time would not do:
//! a dead leader's last entries are applied only after the election, whose duration would be lost.
//! Entries received after a disconnection are ignored, because their stamps may be old.

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::time::Duration;

use holdfast_ledger::LogIndex;
use parking_lot::Mutex;

use crate::runtime::{Instant, suspend};

/// A longer silence counts as a disconnection.
const SILENCE_MAX: Duration = Duration::from_secs(1);
/// Time after reconnecting during which arriving entries may be an old, uncommitted backlog.
const SETTLE_TIME: Duration = Duration::from_millis(200);

/// The most arrivals kept for entries that are not yet applied.
const ARRIVALS_MAX: usize = 256;

/// The timing of messages from leaders.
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
    /// The arrival of the last accepted append or heartbeat.
    last: Option<Instant>,
    /// The highest index received.
    sent: LogIndex,
    /// The first and last moment of the current unbroken period in which all committed entries were
    /// present.
    caught_up: Option<(Instant, Instant)>,
}

impl LeaderContact {
    /// Records an append with entries up to `sent`, from a leader that had committed up to
    /// `committed`.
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

    /// Returns whether a message arrived within `time`.
    pub(crate) fn within(&self, time: Duration) -> bool {
        self.silence().is_some_and(|silence| silence < time)
    }

    /// Returns the time since the last message, if any has arrived.
    pub(crate) fn silence(&self) -> Option<Duration> {
        let last = self.contact.lock().last;
        last.map(|at| suspend::elapsed(at, suspend::now()))
    }

    /// Returns whether every committed entry was present at some moment within `time`.
    pub(crate) fn was_caught_up_within(&self, time: Duration) -> bool {
        let caught_up = self.contact.lock().caught_up;
        caught_up.is_some_and(|(_, at)| suspend::elapsed(at, suspend::now()) < time)
    }

    /// Returns whether entries arrive as they are committed.
    pub(crate) fn is_caught_up(&self) -> bool {
        let caught_up = self.contact.lock().caught_up;
        let now = suspend::now();
        let age = |at: Instant| suspend::elapsed(at, now);
        caught_up.is_some_and(|(since, at)| age(since) >= SETTLE_TIME && age(at) <= SILENCE_MAX)
    }

    /// Records an append that replaces the log from `first` on. `new` is the freshly stamped range.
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

    /// Returns the arrival time of the entry being applied, or `None` if its stamp may be old.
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
        // A new leader overwrites the last two entries.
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
        // A heartbeat that overtakes the entries does not indicate a backlog.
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
