//! Measurements of the host: sync time, CPU use and resident memory.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use holdfast_client::collect::CollectTree;
use holdfast_server::runtime::{Instant, now};

/// Size of the probe file. Like a log segment, it is filled with zeros first.
const PROBE_BYTES: usize = 4 << 20;
/// Bytes per probe write.
const PROBE_WRITE: usize = 4 << 10;
/// How many syncs are timed.
const PROBE_SYNCS: u64 = 200;
/// Clock ticks per second in `/proc/…/stat`, fixed by the Linux ABI.
const TICKS_PER_SECOND: f64 = 100.0;

/// Measures the median time of one fdatasync on the disk under `dir`.
pub(super) fn fdatasync_p50(dir: &Path) -> io::Result<Duration> {
    fs::create_dir_all(dir)?;
    let mut probe = tempfile::NamedTempFile::with_prefix_in("holdfast-sync-probe-", dir)?;
    let file = probe.as_file_mut();
    file.write_all(&vec![0; PROBE_BYTES])?;
    file.sync_all()?;
    let mut times = Vec::new();
    for turn in 0..PROBE_SYNCS {
        file.write_all_at(&[0x5a; PROBE_WRITE], turn * PROBE_WRITE as u64)?;
        let begun = now();
        file.sync_data()?;
        times.push(now() - begun);
    }
    times.sort_unstable();
    Ok(times[times.len() / 2])
}

/// CPU time counters at one moment.
pub(super) struct CpuReading {
    at: Instant,
    busy_ticks: u64,
    own_ticks: u64,
    node_ticks: Vec<u64>,
    /// By the thread's folder in `/proc`.
    shard_thread_ticks: BTreeMap<PathBuf, u64>,
}

/// CPU use between two readings.
#[derive(Debug, Clone, Default)]
pub(super) struct CpuUse {
    /// This command and the nodes that it started, in cores.
    pub(super) ours: f64,
    /// All other processes, plus time stolen by the hypervisor, in cores.
    pub(super) others: f64,
    pub(super) node_seconds: Vec<f64>,
    pub(super) busiest_shard_thread_seconds: f64,
}

impl CpuReading {
    /// Reads the counters. Returns `None` if `/proc` does not provide them.
    pub(super) fn take(nodes: &[u32]) -> Option<CpuReading> {
        let stat = |folder: &Path| fs::read_to_string(folder.join("stat")).ok();
        let ticks = |pid: &u32| process_ticks(&stat(format!("/proc/{pid}").as_ref())?);
        let tasks = nodes.iter().flat_map(|pid| fs::read_dir(format!("/proc/{pid}/task")));
        let shard_threads = tasks.flatten().flatten().filter_map(|task| {
            let stat = stat(&task.path()).filter(|stat| stat.contains("(shard-"))?;
            Some((task.path(), process_ticks(&stat)?))
        });
        Some(CpuReading {
            at: now(),
            busy_ticks: busy_ticks(&stat("/proc".as_ref())?)?,
            own_ticks: ticks(&std::process::id())?,
            node_ticks: nodes.iter().map(ticks).collect::<Option<_>>()?,
            shard_thread_ticks: shard_threads.collect_tree(),
        })
    }

    /// Returns the CPU use between this reading and now.
    pub(super) fn used_since(&self, nodes: &[u32]) -> Option<CpuUse> {
        let later = CpuReading::take(nodes)?;
        let passed = (later.at - self.at).as_secs_f64().max(1e-9);
        let seconds = |(from, to): (&u64, &u64)| to.saturating_sub(*from) as f64 / TICKS_PER_SECOND;
        let nodes = Vec::from_iter(self.node_ticks.iter().zip(&later.node_ticks).map(seconds));
        let thread = |(id, to)| seconds((self.shard_thread_ticks.get(id).unwrap_or(&0), to));
        let busiest = later.shard_thread_ticks.iter().map(thread).fold(0.0, f64::max);
        let ours =
            (seconds((&self.own_ticks, &later.own_ticks)) + nodes.iter().sum::<f64>()) / passed;
        let others = (seconds((&self.busy_ticks, &later.busy_ticks)) / passed - ours).max(0.0);
        Some(CpuUse { ours, others, node_seconds: nodes, busiest_shard_thread_seconds: busiest })
    }
}

/// Sums user, nice, system, irq, softirq and steal time over all CPUs.
fn busy_ticks(stat: &str) -> Option<u64> {
    let line = stat.lines().find(|line| line.starts_with("cpu "))?;
    let ticks: Vec<u64> = line.split_whitespace().skip(1).map_while(|n| n.parse().ok()).collect();
    Some([0, 1, 2, 5, 6, 7].iter().filter_map(|at| ticks.get(*at)).sum())
}

/// Sums utime and stime of a process, including all its threads.
fn process_ticks(stat: &str) -> Option<u64> {
    // The process name is in parentheses and may contain spaces.
    let rest = &stat[stat.rfind(')')? + 1..];
    let mut fields = rest.split_whitespace().skip(11);
    let user: u64 = fields.next()?.parse().ok()?;
    let system: u64 = fields.next()?.parse().ok()?;
    Some(user + system)
}

/// Returns the resident bytes of each process; 0 if they are unknown.
pub(super) fn resident(pids: &[u32]) -> Vec<u64> {
    let read = |pid| resident_in(&fs::read_to_string(format!("/proc/{pid}/status")).ok()?);
    pids.iter().map(|pid| read(pid).unwrap_or(0)).collect()
}

fn resident_in(status: &str) -> Option<u64> {
    let line = status.lines().find(|line| line.starts_with("VmRSS:"))?;
    let kib: u64 = line.split_whitespace().nth(1)?.parse().ok()?;
    Some(kib << 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_whose_name_has_spaces_is_read() {
        let stat = "7 (a (b) c) S 1 1 1 0 -1 0 0 0 0 0 30 12 0 0 20 0";
        assert_eq!(process_ticks(stat), Some(42));
    }

    #[test]
    fn busy_time_includes_steal_but_not_idle_or_iowait() {
        let stat = "cpu  1 2 4 1000 1000 8 16 32 64 64\ncpu0 9 9 9 9\n";
        assert_eq!(busy_ticks(stat), Some(1 + 2 + 4 + 8 + 16 + 32));
    }

    #[test]
    fn resident_memory_is_read_in_bytes() {
        assert_eq!(resident_in("Name: x\nVmRSS:\t    2048 kB\n"), Some(2 << 20));
    }

    #[test]
    fn the_probe_leaves_no_file_behind() {
        let dir = tempfile::tempdir().expect("a directory");
        fdatasync_p50(dir.path()).expect("measured");
        assert_eq!(fs::read_dir(dir.path()).expect("readable").count(), 0);
    }
}
