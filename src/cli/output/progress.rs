//! Progress displays on stderr. They appear only on a terminal, and are cleared when dropped.

use std::time::Duration;

use holdfast_server::offline::volumes::VolumeProgress;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use super::is_interactive;

/// The interval between redraws of a spinner.
const TICK: Duration = Duration::from_millis(120);

/// Shows a spinner for work of unknown length.
pub(crate) fn spinner(message: impl Into<String>) -> ProgressBar {
    let bar = styled(None, "{spinner:.cyan} {msg}", message.into());
    if is_interactive() {
        bar.enable_steady_tick(TICK);
    }
    bar
}

/// Shows the passes over a history after a spinner's message, for as long as that spinner exists.
pub(crate) fn volumes(spinner: &ProgressBar) -> VolumeProgress {
    let message = spinner.message();
    let spinner = spinner.downgrade();
    VolumeProgress::new(move |pass| {
        if let Some(spinner) = spinner.upgrade() {
            spinner.set_message(format!("{message}: {pass}"));
        }
    })
}

/// Shows a bar for work of `length` steps.
pub(crate) fn bar(length: u64, message: impl Into<String>) -> ProgressBar {
    styled(Some(length), "{bar:32.cyan/dim} {pos}/{len}  {msg}", message.into())
}

/// Shows a bar for work on `length` bytes.
pub(crate) fn bytes(length: u64, message: impl Into<String>) -> ProgressBar {
    styled(Some(length), "{bar:32.cyan/dim} {bytes}/{total_bytes}  {msg}", message.into())
}

fn styled(length: Option<u64>, template: &str, message: String) -> ProgressBar {
    let style = ProgressStyle::with_template(template).expect("the template is constant");
    // This target hides itself when stderr is not a terminal.
    let bar = ProgressBar::with_draw_target(length, ProgressDrawTarget::stderr());
    bar.with_style(style).with_message(message)
}
