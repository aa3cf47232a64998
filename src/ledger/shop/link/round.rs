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

/// A region that has answered, and its position in the round's list.
#[derive(Clone, Copy)]
struct RegionRef<'a> {
    at: usize,
    links: &'a ItemLinks,
}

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
        let find = |region: usize| self.known().find(|known| known.at == region);
        let donor = find(from).filter(|donor| donor.links.state != LinkState::Closed)?;
        send(LinkPurpose::Level, donor, find(to)?, donor.links.free)
    }

    fn known(&self) -> impl Iterator<Item = RegionRef<'_>> {
        let regions = self.regions.iter().enumerate();
        regions.filter_map(|(at, links)| Some(RegionRef { at, links: links.as_ref()? }))
    }

    fn peers_of<'a>(&'a self, own: RegionRef<'a>) -> impl Iterator<Item = RegionRef<'a>> {
        self.known().filter(move |peer| peer.links.stock_id != own.links.stock_id)
    }

    fn level(&self) -> Option<LinkCall> {
        let Levelling { low, keep } = self.levelling?;
        let stock = self.known().map(|region| region.links.total).fold(0, u64::saturating_add);
        // A debtor would sell the units before it pays with them.
        let is_short = |own: &RegionRef<'_>| {
            let RegionRef { at, links } = own;
            links.state == LinkState::Open
                && links.free < low
                && !self.supplied.contains(at)
                && self.peers_of(*own).all(|peer| links.owed_to(peer.links) == 0)
        };
        let transfers = self.known().filter(is_short).filter_map(|receiver| {
            let sells =
                |it: &RegionRef<'_>| matches!(it.links.state, LinkState::Open | LinkState::Over);
            // A region whose sale is over has no use for its units: it gives first, and keeps none.
            let has_leftovers = |it: &ItemLinks| it.state == LinkState::Over && it.free > 0;
            let donors = self.peers_of(receiver).filter(sells);
            let donor = donors.max_by_key(|it| (has_leftovers(it.links), it.links.free))?;
            let half = donor.links.free.saturating_sub(receiver.links.free) / 2;
            let spare = half.min(donor.links.free.saturating_sub(keep));
            let units = if has_leftovers(donor.links) { donor.links.free } else { spare };
            let units = units.min(stock.div_ceil(TRANSFER_PARTS));
            Some((receiver.links.free, send(LinkPurpose::Level, donor, receiver, units)?))
        });
        transfers.min_by_key(|(free, _)| *free).map(|(_, call)| call)
    }
}

fn repair(own: RegionRef<'_>, peer: RegionRef<'_>) -> Option<LinkCall> {
    let can_pay = if own.links.state == LinkState::Closed { 0 } else { own.links.free };
    send(LinkPurpose::Repair, own, peer, own.links.owed_to(peer.links).min(can_pay))
}

/// Both sides may have forgotten a transfer whose units were then sold. The donor would sell them
/// again, so it gives even while it is paused, and keeps none.
fn cover(own: RegionRef<'_>, peer: RegionRef<'_>) -> Option<LinkCall> {
    let is_closed = [own.links.state, peer.links.state].contains(&LinkState::Closed);
    send(LinkPurpose::Level, own, peer, peer.links.short().min(own.links.free))
        .filter(|_| !is_closed)
}

fn deliver(own: RegionRef<'_>, peer: RegionRef<'_>) -> Option<LinkCall> {
    let units = peer.links.in_transit_to(own.links);
    let sent = peer.links.with_peer(own.links.stock_id).sent;
    (units > 0).then(|| call(LinkPurpose::Deliver, own, peer, LinkCounter::Accepted(sent), units))
}

/// A linked item refuses an absolute total, and a restore knows that it may have debts.
fn introduce(own: RegionRef<'_>, peer: RegionRef<'_>) -> Option<LinkCall> {
    let is_new = own.links.links.iter().all(|link| link.peer != peer.links.stock_id);
    is_new.then(|| call(LinkPurpose::Introduce, own, peer, LinkCounter::Accepted(0), 0))
}

fn send(
    purpose: LinkPurpose,
    donor: RegionRef<'_>,
    receiver: RegionRef<'_>,
    units: u64,
) -> Option<LinkCall> {
    let sent = donor.links.with_peer(receiver.links.stock_id).sent.saturating_add(units);
    (units > 0).then(|| call(purpose, donor, receiver, LinkCounter::Sent(sent), units))
}

fn call(
    purpose: LinkPurpose,
    own: RegionRef<'_>,
    peer: RegionRef<'_>,
    counter: LinkCounter,
    units: u64,
) -> LinkCall {
    LinkCall {
        purpose,
        region: own.at,
        stock_id: own.links.stock_id,
        peer: peer.at,
        peer_id: peer.links.stock_id,
        counter,
        units,
    }
}
