//! The names that callers choose, and the rule of each kind.
//!
//! A *plain* name is printable ASCII without `/`. Any other is
//! *wide*. A plain name passes unchanged, so it keeps its shard and its bucket.

use std::borrow::Cow;

use holdfast_client::api;
use holdfast_client::printable::is_printable;
use holdfast_ledger::unquoted;
use unicode_normalization::UnicodeNormalization;

/// Longer input cannot fit [`api::ID_BYTES_MAX`] after normalisation, and is refused before it.
const SENT_BYTES_MAX: usize = 4 * api::ID_BYTES_MAX;

/// The rule for a new name that is part of paths. Stored names that break it stay usable.
pub const DOT_SEGMENT_RULE: &str =
    "must not be `.` or `..`, which browsers and most HTTP clients cannot put into a path";

/// A kind of name. Each has 1 to 128 bytes and no space at either end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NameRule {
    /// Tenants and regions: printable ASCII without `/`.
    Plain,
    /// Idempotency keys: printable ASCII.
    Key,
    /// Items and buyers: Unicode without control characters, normalised to NFC.
    Unicode,
}

impl NameRule {
    /// Returns the rule of a field or parameter. A `cursor` or `prefix` is an item's name.
    pub fn of(field: &str) -> NameRule {
        match field {
            "item" | "buyer" | "cursor" | "prefix" | "section" | "unit" => NameRule::Unicode,
            "key" => NameRule::Key,
            _ => NameRule::Plain,
        }
    }

    /// Returns the name as it is stored.
    ///
    /// # Errors
    ///
    /// The broken rule, as a sentence without its subject.
    pub fn read(self, sent: Cow<'_, str>) -> Result<Cow<'_, str>, &'static str> {
        if api::check_id(sent.as_bytes()).is_ok() {
            return Ok(sent);
        }
        let name: Cow<'_, str> = match self {
            NameRule::Unicode if sent.len() <= SENT_BYTES_MAX => sent.nfc().collect(),
            // Quotes do not count against the limit.
            NameRule::Key if sent.len() > api::ID_BYTES_MAX => {
                unquoted(&sent).unwrap_or(&sent).to_owned().into()
            }
            NameRule::Plain | NameRule::Key | NameRule::Unicode => sent,
        };
        if !(1..=api::ID_BYTES_MAX).contains(&name.len()) {
            Err("must be 1 to 128 bytes long")
        } else if self == NameRule::Plain && !is_printable(name.as_bytes()) {
            Err("must be printable ASCII without `/`")
        } else if self == NameRule::Key && !name.is_ascii() {
            Err("must be printable ASCII")
        } else if name.contains(char::is_control) {
            Err("must be free of control characters")
        } else if name.trim() != name {
            Err("must be without a space at either end")
        } else {
            Ok(name)
        }
    }
}

/// Returns whether URLs take a name for a directory. Browsers and most HTTP clients resolve such a
/// segment of a path, however it is encoded.
pub fn is_dot_segment(name: &str) -> bool {
    matches!(name, "." | "..")
}
