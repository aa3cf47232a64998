//! The sizes and timers of test clusters.

use std::time::Duration;

/// The deadline of a request to a calm cluster. After a timeout, the retry would be a replay.
pub(super) const CALM_DEADLINE: Duration = Duration::from_secs(20);

/// The size and configuration of a test cluster.
#[derive(Debug, Clone)]
pub(crate) struct Plan {
    pub(crate) nodes: usize,
    pub(crate) shards: u16,
    /// The number of trailing nodes that `start` leaves for later.
    pub(crate) spares: usize,
    /// Extra configuration for every node.
    pub(crate) set: Vec<(String, String)>,
    pub(super) undisturbed: bool,
    pub(super) is_shop: bool,
    /// Whether a request may take [`CALM_DEADLINE`], because no election will interrupt it.
    pub(super) is_calm: bool,
}

impl Plan {
    pub(crate) fn new(nodes: usize, shards: u16) -> Plan {
        let (set, is_calm) = (Vec::new(), nodes == 1);
        Plan { nodes, shards, spares: 0, set, undisturbed: false, is_shop: true, is_calm }
            // Small files: these nodes live for seconds.
            .set("log.segment_bytes", 4_194_304)
            .set("log.ballast_bytes", 0)
            // Other work on the machine's disk must neither move a leader nor stop a node.
            .set("log.hung_ms", 60_000)
            .set("log.dead_ms", 120_000)
    }

    /// Reserves addresses for more nodes without starting them.
    pub(crate) fn spares(mut self, spares: usize) -> Plan {
        self.nodes += spares;
        self.spares = spares;
        self
    }

    /// Undoes [`Plan::by_item`].
    pub(crate) fn shop(self) -> Plan {
        Plan { is_shop: true, ..self }
    }

    /// Founds the cluster with homes by item, so that a tenant's items lie on different shards.
    pub(crate) fn by_item(self) -> Plan {
        Plan { is_shop: false, ..self }
    }

    /// Sets one more key on every node.
    pub(crate) fn set(mut self, key: &str, value: impl ToString) -> Plan {
        self.set.push((key.to_owned(), value.to_string()));
        self
    }

    /// Gives the cluster two cores of its own, for tests of the node's timers.
    pub(crate) fn undisturbed(self) -> Plan {
        Plan { undisturbed: true, ..self }
    }

    /// Elects a leader within a second, which a busy machine rarely causes, and spreads stock in
    /// few steps.
    pub(crate) fn brisk(self) -> Plan {
        self.set("raft.heartbeat_ms", 100)
            .set("raft.election_min_ms", 700)
            .set("raft.election_max_ms", 1_000)
            .set("raft.pause_after_ms", 800)
            .set("stock.transit_percent_max", 50)
    }

    /// Detects a lost majority within seconds, but tolerates a busy machine.
    pub(crate) fn patient(self) -> Plan {
        self.set("raft.heartbeat_ms", 100)
            .set("raft.election_min_ms", 2_000)
            .set("raft.election_max_ms", 3_000)
            .set("raft.pause_after_ms", 1_500)
    }

    /// Lengthens the timers for a busy machine. For tests that do not check failover time.
    pub(crate) fn calm(self) -> Plan {
        Plan { is_calm: true, ..self }
            .set("raft.heartbeat_ms", 100)
            .set("raft.election_min_ms", 6_000)
            .set("raft.election_max_ms", 8_000)
            .set("raft.pause_after_ms", 5_000)
            .set("batch.queue_age_ms_max", 30_000)
    }
}
