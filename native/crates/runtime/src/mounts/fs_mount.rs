//! Mounts new filesystems. Common types use fsopen(2), and all other types use mount(2).

use super::{Mounter, PlannedMount, bind, copy_up, mount_failure};
use crate::mount_options::Options;
use crate::rootfs_path::Kind;
use crate::sys::{self, FsContext, file};
use rustix::fs::{Mode, OFlags, XattrFlags};
use rustix::io::Errno;
use shoal_protocol::Failure;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

/// The filesystem types that accept the same options with fsopen as with mount(2).
const FSOPEN_TYPES: [&str; 6] = ["proc", "tmpfs", "devpts", "mqueue", "sysfs", "ramfs"];

/// Pairs of a mount attribute and the equivalent mount(2) flag.
const ATTRIBUTES: [(u64, libc::c_ulong); 6] = [
    (libc::MOUNT_ATTR_RDONLY, libc::MS_RDONLY),
    (libc::MOUNT_ATTR_NOSUID, libc::MS_NOSUID),
    (libc::MOUNT_ATTR_NODEV, libc::MS_NODEV),
    (libc::MOUNT_ATTR_NOEXEC, libc::MS_NOEXEC),
    (libc::MOUNT_ATTR_NODIRATIME, libc::MS_NODIRATIME),
    (libc::MOUNT_ATTR_NOSYMFOLLOW, libc::MS_NOSYMFOLLOW),
];

/// The filesystem flags that every type accepts as a named option.
const NAMED_FLAGS: [(libc::c_ulong, &str); 4] = [
    (libc::MS_SYNCHRONOUS, "sync"),
    (libc::MS_DIRSYNC, "dirsync"),
    (libc::MS_MANDLOCK, "mand"),
    (libc::MS_LAZYTIME, "lazytime"),
];

/// Converts the options to mount(2) flags.
pub(super) fn flags(options: &Options) -> libc::c_ulong {
    let set = options.set | options.set_recursive;
    let mut flags = options.flags;
    for (attribute, flag) in ATTRIBUTES {
        if set & attribute != 0 {
            flags |= flag;
        }
    }
    match set & libc::MOUNT_ATTR__ATIME {
        libc::MOUNT_ATTR_NOATIME => flags | libc::MS_NOATIME,
        libc::MOUNT_ATTR_STRICTATIME => flags | libc::MS_STRICTATIME,
        _ if options.clear & libc::MOUNT_ATTR__ATIME != 0 => flags | libc::MS_RELATIME,
        _ => flags,
    }
}

/// Formats the filesystem-specific options as the data argument of mount(2).
pub(super) fn data(options: &Options) -> String {
    let texts: Vec<String> = options
        .data
        .iter()
        .map(|(key, value)| match value {
            // The categories of an SELinux level are separated by commas too.
            Some(value) if key == "context" && !value.starts_with('"') => {
                format!("{key}=\"{value}\"")
            }
            Some(value) => format!("{key}={value}"),
            None => key.clone(),
        })
        .collect();
    texts.join(",")
}

