//! A node's configuration, with the keys that [`Config`] was released with.
//!
//! [`NodeConfig`] has every key, and a `Config` converts into it.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use crate::config::{self as engine, NodeConfig};
pub use crate::config::{
    ConfigError, ConfigFault, ConfigSource, ENV_PREFIX, LogFormat, LogLevel, Switch, environment,
};

// Earlier names and paths.
pub use crate::config::{ConfigFault as Fault, ConfigSource as Origin};

/// Defines the released structs, and their conversions to and from the engine's.
macro_rules! released {
    ($(
        #[doc = $doc:literal]
        $section:ident: $Section:ident => $Engine:ident { $($key:ident: $kind:ty,)+ }
    )+) => {
        /// A node's configuration. Loading checks every bound and every constraint between keys.
        ///
        /// It lacks `http.hosts`, the keys of TLS, access control, events and traces, and every
        /// later key. Use [`NodeConfig`] to set those.
        #[derive(Debug, Clone, Default, PartialEq, Eq)]
        pub struct Config {
            $(#[doc = $doc] pub $section: $Section,)+
        }

        impl Config {
            /// Drops the keys that `Config` lacks.
            fn narrow(all: NodeConfig) -> Config {
                Config { $($section: $Section::narrow(all.$section),)+ }
            }
        }

        /// The keys that `Config` lacks get their defaults.
        impl From<Config> for NodeConfig {
            fn from(config: Config) -> NodeConfig {
                NodeConfig { $($section: config.$section.widen(),)+ ..NodeConfig::default() }
            }
        }

        $(
            #[doc = $doc]
            #[derive(Debug, Clone, PartialEq, Eq)]
            pub struct $Section {
                $(
                    #[doc = concat!(
                        "The key [`", stringify!($section), ".", stringify!($key),
                        "`](engine::", stringify!($Engine), "::", stringify!($key), ")."
                    )]
                    pub $key: $kind,
                )+
            }

            impl $Section {
                fn narrow(all: engine::$Engine) -> $Section {
                    $Section { $($key: all.$key,)+ }
                }

                fn widen(self) -> engine::$Engine {
                    engine::$Engine { $($key: self.$key,)+ ..Default::default() }
                }
            }

            impl Default for $Section {
                fn default() -> $Section {
                    $Section::narrow(Default::default())
                }
            }
        )+
    };
}

released! {
    /// Settings that are fixed for the life of the cluster.
    cluster: Cluster => ClusterSection {
        shards: u16, slots: u16, sweep_max: u32, receipt_retention_ms: u64, sold_retention_ms: u64,
    }
    /// This node.
    node: Node => NodeSection {
        data_dir: PathBuf, region: String, name: Option<String>, shard_threads: u16,
        schema_max: u16,
    }
    /// The listener for services and operators.
    http: Http => HttpSection {
        listen: SocketAddr, advertise: Option<String>, threads: u16, body_bytes_max: u64,
        header_timeout_ms: u64, body_timeout_ms: u64, idle_timeout_ms: u64, connections_max: usize,
        drain_ms: u64,
    }
    /// The listener for the other nodes, and the connections to them.
    peer: Peer => PeerSection {
        listen: SocketAddr, advertise: Option<String>, frame_bytes_max: u64, append_bytes_max: u64,
        chunk_bytes_max: u64, connections_max: usize, in_flight_max: usize, queue_max: usize,
        queue_bytes_max: u64, connect_timeout_ms: u64, handshake_timeout_ms: u64,
        chunk_timeout_ms: u64, tcp_user_timeout_ms: u64,
    }
    /// Elections and the leader lease. Must be the same on every node.
    raft: Raft => RaftSection {
        heartbeat_ms: u64, election_min_ms: u64, election_max_ms: u64, pause_after_ms: u64,
        prefer_every_ms: u64,
    }
    /// Each shard's request queue, and the batching of requests into log entries.
    batch: Batch => BatchSection {
        entry_bytes_max: u64, entries_in_flight: usize, park_max: usize, queue_max: usize,
        queue_age_ms_max: u64, finish_lane_percent: u16,
    }
    /// Stock transfers between the buckets of an item.
    stock: Stock => StockSection {
        wait_ms_max: u64, waiters_max: usize, sold_out_age_ms_max: u64, collect_every_ms: u64,
        transit_percent_max: u16,
    }
    /// The write-ahead log.
    log: Log => LogSection {
        segment_bytes: u64, memory_tail_bytes: u64, queue_max: usize, hung_ms: u64, dead_ms: u64,
        ballast_bytes: u64,
    }
    /// The wall clock. Must be the same on every node.
    clock: Clock => ClockSection {
        offset_ms_max: u64,
    }
    /// Checkpoints, which write a shard's changes to its pages.
    checkpoint: Checkpoint => CheckpointSection {
        log_bytes: u64, commands: u64, interval_ms: u64, cut_pages: usize,
    }
    /// Memory preallocation.
    memory: Memory => MemorySection {
        warm_bytes: u64, huge_pages: Switch,
    }
    /// Log messages on standard error.
    log_output: LogOutput => LogOutputSection {
        level: LogLevel, format: LogFormat,
    }
}

