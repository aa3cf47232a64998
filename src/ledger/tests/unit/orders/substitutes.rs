//! The recorded sale of an expired order takes two entries. A release between them ended the key,
//! which the second entry then sold.

use super::*;
use crate::tests::cart_shop::void;

/// An expired order whose substitute is held. Its item is on sale again.
struct HalfRecorded {
    shop: OrderShop,
    request: CartOrder,
    old: HoldView,
    sale: Command,
    substitute: HoldView,
}

impl HalfRecorded {
    fn new(version: SchemaVersion) -> HalfRecorded {
        let mut shop = OrderShop::of_version(version, 9, &unlimited());
        let request = shop.order("ann", "a");
        let (old, mut paid) = (shop.grant(request.whole()), request.clone());
        shop.wait(600, 99);
        shop.set_mode("a", Mode::Paused);
        paid.cart.options.paid = true;
        let substitute = shop.grant(paid.whole());
        assert!(substitute.state == Held && substitute.id != old.id);
        shop.set_mode("a", Mode::Open);
        HalfRecorded { shop, request, old, sale: paid.whole(), substitute }
    }

    fn scope(&self) -> KeyScope {
        self.request.cart.borrowed().key_scope().owned()
    }

    fn confirm(&mut self) -> Answer {
        self.shop.send(Command::Confirm(self.substitute.paid_confirm()))
    }

    /// Returns the calls that end or buy the key, or that show a shop its end.
    fn calls(&self) -> [Command; 8] {
        let (mut renewal, tenant, key) = (self.request.clone(), "t".into(), "end".into());
        renewal.cart.options.reacquire = true;
        [
            cancel(&self.old),
            Command::FinalRelease(Release { hold: self.old.id, tenant, key, reason: None }),
            Command::Void(Void { scope: self.scope() }),
            Command::FinalVoid(Void { scope: self.scope() }),
            self.shop.edit(&self.old, "b"),
            pay(&self.old),
            renewal.whole(),
            self.request.whole(),
        ]
    }
}

#[test]
fn calls_wait_for_a_held_substitute_and_then_find_its_sale() {
    let mut half = HalfRecorded::new(SchemaVersion(8));
    for call in half.calls() {
        assert_eq!(half.shop.refusal(call.clone()), Refusal::LinesEnding, "{call:?}");
    }
    assert_eq!(half.shop.grant(half.sale.clone()).id, half.substitute.id);
    half.confirm();
    let refund = Command::RecordRefund(RecordRefund { scope: half.scope() });
    for call in half.calls().into_iter().chain([refund]) {
        match half.shop.send(call) {
            Answer::Hold { hold, .. } | Answer::Refused(Refusal::HoldConfirmed { hold }) => {
                assert_eq!((hold.id, hold.state), (half.substitute.id, Sold));
            }
            Answer::Refused(Refusal::NotReplaceable {
                obstacle: ReplaceObstacle::Sold, ..
            }) => {}
            other => panic!("{other:?}"),
        }
    }
    assert_eq!((half.shop.free("a"), half.shop.free("b")), (8, 9));
}

#[test]
fn calls_go_on_once_an_unconfirmed_substitute_has_expired() {
    let states = [Released, Released, Expired, Expired, Held, Sold, Held];
    for (number, state) in states.into_iter().enumerate() {
        let mut half = HalfRecorded::new(SchemaVersion(8));
        half.shop.wait(600, 99);
        let call = half.calls()[number].clone();
        assert_eq!(half.shop.grant(call).state, state, "call {number}");
        assert!(matches!(half.confirm(), Answer::Refused(Refusal::HoldExpired { .. })));
    }
}

#[test]
fn recorded_refund_ends_a_held_substitute_too() {
    let mut half = HalfRecorded::new(SchemaVersion(8));
    let refund = Command::RecordRefund(RecordRefund { scope: half.scope() });
    assert_eq!(half.shop.grant(refund).state, Released);
    for answer in [half.confirm(), half.shop.send(half.sale.clone())] {
        assert!(matches!(answer, Answer::Refused(Refusal::HoldReleased { .. })), "{answer:?}");
    }
    assert_eq!(half.shop.free("a"), 9);
}

#[test]
fn log_of_version_7_still_releases_beside_a_held_substitute() {
    let mut half = HalfRecorded::new(SchemaVersion(7));
    assert_eq!(half.shop.grant(cancel(&half.old)).state, Released);
}

/// The ended order kept the note of its paid placement, so the sale's retry got a substitute.
#[test]
fn key_that_the_shop_ends_while_its_sale_is_recorded_stays_ended() {
    for case in ["void", "refused, void", "refused, release", "whole, release", "whole, edit"] {
        let mut shop = OrderShop::new(9, &unlimited());
        let mut paid = shop.order("ann", "a");
        paid.cart.options.paid = true;
        shop.set_mode("a", Mode::Paused);
        let order = match case.starts_with("whole") {
            true => shop.grant(paid.whole()),
            false => begin(&mut shop, &paid),
        };
        if case.starts_with("refused") {
            let gathered = Gathered { cart: order.id, tenant: "t".into(), has_all: false };
            assert_eq!(shop.grant(Command::Gathered(gathered)).state, Released);
        }
        let end = match case.rsplit(' ').next() {
            Some("void") => void(&paid),
            Some("release") => cancel(&order),
            _ => shop.edit(&order, "b"),
        };
        shop.grant(end);
        assert!(matches!(shop.refusal(paid.whole()), Refusal::HoldReleased { .. }), "{case}");
    }
}
