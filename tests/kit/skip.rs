//! The one way in which a test may end without having run.
//!
//! libtest knows no skip at run time and hides the output of a test that passes. A skip is
//! therefore written past its capture, and to the file that `SKIP_LOG` names, which `make` counts.

use std::fs::OpenOptions;
use std::io::Write;

/// Reports that the calling test cannot run, because this machine lacks `needs`.
///
/// # Panics
///
/// With `CI=true`, where every test must run.
pub(crate) fn skip(needs: &str) {
    let thread = std::thread::current();
    let line = format!("SKIPPED {}: it needs {needs}\n", thread.name().unwrap_or("a test"));
    let is_ci = std::env::var("CI").is_ok_and(|value| value == "true");
    assert!(!is_ci, "with CI=true no test may be skipped: {line}");
    std::io::stderr().write_all(line.as_bytes()).expect("stderr is open");
    if let Some(path) = std::env::var_os("SKIP_LOG") {
        let log = OpenOptions::new().create(true).append(true).open(path);
        log.and_then(|mut log| log.write_all(line.as_bytes())).expect("SKIP_LOG can be written");
    }
}
