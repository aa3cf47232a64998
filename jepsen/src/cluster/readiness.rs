//! Polls a node's `/readyz`.

use std::time::{Duration, Instant};

use super::{Cluster, NODE_TIMEOUT, POLL_INTERVAL};
use crate::client::{Request, Timeouts};
use crate::operator::OPERATION_TIMEOUT;

/// How long a node may catch up. After a long absence it copies every shard, as a new node does.
const CATCH_UP_TIMEOUT: Duration = OPERATION_TIMEOUT;

impl Cluster {
    /// Waits until a node reports ready. Returns the time waited.
    ///
    /// # Errors
    ///
    /// Fails on a timeout, or if the process exits.
    pub(crate) async fn wait_until_ready(&mut self, id: u64) -> Result<Duration, String> {
        let began = Instant::now();
        // Any other reason than a catch-up has `NODE_TIMEOUT`, counted from this time.
        let mut excused_at = began;
        loop {
            let why = match self.ready(id).await {
                Ok(()) => return Ok(began.elapsed()),
                Err(why) => why,
            };
            if !self.node_mut(id).is_running() {
                return Err(format!("node {id} has ended: {why}"));
            }
            if is_only_catching_up(&why) {
                excused_at = Instant::now();
            }
            let waited = began.elapsed();
            if excused_at.elapsed() > NODE_TIMEOUT || waited > CATCH_UP_TIMEOUT {
                return Err(format!("node {id} is not ready within {waited:.0?}: {why}"));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Asks a node whether it is ready.
    ///
    /// # Errors
    ///
    /// Returns the node's reasons, in one line, if it is not ready.
    pub(crate) async fn ready(&mut self, id: u64) -> Result<(), String> {
        let request = Request::get("/readyz");
        match self.http.send(id, &request, Timeouts::of_ms(300)).await {
            Ok(answer) if answer.status == 200 => Ok(()),
            Ok(answer) => Err(answer.text.replace('\n', " ")),
            Err(lost) => Err(lost.why().to_owned()),
        }
    }
}

/// Returns whether the node serves every shard, and only its replicas are behind.
fn is_only_catching_up(why: &str) -> bool {
    let reasons = why.strip_prefix("not ready - ");
    reasons.is_some_and(|all| all.split(" - ").all(|reason| reason.contains(": catching up, ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_node_that_serves_every_shard_gets_the_time_to_catch_up() {
        let behind = "not ready - shard 1: catching up, 129 entries behind its leader ";
        assert!(is_only_catching_up(behind));
        assert!(!is_only_catching_up(&format!("{behind}- shard 2: no leader is known ")));
        assert!(!is_only_catching_up("connection refused"));
    }
}
