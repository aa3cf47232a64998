//! Lets the kernel ignore part of a crowd, when even its 503s would leave no time for sales.
//!
//! A node answers every attempt if it can. But a connection that it turns away costs a third of a
//! sale, and older clients make several for each buyer. Once that *waste* takes too much of the
//! threads' time, the node is *flooded*. It then accepts only the connections that it can serve or
//! afford to turn away, and the kernel ignores the other SYNs. Such a caller knows that it has sent
//! nothing. In a long backlog it would time out in doubt, and its void would cost a log entry.
//!
//! Only the addresses that connect often are thinned out, and none of them passes while the backlog
//! stands. So a probe, an operator and a quiet service get through at once from any other address.
//!
//! This file collects the figures, `review.rs` decides, and `filter.rs` tells the kernel.

mod filter;
mod review;

use std::collections::VecDeque;
use std::io;
use std::net::IpAddr;
use std::time::Duration;

use parking_lot::Mutex;
use socket2::SockRef;

use self::filter::SynFilter;
use self::review::{NewConnections, Review};
use super::connections::Connections;
use crate::runtime::{Instant, time_between};

/// Fewer callers than this limit their own attempts. They are all accepted at once, and begin no
/// flood, even if their large orders make the turns long.
pub(super) const FEW_CONNECTIONS: usize = 800;
/// A backlog that has not been empty for this time is long.
pub(super) const BACKLOG_WAIT: Duration = Duration::from_millis(300);
/// The time after which a backlog that is not empty shuts the crowd out, until it is.
const BRAKE_AFTER: Duration = Duration::from_millis(50);
/// The time between two decisions. It spans several turns of a thread that is far behind.
pub(super) const REVIEW_EVERY: Duration = Duration::from_millis(500);
/// How long the brake knows a crowd after its flood. A failover's pause looks like the end of one.
const CROWD_REMEMBERED: Duration = Duration::from_secs(10);
/// The mean waste is taken over this many connections, because one may include a preemption.
const WASTES_AVERAGED: u32 = 1_024;
/// The most waste that one connection counts. A longer time is a stall of the machine.
const WASTE_MAX: Duration = Duration::from_millis(250);
/// The paid part is taken over about this many reviews. Few paid buyers pass a flood in one.
const PAID_PARTS_AVERAGED: f64 = 4.0;
/// The most addresses of probes that are remembered: balancers, kubelets and scrapers.
const PROBERS_MAX: usize = 64;

/// The throttle of a node's listening socket, which all HTTP threads share.
#[derive(Debug, Default)]
pub(super) struct SynThrottle(Mutex<ThrottleState>);

// Keeps the public `Connections` unwind-safe. No update here can be left half done.
impl std::panic::RefUnwindSafe for SynThrottle {}

#[derive(Debug, Default)]
struct ThrottleState {
    /// The time since which no thread has found the backlog empty.
    backlog_since: Option<Instant>,
    reviewed_at: Option<Instant>,
    /// The connections since that review.
    arrivals: NewConnections,
    mean_waste: Duration,
    wastes_counted: u32,
    /// The recent part of the new connections that began with a confirm.
    paid_part: f64,
    /// The addresses from which probes have come, the latest last.
    probers: VecDeque<IpAddr>,
    flood: Option<Flood>,
    /// The filter that the kernel has.
    attached: Option<SynFilter>,
    has_warned: bool,
}

/// A flood that lasts, or has just ended.
#[derive(Debug)]
struct Flood {
    /// Its share is 1 once the flood has ended.
    filter: SynFilter,
    /// The last review that found it lasting.
    seen_at: Instant,
}

impl SynThrottle {
    /// Returns the share of the crowd's attempts that the kernel lets through, in a flood.
    pub(super) fn passing_share(&self) -> Option<f64> {
        self.0.lock().flood.as_ref().map(|flood| flood.filter.share).filter(|share| *share < 1.0)
    }

