//! The macros that write log lines, and the count of the lines that were lost.
//!
//! Users filter by a line's target, such as `holdfast::server::node`. The macros of `tracing` would
//! name the crate instead, as in `holdfast_server::node`.

use std::sync::atomic::{AtomicU64, Ordering};

/// Like stderr itself, the count belongs to the process and not to a node.
static LOST_LINES: AtomicU64 = AtomicU64::new(0);

/// As `tracing::error!`, with the released target.
#[macro_export]
macro_rules! error {
    ($($event:tt)+) => { $crate::log_event!(ERROR, $($event)+) };
}

/// As `tracing::warn!`, with the released target.
#[macro_export]
macro_rules! warn {
    ($($event:tt)+) => { $crate::log_event!(WARN, $($event)+) };
}

/// As `tracing::info!`, with the released target.
#[macro_export]
macro_rules! info {
    ($($event:tt)+) => { $crate::log_event!(INFO, $($event)+) };
}

/// As `tracing::debug!`, with the released target.
#[macro_export]
macro_rules! debug {
    ($($event:tt)+) => { $crate::log_event!(DEBUG, $($event)+) };
}

/// Writes one line of a level. The target is computed at compile time.
#[macro_export]
macro_rules! log_event {
    ($level:ident, $($event:tt)+) => {{
        const BYTES: [u8; module_path!().len() + 1] = $crate::logging::target_of(module_path!());
        const TARGET: &str = $crate::logging::text_of(&BYTES);
        tracing::event!(target: TARGET, tracing::Level::$level, $($event)+)
    }};
}

/// Counts lines that the process's logger has dropped or failed to write.
pub fn count_lost_lines(lines: u64) {
    LOST_LINES.fetch_add(lines, Ordering::Relaxed);
}

/// Returns the number of lines lost since the process started.
pub(crate) fn lost_lines() -> u64 {
    LOST_LINES.load(Ordering::Relaxed)
}

/// Replaces the `_` after `holdfast` by `::`. `N` is the length of the result.
///
/// # Panics
///
/// If `module` belongs to no crate `holdfast_…`, or if `N` is wrong.
pub const fn target_of<const N: usize>(module: &str) -> [u8; N] {
    const PREFIX: &[u8] = b"holdfast::";
    let Some((b"holdfast_", rest)) = module.as_bytes().split_first_chunk() else {
        panic!("only the crates of the engine use these macros");
    };
    let mut target = [0; N];
    let (head, tail) = target.split_at_mut(PREFIX.len());
    head.copy_from_slice(PREFIX);
    tail.copy_from_slice(rest);
    target
}

/// Returns a result of [`target_of`] as text.
///
/// # Panics
///
/// If the bytes are not UTF-8.
pub const fn text_of(target: &[u8]) -> &str {
    let Ok(text) = str::from_utf8(target) else { panic!("a module's path is UTF-8") };
    text
}
