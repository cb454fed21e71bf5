//! Applies sysctls to the container's namespaces. They are written through a private procfs, which
//! nothing in the image can shadow.

use crate::sys::mount::NOSUID_NODEV_NOEXEC;
use crate::sys::{FsContext, Syscall, file};
use shoal_protocol::{Failure, WithContext};
use std::collections::BTreeMap;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

/// The filesystem magic number of procfs (statfs(2)).
pub const PROC_SUPER_MAGIC: i64 = 0x9fa0;

/// Rejects sysctls that would have an effect outside the container's namespaces. `namespace_flags`
/// holds the `CLONE_NEW*` flags of those namespaces.
pub fn validate(settings: &BTreeMap<String, String>, namespace_flags: u64) -> Result<(), Failure> {
    let has_namespace = |kind: libc::c_int| namespace_flags & u64::from(kind.cast_unsigned()) != 0;
    settings.iter().try_for_each(|(key, value)| {
        let refuse = |reason: String| Err(Failure::invalid("reading linux.sysctl", reason));
        if key.contains('\0') || value.contains('\0') {
            return refuse(format!("{key:?}={value:?} contains a NUL byte"));
        }
        // As in sysctl(8), if a slash precedes the first dot, slashes separate the components and
        // dots are literal.
        let name = path(key).replace('/', ".");
        let is_valid_path = path(key)
            .split('/')
            .all(|part| !part.is_empty() && part != "." && part != "..");
        let required_namespace = find_namespace(&name).filter(|_| is_valid_path);
        if name == "kernel.hostname" {
            return refuse(format!(
                "{key:?} is not allowed as it conflicts with the field hostname; set that field instead"
            ));
        }
        match required_namespace {
            Some((kind, _)) if has_namespace(kind) => Ok(()),
            Some((_, description)) => refuse(format!(
                "{key:?} needs {description} namespace for the container; add one, or remove the sysctl"
            )),
            None => refuse(format!(
                "{key:?} is not a namespaced sysctl; the allowed sysctls are net.*, kernel.shm*, kernel.msg*, kernel.sem, fs.mqueue.* and kernel.domainname"
            )),
        }
    })
}

/// Returns the namespace that a sysctl belongs to (see ipc/ipc_sysctl.c, net/sysctl_net.c and
/// kernel/utsname_sysctl.c in the kernel).
fn find_namespace(name: &str) -> Option<(libc::c_int, &'static str)> {
    const IPC: [&str; 10] = [
        "kernel.msgmax",
        "kernel.msgmnb",
        "kernel.msgmni",
        "kernel.msg_next_id",
        "kernel.sem",
        "kernel.sem_next_id",
        "kernel.shmall",
        "kernel.shmmax",
        "kernel.shmmni",
        "kernel.shm_rmid_forced",
    ];
    if name.starts_with("net.") {
        Some((libc::CLONE_NEWNET, "a network"))
    } else if IPC.contains(&name) || name == "kernel.shm_next_id" || name.starts_with("fs.mqueue.")
    {
        Some((libc::CLONE_NEWIPC, "an ipc"))
    } else if name == "kernel.domainname" {
        Some((libc::CLONE_NEWUTS, "a uts"))
    } else {
        None
    }
}

/// Returns the path of a sysctl relative to /proc/sys.
fn path(key: &str) -> String {
    match (key.find('/'), key.find('.')) {
        // net/ipv4/conf/eth0.1/... is used as is. In net.ipv4.conf.eth0/1.x, dots and slashes are
        // swapped.
        (Some(slash), dot) if dot.is_none_or(|dot| slash < dot) => key.to_owned(),
        (Some(_), _) => key
            .chars()
            .map(|character| match character {
                '.' => '/',
                '/' => '.',
                other => other,
            })
            .collect(),
        (None, _) => key.replace('.', "/"),
    }
}

/// Creates a detached procfs mount for the current PID namespace.
pub fn private_proc(calls: &dyn Syscall) -> Result<OwnedFd, Failure> {
    FsContext::new(calls, "proc")
        .and_then(|context| context.mount(NOSUID_NODEV_NOEXEC))
        .context("mounting a private procfs")
}

/// Writes the sysctls in the current namespaces.
pub fn apply(
    calls: &dyn Syscall,
    proc_root: BorrowedFd<'_>,
    settings: &BTreeMap<String, String>,
) -> Result<(), Failure> {
    settings.iter().try_for_each(|(key, value)| {
        write(calls, proc_root, &format!("sys/{}", path(key)), value)
            .context(format_args!("setting sysctl {key} to {value:?}"))
    })
}

/// Writes a file in a private procfs. The path must not cross a symlink or a mount.
pub(crate) fn write(
    calls: &dyn Syscall,
    proc_root: BorrowedFd<'_>,
    path: &str,
    text: &str,
) -> io::Result<()> {
    let resolve = file::NO_XDEV | file::NO_SYMLINKS;
    let fd = calls.openat2(proc_root, path, libc::O_WRONLY, resolve)?;
    if calls.file_system(fd.as_fd())? != PROC_SUPER_MAGIC {
        return Err(io::Error::from_raw_os_error(libc::EXDEV));
    }
    calls.write(fd.as_fd(), text.as_bytes())
}

#[cfg(test)]
mod tests;
