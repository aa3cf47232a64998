//! The suite's halls: one section, in rows of ten seats that are numbered throughout.

use serde_json::{Value as Json, json};

pub(crate) const SECTION: &str = "a";
const ROW_SEATS: u64 = 10;

/// Returns the id of a seat, counted from 0.
pub(crate) fn seat(number: u64) -> String {
    format!("{SECTION}.{}.{number}", number / ROW_SEATS)
}

/// Returns the section of a hall. `seats` is a multiple of ten.
pub(crate) fn section(seats: u64) -> Json {
    let row = |row: u64| {
        let first = row * ROW_SEATS;
        json!({"row": row.to_string(), "numbers": [first, first + ROW_SEATS - 1]})
    };
    json!({"rows": (0..seats / ROW_SEATS).map(row).collect::<Json>()})
}

/// Returns whether the seats follow one another in one row.
pub(crate) fn are_adjacent(seats: &[String]) -> bool {
    let right_of = |seat: &str| {
        let (row, number) = seat.rsplit_once('.')?;
        Some(format!("{row}.{}", number.parse::<u64>().ok()? + 1))
    };
    seats.windows(2).all(|pair| right_of(&pair[0]).as_ref() == Some(&pair[1]))
}

/// Decodes a section's map to one letter a seat: free, held, sold or blocked. Padding is free.
pub(crate) fn decode_map(base64url: &str) -> Option<String> {
    const DIGITS: &str = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let mut letters = String::new();
    for digit in base64url.chars() {
        let bits = DIGITS.find(digit)?;
        letters.extend([4, 2, 0].map(|shift| ['f', 'h', 's', 'b'][(bits >> shift) & 3]));
    }
    Some(letters)
}
