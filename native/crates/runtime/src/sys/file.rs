//! Descriptor-based file operations: opening paths under a directory, pipes, locks and durable
//! writes.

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

/// Path resolution flags for openat2.
pub const IN_ROOT: u64 = libc::RESOLVE_IN_ROOT | libc::RESOLVE_NO_MAGICLINKS;
pub const NO_SYMLINKS: u64 = libc::RESOLVE_NO_SYMLINKS;
pub const NO_XDEV: u64 = libc::RESOLVE_NO_XDEV;

/// Converts the result of a raw system call to an owned descriptor, or to the error in errno.
pub(crate) fn new_fd(result: impl Into<libc::c_long>) -> io::Result<OwnedFd> {
    let fd = super::check(result)?;
    let fd = RawFd::try_from(fd).map_err(|_| io::Error::from_raw_os_error(libc::EBADF))?;
    // SAFETY: the kernel has just created this descriptor, and nothing else owns it.
    Ok(unsafe { OwnedFd::from_raw_fd(fd) })
}

fn close_on_exec(flags: i32) -> OFlags {
    OFlags::from_bits_retain(flags.cast_unsigned()) | OFlags::CLOEXEC
}

/// Calls openat(2) with O_CLOEXEC.
pub fn openat(dir: BorrowedFd<'_>, path: &str, flags: i32, mode: u32) -> io::Result<OwnedFd> {
    let mode = Mode::from_raw_mode(mode);
    Ok(fs::openat(dir, path, close_on_exec(flags), mode)?)
}

/// Calls open(2) with O_CLOEXEC. A relative path is resolved against the working directory.
pub fn open(path: impl AsRef<Path>, flags: i32) -> io::Result<OwnedFd> {
    let flags = close_on_exec(flags);
    Ok(fs::openat(CWD, path.as_ref(), flags, Mode::empty())?)
}

/// Opens a directory for reading or locking.
pub fn open_dir(path: impl AsRef<Path>) -> io::Result<OwnedFd> {
    open(path, libc::O_RDONLY | libc::O_DIRECTORY)
}

/// The maximum number of attempts when openat2 cannot safely resolve `..`.
const RESOLVE_TRIES_MAX: u32 = 1000;

/// Calls openat2(2) with O_CLOEXEC and the given resolution flags.
pub fn openat2(dir: BorrowedFd<'_>, path: &str, flags: i32, resolve: u64) -> io::Result<OwnedFd> {
    let (flags, resolve) = (
        close_on_exec(flags),
        ResolveFlags::from_bits_retain(resolve),
    );
    retry_on_eagain(|| Ok(fs::openat2(dir, path, flags, Mode::empty(), resolve)?))
}

/// Retries `open` on EAGAIN. openat2(2) returns that error if a rename or mount happened anywhere
/// on the host while it resolved `..`.
fn retry_on_eagain<T>(mut open: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    let mut tries = 1;
    loop {
        match open() {
            Err(error) if super::has_errno(&error, libc::EAGAIN) && tries < RESOLVE_TRIES_MAX => {
                tries += 1
            }
            opened => return opened,
        }
    }
}

/// Returns the ID of an open file's mount, as listed in mountinfo (statx(2), Linux 5.8).
pub fn mount_id(fd: BorrowedFd<'_>) -> io::Result<u64> {
    Ok(fs::statx(fd, "", AtFlags::EMPTY_PATH, StatxFlags::MNT_ID)?.stx_mnt_id)
}

/// Reads the current contents of a /proc file through a descriptor that was opened earlier.
pub fn read_again(fd: BorrowedFd<'_>) -> io::Result<String> {
    let (mut bytes, mut chunk) = (Vec::new(), [0u8; 16 * 1024]);
    fs::seek(fd, fs::SeekFrom::Start(0))?;
    loop {
        match rustix::io::read(fd, &mut chunk)? {
            0 => return Ok(String::from_utf8_lossy(&bytes).into_owned()),
            length => bytes.extend_from_slice(&chunk[..length]),
        }
    }
}

/// The result of fstat(2).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stat {
    /// The file type and permissions.
    pub mode: u32,
    pub uid: u32,
    pub gid: u32,
    /// The device numbers, if the file is a device node.
    pub major: u32,
    pub minor: u32,
    /// The device of the filesystem that contains the file.
    pub device: u64,
    pub inode: u64,
}

impl Stat {
    /// Returns whether the file has this type (`S_IFDIR` and so on).
    pub fn has_type(&self, kind: u32) -> bool {
        self.mode & libc::S_IFMT == kind
    }

    /// Returns whether the file is a directory.
    pub fn is_dir(&self) -> bool {
        self.has_type(libc::S_IFDIR)
    }
}

/// Calls fstat(2).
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

/// Writes all bytes, continuing after short writes.
pub fn write_all(fd: BorrowedFd<'_>, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        let written = retry_on_intr(|| rustix::io::write(fd, bytes))?;
        bytes = &bytes[written..];
    }
    Ok(())
}

/// Returns the magic number of a descriptor's filesystem.
pub fn file_system(fd: BorrowedFd<'_>) -> io::Result<i64> {
    Ok(fs::fstatfs(fd)?.f_type)
}

/// Returns whether a descriptor's filesystem is mounted read-only.
pub fn is_read_only(fd: BorrowedFd<'_>) -> io::Result<bool> {
    Ok(fs::fstatvfs(fd)?.f_flag.contains(StatVfsMountFlags::RDONLY))
}

/// Creates a close-on-exec pipe and returns its read end and write end.
pub fn pipe() -> io::Result<(OwnedFd, OwnedFd)> {
    Ok(pipe_with(PipeFlags::CLOEXEC)?)
}

