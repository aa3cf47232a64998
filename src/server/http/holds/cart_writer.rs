//! Serialises the usual cart or order straight from the ledger's answer.
//!
//! That spares each line a view and a [`HoldBody`]. A debug build checks that both ways give the
//! same bytes, so every test that sells an order compares them.

use holdfast_client::api::Timestamp;
use holdfast_ledger::shop::cart::PlainHoldView;
use holdfast_ledger::{HoldState, HoldView, UnixMs};

use super::bodies::HoldBody;
use crate::http::access::positions::Positions;
use crate::http::response::raw_json::{number, quoted, text, time};

/// The approximate size of a serialised cart or line.
const HOLD_BYTES: usize = 448;

/// A cart that has [`HoldView::plain_lines`].
pub(crate) struct CartWriter<'a> {
    cart: &'a HoldView,
    positions: Positions,
}

/// The cart's placement and a deadline, formatted once for all lines.
struct HoldTimes {
    placed: [u8; 24],
    expires: [u8; 24],
    expires_at: UnixMs,
}

impl HoldTimes {
    fn of(placed_at: UnixMs, expires_at: UnixMs) -> HoldTimes {
        let [placed, expires] = [placed_at, expires_at].map(|at| Timestamp(at.0).wire_form());
        HoldTimes { placed, expires, expires_at }
    }
}

impl<'a> CartWriter<'a> {
    pub(crate) fn of(cart: &'a HoldView, positions: Positions) -> Option<CartWriter<'a>> {
        cart.plain_lines().map(|_| CartWriter { cart, positions })
    }

    pub(super) fn body(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(HOLD_BYTES * (1 + self.cart.placed_lines()));
        self.write(true, &mut out);
        out
    }

    pub(crate) fn write(&self, shows_lines: bool, out: &mut Vec<u8>) {
        let cart = self.cart;
        let begin = out.len();
        let times = HoldTimes::of(cart.placed_at, cart.expires_at);
        let head = PlainHoldView::of(cart);
        self.begin_hold(head, !cart.has_own_units(), (&times, cart.extends_left), out);
        if let Some((pay_by, pay_in_ms)) = cart.open_payment() {
            time(pay_by, after(br#","pay_by":"#, out));
            number(pay_in_ms, after(br#","pay_in_ms":"#, out));
        }
        number(cart.placed_lines() as u64, after(br#","line_count":"#, out));
        if shows_lines {
            if !cart.has_own_units() && cart.state == HoldState::Sold {
                let units = cart.plain_lines().into_iter().flatten().map(|line| line.sold);
                number(units.sum(), after(br#","unit_count":"#, out));
            }
            self.write_lines(times, after(br#","lines":"#, out));
        }
        out.push(b'}');
        if holdfast_ledger::IS_DEV_PROFILE {
            let lines = cart.attached_lines().filter(|_| shows_lines);
            let body = HoldBody::with_lines(cart.clone(), lines, self.positions);
            let expected = serde_json::to_string(&body).expect("our own types serialise");
            assert_eq!(String::from_utf8_lossy(&out[begin..]), expected);
        }
    }

    fn write_lines(&self, mut times: HoldTimes, out: &mut Vec<u8>) {
        let cart = self.cart;
        let id = cart.id.text();
        let is_order = !cart.has_own_units();
        if !is_order {
            times = HoldTimes::of(cart.placed_at, cart.deadline_of_lines());
        }
        out.push(b'[');
        for line in cart.plain_lines().into_iter().flatten() {
            self.begin_hold(line, false, (&times, 0), out);
            quoted(id.as_bytes(), after(br#","cart":"#, out));
            if is_order && cart.state == HoldState::Sold {
                number(line.sold, after(br#","to_ship":"#, out));
                number(line.sold, after(br#","billable":"#, out));
            } else if is_order {
                number(line.quantity, after(br#","billable":"#, out));
            }
            out.extend_from_slice(b"},");
        }
        out.pop_if(|last| *last == b',');
        out.push(b']');
    }

    /// Writes the members that every hold has, and leaves the object open.
    fn begin_hold(
        &self,
        hold: PlainHoldView<'_>,
        is_order: bool,
        (times, extends_left): (&HoldTimes, u32),
        out: &mut Vec<u8>,
    ) {
        quoted(hold.id.text().as_bytes(), after(br#"{"id":"#, out));
        if is_order {
            out.extend_from_slice(br#","item":"","order":true"#);
        } else {
            text(hold.item, after(br#","item":"#, out));
        }
        quoted(hold.state.word().as_bytes(), after(br#","state":"#, out));
        number(hold.quantity, after(br#","quantity":"#, out));
        number(hold.sold, after(br#","sold":"#, out));
        if let Some(buyer) = &self.cart.buyer {
            text(buyer, after(br#","buyer":"#, out));
        }
        text(hold.region, after(br#","region":"#, out));
        let HoldTimes { placed, expires, expires_at } = times;
        out.extend_from_slice(br#","placed_at":"#);
        if hold.placed_at == self.cart.placed_at {
            quoted(placed, out);
        } else {
            time(hold.placed_at, out);
        }
        quoted(expires, after(br#","expires_at":"#, out));
        let is_held = hold.state == HoldState::Held;
        let left_ms = if is_held { expires_at.0.saturating_sub(self.cart.now.0) } else { 0 };
        number(left_ms, after(br#","expires_in_ms":"#, out));
        number(extends_left.into(), after(br#","extends_left":"#, out));
        number(self.positions.index(hold.revision).visible(), after(br#","revision":"#, out));
        if let Some(reference) = hold.reference.or(hold.note) {
            text(reference, after(br#","reference":"#, out));
        }
        if let Some(note) = hold.note {
            text(note, after(br#","confirm_reference":"#, out));
        }
    }
}

/// Appends a member's name, and returns the body for its value.
#[inline]
fn after<'a, const N: usize>(name: &[u8; N], out: &'a mut Vec<u8>) -> &'a mut Vec<u8> {
    out.extend_from_slice(name);
    out
}
