//! Reads files in /proc: the mount table, and the start time and boot ID that identify a process
//! despite PID reuse.

use std::io;
use std::path::PathBuf;
use std::sync::OnceLock;

/// Reads a file in /proc. Invalid UTF-8, which can occur in process and mount names, is replaced.
pub fn read(path: &str) -> io::Result<String> {
    Ok(String::from_utf8_lossy(&std::fs::read(path)?).into_owned())
}

/// Returns the start time of a process in clock ticks since boot (field 22 of /proc/PID/stat).
/// Fails with NotFound if the process does not exist.
pub fn start_time(pid: i32) -> io::Result<u64> {
    let text = read(&format!("/proc/{pid}/stat"))?;
    parse_start_time(&text).ok_or_else(|| {
        io::Error::new(
            io::ErrorKind::InvalidData,
            format!("/proc/{pid}/stat has an unexpected format"),
        )
    })
}

/// Extracts the start time. Fields are counted from the last `)`, because the process name may
/// contain spaces and parentheses.
fn parse_start_time(stat: &str) -> Option<u64> {
    let (_, rest) = stat.rsplit_once(')')?;
    rest.split_ascii_whitespace().nth(19)?.parse().ok()
}

/// Returns whether `pid` is still the process that started at `start_time`. A zombie is not alive.
pub fn is_alive(pid: i32, start_time: u64) -> bool {
    let Ok(text) = read(&format!("/proc/{pid}/stat")) else {
        return false;
    };
    let zombie = text
        .rsplit_once(')')
        .is_some_and(|(_, rest)| rest.trim_start().starts_with(['Z', 'X']));
    !zombie && parse_start_time(&text) == Some(start_time)
}

/// Returns the unique ID of the current boot. The value is cached, and forked children inherit the
/// cache.
pub fn boot_id() -> io::Result<&'static str> {
    static CACHED: OnceLock<String> = OnceLock::new();
    if let Some(cached) = CACHED.get() {
        return Ok(cached);
    }
    let text = read("/proc/sys/kernel/random/boot_id")?;
    Ok(CACHED.get_or_init(|| text.trim().to_owned()))
}

/// An entry in mountinfo.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mount {
    pub id: u64,
    pub point: PathBuf,
    pub kind: String,
    /// The comma-separated filesystem options.
    pub options: String,
}

/// Parses the contents of a mountinfo file.
pub fn mounts(mountinfo: &str) -> Vec<Mount> {
    let parse_line = |line: &str| {
        let (mount, file_system) = line.split_once(" - ")?;
        let (mut mount, mut file_system) = (mount.split(' '), file_system.split(' '));
        Some(Mount {
            id: mount.next()?.parse().ok()?,
            point: unescape(mount.nth(3)?).into(),
            kind: file_system.next()?.to_owned(),
            options: file_system.nth(1).unwrap_or_default().to_owned(),
        })
    };
    mountinfo.lines().filter_map(parse_line).collect()
}

/// Decodes the octal escapes that mountinfo uses for space, tab, newline and backslash.
fn unescape(field: &str) -> String {
    field
        .replace("\\040", " ")
        .replace("\\011", "\t")
        .replace("\\012", "\n")
        .replace("\\134", "\\")
}

#[cfg(test)]
mod tests;
