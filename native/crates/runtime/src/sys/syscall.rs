//! A trait for the system calls that set up a container's filesystem, so that unit tests can record
//! them.

use super::file::{self, Stat};
use super::mount::{MountAttr, mount_setattr};
use rustix::fs::{self, AtFlags, FileType, Gid, Mode, Uid};
use rustix::mount::{
    self, FsMountFlags, FsOpenFlags, MountAttrFlags, MountFlags, MoveMountFlags, OpenTreeFlags,
    UnmountFlags,
};
use rustix::process;
use std::ffi::CStr;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

/// The system calls for the root filesystem, mounts, devices, masks and sysctls. The default
/// methods call the kernel. All returned descriptors are close-on-exec.
pub trait Syscall {
    /// Opens a configuration context for a filesystem type (fsopen).
    fn fsopen(&self, kind: &str) -> io::Result<OwnedFd> {
        Ok(mount::fsopen(kind, FsOpenFlags::FSOPEN_CLOEXEC)?)
    }
    /// Sets an option, or a flag if there is no value (fsconfig).
    fn fsconfig(&self, fs: BorrowedFd<'_>, key: &str, value: Option<&str>) -> io::Result<()> {
        match value {
            Some(value) => mount::fsconfig_set_string(fs, key, value)?,
            None => mount::fsconfig_set_flag(fs, key)?,
        }
        Ok(())
    }
    /// Creates the filesystem and a detached mount with the given `MOUNT_ATTR_*` flags (fsconfig,
    /// fsmount).
    fn fsmount(&self, fs: BorrowedFd<'_>, attributes: u64) -> io::Result<OwnedFd> {
        mount::fsconfig_create(fs)?;
        let attributes = MountAttrFlags::from_bits_retain(attributes as u32);
        Ok(mount::fsmount(
            fs,
            FsMountFlags::FSMOUNT_CLOEXEC,
            attributes,
        )?)
    }
    /// Returns the kernel's message about the last failure in a filesystem context, if there is
    /// one.
    fn fs_error_message(&self, fs: BorrowedFd<'_>) -> Option<String> {
        let mut buffer = [0u8; 512];
        let length = file::read(fs, &mut buffer)
            .ok()
            .filter(|length| *length > 2)?;
        Some(
            String::from_utf8_lossy(&buffer[2..length])
                .trim()
                .to_owned(),
        )
    }
    /// Clones the mount at `fd` as a detached mount, including submounts if `recursive` is set
    /// (open_tree).
    fn open_tree(&self, fd: BorrowedFd<'_>, recursive: bool) -> io::Result<OwnedFd> {
        let flags = clone_flags(recursive) | OpenTreeFlags::AT_EMPTY_PATH;
        Ok(mount::open_tree(fd, "", flags)?)
    }
    /// Like `open_tree`, for the mount at a host path.
    fn open_tree_path(&self, path: &str, recursive: bool) -> io::Result<OwnedFd> {
        Ok(mount::open_tree(fs::CWD, path, clone_flags(recursive))?)
    }
    /// Attaches a detached mount at `name` in a directory that the runtime created (move_mount).
    fn move_mount_at(
        &self,
        tree: BorrowedFd<'_>,
        dir: BorrowedFd<'_>,
        name: &str,
    ) -> io::Result<()> {
        let flags = MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH;
        Ok(mount::move_mount(tree, "", dir, name, flags)?)
    }
    /// Attaches a detached mount on top of an open file (move_mount).
    fn move_mount(&self, tree: BorrowedFd<'_>, target: BorrowedFd<'_>) -> io::Result<()> {
        let flags =
            MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | MoveMountFlags::MOVE_MOUNT_T_EMPTY_PATH;
        Ok(mount::move_mount(tree, "", target, "", flags)?)
    }
    /// Changes the attributes, propagation or ID mapping of the mount at `fd` (mount_setattr).
    fn mount_setattr(
        &self,
        fd: BorrowedFd<'_>,
        change: &MountAttr<'_>,
        recursive: bool,
    ) -> io::Result<()> {
        mount_setattr(fd, change, recursive)
    }
    /// Calls mount(2), for cases that the newer calls do not cover. `target` must be a path that
    /// the runtime constructed.
    fn mount(
        &self,
        source: &str,
        target: &str,
        kind: &str,
        flags: libc::c_ulong,
        data: &str,
    ) -> io::Result<()> {
        let (flags, data) = (
            MountFlags::from_bits_retain(flags as u32),
            super::c_string(data)?,
        );
        Ok(mount::mount(source, target, kind, flags, data.as_c_str())?)
    }
    /// Opens a host path with open(2).
    fn open(&self, path: &str, flags: i32) -> io::Result<OwnedFd> {
        file::open(path, flags)
    }
    /// Opens a single name in a directory with openat(2).
    fn openat(
        &self,
        dir: BorrowedFd<'_>,
        name: &str,
        flags: i32,
        mode: u32,
    ) -> io::Result<OwnedFd> {
        file::openat(dir, name, flags, mode)
    }
    /// Calls openat2(2) with resolution flags such as `file::IN_ROOT`.
    fn openat2(
        &self,
        dir: BorrowedFd<'_>,
        path: &str,
        flags: i32,
        resolve: u64,
    ) -> io::Result<OwnedFd> {
        file::openat2(dir, path, flags, resolve)
    }
    /// Calls mkdirat(2).
    fn mkdirat(&self, dir: BorrowedFd<'_>, name: &str, mode: u32) -> io::Result<()> {
        Ok(fs::mkdirat(dir, name, Mode::from_raw_mode(mode))?)
    }
    /// Creates a device node or FIFO with mknodat(2). `mode` includes the file type.
    fn mknodat(
        &self,
        dir: BorrowedFd<'_>,
        name: &str,
        mode: u32,
        device: (u32, u32),
    ) -> io::Result<()> {
        let (kind, mode) = (FileType::from_raw_mode(mode), Mode::from_raw_mode(mode));
        let device = fs::makedev(device.0, device.1);
        Ok(fs::mknodat(dir, name, kind, mode, device)?)
    }
    /// Calls symlinkat(2).
    fn symlinkat(&self, target: &str, dir: BorrowedFd<'_>, name: &str) -> io::Result<()> {
        Ok(fs::symlinkat(target, dir, name)?)
    }
    /// Calls readlinkat(2).
    fn readlinkat(&self, dir: BorrowedFd<'_>, name: &str) -> io::Result<String> {
        let target = fs::readlinkat(dir, name, Vec::new())?.into_string();
        target.map_err(|_| io::Error::from_raw_os_error(libc::EILSEQ))
    }
    /// Removes a non-directory with unlinkat(2).
    fn unlinkat(&self, dir: BorrowedFd<'_>, name: &str) -> io::Result<()> {
        file::remove_at(dir, name)
    }
    /// Calls fchownat(2) without following symlinks.
    fn fchownat(&self, dir: BorrowedFd<'_>, name: &str, uid: u32, gid: u32) -> io::Result<()> {
        let (uid, gid) = (Uid::from_raw(uid), Gid::from_raw(gid));
        let flags = AtFlags::SYMLINK_NOFOLLOW;
        Ok(fs::chownat(dir, name, Some(uid), Some(gid), flags)?)
    }
    /// Calls fchmodat(2).
    fn fchmodat(&self, dir: BorrowedFd<'_>, name: &str, mode: u32) -> io::Result<()> {
        let mode = Mode::from_raw_mode(mode);
        Ok(fs::chmodat(dir, name, mode, AtFlags::empty())?)
    }
    /// Calls fstat(2).
    fn stat(&self, fd: BorrowedFd<'_>) -> io::Result<Stat> {
        file::stat(fd)
    }
    /// Returns the magic number of a file's filesystem (fstatfs).
    fn file_system(&self, fd: BorrowedFd<'_>) -> io::Result<i64> {
        file::file_system(fd)
    }
    /// Returns whether a file's filesystem is mounted read-only (fstatvfs).
    fn is_read_only(&self, fd: BorrowedFd<'_>) -> io::Result<bool> {
        file::is_read_only(fd)
    }
    /// Returns the `ST_*` flags of a file's mount (fstatvfs).
    fn mount_flags(&self, fd: BorrowedFd<'_>) -> io::Result<u64> {
        Ok(fs::fstatvfs(fd)?.f_flag.bits())
    }
    /// Writes all bytes.
    fn write(&self, fd: BorrowedFd<'_>, bytes: &[u8]) -> io::Result<()> {
        file::write_all(fd, bytes)
    }
    /// Calls fchdir(2).
    fn change_dir(&self, to: BorrowedFd<'_>) -> io::Result<()> {
        Ok(process::fchdir(to)?)
    }
    /// Calls pivot_root(".", "."), which leaves the old root mounted on top of ".".
    fn pivot_root(&self) -> io::Result<()> {
        Ok(process::pivot_root(".", ".")?)
    }
    /// Calls umount2(2).
    fn unmount(&self, target: &CStr, flags: i32) -> io::Result<()> {
        let flags = UnmountFlags::from_bits_retain(flags.cast_unsigned());
        Ok(mount::unmount(target, flags)?)
    }
    /// Calls chroot(".").
    fn chroot(&self) -> io::Result<()> {
        Ok(process::chroot(".")?)
    }
    /// Calls chdir("/").
    fn change_dir_to_root(&self) -> io::Result<()> {
        Ok(process::chdir("/")?)
    }
}

