//! The ways in which spreadsheets and exports change a key or a name.
//!
//! [`loose`] undoes the changes that keep the meaning. Other changes lose information, so they are
//! applied to the stored text instead: two long numbers must not look alike for their first digits.

use unicode_normalization::UnicodeNormalization;

use crate::unquoted;

/// The digits of a number that a spreadsheet keeps.
const DIGITS_KEPT: usize = 15;
/// The characters of Windows-1252 from 0x80 to 0x9f.
const WINDOWS_1252: &str = "€\u{81}‚ƒ„…†‡ˆ‰Š‹Œ\u{8d}Ž\u{8f}\u{90}‘’“”•–—˜™š›œ\u{9d}žŸ";
const MONTHS: &str = "jan feb mar apr may jun jul aug sep oct nov dec mrz mai okt dez";

/// Removes what spreadsheets and exports add to a name or take from it.
pub fn loose(name: &str) -> String {
    let mut text = match name.is_ascii() {
        true => name.to_ascii_lowercase(),
        false => {
            let text = decoded_again(name).unwrap_or_else(|| name.to_owned());
            text.nfkc().filter_map(as_typed).collect::<String>().to_uppercase().to_lowercase()
        }
    };
    text.retain(|it| !it.is_whitespace());
    let text = unquoted(&text).unwrap_or(&text).trim_start_matches(['\'', '#', '=', '+']);
    let text = match text.rsplit_once(['.', ',']) {
        Some((whole, "0" | "00")) => whole,
        _ => text,
    };
    let mut groups = text.split([',', '.', '\'']);
    if groups.next().is_some_and(is_digits) && groups.all(|it| it.len() == 3 && is_digits(it)) {
        return text.chars().filter(char::is_ascii_digit).skip_while(|it| *it == '0').collect();
    }
    // As a number, the key `1001.10` loses its last zero.
    match text.trim_start_matches('0').split_once(['.', ',']) {
        Some((whole, part)) if is_digits(whole) && is_digits(part) => {
            format!("{whole}.{}", part.trim_end_matches('0'))
        }
        _ => text.trim_start_matches('0').to_owned(),
    }
}

/// Returns a text that is equal for all keys that may be spellings of each other.
pub fn key_family(key: &str) -> String {
    let key = loose(key);
    rounded(&key).unwrap_or(key)
}

/// A form in which a row's key is compared with a stored key.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum KeyForm {
    Loose(String),
    /// A spreadsheet has turned the key into a date, so its text is lost.
    AnyDate,
}

impl KeyForm {
    pub(super) fn of_row(key: &str) -> impl Iterator<Item = KeyForm> {
        std::iter::once(KeyForm::Loose(loose(key)))
            .chain(is_shown_date(key).then_some(KeyForm::AnyDate))
    }

    pub(super) fn of_record(key: &str) -> impl Iterator<Item = KeyForm> {
        let date = (may_be_date(key) && !is_shown_date(key)).then_some(KeyForm::AnyDate);
        damaged_forms(key).map(KeyForm::Loose).chain(date)
    }
}

/// Returns the loose forms of a stored text, and of the texts that an export can make of it.
pub(super) fn damaged_forms(text: &str) -> impl Iterator<Item = String> + use<> {
    let own = loose(text);
    // An encoding writes `?` for the characters that it lacks.
    let narrowed =
        |last: char| (!text.is_ascii()).then(|| loose(&text.replace(|it| it > last, "?")));
    [rounded(&own), narrowed('\u{7f}'), narrowed('ÿ'), Some(own)].into_iter().flatten()
}

/// Undoes automatic typography, and drops invisible characters.
fn as_typed(character: char) -> Option<char> {
    match character {
        '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}' | '\u{feff}' => {
            None
        }
        '\u{2010}'..='\u{2015}' | '\u{2212}' => Some('-'),
        '\u{2018}'..='\u{201b}' | '\u{2bc}' => Some('\''),
        '\u{201c}'..='\u{201f}' => Some('"'),
        '\u{fffd}' => Some('?'),
        other => Some(other),
    }
}

/// Repairs UTF-8 that was read as Windows-1252.
fn decoded_again(text: &str) -> Option<String> {
    let byte = |character: char| {
        let special = WINDOWS_1252.chars().zip(0x80_u8..).find(|(it, _)| *it == character);
        special.map(|(_, byte)| byte).or(u8::try_from(character).ok())
    };
    String::from_utf8(text.chars().map(byte).collect::<Option<_>>()?).ok()
}

/// Returns whether a text is one or more ASCII digits.
pub fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|it| it.is_ascii_digit())
}

/// Returns whether the text looks like `4.00638E+12`.
pub fn is_scientific(text: &str) -> bool {
    text.split_once("E+").or_else(|| text.split_once("e+")).is_some_and(|(mantissa, exponent)| {
        mantissa.splitn(2, ['.', ',']).all(is_digits) && is_digits(exponent)
    })
}

