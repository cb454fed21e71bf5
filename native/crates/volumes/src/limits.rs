//! The limits and intervals of a copy.

use std::time::Duration;

/// The maximum length of a path inside a volume (the kernel's PATH_MAX without its zero byte).
pub const PATH_BYTES_MAX: usize = 4095;
/// The maximum number of names in a volume.
pub const NAMES_MAX: usize = 20_000_000;
/// The maximum size of all extended attributes of a file.
pub const XATTR_BYTES_MAX: usize = 16 << 20;
/// The maximum length of an error message from the other node.
pub const MESSAGE_BYTES_MAX: usize = 32 << 10;

/// Blocks have 4 KiB to 1 MiB, as powers of two.
pub const BLOCK_SHIFT_MIN: u8 = 12;
pub const BLOCK_SHIFT_MAX: u8 = 20;
/// A volume gets the smallest block size with which it has at most this many blocks.
pub const VOLUME_BLOCKS: u64 = 2 << 20;
/// The maximum number of block hashes that are accepted for one copy.
pub const HASHES_MAX: usize = 128 << 20;
/// The number of bytes that one thread reads at a time. It is a multiple of every block size.
pub const SEGMENT_BYTES: usize = 1 << BLOCK_SHIFT_MAX;
/// The maximum number of threads that compare one file.
pub const THREADS_MAX: usize = 4;

/// The number of bytes that may wait for the connection.
pub const QUEUE_BYTES: usize = 8 << 20;
/// The number of changed bytes that are kept in memory while containers are paused.
pub const SPOOL_BYTES: usize = 256 << 20;
/// The time between two heartbeats.
pub const HEARTBEAT: Duration = Duration::from_secs(1);

/// The maximum number of passes while the containers are running.
pub const LIVE_PASSES_MAX: u32 = 8;
/// No further live pass follows one that took less than this.
pub const SHORT_PASS: Duration = Duration::from_millis(250);
/// A file that has changed within this time may change again without getting another ctime,
/// because some file systems store whole seconds.
pub const RECENT: Duration = Duration::from_millis(1100);

/// If the last live pass took longer than this, large files are cloned during a pause and read after it.
pub const CLONE_AFTER: Duration = Duration::from_secs(2);
/// The size from which a file is worth cloning.
pub const CLONE_BYTES_MIN: u64 = 32 << 20;
/// The maximum number of clones, each of which needs a file descriptor.
pub const CLONES_MAX: usize = 512;
