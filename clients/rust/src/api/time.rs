//! Timestamps: parsed from any RFC 3339 time, written in UTC with milliseconds.

use std::borrow::Cow;
use std::fmt;
use std::ops::Range;
use std::str::FromStr;

use jiff::fmt::temporal::Pieces;
use serde::de::Visitor;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Milliseconds since 1970-01-01T00:00:00Z, on the wire `2026-05-01T09:30:00.000Z`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp(pub u64);

/// The last moment that has a four-digit year: 9999-12-31T23:59:59.999Z.
pub const TIMESTAMP_MAX: Timestamp = Timestamp(253_402_300_799_999);

/// The text is not an RFC 3339 time in the years 1970 to 9999.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("must be an RFC 3339 time with its zone, like 2026-05-01T09:30:00Z")]
pub struct NotATimestamp;

const DAY_MS: u64 = 86_400_000;

/// The form in which nodes write a time, and the places of its numbers.
const WIRE_FORM: [u8; 24] = *b"0000-00-00T00:00:00.000Z";
const WIRE_NUMBERS: [Range<usize>; 7] = [0..4, 5..7, 8..10, 11..13, 14..16, 17..19, 20..23];

impl fmt::Display for Timestamp {
    /// Writes 24 bytes; a moment after [`TIMESTAMP_MAX`] is written as that one.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(str::from_utf8(&self.wire_form()).map_err(|_| fmt::Error)?)
    }
}

impl FromStr for Timestamp {
    type Err = NotATimestamp;

    fn from_str(text: &str) -> Result<Timestamp, NotATimestamp> {
        Timestamp::read(text).map_err(|_| NotATimestamp)
    }
}

impl Timestamp {
    /// Reads a time with its zone and cuts it to milliseconds. A leap second is second 59.
    ///
    /// # Errors
    ///
    /// The broken rule, as a sentence without its subject.
    #[doc(hidden)]
    pub fn read(text: &str) -> Result<Timestamp, &'static str> {
        const FORM: &str = "must be a date and a time with its time zone (RFC 3339), like \
                            2026-12-23T10:00:00+01:00";
        const ZONE: &str = "must be a time with its time zone, and the zone is missing: add Z \
                            (UTC) or an offset, as in 2026-12-23T10:00:00+01:00";
        if let Some(at) = Timestamp::from_wire_form(text) {
            return Ok(at);
        }
        let text = cut_fraction(text);
        let pieces = Pieces::parse(text.as_bytes()).map_err(|_| FORM)?;
        let time = pieces.time().ok_or(FORM)?;
        let offset_ms = i128::from(pieces.to_numeric_offset().ok_or(ZONE)?.seconds()) * 1_000;
        if offset_ms.abs() >= i128::from(DAY_MS) {
            return Err(FORM);
        }
        // `jiff::Timestamp` ends a day before `TIMESTAMP_MAX`, which callers use for "never".
        let epoch = jiff::civil::date(1970, 1, 1).at(0, 0, 0, 0);
        let local_ms = pieces.date().to_datetime(time).duration_since(epoch).as_millis();
        let at = u64::try_from(local_ms - offset_ms).ok().map(Timestamp);
        at.filter(|at| *at <= TIMESTAMP_MAX)
            .ok_or("must be in the years 1970 to 9999, like 2026-12-23T10:00:00+01:00")
    }

    /// Returns the text of the time, in ASCII.
    #[doc(hidden)]
    pub fn wire_form(self) -> [u8; 24] {
        let all = self.0.min(TIMESTAMP_MAX.0);
        let (year, month, day) = civil(all / DAY_MS);
        let ms = all % DAY_MS;
        let numbers = [year, month, day, ms / 3_600_000, ms / 60_000 % 60, ms / 1_000 % 60, ms];
        let mut text = WIRE_FORM;
        for (place, mut number) in WIRE_NUMBERS.into_iter().zip(numbers) {
            for digit in text[place].iter_mut().rev() {
                *digit += (number % 10) as u8;
                number /= 10;
            }
        }
        text
    }

    /// Reads a time as nodes write it; every hold has two. Writing it again checks it.
    fn from_wire_form(text: &str) -> Option<Timestamp> {
        let text: &[u8; 24] = text.as_bytes().try_into().ok()?;
        let append = |number: u64, digit: &u8| number * 10 + u64::from(digit & 0xf);
        let [year, month, day, hour, minute, second, ms] =
            WIRE_NUMBERS.map(|place| text[place].iter().fold(0, append));
        // Years begin in March here, so that a leap day is the last.
        let year = year.checked_sub(u64::from(month < 3))?;
        let month = (month + 9) % 12;
        let days = year * 365 + year / 4 - year / 100 + year / 400 + (153 * month + 2) / 5 + day;
        let seconds = ((days.checked_sub(719_469)? * 24 + hour) * 60 + minute) * 60 + second;
        let at = Timestamp(seconds * 1_000 + ms);
        (at.wire_form() == *text).then_some(at)
    }
}

/// Keeps three digits of a fraction: RFC 3339 allows any number, jiff only nine.
fn cut_fraction(text: &str) -> Cow<'_, str> {
    let Some((whole, rest)) = text.split_once('.') else { return text.into() };
    match rest.bytes().take_while(u8::is_ascii_digit).count() {
        ..=3 => text.into(),
        digits => format!("{whole}.{}{}", &rest[..3], &rest[digits..]).into(),
    }
}

