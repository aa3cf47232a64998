//! Validates the fields of commands, independently of the HTTP layer and of ledger state.

use crate::printable::is_printable;
use crate::shop::cart::{UNPLACED_LINE_KEY, is_line_key};
use crate::{Answer, Definition, HoldRules, KeyScope, NameRef, Obstacle, QUANTITY_MAX, Refusal};

/// A plan to carry out, or the command's final answer: a refusal or a replay.
pub(super) type Checked<T> = Result<T, Box<Answer>>;

/// Longest name of a tenant, item, region, buyer or key, in bytes.
const NAME_BYTES_MAX: usize = 128;
/// Longest reference and reason of a hold, in bytes.
pub const REFERENCE_BYTES_MAX: usize = 128;
const REASON_BYTES_MAX: usize = 256;
/// The maximum size of an item's metadata, in bytes.
const METADATA_BYTES_MAX: usize = 4096;
/// The longest lifetime that any hold may have: 366 days in ms.
pub(super) const LIFETIME_MS_LIMIT: u64 = 366 * 86_400_000;

pub(super) fn refuse<T>(refusal: Refusal) -> Checked<T> {
    Err(Box::new(Answer::Refused(refusal)))
}

pub(super) fn invalid<T>(field: &str, rule: &str) -> Checked<T> {
    refuse(Refusal::invalid(field, rule))
}

/// Validates a tenant or region: 1–128 bytes of printable ASCII without `/`.
pub(super) fn name(field: &str, text: &str) -> Checked<()> {
    require(is_name(text), field, "must be 1-128 bytes of printable ASCII without /")
}

#[inline]
fn is_name(text: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&text.len()) && is_printable(text.as_bytes())
}

/// Validates an item or buyer: 1–128 bytes without control characters.
///
/// Before [`crate::SchemaVersion::WIDE_NAMES`], the HTTP layer accepts only names that pass
/// [`name`], so older logs replay unchanged. That layer also normalises names: Unicode tables
/// differ between builds and must not decide an entry.
fn wide_name(field: &str, text: &str) -> Checked<()> {
    require(is_wide_name(text), field, "must be 1-128 bytes without control characters")
}

#[inline]
pub(super) fn is_wide_name(text: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&text.len())
        && (is_printable(text.as_bytes()) || !text.contains(char::is_control))
}

/// Validates an idempotency key: 1–128 bytes of printable ASCII.
pub(super) fn key(text: &str) -> Checked<()> {
    require(is_key(text), "key", "must be 1-128 bytes of printable ASCII")
}

#[inline]
pub(super) fn is_key(text: &str) -> bool {
    is_name(text) || (text.is_ascii() && is_wide_name(text))
}

pub(super) fn item_name(item: NameRef<'_>) -> Checked<()> {
    name("tenant", item.tenant)?;
    wide_name("item", item.item)
}

pub(super) fn scope(scope: &KeyScope) -> Checked<()> {
    item_name(scope.name.borrowed())?;
    placing(scope.region.as_deref(), scope.buyer.as_deref(), &scope.key)
}

/// Validates a placement's region, buyer and key.
pub(super) fn placing(region: Option<&str>, buyer: Option<&str>, key: &str) -> Checked<()> {
    if let Some(region) = region {
        name("region", region)?;
    }
    if let Some(buyer) = buyer {
        wide_name("buyer", buyer)?;
    }
    if key == UNPLACED_LINE_KEY || is_key(key) || is_line_key(key) {
        Ok(())
    } else {
        self::key(key)
    }
}

/// Validates a hold's reference or reason.
pub(super) fn reference(field: &str, text: Option<&str>) -> Checked<()> {
    require(text.map_or(0, str::len) <= REFERENCE_BYTES_MAX, field, "must be at most 128 bytes")
}

pub(super) fn reason(text: &str) -> Checked<()> {
    require(text.len() <= REASON_BYTES_MAX, "reason", "must be at most 256 bytes")
}

/// Validates a quantity: 1 to 2^53 − 1.
pub(super) fn quantity(field: &str, units: u64) -> Checked<()> {
    require((1..=QUANTITY_MAX).contains(&units), field, "must be from 1 to 9007199254740991")
}

/// Validates a total, quota or floor: 0 to 2^53 − 1.
pub(super) fn stock(field: &str, units: u64) -> Checked<()> {
    require(units <= QUANTITY_MAX, field, "must be at most 9007199254740991")
}

pub(super) fn definition(definition: &Definition) -> Checked<()> {
    let HoldRules { ttl_ms, ttl_ms_max, lifetime_ms_max, .. } = definition.rules;
    let rule = "must be at most 31622400000, which is 366 days";
    require(lifetime_ms_max <= LIFETIME_MS_LIMIT, "hold.max_lifetime_ms", rule)?;
    require(ttl_ms_max <= lifetime_ms_max, "hold.max_ttl_ms", "must be at most max_lifetime_ms")?;
    require((1..=ttl_ms_max).contains(&ttl_ms), "hold.ttl_ms", "must be from 1 to max_ttl_ms")?;
    if let Some(limit) = definition.limit_per_buyer {
        quantity("limit_per_buyer", limit)?;
    }
    if let (Some(opens), Some(closes)) = (definition.opens_at, definition.closes_at) {
        require(opens < closes, "sale.closes_at", "must be after opens_at")?;
    }
    let bytes = definition.metadata.iter().fold(0_usize, |sum, (key, value)| {
        sum.saturating_add(key.len()).saturating_add(value.len())
    });
    let fits = bytes <= METADATA_BYTES_MAX;
    require(fits, "metadata", "must be at most 4096 bytes of keys and values in all")
}

/// Refuses a field whose value the state does not allow.
pub(super) fn infeasible<T>(field: &str, obstacle: Obstacle) -> Checked<T> {
    refuse(Refusal::Infeasible { field: field.to_owned(), obstacle })
}

/// Ends a check with an answer that needs no change, such as a replay.
pub(super) fn answer_now<T>(answer: Answer) -> Checked<T> {
    Err(Box::new(answer))
}

/// Refuses a retry that differs from its receipt in `field`, if there is such a field.
pub(super) fn check_retry(field: Option<&str>) -> Checked<()> {
    field.map_or(Ok(()), |field| refuse(Refusal::KeyReused { field: field.to_owned() }))
}

/// Refuses a change unless its caller has read the current `revision`.
pub(super) fn check_revision(read: u64, revision: u64) -> Checked<()> {
    if read == revision { Ok(()) } else { refuse(Refusal::RevisionMismatch { revision }) }
}

#[inline]
pub(super) fn require(is_valid: bool, field: &str, rule: &str) -> Checked<()> {
    if is_valid { Ok(()) } else { invalid(field, rule) }
}
