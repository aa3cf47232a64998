//! The sizes of random searches.

pub(crate) fn number_from_environment(name: &str, otherwise: u64) -> u64 {
    std::env::var(name).map_or(otherwise, |text| text.parse().expect("a number"))
}

/// Returns how many cases a search runs. `LAWS_CASES` replaces the `usual` number.
pub(crate) fn cases(usual: u64) -> u64 {
    number_from_environment("LAWS_CASES", usual)
}

/// As [`cases`], for a long search. Without `FULL=1`, `make` runs `LAWS_PERCENT` of it.
pub(crate) fn share_of(all: u64) -> u64 {
    cases((all * number_from_environment("LAWS_PERCENT", 100)).div_ceil(100))
}
