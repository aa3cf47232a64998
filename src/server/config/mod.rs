//! A node's configuration: builds a validated [`NodeConfig`] from a TOML file, the environment and
//! flags.
//!
//! The table in `config/keys.rs` generates the structs, the parser, the variable names and
//! `config/holdfast.toml`. Later sources override earlier ones: defaults, file, environment, flags.
//! All errors are reported together. An unknown key's error names the nearest known key, and an
//! invalid value's error states the rule.
//!
//! The key `http.body_bytes_max` has the variable `HOLDFAST_HTTP__BODY_BYTES_MAX`, which may also
//! be written `HOLDFAST_HTTP_BODY_BYTES_MAX`.
//!
//! Only [`NodeConfig::load`] touches a file.

mod constraints;
mod error;
pub mod keys;
mod rule;

use holdfast_client::collect::CollectTree;
use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};

use constraints::contradictions;
pub use error::{ConfigError, ConfigFault, ConfigSource};
pub use keys::*;
use keys::{ConfigKey, KEYS, SECTIONS};
pub(crate) use rule::is_authority;
use rule::{Value, ValueRule};

/// The prefix of Holdfast's environment variables.
pub const ENV_PREFIX: &str = "HOLDFAST_";

/// Variables with the prefix that belong to the command line and are not configuration keys.
const CLI_VARIABLES: [&str; 8] = [
    "HOLDFAST_URL",
    "HOLDFAST_CONFIG",
    "HOLDFAST_TENANT",
    "HOLDFAST_TOKEN_FILE",
    "HOLDFAST_CA",
    "HOLDFAST_SEED",
    "HOLDFAST_JOIN_TOKEN",
    "HOLDFAST_STOP_DELAY_MS",
];

/// Returns the environment variables that start with [`ENV_PREFIX`], for
/// [`NodeConfig::from_parts`]. Invalid Unicode is replaced, which leaves the refusal to the key's
/// rule.
pub fn environment() -> Vec<(String, String)> {
    let text = |os: std::ffi::OsString| os.to_string_lossy().into_owned();
    let ours = |name: &std::ffi::OsStr| name.to_string_lossy().starts_with(ENV_PREFIX);
    let all = std::env::vars_os().filter(|(name, _)| ours(name));
    all.map(|(name, value)| (text(name), text(value))).collect()
}

impl NodeConfig {
    /// Builds a configuration from TOML text, environment variables and flags (`section.key`,
    /// value), in rising priority over the defaults. Ignores variables without [`ENV_PREFIX`].
    ///
    /// # Errors
    ///
    /// [`ConfigError`] lists every fault.
    pub fn from_parts(
        toml: Option<&str>,
        env: impl IntoIterator<Item = (String, String)>,
        flags: impl IntoIterator<Item = (String, String)>,
    ) -> Result<NodeConfig, ConfigError> {
        let mut loader = ConfigLoader::default();
        if let Some(text) = toml {
            loader.read_file(text);
        }
        loader.read_environment(env);
        for (name, text) in flags {
            match KEYS.iter().find(|key| key.path() == name) {
                Some(key) => loader.set(key, key.rule.parse(&text), ConfigSource::Flag),
                None => loader.faults.push(unknown(ConfigSource::Flag, &name)),
            }
        }
        let ConfigLoader { config, faults } = loader;
        let faults = if faults.is_empty() { contradictions(&config) } else { faults };
        if faults.is_empty() { Ok(config) } else { Err(ConfigError { faults }) }
    }

    /// Reads `file`, then builds the configuration as [`NodeConfig::from_parts`] does.
    ///
    /// # Errors
    ///
    /// [`ConfigError`]: the file cannot be read, or any fault of its content.
    pub fn load(
        file: Option<&Path>,
        env: impl IntoIterator<Item = (String, String)>,
        flags: impl IntoIterator<Item = (String, String)>,
    ) -> Result<NodeConfig, ConfigError> {
        let Some(path) = file else { return NodeConfig::from_parts(None, env, flags) };
        let text = std::fs::read_to_string(path).map_err(|error| ConfigError {
            faults: vec![ConfigFault::Unreadable { path: path.to_owned(), why: error.to_string() }],
        })?;
        NodeConfig::from_parts(Some(&text), env, flags)
    }

