//! The OCI bundle of a container that has hooks or an external runtime. A bundle is a tmpfs, so the
//! secrets in the container's environment never reach a disk.

use crate::external::ExternalRuntime;
use crate::records;
use rustix::io::Errno;
use shoal_protocol::{Failure, WithContext, ignore_missing};
use shoal_runtime::sys::{Kernel, Syscall};
use std::ffi::CString;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

pub const CONFIG_FILE: &str = "config.json";
/// The mount point of the container's root file system, for an external runtime.
pub const ROOTFS: &str = "rootfs";
/// The size limit of a bundle. It also holds the state and the log of the runtime.
const BUNDLE_BYTES_MAX: usize = 64 * 1024 * 1024;

fn path(core_root: &Path, id: &str) -> PathBuf {
    core_root.join(format!("{}{id}", records::BUNDLE))
}

/// Mounts an empty bundle, and returns its path.
pub fn create(core_root: &Path, id: &str) -> Result<PathBuf, Failure> {
    let bundle = path(core_root, id);
    let mount = || -> io::Result<()> {
        let target = bundle.to_string_lossy();
        let options = format!("mode=711,size={BUNDLE_BYTES_MAX}");
        fs::create_dir_all(&bundle)?;
        Kernel.mount("bundle", &target, "tmpfs", 0, &options)?;
        // The root file system must not propagate to other mount namespaces.
        Kernel.mount("", &target, "", libc::MS_PRIVATE, "")
    };
    mount().context(format_args!("mounting the bundle {}", bundle.display()))?;
    Ok(bundle)
}

/// Deletes the container from its runtime and unmounts its bundle, if it has one. No file is
/// removed, so a root file system that is still mounted cannot be damaged.
pub fn remove(core_root: &Path, id: &str) -> Result<(), Failure> {
    let bundle = path(core_root, id);
    if !bundle.exists() {
        return Ok(());
    }
    // The caller also removes the cgroup with its processes, so a broken runtime cannot keep a
    // container from being deleted.
    if let Some(Err(failure)) = ExternalRuntime::open(&bundle, id).map(|runtime| runtime.delete()) {
        eprintln!("shoal-core: deleting container {id}: {failure}");
    }
    let unmount = || -> io::Result<()> {
        let target = CString::new(bundle.as_os_str().as_bytes())?;
        match Kernel.unmount(&target, libc::MNT_DETACH | libc::UMOUNT_NOFOLLOW) {
            Err(error) if Errno::from_io_error(&error) != Some(Errno::INVAL) => Err(error),
            _ => ignore_missing(fs::remove_dir(&bundle)),
        }
    };
    unmount().context(format_args!("removing the bundle {}", bundle.display()))
}
