//! Finds the name that a new name was probably meant to be.
//!
//! Names are compared by a *skeleton*, which drops the differences that people do not see and that
//! spreadsheets cause. Memory grows with the file only: existing names pass by one page at a time.

use std::collections::HashMap;

use holdfast_client::Client;
use holdfast_client::api::LIST_LIMIT_MAX;
use unicode_normalization::UnicodeNormalization;

use crate::CliError;
use crate::item::batches::ItemBatches;
use crate::item::outline::ListedName;
use crate::item::sheet::cells::is_digits;
use crate::item::sheet::list::SheetRow;
use crate::response::decode;

/// Cyrillic and Greek letters and some signs, and the Latin letters that they resemble in either
/// case. The two texts have the same order.
const HOMOGLYPHS: (&str, &str) =
    ("авекмнорстухіјѕαβεζηικμνορτυχı×‘’´`“”", "abekmhopctyxijsabezhikmnoptyxix''''\"\"");
/// The significant digits that a spreadsheet keeps of a number.
const DIGITS_KEPT: usize = 15;
const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];

/// The names that resemble those of a file, by skeleton.
pub(super) struct Lookalikes<'a>(HashMap<String, SimilarNames<'a>>);

struct SimilarNames<'a> {
    first_row: &'a SheetRow,
    existing: Option<String>,
}

impl<'a> Lookalikes<'a> {
    /// Compares the file's names with each other and with all items of the tenant.
    pub(super) async fn read(
        batches: &ItemBatches<'_>,
        rows: &'a [SheetRow],
    ) -> Result<Self, CliError> {
        let mut names = HashMap::with_capacity(rows.len());
        for first_row in rows {
            let similar = SimilarNames { first_row, existing: None };
            names.entry(skeleton(&first_row.item)).or_insert(similar);
        }
        batches
            .for_each(&[], async |reading| {
                let item = reading.name()?;
                let name = item.as_str();
                for spelling in damaged(name).iter().map(String::as_str).chain([name]) {
                    if let Some(similar) = names.get_mut(&skeleton(spelling)) {
                        similar.existing.get_or_insert_with(|| name.to_owned());
                    }
                }
                Ok(())
            })
            .await?;
        Ok(Lookalikes(names))
    }

    /// Returns a note if the name of a row without an item resembles another.
    pub(super) fn note(&self, row: &SheetRow) -> Option<String> {
        let SimilarNames { first_row, existing } = self.0.get(&skeleton(&row.item))?;
        let (other, place) = match existing {
            Some(name) if *name != row.item => (name, "the existing item".to_owned()),
            Some(_) | None if first_row.number == row.number => return None,
            Some(_) | None => (&first_row.item, format!("row {}'s", first_row.number)),
        };
        Some(describe(&row.item, &place, other))
    }
}

/// Returns a note if one new name resembles that of an item. Reads only the first page of items,
/// so that a loop which creates a catalogue stays linear.
pub(super) async fn note_on_name(client: &Client, name: &str) -> Result<Option<String>, CliError> {
    let page = client.get(&format!("/v1/items?limit={LIST_LIMIT_MAX}")).await?.body;
    let items: Vec<ListedName> = decode(&page["items"])?;
    let wanted = skeleton(name);
    let mut others = items.iter().map(|listed| listed.item.as_str());
    // A node stores a name in its composed form.
    let name: String = name.nfc().collect();
    let twin = others.find(|other| *other != name && skeleton(other) == wanted);
    Ok(twin.map(|other| format!("{name:?} {}", describe(&name, "the existing item", other))))
}

fn describe(name: &str, place: &str, other: &str) -> String {
    let mut note = format!("is a new name that only looks like {place} {other:?}");
    // The difference may be invisible.
    let difference = name.chars().zip(other.chars()).find(|(new, old)| new != old);
    if let Some((new, old)) = difference.filter(|(new, old)| !new.is_ascii() || !old.is_ascii()) {
        note += &format!(" (U+{:04X} for U+{:04X})", u32::from(new), u32::from(old));
    }
    note + ". If they are one item, correct the name, or its stock is on sale twice"
}