/// Converts days since 1970-01-01 to year, month and day.
#[inline]
fn civil(days: u64) -> (u64, u64, u64) {
    let z = days + 719_468;
    let era = z / 146_097;
    let of_era = z % 146_097;
    let year_of_era = (of_era - of_era / 1_460 + of_era / 36_524 - of_era / 146_096) / 365;
    let of_year = of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let mp = (5 * of_year + 2) / 153;
    let day = of_year - (153 * mp + 2) / 5 + 1;
    let month = if mp < 10 { mp + 3 } else { mp - 9 };
    (year_of_era + era * 400 + u64::from(month <= 2), month, day)
}

impl Serialize for Timestamp {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Timestamp {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Timestamp, D::Error> {
        deserializer.deserialize_str(TimestampVisitor)
    }
}

struct TimestampVisitor;

impl Visitor<'_> for TimestampVisitor {
    type Value = Timestamp;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<Timestamp, E> {
        text.parse().map_err(E::custom)
    }

    fn visit_bytes<E: serde::de::Error>(self, text: &[u8]) -> Result<Timestamp, E> {
        self.visit_str(&String::from_utf8_lossy(text))
    }
}

#[cfg(feature = "openapi")]
impl utoipa::PartialSchema for Timestamp {
    fn schema() -> utoipa::openapi::RefOr<utoipa::openapi::Schema> {
        use utoipa::openapi::schema::{KnownFormat, ObjectBuilder, SchemaFormat, Type};

        ObjectBuilder::new()
            .schema_type(Type::String)
            .format(Some(SchemaFormat::KnownFormat(KnownFormat::DateTime)))
            .description(Some("RFC 3339 with any offset, cut to milliseconds; answers use UTC"))
            .build()
            .into()
    }
}

#[cfg(feature = "openapi")]
impl utoipa::ToSchema for Timestamp {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_day_until_the_year_3000_survives_the_round_trip() {
        let mut last = (1969, 12, 31);
        for day in 0..376_200 {
            let at = Timestamp(day * DAY_MS + 12_345_678);
            assert_eq!(Timestamp::from_wire_form(&at.to_string()), Some(at));
            assert_eq!(at.to_string().to_lowercase().parse(), Ok(at), "by the general parser");
            let now = civil(day);
            assert!(now > last, "{now:?} after {last:?}");
            last = now;
        }
    }

    #[test]
    fn every_rfc_3339_spelling_is_read_and_cut_to_milliseconds() {
        for (text, utc) in [
            ("2027-03-04T10:00:00+00:00", "2027-03-04T10:00:00.000Z"),
            ("2027-03-04T10:00:00-00:00", "2027-03-04T10:00:00.000Z"),
            ("2027-03-04T01:00:00+05:30", "2027-03-03T19:30:00.000Z"),
            ("2027-03-04T10:00:00.1234567+01:00", "2027-03-04T09:00:00.123Z"),
            ("2027-03-04T10:00:00.999999999999Z", "2027-03-04T10:00:00.999Z"),
            ("2027-03-04 10:00:00-08", "2027-03-04T18:00:00.000Z"),
            ("2027-03-04t10:00:00z", "2027-03-04T10:00:00.000Z"),
            ("2027-03-04T10:00+01:00[Europe/Paris]", "2027-03-04T09:00:00.000Z"),
            ("2016-12-31T23:59:60Z", "2016-12-31T23:59:59.000Z"),
            ("9999-12-31T23:59:59.9999999Z", "9999-12-31T23:59:59.999Z"),
        ] {
            assert_eq!(Timestamp::read(text).map(|at| at.to_string()), Ok(utc.to_owned()));
        }
        let local = Timestamp::read("2027-03-04T10:00:00").expect_err("no zone");
        assert!(local.contains("the zone is missing"), "{local}");
    }

    #[test]
    fn known_moments_are_written_as_calendars_write_them() {
        assert_eq!(Timestamp(0).to_string(), "1970-01-01T00:00:00.000Z");
        assert_eq!(Timestamp(1_709_164_799_999).to_string(), "2024-02-28T23:59:59.999Z");
        assert_eq!(Timestamp(1_709_164_800_000).to_string(), "2024-02-29T00:00:00.000Z");
        assert_eq!(TIMESTAMP_MAX.to_string(), "9999-12-31T23:59:59.999Z");
        assert_eq!("2024-02-29T00:00:00Z".parse(), Ok(Timestamp(1_709_164_800_000)));
        assert_eq!("2024-02-29T00:00:00.5Z".parse(), Ok(Timestamp(1_709_164_800_500)));
    }

    #[test]
    fn a_time_that_no_calendar_has_or_that_is_spelled_otherwise_is_refused() {
        for text in [
            "",
            "2023-02-29T00:00:00Z",
            "2023-02-29T00:00:00.000Z",
            "2024-04-30T24:00:00.000Z",
            "1969-12-31T23:59:59.999Z",
            "0000-00-00T00:00:00.000Z",
            "2024-04-3pT23:59:00.000Z",
            "2024-13-01T00:00:00Z",
            "2024-00-01T00:00:00Z",
            "2024-04-31T00:00:00Z",
            "2024-04-30T24:00:00Z",
            "2024-04-30T23:60:00Z",
            "2024-04-30T23:59:00.Z",
            "2024-04-30T23:59:00+24:00",
            "9999-12-31T23:59:59-01:00",
            "2024-04-30T23:59:00",
            "1969-12-31T23:59:59Z",
            "+2024-04-30T23:59:0Z",
            "２０２４-04-30T23:59:00Z",
        ] {
            assert_eq!(text.parse::<Timestamp>(), Err(NotATimestamp), "{text}");
        }
    }
}