    /// Notes an accepted connection. If the backlog is long, returns when it was last empty.
    pub(super) fn note_accept(&self, from: IpAddr, now: Instant) -> Option<Instant> {
        let mut state = self.0.lock();
        let since = *state.backlog_since.get_or_insert(now);
        let is_long = time_between(since, now) >= BACKLOG_WAIT;
        state.arrivals.add(from, is_long);
        is_long.then_some(since)
    }

    pub(super) fn note_empty_backlog(&self) {
        self.0.lock().backlog_since = None;
    }

    /// Notes a plain connection whose first request is a confirm.
    pub(super) fn note_paid_buyer(&self) {
        let arrivals = &mut self.0.lock().arrivals;
        arrivals.paid = arrivals.paid.saturating_add(1);
    }

    /// Notes a connection whose first request is a probe or a scrape.
    pub(super) fn note_prober(&self, from: IpAddr) {
        let probers = &mut self.0.lock().probers;
        probers.retain(|address| *address != from);
        if probers.len() == PROBERS_MAX {
            probers.pop_front();
        }
        probers.push_back(from);
    }

    /// Notes the time spent on a connection that was shed, or whose client has left.
    pub(super) fn note_waste(&self, spent: Duration) {
        let mut state = self.0.lock();
        state.arrivals.turned_away = state.arrivals.turned_away.saturating_add(1);
        let count = WASTES_AVERAGED.min(state.wastes_counted + 1);
        state.mean_waste = (state.mean_waste * (count - 1) + spent.min(WASTE_MAX)) / count;
        state.wastes_counted = count;
    }

    /// Adjusts the filter of `listener`. Call it after each look at the backlog, and in a flood at
    /// least every [`REVIEW_EVERY`].
    pub(super) fn adjust(&self, listener: &SockRef<'_>, connections: &Connections, now: Instant) {
        let mut state = self.0.lock();
        state.review_if_due(connections, now);
        let wanted = state.wanted_filter(now);
        if wanted == state.attached {
            return;
        }
        let changed = match &wanted {
            Some(filter) => filter.attach(listener),
            None => listener.detach_filter(),
        };
        match changed {
            Ok(()) => state.attached = wanted,
            Err(error) => state.give_up_filter(&error),
        }
    }
}

impl ThrottleState {
    fn review_if_due(&mut self, connections: &Connections, now: Instant) {
        let lasted = time_between(*self.reviewed_at.get_or_insert(now), now);
        if lasted < REVIEW_EVERY {
            return;
        }
        self.reviewed_at = Some(now);
        self.flood.take_if(|flood| time_between(flood.seen_at, now) > CROWD_REMEMBERED);
        let arrivals = std::mem::take(&mut self.arrivals);
        self.paid_part += (arrivals.paid_part() - self.paid_part) / PAID_PARTS_AVERAGED;
        let review = Review {
            arrivals,
            lasted,
            mean_waste: self.mean_waste,
            paid_part: self.paid_part,
            probers: self.probers.iter().copied().collect(),
            open: connections.open(),
            doors: connections.doors().report(),
        };
        let filter = review.next_filter(self.flood.as_ref().map(|flood| &flood.filter));
        connections.doors().note_flood(filter.is_some());
        let Some(filter) = filter else {
            self.flood.iter_mut().for_each(|ended| ended.filter.share = 1.0);
            return;
        };
        if self.flood.is_none() && !self.has_warned {
            crate::warn!(
                "the node is flooded: it ignores some new connections of its busiest callers, also \
                 those for confirms. Let the callers keep their connections, or limit them at a \
                 balancer"
            );
        }
        self.flood = Some(Flood { filter, seen_at: now });
    }

    fn wanted_filter(&self, now: Instant) -> Option<SynFilter> {
        let filter = &self.flood.as_ref()?.filter;
        if self.backlog_since.is_some_and(|since| time_between(since, now) >= BRAKE_AFTER) {
            return Some(SynFilter { share: 0.0, ..filter.clone() });
        }
        (filter.share < 1.0).then(|| filter.clone())
    }

