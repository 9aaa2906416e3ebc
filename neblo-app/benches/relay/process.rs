//! Process statistics from the kernel.

use std::fs;

use anyhow::Context;

/// Clock ticks a second for CPU time, the same on all Linux systems.
const TICKS: f64 = 100.0;

/// CPU seconds used by these processes so far, user and system time together.
pub(crate) fn cpu(ids: &[u32]) -> anyhow::Result<f64> {
    ids.iter().map(|id| cpu_of(*id).with_context(|| format!("CPU time of process {id}"))).sum()
}

fn cpu_of(id: u32) -> anyhow::Result<f64> {
    let stat = fs::read_to_string(format!("/proc/{id}/stat"))?;
    // The name in brackets may contain anything. The times are fields 14 and 15 of the line, so 12 and 13 after the name.
    let (_, rest) = stat.rsplit_once(')').context("no name in it")?;
    let fields: Vec<_> = rest.split_whitespace().collect();
    let ticks = |at: usize| -> anyhow::Result<f64> { Ok(fields.get(at).context("too short")?.parse()?) };
    Ok((ticks(11)? + ticks(12)?) / TICKS)
}

/// Peak memory of a process. The kernel records it, so it includes peaks between two samples.
pub(crate) fn peak(id: u32) -> anyhow::Result<u64> {
    read_size(id, "VmHWM:")
}

/// The same without the mapped program. All processes share that, and the system can drop its pages at any time.
pub(crate) fn read_own_peak(id: u32) -> anyhow::Result<u64> {
    Ok(peak(id)?.saturating_sub(read_size(id, "RssFile:")?))
}

/// The memory that it has now.
#[cfg(target_os = "linux")]
pub(crate) fn read_resident(id: u32) -> anyhow::Result<u64> {
    read_size(id, "VmRSS:")
}

fn read_size(id: u32, name: &str) -> anyhow::Result<u64> {
    let status = fs::read_to_string(format!("/proc/{id}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix(name)).context("no such size in it")?;
    let kib: u64 = line.trim().trim_end_matches(" kB").parse()?;
    Ok(kib << 10)
}
