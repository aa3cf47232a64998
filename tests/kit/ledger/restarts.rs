//! Cuts a ledger into pages, and loads it again.

use holdfast_ledger::{Ledger, PageKey, Settings, ShardId, Turn};

const PAGE_BYTES_MAX: usize = 16 << 10;

/// Returns all pages, sorted as a database keeps them. Dirty pages stay dirty.
pub(crate) fn pages(ledger: &mut Ledger) -> Vec<(PageKey, Vec<u8>)> {
    checkpoint(ledger, Turn::A, false)
}

/// As [`pages`], for the database of a turn, whose pages become clean if the cut `is_durable`.
pub(crate) fn checkpoint(
    ledger: &mut Ledger,
    turn: Turn,
    is_durable: bool,
) -> Vec<(PageKey, Vec<u8>)> {
    ledger.begin_cut(turn, true);
    let steps = std::iter::repeat_with(|| ledger.take_cut(64)).take_while(|it| !it.is_empty());
    let mut pages = Vec::from_iter(steps.flatten().filter_map(|(key, page)| Some((key, page?))));
    ledger.end_cut(is_durable);
    assert!(pages.iter().all(|(_, page)| page.len() <= PAGE_BYTES_MAX));
    pages.sort();
    pages
}

/// Returns the ledger that a restart would load, which must have the same digest and time.
pub(crate) fn reload(shard: ShardId, settings: &Settings, ledger: &mut Ledger) -> Ledger {
    let before = ledger.digest();
    let loaded = Ledger::load(shard, settings.clone(), pages(ledger).into_iter());
    let loaded = loaded.expect("the pages of a whole cut make a ledger");
    assert_eq!(ledger.digest(), before, "looking at a ledger must not change it");
    assert_eq!(loaded.digest(), before, "a loaded ledger has the digest that was saved");
    assert_eq!(loaded.now(), ledger.now(), "ledger time is part of the ledger");
    loaded
}
