//! Applies the memory configuration to the allocator.
//!
//! mimalloc reads its options from the environment before `main`, so the process re-executes itself
//! with them, keeping its process id. If that fails it continues with the defaults, which only
//! costs speed.

use std::os::unix::process::CommandExt;
use std::process::Command;

use holdfast_server::config::{NodeConfig, Switch};

/// Enables 2 MiB pages.
const HUGE_PAGES: &str = "MIMALLOC_ALLOW_LARGE_OS_PAGES";
/// How long freed memory is kept, in ms; -1 keeps it indefinitely.
const PURGE_DELAY_MS: &str = "MIMALLOC_PURGE_DELAY";
/// Marks the re-executed process. A privileged binary (file capabilities) may lose the options from
/// its environment, and would otherwise re-execute endlessly.
const REEXECUTED: &str = "_HOLDFAST_ASKED_ALLOCATOR";
/// The kernel's transparent huge page modes, with the active one in brackets.
const THP_SETTING: &str = "/sys/kernel/mm/transparent_hugepage/enabled";

/// Re-executes the process with the configured allocator options, unless the environment already
/// sets them. Must run before any thread is started or file is opened.
///
/// # Errors
///
/// If the process cannot re-execute itself. It can continue with the defaults.
pub(super) fn configure(config: &NodeConfig) -> std::io::Result<()> {
    let system = std::fs::read_to_string(THP_SETTING).unwrap_or_default();
    let huge = config.memory.huge_pages == Switch::On && gives_huge_pages(&system);
    let mut options = options(huge, config.memory.warm_bytes > 0);
    options.retain(|(option, _)| std::env::var_os(option).is_none());
    if options.is_empty() || std::env::var_os(REEXECUTED).is_some() {
        return Ok(());
    }
    let Ok(this) = std::env::current_exe() else { return Ok(()) };
    let mut again = Command::new(this);
    again.args(std::env::args_os().skip(1)).env(REEXECUTED, "1").envs(options);
    // `exec` returns only on failure.
    Err(again.exec())
}

/// Returns the allocator options for `huge` pages and for `warm` (pre-faulted) memory.
fn options(huge: bool, warm: bool) -> Vec<(&'static str, &'static str)> {
    let mut options = Vec::new();
    if huge {
        options.push((HUGE_PAGES, "1"));
    }
    // Page faults dominate the cost of new memory, and releasing part of a huge page splits it.
    // Pre-faulted memory is never released.
    match (warm, huge) {
        (true, _) => options.push((PURGE_DELAY_MS, "-1")),
        (false, true) => options.push((PURGE_DELAY_MS, "10000")),
        (false, false) => {}
    }
    options
}

fn gives_huge_pages(system: &str) -> bool {
    system.contains("[madvise]") || system.contains("[always]")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn huge_pages_are_asked_for_where_the_system_gives_them() {
        assert!(gives_huge_pages("always [madvise] never\n"));
        assert!(gives_huge_pages("[always] madvise never"));
        assert!(!gives_huge_pages("always madvise [never]") && !gives_huge_pages(""));
    }

    #[test]
    fn memory_that_was_touched_at_the_start_is_never_given_back() {
        assert!(options(false, false).is_empty());
        assert_eq!(options(false, true), [(PURGE_DELAY_MS, "-1")]);
        assert_eq!(options(true, true), [(HUGE_PAGES, "1"), (PURGE_DELAY_MS, "-1")]);
        assert_eq!(options(true, false), [(HUGE_PAGES, "1"), (PURGE_DELAY_MS, "10000")]);
    }
}
