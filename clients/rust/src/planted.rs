//! The client's deliberate bug, which the tests must catch (`make ladder`).
//!
//! The server has the table of all such bugs. Without the feature `planted`, which no release has,
//! the hook compiles to nothing.

/// The environment variable that names the fault.
pub const VARIABLE: &str = "PLANTED_FAULT";

/// The fault that takes a refusal as final although an earlier attempt is unanswered.
pub const FORGETS_DOUBT: &str = "client-forgets-doubt";

/// Returns whether the fault of this name is enabled in this process.
pub(crate) fn planted(name: &str) -> bool {
    cfg!(feature = "planted") && std::env::var_os(VARIABLE).is_some_and(|fault| fault == name)
}
