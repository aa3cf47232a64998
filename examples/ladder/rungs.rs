//! The rungs as data: which suites, in which order. A rung is cheaper and blinder than the next.

/// How a suite is built.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Build {
    /// The package's unit tests.
    Units,
    /// An integration test.
    Test,
    /// An integration test on the simulator's runtime.
    Simulated,
    /// The partition suite, against the planted binary.
    Partition,
}

/// A test binary, or one module of it, named `binary::module`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Suite {
    pub(crate) name: &'static str,
    pub(crate) build: Build,
}

impl Suite {
    /// Returns the name of the test binary.
    pub(crate) fn binary(self) -> &'static str {
        self.name.split_once("::").map_or(self.name, |(binary, _)| binary)
    }

    /// Returns the filter that selects the suite's tests; `None` for a whole binary.
    pub(crate) fn filter(self) -> Option<String> {
        self.name.split_once("::").map(|(_, module)| format!("{module}::"))
    }
}

/// A rung.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rung {
    pub(crate) number: u8,
    pub(crate) name: &'static str,
    pub(crate) suites: &'static [Suite],
}

const fn test(name: &'static str) -> Suite {
    Suite { name, build: Build::Test }
}

/// Tests that say nothing about what a fault could break.
pub(crate) const APART: [&str; 1] = ["tidy"];

/// All rungs, from the lowest.
pub(crate) const RUNGS: &[Rung] = &[
    Rung {
        number: 1,
        name: "rules",
        suites: &[
            test("ledger::golden"),
            Suite { name: "holdfast", build: Build::Units },
            test("ledger::properties"),
        ],
    },
    Rung { number: 2, name: "escrow model", suites: &[test("ledger::escrow")] },
    Rung {
        number: 3,
        name: "files",
        suites: &[
            test("storage::wal_crash"),
            test("storage::wal_damage"),
            test("storage::wal_driver"),
            test("storage::checkpoint_cycle"),
            test("storage::checkpoint_faults"),
            test("storage::checkpoint_damage"),
            test("storage::checkpoint_space"),
            test("storage::checkpoint_power"),
            test("storage::identity"),
            test("cluster::formats"),
            test("node::start"),
            test("fuzz"),
        ],
    },
    Rung {
        number: 4,
        name: "simulator",
        suites: &[Suite { name: "simulation", build: Build::Simulated }],
    },
    Rung {
        number: 5,
        name: "faces",
        suites: &[
            test("http::contract"),
            test("http::bad_input"),
            test("http::serve"),
            test("cli::client"),
            test("node::peer_tcp"),
            test("node::health"),
        ],
    },
    Rung {
        number: 6,
        name: "cluster",
        suites: &[
            test("cluster::retry"),
            test("cluster::stopped"),
            test("cluster::quorum"),
            test("cluster::restart"),
            test("cluster::identity"),
            test("cluster::disk"),
            test("cluster::snapshot"),
            test("cluster::race"),
            test("cluster::expiry"),
            test("cluster::handover"),
            test("cluster::clients"),
            test("cluster::clock"),
            test("cluster::membership"),
            test("cluster::recover"),
            test("cluster::layout"),
            test("cluster::spread"),
        ],
    },
    Rung {
        number: 7,
        name: "partition suite",
        suites: &[Suite { name: "holdfast-jepsen", build: Build::Partition }],
    },
];
