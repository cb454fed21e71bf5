//! Runs both sides of a copy in one process, and describes trees without the code under test.

use crate::receiver::receive;
use crate::sender::{Freezer, Mode, Settings, send};
use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

pub struct Fixture {
    pub directory: PathBuf,
    pub source: PathBuf,
    pub target: PathBuf,
    pub settings: Settings,
}

/// Receives true when the pause begins, and false when it ends.
pub struct OnPause<F>(pub F);

impl<F: FnMut(bool) -> io::Result<()>> Freezer for OnPause<F> {
    fn freeze(&mut self) -> io::Result<()> {
        self.0(true)
    }

    fn release(&mut self) -> io::Result<()> {
        self.0(false)
    }
}

impl Fixture {
    pub fn new() -> Self {
        Self::inside(Path::new("/var/tmp"))
    }

    pub fn inside(parent: &Path) -> Self {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let name = format!(
            "shoal-copy-{}-{}",
            std::process::id(),
            COUNT.fetch_add(1, Relaxed)
        );
        let directory = parent.join(name);
        let (source, target) = (directory.join("source/_data"), directory.join("copy/_data"));
        for path in [&source, &target] {
            fs::create_dir_all(path).unwrap();
        }
        // The kernel's coarse clock ticks at least every 10 ms.
        let settings = Settings {
            recent: Duration::from_millis(12),
            ..Settings::DEFAULT
        };
        Self {
            directory,
            source,
            target,
            settings,
        }
    }

    /// Returns the number of bytes that the source has sent.
    pub fn copy(&self, mode: Mode) -> u64 {
        self.try_copy(mode, &mut OnPause(|_| Ok(())), u64::MAX)
            .unwrap()
    }

    /// The connection ends after `bytes_max` bytes from the source.
    pub fn try_copy(
        &self,
        mode: Mode,
        freezer: &mut dyn Freezer,
        bytes_max: u64,
    ) -> io::Result<u64> {
        let (near, far) = UnixStream::pair()?;
        thread::scope(|scope| {
            let receiving = scope.spawn(move || {
                let mut input = (&far).take(bytes_max);
                receive(self.target.parent().unwrap(), &mut input, &far, |_| {})?;
                Ok(bytes_max - input.limit())
            });
            let sent = send(&self.source, mode, self.settings, freezer, &near, &near);
            drop(near);
            receiving
                .join()
                .unwrap()
                .and_then(|bytes| sent.map(|()| bytes))
        })
    }

    /// Returns once the ctimes of all earlier changes can be trusted.
    pub fn settle(&self) {
        let started = Instant::now();
        while started.elapsed() <= self.settings.recent {
            thread::yield_now();
        }
    }

    #[track_caller]
    pub fn assert_equal(&self) {
        assert_same(&describe(&self.source), &describe(&self.target), "");
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.directory).unwrap();
    }
}

pub type Description = BTreeMap<PathBuf, String>;

#[track_caller]
pub fn assert_same(expected: &Description, found: &Description, context: &str) {
    for path in expected.keys().chain(found.keys()) {
        assert_eq!(expected.get(path), found.get(path), "{path:?} {context}");
    }
}

/// Returns all paths of a tree in order, beginning with its root.
pub fn paths(root: &Path) -> Vec<PathBuf> {
    let mut found = vec![root.to_owned()];
    if fs::symlink_metadata(root).unwrap().is_dir() {
        let mut entries: Vec<_> = fs::read_dir(root)
            .unwrap()
            .map(|entry| entry.unwrap().path())
            .collect();
        entries.sort();
        found.extend(entries.iter().flat_map(|entry| paths(entry)));
    }
    found
}

pub fn describe(root: &Path) -> Description {
    let mut first_names = HashMap::new();
    let describe_path = |path: PathBuf| {
        let stat = fs::symlink_metadata(&path).unwrap();
        let name = path.strip_prefix(root).unwrap().to_owned();
        let first = first_names
            .entry((stat.dev(), stat.ino()))
            .or_insert(name.clone());
        let mut content = DefaultHasher::new();
        stat.is_file()
            .then(|| fs::read(&path).unwrap())
            .hash(&mut content);
        let links = if stat.is_dir() { 0 } else { stat.nlink() };
        let numbers = (
            stat.mode(),
            stat.uid(),
            stat.gid(),
            stat.rdev(),
            links,
            stat.mtime(),
            stat.mtime_nsec(),
        );
        let (target, content) = (fs::read_link(&path).ok(), content.finish());
        (
            name,
            format!(
                "{first:?} {numbers:?} {target:?} {content:x} {:?}",
                xattrs(&path)
            ),
        )
    };
    paths(root).into_iter().map(describe_path).collect()
}

fn xattrs(path: &Path) -> BTreeMap<String, Vec<u8>> {
    let (mut names, mut value) = ([0u8; 1024], [0u8; 1024]);
    let length = rustix::fs::llistxattr(path, &mut names[..]).unwrap();
    let names = std::str::from_utf8(&names[..length])
        .unwrap()
        .split_terminator('\0');
    let read = |name: &str| {
        let length = rustix::fs::lgetxattr(path, name, &mut value[..]).unwrap();
        (name.to_owned(), value[..length].to_vec())
    };
    names
        .filter(|name| !name.starts_with("trusted.SGI"))
        .map(read)
        .collect()
}
