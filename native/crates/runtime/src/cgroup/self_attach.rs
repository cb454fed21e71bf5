//! Lets a process move itself into its v1 cgroups, which is much faster than being moved by another
//! process.
//!
//! Writing a PID to `cgroup.procs`, or another task's ID to `tasks`, write-locks the kernel's
//! thread group lock. If the lock has not been used recently, that costs one RCU grace period (5 to
//! 20 ms). A task that moves only itself does not need the lock (cgroup_procs_write_start in
//! kernel/cgroup/cgroup.c). Older kernels without this optimization still wait. See
//! design/decisions/0008 for measurements.

use super::files::Files;
use crate::sys::file;
use shoal_protocol::Failure;
use std::fs;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};

/// The v1 file that lists a cgroup's threads and accepts individual threads. It does not exist on
/// v2.
const TASKS: &str = "tasks";
/// Writing 0 refers to the writing task.
const CURRENT_TASK: &[u8] = b"0";

/// Opens the `tasks` file of each cgroup that exists. The kernel checks write permission against
/// the process that opened the file.
pub(super) fn open(
    files: &dyn Files,
    dirs: impl Iterator<Item = PathBuf>,
) -> io::Result<Vec<OwnedFd>> {
    let mut tasks_files = Vec::new();
    for dir in dirs {
        match files.open(&dir.join(TASKS)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            other => tasks_files.push(other?),
        }
    }
    Ok(tasks_files)
}

/// Moves the calling process into the cgroups, in order. The process must be single-threaded,
/// because other threads would not move.
pub(crate) fn enter(tasks_files: Vec<OwnedFd>) -> Result<(), Failure> {
    for tasks_file in tasks_files {
        file::write_all(tasks_file.as_fd(), CURRENT_TASK).map_err(|error| {
            // Recover the path for the error message. This works only while /proc is accessible.
            let path = fs::read_link(file::proc_path(&tasks_file)).unwrap_or_default();
            let group = path.parent().unwrap_or(Path::new("")).display().to_string();
            super::attach_failure(&format!("entering cgroup {group}"), &error)
        })?;
    }
    Ok(())
}