impl Config {
    /// Builds a configuration from TOML text, environment variables and flags (`section.key`,
    /// value), in rising priority over the defaults. Ignores variables without [`ENV_PREFIX`].
    ///
    /// **Accepts `http.hosts` and drops it**, so the node answers to every host name. Use
    /// [`NodeConfig::from_parts`] for a node that obeys every key.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] lists every fault. Any other key that `Config` lacks must have its default.
    pub fn from_parts(
        toml: Option<&str>,
        env: impl IntoIterator<Item = (String, String)>,
        flags: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Config, ConfigError> {
        Config::narrow_checked(&NodeConfig::from_parts(toml, env, flags)?)
    }

    /// Reads `file`, then builds the configuration as [`Config::from_parts`] does, which **drops
    /// `http.hosts`**. [`NodeConfig::load`] keeps every key.
    ///
    /// # Errors
    ///
    /// [`ConfigError`]: the file cannot be read, or any fault of its content.
    pub fn load(
        file: Option<&Path>,
        env: impl IntoIterator<Item = (String, String)>,
        flags: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Config, ConfigError> {
        Config::narrow_checked(&NodeConfig::load(file, env, flags)?)
    }

    /// Returns a small configuration for a test: data under `data_dir`, ports chosen by the system,
    /// a log of small segments, no ballast. It satisfies every rule.
    pub fn for_test(data_dir: impl Into<PathBuf>) -> Config {
        Config::narrow(NodeConfig::for_test(data_dir))
    }

    /// Checks the bounds and constraints of a configuration that was modified in code.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] lists every broken rule.
    pub fn validate(&self) -> Result<(), ConfigError> {
        NodeConfig::from(self.clone()).validate()
    }

    /// Renders this configuration as TOML, with each key's description, unit, bounds, default and
    /// variable. `config/holdfast.toml` is the output for the defaults.
    pub fn to_toml_documented(&self) -> String {
        NodeConfig::from(self.clone()).to_toml_documented()
    }

    /// Refuses to drop a key that was set, so that no node is left open by accident. `http.hosts`
    /// passes, because programs load the files of `config/cluster`, which set it.
    fn narrow_checked(all: &NodeConfig) -> Result<Config, ConfigError> {
        let config = Config::narrow(all.clone());
        let dropped = all.differences(&config.clone().into()).into_iter();
        let faults: Vec<_> = dropped
            .filter(|(key, _)| key != "http.hosts")
            .map(|(key, found)| ConfigFault::Invalid {
                origin: ConfigSource::File,
                key,
                found,
                rule: "its default, because only `holdfast serve` applies this key".to_owned(),
            })
            .collect();
        if faults.is_empty() { Ok(config) } else { Err(ConfigError { faults }) }
    }
}

impl Http {
    /// Returns how many threads serve HTTP: `threads`, or half of this machine's cores, at least 1.
    pub fn thread_count(&self) -> usize {
        self.clone().widen().thread_count()
    }

    /// Returns the address for clients: `advertise`, or else the listening address.
    pub fn advertised(&self) -> String {
        self.clone().widen().advertised()
    }
}

impl Peer {
    /// Returns the address for peers: `advertise`, or else the listening address.
    pub fn advertised(&self) -> String {
        self.clone().widen().advertised()
    }
}

impl Raft {
    /// Returns the leader lease in ms, which equals the maximum election timeout.
    pub fn lease_ms(&self) -> u64 {
        self.clone().widen().lease_ms()
    }
}

impl Batch {
    /// Returns the queue capacity reserved for confirm, release and extend.
    pub fn finish_lane(&self) -> usize {
        self.clone().widen().finish_lane()
    }
}
