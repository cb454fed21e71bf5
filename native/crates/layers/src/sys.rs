//! System calls beneath a directory descriptor. No name here is ever resolved outside the tree it is of.

use crate::limits::XATTR_BYTES_MAX;
use crate::pax::Time;
use rustix::fs::{
    self, AtFlags, FileType, Gid, IFlags, Mode, OFlags, RenameFlags, ResolveFlags, Stat, Timespec,
    Timestamps, Uid, XattrFlags,
};
use rustix::io::Errno;
use rustix::process::{getegid, geteuid};
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd};
use std::path::Path;

/// The kernel gives up a safe resolution when a rename anywhere gets in its way; then it is asked again, at most this often.
const RESOLVE_ATTEMPTS_MAX: u32 = 128;
/// Longest list of attribute names, as in the kernel (XATTR_LIST_MAX).
const XATTR_LIST_BYTES_MAX: usize = 64 * 1024;

const NO_FOLLOW: AtFlags = AtFlags::SYMLINK_NOFOLLOW;

fn open_flags(flags: i32) -> OFlags {
    OFlags::from_bits_retain(flags.cast_unsigned()) | OFlags::CLOEXEC
}

/// Opens a path as if `root` were `/`: links, absolute ones too, and `..` stay beneath it.
pub fn open_in_root(root: BorrowedFd<'_>, path: &[u8], flags: i32) -> io::Result<OwnedFd> {
    let path = if path.is_empty() { b"." } else { path };
    let resolve = ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS;
    let mut attempts = 0;
    loop {
        match fs::openat2(root, path, open_flags(flags), Mode::empty(), resolve) {
            Err(Errno::AGAIN) if attempts < RESOLVE_ATTEMPTS_MAX => attempts += 1,
            other => return Ok(other?),
        }
    }
}

/// Opens what is at a name for reading; a link is refused.
pub fn open_child(parent: BorrowedFd<'_>, name: &[u8], flags: i32) -> io::Result<OwnedFd> {
    let flags = open_flags(flags | libc::O_RDONLY | libc::O_NOFOLLOW);
    Ok(fs::openat(parent, name, flags, Mode::empty())?)
}

/// Target of a link.
pub fn link_target(parent: BorrowedFd<'_>, name: &[u8]) -> io::Result<Vec<u8>> {
    Ok(fs::readlinkat(parent, name, Vec::new())?.into_bytes())
}

/// Names of the extended attributes of what is at a name, a link not followed; none where the file system has none.
pub fn xattr_names(parent: BorrowedFd<'_>, name: &[u8]) -> io::Result<Vec<Vec<u8>>> {
    let mut names = vec![0u8; XATTR_LIST_BYTES_MAX];
    match fs::llistxattr(path_of(parent, name), &mut names) {
        Ok(got) => Ok(names[..got]
            .split(|byte| *byte == 0)
            .filter(|name| !name.is_empty())
            .map(<[u8]>::to_vec)
            .collect()),
        Err(Errno::NOTSUP) => Ok(Vec::new()),
        Err(error) => Err(error.into()),
    }
}

