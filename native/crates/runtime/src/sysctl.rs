//! Kernel settings of the container's own namespaces, written through a private procfs that nothing in the image can shadow.

use crate::sys::mount::INERT;
use crate::sys::{FsContext, Syscall, file};
use shoal_protocol::{Doing, Failure};
use std::collections::BTreeMap;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

/// statfs(2)'s type of procfs.
pub const PROC_SUPER_MAGIC: i64 = 0x9fa0;

/// Refuses settings that would reach beyond the namespaces which the container owns (`CLONE_NEW*`).
pub fn validate(settings: &BTreeMap<String, String>, owned: u64) -> Result<(), Failure> {
    let owns = |kind: libc::c_int| owned & u64::from(kind.cast_unsigned()) != 0;
    settings.iter().try_for_each(|(key, value)| {
        let refuse = |why: String| Err(Failure::invalid("reading linux.sysctl", why));
        if key.contains('\0') || value.contains('\0') {
            return refuse(format!("{key:?}={value:?} holds a NUL byte"));
        }
        // As sysctl(8): with a slash before the first dot, slashes part the names and dots are dots.
        let name = path(key).replace('/', ".");
        let clean = path(key)
            .split('/')
            .all(|part| !part.is_empty() && part != "." && part != "..");
        let needed = namespace_of(&name).filter(|_| clean);
        if name == "kernel.hostname" {
            return refuse(format!(
                "{key:?} is not allowed as it conflicts with the field hostname; name it there"
            ));
        }
        match needed {
            Some((kind, _)) if owns(kind) => Ok(()),
            Some((_, word)) => refuse(format!(
                "{key:?} needs {word} namespace of the container's own; add one, or leave the setting out"
            )),
            None => refuse(format!(
                "{key:?} is not a setting of the container's own namespaces; allowed are net.*, kernel.shm*, kernel.msg*, kernel.sem, fs.mqueue.* and kernel.domainname"
            )),
        }
    })
}

/// The namespace that a setting belongs to (sysctl's permissions in ipc/ipc_sysctl.c, net/sysctl_net.c, kernel/utsname_sysctl.c).
fn namespace_of(name: &str) -> Option<(libc::c_int, &'static str)> {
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

/// The path of a setting below /proc/sys.
fn path(key: &str) -> String {
    match (key.find('/'), key.find('.')) {
        // net/ipv4/conf/eth0.1/... keeps its dots; net.ipv4.conf.eth0/1.x has them exchanged.
        (Some(slash), dot) if dot.is_none_or(|dot| slash < dot) => key.to_owned(),
        (Some(_), _) => key
            .chars()
            .map(|letter| match letter {
                '.' => '/',
                '/' => '.',
                other => other,
            })
            .collect(),
        (None, _) => key.replace('.', "/"),
    }
}

/// A procfs of the current pid namespace that is mounted nowhere.
pub fn private_proc(calls: &dyn Syscall) -> Result<OwnedFd, Failure> {
    FsContext::new(calls, "proc")
        .and_then(|draft| draft.mount(INERT))
        .doing("mounting a private procfs")
}

/// Writes the settings of the current namespaces.
pub fn apply(
    calls: &dyn Syscall,
    proc_root: BorrowedFd<'_>,
    settings: &BTreeMap<String, String>,
) -> Result<(), Failure> {
    settings.iter().try_for_each(|(key, value)| {
        write(calls, proc_root, &format!("sys/{}", path(key)), value)
            .doing(format_args!("setting sysctl {key} to {value:?}"))
    })
}

/// Writes a file of a private procfs, by a path that leads through no link and no mount.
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
