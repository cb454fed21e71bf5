//! Mounts overlays for a container with a user namespace. All layers, including the writable one,
//! are idmapped mounts, so files have the same owners on disk as in the container.
//!
//! Overlayfs accepts such layers from Linux 5.19, but before 6.15 only if they are attached. A
//! helper process therefore attaches them in a mount namespace that ends with it.

use crate::sys::{Kernel, MountAttr, Syscall, file, has_errno};
use crate::{mount_helper, root, userns};
use rustix::thread::{CapabilitiesSecureBits, set_capabilities_secure_bits};
use shoal_protocol::calls::{ImageMount, Rootfs};
use shoal_protocol::oci::Linux;
use shoal_protocol::{Failure, WithContext};
use std::collections::BTreeSet;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

const OPERATION: &str = "mounting an overlay for a user namespace";

/// Returns the container's root as a detached mount, or `None` if `linux` maps no IDs. The caller
/// must be single-threaded.
pub fn root(rootfs: &Rootfs, linux: &Linux, nodev: bool) -> Result<Option<OwnedFd>, Failure> {
    let Some(owner) = userns::root_on_host(linux) else {
        return Ok(None);
    };
    let id_mapping = userns::namespace(&linux.uid_mappings, &linux.gid_mappings)?;
    let attributes = if nodev { libc::MOUNT_ATTR_NODEV } else { 0 };
    let directories = rootfs.layers.iter().chain([&rootfs.directory]);
    with_mapped(directories, id_mapping.as_fd(), || {
        create_files_as(owner).context(OPERATION)?;
        let root = root::mount_overlay(&Kernel, rootfs, &rootfs.directory, attributes)?;
        Kernel.open_tree(root.as_fd(), false).context(OPERATION)
    })
    .map(Some)
}

/// Returns a detached mount of `source`, which is a path within `image`, with an SELinux label.
pub(crate) fn image(
    image: &ImageMount,
    source: &str,
    label: &str,
    id_mapping: BorrowedFd<'_>,
) -> Result<OwnedFd, Failure> {
    with_mapped(&image.layers, id_mapping, || {
        mount_read_only(image, label)
            .and_then(|()| Kernel.open_tree_path(source, false))
            .context(OPERATION)
    })
}

/// Runs `open_tree` in a helper process that sees each directory through an idmapped mount.
fn with_mapped<'a>(
    directories: impl IntoIterator<Item = &'a String>,
    id_mapping: BorrowedFd<'_>,
    open_tree: impl FnOnce() -> Result<OwnedFd, Failure>,
) -> Result<OwnedFd, Failure> {
    mount_helper::run(OPERATION, libc::CLONE_NEWNS, || {
        Kernel
            .mount("", "/", "", libc::MS_PRIVATE | libc::MS_REC, "")
            .context(OPERATION)?;
        // A mount can be mapped only once.
        for directory in BTreeSet::from_iter(directories) {
            map_in_place(directory, id_mapping)?;
        }
        open_tree()
    })
}

fn map_in_place(path: &str, id_mapping: BorrowedFd<'_>) -> Result<(), Failure> {
    let attempt = || -> io::Result<()> {
        let directory = Kernel.open(path, libc::O_PATH | libc::O_DIRECTORY)?;
        let tree = Kernel.open_tree(directory.as_fd(), false)?;
        Kernel.mount_setattr(tree.as_fd(), &MountAttr::mapped(id_mapping), false)?;
        Kernel.move_mount(tree.as_fd(), directory.as_fd())
    };
    attempt().map_err(|error| {
        let operation = format!("mapping the owners of {path}");
        if has_errno(&error, libc::EINVAL) {
            let reason = "its file system does not support idmapped mounts";
            return Failure::invalid(operation, reason);
        }
        Failure::io(operation, &error)
    })
}

fn mount_read_only(image: &ImageMount, label: &str) -> io::Result<()> {
    let open = |path: &str| Kernel.open(path, libc::O_PATH | libc::O_DIRECTORY);
    let layers = image.layers.iter().rev().map(|layer| open(layer));
    let mut layers = layers.collect::<io::Result<Vec<_>>>()?;
    // An overlay without a writable layer needs two directories.
    while layers.len() < 2 {
        Kernel.mount("empty", &image.directory, "tmpfs", 0, "mode=755")?;
        layers.push(open(&image.directory)?);
    }
    let paths: Vec<_> = layers.iter().map(file::proc_path).collect();
    let options = format!("lowerdir={}{}", paths.join(":"), root::label_option(label));
    if options.len() > root::MOUNT_OPTIONS_BYTES_MAX {
        return Err(io::Error::other("the image has too many layers"));
    }
    let flags = libc::MS_RDONLY;
    Kernel.mount("overlay", &image.directory, "overlay", flags, &options)
}

/// An overlay copies files up with the credentials of the process that mounted it. Their IDs must
/// be mapped in the writable layer, and the host's root is not. The capabilities are kept.
fn create_files_as((uid, gid): (u32, u32)) -> io::Result<()> {
    set_capabilities_secure_bits(CapabilitiesSecureBits::NO_SETUID_FIXUP)?;
    // SAFETY: the calls take no pointers. They report no error, but the mount fails after one.
    unsafe {
        libc::setfsgid(gid);
        libc::setfsuid(uid);
    }
    Ok(())
}
