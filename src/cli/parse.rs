//! Parsers for flag values that several commands share.

use holdfast_ledger::QUANTITY_MAX;

/// Parses a quantity: 1 to 2^53 − 1.
pub(super) fn quantity(text: &str) -> Result<u64, String> {
    units_from(1, text)
}

/// Parses a total: 0 to 2^53 − 1.
pub(super) fn total_units(text: &str) -> Result<u64, String> {
    units_from(0, text)
}

/// Parses a number of units that may be negative.
pub(super) fn signed_units(text: &str) -> Result<i64, String> {
    let units = text.parse().ok().filter(|units: &i64| units.unsigned_abs() <= QUANTITY_MAX);
    units.ok_or_else(|| format!("must be a whole number from -{QUANTITY_MAX} to {QUANTITY_MAX}"))
}

fn units_from(least: u64, text: &str) -> Result<u64, String> {
    let units = text.parse().ok().filter(|units| (least..=QUANTITY_MAX).contains(units));
    units.ok_or_else(|| format!("must be a whole number from {least} to {QUANTITY_MAX}"))
}

/// Parses a lifetime in ms. The server checks its bounds.
pub(super) fn whole_ms(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| "must be whole milliseconds, like 5000".to_owned())
}

/// Parses `name=value`.
pub(super) fn pair(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        Some(_) | None => Err("must look like name=value".to_owned()),
    }
}

/// Parses a time span with a unit, such as `90s` or `1h30m`, into ms.
pub(super) fn span_ms(text: &str) -> Result<u64, String> {
    any_span_ms(text).filter(|ms| (1..=holdfast_client::api::TTL_MS_MAX).contains(ms)).ok_or_else(
        || "must be from 1ms to 366d, with its unit, like 90s, 15m, 1h or 2d".to_owned(),
    )
}

/// As [`span_ms`], without bounds.
pub(super) fn any_span_ms(text: &str) -> Option<u64> {
    let span = text.parse::<jiff::Span>().ok()?;
    let time = span.to_duration(jiff::SpanRelativeTo::days_are_24_hours()).ok()?;
    u64::try_from(time.as_millis()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn span_needs_a_unit_and_stays_within_a_year() {
        for (text, ms) in [("5ms", 5), ("1h30m", 5_400_000), ("1.5s", 1_500), ("2d", 172_800_000)] {
            assert_eq!(span_ms(text), Ok(ms), "{text}");
        }
        for bad in ["", "60", "0s", "-1h", "367d", "1mo", "soon"] {
            assert!(span_ms(bad).is_err(), "{bad}");
        }
    }
}
