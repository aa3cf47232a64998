//! Short encodings of the usual cart or order, from schema version 8 on.
//!
//! A tagged value spells the name of each field, and reading those names costs more than checking
//! the order. These two forms are encoded by position, so they never gain a field. A value that has
//! more stays tagged.

use serde::{Deserialize, Serialize};

use super::{AttachedLine, CartPart, CartRole, WholeLine};
use crate::format::page::value;
use crate::format::page::varint::VarintReader;
use crate::{
    Answer, HoldFacts, HoldId, HoldState, HoldView, ItemName, NameRef, PlaceOptions, PlaceRef,
    UnixMs,
};

/// The placement of a whole cart without seats, bundles, `from` or a predecessor.
#[derive(Debug, Serialize, Deserialize)]
pub struct PlainCart<'a> {
    tenant: &'a str,
    buyer: &'a str,
    key: &'a str,
    own: PlainLine<'a>,
    ttl_ms: Option<u64>,
    pay_within_ms: Option<u64>,
    reacquire: bool,
    request: u64,
    lines: Vec<PlainLine<'a>>,
}

#[derive(Debug, Serialize, Deserialize)]
struct PlainLine<'a> {
    item: &'a str,
    quantity: u64,
    region: Option<&'a str>,
    reference: Option<&'a str>,
}

