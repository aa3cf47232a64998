//! The ways in which spreadsheets and exports change a key or a name.
//!
//! [`loose`] undoes the changes that keep the meaning. Other changes lose information, so they are
//! applied to the stored text instead: two long numbers must not look alike for their first digits.

use unicode_normalization::UnicodeNormalization;

use crate::unquoted;

/// The digits of a number that a spreadsheet keeps.
const DIGITS_KEPT: usize = 15;
/// The short names of the months in English, and the German ones that differ.
const MONTHS: &str = "jan feb mar apr may jun jul aug sep oct nov dec mrz mai okt dez";

/// Removes what spreadsheets and exports add to a name or take from it.
pub fn loose(name: &str) -> String {
    let mut text = fold_characters(name);
    text.retain(|character| !character.is_whitespace());
    let text = unquoted(&text).unwrap_or(&text);
    let text = text.trim_start_matches(['\'', '#', '=', '+']);
    plain_number(text)
}

/// Returns a text in lower case, without differences of encoding and typography.
fn fold_characters(text: &str) -> String {
    if text.is_ascii() {
        return text.to_ascii_lowercase();
    }
    let repaired = decoded_again(text).unwrap_or_else(|| text.to_owned());
    let typed: String = repaired.nfkc().filter_map(as_typed).collect();
    // The detour through upper case makes `ß` equal to `ss`.
    typed.to_uppercase().to_lowercase()
}

/// Removes what the format of a number may change: zeros at either end, and thousands separators.
fn plain_number(text: &str) -> String {
    let text = without_zero_decimals(text).unwrap_or(text);
    let mut groups = text.split([',', '.', '\'']);
    let is_integer = groups.next().is_some_and(is_digits)
        && groups.all(|group| group.len() == 3 && is_digits(group));
    if is_integer {
        let digits = text.chars().filter(char::is_ascii_digit);
        return digits.skip_while(|digit| *digit == '0').collect();
    }
    let text = text.trim_start_matches('0');
    // As a number, the key `1001.10` loses its last zero.
    if let Some((whole, decimals)) = text.split_once(['.', ','])
        && is_digits(whole)
        && is_digits(decimals)
    {
        return format!("{whole}.{}", decimals.trim_end_matches('0'));
    }
    text.to_owned()
}

/// Returns the text before an ending such as `.0` or `,00`, if it has one.
fn without_zero_decimals(text: &str) -> Option<&str> {
    let (whole, decimals) = text.rsplit_once(['.', ','])?;
    matches!(decimals, "0" | "00").then_some(whole)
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
    /// Returns the forms of a row's key. It looks like a stored key that shares one of them.
    pub(super) fn of_row(key: &str) -> impl Iterator<Item = KeyForm> {
        let date = is_shown_date(key).then_some(KeyForm::AnyDate);
        std::iter::once(KeyForm::Loose(loose(key))).chain(date)
    }

    /// Returns the forms that a stored key can have after an export.
    pub(super) fn of_record(key: &str) -> impl Iterator<Item = KeyForm> {
        let may_become_date = may_be_date(key) && !is_shown_date(key);
        let date = may_become_date.then_some(KeyForm::AnyDate);
        damaged_forms(key).map(KeyForm::Loose).chain(date)
    }
}

/// Returns the loose forms of a stored text, and of the texts that an export can make of it.
pub(super) fn damaged_forms(text: &str) -> impl Iterator<Item = String> + use<> {
    let intact = loose(text);
    let as_ascii = encoded_up_to(text, '\u{7f}');
    let as_latin_1 = encoded_up_to(text, 'ÿ');
    [rounded(&intact), as_ascii, as_latin_1, Some(intact)].into_iter().flatten()
}

/// Returns the loose form of a text after an encoding that writes `?` for each character beyond
/// `last`. Returns `None` for ASCII, which every encoding keeps.
fn encoded_up_to(text: &str, last: char) -> Option<String> {
    if text.is_ascii() {
        return None;
    }
    Some(loose(&text.replace(|character| character > last, "?")))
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
pub fn decoded_again(text: &str) -> Option<String> {
    let (bytes, _, is_lossy) = encoding_rs::WINDOWS_1252.encode(text);
    String::from_utf8(bytes.into_owned()).ok().filter(|_| !is_lossy)
}

/// Returns whether a text is one or more ASCII digits.
pub fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|it| it.is_ascii_digit())
}

