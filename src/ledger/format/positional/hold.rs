//! Views of holds.
//!
//! `reference` carries up to three texts. With a note it is: the placement's reference, padded to
//! [`NOTE_OFFSET`], and the note. With facts it is: all that, padded to [`FACTS_OFFSET`], and the
//! packed facts. A padded text begins with its length, or with blanks if there is none. A waiting
//! hold is `Held`, and its facts have a wait without an offer.

use std::fmt::Write;

use serde::{Deserialize, Serialize};

use super::packing::{pack, unpack};
use super::{Freeze, LAST};
use crate::holds::record::cart_parts::{CartPart, LinePart};
use crate::{self as engine, HoldId, HoldWait, ItemName, UnixMs};

const LENGTH_DIGITS: usize = 3;
/// The longest reference or note of versions 1 to 5, in bytes.
const TEXT_BYTES_MAX: usize = 128;
const NOTE_OFFSET: usize = LENGTH_DIGITS + TEXT_BYTES_MAX;
const FACTS_OFFSET: usize = LENGTH_DIGITS + NOTE_OFFSET + TEXT_BYTES_MAX;

/// Spaces for the longest padding.
const PADDING: &str = match str::from_utf8(&[b' '; FACTS_OFFSET]) {
    Ok(spaces) => spaces,
    Err(_) => unreachable!(),
};

/// The state of a hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum HoldState {
    /// Units are set aside until the deadline.
    Held,
    /// Units are sold.
    Sold,
    /// Units were given back.
    Released,
    /// The deadline passed.
    Expired,
    /// All sold units came back.
    Returned,
}

super::convert_enum! {
    HoldState;
    same { Held, Sold, Released, Expired, Returned, }
    from_old {}
    to_old(is_exact) {
        other => {
            *is_exact &= other == engine::HoldState::Waiting;
            HoldState::Held
        }
    }
}

/// A hold as its callers see it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HoldView {
    /// The id.
    pub id: HoldId,
    /// The item's name.
    pub name: ItemName,
    /// The region's name.
    pub region: String,
    /// The buyer, when one was named.
    pub buyer: Option<String>,
    /// The state at ledger time. A hold is expired from its deadline on, swept or not.
    pub state: HoldState,
    /// Units requested at placement.
    pub quantity: u64,
    /// Units that are sold now (confirmed and not returned).
    pub sold: u64,
    /// Ledger time of the placement.
    pub placed_at: UnixMs,
    /// The deadline.
    pub expires_at: UnixMs,
    /// Ledger time of this answer.
    pub now: UnixMs,
    /// How many extensions are left.
    pub extends_left: u32,
    /// The log index of the last change.
    pub revision: u64,
    /// The placement's reference. This field also carries the [`HoldView::note`] and other
    /// additions: read it with [`HoldView::placement_reference`].
    pub reference: Option<String>,
}

impl HoldView {
    /// Returns the `reference` of the confirm that sold the hold, or the `reason` of the release
    /// that ended it. Stored from schema version 4 on.
    pub(crate) fn note(&self) -> Option<&str> {
        self.texts()?.get(NOTE_OFFSET..)
    }

    /// Returns the `reference` of the placement.
    pub(crate) fn placement_reference(&self) -> Option<&str> {
        text_before(self.texts()?, NOTE_OFFSET)
    }

    fn texts(&self) -> Option<&str> {
        text_before(self.reference.as_deref()?, FACTS_OFFSET)
    }

    fn facts(&self) -> Option<HoldFacts> {
        unpack(self.reference.as_deref()?.get(FACTS_OFFSET..)?)
    }

    /// Returns the reference, the note and the facts. Returns `None` if the field is a plain
    /// reference, or is malformed.
    fn split(&self) -> Option<(Option<String>, Option<String>, Option<HoldFacts>)> {
        self.reference.as_ref().filter(|field| field.len() >= NOTE_OFFSET)?;
        let reference = self.placement_reference().map(str::to_owned);
        let note = self.note();
        let facts = self.facts();
        let is_whole = joined(reference.clone(), note, facts.as_ref()) == self.reference;
        is_whole.then(|| (reference, note.map(str::to_owned), facts))
    }
}

