//! Asks a person to confirm a step that cannot be undone. A script must pass `--yes` instead.

use std::io::{BufRead, IsTerminal, Read, Write};

use super::{Console, is_interactive};
use crate::CliError;

/// The longest answer that is read, in bytes: a terminal's line.
const ANSWER_BYTES_MAX: u64 = 4_096;

/// Returns whether a person can answer: stdin and stderr are terminals, and the output is not JSON.
fn can_prompt(console: Console) -> bool {
    !console.is_json() && std::io::stdin().is_terminal() && is_interactive()
}

/// Refuses a script's command if it would reach [`confirm`], so that it need not do its work first.
pub(crate) fn require_terminal(console: Console, question: &str) -> Result<(), CliError> {
    if can_prompt(console) {
        return Ok(());
    }
    Err(CliError::Usage(format!("{question} Nothing was changed: in a script, add --yes")))
}

/// Asks for a yes.
///
/// # Errors
///
/// [`CliError::Usage`] for any other answer, for the end of the input, and if nobody can answer.
pub(crate) fn confirm(console: Console, question: &str) -> Result<(), CliError> {
    require_terminal(console, question)?;
    write!(std::io::stderr(), "{} [y/N] ", super::commands::complete(question))?;
    let mut answer = String::new();
    std::io::stdin().lock().take(ANSWER_BYTES_MAX).read_line(&mut answer)?;
    if ["y", "yes"].iter().any(|yes| answer.trim().eq_ignore_ascii_case(yes)) {
        return Ok(());
    }
    Err(CliError::Usage("not confirmed: nothing was changed (--yes skips the question)".to_owned()))
}
