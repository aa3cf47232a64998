//! The second table of planted faults, and the list of both tables.
//!
//! [`Fault`] is released and gains no variants, so every new fault is a [`Bug`]. This module is
//! public only for the ladder and the tests, and promises nothing.

use std::fmt;

use super::Fault;

faults! {
    /// A deliberate bug. Its hook calls [`Bug::is_planted`].
    #[non_exhaustive]
    Bug:
    // State that is derived at load.

    // Leadership that returns to a process.

    // Guards and limits at every door.

    // The states between the writes of one command.

    // Waiting lists, draws and webhooks under faults.

    // Features that meet.

    // The partition suite.
    Placeholder "placeholder" "1: keeps the table from being empty",
}

impl Bug {
    /// Returns whether the bug is enabled in this process.
    #[inline(always)]
    pub fn is_planted(self) -> bool {
        selected().is_some_and(|fault| fault.name == self.name())
    }
}

/// A fault of either table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NamedFault {
    /// The name that selects the fault.
    pub name: &'static str,
    /// The number of the broken law and a description of the bug.
    pub rule: &'static str,
}

impl fmt::Display for NamedFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name)
    }
}

/// Lists the faults of both tables.
pub fn all() -> impl Iterator<Item = NamedFault> {
    let faults = Fault::ALL.iter().map(|fault| (fault.name(), fault.rule()));
    let bugs = Bug::ALL.iter().map(|bug| (bug.name(), bug.rule()));
    faults.chain(bugs).map(|(name, rule)| NamedFault { name, rule })
}

/// Returns the fault that is enabled in this process.
#[cfg(not(feature = "planted"))]
#[inline(always)]
pub const fn selected() -> Option<NamedFault> {
    None
}

/// Returns the fault that is enabled in this process.
///
/// # Panics
///
/// If [`VARIABLE`](super::VARIABLE) holds an unknown name: a typo must not pass as a run with a
/// fault.
#[cfg(feature = "planted")]
pub fn selected() -> Option<NamedFault> {
    use super::VARIABLE;
    static SELECTED: std::sync::OnceLock<Option<NamedFault>> = std::sync::OnceLock::new();
    *SELECTED.get_or_init(|| {
        let name = std::env::var(VARIABLE).ok().filter(|name| !name.is_empty())?;
        let known = all().find(|fault| fault.name == name);
        Some(known.unwrap_or_else(|| panic!("{VARIABLE}={name} is not a known fault")))
    })
}
