//! Connection counters, for metrics and tests.

use std::sync::atomic::{AtomicU64, Ordering};

macro_rules! counters {
    ($($(#[$doc:meta])* $name:ident),+ $(,)?) => {
        /// The live counters.
        #[derive(Debug, Default)]
        pub(super) struct Counters {
            $(pub(super) $name: AtomicU64,)+
        }

        /// A snapshot of the counters of one [`Network`](super::Network) since its creation.
        #[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
        pub struct PeerCounters {
            $($(#[$doc])* pub $name: u64,)+
        }

        impl Counters {
            pub(super) fn read(&self) -> PeerCounters {
                PeerCounters { $($name: self.$name.load(Ordering::Relaxed),)+ }
            }
        }
    };
}

counters! {
    /// Outbound connections that completed the handshake.
    dialled,
    /// Dials that failed: no listener, a timeout, or another protocol.
    dial_failures,
    /// Dials that the peer refused, or that reached the wrong peer.
    dial_refusals,
    /// Inbound connections that completed the handshake.
    accepted,
    /// Connections whose hello the listener or the service refused.
    refused,
    /// Connections dropped on accept because too many were open.
    crowded_out,
    /// Connections closed for an invalid frame: magic, checksum, length or role.
    bad_frames,
    /// Connections whose hello timed out.
    silent,
    /// Calls that timed out.
    deadlines,
    /// Answers that arrived after their call timed out.
    late_answers,
    /// Connections closed because the peer stayed silent after a call timed out.
    given_up,
    /// Call and answer frames written.
    frames_out,
    /// Call and answer frames read.
    frames_in,
    /// Writes handed to the socket.
    writes,
    /// Bytes written.
    bytes_out,
    /// Bytes read.
    bytes_in,
}

pub(super) fn add(counter: &AtomicU64, count: u64) {
    counter.fetch_add(count, Ordering::Relaxed);
}
