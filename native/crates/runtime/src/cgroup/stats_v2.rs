//! Reads container resource usage from cgroup v2, converting values to their v1 meaning where the
//! two differ.

use super::files::Files;
use super::stats::{
    BlkIo, BlkIoEntry, Memory, MemoryData, MemoryEvents, Stats, parse_flat_keyed, parse_number,
    parse_pressure, parse_ranges,
};
use super::stats_v1::{hugetlb, pids};
use std::path::Path;

/// The number of nanoseconds in a microsecond.
const NS_PER_US: u64 = 1000;

/// Reads a cgroup's statistics. Values for controllers that are not enabled are zero.
pub fn read(files: &dyn Files, dir: &Path) -> Stats {
    let text = |name: &str| files.text(dir, name);
    let psi = |name: &str| {
        Some(text(name))
            .filter(|text| !text.is_empty())
            .and_then(|text| parse_pressure(&text))
    };
    let mut stats = Stats::default();
    let cpu = parse_flat_keyed(&text("cpu.stat"));
    let stat = |key: &str| cpu.get(key).copied().unwrap_or(0);
    stats.cpu.usage.total = stat("usage_usec") * NS_PER_US;
    stats.cpu.usage.user = stat("user_usec") * NS_PER_US;
    stats.cpu.usage.kernel = stat("system_usec") * NS_PER_US;
    stats.cpu.throttling.periods = stat("nr_periods");
    stats.cpu.throttling.throttled_periods = stat("nr_throttled");
    stats.cpu.throttling.throttled_time = stat("throttled_usec") * NS_PER_US;
    stats.cpu.psi = psi("cpu.pressure");
    stats.cpuset.cpus = parse_ranges(&text("cpuset.cpus.effective"));
    stats.cpuset.mems = parse_ranges(&text("cpuset.mems.effective"));
    stats.memory = memory(&text);
    stats.memory.psi = psi("memory.pressure");
    stats.pids = pids(files, dir);
    stats.blkio = io(&text("io.stat"));
    stats.blkio.psi = psi("io.pressure");
    stats.hugetlb = hugetlb(files, dir, "current", "peak");
    stats
}

fn memory(text: &dyn Fn(&str) -> String) -> Memory {
    let raw = parse_flat_keyed(&text("memory.stat"));
    let stat = |key: &str| raw.get(key).copied().unwrap_or(0);
    let events = parse_flat_keyed(&text("memory.events"));
    let event = |key: &str| events.get(key).copied().unwrap_or(0);
    let usage = MemoryData {
        limit: parse_number(&text("memory.max")),
        usage: parse_number(&text("memory.current")),
        max: parse_number(&text("memory.peak")),
        failcnt: event("max"),
    };
    // Report memory plus swap, as v1 does.
    let swap = MemoryData {
        limit: usage
            .limit
            .saturating_add(parse_number(&text("memory.swap.max"))),
        usage: usage.usage + parse_number(&text("memory.swap.current")),
        max: parse_number(&text("memory.swap.peak")),
        failcnt: 0,
    };
    Memory {
        cache: stat("file"),
        kernel: MemoryData {
            usage: stat("kernel"),
            ..MemoryData::default()
        },
        usage,
        swap,
        event_count: MemoryEvents {
            low: event("low"),
            high: event("high"),
            max: event("max"),
            oom: event("oom"),
            oom_kill: event("oom_kill"),
            oom_group_kill: event("oom_group_kill"),
        },
        raw,
        ..Memory::default()
    }
}

/// Parses `io.stat` lines such as `8:0 rbytes=1 wbytes=2 rios=3 wios=4 dbytes=5 dios=6`.
fn io(text: &str) -> BlkIo {
    let mut blkio = BlkIo::default();
    for line in text.lines() {
        let mut fields = line.split_whitespace();
        let Some((major, minor)) = fields.next().and_then(|device| device.split_once(':')) else {
            continue;
        };
        let (Ok(major), Ok(minor)) = (major.parse(), minor.parse()) else {
            continue;
        };
        for (key, value) in fields.filter_map(|field| field.split_once('=')) {
            let (op, entries) = match key {
                "rbytes" => ("Read", &mut blkio.io_service_bytes_recursive),
                "wbytes" => ("Write", &mut blkio.io_service_bytes_recursive),
                "dbytes" => ("Discard", &mut blkio.io_service_bytes_recursive),
                "rios" => ("Read", &mut blkio.io_serviced_recursive),
                "wios" => ("Write", &mut blkio.io_serviced_recursive),
                "dios" => ("Discard", &mut blkio.io_serviced_recursive),
                _ => continue,
            };
            entries.push(BlkIoEntry {
                major,
                minor,
                op: op.to_owned(),
                value: parse_number(value),
            });
        }
    }
    blkio
}

#[cfg(test)]
mod tests;
