//! The settings of a client, and their defaults.

use std::time::Duration;

/// The addresses, timeouts and backoff of a client.
#[derive(Debug, Clone)]
pub struct ClientConfig {
    /// Base URLs of the nodes, `http://host:port` or `https://host:port`; at least one.
    pub nodes: Vec<String>,
    /// The tenant, sent as `Holdfast-Tenant`; the server's default when absent.
    pub tenant: Option<String>,
    /// The total time for an operation without an explicit deadline.
    pub operation_within: Duration,
    /// The time for one attempt before the client tries the next node.
    pub attempt_within: Duration,
    /// How long to keep trying while no node has accepted a connection. The operation's deadline
    /// still applies.
    pub unreachable_within: Duration,
    /// The upper bound of the first pause between attempts. It doubles with each attempt. After
    /// an attempt without any answer, the pause is at least five to ten times as long.
    pub backoff_first: Duration,
    /// The upper bound of a pause between attempts. While the client's budget for retries is
    /// empty, a pause is two to four times as long.
    pub backoff_max: Duration,
    /// Makes keys and pauses repeatable (simulator, tests); random when absent.
    pub seed: Option<u64>,
}

impl ClientConfig {
    /// Returns the defaults for these nodes: 10 s per operation, 2 s per attempt, and a backoff
    /// that grows from 10 ms to 500 ms.
    pub fn new<I, S>(nodes: I) -> ClientConfig
    where
        I: IntoIterator<Item = S>,
        S: Into<String>,
    {
        ClientConfig {
            nodes: nodes.into_iter().map(Into::into).collect(),
            tenant: None,
            operation_within: Duration::from_secs(10),
            attempt_within: Duration::from_secs(2),
            unreachable_within: Duration::MAX,
            backoff_first: Duration::from_millis(10),
            backoff_max: Duration::from_millis(500),
            seed: None,
        }
    }
}
