//! Memory given back to the kernel.

use std::ptr;

/// Stack that stays below the frame of `give_back`, in bytes: for the calls it makes, and what the machine's ABI lets them use below that.
const STACK_KEPT_BYTES: usize = 2 * 1024;
/// Stack that is given back, in bytes. Less than the kernel's gap below every stack (1 MiB), so that nothing else can be meant.
const STACK_BYTES: usize = 256 * 1024;

/// Gives back to the kernel what a process has used once and does not need for now: freed heap, and the stack below the caller. For the
/// first thread only, as other threads have no such gap.
// Not a part of its caller, whose frame would then lie below `here`.
#[inline(never)]
pub fn give_back() {
    // SAFETY: malloc_trim(3) gives back free memory alone.
    unsafe { libc::malloc_trim(0) };
    let here = 0u8;
    // SAFETY: no pointers.
    let page = usize::try_from(unsafe { libc::sysconf(libc::_SC_PAGESIZE) }).unwrap_or(64 * 1024);
    let top = ((&raw const here).addr() - STACK_KEPT_BYTES) & !(page - 1);
    // SAFETY: no live frame lies there, and what a later one finds is zeroes, as in a stack that has just grown. Where the stack has not
    // grown to yet the call fails with ENOMEM after it has done the rest.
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
