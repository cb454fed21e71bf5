//! Doing a thing inside another network namespace. A namespace belongs to a thread, so each visit is a short thread of its own and no other thread ever leaves its own.

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use shoal_protocol::ignore_missing;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::thread;

/// A visit makes a few system calls; it needs no more stack.
const STACK_BYTES: usize = 128 * 1024;

/// The network namespace file of a container that is there.
pub type ContainerNamespace<'a> = &'a dyn Fn(&str) -> Option<PathBuf>;

/// Opens a namespace by its file (`/proc/PID/ns/net`, or a pin).
pub fn open(path: &Path) -> io::Result<OwnedFd> {
    Ok(File::open(path)?.into())
}

/// Runs `visit` on a thread inside the namespace. What it opens stays of that namespace.
pub fn inside<T: Send>(
    namespace: &(impl AsFd + Sync),
    visit: impl FnOnce() -> io::Result<T> + Send,
) -> io::Result<T> {
    on_thread(|| {
        // It moves only this thread.
        let kind = Some(LinkNameSpaceType::Network);
        move_into_link_name_space(namespace.as_fd(), kind)?;
        visit()
    })
}

/// Runs `visit` on a thread inside a new, empty namespace, which ends with the visit unless something holds it.
pub fn inside_new<T: Send>(visit: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    on_thread(|| {
        // SAFETY: no pointers; it moves only this thread.
        if unsafe { libc::unshare(libc::CLONE_NEWNET) } < 0 {
            return Err(io::Error::last_os_error());
        }
        visit()
    })
}

/// Switches IPv6 off for one interface, or for `all` and `default`, of the calling thread's namespace. A kernel without IPv6 is fine.
pub fn disable_ipv6(interface: &str) -> io::Result<()> {
    let path = format!("/proc/sys/net/ipv6/conf/{interface}/disable_ipv6");
    ignore_missing(std::fs::write(path, "1"))
}

fn on_thread<T: Send>(run: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    thread::scope(|scope| {
        let visit = thread::Builder::new()
            .name("netns-visit".into())
            .stack_size(STACK_BYTES)
            .spawn_scoped(scope, run)?;
        visit
            .join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}
