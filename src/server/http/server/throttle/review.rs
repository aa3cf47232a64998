//! The one function that decides whether a node is flooded, and how much of the crowd passes.
//!
//! The kernel does not say how many attempts it has ignored. So each review scales the last share
//! by the ratio of the connections that the threads can afford to those that they got.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use super::FEW_CONNECTIONS;
use super::filter::{ADDRESSES_MAX, CrowdAddresses, SynFilter};
use crate::http::door::figures::DoorReport;

/// The part of the threads' time whose waste begins a flood. Below it, more than half of the
/// capacity is sold although everybody gets an answer.
const WASTE_TO_BEGIN: f64 = 0.33;
/// The part that may be wasted in a flood. It keeps callers at hand for any place that frees up.
const WASTE_IN_FLOOD: f64 = 0.12;
/// The same while many paid buyers must connect, for example because the callers keep no
/// connections. The kernel cannot tell them from the others, so new sales yield to them.
const WASTE_FOR_PAID_BUYERS: f64 = 0.4;
/// The part of the new connections that must begin with a confirm for that.
const PAID_PART_MIN: f64 = 0.03;
/// The delay at the door below which the threads have room for more callers.
const DELAY_WITH_ROOM: Duration = Duration::from_millis(100);
/// The least share that passes. From here a flood ends within eight reviews.
const SHARE_MIN: f64 = 1.0 / 256.0;
/// The least connections in a second of an address that joins the crowd. Probes make fewer.
const CROWD_RATE_MIN: f64 = 12.0;

/// The connections between two reviews.
#[derive(Debug, Default)]
pub(super) struct NewConnections {
    pub(super) accepted: u32,
    /// Ends at one address more than a filter can take.
    accepted_from: BTreeMap<IpAddr, u32>,
    /// The connections that were shed before their first request, or whose clients have left.
    pub(super) turned_away: u32,
    /// The connections that began with a confirm.
    pub(super) paid: u32,
    pub(super) had_long_backlog: bool,
}

impl NewConnections {
    pub(super) fn add(&mut self, from: IpAddr, is_backlog_long: bool) {
        self.accepted += 1;
        self.had_long_backlog |= is_backlog_long;
        if self.accepted_from.len() <= ADDRESSES_MAX || self.accepted_from.contains_key(&from) {
            *self.accepted_from.entry(from).or_default() += 1;
        }
    }

    pub(super) fn paid_part(&self) -> f64 {
        f64::from(self.paid) / f64::from(self.accepted.max(1))
    }
}

/// Everything that a decision depends on.
#[derive(Debug)]
pub(super) struct Review {
    pub(super) arrivals: NewConnections,
    pub(super) lasted: Duration,
    /// The time that a thread spends on a connection that it turns away.
    pub(super) mean_waste: Duration,
    /// The recent part of the new connections that began with a confirm.
    pub(super) paid_part: f64,
    /// The addresses from which probes have come.
    pub(super) probers: Vec<IpAddr>,
    /// The open connections.
    pub(super) open: usize,
    pub(super) doors: DoorReport,
}

impl Review {
    /// Returns the next filter, or `None` if the node is not flooded. `before` has a share of 1 if
    /// its flood has just ended.
    pub(super) fn next_filter(&self, before: Option<&SynFilter>) -> Option<SynFilter> {
        let share_before = before.map_or(1.0, |filter| filter.share);
        let are_many = self.open >= FEW_CONNECTIONS || self.arrivals.had_long_backlog;
        let has_crowd = (are_many && self.doors.overload.is_some()) || before.is_some();
        if share_before >= 1.0 && !(has_crowd && self.is_too_much()) {
            return None;
        }
        let share = SHARE_MIN.max(share_before * self.factor());
        (share < 1.0).then(|| SynFilter { crowd: self.crowd(before), share })
    }

    fn is_too_much(&self) -> bool {
        self.waste() > WASTE_TO_BEGIN || self.arrivals.had_long_backlog
    }

