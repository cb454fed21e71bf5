//! The system calls that a container is made of: those that rustix lacks, and those that need more than one call or a fake in tests. Each returns
//! the kernel's error untouched.

pub mod affinity;
pub mod bpf;
pub mod cloned_binary;
pub mod file;
pub mod memory;
pub mod mount;
pub mod process;
mod signals;
pub mod socket;
mod syscall;
#[cfg(test)]
pub mod tests;

pub use mount::MountAttr;
pub use syscall::{FsContext, Kernel, Syscall};

use std::ffi::CString;
use std::io;

/// The result of a raw system call, or errno.
pub(crate) fn check(result: impl Into<libc::c_long>) -> io::Result<libc::c_long> {
    let result = result.into();
    if result < 0 {
        Err(io::Error::last_os_error())
    } else {
        Ok(result)
    }
}

/// A C string; a NUL inside is EINVAL, as the kernel could not be told such a name.
pub fn c_string(text: impl AsRef<[u8]>) -> io::Result<CString> {
    CString::new(text.as_ref()).map_err(|_| io::Error::from_raw_os_error(libc::EINVAL))
}

/// Refuses texts that could not be C strings, naming the first.
pub(crate) fn check_no_nul<'a>(texts: impl IntoIterator<Item = &'a String>) -> Result<(), String> {
    let found = texts.into_iter().find(|text| text.contains('\0'));
    found.map_or(Ok(()), |text| Err(format!("{text:?} holds a NUL byte")))
}

/// Whether an error has this errno.
pub fn is(error: &io::Error, errno: i32) -> bool {
    error.raw_os_error() == Some(errno)
}
