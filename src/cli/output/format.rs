//! Formats bars, sizes, durations, counts and findings as text.

use std::time::Duration;

use super::{commands, width};

/// Draws a fraction in `width` columns: `████░░░░` is one half.
pub(crate) fn bar(part: u64, whole: u64, width: usize) -> String {
    let part = u128::from(part.min(whole));
    let whole = u128::from(whole.max(1));
    let filled = (part * width as u128).div_ceil(whole);
    let filled = usize::try_from(filled).unwrap_or(width).min(width);
    format!("{}{}", "█".repeat(filled), "░".repeat(width - filled))
}

/// Formats a byte count with a binary unit.
pub(crate) fn size(bytes: u64) -> String {
    const UNITS: [(&str, u32); 4] = [("TiB", 40), ("GiB", 30), ("MiB", 20), ("KiB", 10)];
    match UNITS.into_iter().find(|(_, shift)| bytes >> shift > 0) {
        Some((unit, shift)) => {
            let tenths = (u128::from(bytes) * 10) >> shift;
            format!("{}.{} {unit}", tenths / 10, tenths % 10)
        }
        None => format!("{bytes} B"),
    }
}

/// Formats an age coarsely, from milliseconds to days.
pub(crate) fn span(ms: u64) -> String {
    match ms {
        0..1_000 => format!("{ms} ms"),
        1_000..60_000 => format!("{}.{} s", ms / 1_000, ms % 1_000 / 100),
        60_000..3_600_000 => format!("{} min", ms / 60_000),
        3_600_000..172_800_000 => format!("{} h", ms / 3_600_000),
        172_800_000.. => format!("{} d", ms / 86_400_000),
    }
}

/// Formats an alert or a finding in three lines: the problem, its consequence and the remedy.
pub(crate) fn alert_text(mark: &str, what: &str, why: &str, act: &str) -> String {
    let terminal = width::of_terminal();
    let act = commands::complete(act);
    let head = width::wrap(&format!("{mark} {what}"), 2, terminal);
    let advice = width::wrap(&format!("    why  {why}\n    do   {act}"), 9, terminal);
    format!("{head}\n{advice}")
}

/// Formats a measured duration in µs, ms or s.
pub(crate) fn duration(time: Duration) -> String {
    let us = time.as_secs_f64() * 1e6;
    match us {
        us if us < 1_000.0 => format!("{us:.0} µs"),
        us if us < 10_000.0 => format!("{:.2} ms", us / 1e3),
        us if us < 1_000_000.0 => format!("{:.0} ms", us / 1e3),
        us => format!("{:.2} s", us / 1e6),
    }
}

/// Formats a count with thousands separators: `12,345`.
pub(crate) fn grouped(count: f64) -> String {
    let digits = format!("{count:.0}");
    let mut text = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Converts a duration to fractional milliseconds, for JSON.
pub(crate) fn millis(time: Duration) -> f64 {
    time.as_nanos() as f64 / 1e6
}

/// Formats a count with its noun: `1 item`, `2 items`.
pub(crate) fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

pub(crate) fn or_blank(value: Option<impl ToString>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}

/// Joins values with commas.
pub(crate) fn listed(values: impl IntoIterator<Item = impl ToString>) -> String {
    values.into_iter().map(|value| value.to_string()).collect::<Vec<_>>().join(", ")
}

/// Lists the first `most` values, and counts the others.
pub(crate) fn abridged(mut values: impl Iterator<Item = impl ToString>, most: usize) -> String {
    let first = listed(values.by_ref().take(most));
    match values.count() {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}

/// Describes the time from a leader's kill to the next grant, if there was one.
pub(crate) fn failover_text(gap: Option<Duration>) -> String {
    gap.map_or("no grant afterwards".into(), |gap| format!("next grant after {}", duration(gap)))
}

/// Formats a draw's mark as the percentage of buyers that it admits, to two significant digits.
pub(crate) fn admitted_share(mark: u64) -> String {
    let percent = 100.0 * mark as f64 / holdfast_ledger::shop::draw::NUMBER_RANGE as f64;
    let decimals = (1.0 - (percent * 1.005).log10().floor()).clamp(0.0, 6.0) as usize;
    format!("{percent:.decimals$}%")
}

/// Formats a time in the largest unit that divides it, as the flag takes it.
pub(crate) fn exact_span(ms: u64) -> String {
    let units = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "m"), (1_000, "s")];
    let (size, unit) = units.into_iter().find(|it| ms.is_multiple_of(it.0)).unwrap_or((1, "ms"));
    format!("{}{unit}", ms / size)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_are_grouped_by_thousands() {
        for (count, expected) in [(0.0, "0"), (999.6, "1,000"), (1_234_567.0, "1,234,567")] {
            assert_eq!(grouped(count), expected);
        }
    }

    #[test]
    fn a_bar_shows_a_little_as_something_and_never_more_than_its_width() {
        assert_eq!(bar(0, 10, 4), "░░░░");
        assert_eq!(bar(1, 1_000, 4), "█░░░");
        assert_eq!(bar(5, 10, 4), "██░░");
        assert_eq!(bar(99, 10, 4), "████");
        assert_eq!(bar(0, 0, 2), "░░");
        assert_eq!(bar(u64::MAX, u64::MAX, 2), "██");
    }

    #[test]
    fn sizes_and_spans_are_in_the_unit_that_people_read() {
        assert_eq!([size(0), size(1_536), size(64 << 20)], ["0 B", "1.5 KiB", "64.0 MiB"]);
        assert_eq!([span(7), span(1_250), span(90_000)], ["7 ms", "1.2 s", "1 min"]);
        assert_eq!([span(7_200_000), span(259_200_000)], ["2 h", "3 d"]);
    }
}
