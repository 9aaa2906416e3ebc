//! The memory of this computer.

use std::fs::read_to_string;
use std::path::Path;
use std::sync::LazyLock;

/// Returns the bytes that this process can have at most. Only Linux tells, and small computers run that.
pub fn measure_memory() -> Option<u64> {
    static MEMORY: LazyLock<Option<u64>> = LazyLock::new(|| read_memory(Path::new("/")));
    *MEMORY
}

/// Counts the processes that the system has killed for lack of memory since its start. Only Linux tells.
pub fn count_oom_kills() -> Option<u64> {
    let counters = read_to_string("/proc/vmstat").ok()?;
    counters.lines().find_map(|line| line.strip_prefix("oom_kill ")?.parse().ok())
}

/// Reads the machine's memory, and the limits of the control groups around this process.
fn read_memory(root: &Path) -> Option<u64> {
    let machine = read_to_string(root.join("proc/meminfo")).ok()?;
    let kib = machine.lines().find_map(|line| line.strip_prefix("MemTotal:")?.strip_suffix("kB"))?;
    let groups = read_to_string(root.join("proc/self/cgroup")).unwrap_or_default();
    let group = Path::new(groups.lines().find_map(|line| line.strip_prefix("0::/")).unwrap_or_default());
    let read_limit = |group| read_to_string(root.join("sys/fs/cgroup").join(group).join("memory.max")).ok();
    let limits = group.ancestors().filter_map(|group| read_limit(group)?.trim().parse().ok());
    Some(limits.fold(kib.trim().parse::<u64>().ok()?.saturating_mul(1024), u64::min))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_smallest_limit_counts() {
        let root = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            std::fs::create_dir_all(root.path().join(name).parent().unwrap()).unwrap();
            std::fs::write(root.path().join(name), text).unwrap();
            read_memory(root.path())
        };
        assert_eq!(write("proc/self/cgroup", "0::/user/neblo\n"), None);
        assert_eq!(write("proc/meminfo", "MemTotal:        1048576 kB\nMemFree: 1 kB\n"), Some(1 << 30));
        assert_eq!(write("sys/fs/cgroup/user/neblo/memory.max", "max\n"), Some(1 << 30));
        assert_eq!(write("sys/fs/cgroup/user/memory.max", "4096\n"), Some(4096));
    }
}
