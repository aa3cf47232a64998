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
use crate::{Ledger, NameRef, OrderBook, PlacePlan, PlaceRef, Refusal};

/// The limits of a placement with lines, and the words for them.
#[derive(Debug)]
pub struct CartLimits {
    pub noun: &'static str,
    /// The most lines, parts included.
    pub lines_max: usize,
    /// The rule for more than that.
    pub lines_rule: &'static str,
    /// The rule for more lines than the steps can take.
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

    /// Names the ability for which an order with these lines must be placed by one command.
    pub fn sole_command_for(&self, lines: usize, has_from: bool) -> Option<&'static str> {
        let options = self.order()?.head.options;
        let abilities = [
            (options.replaces.is_some(), "`replaces`"),
            (options.returns.is_some(), "`returns`"),
            (has_from, "`from`"),
            (lines > LINES_MAX, "more than 32 lines"),
        ];
        abilities.into_iter().find(|it| it.0).map(|it| it.1)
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
        let known = record.parts.get::<CartPart>().map(|cart| cart.terms.request);
        let hashes = self.head.options.cart.as_deref().and_then(CartRole::request).zip(known);
        match hashes.filter(|(sent, known)| OrderHash(*sent).has_lines_of(OrderHash(*known))) {
            None => check_retry(Some("lines")),
            // The remaining steps number the lines as the first attempt did.
            Some((sent, known)) if sent != known && record.is_gathering(now) => {
                refuse(Refusal::Gathering)
            }
            Some(_) => Ok(()),
        }
    }
}

/// The hash by which an order's retries are compared. A shop may send the lines in any sequence, so
/// only the lowest bits depend on that.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OrderHash(pub(crate) u64);

impl OrderHash {
    const SEQUENCE: u64 = 0xffff;

    /// Combines the hashes of the requested lines.
    pub(crate) fn of(lines: impl Iterator<Item = u64>) -> OrderHash {
        let (set, sequence) = lines.fold((0_u64, 0), |(set, sequence), line| {
            let next = xxhash_rust::xxh3::xxh3_64_with_seed(&line.to_le_bytes(), sequence);
            (set.wrapping_add(line), next)
        });
        OrderHash(set & !OrderHash::SEQUENCE | sequence & OrderHash::SEQUENCE)
    }

    pub(crate) fn has_lines_of(self, other: OrderHash) -> bool {
        self.0 ^ other.0 <= OrderHash::SEQUENCE
    }
}

impl Ledger {
    /// Plans a well-formed order, or answers the retry of one.
    #[inline(never)]
    pub(crate) fn plan_order(
        &self,
        request: OrderPlacement<'_>,
        found: (KeyLocation, &StoredItem, &Bucket),
    ) -> Checked<PlacePlan> {
        let Some(head) = &HoldRef::at(found) else { return self.plan_new_order(request, found) };
        let (place, order, now) = (request.head, OrderRef { head }, self.now().0);
        self.check_comparable(place, head)?;
        // An order without a reference has that of its predecessor.
        let inherited = place.options.predecessor().and(head.record.reference);
        let meant = PlaceRef { reference: place.reference.or(inherited), ..place };
        let compared = self.check_same_request(meant, head, request.check_same_lines(order, now));
        let status = head.record.status_at(now);
        if matches!(status, RecordStatus::Held | RecordStatus::Expired) && self.has_v8_rules() {
            return self.plan_repeat(place, order, compared);
        }
        compared.and_then(|()| self.replay(head))
    }

    pub(super) fn plan_new_order(
        &self,
        request: OrderPlacement<'_>,
        found @ (location, book, _): (KeyLocation, &StoredItem, &Bucket),
    ) -> Checked<PlacePlan> {
        self.check_terms(request.head, location, book)?;
        request.check_form()?;
        self.plan_grant(request.head, found)
    }
}
