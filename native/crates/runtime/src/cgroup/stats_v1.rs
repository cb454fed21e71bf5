//! Reads container resource usage from cgroup v1.

use super::files::Files;
use super::stats::{
    BlkIo, BlkIoEntry, CpuSet, CpuUsage, HugeTlb, Memory, MemoryData, Pids, Stats, Throttling,
    parse_flat_keyed, parse_number, parse_numbers, parse_ranges,
};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The length of a USER_HZ tick in nanoseconds. USER_HZ is 100 on all supported architectures.
const TICK_NS: u64 = 10_000_000;

/// Reads statistics from all of a container's cgroups. `dir` returns a controller's directory, if
/// any. Values for missing controllers are zero.
pub fn read(files: &dyn Files, dir: &dyn Fn(&str) -> Option<PathBuf>) -> Stats {
    let mut stats = Stats::default();
    if let Some(dir) = dir("cpuacct") {
        stats.cpu.usage = usage(files, &dir);
    }
    if let Some(dir) = dir("cpu") {
        stats.cpu.throttling = throttling(files, &dir);
    }
    if let Some(dir) = dir("cpuset") {
        stats.cpuset = cpuset(files, &dir);
    }
    if let Some(dir) = dir("memory") {
        stats.memory = memory(files, &dir);
    }
    if let Some(dir) = dir("pids") {
        stats.pids = pids(files, &dir);
    }
    if let Some(dir) = dir("blkio") {
        stats.blkio = blkio(files, &dir);
    }
    if let Some(dir) = dir("hugetlb") {
        stats.hugetlb = hugetlb(files, &dir, "usage_in_bytes", "max_usage_in_bytes");
    }
    stats
}

fn usage(files: &dyn Files, dir: &Path) -> CpuUsage {
    let read_number = |name: &str| parse_number(&files.text(dir, name));
    let mut usage = CpuUsage {
        total: read_number("cpuacct.usage"),
        percpu: parse_numbers(&files.text(dir, "cpuacct.usage_percpu")),
        kernel: read_number("cpuacct.usage_sys"),
        user: read_number("cpuacct.usage_user"),
        ..CpuUsage::default()
    };
    if usage.kernel == 0 && usage.user == 0 {
        // Kernels before 4.8 report user and system time separately only in ticks.
        let ticks = parse_flat_keyed(&files.text(dir, "cpuacct.stat"));
        let value = |key: &str| ticks.get(key).map_or(0, |count| count * TICK_NS);
        (usage.user, usage.kernel) = (value("user"), value("system"));
    }
    for line in files.text(dir, "cpuacct.usage_all").lines().skip(1) {
        if let [_, user, kernel] = parse_numbers(line)[..] {
            usage.percpu_user.push(user);
            usage.percpu_kernel.push(kernel);
        }
    }
    usage
}

fn throttling(files: &dyn Files, dir: &Path) -> Throttling {
    let counters = parse_flat_keyed(&files.text(dir, "cpu.stat"));
    let value = |key: &str| counters.get(key).copied().unwrap_or(0);
    Throttling {
        periods: value("nr_periods"),
        throttled_periods: value("nr_throttled"),
        throttled_time: value("throttled_time"),
    }
}

fn cpuset(files: &dyn Files, dir: &Path) -> CpuSet {
    let value = |name: &str| parse_number(&files.text(dir, &format!("cpuset.{name}")));
    CpuSet {
        cpus: parse_ranges(&files.text(dir, "cpuset.cpus")),
        cpu_exclusive: value("cpu_exclusive"),
        mems: parse_ranges(&files.text(dir, "cpuset.mems")),
        mem_hardwall: value("mem_hardwall"),
        mem_exclusive: value("mem_exclusive"),
        memory_migrate: value("memory_migrate"),
        memory_spread_page: value("memory_spread_page"),
        memory_spread_slab: value("memory_spread_slab"),
        memory_pressure: value("memory_pressure"),
        sched_load_balance: value("sched_load_balance"),
        sched_relax_domain_level: files
            .text(dir, "cpuset.sched_relax_domain_level")
            .trim()
            .parse()
            .unwrap_or(0),
    }
}

