//! Profiles: how long, how many nodes, which minimums.

use std::time::Duration;

use crate::workload::Workload;

/// The pace of a workload.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Pace {
    /// The approximate number of turns per item.
    pub(crate) generation: u64,
    /// The mean pause of a client between two operations.
    pub(crate) idle: Duration,
}

/// The minimum coverage for a `valid` verdict.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Minimums {
    pub(crate) operations: u64,
    pub(crate) faults: u64,
    pub(crate) kinds: u64,
    pub(crate) leader_changes: u64,
    /// Proven membership changes.
    pub(crate) member_changes: u64,
    /// Checks of a healthy majority's sales, for each shard. A fault gives one for each node.
    pub(crate) majority_checks: u64,
    /// Holds that got their units after waiting, if the workload `waiting` runs.
    pub(crate) offers: u64,
    /// Checks of each property of stock keeping, changes or old orders whose workload runs.
    pub(crate) stock_checks: u64,
    /// Checks of each property of spread items whose workload runs.
    pub(crate) spread_checks: u64,
    /// Items that are collapsed between two grants, if the workload `collapse` runs.
    pub(crate) collapses: u64,
    /// Items that are cancelled before the last fault ends, if the workload `cancel` runs.
    pub(crate) cancellations: u64,
    /// Successful uses of each feature of orders that the cluster has.
    pub(crate) order_uses: u64,
    /// Rows that are filed, and rows that are recalled, during faults, if `old-orders` runs.
    pub(crate) moved_rows: u64,
    /// The greatest share of operations whose outcome may stay unknown.
    pub(crate) unresolved_per_million: u64,
    /// The greatest share of items that the search may leave undecided.
    pub(crate) undecided_percent: u64,
}

/// A profile.
#[derive(Debug, Clone)]
pub(crate) struct Profile {
    pub(crate) name: &'static str,
    pub(crate) description: &'static str,
    pub(crate) nodes: u64,
    pub(crate) shards: u64,
    /// How long faults are injected.
    pub(crate) faults_for: Duration,
    /// The shortest and longest duration of a short fault.
    pub(crate) fault_lasts: (Duration, Duration),
    /// The shortest and longest duration of a long fault.
    pub(crate) long_fault_lasts: (Duration, Duration),
    /// The shortest and longest pause between rounds.
    pub(crate) calm: (Duration, Duration),
    pub(crate) pace: Pace,
    /// Workloads and their clients.
    pub(crate) groups: Vec<(Workload, u64)>,
    pub(crate) minimums: Minimums,
    /// The buyers in the opening race. Zero skips the race.
    pub(crate) racers: u64,
    /// The size of each disk. It must hold the node's data twice, because damage is done to a copy.
    pub(crate) disk_bytes: u64,
}

const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

const MINIMUMS: Minimums = Minimums {
    operations: 20_000,
    faults: 30,
    kinds: 8,
    leader_changes: 5,
    member_changes: 4,
    majority_checks: 16,
    offers: 20,
    stock_checks: 20,
    spread_checks: 10,
    collapses: 1,
    cancellations: 1,
    order_uses: 1,
    moved_rows: 5,
    unresolved_per_million: 1_000,
    undecided_percent: 2,
};

/// Every workload with its clients.
fn groups(times: u64) -> Vec<(Workload, u64)> {
    Workload::ALL.into_iter().map(|workload| (workload, workload.clients() * times)).collect()
}

/// All profiles.
pub(crate) fn all() -> Vec<Profile> {
    let usual = Profile {
        name: "fast",
        description: "3 nodes, the short faults and a long one, about 4 minutes: for every change",
        nodes: 3,
        shards: 3,
        faults_for: Duration::from_secs(200),
        fault_lasts: (ms(1_200), ms(2_600)),
        long_fault_lasts: (ms(11_000), ms(15_000)),
        calm: (ms(300), ms(900)),
        pace: Pace { generation: 260, idle: ms(60) },
        groups: groups(1),
        minimums: MINIMUMS,
        racers: 1_500,
        disk_bytes: 224 << 20,
    };
    let thin = Profile {
        name: "thin",
        description: "3 nodes, a few faults, half a minute: does the suite itself work here?",
        faults_for: Duration::from_secs(20),
        racers: 0,
        minimums: Minimums {
            operations: 1_000,
            faults: 2,
            kinds: 2,
            leader_changes: 1,
            member_changes: 0,
            majority_checks: 0,
            offers: 1,
            stock_checks: 1,
            spread_checks: 1,
            collapses: 0,
            cancellations: 0,
            order_uses: 0,
            moved_rows: 0,
            ..MINIMUMS
        },
        ..usual.clone()
    };
    let full = Profile {
        name: "full",
        description: "5 nodes, every fault, short and long, about half an hour",
        nodes: 5,
        shards: 4,
        faults_for: Duration::from_secs(25 * 60),
        fault_lasts: (ms(1_500), ms(6_000)),
        long_fault_lasts: (ms(10_000), ms(60_000)),
        minimums: Minimums {
            operations: 150_000,
            faults: 150,
            kinds: 12,
            leader_changes: 30,
            member_changes: 20,
            majority_checks: 200,
            spread_checks: 50,
            collapses: 10,
            cancellations: 10,
            order_uses: 10,
            moved_rows: 50,
            ..MINIMUMS
        },
        racers: 10_000,
        disk_bytes: 512 << 20,
        ..usual.clone()
    };
    let soak = Profile {
        name: "soak",
        description: "5 nodes, four hours; --seconds sets another length",
        faults_for: Duration::from_secs(4 * 3_600),
        fault_lasts: (ms(1_500), ms(20_000)),
        calm: (ms(1_000), ms(10_000)),
        pace: Pace { idle: ms(200), ..usual.pace },
        disk_bytes: 2 << 30,
        ..full.clone()
    };
    vec![thin, usual, full, soak]
}

/// Finds a profile.
pub(crate) fn named(name: &str) -> Option<Profile> {
    all().into_iter().find(|profile| profile.name == name)
}

impl Profile {
    pub(crate) fn has(&self, workload: Workload) -> bool {
        self.groups.iter().any(|group| group.0 == workload)
    }

    /// How many clients work.
    pub(crate) fn clients(&self) -> u64 {
        self.groups.iter().map(|(_, clients)| clients).sum()
    }
}
