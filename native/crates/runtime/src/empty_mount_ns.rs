//! A mount namespace that holds an empty directory and nothing else. Whoever copies it instead of the host's copies no mounts, and has none to
//! leave behind: detaching the host's from a new namespace waits for an RCU grace period of the kernel.

use crate::sys::mount::INERT;
use crate::sys::{FsContext, Kernel, MountAttr, Syscall, file, process, socket};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::OnceLock;

static NAMESPACE: OnceLock<OwnedFd> = OnceLock::new();

/// Makes it, for this process and all that are forked from it. One thread only, whose children nobody waits for. It fails where something would
/// have to be bound from the host's mounts after all: device nodes that may not be made, and control groups before Linux 6.15.
pub fn open() -> io::Result<()> {
    let (ours, theirs) = socket::pair()?;
    if let process::Side::Child = process::fork()? {
        let made =
            make().and_then(|made| socket::send_with_fds(theirs.as_fd(), b"v", &[made.as_fd()]));
        process::exit_now(i32::from(made.is_err()));
    }
    drop(theirs);
    let made = socket::receive_fd(ours.as_fd()).ok_or(io::ErrorKind::Unsupported)?;
    // A second call keeps the first.
    drop(NAMESPACE.set(made));
    Ok(())
}

/// The namespace, if there is one.
pub(crate) fn namespace() -> Option<BorrowedFd<'static>> {
    NAMESPACE.get().map(AsFd::as_fd)
}

/// Moves this process into a copy of the namespace: its root and working directory are the empty directory.
pub(crate) fn enter(namespace: BorrowedFd<'_>) -> io::Result<()> {
    process::join_namespace(namespace, libc::CLONE_NEWNS)?;
    process::unshare(libc::CLONE_NEWNS)
}

fn make() -> io::Result<OwnedFd> {
    let calls = &Kernel;
    process::unshare(libc::CLONE_NEWNS)?;
    calls.mount("", "/", "", libc::MS_PRIVATE | libc::MS_REC, "")?;
    let own = file::open("/proc/self/ns/mnt", libc::O_RDONLY)?;
    // Tried on a tree that goes again.
    let tried = empty()?;
    calls.mknodat(tried.as_fd(), "null", libc::S_IFCHR | 0o600, (1, 3))?;
    calls.mkdirat(tried.as_fd(), "place", 0o700)?;
    calls.move_mount_at(empty()?.as_fd(), tried.as_fd(), "place")?;
    let tree = empty()?;
    // Any directory serves as its first place, and this one is everywhere.
    let place = calls.open("/proc", libc::O_PATH | libc::O_DIRECTORY)?;
    calls.move_mount(tree.as_fd(), place.as_fd())?;
    calls.change_dir(tree.as_fd())?;
    calls.pivot_root()?;
    calls.unmount(c".", libc::MNT_DETACH)?;
    calls.mount_setattr(tree.as_fd(), &MountAttr::READ_ONLY, false)?;
    Ok(own)
}

/// A directory in memory with room for next to nothing.
fn empty() -> io::Result<OwnedFd> {
    let draft = FsContext::new(&Kernel, "tmpfs")?;
    draft.set("source", "empty")?;
    draft.set("mode", "755")?;
    draft.set("size", "0")?;
    draft.set("nr_inodes", "3")?;
    draft.mount(INERT)
}
