//! Ends an attempt early if its node has vanished.
//!
//! A machine that vanishes sends no reset. A shorter timeout would also repeat the calls of a node
//! that is only slow. So an attempt leaves only if its node has answered nothing since it was sent,
//! not even a probe, while the next node answers one. An overloaded node can look the same, so
//! probing and leaving each need a spare token of the budget.
//!
//! An attempt that has left counts as unanswered. A call that cannot be repeated never leaves.

use std::pin::pin;
use std::time::Duration;

use futures_util::future::{Either, select};

use super::request::ClientRequest;
use super::{Client, Failure, Incoming, Outgoing};
use crate::runtime::{Instant, now, sleep, spawn, timeout};

/// An attempt waits this many tenths of its time before a probe, and the probe as long.
const PATIENCE_TENTHS: u32 = 3;
/// A waiting attempt checks this often whether its node has vanished.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The failure of an attempt that has left.
const VANISHED: &str = "the node does not answer a probe";

/// An attempt that may leave its node early.
struct Watch<'a> {
    node: &'a str,
    sent_at: Instant,
    /// The time of the first probe.
    probe_at: Instant,
    /// The end of the attempt.
    until: Instant,
}

impl Client {
    /// Sends `outgoing`, which is an attempt of `request`, and waits until its node answers,
    /// vanishes or runs out of time.
    pub(super) async fn send_watched(
        &self,
        request: &ClientRequest,
        node: &str,
        outgoing: Outgoing,
        until: Instant,
    ) -> Result<Incoming, Failure> {
        let sent_at = now();
        let mut asking = pin!(self.ask(node, outgoing, until));
        if request.at_most_once || !request.wait().is_zero() {
            return asking.await;
        }
        if let Ok(result) = timeout(CHECK_INTERVAL, &mut asking).await {
            return result;
        }
        // A stall often means that a node has vanished, and this may be the one.
        let is_stalled = self.shared.stalls.contains(request.subject());
        let probe_at = if is_stalled { sent_at } else { sent_at + self.patience() };
        let vanishing = Box::pin(self.until_vanished(Watch { node, sent_at, probe_at, until }));
        match select(asking, vanishing).await {
            Either::Left((result, _)) => result,
            Either::Right(((), _)) => Err(Failure::Unanswered(VANISHED.to_owned())),
        }
    }

    async fn until_vanished(&self, watch: Watch<'_>) {
        while !self.has_vanished(&watch).await {
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Returns whether the attempt should leave its node. It may first send two probes.
    async fn has_vanished(&self, watch: &Watch<'_>) -> bool {
        let Watch { node, sent_at, probe_at, until } = *watch;
        let liveness = &self.shared.addresses.liveness;
        let budget = &self.shared.budget;
        let witness = self.shared.addresses.instead_of(node);
        let signs = liveness.of(node);
        if witness == node || signs.has_answered_since(sent_at) {
            return false;
        }
        let patience = self.patience();
        let is_due = probe_at <= now() && now() + patience <= until;
        if is_due
            && !signs.has_vanished_since(sent_at)
            && liveness.claim_probe(node, sent_at, patience, || budget.take_spare())
            && !self.answers_probe(node, now() + patience).await
            && self.answers_probe(&witness, until.min(now() + patience)).await
        {
            liveness.note_vanished(node);
        }
        liveness.of(node).has_vanished_since(sent_at) && budget.take_spare()
    }

    /// The probe outlives its attempt, because its end would close a connection of the reserve.
    async fn answers_probe(&self, node: &str, until: Instant) -> bool {
        let client = self.clone();
        let node = node.to_owned();
        let probe = async move { client.ask(&node, Outgoing::get(&node, "/livez"), until).await };
        matches!(spawn(probe).await, Ok(Ok(_)))
    }

    /// Hands a request to the transport, and notes whether the node has answered.
    async fn ask(
        &self,
        node: &str,
        outgoing: Outgoing,
        until: Instant,
    ) -> Result<Incoming, Failure> {
        let sent_at = now();
        let result = self.shared.transport.send(outgoing, until).await;
        let liveness = &self.shared.addresses.liveness;
        if result.is_ok() {
            liveness.note_answer(node);
        } else {
            liveness.note_silence(node, sent_at, until);
        }
        result
    }

    fn patience(&self) -> Duration {
        self.shared.config.attempt_within * PATIENCE_TENTHS / 10
    }
}