impl Mounter<'_> {
    /// Mounts a new filesystem of the entry's type.
    pub(super) fn fs_mount(&mut self, planned: &PlannedMount) -> Result<(), Failure> {
        let kind = planned.mount.kind.as_str();
        let operation = || format!("mounting {kind} on {:?}", planned.mount.destination);
        let target = self.target(planned, Kind::Directory)?;
        let mut options = planned.options.clone();
        options.set |= options.set_recursive;
        // The superblock of mqueue is created with the IPC namespace, and rejects a context.
        let needs_label =
            !matches!(kind, "proc" | "sysfs" | "mqueue") && !options.has_data("context");
        if needs_label && !self.label.is_empty() {
            options
                .data
                .push(("context".into(), Some(self.label.to_owned())));
        }
        if !FSOPEN_TYPES.contains(&kind) {
            return self
                .legacy_mount(planned, &options, target.fd.as_fd())
                .map_err(|error| {
                    if sys::has_errno(&error, libc::ENODEV) {
                        return Failure::invalid(
                            operation(),
                            format!("file system type {kind:?} is not supported by this kernel"),
                        );
                    }
                    mount_failure(operation(), &error)
                });
        }
        let is_readonly_later = kind == "tmpfs" && options.set & libc::MOUNT_ATTR_RDONLY != 0;
        if kind == "tmpfs" {
            // Mount it writable for now, so that files can be created in it during setup.
            options.set &= !libc::MOUNT_ATTR_RDONLY;
            if self.context.nodev {
                options.set |= libc::MOUNT_ATTR_NODEV;
            }
        }
        let mut attempt = || -> io::Result<OwnedFd> {
            let existing = if kind == "tmpfs" && target.existed {
                Some(self.calls.stat(target.fd.as_fd())?)
            } else {
                None
            };
            if let Some(existing) = existing.filter(|_| !options.has_data("mode")) {
                // Use the mode of the image's directory. If the mount point was just created, keep
                // the kernel's default of 1777.
                let mode = format!("{:o}", existing.mode & 0o7777);
                options.data.push(("mode".into(), Some(mode)));
            }
            let tree = self.detached_mount(kind, &planned.mount.source, &mut options)?;
            if options.copy_up && existing.is_some() {
                copy_up::copy(target.fd.as_fd(), tree.as_fd())?;
            }
            self.attach_tree(tree.as_fd(), target.fd.as_fd(), &options)?;
            Ok(tree)
        };
        let tree = attempt().map_err(|error| mount_failure(operation(), &error))?;
        if is_readonly_later {
            self.late_readonly.push(tree);
        }
        Ok(())
    }

    /// Creates a detached mount of this type. Falls back to cloning the host's mount if the user
    /// namespace may not create one.
    fn detached_mount(
        &self,
        kind: &str,
        source: &str,
        options: &mut Options,
    ) -> io::Result<OwnedFd> {
        match self.new_mount(kind, source, options) {
            Err(error) if sys::has_errno(&error, libc::EPERM) => {
                let host = match kind {
                    // Another user namespace owns the network namespace.
                    "sysfs" => "/sys",
                    // Another user namespace owns the IPC namespace.
                    "mqueue" => "/dev/mqueue",
                    _ => return Err(error),
                };
                let host = self.calls.open(host, libc::O_PATH | libc::O_DIRECTORY)?;
                let tree = self.calls.open_tree(host.as_fd(), true)?;
                bind::change(self.calls, tree.as_fd(), options)?;
                Ok(tree)
            }
            // The tty group (gid=5) might not be mapped, so retry without it.
            Err(error)
                if kind == "devpts"
                    && error.kind() == io::ErrorKind::InvalidInput
                    && options.has_data("gid")
                    && self.has_namespace(libc::CLONE_NEWUSER) =>
            {
                options.data.retain(|(key, _)| key != "gid");
                self.new_mount(kind, source, options)
            }
            other => other,
        }
    }

    fn new_mount(&self, kind: &str, source: &str, options: &Options) -> io::Result<OwnedFd> {
        let fs_context = FsContext::new(self.calls, kind)?;
        fs_context.set("source", if source.is_empty() { kind } else { source })?;
        for (key, value) in &options.data {
            let set = match value {
                Some(value) => fs_context.set(key, value),
                None => fs_context.flag(key),
            };
            set.map_err(|error| match fs_context.kernel_message() {
                Some(kernel_message) => io::Error::new(
                    io::ErrorKind::InvalidInput,
                    format!("option {key}: {kernel_message}"),
                ),
                None => error,
            })?;
        }
        for (flag, name) in NAMED_FLAGS {
            if options.flags & flag != 0 {
                fs_context.flag(name)?;
            }
        }
        let tree = fs_context.mount(options.set)?;
        let is_writable = options.set & libc::MOUNT_ATTR_RDONLY == 0;
        // The host's message queues keep their label.
        if kind == "mqueue"
            && is_writable
            && !self.label.is_empty()
            && self.has_namespace(libc::CLONE_NEWIPC)
        {
            let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
            let root = rustix::fs::openat(&tree, ".", flags, Mode::empty())?;
            let label = self.label.as_bytes();
            match rustix::fs::fsetxattr(&root, "security.selinux", label, XattrFlags::empty()) {
                Ok(()) | Err(Errno::NOTSUP) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(tree)
    }

    /// Calls mount(2) on an open mount point, through the descriptor's path in the host's /proc.
    fn legacy_mount(
        &self,
        planned: &PlannedMount,
        options: &Options,
        target: BorrowedFd<'_>,
    ) -> io::Result<()> {
        let kind = planned.mount.kind.as_str();
        let source = if planned.mount.source.is_empty() {
            kind
        } else {
            &planned.mount.source
        };
        let mut flags = flags(options);
        if self.context.nodev {
            flags |= libc::MS_NODEV;
        }
        self.calls.mount(
            source,
            &file::proc_path(target),
            kind,
            flags,
            &data(options),
        )?;
        if options.propagation.is_empty() {
            return Ok(());
        }
        let mounted = self.root.find(&planned.destination)?.ok_or(Errno::NOENT)?;
        self.propagate(mounted.as_fd(), options)
    }
}
