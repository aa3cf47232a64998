//! Progress on stderr, for people only: nothing is drawn when stderr is not a terminal.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use super::is_interactive;

/// How often a moving display is drawn anew.
const TICK: Duration = Duration::from_millis(120);

/// Shows that something of unknown length goes on.
pub(in crate::cli) fn spinner(message: impl Into<String>) -> ProgressBar {
    let bar = hide_unless_interactive(ProgressBar::no_length());
    bar.set_style(
        ProgressStyle::with_template("{spinner:.cyan} {msg}").expect("the template is constant"),
    );
    bar.set_message(message.into());
    if is_interactive() {
        bar.enable_steady_tick(TICK);
    }
    bar
}

/// Shows how much of a known length is done.
pub(in crate::cli) fn bar(length: u64, message: impl Into<String>) -> ProgressBar {
    let bar = hide_unless_interactive(ProgressBar::new(length));
    bar.set_style(
        ProgressStyle::with_template("{bar:32.cyan/dim} {pos}/{len}  {msg}")
            .expect("the template is constant"),
    );
    bar.set_message(message.into());
    bar
}

fn hide_unless_interactive(bar: ProgressBar) -> ProgressBar {
    if !is_interactive() {
        bar.set_draw_target(ProgressDrawTarget::hidden());
    }
    bar
}
