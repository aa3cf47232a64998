//! The rules of one cluster's links, and the transfers that a round chooses.

use super::*;
use crate::shop::link::LinkCounter::{Accepted, Sent};
use crate::shop::link::round::{Levelling, LinkPurpose, LinkRound};
use crate::shop::link::{ItemLinks, LinkCounter, LinkState, PeerLink, StockId};

const PEER: StockId = StockId(7);

pub(super) fn links_of(ledger: &Ledger) -> ItemLinks {
    match ledger.run_query(&Query::Links(name())) {
        Found::Links(links) => *links,
        other => panic!("expected links, got {other:?}"),
    }
}

fn set(shard: &Shard, peer: StockId, counter: LinkCounter) -> Command {
    let stock_id = links_of(&shard.ledger).stock_id;
    Command::SetLink(SetLink { name: name(), stock_id, peer, counter })
}

fn raise(shard: &mut Shard, counter: LinkCounter) -> Answer {
    shard.one(0, set(shard, PEER, counter))
}

fn linked(total: u64) -> Shard {
    let mut shard = Shard::new(settings());
    shard.one(0, define(total));
    assert!(matches!(raise(&mut shard, Accepted(0)), Answer::Links(_)));
    shard
}

fn adjust(key: &str, change: Change) -> Command {
    Command::Adjust(Adjust {
        name: name(),
        key: key.into(),
        change,
        reason: String::new(),
        only_free: false,
        protect: None,
    })
}

fn allowance() -> Command {
    let report = ShelfReport { counted: None, allowance: Some(1) };
    Command::Count(Count {
        name: name(),
        key: "c".into(),
        if_revision: 1,
        report,
        reason: String::new(),
        shipped_elsewhere: None,
        promised_elsewhere: None,
    })
}

fn refused_field(answer: Answer) -> String {
    match answer {
        Answer::Refused(Refusal::Invalid { field, .. }) => field,
        other => panic!("expected a broken rule, got {other:?}"),
    }
}

#[test]
fn counters_only_rise_and_move_the_total_by_their_difference() {
    let mut shard = linked(10);
    for (counter, total) in [
        (Sent(4), 6),
        (Sent(4), 6),
        (Sent(3), 6),
        (Sent(5), 5),
        (Accepted(9), 14),
        (Accepted(2), 14),
    ] {
        let Answer::Links(links) = raise(&mut shard, counter) else { panic!("{counter:?}") };
        assert_eq!((links.total, links.free), (total, total), "{counter:?}");
    }
    assert_eq!(links_of(&shard.ledger).links, [PeerLink { peer: PEER, sent: 5, accepted: 9 }]);
    assert!(shard.audit().buckets[0].holds);
    assert_eq!(shard.ledger.adjustments((&name(), None), u64::MAX, 9), Some(Vec::new()));
    assert!(matches!(shard.ledger.precheck(&set(&shard, PEER, Sent(5))), Precheck::Answer(_)));
}

#[test]
fn held_units_are_not_sent_until_their_hold_is_due() {
    let mut shard = linked(4);
    shard.hold(0, place("ann", "k", 3));
    let before = links_of(&shard.ledger);
    assert!(matches!(raise(&mut shard, Sent(2)), Answer::Refused(Refusal::StockCommitted { .. })));
    assert_eq!(links_of(&shard.ledger), before);
    assert!(matches!(shard.one(500, set(&shard, PEER, Sent(4))), Answer::Links(_)));
    assert_eq!(shard.stock(), (0, 0, 0));
}

#[test]
fn paused_item_pays_and_closed_item_only_accepts() {
    let mut shard = linked(10);
    shard.one(0, Command::SetMode(SetMode { name: name(), mode: Mode::Paused }));
    assert!(matches!(raise(&mut shard, Sent(1)), Answer::Links(_)));
    shard.one(0, Command::SetMode(SetMode { name: name(), mode: Mode::Closed }));
    assert_eq!(raise(&mut shard, Sent(2)), Answer::Refused(Refusal::ItemClosed));
    raise(&mut shard, Accepted(3));
    assert_eq!(links_of(&shard.ledger).total, 12);
}

#[test]
fn recreated_item_has_no_links_and_refuses_the_old_id() {
    let mut shard = linked(10);
    let late = set(&shard, PEER, Accepted(350));
    shard.apply(0, vec![Command::Retire(Retire { name: name() }), define(10)]);
    assert_eq!(shard.one(0, late), Answer::Refused(Refusal::OtherStock));
    assert_eq!((links_of(&shard.ledger).links, shard.stock()), (Vec::new(), (10, 0, 0)));
    let again = loaded(&whole(&mut shard.ledger), settings()).expect("its own pages");
    assert_eq!(again.digest(), shard.ledger.digest());
}

