//! A node's configuration.

pub use crate::server::config::{
    Batch, Checkpoint, Cluster, Config, ConfigError, ConfigFault, ConfigSource, ENV_PREFIX, Http,
    Log, LogFormat, LogLevel, LogOutput, Memory, Node, Peer, Raft, Switch, environment,
};

// Earlier names and paths.
pub use crate::server::config::{ConfigFault as Fault, ConfigSource as Origin};
