//! Implements `tmpcopyup`, which copies the image's contents at a tmpfs destination into the tmpfs.
//! It uses descriptors and never follows symlinks.

use crate::sys::{self, Kernel, Syscall, file};
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};

/// The maximum directory depth that is copied.
const DEPTH_MAX: u32 = 256;

/// Copies the directory `from` (its contents, mode and owner) to the empty directory `to`.
pub(super) fn copy(from: BorrowedFd<'_>, to: BorrowedFd<'_>) -> io::Result<()> {
    let stat = file::stat(from)?;
    copy_contents(from, to, 0)?;
    Kernel.fchownat(to, ".", stat.uid, stat.gid)?;
    Kernel.fchmodat(to, ".", stat.mode & 0o7777)
}

fn copy_contents(from: BorrowedFd<'_>, to: BorrowedFd<'_>, depth: u32) -> io::Result<()> {
    if depth > DEPTH_MAX {
        return Err(io::Error::from_raw_os_error(libc::ELOOP));
    }
    for entry in std::fs::read_dir(file::proc_path(from))? {
        let name = entry?.file_name();
        let name = name
            .to_str()
            .ok_or_else(|| io::Error::from_raw_os_error(libc::EILSEQ))?;
        copy_entry(from, to, name, depth)?;
    }
    Ok(())
}

fn copy_entry(from: BorrowedFd<'_>, to: BorrowedFd<'_>, name: &str, depth: u32) -> io::Result<()> {
    let source = file::openat(from, name, libc::O_PATH | libc::O_NOFOLLOW, 0)?;
    let stat = file::stat(source.as_fd())?;
    match stat.mode & libc::S_IFMT {
        libc::S_IFDIR => {
            Kernel.mkdirat(to, name, 0o700)?;
            let flags = libc::O_PATH | libc::O_DIRECTORY | libc::O_NOFOLLOW;
            let target_dir = file::openat(to, name, flags, 0)?;
            copy_contents(source.as_fd(), target_dir.as_fd(), depth + 1)?;
        }
        libc::S_IFREG => {
            let mut reader = File::from(file::openat(
                from,
                name,
                libc::O_RDONLY | libc::O_NOFOLLOW | libc::O_NONBLOCK,
                0,
            )?);
            if !file::stat(reader.as_fd())?.has_type(libc::S_IFREG) {
                return Err(io::Error::from_raw_os_error(libc::EAGAIN));
            }
            let flags = libc::O_WRONLY | libc::O_CREAT | libc::O_EXCL | libc::O_NOFOLLOW;
            let mut writer = File::from(file::openat(to, name, flags, 0o600)?);
            io::copy(&mut reader, &mut writer)?;
        }
        libc::S_IFLNK => Kernel.symlinkat(&Kernel.readlinkat(source.as_fd(), "")?, to, name)?,
        libc::S_IFIFO => Kernel.mknodat(to, name, libc::S_IFIFO | 0o600, (0, 0))?,
        // Skip sockets, which would not be connected, and devices, which only the configuration may
        // provide.
        _ => return Ok(()),
    }
    match Kernel.fchownat(to, name, stat.uid, stat.gid) {
        // The owner is not mapped in the user namespace.
        Err(error) if sys::has_errno(&error, libc::EINVAL) => {}
        other => other?,
    }
    if stat.has_type(libc::S_IFLNK) {
        return Ok(());
    }
    Kernel.fchmodat(to, name, stat.mode & 0o7777)
}
