//! Unmounts the host's procfs and sysfs mounts when pivot_root is not used (`--no-pivot`).
//!
//! In that case the host's mounts stay in the container's namespace, although they are unreachable.
//! If any procfs or sysfs mount remains, even a hidden one, the kernel lets a user namespace mount
//! a new instance without our masks (mount_too_revealing in fs/namespace.c).

use crate::proc::{self, Mount};
use crate::sys::{Syscall, file, has_errno};
use std::collections::BTreeSet;
use std::ffi::CString;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

/// The maximum number of mounts to remove. A namespace can hold 100,000 mounts (fs.mount-max), but
/// few of them are procfs or sysfs.
const STEPS_MAX: usize = 10_000;

/// Unmounts every procfs and sysfs outside the container's root. `root_path` is the root's path on
/// the host.
pub(super) fn unmount(calls: &dyn Syscall, root_path: &Path) -> io::Result<()> {
    // Open the file first, because /proc itself will be unmounted. Use thread-self, because a
    // thread may have its own mount namespace.
    let table = file::open("/proc/thread-self/mountinfo", libc::O_RDONLY)?;
    let read = || file::read_again(table.as_fd()).map(|text| proc::mounts(&text));
    // A user namespace is not permitted to unmount the mounts that it inherited.
    let mut locked = BTreeSet::new();
    for _ in 0..STEPS_MAX {
        let mounts = read()?;
        let exposed = mounts.iter().rev().find(|mount| {
            let is_kernel_fs = matches!(mount.kind.as_str(), "proc" | "sysfs");
            is_kernel_fs && !mount.point.starts_with(root_path) && !locked.contains(&mount.id)
        });
        let Some(exposed) = exposed else {
            return Ok(());
        };
        let top = topmost_mount(&mounts, &exposed.point)?;
        if top.id != exposed.id && root_path.starts_with(&top.point) {
            return Err(io::Error::new(
                io::ErrorKind::ResourceBusy,
                format!(
                    "the {} on {} is hidden by the mount on {}, which contains the container's root; unmount it first",
                    exposed.kind,
                    exposed.point.display(),
                    top.point.display()
                ),
            ));
        }
        let point = CString::new(top.point.as_os_str().as_bytes())?;
        match calls.unmount(&point, libc::MNT_DETACH) {
            Err(error) if has_errno(&error, libc::EINVAL) => drop(locked.insert(exposed.id)),
            other => other?,
        }
    }
    Err(io::Error::other(format!(
        "there are more than {STEPS_MAX} mounts of procfs and sysfs"
    )))
}

/// Returns the topmost mount at a path, or at the longest prefix of the path that exists.
fn topmost_mount<'a>(mounts: &'a [Mount], point: &Path) -> io::Result<&'a Mount> {
    let mut path = point;
    loop {
        match file::open(path, libc::O_PATH | libc::O_NOFOLLOW) {
            Ok(fd) => {
                let id = file::mount_id(fd.as_fd())?;
                let found = mounts.iter().find(|mount| mount.id == id);
                return found.ok_or_else(|| io::Error::from_raw_os_error(libc::EAGAIN));
            }
            Err(error) => path = path.parent().ok_or(error)?,
        }
    }
}

#[cfg(test)]
mod tests;
