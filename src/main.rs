//! The `holdfast` binary: parses the command line and runs one subcommand.

#![cfg_attr(not(test), deny(clippy::disallowed_methods))]

use std::process::ExitCode;

/// Requests allocate on one thread and free on another, which often takes a lock in system
/// allocators. glibc's allocator also uses huge pages for only one thread.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    holdfast::cli::run(std::env::args_os().collect())
}
