//! The system calls by which a container's files are made, as a trait, so that unit tests can record them.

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

/// System calls of root file system, mounts, devices, masks and sysctls, as the kernel has them. Every descriptor is close-on-exec.
pub trait Syscall {
    /// Begins a file system of a type (fsopen).
    fn fsopen(&self, kind: &str) -> io::Result<OwnedFd> {
        Ok(mount::fsopen(kind, FsOpenFlags::FSOPEN_CLOEXEC)?)
    }
    /// Sets a key, or a flag when there is no value (fsconfig).
    fn fsconfig(&self, fs: BorrowedFd<'_>, key: &str, value: Option<&str>) -> io::Result<()> {
        match value {
            Some(value) => mount::fsconfig_set_string(fs, key, value)?,
            None => mount::fsconfig_set_flag(fs, key)?,
        }
        Ok(())
    }
    /// Makes the file system and a detached mount of it with `MOUNT_ATTR_*` (fsconfig, fsmount).
    fn fsmount(&self, fs: BorrowedFd<'_>, attributes: u64) -> io::Result<OwnedFd> {
        mount::fsconfig_create(fs)?;
        let attributes = MountAttrFlags::from_bits_retain(attributes as u32);
        Ok(mount::fsmount(
            fs,
            FsMountFlags::FSMOUNT_CLOEXEC,
            attributes,
        )?)
    }
    /// The kernel's message about the last failure of a file system, if there is one.
    fn fs_complaint(&self, fs: BorrowedFd<'_>) -> Option<String> {
        let mut buffer = [0u8; 512];
        let got = file::read(fs, &mut buffer).ok().filter(|got| *got > 2)?;
        Some(String::from_utf8_lossy(&buffer[2..got]).trim().to_owned())
    }
    /// A detached copy of the mount at an open file, with everything below when `recursive` (open_tree).
    fn open_tree(&self, of: BorrowedFd<'_>, recursive: bool) -> io::Result<OwnedFd> {
        let flags = copied_tree(recursive) | OpenTreeFlags::AT_EMPTY_PATH;
        Ok(mount::open_tree(of, "", flags)?)
    }
    /// As `open_tree`, of the mount at a path of the host.
    fn open_tree_path(&self, path: &str, recursive: bool) -> io::Result<OwnedFd> {
        Ok(mount::open_tree(fs::CWD, path, copied_tree(recursive))?)
    }
    /// Puts a detached mount onto one name in a directory of our own making (move_mount).
    fn move_mount_at(
        &self,
        tree: BorrowedFd<'_>,
        dir: BorrowedFd<'_>,
        name: &str,
    ) -> io::Result<()> {
        let flags = MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH;
        Ok(mount::move_mount(tree, "", dir, name, flags)?)
    }
    /// Puts a detached mount onto an open file (move_mount).
    fn move_mount(&self, tree: BorrowedFd<'_>, target: BorrowedFd<'_>) -> io::Result<()> {
        let flags =
            MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | MoveMountFlags::MOVE_MOUNT_T_EMPTY_PATH;
        Ok(mount::move_mount(tree, "", target, "", flags)?)
    }
    /// Changes attributes, propagation or owners of the mount at an open file (mount_setattr).
    fn mount_setattr(
        &self,
        of: BorrowedFd<'_>,
        change: &MountAttr<'_>,
        recursive: bool,
    ) -> io::Result<()> {
        mount_setattr(of, change, recursive)
    }
    /// mount(2), for what the newer calls cannot do. `target` is a path of our own making.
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
    /// open(2) by a path of the host.
    fn open(&self, path: &str, flags: i32) -> io::Result<OwnedFd> {
        file::open(path, flags)
    }
    /// openat(2) of one name in a directory.
    fn openat(
        &self,
        dir: BorrowedFd<'_>,
        name: &str,
        flags: i32,
        mode: u32,
    ) -> io::Result<OwnedFd> {
        file::openat(dir, name, flags, mode)
    }
    /// openat2(2) with resolution rules (`file::IN_ROOT` and others).
    fn openat2(
        &self,
        dir: BorrowedFd<'_>,
        path: &str,
        flags: i32,
        resolve: u64,
    ) -> io::Result<OwnedFd> {
        file::openat2(dir, path, flags, resolve)
    }
    /// mkdirat(2).
    fn mkdirat(&self, dir: BorrowedFd<'_>, name: &str, mode: u32) -> io::Result<()> {
        Ok(fs::mkdirat(dir, name, Mode::from_raw_mode(mode))?)
    }
    /// mknodat(2) of a device or fifo; `mode` holds the type.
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
    /// symlinkat(2).
    fn symlinkat(&self, target: &str, dir: BorrowedFd<'_>, name: &str) -> io::Result<()> {
        Ok(fs::symlinkat(target, dir, name)?)
    }
    /// readlinkat(2).
    fn readlinkat(&self, dir: BorrowedFd<'_>, name: &str) -> io::Result<String> {
        let target = fs::readlinkat(dir, name, Vec::new())?.into_string();
        target.map_err(|_| io::Error::from_raw_os_error(libc::EILSEQ))
    }
    /// unlinkat(2) of what is not a directory.
    fn unlinkat(&self, dir: BorrowedFd<'_>, name: &str) -> io::Result<()> {
        file::remove_at(dir, name)
    }
    /// fchownat(2) of one name, not through a link.
    fn fchownat(&self, dir: BorrowedFd<'_>, name: &str, uid: u32, gid: u32) -> io::Result<()> {
        let (uid, gid) = (Uid::from_raw(uid), Gid::from_raw(gid));
        let flags = AtFlags::SYMLINK_NOFOLLOW;
        Ok(fs::chownat(dir, name, Some(uid), Some(gid), flags)?)
    }
    /// fchmodat(2) of one name.
    fn fchmodat(&self, dir: BorrowedFd<'_>, name: &str, mode: u32) -> io::Result<()> {
        let mode = Mode::from_raw_mode(mode);
        Ok(fs::chmodat(dir, name, mode, AtFlags::empty())?)
    }
    /// fstat(2).
    fn stat(&self, fd: BorrowedFd<'_>) -> io::Result<Stat> {
        file::stat(fd)
    }
    /// The magic number of the file system that a file is on (fstatfs).
    fn file_system(&self, fd: BorrowedFd<'_>) -> io::Result<i64> {
        file::file_system(fd)
    }
    /// Whether nothing can be written to the file system that a file is on (fstatvfs).
    fn is_read_only(&self, fd: BorrowedFd<'_>) -> io::Result<bool> {
        file::is_read_only(fd)
    }
    /// `ST_*` of the mount that a file is on (fstatvfs).
    fn mount_flags(&self, fd: BorrowedFd<'_>) -> io::Result<u64> {
        Ok(fs::fstatvfs(fd)?.f_flag.bits())
    }
    /// Writes all bytes.
    fn write(&self, fd: BorrowedFd<'_>, bytes: &[u8]) -> io::Result<()> {
        file::write_all(fd, bytes)
    }
    /// fchdir(2).
    fn change_dir(&self, to: BorrowedFd<'_>) -> io::Result<()> {
        Ok(process::fchdir(to)?)
    }
    /// pivot_root(".", "."): the old root is then mounted on top at ".".
    fn pivot_root(&self) -> io::Result<()> {
        Ok(process::pivot_root(".", ".")?)
    }
    /// umount2(2).
    fn unmount(&self, target: &CStr, flags: i32) -> io::Result<()> {
        let flags = UnmountFlags::from_bits_retain(flags.cast_unsigned());
        Ok(mount::unmount(target, flags)?)
    }
    /// chroot(".").
    fn chroot(&self) -> io::Result<()> {
        Ok(process::chroot(".")?)
    }
    /// chdir("/").
    fn change_dir_to_root(&self) -> io::Result<()> {
        Ok(process::chdir("/")?)
    }
}

/// The running kernel.
#[derive(Debug, Clone, Copy, Default)]
pub struct Kernel;

impl Syscall for Kernel {}

/// The flags of a copy of a mount, with everything below when `recursive`.
fn copied_tree(recursive: bool) -> OpenTreeFlags {
    let copy = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC;
    if recursive {
        copy | OpenTreeFlags::AT_RECURSIVE
    } else {
        copy
    }
}

/// A file system being configured (fsopen), closed when dropped.
pub struct FsContext<'c> {
    calls: &'c dyn Syscall,
    fs: OwnedFd,
}

impl<'c> FsContext<'c> {
    /// Starts a file system of this type.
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

    /// Makes the file system and a detached mount of it.
    pub fn mount(&self, attributes: u64) -> io::Result<OwnedFd> {
        self.calls.fsmount(self.fs.as_fd(), attributes)
    }

    /// The kernel's message about the last failure, if there is one.
    pub fn kernel_message(&self) -> Option<String> {
        self.calls.fs_complaint(self.fs.as_fd())
    }
}
