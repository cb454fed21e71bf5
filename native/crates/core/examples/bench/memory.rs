//! Reads the memory usage of a process from /proc.

use std::fs;

/// Returns the proportional set size in kB, or `None` if the process has exited.
pub fn pss_kb(pid: i32) -> Option<u64> {
    field(
        &fs::read_to_string(format!("/proc/{pid}/smaps_rollup")).ok()?,
        "Pss:",
    )
}

/// Resident set size in kB.
pub fn rss_kb(pid: i32) -> Option<u64> {
    field(
        &fs::read_to_string(format!("/proc/{pid}/status")).ok()?,
        "VmRSS:",
    )
}

fn field(text: &str, name: &str) -> Option<u64> {
    let line = text.lines().find(|line| line.starts_with(name))?;
    line.split_whitespace().nth(1)?.parse().ok()
}
