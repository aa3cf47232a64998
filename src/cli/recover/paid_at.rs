//! Reads the column `checkout_paid_at`, as shops, databases and spreadsheets write times.
//!
//! The time decides the sequence of the sales, and whether one may be forgotten. A cell without a
//! zone or without a time of day counts as the earliest moment that it can mean.

use std::collections::{BTreeMap, HashMap};

use holdfast_ledger::UnixMs;
use holdfast_ledger::shop::paid::PaidSale;
use jiff::Timestamp;

use crate::item::sheet::cells::{excerpt, is_digits};

const DAY_S: i64 = 86_400;
/// The offset of the easternmost zone, in seconds.
const OFFSET_S_MAX: i64 = 14 * 3_600;
/// The number that spreadsheets give to 1 January 1970.
const EPOCH_SERIAL: i64 = 25_569;
/// The years 2000 to 2199, in seconds. Any other time is a misread cell.
const PLAUSIBLE_S: std::ops::Range<i64> = 946_684_800..7_258_118_400;
/// The beginnings of the months' names in English, German, French and Spanish.
const MONTHS: [&str; 12] = [
    "jan ene",
    "feb fév",
    "mar mär mrz",
    "apr avr abr",
    "may mai",
    "jun juin",
    "jul juil",
    "aug aoû ago",
    "sep",
    "oct okt",
    "nov",
    "dec dez déc dic",
];
const RULE: &str = "must be a time such as 2027-01-31T09:30:00Z, a date with its year, or Unix \
                    time in seconds or milliseconds";

/// The times of one file. Its other rows decide whether `01/02/2027` has the day first.
pub(super) struct PaymentTimes {
    now: UnixMs,
    /// Whether a cell has shown that the day comes first, and whether one has shown the opposite.
    proven: [bool; 2],
    /// By row, a cell and both its readings.
    ambiguous: BTreeMap<usize, (String, [UnixMs; 2])>,
}

impl PaymentTimes {
    pub(super) fn new(now: UnixMs) -> PaymentTimes {
        PaymentTimes { now, proven: [false; 2], ambiguous: BTreeMap::new() }
    }

    /// Reads a cell. An ambiguous one gets its time from [`PaymentTimes::resolve`].
    pub(super) fn read(&mut self, row: usize, text: &str) -> Result<Option<UnixMs>, &'static str> {
        if matches!(text, "" | "NULL" | "null" | "\\N") {
            return Ok(None);
        }
        let cell = text.trim_start_matches('\'').to_lowercase();
        let exact = exact_ms_of(&cell);
        let read = |is_day_first| {
            let ms = exact.or_else(|| Some(seconds_of(&cell, is_day_first)? * 1_000))?;
            PLAUSIBLE_S.contains(&(ms / 1_000)).then(|| UnixMs(ms.unsigned_abs()))
        };
        let (at, time) = match [true, false].map(read) {
            [None, None] => return Err(RULE),
            [Some(one), Some(other)] if one == other => return Ok(Some(one)),
            [Some(time), None] => (0, time),
            [None, Some(time)] => (1, time),
            [Some(one), Some(other)] => {
                self.ambiguous.insert(row, (excerpt(text), [one, other]));
                return Ok(None);
            }
        };
        self.proven[at] = true;
        Ok(Some(time))
    }

    /// Completes the times: the ambiguous ones, and those that another row of a purchase has.
    pub(super) fn resolve(mut self, sales: &mut [PaidSale]) -> Result<(), String> {
        if self.proven == [false; 2] {
            // No payment lies in the future.
            self.proven =
                [1, 0].map(|other| self.ambiguous.values().any(|it| it.1[other] > self.now));
        }
        if let Some((row, (cell, _))) = self.ambiguous.first_key_value()
            && self.proven[0] == self.proven[1]
        {
            return Err(format!(
                "row {row}: {cell} in `checkout_paid_at` may have the day or the month first. \
                 Write the dates as in 2027-01-31; nothing was written"
            ));
        }
        for sale in &mut *sales {
            let chosen = self.ambiguous.get(&sale.row).map(|it| it.1[usize::from(self.proven[1])]);
            sale.paid_at = chosen.or(sale.paid_at);
        }
        // Many exports give an order's time only in its first row.
        let paid = sales.iter_mut().filter(|sale| !sale.is_change());
        let (dated, undated): (Vec<_>, Vec<_>) = paid.partition(|sale| sale.paid_at.is_some());
        if !undated.is_empty() {
            let times: HashMap<_, _> = dated.iter().map(|it| (it.purchase(), it.paid_at)).collect();
            undated
                .into_iter()
                .for_each(|it| it.paid_at = times.get(&it.purchase()).copied().flatten());
        }
        Ok(())
    }
}

