//! One round of `holdfast link` for one item, without I/O.
//!
//! The caller reads every region, and makes the call of each [`LinkRound::next_call`] until there
//! is none. A round keeps nothing for the next one, so any number of links may run or die.
//!
//! | in this order | when | call |
//! |---|---|---|
//! | repair | a peer has accepted more than was sent, and the donor has free units | `sent` |
//! | deliver | a donor has sent more than was accepted | `accepted` |
//! | introduce | a region has no link to another | `accepted` of 0 |
//! | cover | a region has sold units that it lacks, and another has free ones | `sent` |
//! | level | an open region has fewer than `low` free units | `sent` |
//!
//! Every value of `accepted` is a `sent` that the donor has shown in this round. A region whose
//! call fails takes no further part in the round, because its counters are then unknown.

use super::{ItemLinks, LinkCounter, LinkState, StockId};
use crate::planted::{Fault, planted};

/// One transfer is at most this part of all totals. A cut strands no more for a pair of regions.
const TRANSFER_PARTS: u64 = 20;

/// When a round moves units, and how many. Both numbers are free units of one region.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Levelling {
    /// A region with fewer receives.
    pub low: u64,
    /// A donor keeps so many.
    pub keep: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkPurpose {
    Repair,
    Deliver,
    Introduce,
    Level,
}

/// A change of one counter. `region` and `peer` are positions in the round's list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LinkCall {
    pub purpose: LinkPurpose,
    pub region: usize,
    pub stock_id: StockId,
    pub peer: usize,
    pub peer_id: StockId,
    pub counter: LinkCounter,
    /// The units by which the counter rises, unless another link was faster.
    pub units: u64,
}

/// The knowledge of one round.
#[derive(Debug, Clone)]
pub struct LinkRound {
    regions: Vec<Option<ItemLinks>>,
    levelling: Option<Levelling>,
    /// The regions that units were sent to. Each gets one transfer, so the round ends.
    supplied: Vec<usize>,
}

type RegionRef<'a> = (usize, &'a ItemLinks);

impl LinkRound {
    /// Begins a round from fresh reads, with `None` for a region that could not be read. Without
    /// `levelling`, the round only completes what was sent before.
    pub fn new(regions: Vec<Option<ItemLinks>>, levelling: Option<Levelling>) -> LinkRound {
        LinkRound { regions, levelling, supplied: Vec::new() }
    }

    /// Returns each region as it last answered, or `None` if it has failed in this round.
    pub fn regions(&self) -> &[Option<ItemLinks>] {
        &self.regions
    }

    /// Returns the next call, or `None` when the round is over.
    pub fn next_call(&self) -> Option<LinkCall> {
        let first = |step: fn(RegionRef<'_>, RegionRef<'_>) -> Option<LinkCall>| {
            self.known().find_map(|own| self.peers_of(own).find_map(|peer| step(own, peer)))
        };
        first(repair)
            .or_else(|| first(deliver))
            .or_else(|| first(introduce))
            .or_else(|| self.levelling.and_then(|_| first(cover)))
            .or_else(|| self.level())
    }

    /// Takes a call's answer, or `None` if the call was refused or not answered.
    pub fn answered(&mut self, call: LinkCall, answer: Option<ItemLinks>) {
        // After a donor's failure, another donor may supply the receiver.
        if call.purpose == LinkPurpose::Level && answer.is_some() {
            self.supplied.push(call.peer);
        }
        let Some(region) = self.regions.get_mut(call.region) else { return };
        if planted(Fault::LinkTrustsRequest)
            && let (None, Some(own), LinkCounter::Sent(sent)) =
                (&answer, &mut *region, call.counter)
        {
            let links = own.links.iter_mut().filter(|link| link.peer == call.peer_id);
            return links.for_each(|link| link.sent = sent);
        }
        *region = answer;
    }

    /// Takes a newer read of a region, or `None` if it has failed. A failed region does not return.
    pub fn refresh(&mut self, region: usize, links: Option<ItemLinks>) {
        if let Some(known) = self.regions.get_mut(region).filter(|known| known.is_some()) {
            *known = links;
        }
    }

    /// Returns the call that sends all free units of one region to another, if it can send any.
    pub fn send_all(&self, from: usize, to: usize) -> Option<LinkCall> {
        let find = |region: usize| self.known().find(|(at, _)| *at == region);
        let donor = find(from).filter(|(_, donor)| donor.state != LinkState::Closed)?;
        send(LinkPurpose::Level, donor, find(to)?, donor.1.free)
    }