/// Returns the same text for names that look alike.
pub(super) fn skeleton(name: &str) -> String {
    // UTF-8 that was read as Windows-1252 has become `CafÃ©`.
    let repaired = holdfast_ledger::shop::paid::decoded_again(name);
    let letters = repaired.as_deref().unwrap_or(name).trim_start_matches('\'').nfkd();
    let mut text = String::with_capacity(name.len());
    let mut is_separated = false;
    for c in letters.flat_map(char::to_lowercase).filter(|c| !is_overlooked(*c)) {
        if c.is_whitespace() || matches!(c, '-' | '_' | '\u{2010}'..='\u{2015}' | '\u{2212}') {
            is_separated = true;
            continue;
        }
        // `1-12` and `11-2` differ.
        if is_separated && c.is_ascii_digit() && text.ends_with(|c: char| c.is_ascii_digit()) {
            text.push('-');
        }
        is_separated = false;
        text.push(if c.is_ascii() { c } else { latin(c) });
    }
    let text = as_number(&text).or_else(|| as_day(&text)).unwrap_or(text);
    text.replace('ß', "ss").replace('o', "0").replace('l', "1")
}

/// Returns whether a character is an accent, or has no shape.
fn is_overlooked(c: char) -> bool {
    matches!(c, '\u{ad}' | '\u{300}'..='\u{36f}' | '\u{200b}'..='\u{200f}' | '\u{feff}')
        || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{fe00}'..='\u{fe0f}')
}

fn latin(c: char) -> char {
    let mut pairs = HOMOGLYPHS.0.chars().zip(HOMOGLYPHS.1.chars());
    pairs.find(|(other, _)| *other == c).map_or(c, |(_, latin)| latin)
}

/// Spells a decimal number without the zeros that a spreadsheet drops or adds.
fn as_number(text: &str) -> Option<String> {
    let text = text.trim_prefix('+');
    let (whole, fraction) = text.split_once(['.', ',']).unwrap_or((text, "0"));
    (is_digits(whole) && is_digits(fraction))
        .then(|| format!("{}.{}", whole.trim_start_matches('0'), fraction.trim_end_matches('0')))
}

/// Spells `march1`, `mar01` and `1mar` alike: a spreadsheet turns each into a date.
fn as_day(text: &str) -> Option<String> {
    let word = text.trim_matches(|c: char| c.is_ascii_digit());
    let day: u8 = text.strip_prefix(word).or(text.strip_suffix(word))?.parse().ok()?;
    let month = MONTHS.iter().find(|month| word.len() >= 3 && month.starts_with(word))?;
    Some(format!("{month}{day}"))
}

/// Returns the spellings in which a spreadsheet saves a name, where they lose part of it. Two names
/// with such a spelling in common need not look alike.
fn damaged(name: &str) -> Vec<String> {
    if !name.is_ascii() {
        let kept = |c: char| {
            let (_, _, is_lossy) = encoding_rs::WINDOWS_1252.encode(c.encode_utf8(&mut [0; 4]));
            if is_lossy { '?' } else { c }
        };
        return vec![name.chars().map(kept).collect()];
    }
    let digits = name.trim_start_matches('0');
    if is_digits(digits) && digits.len() > DIGITS_KEPT {
        return vec![format!("{:0<width$}", &digits[..DIGITS_KEPT], width = digits.len())];
    }
    let parts: Option<Vec<usize>> = name.split(['-', '/']).map(|it| it.parse().ok()).collect();
    let day = |month: usize, day| Some(format!("{day}-{}", MONTHS.get(month.checked_sub(1)?)?));
    match *parts.unwrap_or_default() {
        [a, b] => day(a, b).into_iter().chain(day(b, a)).collect(),
        [year @ 1900..=9999, month @ 1..=12, day @ 1..=31] => vec![
            format!("{month}/{day}/{year}"),
            format!("{month:02}/{day:02}/{year}"),
            format!("{day:02}/{month:02}/{year}"),
            format!("{day:02}.{month:02}.{year}"),
        ],
        _ => Vec::new(),
    }
}