fn memory(files: &dyn Files, dir: &Path) -> Memory {
    let amount = |kind: &str| {
        let value = |name: &str| parse_number(&files.text(dir, &format!("memory.{kind}{name}")));
        MemoryData {
            limit: value("limit_in_bytes"),
            usage: value("usage_in_bytes"),
            max: value("max_usage_in_bytes"),
            failcnt: value("failcnt"),
        }
    };
    let raw = parse_flat_keyed(&files.text(dir, "memory.stat"));
    let mut memory = Memory {
        cache: raw.get("cache").copied().unwrap_or(0),
        usage: amount(""),
        swap: amount("memsw."),
        kernel: amount("kmem."),
        kernel_tcp: amount("kmem.tcp."),
        raw,
        ..Memory::default()
    };
    memory.event_count.oom_kill =
        super::flat_keyed_value(&files.text(dir, "memory.oom_control"), "oom_kill");
    memory
}

/// Reads the task count and limit, which have the same format on v1 and v2.
pub fn pids(files: &dyn Files, dir: &Path) -> Pids {
    let limit = parse_number(&files.text(dir, "pids.max"));
    Pids {
        current: parse_number(&files.text(dir, "pids.current")),
        limit: if limit == u64::MAX { 0 } else { limit },
    }
}

fn blkio(files: &dyn Files, dir: &Path) -> BlkIo {
    // Prefer the BFQ counters. With other I/O schedulers they are empty, so fall back to the
    // throttle counters.
    let entries = |counter: &str| {
        [
            format!("blkio.bfq.{counter}_recursive"),
            format!("blkio.throttle.{counter}_recursive"),
            format!("blkio.throttle.{counter}"),
        ]
        .iter()
        .map(|name| blkio_entries(&files.text(dir, name)))
        .find(|entries| !entries.is_empty())
        .unwrap_or_default()
    };
    BlkIo {
        io_service_bytes_recursive: entries("io_service_bytes"),
        io_serviced_recursive: entries("io_serviced"),
        psi: None,
    }
}

/// Parses lines such as `8:0 Read 123`. The final `Total 123` line has no device and is skipped.
fn blkio_entries(text: &str) -> Vec<BlkIoEntry> {
    text.lines()
        .filter_map(|line| {
            let mut fields = line.split_whitespace();
            let (major, minor) = fields.next()?.split_once(':')?;
            Some(BlkIoEntry {
                major: major.parse().ok()?,
                minor: minor.parse().ok()?,
                op: fields.next()?.to_owned(),
                value: fields.next()?.parse().ok()?,
            })
        })
        .collect()
}

/// Reads the usage of each huge page size that the host supports.
pub fn hugetlb(
    files: &dyn Files,
    dir: &Path,
    usage: &str,
    peak: &str,
) -> BTreeMap<String, HugeTlb> {
    huge_page_sizes()
        .into_iter()
        .filter_map(|size| {
            let value =
                |name: &str| parse_number(&files.text(dir, &format!("hugetlb.{size}.{name}")));
            files
                .read(&dir.join(format!("hugetlb.{size}.{usage}")))
                .ok()?;
            let failcnt = match usage {
                "current" => super::flat_keyed_value(
                    &files.text(dir, &format!("hugetlb.{size}.events")),
                    "max",
                ),
                _ => value("failcnt"),
            };
            let page_stats = HugeTlb {
                usage: value(usage),
                max: value(peak),
                failcnt,
            };
            Some((size, page_stats))
        })
        .collect()
}

/// Returns the host's huge page sizes as they appear in cgroup file names, such as `2MB` and `1GB`.
fn huge_page_sizes() -> Vec<String> {
    let Ok(entries) = std::fs::read_dir("/sys/kernel/mm/hugepages") else {
        return Vec::new();
    };
    entries
        .flatten()
        .filter_map(|entry| {
            let name = entry.file_name();
            let kib: u64 = name
                .to_str()?
                .strip_prefix("hugepages-")?
                .strip_suffix("kB")?
                .parse()
                .ok()?;
            Some(match kib {
                kib if kib >= 1 << 20 => format!("{}GB", kib >> 20),
                kib if kib >= 1 << 10 => format!("{}MB", kib >> 10),
                kib => format!("{kib}KB"),
            })
        })
        .collect()
}

#[cfg(test)]
mod tests;