    fn known(&self) -> impl Iterator<Item = RegionRef<'_>> {
        self.regions.iter().enumerate().filter_map(|(at, links)| Some((at, links.as_ref()?)))
    }

    fn peers_of<'a>(&'a self, (_, own): RegionRef<'a>) -> impl Iterator<Item = RegionRef<'a>> {
        self.known().filter(|(_, peer)| peer.stock_id != own.stock_id)
    }

    fn level(&self) -> Option<LinkCall> {
        let Levelling { low, keep } = self.levelling?;
        let stock = self.known().map(|(_, it)| it.total).fold(0, u64::saturating_add);
        // A debtor would sell the units before it pays with them.
        let is_short = |own @ (at, links): &RegionRef<'_>| {
            links.state == LinkState::Open
                && links.free < low
                && !self.supplied.contains(at)
                && self.peers_of(*own).all(|(_, peer)| links.owed_to(peer) == 0)
        };
        let transfers = self.known().filter(is_short).filter_map(|receiver| {
            let sells =
                |(_, it): &RegionRef<'_>| matches!(it.state, LinkState::Open | LinkState::Over);
            // A region whose sale is over has no use for its units: it gives first, and keeps none.
            let has_leftovers = |it: &ItemLinks| it.state == LinkState::Over && it.free > 0;
            let donors = self.peers_of(receiver).filter(sells);
            let donor = donors.max_by_key(|(_, it)| (has_leftovers(it), it.free))?;
            let half = donor.1.free.saturating_sub(receiver.1.free) / 2;
            let spare = half.min(donor.1.free.saturating_sub(keep));
            let units = if has_leftovers(donor.1) { donor.1.free } else { spare };
            let units = units.min(stock.div_ceil(TRANSFER_PARTS));
            Some((receiver.1.free, send(LinkPurpose::Level, donor, receiver, units)?))
        });
        transfers.min_by_key(|(free, _)| *free).map(|(_, call)| call)
    }
}

fn repair(own: RegionRef<'_>, peer: RegionRef<'_>) -> Option<LinkCall> {
    let can_pay = if own.1.state == LinkState::Closed { 0 } else { own.1.free };
    send(LinkPurpose::Repair, own, peer, own.1.owed_to(peer.1).min(can_pay))
}

/// Both sides may have forgotten a transfer whose units were then sold. The donor would sell them
/// again, so it gives even while it is paused, and keeps none.
fn cover(own: RegionRef<'_>, peer: RegionRef<'_>) -> Option<LinkCall> {
    let is_closed = [own.1.state, peer.1.state].contains(&LinkState::Closed);
    send(LinkPurpose::Level, own, peer, peer.1.short().min(own.1.free)).filter(|_| !is_closed)
}

fn deliver(own: RegionRef<'_>, peer: RegionRef<'_>) -> Option<LinkCall> {
    let (units, sent) = (peer.1.in_transit_to(own.1), peer.1.with_peer(own.1.stock_id).sent);
    (units > 0).then(|| call(LinkPurpose::Deliver, own, peer, LinkCounter::Accepted(sent), units))
}

/// A linked item refuses an absolute total, and a restore knows that it may have debts.
fn introduce(own: RegionRef<'_>, peer: RegionRef<'_>) -> Option<LinkCall> {
    let is_new = own.1.links.iter().all(|link| link.peer != peer.1.stock_id);
    is_new.then(|| call(LinkPurpose::Introduce, own, peer, LinkCounter::Accepted(0), 0))
}

fn send(
    purpose: LinkPurpose,
    donor: RegionRef<'_>,
    receiver: RegionRef<'_>,
    units: u64,
) -> Option<LinkCall> {
    let sent = donor.1.with_peer(receiver.1.stock_id).sent.saturating_add(units);
    (units > 0).then(|| call(purpose, donor, receiver, LinkCounter::Sent(sent), units))
}

fn call(
    purpose: LinkPurpose,
    (region, own): RegionRef<'_>,
    (peer, other): RegionRef<'_>,
    counter: LinkCounter,
    units: u64,
) -> LinkCall {
    let (stock_id, peer_id) = (own.stock_id, other.stock_id);
    LinkCall { purpose, region, stock_id, peer, peer_id, counter, units }
}