    /// Returns the part of the threads' time that so many connections would waste.
    fn waste_of(&self, connections: u32) -> f64 {
        let thread_time = self.lasted.as_secs_f64() * self.doors.threads as f64;
        f64::from(connections) * self.mean_waste.as_secs_f64() / thread_time
    }

    fn waste(&self) -> f64 {
        self.waste_of(self.arrivals.turned_away)
    }

    fn waste_allowed(&self) -> f64 {
        if self.paid_part >= PAID_PART_MIN { WASTE_FOR_PAID_BUYERS } else { WASTE_IN_FLOOD }
    }

    /// Returns the factor by which the share changes. Its bounds damp the swings: a connection is
    /// turned away only a second after it was accepted.
    fn factor(&self) -> f64 {
        let to_affordable = self.waste_allowed() / self.waste_of(self.arrivals.accepted);
        if self.arrivals.had_long_backlog {
            // More have come than were accepted.
            return to_affordable.clamp(0.4, 0.75);
        }
        if self.doors.delay < DELAY_WITH_ROOM && self.waste() < self.waste_allowed() / 2.0 {
            // Callers who keep no connection need more than the threads could afford to turn away.
            return (2.0 * to_affordable).clamp(1.25, 2.0);
        }
        to_affordable.clamp(0.5, 1.25)
    }

    /// Returns the crowd. Nobody leaves it during a flood, because the filter hides how often its
    /// members call.
    fn crowd(&self, before: Option<&SynFilter>) -> CrowdAddresses {
        let joining = self.joining();
        let spare = |address: &IpAddr| !joining.contains(address);
        let mut members = joining.clone();
        match before.map(|filter| &filter.crowd) {
            None => {}
            Some(CrowdAddresses::At(before)) => members.extend(before.iter()),
            Some(CrowdAddresses::AllBut(spared)) => {
                return CrowdAddresses::all_but(spared.iter().copied().filter(spare));
            }
        }
        if members.len().max(self.arrivals.accepted_from.len()) <= ADDRESSES_MAX {
            return CrowdAddresses::at(members);
        }
        // A balancer both probes and brings a crowd.
        CrowdAddresses::all_but(self.probers.iter().copied().filter(|it| !members.contains(it)))
    }

