//! One example of each rule. `tests/escrow/` searches all orders of messages.

use super::*;

const DONOR: BucketId = BucketId(0);
const RECEIVER: BucketId = BucketId(1);

impl StockCounters {
    /// Returns the fields that a load derives. A new field does not compile until it is sorted.
    pub(crate) fn derived(&self) -> [u64; 3] {
        let StockCounters {
            // Stored.
            received: _,
            available: _,
            held: _,
            sold: _,
            written_off: _,
            sold_forgotten: _,
            credits: _,
            floor: _,
            excess: _,
            pairs: _,
            reported: _,
            pledges: _,
            // Derived.
            accepted,
            sent,
            earmark,
            // Of one entry only.
            is_out_of_range: _,
        } = *self;
        [accepted, sent, earmark]
    }
}

fn stock(units: u64, floor: u64) -> StockCounters {
    let mut stock = StockCounters::with_floor(floor);
    stock.receive(units);
    stock
}

/// Returns a first request within the donor's region, under a bound of ten units.
fn request(quantity: u64) -> SendRequest {
    SendRequest { to: RECEIVER, quantity, acked: 0, if_sent: 0, is_same_region: true, bound: 10 }
}

fn send(donor: &mut StockCounters, request: SendRequest) -> Result<Parcel, TransferRefusal> {
    let parcel = donor.check_send(&request, donor.sellable(0), 0)?;
    donor.send(&request, parcel);
    assert!(donor.is_conserved());
    Ok(parcel)
}

#[test]
fn repeated_request_sends_nothing() {
    let mut donor = stock(20, 0);
    assert_eq!(send(&mut donor, request(3)), Ok(Parcel { units: 3, floor: 0 }));
    assert_eq!(send(&mut donor, request(3)), Err(TransferRefusal::CountersDiffer));
    assert_eq!((donor.available(), donor.unsettled()), (17, 3));
}

#[test]
fn late_and_repeated_messages_add_no_unit() {
    let mut receiver = StockCounters::default();
    for (sent, available) in [(3, 3), (8, 8), (5, 8), (8, 8)] {
        let all_sent = Parcel { units: sent, floor: 0 };
        if let Some(new) = receiver.check_accept(DONOR, all_sent).expect("a valid message") {
            receiver.accept(DONOR, all_sent, new);
        }
        assert_eq!(receiver.available(), available);
        assert!(receiver.is_conserved());
    }
}

#[test]
fn bound_covers_all_receivers_until_they_settle() {
    let mut donor = stock(40, 0);
    assert_eq!(send(&mut donor, request(11)), Err(TransferRefusal::LargerThanBound));
    send(&mut donor, request(7)).expect("within the bound");
    let to_another = SendRequest { to: BucketId(2), ..request(4) };
    assert_eq!(send(&mut donor, to_another), Err(TransferRefusal::TooMuchInTransit));
    donor.settle(RECEIVER, 1);
    send(&mut donor, to_another).expect("one unit has arrived");
    let settling = SendRequest { acked: 7, if_sent: 7, ..request(6) };
    send(&mut donor, settling).expect("the request settles the first transfer");
    assert_eq!(donor.unsettled(), 10);
}

#[test]
fn another_region_gets_only_the_units_above_the_floor() {
    let mut donor = stock(10, 6);
    donor.hold(2);
    let abroad = |quantity| SendRequest { is_same_region: false, ..request(quantity) };
    assert_eq!(donor.lendable(0), 4);
    assert_eq!(send(&mut donor, abroad(5)), Err(TransferRefusal::BelowFloor));
    assert_eq!(send(&mut donor, abroad(4)), Ok(Parcel { units: 4, floor: 0 }));
}

#[test]
fn floor_that_has_moved_away_is_owed_when_it_is_revoked() {
    let (mut first, mut floor) = (stock(10, 6), RegionFloor::new(6));
    assert_eq!(send(&mut first, request(8)), Ok(Parcel { units: 8, floor: 4 }));
    floor.set(1, Some(&mut first));
    assert_eq!((first.floor(), floor.owed()), (0, 3));
    assert_eq!(floor.pay_debt(4), 1);
    assert_eq!(floor, RegionFloor::new(1));
}

#[test]
fn grant_beyond_the_available_units_breaks_the_equation() {
    let mut stock = stock(1, 0);
    stock.hold(1);
    assert!(stock.is_conserved() && stock.agrees_with_total(1));
    stock.hold(1);
    assert!(!stock.is_conserved() && !stock.agrees_with_total(1));
}