    /// Returns a small configuration for a test: data under `data_dir`, ports chosen by the system,
    /// a log of small segments, no ballast. It satisfies every rule.
    pub fn for_test(data_dir: impl Into<PathBuf>) -> NodeConfig {
        let mut config = NodeConfig::default();
        config.node.data_dir = data_dir.into();
        config.http.listen.set_port(0);
        config.http.threads = 1;
        config.peer.listen.set_port(0);
        config.log.segment_bytes = 4 << 20;
        config.log.memory_tail_bytes = 4 << 20;
        config.log.ballast_bytes = 0;
        config
    }

    /// Checks the bounds and constraints of a configuration that was modified in code.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] lists every broken rule.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let mut faults = Vec::new();
        for key in KEYS {
            let value = (key.get)(self);
            if !key.rule.allows(&value) {
                let found = value.to_string();
                let rule = key.rule.to_string();
                let key = key.path();
                faults.push(ConfigFault::Invalid { origin: ConfigSource::Flag, key, found, rule });
            }
        }
        faults.extend(contradictions(self));
        if faults.is_empty() { Ok(()) } else { Err(ConfigError { faults }) }
    }

    /// Renders this configuration as TOML, with each key's description, unit, bounds, default and
    /// variable. `config/holdfast.toml` is the output for the defaults.
    pub fn to_toml_documented(&self) -> String {
        let defaults = NodeConfig::default();
        let mut text = String::from(FILE_HEAD);
        for (section, docs) in SECTIONS {
            text += &format!("\n{}[{section}]\n", comment(docs));
            for key in KEYS.iter().filter(|key| key.section == *section) {
                let rule = key.rule;
                let unit = key.unit();
                let default = (key.get)(&defaults);
                text += &format!("\n{}# {rule}{unit} · default {default}\n", comment(key.docs));
                let value = (key.get)(self);
                // This default rises with the build, and a copy of the file must not hold it back.
                let off = if key.name == "schema_max" && value == default { "# " } else { "" };
                text += &format!("# {}\n{off}{} = {value}\n", key.variable(), key.name);
            }
        }
        text
    }
}

const FILE_HEAD: &str = "\
# Every configuration key of a Holdfast node, with its default. Generated by
# `Config::default().to_toml_documented()`; a test keeps this file up to date.
#
# Each key can also be set by the environment variable in its comment, or by the flag
# `--set section.key=value`. Flags override variables, and variables override the file. Durations
# are whole milliseconds and sizes are whole bytes. Unknown keys are errors. A file needs only the
# keys that it changes.
";

fn comment(lines: &[&str]) -> String {
    lines.iter().flat_map(|line| ["#", line.trim_end(), "\n"]).collect()
}

impl HttpSection {
    /// Returns how many threads serve HTTP: `threads`, or half of this machine's cores, at least 1.
    pub fn thread_count(&self) -> usize {
        if self.threads > 0 {
            return usize::from(self.threads);
        }
        let cores = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
        (cores / 2).max(1)
    }

    /// Returns the address of the probes' port, if there is one.
    pub(crate) fn probe_listen(&self) -> Option<std::net::SocketAddr> {
        (self.probe_port != 0).then(|| (self.listen.ip(), self.probe_port).into())
    }

    /// Returns the address for clients: `advertise`, or else the listening address.
    pub fn advertised(&self) -> String {
        self.advertise.clone().unwrap_or_else(|| self.listen.to_string())
    }
}

impl PeerSection {
    /// Returns the address for peers: `advertise`, or else the listening address.
    pub fn advertised(&self) -> String {
        self.advertise.clone().unwrap_or_else(|| self.listen.to_string())
    }
}

impl RaftSection {
    /// Returns the leader lease in ms. In openraft it equals the maximum election timeout: a
    /// follower refuses other candidates for that long after the leader's last message.
    pub(crate) fn lease_ms(&self) -> u64 {
        self.election_max_ms
    }
}

impl BatchSection {
    /// Returns the queue capacity reserved for confirm, release and extend.
    pub fn finish_lane(&self) -> usize {
        self.queue_max * usize::from(self.finish_lane_percent) / 100
    }
}

impl ConfigKey {
    /// Returns `section.name`.
    fn path(&self) -> String {
        format!("{}.{}", self.section, self.name)
    }

    /// Returns the documented spelling of the key's environment variable.
    fn variable(&self) -> String {
        format!("{ENV_PREFIX}{}__{}", self.section, self.name).to_uppercase()
    }

