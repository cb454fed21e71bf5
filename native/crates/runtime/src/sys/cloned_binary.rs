//! A copy of this program in memory that nobody can change any more: what containers could reach of it is spoilt for nobody.

use super::file;
use rustix::fs::{self, MemfdFlags, SealFlags};
use rustix::io::Errno;
use std::fs::File;
use std::io;
use std::os::fd::{BorrowedFd, OwnedFd};

const SELF: &str = "/proc/self/exe";
/// Seals against every change.
const SEALS: SealFlags = SealFlags::SEAL
    .union(SealFlags::SHRINK)
    .union(SealFlags::GROW)
    .union(SealFlags::WRITE);
/// A page that the kernel looks at or moves right now keeps the file from being sealed. It waits for that for 150 ms itself, each time.
const TRIES_MAX: u32 = 20;

/// Makes the copy.
///
/// # Errors
/// The kernel's: no memory, or it stays busy with the copy's pages.
pub fn own_program() -> io::Result<OwnedFd> {
    let flags = MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING;
    // Before Linux 6.3 there is no EXEC, and every file in memory may be executed.
    let copy = fs::memfd_create("shoal-core", flags | MemfdFlags::EXEC);
    let mut copy = File::from(copy.or_else(|_| fs::memfd_create("shoal-core", flags))?);
    let mut program = File::from(file::open(SELF, libc::O_RDONLY)?);
    io::copy(&mut program, &mut copy)?;
    let mut tries = 1;
    loop {
        match fs::fcntl_add_seals(&copy, SEALS) {
            Err(Errno::BUSY) if tries < TRIES_MAX => tries += 1,
            sealed => return Ok(sealed.map(|()| copy.into())?),
        }
    }
}

/// Whether a file has the seals of such a copy.
pub fn is_sealed(file: BorrowedFd<'_>) -> bool {
    fs::fcntl_get_seals(file).is_ok_and(|seals| seals.contains(SEALS))
}

#[cfg(test)]
mod tests;
