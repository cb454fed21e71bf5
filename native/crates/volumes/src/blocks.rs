//! Describes the content of a file by the hashes of its blocks, and finds the blocks that differ.

use crate::limits::{BLOCK_SHIFT_MAX, BLOCK_SHIFT_MIN, SEGMENT_BYTES, THREADS_MAX, VOLUME_BLOCKS};
use crate::progress::Progress;
use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::{LazyLock, Mutex};
use std::thread;
use twox_hash::XxHash3_128;

pub type Hash = [u8; 16];

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Blocks {
    /// The base-2 logarithm of the block size.
    pub shift: u8,
    /// The hashes by block number, in ascending order. A block of zeros has none.
    pub hashes: Vec<(u64, Hash)>,
}

/// The seed is random for each copy and never reaches a container, so that the content of a volume
/// cannot be chosen to collide.
#[derive(Clone, Copy)]
pub struct Hasher<'a> {
    pub seed: u64,
    pub progress: &'a Progress,
}

/// Receives the runs of changed blocks in one segment, each with its offset in the file.
pub type OnChanges<'a> = dyn Fn(&[(u64, &[u8])]) -> io::Result<()> + Sync + 'a;

static THREADS: LazyLock<usize> =
    LazyLock::new(|| thread::available_parallelism().map_or(1, |n| n.get().min(THREADS_MAX)));

/// Returns the block size for the new files of a volume of this size.
pub fn shift_for(volume_bytes: u64) -> u8 {
    (BLOCK_SHIFT_MIN..BLOCK_SHIFT_MAX)
        .find(|shift| volume_bytes >> shift <= VOLUME_BLOCKS)
        .unwrap_or(BLOCK_SHIFT_MAX)
}

impl Blocks {
    pub fn empty(shift: u8) -> Self {
        let hashes = Vec::new();
        Self { shift, hashes }
    }

    /// Returns the byte ranges below `size` that have data here, but only zeros in `later`.
    pub fn cleared_in(&self, later: &Self, size: u64) -> Vec<Range<u64>> {
        let mut ranges: Vec<Range<u64>> = Vec::new();
        let mut remaining = later.hashes.iter().map(|(number, _)| *number).peekable();
        for &(number, _) in &self.hashes {
            while remaining.next_if(|other| *other < number).is_some() {}
            if number >= self.count(size) || remaining.peek() == Some(&number) {
                continue;
            }
            let (start, end) = (number << self.shift, size.min((number + 1) << self.shift));
            match ranges.last_mut() {
                Some(last) if last.end == start => last.end = end,
                _ => ranges.push(start..end),
            }
        }
        ranges
    }

    /// Records that blocks were written and that byte ranges were cleared, in a file of this size.
    pub fn update(&mut self, mut written: Vec<(u64, Hash)>, cleared: &[Range<u64>], size: u64) {
        let (shift, count) = (self.shift, self.count(size));
        let is_cleared = |offset| {
            let next = cleared.partition_point(|range| range.end <= offset);
            cleared.get(next).is_some_and(|range| range.start <= offset)
        };
        self.hashes
            .retain(|(number, _)| *number < count && !is_cleared(number << shift));
        // The sort is stable, so a written block precedes its earlier hash, which is dropped.
        written.append(&mut self.hashes);
        written.sort_by_key(|(number, _)| *number);
        written.dedup_by_key(|(number, _)| *number);
        written.shrink_to_fit();
        self.hashes = written;
    }

    fn count(&self, size: u64) -> u64 {
        size.div_ceil(1 << self.shift)
    }
}

