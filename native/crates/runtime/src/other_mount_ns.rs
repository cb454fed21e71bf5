//! Sources of binds that only another mount namespace has, to which a process with the parent's rights goes for them: the container's own, where
//! earlier mounts of it brought what has mapped owners, and that of a running process, whose files are called `/proc/PID/root/PATH`.

use crate::channel::{CREATE_TIMEOUT_MS, ParentMessage};
use crate::mounts::{self, PlannedMount};
use crate::sys::{Kernel, Syscall, file, process, socket};
use shoal_protocol::Failure;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

/// Longest failure that the process can tell, in bytes.
const FAILURE_BYTES_MAX: usize = 16 * 1024;
const DOING: &str = "opening a bind's source in another mount namespace";

/// The detached tree of the mount `index`, as the mount namespace of `init` has its source. The caller has one thread.
pub(crate) fn idmapped(all: &[PlannedMount], index: usize, init: i32) -> Result<OwnedFd, Failure> {
    let planned = all
        .get(index)
        .ok_or_else(|| Failure::system(DOING, "there is no such mount"))?;
    let owners = planned
        .owners
        .as_ref()
        .ok_or_else(|| Failure::system(DOING, "its owners are not mapped"))?
        .namespace()?;
    taken(&init.to_string(), || {
        mounts::source_tree(&Kernel, planned, Some(owners.as_fd()))?
            .ok_or_else(|| io(io::ErrorKind::PermissionDenied.into()))
    })
}

/// The detached tree of a source that is called by the process that has it; None for any other source. The caller has one thread.
pub(crate) fn of_process(planned: &PlannedMount) -> Result<Option<OwnedFd>, Failure> {
    let Some((pid, path)) = by_process(&planned.mount.source) else {
        return Ok(None);
    };
    let recursive = planned.options.recursive;
    taken(pid, || Kernel.open_tree_path(path, recursive).map_err(io)).map(Some)
}

/// `/proc/PID/root/PATH` as process and absolute path.
fn by_process(source: &str) -> Option<(&str, &str)> {
    let (pid, path) = source.strip_prefix("/proc/")?.split_once("/root")?;
    let number = !pid.is_empty() && pid.bytes().all(|letter| letter.is_ascii_digit());
    (number && path.starts_with('/')).then_some((pid, path))
}

fn io(error: io::Error) -> Failure {
    Failure::io(DOING, &error)
}

/// The tree that `make` gives in the mount namespace of `pid`.
fn taken(pid: &str, make: impl FnOnce() -> Result<OwnedFd, Failure>) -> Result<OwnedFd, Failure> {
    let place = file::open(format!("/proc/{pid}/ns/mnt"), libc::O_RDONLY).map_err(io)?;
    let (ours, theirs) = socket::pair().map_err(io)?;
    let pid = match process::clone(&process::Clone::default()).map_err(io)? {
        process::Side::Parent(pid) => pid,
        process::Side::Child => {
            drop(ours);
            let made = process::join_namespace(place.as_fd(), libc::CLONE_NEWNS)
                .map_err(io)
                .and_then(|()| make());
            let told = match made {
                Ok(tree) => ParentMessage::Source.send_with(theirs.as_fd(), &[tree.as_fd()]),
                Err(failure) => {
                    let text = serde_json::to_vec(&failure).unwrap_or_default();
                    socket::send(theirs.as_fd(), &text)
                }
            };
            process::exit_now(i32::from(told.is_err()))
        }
    };
    drop(theirs);
    let told = receive(ours.as_fd());
    // It has ended, or is waiting for a file system that does not answer.
    process::end_child(pid);
    told
}

fn receive(socket: BorrowedFd<'_>) -> Result<OwnedFd, Failure> {
    if !process::readable(&socket, CREATE_TIMEOUT_MS).map_err(io)? {
        return Err(io(io::ErrorKind::TimedOut.into()));
    }
    let mut buffer = vec![0u8; FAILURE_BYTES_MAX];
    let (length, mut trees) = socket::receive_with_fds(socket, &mut buffer).map_err(io)?;
    match trees.pop() {
        Some(tree) => Ok(tree),
        None => Err(serde_json::from_slice(&buffer[..length])
            .unwrap_or_else(|_| Failure::system(DOING, "the process ended without a word"))),
    }
}

#[cfg(test)]
mod tests;
