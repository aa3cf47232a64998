//! The suites, in the order in which the ladder climbs them.
//!
//! A suite is a whole test binary, so a new test module is on the ladder at once.

/// The way a suite is built and run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Build {
    /// The unit tests of the package of this name.
    Units(&'static str),
    /// An integration test, by its name.
    Test(&'static str),
    /// The simulator's tests.
    Simulated,
    /// The partition suite, against the planted binary.
    Partition,
    /// The partition suite, against the planted binary and an older release.
    Mixed,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Suite {
    pub(crate) rung: u8,
    pub(crate) name: &'static str,
    pub(crate) build: Build,
    /// The arguments of the partition suite, separated by spaces.
    pub(crate) args: &'static str,
}

impl Suite {
    pub(crate) fn is_partition(self) -> bool {
        matches!(self.build, Build::Partition | Build::Mixed)
    }
}

const fn test(rung: u8, name: &'static str) -> Suite {
    Suite { rung, name, build: Build::Test(name), args: "" }
}

const fn units(name: &'static str, package: &'static str) -> Suite {
    Suite { rung: 1, name, build: Build::Units(package), args: "" }
}

const fn partition(name: &'static str, args: &'static str) -> Suite {
    Suite { rung: 7, name, build: Build::Partition, args }
}

/// Every test binary except `tidy`, which runs no product code.
pub(crate) const SUITES: &[Suite] = &[
    test(1, "ledger"),
    units("ledger-unit", "holdfast-ledger"),
    units("server-unit", "holdfast-server"),
    units("cli-unit", "holdfast-cli"),
    units("client", "holdfast-client"),
    test(2, "escrow"),
    test(3, "storage"),
    test(3, "node"),
    test(3, "fuzz"),
    Suite { build: Build::Simulated, ..test(4, "simulation") },
    test(5, "http"),
    test(5, "cli"),
    test(6, "cluster"),
    partition("re-create", "--profile thin --seconds 5 --faults none --workloads re-create"),
    partition(
        "freshness",
        "--profile thin --seconds 20 --faults slow-hand-over --workloads freshness",
    ),
    partition("waiting", "--profile thin --seconds 20 --faults none --workloads waiting"),
    partition("orders", "--profile thin --seconds 60 --shards 1 --faults none --workloads orders"),
    partition(
        "spread",
        "--profile thin --seconds 15 --faults part-leader --workloads buckets,regions,re-layout",
    ),
    partition("slow-network", "--profile thin --seconds 20 --faults delay-spike"),
    Suite {
        build: Build::Mixed,
        ..partition(
            "mixed",
            "--profile thin --seconds 8 --faults hand-over --workloads life-cycle,re-create",
        )
    },
    partition(
        "long-faults",
        "--profile thin --seconds 5 --faults disk-full-long --workloads last-unit",
    ),
    partition("partitions", "--profile fast --seconds 75"),
];
