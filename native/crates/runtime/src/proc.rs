//! Files of /proc: the table of mounts, and start time and boot id, which tell one process from another over time.

use std::io;
use std::path::PathBuf;
use std::sync::OnceLock;

/// A whole file of /proc. Processes and mounts can be named by bytes that are no UTF-8: those are replaced.
pub fn read(path: &str) -> io::Result<String> {
    Ok(String::from_utf8_lossy(&std::fs::read(path)?).into_owned())
}

/// Field 22 of /proc/PID/stat: when the process started, in clock ticks since boot. NotFound when there is no such process.
pub fn start_time(pid: i32) -> io::Result<u64> {
    let text = read(&format!("/proc/{pid}/stat"))?;
    start_time_of(&text).ok_or_else(|| {
        io::Error::new(
            io::ErrorKind::InvalidData,
            format!("/proc/{pid}/stat is not as expected"),
        )
    })
}

/// The name may hold spaces and parentheses, so that fields count from the last `)`.
fn start_time_of(stat: &str) -> Option<u64> {
    let (_, rest) = stat.rsplit_once(')')?;
    rest.split_ascii_whitespace().nth(19)?.parse().ok()
}

/// Whether `pid` is still the process that started at `start_time` (a zombie counts as gone).
pub fn is_alive(pid: i32, start_time: u64) -> bool {
    let Ok(text) = read(&format!("/proc/{pid}/stat")) else {
        return false;
    };
    let zombie = text
        .rsplit_once(')')
        .is_some_and(|(_, rest)| rest.trim_start().starts_with(['Z', 'X']));
    !zombie && start_time_of(&text) == Some(start_time)
}

/// Tells this boot of the machine from every other. Read once a process, and by none that is forked afterwards.
pub fn boot_id() -> io::Result<&'static str> {
    static KNOWN: OnceLock<String> = OnceLock::new();
    if let Some(known) = KNOWN.get() {
        return Ok(known);
    }
    let told = read("/proc/sys/kernel/random/boot_id")?;
    Ok(KNOWN.get_or_init(|| told.trim().to_owned()))
}

/// One line of mountinfo.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mount {
    pub id: u64,
    pub point: PathBuf,
    pub kind: String,
    /// Options of the file system, with commas.
    pub options: String,
}

/// The mounts in the text of a mountinfo.
pub fn mounts(mountinfo: &str) -> Vec<Mount> {
    let read = |line: &str| {
        let (mount, file_system) = line.split_once(" - ")?;
        let (mut mount, mut file_system) = (mount.split(' '), file_system.split(' '));
        Some(Mount {
            id: mount.next()?.parse().ok()?,
            point: unescape(mount.nth(3)?).into(),
            kind: file_system.next()?.to_owned(),
            options: file_system.nth(1).unwrap_or_default().to_owned(),
        })
    };
    mountinfo.lines().filter_map(read).collect()
}

/// mountinfo writes space, tab, newline and backslash in octal.
fn unescape(field: &str) -> String {
    field
        .replace("\\040", " ")
        .replace("\\011", "\t")
        .replace("\\012", "\n")
        .replace("\\134", "\\")
}

#[cfg(test)]
mod tests;
