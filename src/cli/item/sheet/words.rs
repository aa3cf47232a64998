//! Compares the words of a header or a cell with a list.
//!
//! Spaces separate the entries of a list. `-` joins two words, and `*` allows any ending.

use unicode_normalization::UnicodeNormalization;

/// Returns whether a text contains an entry of a list.
pub(super) fn has_word(text: &str, list: &str) -> bool {
    let text = format!("-{}-", words(text).join("-"));
    list.split(' ').any(|word| text.contains(format!("-{word}-").trim_end_matches("*-")))
}

/// Returns whether a whole text is an entry of a list.
pub(super) fn is_listed(text: &str, list: &str) -> bool {
    is_entry(&words(text).join("-"), list)
}

/// Returns whether each word of a text is an entry of one of the lists.
pub(super) fn has_only_words(text: &str, lists: &[&str]) -> bool {
    words(text).iter().all(|word| lists.iter().any(|list| is_entry(word, list)))
}

fn is_entry(phrase: &str, list: &str) -> bool {
    list.split(' ').any(|entry| match entry.strip_suffix('*') {
        Some(start) => phrase.starts_with(start),
        None => phrase == entry,
    })
}

/// Returns the words of a text in lower case, without digits and punctuation.
fn words(text: &str) -> Vec<String> {
    // A capital after a small letter begins a word, as in `QtyDamaged`.
    let mut spaced = String::new();
    for c in text.nfc() {
        let begins_word = c.is_uppercase() && spaced.ends_with(char::is_lowercase);
        spaced.extend(begins_word.then_some(' ').into_iter().chain([c]));
    }
    let text = spaced.to_lowercase();
    let words = text.split(|c: char| !c.is_alphabetic()).filter(|word| !word.is_empty());
    words.map(str::to_owned).collect()
}
