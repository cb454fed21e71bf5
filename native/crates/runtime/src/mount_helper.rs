//! Creates a detached mount in a short-lived process, which is free to change its namespaces and
//! credentials.

use crate::channel::{CREATE_TIMEOUT_MS, ParentMessage};
use crate::sys::{process, socket};
use shoal_protocol::{Failure, WithContext};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

/// The maximum size of a failure message from the helper process.
const FAILURE_BYTES_MAX: usize = 16 * 1024;

/// Runs `open_tree` in a child that has the new `namespaces`, and returns the resulting tree. The
/// caller must be single-threaded.
pub(crate) fn run(
    operation: &str,
    namespaces: i32,
    open_tree: impl FnOnce() -> Result<OwnedFd, Failure>,
) -> Result<OwnedFd, Failure> {
    let (parent_end, child_end) = socket::pair().context(operation)?;
    let options = process::Clone {
        namespaces,
        ..process::Clone::default()
    };
    let pid = match process::clone(&options).context(operation)? {
        process::Side::Parent(pid) => pid,
        process::Side::Child => {
            drop(parent_end);
            let result = match open_tree() {
                Ok(tree) => ParentMessage::Source.send_with(child_end.as_fd(), &[tree.as_fd()]),
                Err(failure) => {
                    let text = serde_json::to_vec(&failure).unwrap_or_default();
                    socket::send(child_end.as_fd(), &text)
                }
            };
            process::exit_now(i32::from(result.is_err()))
        }
    };
    drop(child_end);
    let result = receive(operation, parent_end.as_fd());
    // The helper has exited, or is blocked on an unresponsive filesystem.
    process::kill_and_reap(pid);
    result
}

fn receive(operation: &str, socket: BorrowedFd<'_>) -> Result<OwnedFd, Failure> {
    if !process::readable(&socket, CREATE_TIMEOUT_MS).context(operation)? {
        return Err(Failure::io(operation, &io::ErrorKind::TimedOut.into()));
    }
    let mut buffer = vec![0u8; FAILURE_BYTES_MAX];
    let (length, mut trees) = socket::receive_with_fds(socket, &mut buffer).context(operation)?;
    trees.pop().ok_or_else(|| {
        serde_json::from_slice(&buffer[..length]).unwrap_or_else(|_| {
            Failure::system(operation, "the helper process exited without a reply")
        })
    })
}
