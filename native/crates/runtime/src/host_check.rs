//! Startup checks of what containers need from the host's kernel and file system.

use crate::root::{self, RootSource};
use crate::sys::{FsContext, Kernel, MountAttr, Syscall, c_string, file, has_errno};
use crate::{mapped_overlay, mount_helper, sysctl, userns};
use rustix::fs::{Dir, FileType};
use shoal_protocol::calls::{ImageMount, Rootfs};
use shoal_protocol::oci::IdMapping;
use shoal_protocol::{Failure, WithContext};
use std::os::fd::AsFd;
use std::path::Path;
use std::{fs, io};

/// Fails on a kernel without mount_setattr(2), which every container needs. The call is probed, because distributions backport it.
pub fn require_mount_setattr() -> Result<(), Failure> {
    let operation = "checking the kernel";
    let root = file::open(Path::new("/"), libc::O_PATH | libc::O_DIRECTORY).context(operation)?;
    // Empty attributes change nothing.
    match Kernel.mount_setattr(root.as_fd(), &MountAttr::default(), false) {
        Err(error) if has_errno(&error, libc::ENOSYS) => Err(Failure::system(
            operation,
            "the system call mount_setattr is not available, so no container can start; upgrade to Linux 5.12 or later, or allow the call if Shoal runs under a seccomp filter",
        )),
        _ => Ok(()),
    }
}

/// Whether the file system reports the types of the entries in `directory`. OverlayFS needs them to find whiteouts.
pub fn supports_d_type(directory: &Path) -> Result<bool, Failure> {
    let read = || -> io::Result<bool> {
        for entry in Dir::new(fs::File::open(directory)?)? {
            if entry?.file_type() == FileType::Unknown {
                return Ok(false);
            }
        }
        Ok(true)
    };
    read().context(format_args!("reading {}", directory.display()))
}

/// Mounts and removes an overlay in a new subdirectory of `directory`, in the same way as a container's root file system.
/// The calling thread moves to a private mount namespace, so the host never sees the mount.
pub fn try_overlay(directory: &Path) -> Result<(), Failure> {
    // SAFETY: the call takes no pointers and does not unshare the descriptor table.
    crate::sys::check(unsafe { libc::unshare(libc::CLONE_NEWNS) })
        .and_then(|_| Kernel.mount("", "/", "", libc::MS_PRIVATE | libc::MS_REC, ""))
        .context("creating a private mount namespace")?;
    let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    let scratch = directory.join(format!(".overlay-check-{}", now.as_nanos()));
    // This fails if the name exists, so only a directory that was created here is removed below.
    fs::create_dir(&scratch).context(format_args!("creating {}", scratch.display()))?;
    let rootfs = Rootfs {
        directory: scratch.to_string_lossy().into_owned(),
        ..Rootfs::default()
    };
    let mounted = root::prepare(&rootfs)
        .and_then(|()| root::mount(&Kernel, &RootSource::Overlay(rootfs.clone()), 0, false))
        .map(drop);
    // A failed attempt can also leave a mount. Without one the call fails, which is harmless.
    drop(c_string(&rootfs.directory).and_then(|path| Kernel.unmount(&path, libc::MNT_DETACH)));
    let removed =
        fs::remove_dir_all(&scratch).context(format_args!("removing {}", scratch.display()));
    mounted.and(removed)
}

/// Tries what a container with a user namespace needs, with each directory as an idmapped layer of
/// a read-only overlay. It writes no file. Returns whether a tmpfs can be mapped too.
pub fn try_user_namespace(directories: &[String]) -> Result<bool, Failure> {
    let with_advice = |mut failure: Failure, advice: &str| {
        failure.message = format!("{advice} ({})", failure.message);
        failure
    };
    let ids = [IdMapping {
        container_id: 0,
        host_id: 0x7000_0000,
        size: 0x1_0000,
    }];
    let id_mapping = userns::namespace(&ids, &ids).map_err(|failure| {
        with_advice(
            failure,
            "the host does not allow it; check the sysctl user.max_user_namespaces",
        )
    })?;
    let namespaces = libc::CLONE_NEWUSER | libc::CLONE_NEWNS | libc::CLONE_NEWPID;
    mount_helper::run("creating a user namespace", namespaces, || {
        sysctl::private_proc(&Kernel)
    })
    .map_err(|failure| {
        with_advice(
            failure,
            "a user namespace needs a /proc of which no part is hidden",
        )
    })?;
    for directory in directories {
        let image = ImageMount {
            // Any directory works as the mount point, which only the helper process sees.
            directory: "/sys".into(),
            layers: vec![directory.clone()],
        };
        mapped_overlay::image(&image, &image.directory, "", id_mapping.as_fd()).map_err(
            |failure| match failure.errno {
                Some(libc::EINVAL) => {
                    with_advice(failure, "idmapped layers need Linux 5.19 or later")
                }
                _ => failure,
            },
        )?;
    }
    let tmpfs = FsContext::new(&Kernel, "tmpfs").and_then(|context| context.mount(0));
    let change = MountAttr::mapped(id_mapping.as_fd());
    Ok(tmpfs.is_ok_and(|tree| Kernel.mount_setattr(tree.as_fd(), &change, false).is_ok()))
}
