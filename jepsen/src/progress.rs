//! The progress display: a bar on a terminal, periodic lines elsewhere.

use std::io::IsTerminal;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};

use crate::recorder::Recorder;

/// The interval between lines without a terminal.
const LINE_EVERY: Duration = Duration::from_secs(15);

/// Shows progress until the future is dropped.
pub(crate) async fn show(
    recorder: Arc<Recorder>,
    now: Arc<Mutex<String>>,
    whole: Duration,
    quiet: bool,
) {
    if quiet {
        return std::future::pending().await;
    }
    let terminal = std::io::stderr().is_terminal();
    let bar = ProgressBar::new(whole.as_secs());
    let style = ProgressStyle::with_template("{elapsed_precise} [{bar:28}] {wide_msg}");
    bar.set_style(style.expect("a valid template"));
    let began = Instant::now();
    let mut printed_at = Instant::now();
    loop {
        let counts = recorder.counts();
        let doing = now.lock().expect("the lock is not poisoned").clone();
        let text = format!(
            "{} ops: {} ok, {} refused, {} unknown; {} faults; {doing}",
            counts.invoked, counts.ok, counts.fail, counts.info, counts.faults
        );
        if terminal {
            bar.set_position(began.elapsed().as_secs());
            bar.set_message(text);
        } else if printed_at.elapsed() > LINE_EVERY {
            printed_at = Instant::now();
            eprintln!("{:>4} s  {text}", began.elapsed().as_secs());
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}
