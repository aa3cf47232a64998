//! The ways in which a command fails, and their exit codes.

use std::fmt::Display;
use std::path::Path;

use holdfast_client::{CallError, Problem};

use super::output::advice;

/// The reason for a non-zero exit code.
#[derive(Debug, thiserror::Error)]
pub(super) enum CliError {
    /// The cluster definitely refused the request.
    #[error("refused: {}", advice::describe(.0))]
    Refused(Problem),
    /// A law is broken, or an acknowledged hold is missing.
    #[error("{0}")]
    Broken(String),
    /// The command line, a file or a response is invalid.
    #[error("{0}")]
    Usage(String),
    /// No node could act, or the outcome is unknown.
    #[error("{0}")]
    Unavailable(String),
    /// The command completed, but its findings need attention.
    #[error("{0}")]
    Attention(String),
}

impl CliError {
    pub(super) fn exit_code(&self) -> u8 {
        match self {
            CliError::Refused(_) | CliError::Broken(_) => 1,
            CliError::Usage(_) => 2,
            CliError::Unavailable(_) => 3,
            CliError::Attention(_) => 4,
        }
    }

    /// Reports a file that cannot be read, parsed or written.
    pub(super) fn file(path: &Path, error: impl Display) -> CliError {
        CliError::Usage(format!("{}: {error}", path.display()))
    }

    /// Reports an unknown outcome, with the key that makes a retry safe.
    pub(super) fn unknown(key: &str, last: &str) -> CliError {
        let key = advice::shell_quote(key);
        CliError::Unavailable(format!(
            "the outcome is unknown: {last}\nIt may still take effect. \
             Run the same command again with --key {key}"
        ))
    }
}

/// Returns the cause in a usage error, without its label and the hints after it. clap offers the
/// cause only as text; `usage_errors_are_cut_down_to_their_cause` fails if that text changes.
pub(super) fn usage_cause(error: &clap::Error) -> Option<String> {
    let text = error.render().to_string();
    let cause = text.strip_prefix("error: ")?;
    let hints = ["\n\nUsage:", "\n\nFor more information"].map(|hint| cause.find(hint));
    Some(cause[..hints.into_iter().flatten().min().unwrap_or(cause.len())].trim().to_owned())
}

impl From<CallError> for CliError {
    fn from(error: CallError) -> CliError {
        match error {
            CallError::Refused(problem) => CliError::Refused(problem),
            CallError::Invalid(message) => CliError::Usage(message),
            CallError::Unavailable(_) => CliError::Unavailable(error.to_string()),
            CallError::Unknown { key: Some(key), last } => CliError::unknown(&key, &last),
            CallError::Unknown { key: None, .. } => CliError::Unavailable(format!(
                "{error}\nIt may still take effect. Run the same command again: it is safe to \
                 repeat"
            )),
        }
    }
}

impl From<std::io::Error> for CliError {
    fn from(error: std::io::Error) -> CliError {
        CliError::Usage(error.to_string())
    }
}
