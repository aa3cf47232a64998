//! Tells the allocator how to treat memory, which it hears only as a process starts.
//!
//! mimalloc reads its options from the environment before `main`: a process that was started
//! without them starts itself once more, under the same process id. Where that is not possible it
//! goes on as it is: only time is lost.

use std::os::unix::process::CommandExt;
use std::process::Command;

use crate::config::{Config, Switch};

/// Whether memory is asked for in pages of 2 MiB.
const HUGE_PAGES: &str = "MIMALLOC_ALLOW_LARGE_OS_PAGES";
/// How long free memory is kept, in ms; -1 is for ever.
const PURGE_DELAY_MS: &str = "MIMALLOC_PURGE_DELAY";
/// Set for the process that was started once more. One that runs with more rights than its caller
/// (a file with capabilities) may get its environment taken away, and would start itself for ever.
const REEXECUTED: &str = "_HOLDFAST_ASKED_ALLOCATOR";
/// The system's word on transparent huge pages, the valid one in brackets.
const THP_SETTING: &str = "/sys/kernel/mm/transparent_hugepage/enabled";

/// Starts this process once more with what its configuration asks of the allocator, unless the
/// environment says all of it already. Must come before any thread or file.
pub(super) fn configure(config: &Config) {
    let system = std::fs::read_to_string(THP_SETTING).unwrap_or_default();
    let huge = config.memory.huge_pages == Switch::On && gives_huge_pages(&system);
    let mut options = options(huge, config.memory.warm_bytes > 0);
    options.retain(|(option, _)| std::env::var_os(option).is_none());
    if options.is_empty() || std::env::var_os(REEXECUTED).is_some() {
        return;
    }
    let Ok(this) = std::env::current_exe() else { return };
    let mut again = Command::new(this);
    again.args(std::env::args_os().skip(1)).env(REEXECUTED, "1").envs(options);
    // It returns only when it failed.
    eprintln!("holdfast: goes on with the allocator's defaults: {}", again.exec());
}

/// The allocator's options for `huge` pages and for memory that was touched ahead of its use.
fn options(huge: bool, warm: bool) -> Vec<(&'static str, &'static str)> {
    let mut options = Vec::new();
    if huge {
        options.push((HUGE_PAGES, "1"));
    }
    // The first touch of memory costs most of what using it does, and a large page that is given
    // back in part is large no more. What was touched at the start is never given back.
    match (warm, huge) {
        (true, _) => options.push((PURGE_DELAY_MS, "-1")),
        (false, true) => options.push((PURGE_DELAY_MS, "10000")),
        (false, false) => {}
    }
    options
}

/// Whether the system gives huge pages to whoever asks.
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
