//! The idle connections to one node, of which the newest few are the reserve for urgent calls.
//!
//! A node closes the connection of a placement that it sheds, and accepts few new ones meanwhile.
//! Without a reserve, a rush would leave no connection for the confirms of its own buyers.

use std::time::Duration;

use super::RequestSender;
use crate::client::urgency::Urgency;
use crate::runtime::{Instant, now};

/// How long an unused connection is kept, and an unneeded place in the reserve.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// The largest reserve. Urgent calls also get the first turn on every connection that is freed.
const RESERVE_MAX: usize = 4;

#[derive(Debug, Default)]
pub(super) struct IdleConnections {
    /// The oldest comes first.
    connections: Vec<IdleConnection>,
    /// The end of each place in the reserve.
    reserved_until: [Option<Instant>; RESERVE_MAX],
}

#[derive(Debug)]
struct IdleConnection {
    sender: RequestSender,
    until: Instant,
}

impl IdleConnections {
    pub(super) fn push(&mut self, sender: RequestSender) {
        self.connections.push(IdleConnection { sender, until: now() + IDLE_TIMEOUT });
    }

    /// Reserves a connection for each concurrent request, up to the limit. A client with one call
    /// at a time therefore has two connections: one for placements, and one in reserve.
    pub(super) fn reserve_for(&mut self, request_count: usize) {
        self.reserved_until[..request_count.min(RESERVE_MAX)].fill(Some(now() + IDLE_TIMEOUT));
    }

    /// Takes the newest connection that a request may use, so that a surplus expires.
    pub(super) fn take(&mut self, urgency: Urgency) -> Option<RequestSender> {
        let newest = self.count_for(urgency).checked_sub(1)?;
        Some(self.connections.remove(newest).sender)
    }

    /// Closes the connections that a request may use.
    pub(super) fn close(&mut self, urgency: Urgency) {
        let count = self.count_for(urgency);
        self.connections.drain(..count);
    }

    /// Returns the number of open connections that a request may use. These are the oldest.
    pub(super) fn count_for(&mut self, urgency: Urgency) -> usize {
        let at = now();
        self.prune(at);
        let reserved = match urgency {
            Urgency::Urgent => 0,
            Urgency::Ordinary => self.reserved_until.iter().filter(|end| Some(at) < **end).count(),
        };
        self.connections.len().saturating_sub(reserved)
    }

    /// Drops the connections that have expired, or that the node has closed.
    pub(super) fn prune(&mut self, at: Instant) {
        self.connections.retain(|idle| at < idle.until && !idle.sender.is_closed());
    }
}
