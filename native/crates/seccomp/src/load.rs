//! Loads a filter for the calling thread.

use crate::program::Program;
use std::io;
use std::os::fd::{FromRawFd, OwnedFd};

const SECCOMP_SET_MODE_FILTER: libc::c_ulong = 1;

/// Loads the filter with seccomp(2). It applies permanently to every later system call of this
/// thread. Returns the close-on-exec listener descriptor if a rule sends notifications.
///
/// Fails with EACCES without no_new_privs or CAP_SYS_ADMIN in the user namespace. Does not allocate
/// memory.
pub fn load(program: &Program) -> io::Result<Option<OwnedFd>> {
    let filter = libc::sock_fprog {
        // Neither the compiler nor the cache produces a program with more than 4096 instructions.
        len: u16::try_from(program.instructions.len())
            .map_err(|_| io::Error::from_raw_os_error(libc::EINVAL))?,
        filter: program.instructions.as_ptr().cast_mut(),
    };
    // SAFETY: the kernel only reads `len` instructions at `filter`, and they outlive the call.
    let result = unsafe {
        libc::syscall(
            libc::SYS_seccomp,
            SECCOMP_SET_MODE_FILTER,
            libc::c_ulong::from(program.flags),
            &raw const filter,
        )
    };
    if result < 0 {
        return Err(io::Error::last_os_error());
    }
    if !program.notifies() {
        return Ok(None);
    }
    let fd = i32::try_from(result).map_err(|_| io::Error::from_raw_os_error(libc::EINVAL))?;
    // SAFETY: with NEW_LISTENER, the kernel returns a new descriptor that nothing else owns.
    Ok(Some(unsafe { OwnedFd::from_raw_fd(fd) }))
}
