//! Runs the runtime from a binary that no container can write to (CVE-2019-5736).
//!
//! A container process can open the runtime's binary through /proc/PID/exe while the runtime enters
//! the container, or by making the runtime execute itself. It can then overwrite the binary after
//! the runtime exits. To prevent this, the runtime first re-executes itself from a detached,
//! read-only mount of its binary. If mounting is not permitted, it uses a sealed in-memory copy.

use crate::context::Context;
use shoal_protocol::Failure;
use shoal_runtime::sys::{Kernel, MountAttr, Syscall, cloned_binary, file};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::process::Command;

const SELF_EXE: &str = "/proc/self/exe";
/// An environment variable that is set before re-executing, so that a failed protection causes an
/// error instead of an endless loop.
const MARKER: &str = "_SHOAL_CORE_SEALED";

/// Ensures that this process runs from a protected binary, re-executing it if necessary. Call this
/// before doing anything with side effects, because re-execution would repeat them.
pub fn ensure(context: &Context<'_>) -> Result<(), Failure> {
    let operation = "protecting the runtime's own binary";
    let to_failure = |error: &io::Error| Failure::io(operation, error);
    let is_reexecuted = std::env::var_os(MARKER).is_some();
    if is_protected().map_err(|error| to_failure(&error))? {
        if is_reexecuted {
            // SAFETY: this process is single-threaded.
            unsafe { std::env::remove_var(MARKER) };
        }
        // This log line matches runc's wording.
        let line = || format!("{} exeseal: using /proc/self/exe clone", context.name);
        context.log.debug(line);
        return Ok(());
    }
    if is_reexecuted {
        return Err(Failure::system(
            operation,
            "the binary is still writable after re-execution",
        ));
    }
    // SAFETY: this process is single-threaded.
    unsafe { std::env::set_var(MARKER, "1") };
    let error = match read_only_mount() {
        Ok(binary) => execute(binary.as_fd()),
        Err(error) => error,
    };
    // Fall back to an in-memory copy. This is needed if mounting is not permitted, the kernel has
    // no detached mounts, or the filesystem is mounted noexec.
    let copy = cloned_binary::sealed_copy().map_err(|copy_error| {
        Failure::system(
            operation,
            format!("read-only mount failed: {error}; in-memory copy failed: {copy_error}"),
        )
    })?;
    Err(to_failure(&execute(copy.as_fd())))
}

fn is_protected() -> io::Result<bool> {
    let binary = file::open(SELF_EXE, libc::O_PATH)?;
    if file::is_read_only(binary.as_fd())? {
        return Ok(true);
    }
    if std::env::var_os(MARKER).is_none() {
        return Ok(false);
    }
    let binary = file::open(SELF_EXE, libc::O_RDONLY)?;
    Ok(cloned_binary::is_sealed(binary.as_fd()))
}

fn read_only_mount() -> io::Result<OwnedFd> {
    let binary = file::open(SELF_EXE, libc::O_PATH)?;
    let tree = Kernel.open_tree(binary.as_fd(), false)?;
    Kernel.mount_setattr(tree.as_fd(), &MountAttr::READ_ONLY, false)?;
    Ok(tree)
}

/// Executes an open binary with this process's arguments and environment. Returns only on failure.
fn execute(program: BorrowedFd<'_>) -> io::Error {
    let mut args = std::env::args_os();
    let name = args.next().unwrap_or_default();
    Command::new(file::proc_path(program))
        .arg0(name)
        .args(args)
        .exec()
}
