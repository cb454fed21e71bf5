//! Without pivot_root (`--no-pivot`) the host's mounts stay in the container's namespace, out of reach: those of procfs and sysfs must go all
//! the same, as with one of them there the kernel lets a user namespace mount such a file system of its own, without our masks
//! (mount_too_revealing of fs/namespace.c). Also those that another mount hides.

use crate::proc::{self, Mount};
use crate::sys::{Syscall, file, is};
use std::collections::BTreeSet;
use std::ffi::CString;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

/// Most mounts that are taken away, one a step; a namespace holds 100,000 (fs.mount-max), and few of them are of these kinds.
const STEPS_MAX: usize = 10_000;

/// Unmounts every procfs and sysfs that is outside the container's root, which is at `place` on the host.
pub(super) fn unmount(calls: &dyn Syscall, place: &Path) -> io::Result<()> {
    // /proc itself is among what goes. A thread may have a namespace of its own.
    let table = file::open("/proc/thread-self/mountinfo", libc::O_RDONLY)?;
    let read = || file::read_again(table.as_fd()).map(|text| proc::mounts(&text));
    // A user namespace may not unmount what it has inherited.
    let mut locked = BTreeSet::new();
    for _ in 0..STEPS_MAX {
        let mounts = read()?;
        let bare = mounts.iter().rev().find(|mount| {
            let wanted = matches!(mount.kind.as_str(), "proc" | "sysfs");
            wanted && !mount.point.starts_with(place) && !locked.contains(&mount.id)
        });
        let Some(bare) = bare else {
            return Ok(());
        };
        let top = found_at(&mounts, &bare.point)?;
        if top.id != bare.id && place.starts_with(&top.point) {
            return Err(io::Error::new(
                io::ErrorKind::ResourceBusy,
                format!(
                    "the {} on {} lies under the mount on {}, where the container's root is; unmount it before",
                    bare.kind,
                    bare.point.display(),
                    top.point.display()
                ),
            ));
        }
        let point = CString::new(top.point.as_os_str().as_bytes())?;
        match calls.unmount(&point, libc::MNT_DETACH) {
            Err(error) if is(&error, libc::EINVAL) => drop(locked.insert(bare.id)),
            other => other?,
        }
    }
    Err(io::Error::other(format!(
        "there are more than {STEPS_MAX} mounts of procfs and sysfs"
    )))
}

/// The mount that one comes to by a path, or by as much of it as there is: the last one that was put there or above.
fn found_at<'a>(mounts: &'a [Mount], point: &Path) -> io::Result<&'a Mount> {
    let mut path = point;
    loop {
        match file::open(path, libc::O_PATH | libc::O_NOFOLLOW) {
            Ok(at) => {
                let id = file::mount_id(at.as_fd())?;
                let found = mounts.iter().find(|mount| mount.id == id);
                return found.ok_or_else(|| io::Error::from_raw_os_error(libc::EAGAIN));
            }
            Err(error) => path = path.parent().ok_or(error)?,
        }
    }
}

#[cfg(test)]
mod tests;
