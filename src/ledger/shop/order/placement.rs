//! The placement of an order, and the comparison of its retries.
//!
//! The log, the gate and forwarding carry an order as a `Place` on the book, because they treat
//! all placements alike. The ledger converts it here.

use super::ORDER_LINES_MAX;
use crate::holds::bucket::Bucket;
use crate::holds::hold::grant::KeyLocation;
use crate::holds::hold::transitions::HoldRef;
use crate::holds::item::StoredItem;
use crate::holds::record::RecordStatus;
use crate::shop::cart::{CartPart, CartRole, LINES_MAX};
use crate::shop::order::typed::OrderRef;
use crate::validate::{Checked, check_retry, refuse, require};
use crate::{Ledger, NameRef, OrderBook, PlacePlan, PlaceRef, Refusal, Rule};

/// The limits of a cart or an order, with the messages of their refusals.
#[derive(Debug)]
pub struct CartLimits {
    /// The word by which messages call the placement.
    pub noun: &'static str,
    /// The most lines, including the parts of bundles.
    pub lines_max: usize,
    /// The message for more than `lines_max` lines.
    pub lines_rule: &'static str,
    /// The message for more lines than a placement in steps can have (`shop/cart/mod.rs`).
    pub steps_rule: &'static str,
}

const OF_CARTS: CartLimits = CartLimits {
    noun: "cart",
    lines_max: LINES_MAX,
    lines_rule: "must have 1 to 32 elements",
    steps_rule: "cannot be in this cart: with the parts of its bundles, it has over 32 lines",
};

const OF_ORDERS: CartLimits = CartLimits {
    noun: "order",
    lines_max: ORDER_LINES_MAX,
    lines_rule: "must be at most 100, with the parts of their bundles",
    steps_rule: "cannot be in this order: with the parts of its bundles, it has over 32 lines. \
                 Split it; only a cluster founded with `--shop` takes 100",
};

impl NameRef<'_> {
    pub(crate) fn cart_limits(self) -> &'static CartLimits {
        if OrderBook::is_named(self.item) { &OF_ORDERS } else { &OF_CARTS }
    }
}

/// The placement of an order, or one of its steps.
#[derive(Debug, Clone, Copy)]
pub struct OrderPlacement<'a> {
    pub(crate) head: PlaceRef<'a>,
}

impl<'a> PlaceRef<'a> {
    /// Returns the order that this placement carries.
    #[inline]
    pub fn order(self) -> Option<OrderPlacement<'a>> {
        OrderBook::is_named(self.name.item).then_some(OrderPlacement { head: self })
    }

    /// Names the feature that forces an order to be placed by one command instead of in steps.
    /// Returns `None` if the order uses no such feature, or if the placement is not an order.
    pub fn sole_command_for(&self, lines: usize, has_from: bool) -> Option<&'static str> {
        let options = self.order()?.head.options;
        if options.replaces.is_some() {
            Some("`replaces`")
        } else if options.returns.is_some() {
            Some("`returns`")
        } else if has_from {
            Some("`from`")
        } else if lines > LINES_MAX {
            Some("more than 32 lines")
        } else {
            None
        }
    }
}

impl OrderPlacement<'_> {
    /// Refuses a placement on the book that has no lines, or units of its own.
    pub(crate) fn check_form(self) -> Checked<()> {
        let PlaceRef { options, quantity, .. } = self.head;
        let is_cart = match options.cart.as_deref() {
            Some(CartRole::Whole { .. }) => true,
            Some(CartRole::Probe { .. } | CartRole::Cart(_)) => options.predecessor().is_none(),
            Some(CartRole::Line { .. }) | None => false,
        };
        require(is_cart && quantity == 1, "lines", "is required in an order")
    }

    /// Refuses a retry with other lines. They may come in any sequence.
    fn check_same_lines(self, order: OrderRef<'_>, now: u64) -> Checked<()> {
        let record = &order.head.record;
        let stored = record.parts.get::<CartPart>().map(|cart| cart.terms.request);
        let sent = self.head.options.cart.as_deref().and_then(CartRole::request);
        let (Some(sent), Some(stored)) = (sent, stored) else { return check_retry(Some("lines")) };
        if !OrderHash(sent).has_lines_of(OrderHash(stored)) {
            return check_retry(Some("lines"));
        }
        // The remaining steps number the lines as the first attempt did, so a retry with another
        // sequence cannot take them over.
        if sent != stored && record.is_gathering(now) {
            return refuse(Refusal::Gathering);
        }
        Ok(())
    }
}

/// The hash by which an order's retries are compared.
///
/// A shop may send the same lines in any sequence. The high 48 bits therefore depend only on which
/// lines the order has, and the low 16 bits on their sequence.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OrderHash(pub(crate) u64);

impl OrderHash {
    const SEQUENCE_BITS: u64 = 0xffff;

    /// Combines the hashes of the requested lines.
    pub(crate) fn of(lines: impl Iterator<Item = u64>) -> OrderHash {
        let mut unordered = 0_u64;
        let mut ordered = 0_u64;
        for line in lines {
            unordered = unordered.wrapping_add(line);
            ordered = xxhash_rust::xxh3::xxh3_64_with_seed(&line.to_le_bytes(), ordered);
        }
        OrderHash((unordered & !OrderHash::SEQUENCE_BITS) | (ordered & OrderHash::SEQUENCE_BITS))
    }

    /// Returns whether both orders have the same lines, in any sequence.
    pub(crate) fn has_lines_of(self, other: OrderHash) -> bool {
        self.without_sequence() == other.without_sequence()
    }

    fn without_sequence(self) -> u64 {
        let OrderHash(bits) = self;
        bits & !OrderHash::SEQUENCE_BITS
    }
}

impl Ledger {
    /// Plans a well-formed order, or answers the retry of one. `found` locates the order's key.
    #[inline(never)]
    pub(crate) fn plan_order(
        &self,
        request: OrderPlacement<'_>,
        found: (KeyLocation, &StoredItem, &Bucket),
    ) -> Checked<PlacePlan> {
        let Some(head) = &HoldRef::at(found) else { return self.plan_new_order(request, found) };
        let place = request.head;
        let order = OrderRef { head };
        let now = self.now().0;
        self.check_comparable(place, head)?;

        // A successor without a reference has inherited that of its predecessor. Its retry has
        // none either, and must not count as another request for that.
        let mut retry = place;
        if place.reference.is_none() && place.options.predecessor().is_some() {
            retry.reference = head.record.reference;
        }
        let same_lines = request.check_same_lines(order, now);
        let same_request = self.check_same_request(retry, head, same_lines);

        if !self.follows(Rule::ExpiredOrderCanBeRenewed) {
            same_request?;
            return self.replay(head);
        }
        let is_undecided =
            matches!(head.record.status_at(now), RecordStatus::Held | RecordStatus::Expired);
        if is_undecided {
            return self.plan_repeat(place, order, same_request);
        }
        same_request?;
        self.replay(head)
    }

    /// Plans an order whose key has no record.
    pub(super) fn plan_new_order(
        &self,
        request: OrderPlacement<'_>,
        found: (KeyLocation, &StoredItem, &Bucket),
    ) -> Checked<PlacePlan> {
        let (location, book, _) = found;
        self.check_terms(request.head, location, book)?;
        request.check_form()?;
        self.plan_grant(request.head, found)
    }
}
