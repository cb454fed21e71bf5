//! Wrappers for the system calls that containers need. They cover calls that rustix lacks,
//! operations that take several calls, and calls that tests must fake. All return the kernel's
//! error unchanged.

pub mod affinity;
pub mod boot_timer;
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

/// Converts a negative result of a raw system call to the error in errno.
pub(crate) fn check(result: impl Into<libc::c_long>) -> io::Result<libc::c_long> {
    let result = result.into();
    if result < 0 {
        Err(io::Error::last_os_error())
    } else {
        Ok(result)
    }
}

/// Converts text to a C string. Fails with EINVAL if it contains a NUL byte.
pub fn c_string(text: impl AsRef<[u8]>) -> io::Result<CString> {
    CString::new(text.as_ref()).map_err(|_| io::Error::from_raw_os_error(libc::EINVAL))
}

/// Rejects strings that contain a NUL byte. The error quotes the first such string.
pub(crate) fn check_no_nul<'a>(texts: impl IntoIterator<Item = &'a String>) -> Result<(), String> {
    let found = texts.into_iter().find(|text| text.contains('\0'));
    found.map_or(Ok(()), |text| Err(format!("{text:?} contains a NUL byte")))
}

/// Returns whether an error has this errno.
pub fn has_errno(error: &io::Error, errno: i32) -> bool {
    error.raw_os_error() == Some(errno)
}
