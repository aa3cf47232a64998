//! A wall clock for real processes: a file that libfaketime reads.

use std::fs;
use std::path::{Path, PathBuf};

use jiff::Timestamp;

use super::{Fleet, Plan, SOON, wait_for};
use crate::skip::skip;

/// The directories in which Debian and a build from source put the library.
const LIBRARY_DIRS: [&str; 4] = [
    "/usr/lib/x86_64-linux-gnu/faketime",
    "/usr/lib/aarch64-linux-gnu/faketime",
    "/usr/lib/faketime",
    "/usr/local/lib/faketime",
];

pub(crate) struct Clock {
    library: PathBuf,
    file: PathBuf,
}

impl Clock {
    /// Makes a clock that shows the right time. Without libfaketime, it reports a skip.
    pub(crate) fn new(file: PathBuf) -> Option<Clock> {
        let paths = LIBRARY_DIRS.map(|dir| Path::new(dir).join("libfaketimeMT.so.1"));
        let Some(library) = paths.into_iter().find(|path| path.is_file()) else {
            skip("libfaketime");
            return None;
        };
        let clock = Clock { library, file };
        clock.set(0);
        Some(clock)
    }

    /// Starts a cluster whose nodes each have a clock, which they read at every use.
    pub(crate) async fn for_each_node(plan: Plan) -> Option<(Fleet, Vec<Clock>)> {
        let mut fleet = Fleet::prepare(plan);
        let mut clocks = Vec::new();
        for id in fleet.ids() {
            let clock = Clock::new(fleet.dir().join(format!("clock-{id}")))?;
            clock.drive(&mut fleet, id);
            fleet.environment_on(id, "FAKETIME_NO_CACHE", 1);
            clocks.push(clock);
        }
        fleet.unite().await;
        Some((fleet, clocks))
    }

    /// Returns the variables that make a process read this clock. Its monotonic time stays right.
    pub(crate) fn environment(&self) -> [(&'static str, String); 4] {
        [
            ("LD_PRELOAD", self.library.display().to_string()),
            ("FAKETIME_TIMESTAMP_FILE", self.file.display().to_string()),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned()),
            ("DONT_FAKE_MONOTONIC", "1".to_owned()),
        ]
    }

    /// Gives a node this clock, from its next start.
    pub(crate) fn drive(&self, fleet: &mut Fleet, id: usize) {
        for (name, value) in self.environment() {
            fleet.environment_on(id, name, value);
        }
    }

    /// Restarts all running nodes with a greater offset, which is the only way in which ledger time
    /// jumps. Returns when each shard has applied an entry of that time.
    pub(crate) async fn restart_at(&self, fleet: &mut Fleet, offset_s: i64) {
        fleet.settle().await;
        let (nodes, wanted) = (fleet.running(), (Timestamp::now().as_second() + offset_s) as f64);
        fleet.kill_all(&nodes);
        self.set(offset_s);
        nodes.iter().for_each(|id| fleet.start_node(*id));
        fleet.wait_ready().await;
        wait_for("ledger time follows the clock", SOON, async || {
            let metrics = fleet.metrics(nodes[0]).await;
            fleet.view(nodes[0]).await?.shards.iter().try_for_each(|view| {
                let label = format!("shard=\"{}\"", view.shard);
                let now = metrics.sum("holdfast_shard_ledger_time_seconds", &[&label]);
                if now >= wanted { Ok(()) } else { Err(format!("{label}: {now}, not {wanted}")) }
            })
        })
        .await;
    }

    /// Sets the offset. A running process sees it at once only with `FAKETIME_NO_CACHE=1`.
    pub(crate) fn set(&self, offset_s: i64) {
        let next = self.file.with_extension("next");
        fs::write(&next, format!("{offset_s:+}\n")).expect("a file for a clock");
        fs::rename(&next, &self.file).expect("a file for a clock");
    }
}
