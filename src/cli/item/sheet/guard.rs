//! Writes users' text so that a spreadsheet neither evaluates nor converts it.
//!
//! Quotes do not protect a cell, so an apostrophe does. `docs/reference/csv.md` has the way back.

use serde_json::Value;

use super::cells::{FORMULA_STARTS, needs_apostrophe, quoted};
use crate::output::escape_controls;

/// Spreadsheets read these as truth values.
const TRUTHS: [&str; 9] =
    ["true", "false", "wahr", "falsch", "vrai", "faux", "verdadero", "vero", "falso"];
/// Months in English, German, French, Spanish, Italian and Dutch, and English weekdays. The first
/// three letters or more make a date, as in `MARCH1`, `SEPT2` and `Mon 1/2/2027`.
const DATE_WORDS: &str = "january february march april may june july august september october \
    november december januar februar märz mrz mai juni juli oktober dezember janvier février mars \
    avril juin juillet août septembre octobre novembre décembre enero febrero marzo abril mayo \
    junio julio agosto septiembre octubre noviembre diciembre gennaio febbraio aprile maggio \
    giugno luglio settembre ottobre dicembre januari februari maart mrt mei augustus \
    monday tuesday wednesday thursday friday saturday sunday";
/// The letters in numbers, times, dates and amounts that begin with a digit, as in `12E3` or `9
/// am`.
const NUMBER_WORDS: [&str; 15] =
    ["e", "t", "z", "a", "p", "am", "pm", "年", "月", "日", "eur", "usd", "chf", "kr", "zł"];

/// Users' content for a CSV cell. Its reader determines which escapes it may have.
#[derive(Clone, Copy)]
pub(crate) enum UserCell<'a> {
    /// A name that a command reads back. It has only the apostrophe that
    /// [`super::cells::unescape`] removes.
    Name(&'a str),
    /// Metadata, which must stay valid JSON.
    Json(&'a Value),
    /// A text in a report. An empty text has no quotes.
    Text(&'a str),
}

impl UserCell<'_> {
    pub(crate) fn guarded(self) -> String {
        match self {
            UserCell::Name(name) if needs_apostrophe(name) => quoted(&format!("'{name}")),
            UserCell::Name(name) => quoted(name),
            UserCell::Json(value) => quoted(&inert_json(value)),
            UserCell::Text("") => String::new(),
            UserCell::Text(text) => quoted(&inert_text(text)),
        }
    }
}

/// Serialises metadata without control characters, and so that no piece begins a formula if a
/// spreadsheet splits the line at the wrong delimiter.
fn inert_json(value: &Value) -> String {
    let mut text = String::new();
    for c in value.to_string().chars() {
        let is_formula =
            "=+-@".contains(c) && text.trim_end_matches([' ', '"']).ends_with([',', ';']);
        if is_formula || c.is_control() {
            text += &format!("\\u{:04x}", u32::from(c));
        } else {
            text.push(c);
        }
    }
    text
}

/// Adds an apostrophe wherever a spreadsheet would evaluate or convert the text.
fn inert_text(text: &str) -> String {
    let text = escape_controls(text);
    let mut cell = String::with_capacity(text.len() + 1);
    if text.starts_with('\'') || needs_apostrophe(&text) || is_convertible(&text) {
        cell.push('\'');
    }
    for (at, character) in text.char_indices() {
        cell.push(character);
        // A spreadsheet that expects another delimiter begins a cell here.
        if matches!(character, ',' | ';' | '\n')
            && text[at + 1..].trim_start_matches(['\'', '"', ' ']).starts_with(FORMULA_STARTS)
        {
            cell.push('\'');
        }
    }
    cell
}

/// Returns whether a spreadsheet may read the text as a number, date, time, truth value or error.
fn is_convertible(text: &str) -> bool {
    let text = text.trim().to_lowercase();
    if TRUTHS.contains(&text.as_str()) {
        return true;
    }
    if text.starts_with('#') {
        return text.ends_with(['!', '?']) || text == "#n/a";
    }
    let begins_with_letter = text.starts_with(char::is_alphabetic);
    let mut words = text.split(|c: char| !c.is_alphabetic()).filter(|word| !word.is_empty());
    text.contains(char::is_numeric)
        && !text.contains('_')
        && words
            .all(|word| is_date_word(word) || (!begins_with_letter && NUMBER_WORDS.contains(&word)))
}

fn is_date_word(word: &str) -> bool {
    word.chars().count() >= 3 && DATE_WORDS.split(' ').any(|name| name.starts_with(word))
}