/// The implementation that calls the real kernel.
#[derive(Debug, Clone, Copy, Default)]
pub struct Kernel;

impl Syscall for Kernel {}

/// Returns the open_tree flags for cloning a mount, including submounts if `recursive` is set.
fn clone_flags(recursive: bool) -> OpenTreeFlags {
    let copy = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC;
    if recursive {
        copy | OpenTreeFlags::AT_RECURSIVE
    } else {
        copy
    }
}

/// A filesystem configuration context (fsopen), which is closed on drop.
pub struct FsContext<'c> {
    calls: &'c dyn Syscall,
    fs: OwnedFd,
}

impl<'c> FsContext<'c> {
    /// Opens a context for a filesystem type.
    pub fn new(calls: &'c dyn Syscall, kind: &str) -> io::Result<Self> {
        let fs = calls.fsopen(kind)?;
        Ok(Self { calls, fs })
    }

    /// Sets `key=value`.
    pub fn set(&self, key: &str, value: &str) -> io::Result<()> {
        self.calls.fsconfig(self.fs.as_fd(), key, Some(value))
    }

    /// Sets a key that takes no value.
    pub fn flag(&self, key: &str) -> io::Result<()> {
        self.calls.fsconfig(self.fs.as_fd(), key, None)
    }

    /// Creates the filesystem and returns a detached mount of it.
    pub fn mount(&self, attributes: u64) -> io::Result<OwnedFd> {
        self.calls.fsmount(self.fs.as_fd(), attributes)
    }

    /// Returns the kernel's message about the last failure, if there is one.
    pub fn kernel_message(&self) -> Option<String> {
        self.calls.fs_error_message(self.fs.as_fd())
    }
}
