//! Deliberate bugs that the tests must catch, enabled one at a time (`make ladder`).
//!
//! A hook beside a rule calls [`planted`] to learn whether this process breaks the rule. Without
//! the feature `planted`, which no release has, the result is a constant `false` and the hook
//! compiles to nothing. With it, the environment variable [`VARIABLE`] selects one fault for the
//! life of the process. Such a build identifies itself on stderr at the start, in `--version`, and
//! in `/readyz` (a header, and a line with `?verbose`).
//!
//! The product gains no further hook. A new bug is a patch in `tests/tools/ladder/patches`.
//!
//! The table lives in this crate because it is the lowest that has hooks.

mod table;

use std::fmt;

pub use table::Fault;

/// The environment variable that names the fault.
pub const VARIABLE: &str = "PLANTED_FAULT";

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Returns whether the fault is enabled in this process.
#[cfg(not(any(feature = "planted", test)))]
#[inline(always)]
pub const fn planted(_: Fault) -> bool {
    false
}

/// Returns whether the fault is enabled in this process.
#[cfg(any(feature = "planted", test))]
pub fn planted(fault: Fault) -> bool {
    #[cfg(test)]
    if ON_THIS_THREAD.get() == Some(fault) {
        return true;
    }
    carried() == Some(fault)
}

#[cfg(test)]
thread_local! {
    /// A fault that a unit test enables for itself, in any build.
    pub(crate) static ON_THIS_THREAD: std::cell::Cell<Option<Fault>> =
        const { std::cell::Cell::new(None) };
}

/// Returns the fault that is enabled in this process.
#[cfg(not(feature = "planted"))]
pub const fn carried() -> Option<Fault> {
    None
}

/// Returns the fault that is enabled in this process.
///
/// # Panics
///
/// If [`VARIABLE`] holds an unknown name: a typo must not pass as a run with a fault.
#[cfg(feature = "planted")]
pub fn carried() -> Option<Fault> {
    static CARRIED: std::sync::OnceLock<Option<Fault>> = std::sync::OnceLock::new();
    *CARRIED.get_or_init(|| {
        let name = std::env::var(VARIABLE).ok().filter(|name| !name.is_empty())?;
        let known = Fault::ALL.iter().copied().find(|fault| fault.name() == name);
        Some(known.unwrap_or_else(|| panic!("{VARIABLE}={name} is not a known fault")))
    })
}

/// Returns the warning that a build with the feature prints, or `None` in any other build.
pub fn confession() -> Option<String> {
    if !cfg!(feature = "planted") {
        return None;
    }
    Some(match carried() {
        Some(fault) => format!(
            "PLANTED FAULT `{fault}` ({}): this process breaks that law on purpose, for tests only",
            fault.rule()
        ),
        None => format!("built with planted faults ({VARIABLE} names none): for tests only"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_fault_has_a_name_of_its_own_and_says_which_law_it_breaks() {
        let names: std::collections::BTreeSet<&str> =
            Fault::ALL.iter().map(|fault| fault.name()).collect();
        assert_eq!(names.len(), Fault::ALL.len());
        for fault in Fault::ALL {
            assert!(fault.rule().starts_with(|c: char| c.is_ascii_digit()), "{fault}");
            assert!(fault.name().chars().all(|c| c.is_ascii_lowercase() || c == '-'), "{fault}");
        }
    }

    #[cfg(not(feature = "planted"))]
    #[test]
    fn a_build_without_the_feature_carries_nothing_whatever_the_environment_says() {
        assert_eq!((carried(), confession()), (None, None));
        assert!(Fault::ALL.iter().all(|fault| !planted(*fault)));
    }
}