/// Returns whether a text has marks that spreadsheets and wrong encodings leave, and that programs
/// rarely put into a key or a buyer. Phones type typographic quotes, so those are no such mark.
pub(super) fn is_damaged(text: &str) -> bool {
    let whole = [".0", ".00", ",0", ",00"].iter().find_map(|zeros| text.strip_suffix(zeros));
    let groups = || whole.unwrap_or(text).split([',', '.', '\'', ' ']);
    let is_grouped = groups().all(|it| it.len() <= 3 && is_digits(it))
        && groups().skip(1).map(str::len).min() == Some(3);
    is_grouped
        || whole.is_some_and(is_digits)
        || is_scientific(text)
        || text.starts_with(['\'', '='])
        || text.contains(['?', '\u{fffd}', '\u{a0}', '\u{202f}', '\u{ad}', '\u{200b}', '\u{feff}'])
        || (!text.is_ascii() && decoded_again(text).is_some())
}

/// Returns whether a key is a date with a month's name or a year, unlike `1.2.3` or `may`.
pub(super) fn is_whole_date(key: &str) -> bool {
    let has_year = key.rsplit(['/', '.']).next().is_some_and(|it| it.len() == 4);
    is_shown_date(key)
        && key.contains(|it: char| it.is_ascii_digit())
        && (has_year || key.contains(char::is_alphabetic))
}

/// Returns whether `stored` can be a damaged form of the similar text, but not the reverse.
pub(super) fn corrects(text: &str, stored: &str) -> bool {
    text != stored
        && ((is_damaged(stored) && !is_damaged(text))
            || text.trim_start_matches('0') == stored
            || rounded(text).is_some_and(|it| it == stored))
}

/// Returns a long number as a spreadsheet keeps it.
pub(super) fn rounded(number: &str) -> Option<String> {
    let width = number.len();
    (width > DIGITS_KEPT && is_digits(number))
        .then(|| format!("{:0<width$}", &number[..DIGITS_KEPT]))
}

/// Returns whether a spreadsheet may take a key such as `2031-2` for a date.
fn may_be_date(key: &str) -> bool {
    let parts = || key.split(['-', '/', '.']);
    parts().all(|it| it.len() <= 4 && is_digits(it)) && (2..=3).contains(&parts().count())
}

/// Returns whether a key looks like `Feb-31` or `01.02.2031`.
fn is_shown_date(key: &str) -> bool {
    let parts = || key.split(['-', '/', '.', ' ']).filter(|it| !it.is_empty());
    let is_month = |part: &str| MONTHS.split(' ').any(|it| it.eq_ignore_ascii_case(part));
    parts().all(|it| it.len() <= 4 && is_digits(it) || is_month(it))
        && (parts().any(is_month) || parts().count() == 3 && !key.contains('-'))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_found(stored: &str, row: &str) -> bool {
        KeyForm::of_record(stored).any(|form| KeyForm::of_row(row).any(|it| it == form))
    }

    #[test]
    fn text_is_found_after_a_spreadsheet_has_changed_it() {
        for (stored, rows) in [
            ("Ann Lee", "Ann\u{a0}Lee|ann  lee|Ann\u{202f}Lee\u{200b}|Ａnn Lee|AnnÂ\u{a0}Lee"),
            ("O'Neil-Weiß", "O’Neil–Weiß|O'NEIL-WEISS|O'Neil-WeiÃŸ|O'Neil-Wei?"),
            ("001000", "1000|'001000|#1000|1000.0|1,000|1.000,00|1 000|1'000"),
            ("+4917012", "4917012|=+4917012"),
            ("1001.10", "1001.1|1001,1"),
            ("12345678901234567", "12345678901234500"),
            ("2031-2", "Feb-31|01.02.2031|2/1/2031"),
        ] {
            rows.split('|').for_each(|row| assert!(is_found(stored, row), "{stored} as {row}"));
        }
    }

    #[test]
    fn damage_shows_in_changed_texts_and_not_in_usual_ones() {
        let shows = |text: &str| is_damaged(text) || is_whole_date(text);
        let changed = "Ann\u{a0}Lee|ZoÃ«|Zo?|'0042|1,042|1.042,00|1042.0|1.2E+15|Feb-31|2/1/2031";
        changed.split('|').for_each(|text| assert!(shows(text), "{text}"));
        let usual = "|Zoë|O’Neil|李|42|0042|#1042|+4917012|1042.1|1042.100|1.2.3|2031-2|may|12e45";
        usual.split('|').for_each(|text| assert!(!shows(text), "{text}"));
    }

    #[test]
    fn neighbouring_keys_do_not_look_alike() {
        for (stored, row) in [
            ("1-12", "11-2"),
            ("10", "100"),
            ("1.1", "11"),
            ("1.2.3", "1.2.4"),
            ("12345678901234567", "12345678901234568"),
            ("李", "王"),
        ] {
            assert!(!is_found(stored, row), "{stored} as {row}");
        }
    }
}
