//! The spelling of names and numbers in a stock list. Errors are sentences without their subject.

use clap::ValueEnum;
use holdfast_client::api::UNITS_MAX;
pub(crate) use holdfast_ledger::shop::paid::is_digits;
use holdfast_ledger::shop::paid::is_scientific;
use holdfast_server::http::NameRule;

/// Spreadsheets evaluate a cell that begins with one of these.
pub(super) const FORMULA_STARTS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];
/// The labels of rows that sum up other rows.
const SUM_LABELS: &[&str] = &[
    "total",
    "totals",
    "subtotal",
    "grand total",
    "sum",
    "summe",
    "gesamt",
    "gesamtsumme",
    "gesamtergebnis",
    "zwischensumme",
    "somme",
    "total général",
    "suma",
    "total general",
    "totale",
    "totaal",
];
/// The most characters of a cell that a message repeats.
const EXCERPT_CHARS_MAX: usize = 60;

/// The separator of the cells in an exported file.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub(crate) enum Delimiter {
    #[value(alias = ",")]
    Comma,
    #[value(alias = ";")]
    Semicolon,
    Tab,
}

impl Delimiter {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Delimiter::Comma => ",",
            Delimiter::Semicolon => ";",
            Delimiter::Tab => "\t",
        }
    }
}

/// Writes text as a cell in double quotes.
pub(crate) fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('"', "\"\""))
}

/// Quotes the start of a cell for a message, with control characters escaped.
pub(crate) fn excerpt(text: &str) -> String {
    match text.char_indices().nth(EXCERPT_CHARS_MAX) {
        Some((end, _)) => format!("{:?}…", &text[..end]),
        None => format!("{text:?}"),
    }
}

fn is_padding(c: char) -> bool {
    c.is_whitespace() || matches!(c, '\u{feff}' | '\u{200b}')
}

/// Removes padding, the quotes that follow padding, and the wrapper of `="00123"`.
pub(super) fn trim(cell: &str) -> &str {
    let text = cell.trim_start_matches(is_padding).trim_end();
    let opening = if cell.starts_with(is_padding) { "\"" } else { "=\"" };
    text.strip_circumfix(opening, '"').unwrap_or(text)
}

pub(super) fn is_sum_label(text: &str) -> bool {
    SUM_LABELS.iter().any(|label| text.trim_end_matches(':').eq_ignore_ascii_case(label))
}

/// Returns whether a name is written with an extra apostrophe in front. The name's own leading
/// apostrophes do not matter, which makes the escape reversible.
pub(super) fn needs_apostrophe(name: &str) -> bool {
    let name = name.trim_start_matches('\'');
    name.starts_with(FORMULA_STARTS)
        || name.starts_with(is_padding)
        || is_scientific(name)
        || is_sum_label(name)
}

/// Removes the apostrophe that [`needs_apostrophe`] asks for.
pub(super) fn unescape(text: &str) -> &str {
    text.strip_prefix('\'').filter(|name| needs_apostrophe(name)).unwrap_or(text)
}

/// Reads an item's name as the server would store it.
pub(super) fn item(text: &str) -> Result<String, &'static str> {
    if text.is_empty() {
        return Err("is empty");
    }
    if is_sum_label(text) {
        return Err("looks like a row of sums: delete it. If it is an item, write ' before it");
    }
    name(text, NameRule::Unicode)
}

/// Reads a name of any kind as the server would store it.
pub(super) fn name(text: &str, rule: NameRule) -> Result<String, &'static str> {
    if is_scientific(text) {
        return Err("looks like a long number that a spreadsheet has rounded: format the column \
                    as text. If it is the name, write ' before it");
    }
    rule.read(unescape(text).into()).map(String::from)
}

/// Reads a whole number in any spelling that has the same value in every locale.
pub(crate) fn number(text: &str, least: u64, most: u64) -> Result<u64, String> {
    let value = whole_number(text)?.filter(|value| (least..=most).contains(value));
    value.ok_or_else(|| format!("must be a whole number from {least} to {most}"))
}

/// Reads a number of units that may be negative. WooCommerce writes -3 as `'-3` or `'-3'`.
pub(super) fn signed(text: &str) -> Result<i64, String> {
    let text = text.strip_prefix('\'').map_or(text, |rest| rest.trim_end_matches('\''));
    let (sign, digits) = text.strip_prefix(['-', '−', '－']).map_or((1, text), |rest| (-1, rest));
    let units = whole_number(digits)?.filter(|units| *units <= UNITS_MAX);
    let value = units.map(|units| sign * units.cast_signed());
    value.ok_or_else(|| format!("must be a whole number of at most {UNITS_MAX} units"))
}

/// Returns `None` for text that is no whole number, and an error for a spelling that is in doubt.
fn whole_number(text: &str) -> Result<Option<u64>, String> {
    // East Asian keyboards type full-width digits.
    if text.contains(|c| matches!(c, '０'..='９')) {
        let ascii = |c| ('０'..='９').zip('0'..).find(|(wide, _)| *wide == c).map_or(c, |it| it.1);
        return whole_number(&text.chars().map(ascii).collect::<String>());
    }
    if is_scientific(text) {
        let rule = "is in scientific notation and may be rounded: write all its digits";
        return whole_number(&expand(text).ok_or(rule)?);
    }
    let mut whole = text.trim_prefix('+');
    for mark in ['.', ','] {
        let Some((before, after)) = whole.split_once(mark) else { continue };
        if is_first_group(before) && is_group(after) {
            return Err(format!(
                "is ambiguous: `{mark}` separates thousands in some countries and decimals in \
                 others. Write the whole number that is meant, without `{mark}` and decimals"
            ));
        }
        if is_digits(after) && after.bytes().all(|digit| digit == b'0') {
            whole = before;
            break;
        }
    }
    let is_grouped = |separator: char| {
        let mut groups = whole.split(separator);
        groups.next().is_some_and(is_first_group) && groups.all(is_group)
    };
    let is_valid = is_digits(whole) || ".,'’_ \u{a0}\u{2009}\u{202f}".chars().any(is_grouped);
    let value = whole.replace(|c: char| !c.is_ascii_digit(), "").parse::<u64>().ok();
    Ok(value.filter(|_| is_valid))
}

/// Expands scientific notation that spells out every digit of a whole number, as in `1.500E+03`.
fn expand(text: &str) -> Option<String> {
    let (mantissa, exponent) = text.split_once(['E', 'e'])?;
    let (whole, fraction) = mantissa.split_once(['.', ',']).unwrap_or((mantissa, ""));
    let (digits, rest) = fraction.split_at_checked(exponent.parse().ok()?)?;
    rest.bytes().all(|digit| digit == b'0').then(|| format!("{whole}{digits}"))
}

pub(super) fn is_first_group(text: &str) -> bool {
    is_digits(text) && text.len() <= 3 && !text.starts_with('0')
}

pub(super) fn is_group(text: &str) -> bool {
    is_digits(text) && text.len() == 3
}

/// Reads a truth value. Spreadsheets translate `true` and `false` when they save.
pub(crate) fn flag(text: &str) -> Result<bool, &'static str> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "y" | "1" | "wahr" | "vrai" | "verdadero" => Ok(true),
        "false" | "no" | "n" | "0" | "falsch" | "faux" | "falso" => Ok(false),
        _ => Err("must be true or false, yes or no, or 1 or 0"),
    }
}
