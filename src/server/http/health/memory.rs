//! The process's resident memory and its limit, as Linux reports them.

use std::fs;
use std::path::Path;

/// The directory of each kind of control group, its controller, and a file with a limit in bytes.
/// Version 2 names no controller.
const LIMIT_FILES: [(&str, &str, &str); 3] = [
    ("sys/fs/cgroup", "", "memory.max"),
    ("sys/fs/cgroup", "", "memory.high"),
    ("sys/fs/cgroup/memory", "memory", "memory.limit_in_bytes"),
];

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct MemoryUse {
    pub(crate) resident_bytes: u64,
    /// The resident memory without the pages of files, which the kernel can take back.
    pub(crate) used_bytes: u64,
    /// The least of the machine's memory and the limits of the process's control groups.
    pub(crate) limit_bytes: u64,
}

impl MemoryUse {
    /// Reads the present figures. Returns `None` without `/proc`, and in the simulator, whose
    /// responses must not depend on the host.
    pub(crate) fn read() -> Option<MemoryUse> {
        if cfg!(feature = "sim") { None } else { MemoryUse::read_below(Path::new("/")) }
    }

    fn read_below(root: &Path) -> Option<MemoryUse> {
        let text = |file| fs::read_to_string(root.join(file)).ok();
        let status = text("proc/self/status")?;
        let resident_bytes = bytes_in(&status, "VmRSS:")?;
        let used_bytes = resident_bytes.saturating_sub(bytes_in(&status, "RssFile:").unwrap_or(0));
        let machine = text("proc/meminfo").and_then(|it| bytes_in(&it, "MemTotal:"));
        let groups = text("proc/self/cgroup").unwrap_or_default();
        let limits = groups.lines().filter_map(|line| limit_of_group(root, line));
        Some(MemoryUse { resident_bytes, used_bytes, limit_bytes: limits.chain(machine).min()? })
    }
}

/// Parses a line such as `VmRSS:  2048 kB`.
fn bytes_in(text: &str, label: &str) -> Option<u64> {
    let value = text.lines().find_map(|line| line.strip_prefix(label))?;
    value.split_whitespace().next()?.parse::<u64>().ok()?.checked_mul(1 << 10)
}

/// Returns the least limit of the group in a line of `/proc/self/cgroup`, and of its ancestors. A
/// container may see its own group as the root, whatever the line says.
fn limit_of_group(root: &Path, line: &str) -> Option<u64> {
    let (controllers, group) = line.split_once(':')?.1.split_once(":/")?;
    let files = LIMIT_FILES.iter().filter(|(_, it, _)| controllers.split(',').any(|c| c == *it));
    let paths = files.flat_map(|(dir, _, file)| {
        Path::new(group).ancestors().map(move |group| root.join(dir).join(group).join(file))
    });
    // A group without a limit has the word `max`.
    paths.filter_map(|path| fs::read_to_string(path).ok()?.trim().parse().ok()).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the limit of a process in these groups on a machine of 8,192 bytes.
    fn limit(groups: &str, limits: &[(&str, &str)]) -> u64 {
        let root = tempfile::tempdir().expect("a directory");
        let write = |file: &str, text: &str| {
            let path = root.path().join(file);
            fs::create_dir_all(path.parent().expect("a parent")).expect("directories");
            fs::write(path, format!("{text}\n")).expect("a file");
        };
        write("proc/self/status", "VmHWM:\t  3 kB\nVmRSS:\t  2 kB\nRssFile:\t  1 kB");
        write("proc/meminfo", "MemTotal:  8 kB\nMemFree:  1 kB");
        write("proc/self/cgroup", groups);
        limits.iter().for_each(|(file, text)| write(&format!("sys/fs/cgroup/{file}"), text));
        let found = MemoryUse::read_below(root.path()).expect("both figures");
        assert_eq!(found.resident_bytes, 2_048);
        assert_eq!(found.used_bytes, 1_024, "page cache is no used memory");
        found.limit_bytes
    }

    #[test]
    fn limit_is_the_least_of_the_machine_and_the_groups_above_the_process() {
        assert_eq!(limit("", &[]), 8_192);
        assert_eq!(limit("0::/a/b", &[("a/b/memory.max", "max")]), 8_192);
        assert_eq!(limit("0::/a/b", &[("a/b/memory.max", "9000")]), 8_192);
        assert_eq!(limit("0::/a/b", &[("a/b/memory.max", "70"), ("a/memory.max", "60")]), 60);
        assert_eq!(limit("0::/a", &[("a/memory.high", "50"), ("b/memory.max", "10")]), 50);
        assert_eq!(limit("0::/", &[("memory.max", "40")]), 40);
        let in_container = [("memory/memory.limit_in_bytes", "30")];
        assert_eq!(limit("5:cpu:/\n4:memory:/docker/1f\n0::/", &in_container), 30);
    }
}