/// Reads a timestamp, or a Unix time in milliseconds or a finer unit.
fn exact_ms_of(text: &str) -> Option<i64> {
    let number = whole_part(text).filter(|it| matches!(it.len(), 13 | 16 | 19));
    number.map_or_else(
        || text.parse().map(Timestamp::as_millisecond).ok(),
        |it| it[..13].parse().ok(),
    )
}

fn whole_part(number: &str) -> Option<&str> {
    let (whole, fraction) = number.split_once(['.', ',']).unwrap_or((number, "0"));
    (is_digits(whole) && is_digits(fraction)).then_some(whole)
}

/// Returns the earliest Unix time that a cell in lower case can mean.
fn seconds_of(text: &str, is_day_first: bool) -> Option<i64> {
    if let Some(whole) = whole_part(text) {
        return match whole.len() {
            5 => Some((whole.parse::<i64>().ok()? - EPOCH_SERIAL) * DAY_S - OFFSET_S_MAX),
            8 | 14 => Some(midnight(&whole[..4], &whole[4..6], &whole[6..8])? - OFFSET_S_MAX),
            10 => whole.parse().ok(),
            _ => None,
        };
    }
    let Some((before, _)) = text.split_once(':') else {
        return Some(date_of(text, is_day_first)? - OFFSET_S_MAX);
    };
    let (date, clock) =
        text.split_at(before.trim_end_matches(|it: char| it.is_ascii_digit()).len());
    Some(date_of(date, is_day_first)? + clock_of(clock)?)
}

fn date_of(text: &str, is_day_first: bool) -> Option<i64> {
    let numbers: Vec<_> =
        text.split(|it: char| !it.is_ascii_digit()).filter(|it| !it.is_empty()).collect();
    let month = text.rsplit(|it: char| !it.is_alphabetic()).find_map(|word| {
        MONTHS.iter().position(|names| names.split(' ').any(|name| word.starts_with(name)))
    });
    match (&numbers[..], month.map(|at| (at + 1).to_string())) {
        ([year, day], Some(month)) if year.len() == 4 => midnight(year, &month, day),
        ([day, year], Some(month)) => midnight(year, &month, day),
        ([year, month, day], _) if year.len() == 4 => midnight(year, month, day),
        // A spreadsheet has rounded a Unix time, as in `1.8E+09`.
        _ if text.contains('e') => None,
        // `27-01-31` may as well begin with its year.
        ([_, _, year], _) if year.len() == 2 && text.contains('-') => None,
        ([day, month, year], _) if is_day_first || text.contains('.') => midnight(year, month, day),
        ([month, day, year], _) => midnight(year, month, day),
        _ => None,
    }
}

fn midnight(year: &str, month: &str, day: &str) -> Option<i64> {
    let century = if year.len() == 2 { "20" } else { "" };
    let text = format!("{century}{year}-{month:0>2}-{day:0>2}T00:00:00Z");
    Some(text.parse::<Timestamp>().ok()?.as_second())
}

