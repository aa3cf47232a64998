//! Request counters and durations. They are atomics in fixed tables, so recording takes no lock,
//! allocates nothing, and cannot create new labels.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use axum::http::StatusCode;

use crate::http::route::Route;
use crate::http::server::connections::Connections;
use crate::runtime::Instant;

/// The statuses that have their own counter. Any other is counted as 0.
pub(crate) const STATUSES: [u16; 24] = [
    0, 200, 201, 202, 304, 307, 400, 401, 403, 404, 405, 408, 409, 410, 412, 413, 421, 422, 428,
    429, 500, 501, 503, 504,
];

/// Upper bounds of the durations, in microseconds.
pub(crate) const DURATION_BOUNDS_MICROS: [u64; 14] = [
    50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 1_000_000,
    5_000_000,
];

#[derive(Default)]
pub(crate) struct RouteCounters {
    pub responses: [AtomicU64; STATUSES.len()],
    pub durations: [AtomicU64; DURATION_BOUNDS_MICROS.len() + 1],
    pub duration_sum_micros: AtomicU64,
}

#[derive(Default)]
pub(crate) struct HttpCounters {
    /// In the order of [`Route::ALL`].
    pub routes: Vec<RouteCounters>,
    pub unrouted: [AtomicU64; STATUSES.len()],
    pub in_flight: AtomicI64,
    /// The executed batches that each parser has read.
    pub plain_batches: AtomicU64,
    pub general_batches: AtomicU64,
    pub connections: Connections,
}

fn status_index(status: u16) -> usize {
    STATUSES.iter().position(|known| *known == status).unwrap_or(0)
}

impl HttpCounters {
    pub(crate) fn new() -> HttpCounters {
        let routes = Route::ALL.iter().map(|_| RouteCounters::default()).collect();
        HttpCounters { routes, ..HttpCounters::default() }
    }

    /// Starts timing a request. Dropping the timer records no response.
    pub(crate) fn begin(&self, route: Route, arrived: Instant) -> RequestTimer<'_> {
        self.in_flight.fetch_add(1, Ordering::Relaxed);
        RequestTimer { counts: self, route, arrived }
    }

    pub(crate) fn batch(&self, is_plain: bool) {
        let batches = if is_plain { &self.plain_batches } else { &self.general_batches };
        batches.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a request that matched no route.
    pub(crate) fn unrouted(&self, status: u16) {
        self.unrouted[status_index(status)].fetch_add(1, Ordering::Relaxed);
    }
}

/// The timer of a request in progress.
pub(crate) struct RequestTimer<'c> {
    counts: &'c HttpCounters,
    route: Route,
    arrived: Instant,
}

impl RequestTimer<'_> {
    /// Records the response's status and the duration.
    pub(crate) fn end(self, status: StatusCode) {
        let route = &self.counts.routes[self.route as usize];
        let elapsed = crate::runtime::now() - self.arrived;
        let micros = u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX);
        let bucket = DURATION_BOUNDS_MICROS.partition_point(|bound| *bound < micros);
        route.responses[status_index(status.as_u16())].fetch_add(1, Ordering::Relaxed);
        route.durations[bucket].fetch_add(1, Ordering::Relaxed);
        route.duration_sum_micros.fetch_add(micros, Ordering::Relaxed);
    }
}

impl Drop for RequestTimer<'_> {
    fn drop(&mut self) {
        self.counts.in_flight.fetch_sub(1, Ordering::Relaxed);
    }
}
