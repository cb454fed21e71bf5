//! Creates a sealed in-memory copy of this executable, so that a container cannot overwrite the
//! host's binary (CVE-2019-5736).

use super::file;
use rustix::fs::{self, MemfdFlags, SealFlags};
use rustix::io::Errno;
use std::fs::File;
use std::io;
use std::os::fd::{BorrowedFd, OwnedFd};

const SELF_EXE: &str = "/proc/self/exe";
/// The seals that prevent all modification.
const SEALS: SealFlags = SealFlags::SEAL
    .union(SealFlags::SHRINK)
    .union(SealFlags::GROW)
    .union(SealFlags::WRITE);
/// The number of attempts to seal the copy. Sealing fails while the kernel is using or migrating
/// one of its pages. Each attempt waits up to 150 ms in the kernel.
const TRIES_MAX: u32 = 20;

/// Creates the sealed copy.
///
/// # Errors
/// Returns the kernel's error, for example if memory is exhausted or the copy's pages stay busy.
pub fn sealed_copy() -> io::Result<OwnedFd> {
    let flags = MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING;
    // Kernels before 6.3 reject the EXEC flag, but allow executing any memfd.
    let copy = fs::memfd_create("shoal-core", flags | MemfdFlags::EXEC);
    let mut copy = File::from(copy.or_else(|_| fs::memfd_create("shoal-core", flags))?);
    let mut program = File::from(file::open(SELF_EXE, libc::O_RDONLY)?);
    io::copy(&mut program, &mut copy)?;
    let mut tries = 1;
    loop {
        match fs::fcntl_add_seals(&copy, SEALS) {
            Err(Errno::BUSY) if tries < TRIES_MAX => tries += 1,
            sealed => return Ok(sealed.map(|()| copy.into())?),
        }
    }
}

/// Returns whether a file has all the seals of such a copy.
pub fn is_sealed(file: BorrowedFd<'_>) -> bool {
    fs::fcntl_get_seals(file).is_ok_and(|seals| seals.contains(SEALS))
}

#[cfg(test)]
mod tests;
