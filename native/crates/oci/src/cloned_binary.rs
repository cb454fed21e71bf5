//! Running from a copy of the binary that no container can write to (CVE-2019-5736).
//!
//! A process of the container can reach this program's file by /proc/PID/exe while it is on its way into the container, or by making it
//! execute itself, and overwrite it once it has ended. So the command first executes itself again from a detached, read-only mount of its
//! own file, or where mounts are forbidden from a sealed copy in memory.

use crate::context::Context;
use shoal_protocol::Failure;
use shoal_runtime::sys::{Kernel, MountAttr, Syscall, cloned_binary, file};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::process::Command;

const SELF: &str = "/proc/self/exe";
/// Set for the second execution, so that a protection that does not hold is an error and no endless loop.
const MARKER: &str = "_SHOAL_CORE_SEALED";

/// Returns once this process runs from a protected file; the process may have been executed again in between.
/// The caller has done nothing yet that a second execution would do again.
pub fn ensure(context: &Context<'_>) -> Result<(), Failure> {
    let doing = "protecting the runtime's own binary";
    let failed = |error: &io::Error| Failure::io(doing, error);
    let second = std::env::var_os(MARKER).is_some();
    if is_protected().map_err(|error| failed(&error))? {
        if second {
            // SAFETY: this process has one thread.
            unsafe { std::env::remove_var(MARKER) };
        }
        // The words are runc's.
        let line = || format!("{} exeseal: using /proc/self/exe clone", context.name);
        context.log.debug(line);
        return Ok(());
    }
    if second {
        return Err(Failure::system(
            doing,
            "it can still be written to after it was executed again",
        ));
    }
    // SAFETY: this process has one thread.
    unsafe { std::env::set_var(MARKER, "1") };
    let error = match read_only_mount() {
        Ok(own) => execute(own.as_fd()),
        Err(error) => error,
    };
    // No privilege to mount, a kernel without detached mounts, or a file system that executes nothing.
    let copy = cloned_binary::own_program().map_err(|copying| {
        Failure::system(
            doing,
            format!("a read-only mount: {error}; a copy in memory: {copying}"),
        )
    })?;
    Err(failed(&execute(copy.as_fd())))
}

fn is_protected() -> io::Result<bool> {
    let own = file::open(SELF, libc::O_PATH)?;
    if file::is_read_only(own.as_fd())? {
        return Ok(true);
    }
    if std::env::var_os(MARKER).is_none() {
        return Ok(false);
    }
    let own = file::open(SELF, libc::O_RDONLY)?;
    Ok(cloned_binary::is_sealed(own.as_fd()))
}

fn read_only_mount() -> io::Result<OwnedFd> {
    let own = file::open(SELF, libc::O_PATH)?;
    let tree = Kernel.open_tree(own.as_fd(), false)?;
    Kernel.mount_setattr(tree.as_fd(), &MountAttr::READ_ONLY, false)?;
    Ok(tree)
}

/// Executes an open program with this process's own arguments and environment; returns only on failure.
fn execute(program: BorrowedFd<'_>) -> io::Error {
    let mut args = std::env::args_os();
    let name = args.next().unwrap_or_default();
    Command::new(file::proc_path(program))
        .arg0(name)
        .args(args)
        .exec()
}
