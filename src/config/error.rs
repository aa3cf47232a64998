//! Configuration errors, and the source that each one came from.

use std::fmt;
use std::path::PathBuf;

/// Where a value came from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConfigSource {
    /// The TOML file.
    File,
    /// A variable of the environment.
    Environment,
    /// A flag of the command line.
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

/// One thing that is wrong with a configuration.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConfigFault {
    /// The file cannot be read.
    #[error("cannot read {path}: {why}")]
    Unreadable {
        /// The file as it was named.
        path: PathBuf,
        /// What the system said.
        why: String,
    },
    /// The file is not TOML.
    #[error("the file is not valid TOML: {0}")]
    Syntax(String),
    /// No such key.
    #[error("{origin} sets `{key}`, which is not a key; the nearest is `{nearest}`")]
    Unknown {
        /// Who set it.
        origin: ConfigSource,
        /// The key as it was written.
        key: String,
        /// The known key, section or variable with the nearest spelling.
        nearest: String,
    },
    /// The value has the wrong type or lies outside the key's bounds.
    #[error("{origin} sets `{key}` to {found}; it must be {rule}")]
    Invalid {
        /// Who set it.
        origin: ConfigSource,
        /// The key.
        key: String,
        /// The value as it was written.
        found: String,
        /// The rule it broke.
        rule: String,
    },
    /// The same key is named twice by one source.
    #[error("{origin} sets `{key}` twice")]
    Twice {
        /// Who set it.
        origin: ConfigSource,
        /// The key.
        key: String,
    },
    /// Values that are each right do not fit together.
    #[error("{rule} ({found})")]
    Contradiction {
        /// The rule they broke.
        rule: &'static str,
        /// The values.
        found: String,
    },
}

/// Everything that is wrong with a configuration, in the order of its sources.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigError {
    /// The faults; at least one.
    pub faults: Vec<ConfigFault>,
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the configuration is not valid")?;
        for fault in &self.faults {
            write!(f, "\n  - {fault}")?;
        }
        Ok(())
    }
}

impl std::error::Error for ConfigError {}
