//! Named network namespaces for sandboxes. Each is pinned by a bind mount at DIRECTORY/NAME, so
//! that it outlives the core.

use crate::namespace;
use crate::netfilter::Filter;
use crate::netlink::socket::NetlinkSocket;
use rustix::mount::{MountPropagationFlags, UnmountFlags, mount_bind, mount_change, unmount};
use shoal_protocol::ignore_missing;
use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

/// The maximum length of a sandbox name.
pub const NAME_BYTES_MAX: usize = 64;
/// Prefix of the sandboxes that the daemon creates (`sandboxPrefix` in src/overlay-net/plan/plan.ts).
pub const SANDBOX_PREFIX: &str = "ov-";

/// The directory that holds the pinned namespaces.
pub struct NamedNetnsDir {
    directory: PathBuf,
}

/// An open handle to a pinned namespace.
pub struct NamedNetns {
    pub namespace: OwnedFd,
    pub socket: NetlinkSocket,
    pub filter: Filter,
    /// Distinguishes this namespace from a later one with the same name.
    pub inode: u64,
}

impl NamedNetnsDir {
    /// Makes the directory a private mount point, and removes files with no namespace mounted on
    /// them. A reboot, or a crash before the mount, leaves such files.
    pub fn prepare(directory: &Path) -> io::Result<Self> {
        fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(directory)?;
        let directory = directory.canonicalize()?;
        if !is_mount_point(&directory)? {
            mount_bind(&directory, &directory)?;
        }
        // If the mounts propagated to other mount namespaces, their copies would keep a removed
        // sandbox alive.
        mount_change(&directory, MountPropagationFlags::PRIVATE)?;
        let netns_dir = Self { directory };
        for name in netns_dir.entries()? {
            if name.starts_with(SANDBOX_PREFIX) && !is_netns_mount(&netns_dir.path(&name))? {
                netns_dir.remove(&name)?;
            }
        }
        Ok(netns_dir)
    }

    /// Returns the sorted names of all pinned sandboxes.
    pub fn names(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for name in self.entries()? {
            if is_netns_mount(&self.path(&name))? {
                names.push(name);
            }
        }
        names.sort();
        Ok(names)
    }

    /// Returns the inode of the namespace pinned under this name, or `None` if there is none.
    pub fn inode(&self, name: &str) -> io::Result<Option<u64>> {
        let path = self.path(name);
        if !is_netns_mount(&path)? {
            return Ok(None);
        }
        Ok(Some(fs::metadata(&path)?.ino()))
    }

    /// Opens a pinned sandbox, or returns `None` if it does not exist.
    pub fn open(&self, name: &str) -> io::Result<Option<NamedNetns>> {
        if self.inode(name)?.is_none() {
            return Ok(None);
        }
        let namespace = fs::File::open(self.path(name))?;
        let inode = namespace.metadata()?.ino();
        let namespace = OwnedFd::from(namespace);
        let (socket, filter) =
            namespace::inside(&namespace, || Ok((NetlinkSocket::open()?, Filter::open())))?;
        Ok(Some(NamedNetns {
            namespace,
            socket,
            filter,
            inode,
        }))
    }

    /// Creates and pins a namespace with IPv6 disabled. A leftover file of that name is reused.
    pub fn create(&self, name: &str) -> io::Result<()> {
        let path = self.path(name);
        fs::OpenOptions::new()
            .create(true)
            .write(true)
            .truncate(false)
            .open(&path)?;
        namespace::inside_new(|| {
            for interface in ["all", "default"] {
                namespace::disable_ipv6(interface)?;
            }
            // Use thread-self, because the process's other threads are in a different namespace.
            Ok(mount_bind("/proc/thread-self/ns/net", &path)?)
        })
    }

    /// Unpins a namespace. A missing one is not an error.
    pub fn remove(&self, name: &str) -> io::Result<()> {
        let path = self.path(name);
        while is_netns_mount(&path)? {
            unmount(&path, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW)?;
        }
        // The mount point of a pin is an empty file. Anything else was not created here.
        ignore_missing(fs::symlink_metadata(&path).and_then(|file| {
            if file.is_file() && file.len() == 0 {
                fs::remove_file(&path)
            } else {
                Ok(())
            }
        }))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    fn entries(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.directory)? {
            let entry = entry?;
            // Ignore files that cannot be sandboxes, because another program created them.
            if let Ok(name) = entry.file_name().into_string()
                && is_valid_name(&name)
                && entry.file_type()?.is_file()
            {
                names.push(name);
            }
        }
        Ok(names)
    }
}

/// Returns whether a sandbox name is valid: letters, digits, `_`, `.` and `-`, not starting with
/// `.` or `-`.
pub fn is_valid_name(name: &str) -> bool {
    let is_word_byte = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    !name.is_empty()
        && name.len() <= NAME_BYTES_MAX
        && is_word_byte(name.as_bytes()[0])
        && name
            .bytes()
            .all(|byte| is_word_byte(byte) || byte == b'.' || byte == b'-')
}

/// Returns whether a namespace is mounted at the path.
fn is_netns_mount(path: &Path) -> io::Result<bool> {
    let file = match fs::File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        Err(error) => return Err(error),
    };
    Ok(rustix::fs::fstatfs(file)?.f_type == libc::NSFS_MAGIC)
}

/// Returns whether the path is a mount point, according to mountinfo.
fn is_mount_point(path: &Path) -> io::Result<bool> {
    let path_bytes = path.as_os_str().as_bytes();
    let list = fs::read("/proc/thread-self/mountinfo")?;
    Ok(list
        .split(|byte| *byte == b'\n')
        .filter_map(|line| line.split(|byte| *byte == b' ').nth(4))
        .any(|target| unescape(target) == path_bytes))
}

/// Decodes the three-digit octal escapes that mountinfo uses for whitespace and backslashes.
fn unescape(field: &[u8]) -> Vec<u8> {
    let mut decoded = Vec::with_capacity(field.len());
    let mut rest = field;
    while let Some((&byte, after)) = rest.split_first() {
        match after {
            [a @ b'0'..=b'3', b @ b'0'..=b'7', c @ b'0'..=b'7', tail @ ..] if byte == b'\\' => {
                decoded.push((a - b'0') * 64 + (b - b'0') * 8 + (c - b'0'));
                rest = tail;
            }
            _ => {
                decoded.push(byte);
                rest = after;
            }
        }
    }
    decoded
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_could_escape_the_directory_are_invalid() {
        for (name, is_valid) in [
            ("ov-001000", true),
            ("a.b_c-d", true),
            ("", false),
            (".", false),
            ("..", false),
            ("-x", false),
            ("a/b", false),
            ("a b", false),
            (&"x".repeat(65), false),
        ] {
            assert_eq!(is_valid_name(name), is_valid, "{name:?}");
        }
    }

    #[test]
    fn mountinfo_escapes_are_decoded() {
        for (field, decoded) in [
            ("/a\\040b", "/a b"),
            ("/a\\134b", "/a\\b"),
            ("/a\\0", "/a\\0"),
            ("", ""),
        ] {
            assert_eq!(unescape(field.as_bytes()), decoded.as_bytes(), "{field}");
        }
    }
}
