//! Files by descriptor: opening beneath a directory, pipes, locks and durable writes.

use rustix::fs::{
    self, AtFlags, CWD, FlockOperation, MemfdFlags, Mode, OFlags, RenameFlags, ResolveFlags,
    StatVfsMountFlags, StatxFlags,
};
use rustix::io::{Errno, retry_on_intr};
use rustix::pipe::{PipeFlags, pipe_with};
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd, RawFd};
use std::path::Path;
use std::time::{Duration, Instant};

/// Resolution rules of openat2.
pub const IN_ROOT: u64 = libc::RESOLVE_IN_ROOT | libc::RESOLVE_NO_MAGICLINKS;
pub const NO_SYMLINKS: u64 = libc::RESOLVE_NO_SYMLINKS;
pub const NO_XDEV: u64 = libc::RESOLVE_NO_XDEV;

/// The descriptor that a raw system call has made, or errno.
pub(crate) fn new_fd(result: impl Into<libc::c_long>) -> io::Result<OwnedFd> {
    let fd = super::check(result)?;
    let fd = RawFd::try_from(fd).map_err(|_| io::Error::from_raw_os_error(libc::EBADF))?;
    // SAFETY: the kernel has just made this descriptor for us and nobody else knows its number.
    Ok(unsafe { OwnedFd::from_raw_fd(fd) })
}

fn close_on_exec(flags: i32) -> OFlags {
    OFlags::from_bits_retain(flags.cast_unsigned()) | OFlags::CLOEXEC
}

/// openat(2), always close-on-exec.
pub fn openat(dir: BorrowedFd<'_>, path: &str, flags: i32, mode: u32) -> io::Result<OwnedFd> {
    let mode = Mode::from_raw_mode(mode);
    Ok(fs::openat(dir, path, close_on_exec(flags), mode)?)
}

/// open(2) from the working directory, always close-on-exec.
pub fn open(path: impl AsRef<Path>, flags: i32) -> io::Result<OwnedFd> {
    let flags = close_on_exec(flags);
    Ok(fs::openat(CWD, path.as_ref(), flags, Mode::empty())?)
}

/// Opens a directory for reading, and for its lock.
pub fn open_dir(path: impl AsRef<Path>) -> io::Result<OwnedFd> {
    open(path, libc::O_RDONLY | libc::O_DIRECTORY)
}

/// How often a path is resolved anew when the kernel could not say where `..` led.
const RESOLVE_TRIES_MAX: u32 = 1000;

/// openat2(2) with resolution rules, always close-on-exec.
pub fn openat2(dir: BorrowedFd<'_>, path: &str, flags: i32, resolve: u64) -> io::Result<OwnedFd> {
    let (flags, resolve) = (
        close_on_exec(flags),
        ResolveFlags::from_bits_retain(resolve),
    );
    ask_again(|| Ok(fs::openat2(dir, path, flags, Mode::empty(), resolve)?))
}

/// Opens until the kernel knows: when something was renamed or mounted anywhere on the machine while `..` was resolved, openat2(2) wants to
/// be asked again.
fn ask_again<T>(mut open: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    let mut tries = 1;
    loop {
        match open() {
            Err(error) if super::is(&error, libc::EAGAIN) && tries < RESOLVE_TRIES_MAX => {
                tries += 1
            }
            opened => return opened,
        }
    }
}

/// The id of the mount that an open file was found on, as mountinfo has it (statx(2), Linux 5.8).
pub fn mount_id(of: BorrowedFd<'_>) -> io::Result<u64> {
    Ok(fs::statx(of, "", AtFlags::EMPTY_PATH, StatxFlags::MNT_ID)?.stx_mnt_id)
}