    fn is_named_by(&self, variable: &str) -> bool {
        variable == self.variable()
            || variable == format!("{ENV_PREFIX}{}_{}", self.section, self.name).to_uppercase()
    }

    /// Returns the unit implied by the key's name, for display.
    fn unit(&self) -> &'static str {
        match () {
            () if !matches!(self.rule, ValueRule::Integer { .. }) => "",
            () if self.name.ends_with("_ms") || self.name.contains("_ms_") => " ms",
            () if self.name.ends_with("_percent") => " %",
            () if self.name.contains("bytes") => " bytes",
            () => "",
        }
    }
}

/// Applies one source after another, and collects their faults.
#[derive(Default)]
struct ConfigLoader {
    config: NodeConfig,
    faults: Vec<ConfigFault>,
}

impl ConfigLoader {
    /// Sets a key. An `Err` holds a value of a wrong type, as it was written.
    fn set(&mut self, key: &ConfigKey, value: Result<Value, String>, origin: ConfigSource) {
        let found = match value {
            Ok(value) if key.rule.allows(&value) && (key.set)(&mut self.config, &value) => return,
            Ok(value) => value.to_string(),
            Err(found) => found,
        };
        let rule = format!("{}{}", key.rule, key.unit());
        self.faults.push(ConfigFault::Invalid { origin, key: key.path(), found, rule });
    }

    fn read_file(&mut self, text: &str) {
        let origin = ConfigSource::File;
        let table = toml::from_str::<toml::Table>(text).unwrap_or_else(|error| {
            self.faults.push(ConfigFault::Syntax(error.to_string().trim_end().to_owned()));
            toml::Table::new()
        });
        for (section, content) in table {
            let is_known = SECTIONS.iter().any(|(name, _)| *name == section);
            let Some(keys) = content.as_table().filter(|_| is_known) else {
                self.faults.push(unknown(origin, &section));
                continue;
            };
            for (name, value) in keys {
                match KEYS.iter().find(|key| key.section == section && key.name == name) {
                    Some(key) => self.set(key, Value::from_toml(value), origin),
                    None => self.faults.push(unknown(origin, &format!("{section}.{name}"))),
                }
            }
        }
    }

    fn read_environment(&mut self, env: impl IntoIterator<Item = (String, String)>) {
        let ours: BTreeMap<String, String> = env
            .into_iter()
            .filter(|(name, text)| name.starts_with(ENV_PREFIX) && !is_foreign_variable(name, text))
            .collect_tree();
        let origin = ConfigSource::Environment;
        let mut seen = Vec::new();
        for (variable, text) in ours {
            let Some(key) = KEYS.iter().find(|key| key.is_named_by(&variable)) else {
                self.faults.push(unknown(origin, &variable));
                continue;
            };
            if seen.contains(&key.path()) {
                self.faults.push(ConfigFault::Twice { origin, key: key.path() });
            }
            seen.push(key.path());
            self.set(key, key.rule.parse(&text), origin);
        }
    }
}

/// Returns whether a variable belongs to the command line, or is one that Kubernetes injects for a
/// service named `holdfast…`.
fn is_foreign_variable(name: &str, text: &str) -> bool {
    CLI_VARIABLES.contains(&name)
        || name.contains("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
        || (name.ends_with("_PORT") && text.contains("://"))
        || name.split_once("_PORT_").is_some_and(|(_, rest)| rest.starts_with(char::is_numeric))
}

fn unknown(origin: ConfigSource, key: &str) -> ConfigFault {
    let known: Vec<String> = match origin {
        ConfigSource::Environment => KEYS.iter().map(ConfigKey::variable).collect(),
        ConfigSource::File if !key.contains('.') => {
            SECTIONS.iter().map(|(name, _)| (*name).to_owned()).collect()
        }
        ConfigSource::File | ConfigSource::Flag => KEYS.iter().map(ConfigKey::path).collect(),
    };
    // Bounds the cost of a very long key.
    let prefix: String = key.chars().take(100).collect();
    let nearest = known
        .into_iter()
        .min_by_key(|candidate| strsim::levenshtein(candidate, &prefix))
        .expect("the table of keys is not empty");
    ConfigFault::Unknown { origin, key: key.to_owned(), nearest }
}