impl<'a> PlainLine<'a> {
    fn of(line: &'a WholeLine) -> Option<PlainLine<'a>> {
        let WholeLine { item, quantity, region, reference, choice, bundle, alternatives } = line;
        if choice.is_some() || bundle.is_some() || alternatives.is_some() {
            return None;
        }
        Some(PlainLine {
            item,
            quantity: *quantity,
            region: region.as_deref(),
            reference: reference.as_deref(),
        })
    }

    fn owned(&self) -> WholeLine {
        WholeLine {
            item: self.item.to_owned(),
            quantity: self.quantity,
            region: self.region.map(str::to_owned),
            reference: self.reference.map(str::to_owned),
            ..WholeLine::default()
        }
    }
}

impl<'a> PlainCart<'a> {
    /// Returns `None` unless this form holds all of the placement.
    pub fn of(place: PlaceRef<'a>) -> Option<PlainCart<'a>> {
        let PlaceRef { name, region, buyer, key, quantity, ttl_ms, reference, options } = place;
        let PlaceOptions {
            choice: None,
            wait_ms: None,
            cart: Some(ref role),
            replaces: None,
            returns: None,
            bundle: None,
            confirm: false,
            paid: false,
            alternatives: None,
            pay_within_ms,
            reacquire,
            renews: None,
            ref referrals,
        } = *options
        else {
            return None;
        };
        let CartRole::Whole { request, ref lines } = **role else { return None };
        let tenant = name.tenant;
        if !referrals.is_empty() {
            return None;
        }
        let buyer = buyer?;
        let own = PlainLine { item: name.item, quantity, region, reference };
        let lines = lines.iter().map(PlainLine::of).collect::<Option<_>>()?;
        Some(PlainCart {
            tenant,
            buyer,
            key,
            own,
            ttl_ms,
            pay_within_ms,
            reacquire,
            request,
            lines,
        })
    }

    /// Returns the placement without its options, and those options.
    pub fn split(self) -> (PlaceRef<'a>, PlaceOptions) {
        let lines = self.lines.iter().map(PlainLine::owned).collect();
        let place = PlaceRef {
            name: NameRef { tenant: self.tenant, item: self.own.item },
            region: self.own.region,
            buyer: Some(self.buyer),
            key: self.key,
            quantity: self.own.quantity,
            ttl_ms: self.ttl_ms,
            reference: self.own.reference,
            options: PlaceOptions::none(),
        };
        let options = PlaceOptions {
            cart: Some(Box::new(CartRole::Whole { request: self.request, lines })),
            pay_within_ms: self.pay_within_ms,
            reacquire: self.reacquire,
            ..PlaceOptions::default()
        };
        (place, options)
    }

    /// Appends the cart to a log entry. Returns false if it exceeds 64 KiB.
    pub(crate) fn write(&self, out: &mut Vec<u8>) -> bool {
        value::encode_with_length(self, out) > 0
    }

    /// Reads a cart from the start of `rest`, and advances the slice past it.
    pub(crate) fn read(rest: &mut &'a [u8]) -> Option<PlainCart<'a>> {
        let mut reader = VarintReader::new(rest);
        let cart = value::decode(reader.bytes()?);
        *rest = reader.rest();
        cart
    }
}

/// A view that has [`HoldView::plain_lines`].
#[derive(Debug, Serialize, Deserialize)]
pub struct PlainCartView<'a> {
    tenant: &'a str,
    buyer: Option<&'a str>,
    own: PlainHoldView<'a>,
    expires_at: UnixMs,
    now: UnixMs,
    extends_left: u32,
    part: CartPart,
    pay_by: Option<UnixMs>,
    lines: Vec<PlainHoldView<'a>>,
}

/// The fields that a cart and each of its lines have for themselves.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct PlainHoldView<'a> {
    pub id: HoldId,
    pub item: &'a str,
    pub region: &'a str,
    pub state: HoldState,
    pub quantity: u64,
    pub sold: u64,
    pub placed_at: UnixMs,
    pub revision: u64,
    pub reference: Option<&'a str>,
    pub note: Option<&'a str>,
}

impl PlainHoldView<'_> {
    pub fn of(hold: &HoldView) -> PlainHoldView<'_> {
        PlainHoldView {
            id: hold.id,
            item: &hold.name.item,
            region: &hold.region,
            state: hold.state,
            quantity: hold.quantity,
            sold: hold.sold,
            placed_at: hold.placed_at,
            revision: hold.revision,
            reference: hold.reference.as_deref(),
            note: hold.note.as_deref(),
        }
    }

    fn of_line(line: &AttachedLine) -> PlainHoldView<'_> {
        PlainHoldView {
            id: line.id,
            item: &line.item,
            region: &line.region,
            state: line.state,
            quantity: line.quantity,
            sold: line.sold,
            placed_at: line.placed_at,
            revision: line.revision,
            reference: line.reference.as_deref(),
            note: line.note.as_deref(),
        }
    }

    pub(super) fn attached(&self) -> AttachedLine {
        AttachedLine {
            id: self.id,
            item: self.item.to_owned(),
            region: self.region.to_owned(),
            state: self.state,
            quantity: self.quantity,
            sold: self.sold,
            placed_at: self.placed_at,
            revision: self.revision,
            reference: self.reference.map(str::to_owned),
            note: self.note.map(str::to_owned),
            facts: None,
        }
    }
}

impl HoldView {
    /// Returns the attached lines of a cart that is wholly held or sold, and has no further facts
    /// than the deadline of its payment.
    pub fn plain_lines(&self) -> Option<impl Iterator<Item = PlainHoldView<'_>>> {
        // Exhaustive, so that a new fact cannot get lost.
        let HoldFacts {
            cart: Some(_),
            is_gathering: false,
            line: None,
            units: None,
            adjacent: None,
            ahead: None,
            wait: None,
            shipped: 0,
            replaces: None,
            bundle: None,
            came_back: 0,
            replaced_by: None,
            lines: Some(lines),
            pay_by: _,
            renews: None,
            changes: None,
            added_by: None,
            never_ships: false,
            leaves_lines: false,
            exchanged: None,
            erased: None,
            called_off: None,
            returned_in_bulk: 0,
        } = self.facts.as_deref()?
        else {
            return None;
        };
        let is_plain = matches!(self.state, HoldState::Held | HoldState::Sold)
            && lines.iter().all(|line| line.facts.is_none() && line.state == self.state);
        is_plain.then(|| lines.iter().map(PlainHoldView::of_line))
    }
}

impl Answer {
    pub fn has_plain_lines(&self) -> bool {
        matches!(self, Answer::Hold { hold, .. } if hold.plain_lines().is_some())
    }
}

