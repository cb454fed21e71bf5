//! Links each file of a log into the node's archive under a sequence number. A file that is rotated
//! out or removed with its container then stays there, also while the daemon is not running. The
//! daemon compresses and removes the files that have no other link.

use shoal_protocol::calls::Log;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// As many files as the log has may wait for the daemon. Small files may use this much space.
const WAITING_BYTES: u64 = 10_000_000;
const WAITING_FILES_MAX: u64 = 1_000;

/// The links of one log.
pub struct ArchiveLinks {
    directory: PathBuf,
    /// The number of the newest link.
    sequence: u64,
    links_max: u64,
}

impl ArchiveLinks {
    /// Links the current file. Returns `None` if the log has no archive.
    pub fn open(log: &Log) -> Option<Self> {
        let directory = PathBuf::from(log.archive_directory.as_ref()?);
        let sequence = fs::read_dir(&directory)
            .ok()?
            .flatten()
            .filter_map(|entry| entry.file_name().to_str()?.split('.').next()?.parse().ok())
            .max()
            .unwrap_or(0);
        let files = u64::from(log.max_files);
        let small_files = WAITING_BYTES / log.max_size_bytes.unwrap_or(u64::MAX).max(1);
        let mut links = Self {
            directory,
            sequence,
            links_max: files + files.max(small_files.min(WAITING_FILES_MAX)),
        };
        let path = Path::new(&log.path);
        if fs::metadata(path).is_ok_and(|metadata| metadata.nlink() == 1) {
            links.add(path);
        }
        Some(links)
    }

    /// Links a new file, and removes the oldest link if too many wait. A failure must not affect the
    /// container. It leaves a gap in the numbers, which a search reports.
    pub fn add(&mut self, file: &Path) {
        self.sequence += 1;
        if let Some(oldest) = self.sequence.checked_sub(self.links_max) {
            drop(fs::remove_file(self.link_path(oldest)));
        }
        drop(fs::hard_link(file, self.link_path(self.sequence)));
    }

    fn link_path(&self, sequence: u64) -> PathBuf {
        self.directory.join(format!("{sequence}.log"))
    }
}
