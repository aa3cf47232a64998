//! The calls of a worker that uses the client library instead of owning a connection.

use holdfast_client::{CallError, Client, ConfirmOptions};
use holdfast_server::runtime::{Instant, now};

use super::Worker;

impl Worker {
    /// As [`Worker::place`].
    pub(super) async fn place_through(&mut self, client: &Client, number: u64) -> Option<String> {
        let requests = &self.shared.plan.requests;
        let purchase = requests.purchase(number);
        let key = requests.key(number);
        let begun = now();
        let placed = client.reserve(&purchase, &key, client.deadline()).await;
        if matches!(placed, Err(CallError::Unknown { .. })) {
            self.tally.unknown.push(number..number + 1);
        }
        let hold = placed.map_err(|error| self.record_error(begun, &error)).ok()?;
        self.granted(&(begun..now()), 1, 1);
        Some(hold.id)
    }

    /// Confirms a hold. Returns whether that was acknowledged.
    pub(super) async fn confirm_through(&mut self, client: &Client, id: &str, number: u64) -> bool {
        let key = self.shared.plan.requests.key(number);
        let begun = now();
        let sold = client.confirm(id, &ConfirmOptions::default(), &key, client.deadline()).await;
        self.tally.unknown_changes += u64::from(matches!(sold, Err(CallError::Unknown { .. })));
        let sold = sold.map(|_| self.measure(&(begun..now()), 1));
        sold.map_err(|error| self.record_error(begun, &error)).is_ok()
    }

    /// Records a definite failure of a call. The caller records an unknown outcome.
    fn record_error(&mut self, begun: Instant, error: &CallError) {
        match error {
            CallError::Refused(problem) if matches!(problem.status, 409 | 410) => {
                if self.measure(&(begun..now()), 1) {
                    self.tally.refused(&problem.slug, 1);
                }
            }
            CallError::Refused(problem) if problem.status == 429 => {
                self.tally.refused(&problem.slug, 1);
            }
            CallError::Refused(_) | CallError::Invalid(_) => {
                self.tally.fault(format!("a call failed with {error}"));
                self.shared.stop();
            }
            CallError::Unavailable(_) => self.tally.refused("gave up", 1),
            CallError::Unknown { .. } => {}
        }
    }
}
