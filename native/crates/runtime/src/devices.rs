//! Creates the device nodes and symlinks in a container's /dev: the "Default Devices" of
//! runtime-spec and the configured devices.

use crate::rootfs_path::{self, Dir, Kind};
use crate::sys::{Kernel, Syscall, has_errno};
use rustix::io::Errno;
use shoal_protocol::{Failure, WithContext, oci};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

/// The maximum number of devices per container.
pub const DEVICES_MAX: usize = 4096;

/// The default devices as (name, major, minor). All are character devices with mode 0666.
const DEFAULTS: [(&str, u32, u32); 6] = [
    ("null", 1, 3),
    ("zero", 1, 5),
    ("full", 1, 7),
    ("random", 1, 8),
    ("urandom", 1, 9),
    ("tty", 5, 0),
];

const LINKS: [(&str, &str); 5] = [
    ("fd", "/proc/self/fd"),
    ("stdin", "/proc/self/fd/0"),
    ("stdout", "/proc/self/fd/1"),
    ("stderr", "/proc/self/fd/2"),
    ("ptmx", "pts/ptmx"),
];

/// A device node to create.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    /// The path components, relative to the container's root.
    pub path: Vec<String>,
    /// The file type: `S_IFCHR`, `S_IFBLK` or `S_IFIFO`.
    pub kind: u32,
    pub major: u32,
    pub minor: u32,
    /// The permission bits.
    pub mode: u32,
    pub uid: u32,
    pub gid: u32,
}

/// Validates the configured devices and converts them to nodes.
pub fn plan(devices: &[oci::Device]) -> Result<Vec<Node>, Failure> {
    if devices.len() > DEVICES_MAX {
        return Err(Failure::invalid(
            "reading linux.devices",
            format!(
                "{} devices exceed the limit of {DEVICES_MAX}",
                devices.len()
            ),
        ));
    }
    devices.iter().map(parse_device).collect()
}

/// Returns the given nodes, plus each default device whose path they do not use.
pub fn with_defaults(configured: &[Node]) -> Vec<Node> {
    let mut nodes = configured.to_vec();
    for (name, major, minor) in DEFAULTS {
        let path = vec!["dev".to_owned(), name.to_owned()];
        if nodes.iter().all(|node| node.path != path) {
            nodes.push(Node {
                path,
                kind: libc::S_IFCHR,
                major,
                minor,
                mode: 0o666,
                uid: 0,
                gid: 0,
            });
        }
    }
    nodes
}

fn parse_device(device: &oci::Device) -> Result<Node, Failure> {
    let operation = "reading linux.devices.path";
    let path = rootfs_path::components(operation, &device.path)?;
    if path.is_empty() {
        return Err(Failure::invalid(
            operation,
            "the path is the root directory; specify a file path",
        ));
    }
    let refuse = |field: &str, reason: String| {
        Err(Failure::invalid(
            format!("reading linux.devices {:?}", device.path),
            format!("{field} {reason}"),
        ))
    };
    let kind = match device.kind.as_str() {
        "c" | "u" => libc::S_IFCHR,
        "b" => libc::S_IFBLK,
        "p" => libc::S_IFIFO,
        other => return refuse("type", format!("{other:?} is not one of c, u, b and p")),
    };
    // A FIFO has no device number, so the configured value is ignored.
    let number = |value: i64| match u32::try_from(value) {
        _ if kind == libc::S_IFIFO => Ok(0),
        Ok(number) => Ok(number),
        Err(_) => Err(value),
    };
    let (major, minor) = match (number(device.major), number(device.minor)) {
        (Ok(major), Ok(minor)) => (major, minor),
        (Err(value), _) => return refuse("major", format!("{value} is not a device number")),
        (_, Err(value)) => return refuse("minor", format!("{value} is not a device number")),
    };
    Ok(Node {
        path,
        kind,
        major,
        minor,
        mode: device.file_mode.unwrap_or(0o666) & 0o7777,
        uid: device.uid.unwrap_or(0),
        gid: device.gid.unwrap_or(0),
    })
}

/// Returns whether the kernel provides /proc/kcore. This checks the host's procfs, because the
/// container's may be masked or missing.
pub(crate) fn has_kcore(calls: &dyn Syscall) -> bool {
    calls.open("/proc/kcore", libc::O_PATH).is_ok()
}

/// Creates the device nodes and symlinks. /dev/core is created only if `kcore` is set. If `bind` is
/// set, each node is bind-mounted from the host, which is needed when /dev is mounted nodev.
pub fn fill(root: Dir<'_>, nodes: &[Node], bind: bool, kcore: bool) -> Result<(), Failure> {
    let dev = root
        .make_real_directory(&["dev".to_owned()])
        .map_err(|error| directory_failure("creating /dev", &error))?;
    let dev = Dir {
        fd: dev.as_fd(),
        ..root
    };
    for node in nodes {
        create_node(root, dev, node, bind)
            .context(format_args!("creating /{}", node.path.join("/")))?;
    }
    let kcore = kcore.then_some(("core", "/proc/kcore"));
    LINKS
        .into_iter()
        .chain(kcore)
        .try_for_each(|(name, target)| link(dev, name, target))
}