/// The value of an extended attribute of what is at a name, a link not followed; None where it has none of that name.
pub fn xattr(parent: BorrowedFd<'_>, name: &[u8], key: &[u8]) -> io::Result<Option<Vec<u8>>> {
    let mut value = vec![0u8; XATTR_BYTES_MAX];
    match fs::lgetxattr(path_of(parent, name), key, &mut value) {
        Ok(got) => {
            value.truncate(got);
            Ok(Some(value))
        }
        Err(Errno::NODATA | Errno::NOTSUP) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Opens a directory by its path from outside the tree; a link at its end is refused.
pub fn open_directory(path: &Path) -> io::Result<OwnedFd> {
    let flags = open_flags(libc::O_RDONLY | libc::O_DIRECTORY | libc::O_NOFOLLOW);
    Ok(fs::open(path, flags, Mode::empty())?)
}

/// Creates a file that must not exist, for writing; its mode is cut by the umask.
pub fn create_file(parent: BorrowedFd<'_>, name: &[u8], mode: u32) -> io::Result<OwnedFd> {
    let flags = open_flags(libc::O_CREAT | libc::O_EXCL | libc::O_WRONLY | libc::O_NOFOLLOW);
    Ok(fs::openat(parent, name, flags, Mode::from_raw_mode(mode))?)
}

pub fn make_directory(parent: BorrowedFd<'_>, name: &[u8], mode: u32) -> io::Result<()> {
    Ok(fs::mkdirat(parent, name, Mode::from_raw_mode(mode))?)
}

/// Another name for what is at `from`; a link there is not followed.
pub fn hard_link(
    from_parent: BorrowedFd<'_>,
    from: &[u8],
    parent: BorrowedFd<'_>,
    name: &[u8],
) -> io::Result<()> {
    let as_it_is = AtFlags::empty();
    Ok(fs::linkat(from_parent, from, parent, name, as_it_is)?)
}

/// Makes a device node or FIFO; `mode` holds its type.
pub fn make_node(
    parent: BorrowedFd<'_>,
    name: &[u8],
    mode: u32,
    major: u32,
    minor: u32,
) -> io::Result<()> {
    let (kind, mode) = (FileType::from_raw_mode(mode), Mode::from_raw_mode(mode));
    let device = fs::makedev(major, minor);
    Ok(fs::mknodat(parent, name, kind, mode, device)?)
}

/// The file at a name, a link not followed; None when there is none.
pub fn status(parent: BorrowedFd<'_>, name: &[u8]) -> io::Result<Option<Stat>> {
    match fs::statat(parent, name, NO_FOLLOW) {
        Err(Errno::NOENT) => Ok(None),
        found => Ok(Some(found?)),
    }
}

pub fn remove_file(parent: BorrowedFd<'_>, name: &[u8]) -> io::Result<()> {
    Ok(fs::unlinkat(parent, name, AtFlags::empty())?)
}

/// An owner as the kernel is told it: the highest number means that it stays.
fn owner(uid: u32, gid: u32) -> (Option<Uid>, Option<Gid>) {
    (
        (uid != u32::MAX).then(|| Uid::from_raw(uid)),
        (gid != u32::MAX).then(|| Gid::from_raw(gid)),
    )
}

/// Sets the owner of what is at a name, a link not followed.
pub fn set_owner(parent: BorrowedFd<'_>, name: &[u8], uid: u32, gid: u32) -> io::Result<()> {
    let (uid, gid) = owner(uid, gid);
    Ok(fs::chownat(parent, name, uid, gid, NO_FOLLOW)?)
}

/// Sets the mode of what is at a name, which must be no link.
pub fn set_mode(parent: BorrowedFd<'_>, name: &[u8], mode: u32) -> io::Result<()> {
    let mode = Mode::from_raw_mode(mode);
    Ok(fs::chmodat(parent, name, mode, AtFlags::empty())?)
}

fn both_times(time: Time) -> Timestamps {
    let time = Timespec {
        tv_sec: time.seconds,
        tv_nsec: time.nanoseconds.into(),
    };
    Timestamps {
        last_access: time,
        last_modification: time,
    }
}

/// Sets when what is at a name was read and changed, a link not followed.
pub fn set_time(parent: BorrowedFd<'_>, name: &[u8], time: Time) -> io::Result<()> {
    let times = both_times(time);
    Ok(fs::utimensat(parent, name, &times, NO_FOLLOW)?)
}

/// Sets the owner of an open file.
pub fn set_owner_of(file: BorrowedFd<'_>, uid: u32, gid: u32) -> io::Result<()> {
    let (uid, gid) = owner(uid, gid);
    Ok(fs::fchown(file, uid, gid)?)
}

/// Sets when an open file was read and changed.
pub fn set_time_of(file: BorrowedFd<'_>, time: Time) -> io::Result<()> {
    Ok(fs::futimens(file, &both_times(time))?)
}

/// Sets an extended attribute of an open file.
pub fn set_xattr_of(file: BorrowedFd<'_>, key: &[u8], value: &[u8]) -> io::Result<()> {
    Ok(fs::fsetxattr(file, key, value, XattrFlags::empty())?)
}

/// Takes from a directory the access list that what is made in it would get.
pub fn remove_default_access(directory: BorrowedFd<'_>) -> io::Result<()> {
    match fs::fremovexattr(directory, "system.posix_acl_default") {
        Err(Errno::NODATA | Errno::NOTSUP) => Ok(()),
        other => Ok(other?),
    }
}

/// Has ext4 put every directory that is made in this one where there is most room, instead of beside it (chattr(1), T). Other file systems refuse.
pub fn spread_children(directory: BorrowedFd<'_>) -> io::Result<()> {
    let flags = fs::ioctl_getflags(directory)?;
    if flags.contains(IFlags::TOPDIR) {
        return Ok(());
    }
    Ok(fs::ioctl_setflags(directory, flags | IFlags::TOPDIR)?)
}

/// User and group of what this process makes.
pub fn effective_ids() -> (u32, u32) {
    (geteuid().as_raw(), getegid().as_raw())
}

/// Gives this thread a umask of its own, of 0; false where the kernel does not let it have one.
pub fn clear_thread_umask() -> bool {
    // SAFETY: no pointers. What was shared (umask, working directory, root) this thread from now on has for itself.
    if unsafe { libc::unshare(libc::CLONE_FS) } != 0 {
        return false;
    }
    rustix::process::umask(Mode::empty());
    true
}

/// Sets an extended attribute of what is at a name, a link not followed.
pub fn set_xattr(parent: BorrowedFd<'_>, name: &[u8], key: &[u8], value: &[u8]) -> io::Result<()> {
    let path = path_of(parent, name);
    Ok(fs::lsetxattr(path, key, value, XattrFlags::empty())?)
}

/// Renames within one directory; fails with EEXIST when the new name is taken.
pub fn rename_new(parent: BorrowedFd<'_>, from: &[u8], to: &[u8]) -> io::Result<()> {
    let flags = RenameFlags::NOREPLACE;
    Ok(fs::renameat_with(parent, from, parent, to, flags)?)
}

/// A name in a directory as a path, for calls that take no directory descriptor on every kernel: the link in /proc leads to just that directory.
fn path_of(parent: BorrowedFd<'_>, name: &[u8]) -> Vec<u8> {
    let directory = format!("/proc/thread-self/fd/{}/", parent.as_raw_fd());
    [directory.as_bytes(), name].concat()
}