/// Returns whether the text looks like `4.00638E+12`.
pub fn is_scientific(text: &str) -> bool {
    let halves = text.split_once("E+").or_else(|| text.split_once("e+"));
    let Some((mantissa, exponent)) = halves else { return false };
    mantissa.splitn(2, ['.', ',']).all(is_digits) && is_digits(exponent)
}

/// Returns whether a text has marks that spreadsheets and wrong encodings leave, and that programs
/// rarely put into a key or a buyer. Phones type typographic quotes, so those are no such mark.
pub(super) fn is_damaged(text: &str) -> bool {
    let whole = without_zero_decimals(text);
    has_thousands_separators(whole.unwrap_or(text))
        || whole.is_some_and(is_digits)
        || is_scientific(text)
        || text.starts_with(['\'', '='])
        || text.contains(['?', '\u{fffd}', '\u{a0}', '\u{202f}', '\u{ad}', '\u{200b}', '\u{feff}'])
        || (!text.is_ascii() && decoded_again(text).is_some())
}

/// Returns whether a text looks like `1,042` or `1 000 000`.
fn has_thousands_separators(text: &str) -> bool {
    let groups: Vec<_> = text.split([',', '.', '\'', ' ']).collect();
    groups.len() > 1
        && groups.iter().all(|group| is_digits(group))
        && groups[0].len() <= 3
        && groups[1..].iter().all(|group| group.len() == 3)
}

/// Returns whether a key is a date with a month's name or a year, unlike `1.2.3` or `may`.
pub(super) fn is_whole_date(key: &str) -> bool {
    let has_digit = key.contains(|character: char| character.is_ascii_digit());
    let has_year = key.rsplit(['/', '.']).next().is_some_and(|last| last.len() == 4);
    let has_month_name = key.contains(char::is_alphabetic);
    is_shown_date(key) && has_digit && (has_year || has_month_name)
}

/// Returns whether `stored` can be a damaged form of the similar text, but not the reverse.
pub(super) fn corrects(text: &str, stored: &str) -> bool {
    if text == stored {
        return false;
    }
    let only_stored_is_damaged = is_damaged(stored) && !is_damaged(text);
    let stored_lacks_zeros = text.trim_start_matches('0') == stored;
    let stored_is_rounded = rounded(text).is_some_and(|rounded| rounded == stored);
    only_stored_is_damaged || stored_lacks_zeros || stored_is_rounded
}

/// Returns a long number as a spreadsheet keeps it, or `None` for any other text.
pub(super) fn rounded(number: &str) -> Option<String> {
    let width = number.len();
    if width <= DIGITS_KEPT || !is_digits(number) {
        return None;
    }
    Some(format!("{:0<width$}", &number[..DIGITS_KEPT]))
}

/// Returns whether a spreadsheet may take a key such as `2031-2` for a date.
fn may_be_date(key: &str) -> bool {
    let parts = || key.split(['-', '/', '.']);
    parts().all(is_date_number) && (2..=3).contains(&parts().count())
}

/// Returns whether a key looks like `Feb-31` or `01.02.2031`, as a spreadsheet shows a date.
fn is_shown_date(key: &str) -> bool {
    let parts = || key.split(['-', '/', '.', ' ']).filter(|part| !part.is_empty());
    if !parts().all(|part| is_date_number(part) || is_month(part)) {
        return false;
    }
    if parts().any(is_month) {
        return true;
    }
    parts().count() == 3 && !key.contains('-')
}

/// Returns whether a text can be a day, a month's number or a year.
fn is_date_number(text: &str) -> bool {
    text.len() <= 4 && is_digits(text)
}

fn is_month(text: &str) -> bool {
    MONTHS.split(' ').any(|month| month.eq_ignore_ascii_case(text))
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
