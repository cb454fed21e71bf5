//! The program's code and constants in memory of their own, in large pages where the kernel has them.
//!
//! A child of fork(2) finds none of its parent's file mapping mapped: it faults code in again, sixteen pages at a time, and takes every page back
//! when it ends or becomes another program. Anonymous memory is taken along by the fork, a large page of it by one entry. For a start, which is
//! two forks of the zygote's code and one exec, that is half a millisecond (docs/decisions/0010).

use super::{check, memory};
use std::fs;
use std::io;
use std::ops::Range;
use std::ptr;

/// A large page of x86-64 and of arm64 with pages of 4 KiB. Where they have another size this is only an alignment.
const LARGE_BYTES: usize = 2 * 1024 * 1024;
/// An end of less than this is left to small pages: a large one is memory as a whole, of which every monitor has its share.
const END_BYTES: usize = LARGE_BYTES / 2;

/// Where the kernel tells what is mapped. Being a constant, it lies among the constants.
static TABLE: &str = "/proc/self/maps";

/// Puts a copy of the program's code in the place of the code, and one of its constants in theirs, which stay apart: what is only read may not be
/// executed. What cannot be copied is left as it is.
///
/// # Safety
/// The process has one thread: no other runs in the code while it is exchanged.
///
/// # Errors
/// The kernel's: no memory, or memory that was written may not be executed (SELinux's execmem).
pub unsafe fn own() -> io::Result<()> {
    let table = fs::read_to_string(TABLE)?;
    let code = (own as unsafe fn() -> io::Result<()> as *const ()).addr();
    let constants = TABLE.as_ptr().addr();
    // SAFETY: by contract nobody else runs; the one is code, the other is only read.
    unsafe {
        let read = exchange(&table, constants, libc::PROT_READ);
        exchange(&table, code, libc::PROT_READ | libc::PROT_EXEC).and(read)
    }
}

/// Puts a copy in the place of the mapping at `address`.
///
/// # Safety
/// The process has one thread, nobody writes to the mapping, and `protection` allows all that is done with it.
unsafe fn exchange(table: &str, address: usize, protection: i32) -> io::Result<()> {
    let (old, room) =
        places(table, address).ok_or_else(|| io::Error::from(io::ErrorKind::NotFound))?;
    for (old, room) in parted(old, room) {
        // SAFETY: by contract; the parts lie side by side.
        unsafe { replace(&old, &room, protection) }?;
    }
    Ok(())
}

/// Puts a copy of `old` in the place of `room`.
///
/// # Safety
/// As for `exchange`; all that is mapped in `room` is `old`.
unsafe fn replace(old: &Range<usize>, room: &Range<usize>, protection: i32) -> io::Result<()> {
    let copy = Copy::new(room.len())?;
    // SAFETY: the mapping is readable for its whole length, and `room` holds it; the copy is ours and as long as `room`.
    unsafe {
        ptr::copy_nonoverlapping(
            ptr::with_exposed_provenance::<u8>(old.start),
            copy.start.wrapping_add(old.start - room.start).cast::<u8>(),
            old.len(),
        );
    }
    // SAFETY: our own mapping; nobody writes to it from here on.
    check(unsafe { libc::mprotect(copy.start, copy.bytes, protection) })?;
    // SAFETY: what is replaced is that mapping alone, by the same bytes, in one step of the kernel's; nothing else lies in `room`.
    let moved = unsafe {
        libc::mremap(
            copy.start,
            copy.bytes,
            copy.bytes,
            libc::MREMAP_MAYMOVE | libc::MREMAP_FIXED,
            ptr::with_exposed_provenance_mut::<libc::c_void>(room.start),
        )
    };
    if moved == libc::MAP_FAILED {
        return Err(io::Error::last_os_error());
    }
    // It is where the code is now, and stays.
    std::mem::forget(copy);
    Ok(())
}

/// The mapping at `address`, and the room for it in whole large pages where its neighbours leave that, else just its own.
fn places(table: &str, address: usize) -> Option<(Range<usize>, Range<usize>)> {
    let range = |line: &str| -> Option<Range<usize>> {
        let (start, end) = line.split(' ').next()?.split_once('-')?;
        let number = |text| usize::from_str_radix(text, 16).ok();
        Some(number(start)?..number(end)?)
    };
    let mappings: Vec<Range<usize>> = table.lines().filter_map(range).collect();
    let index = mappings
        .iter()
        .position(|mapping| mapping.contains(&address))?;
    let found = mappings[index].clone();
    let large = found.start & !(LARGE_BYTES - 1)..found.end.next_multiple_of(LARGE_BYTES);
    let before = index
        .checked_sub(1)
        .map_or(0, |before| mappings[before].end);
    let after = mappings
        .get(index + 1)
        .map_or(usize::MAX, |after| after.start);
    let room = if before <= large.start && large.end <= after {
        large
    } else {
        found.clone()
    };
    Some((found, room))
}

/// The mapping and its room, and apart from them the end if that would have a large page nearly for nothing.
fn parted(old: Range<usize>, room: Range<usize>) -> Vec<(Range<usize>, Range<usize>)> {
    let end = old.end & !(LARGE_BYTES - 1);
    if end <= old.start || old.end - end >= END_BYTES || old.end == end {
        return vec![(old, room)];
    }
    let rest = end..old.end;
    vec![(old.start..end, room.start..end), (rest.clone(), rest)]
}

/// New memory that begins at a large page.
struct Copy {
    start: *mut libc::c_void,
    bytes: usize,
}

impl Copy {
    fn new(bytes: usize) -> io::Result<Self> {
        let all = bytes + LARGE_BYTES;
        let first = memory::map(all)?.cast::<libc::c_void>();
        let skipped = first.addr().next_multiple_of(LARGE_BYTES) - first.addr();
        let start = first.wrapping_byte_add(skipped);
        // SAFETY: parts of the mapping that was just made, before and behind what is used of it. Without large pages small ones do.
        unsafe {
            if skipped > 0 {
                libc::munmap(first, skipped);
            }
            libc::munmap(start.wrapping_byte_add(bytes), all - skipped - bytes);
            libc::madvise(start, bytes, libc::MADV_HUGEPAGE);
        }
        Ok(Self { start, bytes })
    }
}

impl Drop for Copy {
    fn drop(&mut self) {
        // SAFETY: our own mapping, to which nobody has a reference.
        unsafe { libc::munmap(self.start, self.bytes) };
    }
}

#[cfg(test)]
mod tests;
