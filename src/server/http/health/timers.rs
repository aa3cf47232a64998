//! The timers with which a majority sells over slow links.

use std::time::Duration;

use crate::service::{PeerTimeouts, Timers};

/// The advised heartbeats, in ms. They are few, so that nodes whose measurements differ a little
/// advise the same.
const HEARTBEATS_MS: [u64; 9] = [100, 200, 300, 500, 750, 1_000, 2_000, 5_000, 10_000];
/// A heartbeat is at least this long, in percent of the round trip.
const HEARTBEAT_PERCENT: u128 = 120;
/// The heartbeats of a wait. A quorum gets two round trips and a heartbeat old, and a vote on a new
/// connection with TLS takes four round trips.
const WAIT_HEARTBEATS: u64 = 4;
/// The heartbeats of the lease, which must exceed those waits. Each one lengthens a failover.
const LEASE_HEARTBEATS: u64 = 5;

/// A node's present settings.
#[derive(Debug, Clone, Copy)]
pub(super) struct TimerSettings {
    pub(super) raft: Timers,
    pub(super) peer: PeerTimeouts,
}

impl TimerSettings {
    /// Returns the keys that are too short for this round trip, each with its new value in ms.
    pub(super) fn advice(&self, round_trip: Duration) -> Vec<(&'static str, u64)> {
        let needed = round_trip.as_millis() * HEARTBEAT_PERCENT / 100;
        let [.., longest] = HEARTBEATS_MS;
        let heartbeat = HEARTBEATS_MS.into_iter().find(|ms| u128::from(*ms) >= needed);
        let heartbeat = heartbeat.unwrap_or(longest);
        let wait = heartbeat * WAIT_HEARTBEATS;
        let TimerSettings { raft, peer } = self;
        let keys = [
            ("raft.heartbeat_ms", raft.heartbeat, heartbeat),
            ("raft.election_min_ms", raft.election_min, wait),
            ("raft.election_max_ms", raft.election_max, heartbeat * LEASE_HEARTBEATS),
            ("raft.pause_after_ms", raft.pause_after, wait),
            ("peer.connect_timeout_ms", peer.connect_ms, wait),
            ("peer.handshake_timeout_ms", peer.handshake_ms, wait),
            ("peer.tcp_user_timeout_ms", peer.tcp_user_ms, wait),
        ];
        let too_short = keys.into_iter().filter(|(_, present, advised)| present < advised);
        too_short.map(|(key, _, advised)| (key, advised)).collect()
    }

    /// Returns what this round trip does to a majority that needs it.
    pub(super) fn effect(&self, round_trip: Duration) -> &'static str {
        // One heartbeat is in flight, so an acknowledgement gets two round trips old.
        let quorum_age = 2 * round_trip;
        let pause_after = Duration::from_millis(self.raft.pause_after);
        if quorum_age >= pause_after {
            "with these timers a majority that needs this link sells next to nothing"
        } else if quorum_age + Duration::from_millis(self.raft.heartbeat) >= pause_after {
            "with these timers a majority that needs this link pauses at any further delay"
        } else {
            "so does a commit over it"
        }
    }
}

#[cfg(test)]
impl TimerSettings {
    pub(super) fn of(config: &crate::config::NodeConfig) -> TimerSettings {
        let raft = Timers {
            heartbeat: config.raft.heartbeat_ms,
            election_min: config.raft.election_min_ms,
            election_max: config.raft.election_max_ms,
            pause_after: config.raft.pause_after_ms,
        };
        TimerSettings { raft, peer: PeerTimeouts::of(config) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::NodeConfig;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    /// Returns the default configuration with these keys. Panics if it breaks a rule.
    fn configured(keys: &[(&str, u64)]) -> TimerSettings {
        let flags = keys.iter().map(|(key, ms)| ((*key).to_owned(), ms.to_string()));
        TimerSettings::of(
            &NodeConfig::from_parts(None, [], flags).expect("the keys obey every rule"),
        )
    }

    #[test]
    fn advice_names_only_the_keys_that_must_grow() {
        let expected = [
            ("raft.heartbeat_ms", 300),
            ("raft.election_min_ms", 1_200),
            ("raft.election_max_ms", 1_500),
            ("raft.pause_after_ms", 1_200),
            ("peer.connect_timeout_ms", 1_200),
        ];
        for measured in [190, 200, 215] {
            assert_eq!(configured(&[]).advice(ms(measured)), expected);
        }
    }

    #[test]
    fn advice_obeys_the_rules_and_ends_the_finding_whatever_was_set_before() {
        let long_lease = [("raft.election_max_ms", 9_000), ("raft.pause_after_ms", 8_999)];
        let late_elections = [("raft.election_max_ms", 1_300), ("raft.election_min_ms", 1_299)];
        for before in [&[][..], &long_lease, &late_elections] {
            for round_trip in (51..8_000).step_by(97).map(ms) {
                let after = configured(&[before, &configured(before).advice(round_trip)].concat());
                assert!(ms(after.raft.heartbeat) > round_trip, "{round_trip:?}");
                assert_eq!(after.effect(round_trip), "so does a commit over it");
                assert_eq!(after.advice(round_trip), []);
            }
        }
    }

    #[test]
    fn default_timers_are_marginal_from_125_ms_and_too_short_from_150() {
        let effect = |round_trip| configured(&[]).effect(ms(round_trip));
        assert_eq!(effect(124), "so does a commit over it");
        assert!(effect(125).ends_with("pauses at any further delay"));
        assert!(effect(150).ends_with("sells next to nothing"));
    }
}
