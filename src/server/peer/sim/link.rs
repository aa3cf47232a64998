//! A degraded direction between two simulated nodes.

use std::time::Duration;

/// The bytes of one packet on a link with a limited rate.
const PACED_PACKET_BYTES: usize = 16 << 10;

/// The lasting faults of one direction. The default has none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SimLink {
    /// Added to the delay of every packet.
    pub delay: Duration,
    /// Larger writes vanish, as behind a router with a smaller MTU.
    pub packet_bytes_max: Option<usize>,
    /// The rate of each connection.
    pub bytes_per_second: Option<u32>,
}

impl SimLink {
    /// Returns whether a packet of this size vanishes.
    pub(super) fn drops(&self, bytes: usize) -> bool {
        self.packet_bytes_max.is_some_and(|most| bytes > most)
    }

    /// Returns the most bytes that one write takes.
    pub(super) fn write_bytes_max(&self) -> usize {
        if self.bytes_per_second.is_some() { PACED_PACKET_BYTES } else { usize::MAX }
    }

    /// Returns the time for which a packet of this size occupies its connection.
    pub(super) fn transmission_time(&self, bytes: usize) -> Duration {
        let at_rate = |rate: u32| Duration::from_secs(bytes as u64) / rate;
        self.bytes_per_second.map_or(Duration::ZERO, at_rate)
    }
}
