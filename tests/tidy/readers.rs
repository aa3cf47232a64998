//! Rules for the manual's readers: a shop's first pages need no word of the engine, and the index
//! has every page.

use super::assert_none;
use super::project::{read, texts};

const INDEX: &str = "docs/README.md";
/// The folders of `docs/` that have pages, one for each kind of reader.
const FOLDERS: [&str; 4] = ["guides/", "operating/", "reference/", "internals/"];
/// The pages from which a new reader builds a shop.
const SHOP_PATH: [&str; 3] =
    ["docs/guides/tour.md", "docs/guides/checkout.md", "docs/guides/modelling.md"];
const ENGINE_WORDS: [&str; 6] = ["shard", "slot", "cart", "order book", "successor", "reacquire"];

/// Returns the words of the engine that a page has, also in the plural and in its examples.
fn engine_words(page: &str, text: &str) -> Vec<String> {
    let words = format!(" {text} ").to_lowercase().replace(|c: char| !c.is_alphabetic(), " ");
    let occurs =
        |word: &&str| ["", "s"].iter().any(|end| words.contains(&format!(" {word}{end} ")));
    let found = ENGINE_WORDS.into_iter().filter(occurs);
    found.map(|word| format!("{page}: a shop needs no `{word}`; link to another page")).collect()
}

fn missing_from_index(index: &str, page: &str) -> Option<String> {
    let link = page.strip_prefix("docs/")?;
    let is_missing = FOLDERS.iter().any(|folder| link.starts_with(folder))
        && !index.contains(&format!("]({link})"));
    is_missing.then(|| format!("{page}: link to it from {INDEX}"))
}

#[test]
fn shop_path_needs_no_word_of_the_engine() {
    assert_none(SHOP_PATH.into_iter().flat_map(|page| engine_words(page, &read(page))));
}

#[test]
fn word_of_the_engine_is_noticed() {
    assert_eq!(engine_words("a.md", "Shards, `/v1/order-book` and --reacquire").len(), 3);
    assert_eq!(engine_words("a.md", "Order a book in a carton.").len(), 0);
}

#[test]
fn index_has_every_page() {
    assert!(read("README.md").contains(&format!("]({INDEX})")), "the README links to no index");
    let index = read(INDEX);
    let pages = texts(|path| path.ends_with(".md"));
    assert_none(pages.iter().filter_map(|(page, _)| missing_from_index(&index, page)));
}

#[test]
fn page_outside_the_index_is_noticed() {
    assert!(missing_from_index("[a](guides/a.md)", "docs/reference/a.md").is_some());
    assert!(missing_from_index("[a](guides/a.md)", "docs/guides/a.md").is_none());
}