/// Builds the error for an image that has a symlink or file where a real directory is required.
pub fn directory_failure(operation: &str, error: &io::Error) -> Failure {
    if has_errno(error, libc::ELOOP) || has_errno(error, libc::ENOTDIR) {
        return Failure::invalid(
            operation,
            "it must be mounted on ordinary directory, and is a symlink or a file in the image; use an image that has a real directory there",
        );
    }
    Failure::io(operation, error)
}

fn link(Dir { calls, fd }: Dir<'_>, name: &str, target: &str) -> Result<(), Failure> {
    let result = match calls.symlinkat(target, fd, name) {
        // Replace the image's /dev/ptmx, because it would open the host's terminals. Other existing
        // entries are kept.
        Err(error) if has_errno(&error, libc::EEXIST) && name == "ptmx" => calls
            .unlinkat(fd, name)
            .and_then(|()| calls.symlinkat(target, fd, name)),
        Err(error) if has_errno(&error, libc::EEXIST) => Ok(()),
        other => other,
    };
    result.context(format_args!("linking /dev/{name} to {target}"))
}

/// Opens /dev/null and verifies that it really is the null device.
pub fn null(flags: i32) -> io::Result<OwnedFd> {
    open_null_with(&Kernel, flags)
}

/// Like `null`, using the given system call interface.
pub(crate) fn open_null_with(calls: &dyn Syscall, flags: i32) -> io::Result<OwnedFd> {
    let fd = calls.open("/dev/null", flags)?;
    verify_device(calls, fd.as_fd(), libc::S_IFCHR, 1, 3)?;
    Ok(fd)
}

fn verify_device(
    calls: &dyn Syscall,
    fd: BorrowedFd<'_>,
    kind: u32,
    major: u32,
    minor: u32,
) -> io::Result<()> {
    let found = calls.stat(fd)?;
    let is_expected = found.has_type(kind) && (found.major, found.minor) == (major, minor);
    if is_expected {
        Ok(())
    } else {
        Err(io::Error::from_raw_os_error(libc::ENODEV))
    }
}

fn create_node(root: Dir<'_>, dev: Dir<'_>, node: &Node, bind: bool) -> io::Result<()> {
    let (name, parents) = node.path.split_last().ok_or(Errno::INVAL)?;
    if parents == ["dev"] {
        return create_node_in(dev, name, node, bind);
    }
    let parent = root.make(parents, Kind::Directory)?;
    let parent = Dir {
        fd: parent.as_fd(),
        ..root
    };
    create_node_in(parent, name, node, bind)
}

fn create_node_in(parent: Dir<'_>, name: &str, node: &Node, bind: bool) -> io::Result<()> {
    if bind && node.kind != libc::S_IFIFO {
        return bind_node(parent, name, node);
    }
    let Dir { calls, fd } = parent;
    let device = (node.major, node.minor);
    match calls.mknodat(fd, name, node.kind | node.mode, device) {
        // mknod is not permitted in a user namespace.
        Err(error) if has_errno(&error, libc::EPERM) && node.kind != libc::S_IFIFO => {
            bind_node(parent, name, node)
        }
        // The node comes from the image or is configured twice. Accept it if it is the same device.
        Err(error) if has_errno(&error, libc::EEXIST) => {
            let existing = calls.openat(fd, name, libc::O_PATH | libc::O_NOFOLLOW, 0)?;
            let found = calls.stat(existing.as_fd())?;
            let is_same_device = (found.major, found.minor) == device;
            if found.has_type(node.kind) && (is_same_device || node.kind == libc::S_IFIFO) {
                Ok(())
            } else {
                Err(error)
            }
        }
        Err(error) => Err(error),
        Ok(()) if (node.uid, node.gid) != (0, 0) => calls.fchownat(fd, name, node.uid, node.gid),
        Ok(()) => Ok(()),
    }
}

/// Bind-mounts the host device with the same path onto an empty file, after verifying that it is
/// the requested device.
fn bind_node(Dir { calls, fd }: Dir<'_>, name: &str, node: &Node) -> io::Result<()> {
    let host_device = calls.open(&format!("/{}", node.path.join("/")), libc::O_PATH)?;
    verify_device(
        calls,
        host_device.as_fd(),
        node.kind,
        node.major,
        node.minor,
    )?;
    bind_to_file(Dir { calls, fd }, name, host_device.as_fd(), 0o666)
}

/// Bind-mounts an open file onto `name`, which is created if it is missing. Never follows a
/// symlink.
pub(crate) fn bind_to_file(
    Dir { calls, fd }: Dir<'_>,
    name: &str,
    source: BorrowedFd<'_>,
    mode: u32,
) -> io::Result<()> {
    let flags = libc::O_CREAT | libc::O_EXCL | libc::O_NOFOLLOW | libc::O_WRONLY;
    match calls.openat(fd, name, flags, mode) {
        Err(error) if !has_errno(&error, libc::EEXIST) => return Err(error),
        result => drop(result),
    }
    let target = calls.openat(fd, name, libc::O_PATH | libc::O_NOFOLLOW, 0)?;
    if calls.stat(target.as_fd())?.has_type(libc::S_IFLNK) {
        return Err(Errno::LOOP.into());
    }
    let tree = calls.open_tree(source, false)?;
    calls.move_mount(tree.as_fd(), target.as_fd())
}

#[cfg(test)]
mod tests;