impl Hasher<'_> {
    pub fn hash(&self, block: &[u8]) -> Hash {
        XxHash3_128::oneshot_with_seed(self.seed, block).to_le_bytes()
    }

    /// Reads the first `size` bytes of a file, and passes on the blocks that differ from `known`.
    /// The result describes exactly the bytes that were read, even if the file changed meanwhile.
    pub fn compare(
        &self,
        file: &File,
        size: u64,
        known: &Blocks,
        on_changes: &OnChanges<'_>,
    ) -> io::Result<Blocks> {
        let position = Mutex::new(0);
        let work = || {
            let mut buffer = vec![0; size.min(SEGMENT_BYTES as u64) as usize];
            let mut hashes = Vec::new();
            while let Some(range) = next_segment(file, size, known.shift, &position)? {
                let segment = &mut buffer[..(range.end - range.start) as usize];
                read_padded(file, segment, range.start)?;
                on_changes(&self.compare_segment(segment, range.start, known, &mut hashes))?;
                self.progress.add_bytes(segment.len());
            }
            io::Result::Ok(hashes)
        };
        // A file that is sent whole waits for the network, and is best read in order.
        let is_parallel = !known.hashes.is_empty() && size > 4 * SEGMENT_BYTES as u64;
        let mut hashes = thread::scope(|scope| {
            let others: Vec<_> = (1..if is_parallel { *THREADS } else { 1 })
                .filter_map(|_| thread::Builder::new().spawn_scoped(scope, work).ok())
                .collect();
            let mut hashes = work()?;
            for other in others {
                hashes.extend(other.join().expect("a panic aborts the process")?);
            }
            io::Result::Ok(hashes)
        })?;
        hashes.sort_by_key(|(number, _)| *number);
        hashes.shrink_to_fit();
        let shift = known.shift;
        Ok(Blocks { shift, hashes })
    }

    /// Appends the hashes of a segment, and returns its runs of changed blocks.
    fn compare_segment<'a>(
        &self,
        segment: &'a [u8],
        offset: u64,
        known: &Blocks,
        hashes: &mut Vec<(u64, Hash)>,
    ) -> Vec<(u64, &'a [u8])> {
        let first = offset >> known.shift;
        let skipped = known.hashes.partition_point(|(number, _)| *number < first);
        let mut earlier = known.hashes[skipped..].iter().peekable();
        let mut runs: Vec<Range<usize>> = Vec::new();
        for (index, block) in segment.chunks(1 << known.shift).enumerate() {
            let number = first + index as u64;
            let previous = earlier.next_if(|(other, _)| *other == number);
            if is_zero(block) {
                continue;
            }
            let entry = (number, self.hash(block));
            hashes.push(entry);
            if previous == Some(&entry) {
                continue;
            }
            let start = index << known.shift;
            match runs.last_mut() {
                Some(last) if last.end == start => last.end += block.len(),
                _ => runs.push(start..start + block.len()),
            }
        }
        let locate = |run: Range<usize>| (offset + run.start as u64, &segment[run]);
        runs.into_iter().map(locate).collect()
    }
}

/// Claims the next range of the file that is not a hole. It begins at a block.
fn next_segment(
    file: &File,
    size: u64,
    shift: u8,
    position: &Mutex<u64>,
) -> io::Result<Option<Range<u64>>> {
    let mut position = position.lock().expect("a panic aborts the process");
    if *position >= size {
        return Ok(None);
    }
    let start = match seek(file, SeekFrom::Data(*position)) {
        Ok(data) if data < size => data >> shift << shift,
        Ok(_) | Err(Errno::NXIO) => {
            *position = size;
            return Ok(None);
        }
        Err(error) => return Err(error.into()),
    };
    *position = size.min(start + SEGMENT_BYTES as u64);
    Ok(Some(start..*position))
}

/// Fills `buffer`, with zeros where the file has been truncated meanwhile.
fn read_padded(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<()> {
    let mut filled = 0;
    while filled < buffer.len() {
        match file.read_at(&mut buffer[filled..], offset + filled as u64)? {
            0 => break,
            length => filled += length,
        }
    }
    buffer[filled..].fill(0);
    Ok(())
}

fn is_zero(block: &[u8]) -> bool {
    // The inner loop has no branch, so the compiler vectorizes it.
    block
        .chunks(64)
        .all(|chunk| chunk.iter().fold(0, |bits, byte| bits | byte) == 0)
}