impl PlainCartView<'_> {
    pub fn of(cart: &HoldView) -> Option<PlainCartView<'_>> {
        Some(PlainCartView {
            lines: cart.plain_lines()?.collect(),
            tenant: &cart.name.tenant,
            buyer: cart.buyer.as_deref(),
            own: PlainHoldView::of(cart),
            expires_at: cart.expires_at,
            now: cart.now,
            extends_left: cart.extends_left,
            part: cart.cart()?.clone(),
            pay_by: cart.facts.as_ref()?.pay_by,
        })
    }

    pub fn into_view(self) -> Box<HoldView> {
        let PlainCartView { own, part, pay_by, .. } = self;
        let lines = Some(self.lines.iter().map(PlainHoldView::attached).collect());
        let facts = HoldFacts { cart: Some(part), lines, pay_by, ..HoldFacts::default() };
        Box::new(HoldView {
            id: own.id,
            name: ItemName { tenant: self.tenant.to_owned(), item: own.item.to_owned() },
            region: own.region.to_owned(),
            buyer: self.buyer.map(str::to_owned),
            state: own.state,
            quantity: own.quantity,
            sold: own.sold,
            placed_at: own.placed_at,
            expires_at: self.expires_at,
            now: self.now,
            extends_left: self.extends_left,
            revision: own.revision,
            reference: own.reference.map(str::to_owned),
            note: own.note.map(str::to_owned),
            facts: Some(Box::new(facts)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shop::cart::{CartTerms, UNPLACED_LINE_KEY, line_key};

    const CART: &[u8] =
        b"\x1b\x01t\x01b\x01k\x01x\x02\x01\x01r\0\x01\x03\x01\x04\x01\x05\x01\x01y\x06\0\x01\x01n";

    #[test]
    fn short_forms_keep_the_positions_of_their_fields() {
        let cart = PlainCart {
            tenant: "t",
            buyer: "b",
            key: "k",
            own: PlainLine { item: "x", quantity: 2, region: Some("r"), reference: None },
            ttl_ms: Some(3),
            pay_within_ms: Some(4),
            reacquire: true,
            request: 5,
            lines: vec![PlainLine { item: "y", quantity: 6, region: None, reference: Some("n") }],
        };
        let mut bytes = Vec::new();
        assert!(cart.write(&mut bytes));
        assert_eq!(bytes, CART);
        let own = PlainHoldView {
            id: HoldId::default(),
            item: "x",
            region: "r",
            state: HoldState::Sold,
            quantity: 2,
            sold: 3,
            placed_at: UnixMs(4),
            revision: 5,
            reference: None,
            note: Some("n"),
        };
        let view = PlainCartView {
            tenant: "t",
            buyer: Some("b"),
            own,
            expires_at: UnixMs(6),
            now: UnixMs(7),
            extends_left: 8,
            part: CartPart { terms: CartTerms::default(), is_gathered: true, lines_ended: false },
            pay_by: Some(UnixMs(9)),
            lines: Vec::new(),
        };
        let expected = b"\x01t\x01\x01b\0\0\0\0\0\0\0\x01x\x01r\x01\x02\x03\x04\x05\0\x01\x01n\
            \x06\x07\x08\0\0\0\x01\0\x01\x09\0";
        assert_eq!(value::to_bytes(&view), Some(expected.to_vec()));
    }

    #[test]
    fn cart_that_is_cut_short_or_claims_too_many_lines_is_refused() {
        assert!((0..CART.len()).all(|end| PlainCart::read(&mut &CART[..end]).is_none()));
        let hostile = [&[28], &CART[1..20], &[253], &[u8::MAX; 8]].concat();
        assert!(PlainCart::read(&mut &hostile[..]).is_none());
    }

    #[test]
    fn unplaced_line_has_the_key_that_older_nodes_use() {
        assert_eq!(UNPLACED_LINE_KEY, line_key(&HoldId::default(), 0));
    }
}
