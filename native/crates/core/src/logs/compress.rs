//! Compresses rotated log files. This runs in the core, because a monitor must stay responsive and
//! use little memory.

use super::file::{compressed, rotated_path};
use flate2::Compression;
use flate2::write::GzEncoder;
use shoal_runtime::sys::file;
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;

/// Locks the log's directory, so that its files are not renumbered until the descriptor is closed.
/// Returns `None` if locking fails.
pub fn lock(log: &Path) -> Option<OwnedFd> {
    let directory = file::open_dir(log.parent()?).ok()?;
    file::lock(directory.as_fd()).ok()?;
    Some(directory)
}

/// Compresses the rotated files of a log that are still uncompressed, at most `files_max` of them.
pub fn compress_rotated(log: &Path, files_max: u32) -> io::Result<()> {
    for _ in 0..files_max {
        let mut numbers = 1..files_max;
        let Some(number) = numbers.find(|number| rotated_path(log, *number).exists()) else {
            return Ok(());
        };
        compress_file(log, number, files_max)?;
    }
    Ok(())
}

fn compress_file(log: &Path, number: u32, files_max: u32) -> io::Result<()> {
    let mut source = match File::open(rotated_path(log, number)) {
        // A concurrent rotation has just renamed or removed the file.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        other => other?,
    };
    let inode = source.metadata()?.ino();
    let mut temp_path = log.as_os_str().to_owned();
    temp_path.push(".packing");
    let target = fs::OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o640)
        .open(&temp_path)?;
    let mut encoder = GzEncoder::new(target, Compression::fast());
    let result = io::copy(&mut source, &mut encoder).and_then(|_| encoder.finish());
    if let Err(error) = result {
        drop(fs::remove_file(&temp_path));
        return Err(error);
    }
    let _lock = lock(log);
    // A rotation may have renumbered the file during compression, so find it by inode.
    let current_number = (number..files_max).find(|current_number| {
        fs::metadata(rotated_path(log, *current_number))
            .is_ok_and(|metadata| metadata.ino() == inode)
    });
    match current_number {
        Some(current_number) => {
            fs::rename(&temp_path, compressed(log, current_number))?;
            fs::remove_file(rotated_path(log, current_number))
        }
        None => fs::remove_file(&temp_path),
    }
}
