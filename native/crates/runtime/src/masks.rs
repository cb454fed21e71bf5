//! Masks paths in a container or makes them read-only.

use crate::devices;
use crate::rootfs_path::Dir;
use crate::sys::mount::NOSUID_NODEV_NOEXEC;
use crate::sys::{FsContext, MountAttr, Syscall};
use shoal_protocol::{Failure, WithContext};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

/// Masks each directory with an empty read-only directory, and any other file with /dev/null.
/// Missing paths are skipped. `null` is a mount from `null_tree`, for a process that cannot access
/// the host's /dev.
pub fn mask(
    root: Dir<'_>,
    paths: &[Vec<String>],
    mut null: Option<OwnedFd>,
) -> Result<(), Failure> {
    let calls = root.calls;
    let (mut directory, mut file) = (None, None);
    for_each_existing(root, paths, "masking", |target| {
        if calls.stat(target)?.is_dir() {
            return apply_mask(calls, &mut directory, target, || empty_directory(calls));
        }
        apply_mask(calls, &mut file, target, || {
            null.take().map_or_else(|| null_tree(calls), Ok)
        })
    })
}

/// Mounts a mask over a target. The first target gets the mount from `create_mask`, and later
/// targets get clones of it. A separate template mount would have to be destroyed, which waits for
/// an RCU grace period.
fn apply_mask(
    calls: &dyn Syscall,
    first: &mut Option<OwnedFd>,
    target: BorrowedFd<'_>,
    create_mask: impl FnOnce() -> io::Result<OwnedFd>,
) -> io::Result<()> {
    if let Some(first) = first {
        let copy = calls.open_tree(first.as_fd(), false)?;
        return calls.move_mount(copy.as_fd(), target);
    }
    let mask_mount = create_mask()?;
    calls.move_mount(mask_mount.as_fd(), target)?;
    *first = Some(mask_mount);
    Ok(())
}

/// Returns a detached, read-only mount of the host's /dev/null. It is made private, so that it is
/// not a peer of the host's /dev.
pub(crate) fn null_tree(calls: &dyn Syscall) -> io::Result<OwnedFd> {
    let null = devices::open_null_with(calls, libc::O_PATH)?;
    let tree = calls.open_tree(null.as_fd(), false)?;
    let attributes = MountAttr {
        propagation: libc::MS_PRIVATE,
        ..READ_ONLY
    };
    calls.mount_setattr(tree.as_fd(), &attributes, false)?;
    Ok(tree)
}

/// Returns a detached mount of an empty, read-only directory.
fn empty_directory(calls: &dyn Syscall) -> io::Result<OwnedFd> {
    let context = FsContext::new(calls, "tmpfs")?;
    context.set("source", "tmpfs")?;
    context.set("size", "0")?;
    context.set("nr_inodes", "1")?;
    context.mount(libc::MOUNT_ATTR_RDONLY | NOSUID_NODEV_NOEXEC)
}

/// Makes each path read-only, recursively. Missing paths are skipped.
pub fn make_readonly(root: Dir<'_>, paths: &[Vec<String>]) -> Result<(), Failure> {
    let calls = root.calls;
    for_each_existing(root, paths, "making read-only", |target| {
        let tree = calls.open_tree(target, true)?;
        calls.mount_setattr(tree.as_fd(), &READ_ONLY, true)?;
        calls.move_mount(tree.as_fd(), target)
    })
}

const READ_ONLY: MountAttr<'static> = MountAttr::READ_ONLY;

fn for_each_existing(
    root: Dir<'_>,
    paths: &[Vec<String>],
    verb: &str,
    mut action: impl FnMut(BorrowedFd<'_>) -> io::Result<()>,
) -> Result<(), Failure> {
    for parts in paths {
        let result = root
            .find(parts)
            .and_then(|found| found.map_or(Ok(()), |target| action(target.as_fd())));
        result.context(format_args!("{verb} /{}", parts.join("/")))?;
    }
    Ok(())
}
