//! Spaces the calls of a long command, so that buyers keep half of their tenant's rate limit.

use std::cell::Cell;
use std::time::Duration;

use holdfast_client::{Answered, Client};
use holdfast_server::runtime::{Instant, now, sleep_until};
use serde::Deserialize;

use crate::tenant::TenantWithLimits;

/// The concurrent calls for the rows of a file. Concurrent writes share a log entry and its sync.
pub(crate) const CALLS_AT_ONCE: usize = 64;
/// The concurrent requests with many rows each. More would only delay a running sale.
const BATCHES_AT_ONCE: usize = 4;

/// The pace of one command.
#[derive(Debug)]
pub(crate) struct CallPace {
    /// The tenant's rate limit, in calls a second.
    limit: Option<u64>,
    /// The earliest time of the next request.
    next: Cell<Instant>,
}

impl CallPace {
    pub(crate) async fn of(client: &Client) -> CallPace {
        CallPace::of_caller(client.get("/v1/self").await.ok())
    }

    /// As [`CallPace::of`], from the response to `GET /v1/self`.
    pub(crate) fn of_caller(caller: Option<Answered>) -> CallPace {
        let tenant = caller.and_then(|caller| TenantWithLimits::deserialize(&caller.body).ok());
        let limit = tenant.and_then(|tenant| tenant.limits.calls_per_second);
        CallPace { limit, next: Cell::new(now()) }
    }

    /// Returns how many single calls to run at once. Under a low limit, more would time out.
    pub(crate) fn calls_at_once(&self) -> usize {
        self.rows_in_batch(CALLS_AT_ONCE)
    }

    /// Returns the rows of one request, up to `most`. Each row of a write counts as a call, and a
    /// batch beyond the limit would wait until the tenant is idle.
    pub(crate) fn rows_in_batch(&self, most: usize) -> usize {
        self.limit.map_or(most, |limit| (limit / 4).clamp(1, most as u64) as usize)
    }

    pub(crate) fn batches_at_once(&self) -> usize {
        if self.limit.is_some() { 1 } else { BATCHES_AT_ONCE }
    }

    /// Waits until a request that counts as this many calls may be sent.
    pub(crate) async fn wait_for(&self, calls: usize) {
        if let Some(turn) = self.take_turn(calls, now()) {
            sleep_until(turn).await;
        }
    }

    /// Runs `work`, which makes this many calls, in its turn.
    pub(crate) async fn in_turn<T>(&self, calls: usize, work: impl Future<Output = T>) -> T {
        self.wait_for(calls).await;
        work.await
    }

    /// Returns the time for such a request, if the tenant has a limit.
    fn take_turn(&self, calls: usize, now: Instant) -> Option<Instant> {
        let share = self.limit?.max(1) as f64 / 2.0;
        let turn = self.next.get().max(now);
        self.next.set(turn + Duration::from_secs_f64(calls as f64 / share));
        Some(turn)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_takes_half_of_the_limit_and_saves_up_nothing() {
        let start = now();
        let pace = CallPace { limit: Some(100), next: Cell::new(start) };
        let turn = |calls, at_ms| {
            let turn = pace.take_turn(calls, start + Duration::from_millis(at_ms));
            (turn.expect("a limit") - start).as_millis()
        };
        assert_eq!([turn(25, 0), turn(1, 0), turn(25, 100)], [0, 500, 520]);
        assert_eq!([turn(25, 9_000), turn(25, 9_000)], [9_000, 9_500]);
        assert_eq!(CallPace::of_caller(None).take_turn(1_000, start), None);
    }
}
