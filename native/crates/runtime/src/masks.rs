//! Paths that a container may not see (masked) or may not write (read-only).

use crate::devices;
use crate::rootfs_path::Dir;
use crate::sys::mount::INERT;
use crate::sys::{FsContext, MountAttr, Syscall};
use shoal_protocol::{Doing, Failure};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

/// Covers each path: a directory by an empty read-only one, anything else by /dev/null. What is not there is left so. `null` is a tree of
/// `null_tree`, for a process that does not see the host's /dev.
pub fn mask(
    root: Dir<'_>,
    paths: &[Vec<String>],
    mut null: Option<OwnedFd>,
) -> Result<(), Failure> {
    let calls = root.calls;
    let (mut directory, mut file) = (None, None);
    each(root, paths, "masking", |target| {
        if calls.stat(target)?.is_dir() {
            return cover(calls, &mut directory, target, || empty_directory(calls));
        }
        cover(calls, &mut file, target, || {
            null.take().map_or_else(|| null_tree(calls), Ok)
        })
    })
}

/// Puts a cover on a target. The first one is `fresh`, each other a copy of it: one that was only copied would have to be taken apart, for
/// which the kernel waits for an RCU grace period.
fn cover(
    calls: &dyn Syscall,
    first: &mut Option<OwnedFd>,
    target: BorrowedFd<'_>,
    fresh: impl FnOnce() -> io::Result<OwnedFd>,
) -> io::Result<()> {
    if let Some(first) = first {
        let copy = calls.open_tree(first.as_fd(), false)?;
        return calls.move_mount(copy.as_fd(), target);
    }
    let made = fresh()?;
    calls.move_mount(made.as_fd(), target)?;
    *first = Some(made);
    Ok(())
}

/// The host's /dev/null, read-only and attached nowhere. It is no peer of the host's /dev, in whose mounts it may have been copied.
pub(crate) fn null_tree(calls: &dyn Syscall) -> io::Result<OwnedFd> {
    let null = devices::open_null_with(calls, libc::O_PATH)?;
    let tree = calls.open_tree(null.as_fd(), false)?;
    let own = MountAttr {
        propagation: libc::MS_PRIVATE,
        ..READ_ONLY
    };
    calls.mount_setattr(tree.as_fd(), &own, false)?;
    Ok(tree)
}

/// A directory that nothing can be made in, attached nowhere.
fn empty_directory(calls: &dyn Syscall) -> io::Result<OwnedFd> {
    let draft = FsContext::new(calls, "tmpfs")?;
    draft.set("source", "tmpfs")?;
    draft.set("size", "0")?;
    draft.set("nr_inodes", "1")?;
    draft.mount(libc::MOUNT_ATTR_RDONLY | INERT)
}

/// Makes each path, with all below it, read-only. What is not there is left so.
pub fn make_readonly(root: Dir<'_>, paths: &[Vec<String>]) -> Result<(), Failure> {
    let calls = root.calls;
    each(root, paths, "making read-only", |target| {
        let tree = calls.open_tree(target, true)?;
        calls.mount_setattr(tree.as_fd(), &READ_ONLY, true)?;
        calls.move_mount(tree.as_fd(), target)
    })
}

const READ_ONLY: MountAttr<'static> = MountAttr::READ_ONLY;

fn each(
    root: Dir<'_>,
    paths: &[Vec<String>],
    what: &str,
    mut act: impl FnMut(BorrowedFd<'_>) -> io::Result<()>,
) -> Result<(), Failure> {
    for parts in paths {
        let done = root
            .find(parts)
            .and_then(|found| found.map_or(Ok(()), |target| act(target.as_fd())));
        done.doing(format_args!("{what} /{}", parts.join("/")))?;
    }
    Ok(())
}