/// The facts of a hold, as views and the notes of events encode them.
#[derive(Debug, Serialize, Deserialize)]
pub struct HoldFacts {
    cart: Option<CartPart>,
    is_gathering: bool,
    line: Option<LinePart>,
    units: Option<Vec<String>>,
    adjacent: Option<bool>,
    ahead: Option<u64>,
    wait: Option<HoldWait>,
}

impl HoldFacts {
    fn lacks_offer(&self) -> bool {
        self.wait.is_some_and(|wait| wait.offered_at.is_none())
    }
}

impl From<HoldFacts> for engine::HoldFacts {
    fn from(old: HoldFacts) -> Self {
        let HoldFacts { cart, is_gathering, line, units, adjacent, ahead, wait } = old;
        Self { cart, is_gathering, line, units, adjacent, ahead, wait, ..Self::default() }
    }
}

impl Freeze for engine::HoldFacts {
    type Old = HoldFacts;

    fn freeze(self, is_exact: &mut bool) -> HoldFacts {
        *is_exact &= self.since() <= LAST;
        let Self { cart, is_gathering, line, units, adjacent, ahead, wait, .. } = self;
        HoldFacts { cart, is_gathering, line, units, adjacent, ahead, wait }
    }
}

impl From<HoldView> for engine::HoldView {
    fn from(old: HoldView) -> Self {
        let (reference, note, facts) = old.split().unwrap_or((old.reference, None, None));
        let is_waiting =
            old.state == HoldState::Held && facts.as_ref().is_some_and(HoldFacts::lacks_offer);
        Self {
            id: old.id,
            name: old.name,
            region: old.region,
            buyer: old.buyer,
            state: if is_waiting { engine::HoldState::Waiting } else { old.state.into() },
            quantity: old.quantity,
            sold: old.sold,
            placed_at: old.placed_at,
            expires_at: old.expires_at,
            now: old.now,
            extends_left: old.extends_left,
            revision: old.revision,
            reference,
            note,
            facts: facts.map(|facts| Box::new(facts.into())),
            ..Self::default()
        }
    }
}

impl Freeze for engine::HoldView {
    type Old = HoldView;

    fn freeze(self, is_exact: &mut bool) -> HoldView {
        *is_exact &= self.since() <= LAST;
        let facts = self.facts.map(|facts| (*facts).freeze(is_exact));
        HoldView {
            id: self.id,
            name: self.name,
            region: self.region,
            buyer: self.buyer,
            state: self.state.freeze(is_exact),
            quantity: self.quantity,
            sold: self.sold,
            placed_at: self.placed_at,
            expires_at: self.expires_at,
            now: self.now,
            extends_left: self.extends_left,
            revision: self.revision,
            reference: joined(self.reference, self.note.as_deref(), facts.as_ref()),
        }
    }
}

/// Builds [`HoldView::reference`].
fn joined(
    mut field: Option<String>,
    note: Option<&str>,
    facts: Option<&HoldFacts>,
) -> Option<String> {
    if let Some(note) = note {
        field = Some(append_at(field.as_deref(), NOTE_OFFSET, note));
    }
    if let Some(facts) = facts {
        field = Some(append_at(field.as_deref(), FACTS_OFFSET, &pack(facts).unwrap_or_default()));
    }
    field
}

/// Writes `first` with its length, padded to `offset`, and then `second`.
fn append_at(first: Option<&str>, offset: usize, second: &str) -> String {
    let mut field = String::with_capacity(offset.saturating_add(second.len()));
    if let Some(text) = first {
        write!(field, "{:0LENGTH_DIGITS$}{text}", text.len()).expect("a String takes every write");
    }
    field.push_str(&PADDING[..offset.saturating_sub(field.len())]);
    field.push_str(second);
    field
}

/// Returns the first text of [`append_at`], or all of `field` if it ends before `offset`.
fn text_before(field: &str, offset: usize) -> Option<&str> {
    if field.len() < offset {
        return Some(field);
    }
    let (length, rest) = field.split_at_checked(LENGTH_DIGITS)?;
    rest.get(..length.parse().ok()?)
}
