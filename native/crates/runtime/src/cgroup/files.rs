//! An abstraction over cgroup file operations, so that tests can record them.

use std::fs;
use std::io::{self, Write};
use std::os::fd::OwnedFd;
use std::path::Path;

/// File operations on cgroupfs. The default methods use the real filesystem.
pub trait Files: Send + Sync {
    /// Creates a directory. Fails if it already exists.
    fn make_dir(&self, path: &Path) -> io::Result<()> {
        fs::create_dir(path)
    }
    /// Removes an empty cgroup.
    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir(path)
    }
    /// Writes a value to an existing control file with a single system call.
    fn write(&self, path: &Path, value: &str) -> io::Result<()> {
        write_once(&mut open(path)?, value)
    }
    /// Opens a control file once and writes each value with a separate system call. The error
    /// includes the index of the value that failed.
    fn write_each(&self, path: &Path, values: &[String]) -> Result<(), (usize, io::Error)> {
        let mut file = open(path).map_err(|error| (0, error))?;
        for (index, value) in values.iter().enumerate() {
            write_once(&mut file, value).map_err(|error| (index, error))?;
        }
        Ok(())
    }
    /// Opens a control file for writing.
    fn open(&self, path: &Path) -> io::Result<OwnedFd> {
        open(path).map(OwnedFd::from)
    }
    /// Returns whether a file exists.
    fn exists(&self, path: &Path) -> bool {
        path.exists()
    }
    /// Reads a control file.
    fn read(&self, path: &Path) -> io::Result<String> {
        fs::read_to_string(path)
    }
    /// Returns the contents of a cgroup's control file, or an empty string if it cannot be read.
    fn text(&self, dir: &Path, name: &str) -> String {
        self.read(&dir.join(name)).unwrap_or_default()
    }
}

/// The implementation that uses the real cgroup filesystem.
pub struct CgroupFs;

impl Files for CgroupFs {}

fn open(path: &Path) -> io::Result<fs::File> {
    fs::OpenOptions::new().write(true).open(path)
}

/// Writes a value with a single system call. A short write is an error, because the kernel would
/// treat the remainder as a separate value.
fn write_once(file: &mut impl Write, value: &str) -> io::Result<()> {
    loop {
        match file.write(value.as_bytes()) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Ok(count) if count < value.len() => {
                return Err(io::Error::from_raw_os_error(libc::EINVAL));
            }
            other => return other.map(drop),
        }
    }
}

#[cfg(test)]
pub(crate) mod tests;