#[test]
fn linked_item_takes_a_delta_but_no_absolute_total_count_or_region() {
    let mut shard = linked(10);
    let set_total = adjust("a", Change::Set { total: 10, if_revision: 1 });
    assert_eq!(refused_field(shard.one(0, set_total)), "set_total");
    assert_eq!(refused_field(shard.one(0, allowance())), "allowance");
    let plan = |quota| RegionPlan { quota, floor: 0, buckets: 1 };
    let regions = BTreeMap::from([("default".to_owned(), plan(5)), ("us".to_owned(), plan(5))]);
    let shards = BTreeMap::from([("us".to_owned(), vec![ShardId(0)])]);
    let layout = SetLayout { name: name(), item: ItemNumber(1), if_revision: 1, regions, shards };
    assert_eq!(refused_field(shard.one(0, Command::SetLayout(layout))), "regions");
    shard.one(0, adjust("b", Change::Raise(2)));
    assert_eq!(shard.stock(), (12, 0, 0));
}

#[test]
fn tracked_item_itself_and_a_seventeenth_peer_cannot_be_linked() {
    let mut shard = Shard::new(settings());
    shard.apply(0, vec![define(1), allowance()]);
    assert_eq!(refused_field(raise(&mut shard, Sent(0))), "item");
    let mut shard = linked(1);
    let own = links_of(&shard.ledger).stock_id;
    assert_eq!(refused_field(shard.one(0, set(&shard, own, Accepted(1)))), "peer");
    for peer in (10..25).map(StockId) {
        assert!(matches!(shard.one(0, set(&shard, peer, Sent(0))), Answer::Links(_)));
    }
    assert_eq!(refused_field(shard.one(0, set(&shard, StockId(25), Sent(0)))), "peer");
    assert!(matches!(raise(&mut shard, Sent(1)), Answer::Links(_)));
}

#[test]
fn sold_out_is_not_final_and_arriving_units_serve_the_waiting_list() {
    let mut shard = linked(1);
    raise(&mut shard, Sent(1));
    let sold_out = Answer::Refused(Refusal::SoldOut { may_return: true });
    assert_eq!(shard.one(0, place("ann", "a", 1)), sold_out);
    raise(&mut shard, Accepted(1));
    let Command::Define(mut define) = define(1) else { unreachable!() };
    define.definition.settings.waiting = Some(WaitingRules { max: 9, longest_ms: 2_000 });
    shard.one(0, Command::Define(define));
    let Command::Place(mut wait) = place("bob", "b", 3) else { unreachable!() };
    wait.options = PlaceOptions { wait_ms: Some(1_000), ..PlaceOptions::default() };
    let waiting = shard.hold(0, Command::Place(wait));
    assert_eq!(waiting.state, HoldState::Waiting);
    raise(&mut shard, Accepted(3));
    assert_eq!(shard.stock(), (0, 3, 0));
}

/// Begins a round of linked regions with these states and free units.
fn round_of(regions: &[(LinkState, u64)], sold: u64) -> LinkRound {
    let ids = (0..regions.len() as u64).map(StockId);
    let region = |(stock_id, &(state, free)): (StockId, &(LinkState, u64))| {
        let links = ids.clone().map(|peer| PeerLink { peer, sent: 0, accepted: 0 }).collect();
        let (total, obstacle) = (free + sold, None);
        Some(ItemLinks { stock_id, state, total, free, held: 0, sold, links, obstacle })
    };
    let regions = ids.clone().zip(regions).map(region).collect();
    LinkRound::new(regions, Some(Levelling { low: 20, keep: 10 }))
}

/// Returns the donor, the receiver and the units of a round's first transfer.
fn first_transfer(regions: &[(LinkState, u64)], sold: u64) -> Option<(usize, usize, u64)> {
    let call = round_of(regions, sold).next_call()?;
    assert_eq!(call.purpose, LinkPurpose::Level);
    Some((call.region, call.peer, call.units))
}

#[test]
fn richest_region_sends_half_the_difference_within_its_bounds() {
    use LinkState::{Closed, Open, Over, Paused};
    assert_eq!(
        first_transfer(&[(Open, 60), (Open, 19), (Open, 99), (Open, 9)], 900),
        Some((2, 3, 45))
    );
    assert_eq!(first_transfer(&[(Open, 20), (Open, 900)], 900), None);
    assert_eq!(first_transfer(&[(Open, 0), (Open, 1_000)], 0), Some((1, 0, 50)));
    assert_eq!(first_transfer(&[(Open, 0), (Open, 13)], 900), Some((1, 0, 3)));
    assert_eq!(first_transfer(&[(Open, 0), (Open, 10)], 900), None);
    assert_eq!(first_transfer(&[(Open, 0), (Over, 40)], 900), Some((1, 0, 40)));
    assert_eq!(first_transfer(&[(Open, 19), (Over, 1), (Open, 90)], 900), Some((1, 0, 1)));
    for state in [Over, Paused, Closed] {
        assert_eq!(first_transfer(&[(state, 0), (Open, 40)], 900), None);
    }
    assert_eq!(first_transfer(&[(Open, 0), (Paused, 40), (Closed, 40)], 900), None);
}

/// A richest region that answered reads and failed every call kept all others from giving.
#[test]
fn next_richest_region_gives_when_the_richest_fails() {
    let mut round = round_of(&[0, 90, 60].map(|free| (LinkState::Open, free)), 900);
    for donor in [1, 2] {
        let call = round.next_call().expect("a transfer");
        assert_eq!((call.region, call.peer), (donor, 0));
        round.answered(call, None);
    }
    assert_eq!(round.next_call(), None);
}