    /// Returns the addresses that have connected often.
    fn joining(&self) -> BTreeSet<IpAddr> {
        // While the filter suffices, it makes every other caller look frequent.
        if !self.is_too_much() {
            return BTreeSet::new();
        }
        let callers = &self.arrivals.accepted_from;
        let half_of_mean = f64::from(self.arrivals.accepted) / callers.len() as f64 / 2.0;
        let accepted_min = half_of_mean.max(CROWD_RATE_MIN * self.lasted.as_secs_f64());
        let frequent = callers.iter().filter(|(_, accepted)| f64::from(**accepted) >= accepted_min);
        frequent.map(|(address, _)| *address).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;
    use crate::http::door::figures::OverloadReport;

    const SHOP: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));
    const PROBER: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 2));

    /// Returns a second of an overloaded thread that needs 100 µs to turn a connection away. It has
    /// accepted so many from the shop, served up to 500, and answered two probes.
    fn second_with(accepted: u32) -> Review {
        let turned_away = accepted.saturating_sub(500);
        let mut arrivals = NewConnections { turned_away, ..NewConnections::default() };
        (0..accepted).for_each(|_| arrivals.add(SHOP, false));
        (0..2).for_each(|_| arrivals.add(PROBER, false));
        let lasted = Duration::from_secs(1);
        let doors = DoorReport {
            threads: 1,
            delay: if turned_away > 0 { lasted } else { Duration::ZERO },
            overload: Some(OverloadReport { lasted, shed: 0 }),
            ..DoorReport::default()
        };
        Review {
            arrivals,
            lasted,
            mean_waste: Duration::from_micros(100),
            paid_part: 0.0,
            probers: vec![SHOP, PROBER],
            open: 5_000,
            doors,
        }
    }

    /// Lets the shop make `attempts` in each of some reviews. Returns how many passed in the last.
    fn passing_after(filter: &mut Option<SynFilter>, attempts: u32, reviews: u32) -> u32 {
        let mut passing = attempts;
        for _ in 0..reviews {
            *filter =
                second_with(passing_of(filter.as_ref(), attempts)).next_filter(filter.as_ref());
            passing = passing_of(filter.as_ref(), attempts);
        }
        passing
    }

    fn passing_of(filter: Option<&SynFilter>, attempts: u32) -> u32 {
        (f64::from(attempts) * filter.map_or(1.0, |filter| filter.share)) as u32
    }

    #[test]
    fn node_answers_every_attempt_that_it_can_afford() {
        assert_eq!(passing_after(&mut None, 3_500, 20), 3_500);
        let mut of_more_threads = second_with(10_000);
        of_more_threads.doors.threads = 4;
        assert_eq!(of_more_threads.next_filter(None), None);
    }

    #[test]
    fn node_that_is_not_overloaded_is_never_flooded() {
        let mut review = second_with(10_000);
        review.arrivals.had_long_backlog = true;
        review.doors.overload = None;
        assert_eq!(review.next_filter(None), None);
    }

    #[test]
    fn few_callers_are_no_flood() {
        assert_eq!(Review { open: 300, ..second_with(10_000) }.next_filter(None), None);
    }

    /// Nodes that shed quickly had few open connections, and left their backlog full for good.
    #[test]
    fn crowd_in_the_backlog_is_a_flood_although_few_connections_are_open() {
        let mut review = Review { open: 300, ..second_with(2_000) };
        review.arrivals.had_long_backlog = true;
        assert!(review.next_filter(None).is_some());
    }

    #[test]
    fn flood_settles_at_what_is_affordable_and_ends_with_the_crowd() {
        for attempts in [4_000, 20_000, 200_000] {
            let mut filter = None;
            let passing = passing_after(&mut filter, attempts, 10);
            assert!((1_190..=1_200).contains(&passing), "{passing} of {attempts}");
            assert_eq!(passing_after(&mut filter, 100, 8), 100);
            assert_eq!(filter, None);
        }
    }

    #[test]
    fn more_of_the_crowd_passes_while_paid_buyers_are_in_it() {
        let before = SynFilter { crowd: CrowdAddresses::at([SHOP]), share: 0.1 };
        let share_with = |paid_part| {
            let review = Review { paid_part, ..second_with(2_398) };
            review.next_filter(Some(&before)).map(|filter| (filter.share * 1_000.0).round())
        };
        assert_eq!(share_with(0.01), Some(50.0));
        assert_eq!(share_with(0.2), Some(125.0));
    }

    #[test]
    fn long_backlog_is_drained_although_nothing_is_wasted_yet() {
        let mut review = second_with(400);
        review.mean_waste = Duration::ZERO;
        review.arrivals.had_long_backlog = true;
        assert_eq!(review.next_filter(None).map(|filter| filter.share), Some(0.75));
    }

    #[test]
    fn crowd_keeps_the_shop_and_never_gains_the_prober() {
        let mut busy = second_with(10_000);
        (0..100).for_each(|_| busy.arrivals.add(PROBER, false));
        let first = busy.next_filter(None).expect("a flood");
        let mut quiet = second_with(1);
        quiet.arrivals.had_long_backlog = true;
        let later = quiet.next_filter(Some(&first)).expect("a flood");
        for filter in [first, later] {
            assert_eq!(filter.crowd, CrowdAddresses::at([SHOP]));
        }
    }

    #[test]
    fn crowd_at_too_many_addresses_is_everybody_who_does_not_only_probe() {
        let mut review = second_with(10_000);
        (0..300).for_each(|bits| review.arrivals.add(Ipv4Addr::from_bits(bits).into(), false));
        assert_eq!(
            review.next_filter(None).map(|filter| filter.crowd),
            Some(CrowdAddresses::all_but([PROBER]))
        );
    }
}