/// All that a file of /proc holds now, read through a descriptor that was opened earlier.
pub fn read_again(of: BorrowedFd<'_>) -> io::Result<String> {
    let (mut bytes, mut piece) = (Vec::new(), [0u8; 16 * 1024]);
    fs::seek(of, fs::SeekFrom::Start(0))?;
    loop {
        match rustix::io::read(of, &mut piece)? {
            0 => return Ok(String::from_utf8_lossy(&bytes).into_owned()),
            length => bytes.extend_from_slice(&piece[..length]),
        }
    }
}

/// Result of fstat(2).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stat {
    /// Type and permissions.
    pub mode: u32,
    pub uid: u32,
    pub gid: u32,
    /// Of a device node.
    pub major: u32,
    pub minor: u32,
    /// Which file system it is on.
    pub device: u64,
    pub inode: u64,
}

impl Stat {
    /// Whether it is of this type (`S_IFDIR`, ...).
    pub fn is(&self, kind: u32) -> bool {
        self.mode & libc::S_IFMT == kind
    }

    /// Whether it is a directory.
    pub fn is_dir(&self) -> bool {
        self.is(libc::S_IFDIR)
    }
}

/// fstat(2).
pub fn stat(fd: BorrowedFd<'_>) -> io::Result<Stat> {
    let stat = fs::fstat(fd)?;
    Ok(Stat {
        mode: stat.st_mode,
        uid: stat.st_uid,
        gid: stat.st_gid,
        major: fs::major(stat.st_rdev),
        minor: fs::minor(stat.st_rdev),
        device: stat.st_dev,
        inode: stat.st_ino,
    })
}

/// Writes all bytes in as few calls as the kernel takes.
pub fn write_all(fd: BorrowedFd<'_>, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        let wrote = retry_on_intr(|| rustix::io::write(fd, bytes))?;
        bytes = &bytes[wrote..];
    }
    Ok(())
}

/// The magic number of the file system that a descriptor is on.
pub fn file_system(fd: BorrowedFd<'_>) -> io::Result<i64> {
    Ok(fs::fstatfs(fd)?.f_type)
}

/// Whether nothing can be written to the file system that a descriptor is on.
pub fn is_read_only(fd: BorrowedFd<'_>) -> io::Result<bool> {
    Ok(fs::fstatvfs(fd)?.f_flag.contains(StatVfsMountFlags::RDONLY))
}

/// A close-on-exec pipe: (read end, write end).
pub fn pipe() -> io::Result<(OwnedFd, OwnedFd)> {
    Ok(pipe_with(PipeFlags::CLOEXEC)?)
}

/// Makes reads and writes of a descriptor return EAGAIN in place of waiting.
pub fn set_nonblocking(fd: BorrowedFd<'_>) -> io::Result<()> {
    let flags = fs::fcntl_getfl(fd)?;
    Ok(fs::fcntl_setfl(fd, flags | OFlags::NONBLOCK)?)
}

/// A file in memory with these bytes (memfd_create(2)), to be handed to another process. Its offset is at the end.
pub fn memory_file(name: &std::ffi::CStr, bytes: &[u8]) -> io::Result<OwnedFd> {
    let mut file = File::from(fs::memfd_create(name, MemfdFlags::CLOEXEC)?);
    file.write_all(bytes)?;
    Ok(file.into())
}

/// Takes the exclusive lock of an open file; `Ok(false)` when somebody else holds it for longer than `patience`.
pub fn try_lock(fd: BorrowedFd<'_>, patience: Duration) -> io::Result<bool> {
    /// Pause between two attempts; flock has no wait with a time limit.
    const RETRY: Duration = Duration::from_millis(2);
    let deadline = Instant::now() + patience;
    loop {
        match fs::flock(fd, FlockOperation::NonBlockingLockExclusive) {
            Err(Errno::WOULDBLOCK) if Instant::now() < deadline => std::thread::sleep(RETRY),
            Err(Errno::WOULDBLOCK) => return Ok(false),
            other => return Ok(other.map(|()| true)?),
        }
    }
}

/// Takes the lock of an open file or directory (flock(2)), waiting for whoever has it.
pub fn lock(fd: BorrowedFd<'_>) -> io::Result<()> {
    Ok(fs::flock(fd, FlockOperation::LockExclusive)?)
}

