//! The few file operations that control groups are driven by, so that a test can record them.

use std::fs;
use std::io::{self, Write};
use std::os::fd::OwnedFd;
use std::path::Path;

/// Operations on cgroupfs, as the kernel has them.
pub trait Files: Send + Sync {
    /// Makes one directory; AlreadyExists is an error.
    fn make_dir(&self, path: &Path) -> io::Result<()> {
        fs::create_dir(path)
    }
    /// Removes one empty group.
    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir(path)
    }
    /// Writes a control file in one call; it must be there.
    fn write(&self, path: &Path, value: &str) -> io::Result<()> {
        whole(&mut open(path)?, value)
    }
    /// Writes several values to one control file, each in a call of its own, through one descriptor; the index of the one
    /// that failed comes with the error.
    fn write_each(&self, path: &Path, values: &[String]) -> Result<(), (usize, io::Error)> {
        let mut file = open(path).map_err(|error| (0, error))?;
        for (index, value) in values.iter().enumerate() {
            whole(&mut file, value).map_err(|error| (index, error))?;
        }
        Ok(())
    }
    /// Opens a control file for writing.
    fn open(&self, path: &Path) -> io::Result<OwnedFd> {
        open(path).map(OwnedFd::from)
    }
    /// Whether a file is there.
    fn exists(&self, path: &Path) -> bool {
        path.exists()
    }
    /// Reads a control file.
    fn read(&self, path: &Path) -> io::Result<String> {
        fs::read_to_string(path)
    }
    /// The text of a group's control file; empty when it cannot be read.
    fn text(&self, dir: &Path, name: &str) -> String {
        self.read(&dir.join(name)).unwrap_or_default()
    }
}

/// The real thing.
pub struct CgroupFs;

impl Files for CgroupFs {}

fn open(path: &Path) -> io::Result<fs::File> {
    fs::OpenOptions::new().write(true).open(path)
}

/// A control file takes a value in one call or not at all: a second one would be another value.
fn whole(file: &mut impl Write, value: &str) -> io::Result<()> {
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
