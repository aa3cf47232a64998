//! Buyers who arrive by the clock, whatever the nodes do.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use holdfast_server::runtime::{Instant, now, sleep, spawn};
use parking_lot::Mutex;

use super::caller::{Caller, CallerSetup};
use super::checkout::{Checkout, check_out};

/// The time that a buyer needs to pay.
pub(super) const PAYMENT_TIME: Duration = Duration::from_millis(500);
/// The interval at which due buyers start, and at which the end of the last one is awaited.
const TICK: Duration = Duration::from_millis(2);

/// A shop's callers and their checkouts. As a pool prefers an open connection, a buyer takes the
/// caller that was served last, then one that has failed, and then a new one.
#[derive(Clone)]
pub(super) struct CallerPool {
    shop: Arc<CallerSetup>,
    callers_max: usize,
    state: Arc<Mutex<PoolState>>,
}

#[derive(Default)]
struct PoolState {
    free: VecDeque<Caller>,
    callers: usize,
    next_number: u64,
    checkouts: Vec<Checkout>,
}

/// The buyers of one phase.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Arrivals {
    pub(super) started: u64,
    /// The buyers who found every caller busy, and left without a call.
    pub(super) without_caller: u64,
    /// The longest time by which this process was late. A late load is no open loop.
    pub(super) lateness_max: Duration,
}

impl CallerPool {
    pub(super) fn new(shop: CallerSetup, callers_max: usize) -> CallerPool {
        CallerPool { shop: Arc::new(shop), callers_max, state: Arc::default() }
    }

    /// Lets `callers` check out one buyer after another, without a payment, until `end`.
    pub(super) fn start_closed_loop(&self, callers: usize, end: Instant) {
        for mut caller in std::iter::from_fn(|| self.take_caller()).take(callers) {
            let crowd = self.clone();
            spawn(async move {
                while now() < end {
                    crowd.serve(&mut caller, Duration::ZERO).await;
                }
                crowd.state.lock().free.push_back(caller);
            });
        }
    }

    /// Starts `rate` buyers a second from `begin` to `end`. Returns at `end`.
    pub(super) async fn arrive(&self, rate: f64, begin: Instant, end: Instant) -> Arrivals {
        let mut arrivals = Arrivals::default();
        while now() < end {
            let asleep = now();
            // Unlike the main future, a task waits behind the callers, and so shows their delay.
            spawn(sleep(TICK)).await.ok();
            let late = (now() - asleep).saturating_sub(TICK);
            arrivals.lateness_max = arrivals.lateness_max.max(late);
            let due = ((now().min(end) - begin).as_secs_f64() * rate) as u64;
            for _ in arrivals.started + arrivals.without_caller..due {
                let Some(mut caller) = self.take_caller() else {
                    arrivals.without_caller += 1;
                    continue;
                };
                arrivals.started += 1;
                let crowd = self.clone();
                spawn(async move {
                    if crowd.serve(&mut caller, PAYMENT_TIME).await {
                        crowd.state.lock().free.push_back(caller);
                    } else {
                        crowd.state.lock().free.push_front(caller);
                    }
                });
            }
        }
        arrivals
    }

    fn take_caller(&self) -> Option<Caller> {
        let mut state = self.state.lock();
        if state.free.is_empty() && state.callers < self.callers_max {
            state.callers += 1;
            return Some(Caller::new(&self.shop, state.callers));
        }
        state.free.pop_back()
    }

    /// Runs the next checkout. Returns whether its buyer was served.
    async fn serve(&self, caller: &mut Caller, payment: Duration) -> bool {
        let number = {
            let mut state = self.state.lock();
            state.next_number += 1;
            state.next_number
        };
        let checkout = check_out(caller, number, payment).await;
        let is_served = checkout.is_served();
        self.state.lock().checkouts.push(checkout);
        is_served
    }

    /// Returns the most callers that were busy at one time.
    pub(super) fn callers(&self) -> usize {
        self.state.lock().callers
    }

    /// Waits for every buyer, and takes the checkouts since the last call. Each call of a
    /// checkout has a deadline, so the wait ends.
    pub(super) async fn finish(&self) -> Vec<Checkout> {
        let is_busy = || {
            let state = self.state.lock();
            state.free.len() < state.callers
        };
        while is_busy() {
            sleep(TICK).await;
        }
        std::mem::take(&mut self.state.lock().checkouts)
    }

    /// Closes all idle connections.
    pub(super) fn disperse(&self) {
        let mut state = self.state.lock();
        state.callers -= state.free.len();
        state.free.clear();
    }
}
