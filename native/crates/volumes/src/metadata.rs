//! The owner, mode, times and extended attributes of a file. ACLs are extended attributes.

use crate::limits::XATTR_BYTES_MAX;
use crate::root::Handle;
use rustix::fs::{self, AtFlags, CWD, FileType, Mode, Timespec, Timestamps, XattrFlags};
use rustix::io::Errno;
use std::io;

/// The kernel's limit for one value, and for the list of names.
const XATTR_BUFFER_BYTES: usize = 64 << 10;

#[derive(Debug, PartialEq)]
pub struct Metadata {
    pub mode: u32,
    pub uid: u32,
    pub gid: u32,
    pub accessed: Timespec,
    pub modified: Timespec,
    pub xattrs: Vec<(Vec<u8>, Vec<u8>)>,
}

impl Metadata {
    pub fn read(handle: &Handle) -> io::Result<Self> {
        let (path, stat) = (handle.proc_path(), &handle.stat);
        let (mut xattrs, mut bytes) = (Vec::new(), 0);
        for name in xattr_names(&path)? {
            let mut value = vec![0; XATTR_BUFFER_BYTES];
            match fs::getxattr(&path, &name[..], &mut value[..]) {
                Ok(length) => {
                    bytes += name.len() + length;
                    xattrs.push((name, value[..length].to_vec()));
                }
                Err(Errno::NODATA) => {}
                Err(error) => return Err(error.into()),
            }
            if bytes > XATTR_BYTES_MAX {
                return Err(io::Error::other("its extended attributes exceed 16 MiB"));
            }
        }
        let time = |tv_sec, nanoseconds| Timespec {
            tv_sec,
            tv_nsec: nanoseconds as _,
        };
        Ok(Self {
            mode: stat.st_mode & 0o7777,
            uid: stat.st_uid,
            gid: stat.st_gid,
            accessed: time(stat.st_atime, stat.st_atime_nsec),
            modified: time(stat.st_mtime, stat.st_mtime_nsec),
            xattrs,
        })
    }

    /// The order matters: a change of the owner clears capabilities and the setuid bit, and an ACL
    /// changes the mode.
    pub fn apply(&self, handle: &Handle) -> io::Result<()> {
        let path = handle.proc_path();
        if (handle.stat.st_uid, handle.stat.st_gid) != (self.uid, self.gid) {
            std::os::unix::fs::chown(&path, Some(self.uid), Some(self.gid))?;
        }
        for name in xattr_names(&path)? {
            // SELinux gives every file a label, which cannot be removed.
            if name != b"security.selinux" && self.xattrs.iter().all(|(key, _)| *key != name) {
                fs::removexattr(&path, &name[..])?;
            }
        }
        for (name, value) in &self.xattrs {
            fs::setxattr(&path, &name[..], value, XattrFlags::empty()).map_err(|error| {
                let name = String::from_utf8_lossy(name);
                io::Error::other(format!("extended attribute {name:?}: {error}"))
            })?;
        }
        if handle.file_type() != FileType::Symlink {
            fs::chmod(&path, Mode::from_raw_mode(self.mode))?;
        }
        let times = Timestamps {
            last_access: self.accessed,
            last_modification: self.modified,
        };
        Ok(fs::utimensat(CWD, &path, &times, AtFlags::empty())?)
    }
}

fn xattr_names(path: &str) -> io::Result<Vec<Vec<u8>>> {
    let mut names = vec![0; 256];
    let length = match fs::listxattr(path, &mut names[..]) {
        Err(Errno::NOTSUP) => 0,
        Err(Errno::RANGE) => {
            names.resize(XATTR_BUFFER_BYTES, 0);
            fs::listxattr(path, &mut names[..])?
        }
        other => other?,
    };
    let names = names[..length].split(|byte| *byte == 0);
    Ok(names
        .filter(|name| is_portable(name))
        .map(<[u8]>::to_vec)
        .collect())
}

/// Returns false for the attributes through which one file system shows its own settings, and for
/// SELinux labels, which each node assigns from its own policy.
fn is_portable(name: &[u8]) -> bool {
    let prefixes = ["user.", "trusted.", "security.", "system.posix_acl_"];
    let has_prefix = |prefix: &str| name.starts_with(prefix.as_bytes());
    prefixes.into_iter().any(has_prefix)
        && !has_prefix("trusted.SGI_ACL_")
        && name != b"security.selinux"
}
