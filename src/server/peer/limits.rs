//! Size, count and time limits for peer connections.

use std::time::Duration;

use super::hello::Lane;

/// The time of one byte on the slowest connection that makes progress: 250 kbit/s, which is the
/// share of one among eight shards on a link of 2 Mbit/s.
const BYTE_TIME_MAX: Duration = Duration::from_micros(32);

/// Returns the time that a timeout must allow for `bytes`. Without it, a lagging peer on a slow
/// link would time out on the same message forever. TCP's user timeout still ends a dead link.
pub(crate) fn transmission_time(bytes: usize) -> Duration {
    BYTE_TIME_MAX.saturating_mul(u32::try_from(bytes).unwrap_or(u32::MAX))
}

/// The largest body of one frame on each lane, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LaneBytes {
    /// Votes and heartbeats.
    pub vote: usize,
    /// Appends: 1 MiB of entries plus their envelope.
    pub append: usize,
    /// Checkpoint chunks.
    pub snapshot: usize,
    /// Forwarded requests and their responses.
    pub forward: usize,
}

impl LaneBytes {
    /// Returns the limit of one lane.
    pub fn of(&self, lane: Lane) -> usize {
        match lane {
            Lane::Vote => self.vote,
            Lane::Append => self.append,
            Lane::Snapshot => self.snapshot,
            Lane::Forward => self.forward,
        }
    }
}

/// The limits on a node's peer connections.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerLimits {
    /// The largest body of a frame, by lane. Below 4 GiB.
    pub frame_bytes_max: LaneBytes,
    /// The most page bytes in a checkpoint chunk that this node sends. The snapshot lane may accept
    /// larger chunks from other nodes.
    pub chunk_bytes_max: usize,
    /// How long a dial may take, from the first packet to the peer's welcome.
    pub connect_timeout: Duration,
    /// How long the listener waits for the hello of a connection that it accepted.
    pub handshake_timeout: Duration,
    /// How long written bytes may stay unacknowledged (`TCP_USER_TIMEOUT`). A link also redials
    /// after this much silence once a call has timed out.
    pub tcp_user_timeout: Duration,
    /// The idle time before the first TCP keepalive probe.
    pub keepalive_idle: Duration,
    /// How long a frame may take from its first byte to its last, beyond the time that its bytes
    /// need at 250 kbit/s.
    pub frame_timeout: Duration,
    /// The most unanswered calls on one connection. At the limit, the caller queues further calls
    /// and the listener stops reading.
    pub in_flight_max: usize,
    /// Calls that wait to be sent on one link.
    pub queue_max: usize,
    /// Bytes of bodies that wait to be sent on one link.
    pub queue_bytes_max: usize,
    /// The delay from the start of a failed dial to the next dial. It doubles with each failure.
    pub redial_pause_min: Duration,
    /// The longest pause between dials.
    pub redial_pause_max: Duration,
    /// The most open connections of one listener.
    pub accepted_max: usize,
    /// The most connections that await a hello. One more evicts the oldest.
    pub handshakes_max: usize,
}

impl Default for PeerLimits {
    fn default() -> PeerLimits {
        PeerLimits {
            frame_bytes_max: LaneBytes {
                vote: 64 << 10,
                append: (1 << 20) + (64 << 10),
                snapshot: (1 << 20) + (64 << 10),
                forward: 4 << 20,
            },
            chunk_bytes_max: 1 << 20,
            connect_timeout: Duration::from_millis(500),
            handshake_timeout: Duration::from_secs(2),
            tcp_user_timeout: Duration::from_secs(2),
            keepalive_idle: Duration::from_secs(5),
            frame_timeout: Duration::from_secs(10),
            in_flight_max: 1024,
            queue_max: 8192,
            queue_bytes_max: 16 << 20,
            redial_pause_min: Duration::from_millis(10),
            redial_pause_max: Duration::from_millis(250),
            accepted_max: 1024,
            handshakes_max: 64,
        }
    }
}
