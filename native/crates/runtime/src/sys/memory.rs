//! Returns unused memory to the kernel.

use std::ptr;

/// The amount of stack to keep below the frame of `release_unused`, for the calls that it makes and
/// for the ABI's red zone.
const STACK_KEPT_BYTES: usize = 2 * 1024;
/// The amount of stack to release. It is smaller than the kernel's stack guard gap (1 MiB), so the
/// range cannot overlap another mapping.
const STACK_BYTES: usize = 256 * 1024;

/// Returns freed heap memory and the unused stack below the caller to the kernel. Call this only on
/// the main thread, because other threads have no stack guard gap.
// If this were inlined, part of the caller's frame could lie below `stack_marker`.
#[inline(never)]
pub fn release_unused() {
    // SAFETY: malloc_trim(3) releases only free memory.
    unsafe { libc::malloc_trim(0) };
    let stack_marker = 0u8;
    // SAFETY: the call takes no pointers.
    let page = usize::try_from(unsafe { libc::sysconf(libc::_SC_PAGESIZE) }).unwrap_or(64 * 1024);
    let top = ((&raw const stack_marker).addr() - STACK_KEPT_BYTES) & !(page - 1);
    // SAFETY: the range contains no live frame, and later frames find zeroes, as on a newly grown
    // stack. If part of the range is not mapped yet, the call releases the rest and fails with
    // ENOMEM.
    unsafe {
        libc::madvise(
            ptr::without_provenance_mut(top - STACK_BYTES),
            STACK_BYTES,
            libc::MADV_DONTNEED,
        )
    };
}

#[cfg(test)]
mod tests;
