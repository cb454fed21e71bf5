//! Opens bind mount sources that exist only in another mount namespace, using a helper process with
//! the parent's privileges.
//!
//! There are two cases: an ID-mapped source that an earlier mount provides in the container's
//! namespace, and a source of the form `/proc/PID/root/PATH` in the namespace of a running process.

use crate::mount_helper;
use crate::mounts::{self, PlannedMount};
use crate::sys::{Kernel, Syscall, file, process};
use shoal_protocol::Failure;
use std::io;
use std::os::fd::{AsFd, OwnedFd};

const OPERATION: &str = "opening a bind's source in another mount namespace";

/// Creates the detached, ID-mapped tree for the mount at `index`, resolving its source in the mount
/// namespace of `init`. The caller must be single-threaded.
pub(crate) fn idmapped(
    planned_mounts: &[PlannedMount],
    index: usize,
    init: i32,
) -> Result<OwnedFd, Failure> {
    let planned = planned_mounts
        .get(index)
        .ok_or_else(|| Failure::system(OPERATION, "there is no such mount"))?;
    let id_mapping = planned
        .id_mapping
        .as_ref()
        .ok_or_else(|| Failure::system(OPERATION, "the mount is not ID-mapped"))?
        .namespace()?;
    open_in_namespace(&init.to_string(), || {
        mounts::source_tree(&Kernel, planned, Some(id_mapping.as_fd()))?
            .ok_or_else(|| to_failure(io::ErrorKind::PermissionDenied.into()))
    })
}

/// Creates the detached tree for a source of the form `/proc/PID/root/PATH`. Returns `None` for any
/// other source. The caller must be single-threaded.
pub(crate) fn process_source_tree(planned: &PlannedMount) -> Result<Option<OwnedFd>, Failure> {
    let Some((pid, path)) = split_process_path(&planned.mount.source) else {
        return Ok(None);
    };
    let recursive = planned.options.recursive;
    open_in_namespace(pid, || {
        Kernel.open_tree_path(path, recursive).map_err(to_failure)
    })
    .map(Some)
}

/// Splits `/proc/PID/root/PATH` into the PID and the absolute path.
fn split_process_path(source: &str) -> Option<(&str, &str)> {
    let (pid, path) = source.strip_prefix("/proc/")?.split_once("/root")?;
    let is_numeric = !pid.is_empty() && pid.bytes().all(|byte| byte.is_ascii_digit());
    (is_numeric && path.starts_with('/')).then_some((pid, path))
}

fn to_failure(error: io::Error) -> Failure {
    Failure::io(OPERATION, &error)
}

/// Runs `open_tree` in a helper process in the mount namespace of `pid`, and returns the resulting
/// tree.
fn open_in_namespace(
    pid: &str,
    open_tree: impl FnOnce() -> Result<OwnedFd, Failure>,
) -> Result<OwnedFd, Failure> {
    let namespace_fd =
        file::open(format!("/proc/{pid}/ns/mnt"), libc::O_RDONLY).map_err(to_failure)?;
    mount_helper::run(OPERATION, 0, || {
        process::join_namespace(namespace_fd.as_fd(), libc::CLONE_NEWNS).map_err(to_failure)?;
        open_tree()
    })
}

#[cfg(test)]
mod tests;
