//! A mount namespace that contains only an empty directory. A container that copies it instead of
//! the host's namespace has no host mounts to detach. That saves time, because detaching them waits
//! for an RCU grace period.

use crate::sys::mount::NOSUID_NODEV_NOEXEC;
use crate::sys::{FsContext, Kernel, MountAttr, Syscall, file, process, socket};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::OnceLock;

static NAMESPACE: OnceLock<OwnedFd> = OnceLock::new();

/// Creates the namespace for this process and its future children. The caller must be
/// single-threaded and must not wait for its children.
///
/// Fails if containers would still need bind mounts from the host: if device nodes cannot be
/// created, or for cgroup mounts before Linux 6.15.
pub fn open() -> io::Result<()> {
    let (parent_end, child_end) = socket::pair()?;
    if let process::Side::Child = process::fork()? {
        let result = create_namespace()
            .and_then(|fd| socket::send_with_fds(child_end.as_fd(), b"v", &[fd.as_fd()]));
        process::exit_now(i32::from(result.is_err()));
    }
    drop(child_end);
    let namespace_fd = socket::receive_fd(parent_end.as_fd()).ok_or(io::ErrorKind::Unsupported)?;
    // If this is called again, the first namespace is kept.
    drop(NAMESPACE.set(namespace_fd));
    Ok(())
}

/// Returns the namespace, if `open` has created it.
pub(crate) fn namespace() -> Option<BorrowedFd<'static>> {
    NAMESPACE.get().map(AsFd::as_fd)
}

/// Moves this process into a copy of the namespace. Its root and working directory become the empty
/// directory.
pub(crate) fn enter(namespace: BorrowedFd<'_>) -> io::Result<()> {
    process::join_namespace(namespace, libc::CLONE_NEWNS)?;
    process::unshare(libc::CLONE_NEWNS)
}

fn create_namespace() -> io::Result<OwnedFd> {
    let calls = &Kernel;
    process::unshare(libc::CLONE_NEWNS)?;
    calls.mount("", "/", "", libc::MS_PRIVATE | libc::MS_REC, "")?;
    let new_namespace = file::open("/proc/self/ns/mnt", libc::O_RDONLY)?;
    // Probe for the required kernel features on a temporary mount.
    let probe = empty_tmpfs()?;
    calls.mknodat(probe.as_fd(), "null", libc::S_IFCHR | 0o600, (1, 3))?;
    calls.mkdirat(probe.as_fd(), "place", 0o700)?;
    calls.move_mount_at(empty_tmpfs()?.as_fd(), probe.as_fd(), "place")?;
    let tree = empty_tmpfs()?;
    // Any directory works as the temporary mount point, and /proc exists on every host.
    let mount_point = calls.open("/proc", libc::O_PATH | libc::O_DIRECTORY)?;
    calls.move_mount(tree.as_fd(), mount_point.as_fd())?;
    calls.change_dir(tree.as_fd())?;
    calls.pivot_root()?;
    calls.unmount(c".", libc::MNT_DETACH)?;
    calls.mount_setattr(tree.as_fd(), &MountAttr::READ_ONLY, false)?;
    Ok(new_namespace)
}

/// Creates a minimal tmpfs as a detached mount.
fn empty_tmpfs() -> io::Result<OwnedFd> {
    let context = FsContext::new(&Kernel, "tmpfs")?;
    context.set("source", "empty")?;
    context.set("mode", "755")?;
    context.set("size", "0")?;
    context.set("nr_inodes", "3")?;
    context.mount(NOSUID_NODEV_NOEXEC)
}
