//! A fake cgroup filesystem that records operations for tests.

use super::*;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

/// Records directories and writes in order. Files listed in `missing` do not exist.
#[derive(Default, Clone)]
pub struct Recording {
    pub log: Arc<Mutex<Vec<String>>>,
    pub dirs: Arc<Mutex<BTreeSet<PathBuf>>>,
    /// Injected errors, as a file or directory name and an errno. Each entry fails one operation.
    pub refusals: Arc<Mutex<Vec<(String, i32)>>>,
    pub missing: Vec<&'static str>,
    /// File contents, keyed by file name, or by full path to target a single cgroup.
    pub contents: Vec<(&'static str, &'static str)>,
}

impl Recording {
    pub fn lines(&self) -> Vec<String> {
        self.log.lock().expect("log").clone()
    }
    pub fn forget(&self) {
        self.log.lock().expect("log").clear();
    }
    /// Makes the next operation on the file (or mkdir of the directory) with this name fail.
    pub fn refuse_once(&self, name: &str, errno: i32) {
        self.refusals
            .lock()
            .expect("refusals")
            .push((name.to_owned(), errno));
    }
    fn say(&self, line: String) {
        self.log.lock().expect("log").push(line);
    }
    fn refused(&self, path: &Path) -> io::Result<()> {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let mut refusals = self.refusals.lock().expect("refusals");
        let whole = path.to_string_lossy();
        match refusals
            .iter()
            .position(|(refused, _)| *refused == name || *refused == whole)
        {
            Some(index) => Err(io::Error::from_raw_os_error(refusals.remove(index).1)),
            None if self.missing.iter().any(|missing| *missing == name) => {
                Err(io::Error::from_raw_os_error(libc::ENOENT))
            }
            None => Ok(()),
        }
    }
}

impl Files for Recording {
    fn make_dir(&self, path: &Path) -> io::Result<()> {
        self.refused(path)?;
        let mut dirs = self.dirs.lock().expect("dirs");
        // Mount points are at most two levels deep and always exist.
        let parent = path.parent().unwrap_or(Path::new("/"));
        if parent.components().count() > 3 && !dirs.contains(parent) {
            return Err(io::Error::from_raw_os_error(libc::ENOENT));
        }
        if !dirs.insert(path.to_path_buf()) {
            return Err(io::Error::from_raw_os_error(libc::EEXIST));
        }
        self.say(format!("mkdir {}", path.display()));
        Ok(())
    }
    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.dirs.lock().expect("dirs").remove(path);
        self.say(format!("rmdir {}", path.display()));
        Ok(())
    }
    fn write(&self, path: &Path, value: &str) -> io::Result<()> {
        self.refused(path)?;
        self.say(format!("{}={value}", path.display()));
        Ok(())
    }
    fn write_each(&self, path: &Path, values: &[String]) -> Result<(), (usize, io::Error)> {
        for (index, value) in values.iter().enumerate() {
            self.write(path, value).map_err(|error| (index, error))?;
        }
        Ok(())
    }
    fn open(&self, path: &Path) -> io::Result<OwnedFd> {
        self.refused(path)?;
        let parent = path.parent().unwrap_or(Path::new("/"));
        if !self.dirs.lock().expect("dirs").contains(parent) {
            return Err(io::Error::from_raw_os_error(libc::ENOENT));
        }
        self.say(format!("open {}", path.display()));
        fs::File::open("/dev/null").map(OwnedFd::from)
    }
    fn exists(&self, path: &Path) -> bool {
        self.read(path).is_ok()
    }
    fn read(&self, path: &Path) -> io::Result<String> {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let whole = path.to_string_lossy();
        let held = |wanted: &str| self.contents.iter().find(|(known, _)| *known == wanted);
        held(&whole)
            .or_else(|| held(&name))
            .map(|(_, text)| (*text).to_owned())
            .ok_or_else(|| io::Error::from_raw_os_error(libc::ENOENT))
    }
}
