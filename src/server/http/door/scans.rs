//! Lets only a few costly reads run at once on a thread.
//!
//! A read of a list works in steps, and each running read takes one in every turn. Many readers
//! would make every turn long, and a sale needs several. Reads that wait cost nothing, and the few
//! that run end sooner.

use std::time::Duration;

use tokio::sync::OwnedSemaphorePermit;

use super::Door;
use super::triage::shed_problem;
use crate::http::problem::HttpError;
use crate::http::request::HttpCall;
use crate::runtime::{self, time_between};

/// The costly reads that run at once on one thread.
pub(super) const SCANS_MAX: usize = 4;

/// The right of a costly read to run.
type ScanPlace = OwnedSemaphorePermit;

/// Waits until a read may scan the local replica. Keep the place until the response is written.
///
/// Call it after the leader has answered, so that the readers of a paused shard take no place.
///
/// # Errors
///
/// `overloaded`, after half of the time that the call has left.
pub(crate) async fn wait_to_scan(call: &HttpCall) -> Result<Option<ScanPlace>, HttpError> {
    let Some(door) = Door::of_task() else { return Ok(None) };
    let patience = time_between(runtime::now(), call.deadline()?) / 2;
    let place = door.wait_to_scan(patience).await;
    place.map(Some).ok_or_else(|| HttpError::from(shed_problem()).for_read().closing())
}

impl Door {
    /// Returns `None` if the read is shed.
    async fn wait_to_scan(&self, patience: Duration) -> Option<ScanPlace> {
        let place = runtime::timeout(patience, self.scans.clone().acquire_owned()).await;
        if place.is_err() {
            self.figures.count_shed(1);
        }
        place.ok()?.ok()
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::Arc;

    use futures_util::FutureExt;

    use super::*;
    use crate::raft::fixtures::run;

    #[test]
    fn fifth_read_waits_for_a_place_and_is_shed_without_one() {
        run(async {
            let figures = Arc::default();
            let door = Door::new(&figures);
            let scan = || door.wait_to_scan(Duration::from_secs(60));
            let mut running = Vec::from_fn(4, |_| scan().now_or_never().expect("it has a place"));
            assert!(door.wait_to_scan(Duration::ZERO).await.is_none());
            assert_eq!(figures.report().shed, 1);
            let mut fifth = pin!(scan());
            assert!(fifth.as_mut().now_or_never().is_none());
            running.pop();
            assert!(fifth.await.is_some());
        });
    }
}