    /// Goes on without a filter until the next review.
    fn give_up_filter(&mut self, error: &io::Error) {
        self.flood = None;
        if !std::mem::replace(&mut self.has_warned, true) {
            crate::warn!(
                %error,
                "the kernel takes no socket filter, so probes wait behind a flood of connections; \
                 limit the connections at a balancer"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpListener, TcpStream};

    use super::filter::CrowdAddresses;
    use super::*;
    use crate::http::{Limits, serve};
    use crate::raft::fixtures::run;
    use crate::runtime;

    const SHOP: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn flooded(share: f64, now: Instant) -> SynThrottle {
        let filter = SynFilter { crowd: CrowdAddresses::at([SHOP]), share };
        let flood = Some(Flood { filter, seen_at: now });
        SynThrottle(Mutex::new(ThrottleState { flood, ..ThrottleState::default() }))
    }

    /// Returns the share that the kernel should let through, if it needs a filter.
    fn share_at(throttle: &SynThrottle, now: Instant) -> Option<f64> {
        let mut state = throttle.0.lock();
        state.review_if_due(&Connections::default(), now);
        state.wanted_filter(now).map(|filter| filter.share)
    }

    #[test]
    fn crowd_is_shut_out_while_the_backlog_stands() {
        run(async {
            let began = runtime::now();
            let throttle = flooded(0.25, began);
            assert_eq!(throttle.note_accept(SHOP, began), None);
            assert_eq!(share_at(&throttle, began + ms(49)), Some(0.25));
            assert_eq!(share_at(&throttle, began + ms(50)), Some(0.0));
            assert_eq!(throttle.note_accept(SHOP, began + ms(300)), Some(began));
            throttle.note_empty_backlog();
            assert_eq!(share_at(&throttle, began + ms(301)), Some(0.25));
        });
    }

    /// A crowd filled the whole backlog after a failover, because the flood had seemed to end.
    #[test]
    fn brake_remembers_a_crowd_for_ten_seconds() {
        run(async {
            let began = runtime::now();
            let throttle = flooded(1.0, began);
            assert_eq!(throttle.passing_share(), None);
            for (after_ms, braked) in [(0, Some(0.0)), (9_000, Some(0.0)), (10_500, None)] {
                assert_eq!(share_at(&throttle, began + ms(after_ms)), None);
                throttle.note_accept(SHOP, began + ms(after_ms));
                assert_eq!(share_at(&throttle, began + ms(after_ms + 60)), braked);
                throttle.note_empty_backlog();
            }
        });
    }

    /// No connection arrives that could prompt a review.
    #[test]
    fn listener_lifts_its_filter_when_the_crowd_has_left() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let connections = Connections::default();
        let throttle = connections.throttle();
        let serving = async {
            let filter = SynFilter { crowd: CrowdAddresses::all_but([]), share: 0.2 };
            throttle.0.lock().flood = Some(Flood { filter, seen_at: runtime::now() });
            let has_ended = async {
                while throttle.0.lock().attached.is_none() {
                    runtime::tick(ms(5)).await;
                }
                while throttle.0.lock().attached.is_some() {
                    runtime::tick(ms(5)).await;
                }
            };
            let listener = listener.try_clone().expect("a descriptor");
            let router = axum::Router::new();
            let limits = Limits::default();
            let serving = serve(listener, router, limits, connections.clone(), has_ended);
            runtime::timeout(ms(30_000), serving).await
        };
        let real = tokio::runtime::Builder::new_current_thread().enable_all().build();
        real.expect("a runtime").block_on(serving).expect("the flood ends").expect("it serves");
        for _ in 0..20 {
            TcpStream::connect_timeout(&address, ms(900)).expect("no attempt is ignored");
        }
    }
}