/// Gives the lock up for every copy of this open file, also those in other processes.
pub fn unlock(fd: BorrowedFd<'_>) -> io::Result<()> {
    Ok(fs::flock(fd, FlockOperation::Unlock)?)
}

/// renameat2(2) that refuses to replace: EEXIST when `to` is there.
pub fn rename_new(dir: BorrowedFd<'_>, from: &str, to: &str) -> io::Result<()> {
    Ok(fs::renameat_with(
        dir,
        from,
        dir,
        to,
        RenameFlags::NOREPLACE,
    )?)
}

/// renameat(2) within one directory.
pub fn rename(dir: BorrowedFd<'_>, from: &str, to: &str) -> io::Result<()> {
    Ok(fs::renameat(dir, from, dir, to)?)
}

/// unlinkat(2) of what is not a directory.
pub fn remove_at(dir: BorrowedFd<'_>, name: &str) -> io::Result<()> {
    Ok(fs::unlinkat(dir, name, AtFlags::empty())?)
}

/// write(2) of all bytes at once; fewer is EIO.
pub(crate) fn write(fd: BorrowedFd<'_>, bytes: &[u8]) -> io::Result<()> {
    if rustix::io::write(fd, bytes)? == bytes.len() {
        Ok(())
    } else {
        Err(io::Error::from_raw_os_error(libc::EIO))
    }
}

/// read(2), once.
pub(crate) fn read(fd: BorrowedFd<'_>, buffer: &mut [u8]) -> io::Result<usize> {
    Ok(rustix::io::read(fd, buffer)?)
}

/// A whole small file beneath a directory.
pub fn read_at(dir: BorrowedFd<'_>, name: &str) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::from(openat(dir, name, libc::O_RDONLY, 0)?).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Writes a new file that nobody reads yet, without forcing it to disk.
pub fn write_at(dir: BorrowedFd<'_>, name: &str, bytes: &[u8]) -> io::Result<()> {
    let fd = openat(
        dir,
        name,
        libc::O_WRONLY | libc::O_CREAT | libc::O_TRUNC,
        0o600,
    )?;
    File::from(fd).write_all(bytes)
}

/// Takes the space for a later `write_durable_at` of at most `bytes` to a file that is not there yet.
pub fn reserve_durable_at(dir: BorrowedFd<'_>, name: &str, bytes: usize) -> io::Result<()> {
    write_at(dir, &draft_of(name), &vec![0; bytes])
}

/// Writes a file so that after a crash it is there whole or not at all, and returns once it is on disk.
/// Within what `reserve_durable_at` has taken, a full disk does not matter.
pub fn write_durable_at(dir: BorrowedFd<'_>, name: &str, bytes: &[u8]) -> io::Result<()> {
    let draft = draft_of(name);
    // Not truncated before: that would give back the reserved space.
    let mut file = File::from(openat(dir, &draft, libc::O_WRONLY | libc::O_CREAT, 0o600)?);
    file.write_all(bytes)?;
    file.set_len(bytes.len() as u64)?;
    file.sync_all()?;
    rename(dir, &draft, name)?;
    File::from(openat(dir, ".", libc::O_RDONLY | libc::O_DIRECTORY, 0)?).sync_all()
}

fn draft_of(name: &str) -> String {
    format!(".{name}.new")
}

/// A path by which this process (and its threads) can name an open file.
pub fn proc_path(fd: impl AsFd) -> String {
    format!("/proc/self/fd/{}", fd.as_fd().as_raw_fd())
}

/// Reads from the beginning of a file, wherever its offset is (pread(2)); gives how many bytes.
pub fn read_from_start(fd: BorrowedFd<'_>, buffer: &mut [u8]) -> io::Result<usize> {
    Ok(rustix::io::pread(fd, buffer, 0)?)
}

#[cfg(test)]
mod tests;