/// Puts a descriptor into non-blocking mode.
pub fn set_nonblocking(fd: BorrowedFd<'_>) -> io::Result<()> {
    let flags = fs::fcntl_getfl(fd)?;
    Ok(fs::fcntl_setfl(fd, flags | OFlags::NONBLOCK)?)
}

/// Creates an in-memory file with the given contents (memfd_create(2)), for passing to another
/// process. The file offset is at the end.
pub fn memory_file(name: &std::ffi::CStr, bytes: &[u8]) -> io::Result<OwnedFd> {
    let mut file = File::from(fs::memfd_create(name, MemfdFlags::CLOEXEC)?);
    file.write_all(bytes)?;
    Ok(file.into())
}

/// Acquires an exclusive lock on an open file. Returns `Ok(false)` if the lock is not released
/// within `timeout`.
pub fn try_lock(fd: BorrowedFd<'_>, timeout: Duration) -> io::Result<bool> {
    /// The delay between attempts. flock has no timeout, so it must be polled.
    const RETRY: Duration = Duration::from_millis(2);
    let deadline = Instant::now() + timeout;
    loop {
        match fs::flock(fd, FlockOperation::NonBlockingLockExclusive) {
            Err(Errno::WOULDBLOCK) if Instant::now() < deadline => std::thread::sleep(RETRY),
            Err(Errno::WOULDBLOCK) => return Ok(false),
            other => return Ok(other.map(|()| true)?),
        }
    }
}

/// Acquires an exclusive lock on an open file or directory (flock(2)), blocking until it is
/// available.
pub fn lock(fd: BorrowedFd<'_>) -> io::Result<()> {
    Ok(fs::flock(fd, FlockOperation::LockExclusive)?)
}

/// Releases the lock for all copies of the descriptor, including those in other processes.
pub fn unlock(fd: BorrowedFd<'_>) -> io::Result<()> {
    Ok(fs::flock(fd, FlockOperation::Unlock)?)
}

/// Renames a file with renameat2(2). Fails with EEXIST if `to` exists.
pub fn rename_new(dir: BorrowedFd<'_>, from: &str, to: &str) -> io::Result<()> {
    Ok(fs::renameat_with(
        dir,
        from,
        dir,
        to,
        RenameFlags::NOREPLACE,
    )?)
}

/// Renames a file within a directory with renameat(2).
pub fn rename(dir: BorrowedFd<'_>, from: &str, to: &str) -> io::Result<()> {
    Ok(fs::renameat(dir, from, dir, to)?)
}

/// Removes a non-directory with unlinkat(2).
pub fn remove_at(dir: BorrowedFd<'_>, name: &str) -> io::Result<()> {
    Ok(fs::unlinkat(dir, name, AtFlags::empty())?)
}

/// Writes all bytes with a single write(2). A short write fails with EIO.
pub(crate) fn write(fd: BorrowedFd<'_>, bytes: &[u8]) -> io::Result<()> {
    if rustix::io::write(fd, bytes)? == bytes.len() {
        Ok(())
    } else {
        Err(io::Error::from_raw_os_error(libc::EIO))
    }
}

/// Calls read(2) once.
pub(crate) fn read(fd: BorrowedFd<'_>, buffer: &mut [u8]) -> io::Result<usize> {
    Ok(rustix::io::read(fd, buffer)?)
}

/// Reads an entire small file in a directory.
pub fn read_at(dir: BorrowedFd<'_>, name: &str) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::from(openat(dir, name, libc::O_RDONLY, 0)?).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Writes a file without syncing it. The write is not atomic, so the file must have no readers yet.
pub fn write_at(dir: BorrowedFd<'_>, name: &str, bytes: &[u8]) -> io::Result<()> {
    let fd = openat(
        dir,
        name,
        libc::O_WRONLY | libc::O_CREAT | libc::O_TRUNC,
        0o600,
    )?;
    File::from(fd).write_all(bytes)
}

/// Reserves disk space for a later `write_durable_at` of at most `bytes` to a new file.
pub fn reserve_durable_at(dir: BorrowedFd<'_>, name: &str, bytes: usize) -> io::Result<()> {
    write_at(dir, &temp_name(name), &vec![0; bytes])
}

/// Writes a file atomically and syncs it to disk. The write succeeds on a full disk if it fits in
/// the space that `reserve_durable_at` reserved.
pub fn write_durable_at(dir: BorrowedFd<'_>, name: &str, bytes: &[u8]) -> io::Result<()> {
    let temp = temp_name(name);
    // Do not truncate first, because that would release the reserved space.
    let mut file = File::from(openat(dir, &temp, libc::O_WRONLY | libc::O_CREAT, 0o600)?);
    file.write_all(bytes)?;
    file.set_len(bytes.len() as u64)?;
    file.sync_all()?;
    rename(dir, &temp, name)?;
    File::from(openat(dir, ".", libc::O_RDONLY | libc::O_DIRECTORY, 0)?).sync_all()
}

fn temp_name(name: &str) -> String {
    format!(".{name}.new")
}

/// Returns the /proc path through which this process can refer to an open file.
pub fn proc_path(fd: impl AsFd) -> String {
    format!("/proc/self/fd/{}", fd.as_fd().as_raw_fd())
}

/// Reads from the start of a file with pread(2), regardless of its offset. Returns the number of
/// bytes read.
pub fn read_from_start(fd: BorrowedFd<'_>, buffer: &mut [u8]) -> io::Result<usize> {
    Ok(rustix::io::pread(fd, buffer, 0)?)
}

#[cfg(test)]
mod tests;
