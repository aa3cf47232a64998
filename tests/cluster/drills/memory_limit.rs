//! Gives nodes a memory limit that a test can change, and at which the kernel kills nothing.
//!
//! Each node runs in a mount namespace of its own, in which a file replaces `/proc/meminfo`.

use std::fs::OpenOptions;
use std::io::Write;
use std::path::PathBuf;
use std::process::Command;

use crate::harness::Fleet;
use crate::skip::skip;

/// More than any test's node uses, in bytes.
pub(super) const AMPLE: u64 = 1 << 40;
/// Less than any node uses, in bytes.
pub(super) const TINY: u64 = 1 << 20;

/// The limit of all nodes of a cluster.
pub(super) struct MemoryLimit(PathBuf);

impl MemoryLimit {
    /// Starts prepared nodes under an ample limit, and founds their cluster. Returns `None` if
    /// mounting is not allowed.
    pub(super) async fn unite(fleet: &mut Fleet) -> Option<MemoryLimit> {
        let limit = MemoryLimit(fleet.dir().join("meminfo"));
        limit.set(AMPLE);
        let script = r#"mount --bind "$0" /proc/meminfo && exec "$@""#;
        let file = limit.0.display().to_string();
        let wrapper = ["unshare", "--mount", "sh", "-c", script, &file].map(str::to_owned);
        let tried = Command::new(&wrapper[0]).args(&wrapper[1..]).arg("true").output();
        if !tried.is_ok_and(|output| output.status.success()) {
            skip("unshare, and the right to mount");
            return None;
        }
        for id in fleet.ids() {
            fleet.start_node_under(id, &wrapper, &[]);
            fleet.wait_up(id).await;
        }
        fleet.found().await;
        fleet.wait_ready().await;
        Some(limit)
    }

    /// Overwrites the file in place, so that no node finds it empty.
    pub(super) fn set(&self, bytes: u64) {
        let line = format!("MemTotal: {:>20} kB\n", bytes >> 10);
        let file = OpenOptions::new().create(true).truncate(false).write(true).open(&self.0);
        file.and_then(|mut file| file.write_all(line.as_bytes())).expect("written");
    }
}
