//! Configuration errors, and the source that each one came from.

use std::fmt;
use std::path::PathBuf;

/// The source of a configuration value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConfigSource {
    /// The TOML file.
    File,
    /// An environment variable.
    Environment,
    /// A command-line flag.
    Flag,
}

impl fmt::Display for ConfigSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ConfigSource::File => "the file",
            ConfigSource::Environment => "the environment",
            ConfigSource::Flag => "a flag",
        })
    }
}

/// One error in a configuration.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConfigFault {
    /// The file cannot be read.
    #[error("cannot read {path}: {why}")]
    Unreadable {
        /// The path as given.
        path: PathBuf,
        /// The operating system's error.
        why: String,
    },
    /// The file is not TOML.
    #[error("the file is not valid TOML: {0}")]
    Syntax(String),
    /// No such key.
    #[error("{origin} sets `{key}`, which is not a key; the nearest is `{nearest}`")]
    Unknown {
        /// The source that set the key.
        origin: ConfigSource,
        /// The key as it was written.
        key: String,
        /// The known key, section or variable with the nearest spelling.
        nearest: String,
    },
    /// The value has the wrong type or lies outside the key's bounds.
    #[error("{origin} sets `{key}` to {found}; it must be {rule}")]
    Invalid {
        /// The source that set the key.
        origin: ConfigSource,
        /// The key.
        key: String,
        /// The value as it was written.
        found: String,
        /// The rule it broke.
        rule: String,
    },
    /// One source sets the same key twice.
    #[error("{origin} sets `{key}` twice")]
    Twice {
        /// The source that set the key.
        origin: ConfigSource,
        /// The key.
        key: String,
    },
    /// Individually valid values conflict.
    #[error("{rule} ({found})")]
    Contradiction {
        /// The rule they broke.
        rule: &'static str,
        /// The values.
        found: String,
    },
}

/// All errors in a configuration, in the order of their sources.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the configuration is not valid{}", bullet_list(.faults))]
pub struct ConfigError {
    /// The faults; at least one.
    pub faults: Vec<ConfigFault>,
}

fn bullet_list(faults: &[ConfigFault]) -> String {
    faults.iter().map(|fault| format!("\n  - {fault}")).collect()
}
