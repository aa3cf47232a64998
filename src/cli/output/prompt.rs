//! Asks a person to confirm a step that cannot be undone. Never asks a program.

use std::io::{BufRead, IsTerminal, Read, Write};

use super::{Console, is_interactive};
use crate::CliError;

/// The longest answer that is read, in bytes: a terminal's line.
const ANSWER_BYTES_MAX: u64 = 4_096;

/// Returns whether a person can answer: stdin and stderr are terminals, and the output is not JSON.
pub(crate) fn can_prompt(console: Console) -> bool {
    !console.is_json() && std::io::stdin().is_terminal() && is_interactive()
}

/// As [`confirm`], for a loss to which a program must agree too, with `--yes`.
pub(crate) fn require_yes(console: Console, loss: &str) -> Result<(), CliError> {
    if can_prompt(console) {
        return confirm(console, &format!("{loss}. Go on?"));
    }
    Err(CliError::Usage(format!("{loss}. Nothing was changed; add --yes to go on")))
}

/// Asks for a yes if [`can_prompt`] holds.
///
/// # Errors
///
/// [`CliError::Usage`] for any other answer, and for the end of the input.
pub(crate) fn confirm(console: Console, question: &str) -> Result<(), CliError> {
    if !can_prompt(console) {
        return Ok(());
    }
    write!(std::io::stderr(), "{} [y/N] ", super::commands::complete(question))?;
    let mut answer = String::new();
    std::io::stdin().lock().take(ANSWER_BYTES_MAX).read_line(&mut answer)?;
    if ["y", "yes"].iter().any(|yes| answer.trim().eq_ignore_ascii_case(yes)) {
        return Ok(());
    }
    Err(CliError::Usage("not confirmed: nothing was changed (--yes skips the question)".to_owned()))
}
