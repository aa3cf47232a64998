//! Values that schema version 4 adds to published structs.
//!
//! A published struct keeps its fields and its encoding. Each new value therefore uses a range of
//! an existing field that is invalid in versions 1 to 3. Only this file knows those ranges; all
//! other code uses the accessors.

use std::fmt::Write;

use super::validate::REFERENCE_BYTES_MAX;
use super::{Definition, Delete, HoldView, ItemName, ItemNumber, QUANTITY_MAX};

/// Marks an extended number. Quantities and item numbers stay far below this bit.
const MARK: u64 = 1 << 62;

pub(super) fn marked(value: u64) -> u64 {
    MARK | value.min(QUANTITY_MAX)
}

pub(super) fn unmarked(field: u64) -> Option<u64> {
    Some(field ^ MARK).filter(|value| *value <= QUANTITY_MAX)
}

impl Definition {
    /// Returns the definition with the rule that every placement must name its buyer.
    ///
    /// Needs schema version 4. The rule shares the field `limit_per_buyer`: set the limit first,
    /// and read it back with [`Definition::buyer_limit`].
    #[must_use]
    pub fn requiring_buyer(self) -> Definition {
        let field = match self.buyer_limit() {
            None => Some(marked(0)),
            Some(limit @ 1..=QUANTITY_MAX) => Some(marked(limit)),
            // The ledger must still see and refuse an invalid limit.
            invalid @ Some(_) => invalid,
        };
        self.with_limit_field(field)
    }

    /// Returns whether a placement without a buyer is refused.
    pub fn buyer_required(&self) -> bool {
        self.limit_field().and_then(unmarked).is_some()
    }

    /// Returns how many units a buyer may have held and sold within a region, if that is limited.
    pub fn buyer_limit(&self) -> Option<u64> {
        match self.limit_field().and_then(unmarked) {
            Some(limit) => (limit > 0).then_some(limit),
            None => self.limit_field(),
        }
    }
}

impl Delete {
    /// Returns the argument of a `DeleteBegin` that applies only if the item has this revision.
    ///
    /// Needs schema version 4. An item of one bucket is deleted in the same entry.
    pub fn at_revision(name: ItemName, revision: u64) -> Delete {
        Delete { name, item: ItemNumber(marked(revision)) }
    }

    /// Returns the revision given to [`Delete::at_revision`].
    pub(super) fn if_revision(&self) -> Option<u64> {
        unmarked(self.item.0)
    }
}

/// Digits for the length of the placement's reference; blank if the placement had none.
pub(super) const LENGTH_DIGITS: usize = 3;
/// The offset of the note. No plain reference is this long.
const NOTE_OFFSET: usize = LENGTH_DIGITS + REFERENCE_BYTES_MAX;
/// The longest result of [`join_texts`].
pub(super) const JOINED_BYTES_MAX: usize = NOTE_OFFSET + REFERENCE_BYTES_MAX;

/// Spaces for the longest padding: that before a hold's facts.
const PADDING: &str = match str::from_utf8(&[b' '; LENGTH_DIGITS + JOINED_BYTES_MAX]) {
    Ok(spaces) => spaces,
    Err(_) => unreachable!(),
};

/// Builds [`HoldView::reference`]. With a note the layout is: length, padded reference, note.
pub(super) fn join_texts(reference: Option<&str>, note: Option<&str>) -> Option<String> {
    let Some(note) = note else { return reference.map(str::to_owned) };
    Some(append_at(reference, NOTE_OFFSET, note))
}

/// Writes `first` with its length, padded to `offset`, and then `second`.
pub(super) fn append_at(first: Option<&str>, offset: usize, second: &str) -> String {
    let mut field = String::with_capacity(offset.saturating_add(second.len()));
    if let Some(text) = first {
        write!(field, "{:0LENGTH_DIGITS$}{text}", text.len()).expect("a String takes every write");
    }
    field.push_str(&PADDING[..offset.saturating_sub(field.len())]);
    field.push_str(second);
    field
}

/// Returns the first text of [`append_at`], or all of `field` if it ends before `offset`.
pub(super) fn text_before(field: &str, offset: usize) -> Option<&str> {
    if field.len() < offset {
        return Some(field);
    }
    let (length, rest) = field.split_at_checked(LENGTH_DIGITS)?;
    rest.get(..length.parse().ok()?)
}

impl HoldView {
    /// Returns the `reference` of the confirm that sold the hold, or the `reason` of the release
    /// that ended it. Stored from schema version 4 on.
    pub fn note(&self) -> Option<&str> {
        self.texts()?.get(NOTE_OFFSET..)
    }

    /// Returns the `reference` of the placement.
    pub fn placement_reference(&self) -> Option<&str> {
        text_before(self.texts()?, NOTE_OFFSET)
    }
}