/// Reads a time of day with its zone, as the seconds since that date's midnight in UTC.
fn clock_of(text: &str) -> Option<i64> {
    let end = text.find(|it: char| !it.is_ascii_digit() && !":.,".contains(it));
    let (clock, rest) = text.split_at(end.unwrap_or(text.len()));
    let mut parts = clock.split([':', '.', ',']).map(|it| it.parse::<u8>().ok().map(i64::from));
    let hour = parts.next()??;
    let minute = parts.next()??;
    let second = parts.next().flatten();
    let rest = rest.replace(|it: char| it.is_whitespace() || ".:".contains(it), "");
    let (hour, zone) = match rest.split_at_checked(2) {
        Some(("am", zone)) => (hour % 12, zone),
        Some(("pm", zone)) => (hour % 12 + 12, zone),
        _ => (hour, &*rest),
    };
    let local = hour * 3_600 + minute * 60 + second.unwrap_or(0);
    (hour <= 24 && minute < 60).then(|| local - offset_of(zone).unwrap_or(OFFSET_S_MAX))
}

fn offset_of(zone: &str) -> Option<i64> {
    if matches!(zone, "z" | "utc" | "gmt") {
        return Some(0);
    }
    let signed =
        zone[zone.find(['+', '-'])?..].split(char::is_alphabetic).next()?.trim_end_matches('(');
    let number = i64::from(signed.parse::<i16>().ok()?);
    Some(if signed.len() <= 3 { number * 3_600 } else { number / 100 * 3_600 + number % 100 * 60 })
}

#[cfg(test)]
mod tests {
    use holdfast_ledger::{ItemName, KeyScope};

    use super::*;

    /// Reads the cells of one purchase on 1 March 2027, and returns the time of the first.
    fn first_of(cells: &[&str]) -> Result<String, String> {
        let (mut times, mut sales) = (PaymentTimes::new(UnixMs(1_803_859_200_000)), Vec::new());
        for (row, cell) in cells.iter().enumerate() {
            let scope =
                KeyScope { name: ItemName::default(), region: None, buyer: None, key: "k".into() };
            sales.push(PaidSale {
                paid_at: times.read(row, cell)?,
                ..PaidSale::new(row, scope, 1, Vec::new())
            });
        }
        times.resolve(&mut sales)?;
        Ok(holdfast_client::api::Timestamp(sales[0].paid_at.expect("a time").0).to_string()[..16]
            .to_owned())
    }

    #[test]
    fn cell_gives_the_earliest_time_that_it_can_mean() {
        for (time, cells) in [
            ("2027-01-31T15:30", "2027-01-31T15:30:00.123Z|2027-01-31 10:30:00 -0500|1801409400"),
            ("2027-01-31T15:30", "2027-01-31 16:30:00+01|2027-01-31 15:30:00 UTC|1801409400000"),
            ("2027-01-31T15:30", "Sun, 31 Jan 2027 21:00 +05:30|Jan 31 2027 16:30 GMT+0100 (CET)"),
            ("2027-01-31T01:30", "2027-01-31T15:30|1/31/27 3:30\u{202f}PM|31.01.2027 15:30 CET"),
            ("2027-01-30T10:00", "2027/1/31|31-Jan-27|January 31st, 2027|46418,6|20270131"),
        ] {
            for cell in cells.split('|') {
                assert_eq!(first_of(&[cell]).as_deref(), Ok(time), "{cell}");
            }
        }
        for cell in ["yes", "15:30", "30:00.0", "1.8E+09", "####", "31-Jan", "2027-02-30", "0"] {
            assert_eq!(first_of(&[cell]), Err(RULE.to_owned()), "{cell}");
        }
    }

    #[test]
    fn other_rows_complete_a_time_or_the_file_is_refused() {
        for (cells, day) in [
            (["02/01/2027", "31/01/2027"], "2027-01-01"),
            (["02/01/2027", "01/31/2027"], "2027-01-31"),
            (["02/01/2027", "02/11/2027"], "2027-01-31"),
            (["", "2027-01-05"], "2027-01-04"),
        ] {
            assert_eq!(first_of(&cells), Ok(format!("{day}T10:00")));
        }
        assert!(first_of(&["02/01/2027"]).is_err_and(|it| it.contains("day or the month")));
    }
}
