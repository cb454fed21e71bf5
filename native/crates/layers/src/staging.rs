//! A staging directory that is renamed to its destination only when it is complete.

use crate::{Escaped, LayerError, sys};
use shoal_protocol::{Failure, FailureCode, WithContext};
use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::fs;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The separator between the destination's name and a unique suffix in a staging directory's name.
const STAGING_INFIX: &str = ".unpacking-";

static NEXT_SUFFIX: AtomicU64 = AtomicU64::new(0);
/// The staging directories that this process is using. Any other one was left by a killed process.
static ACTIVE: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());

/// A staging directory next to its destination. Dropping it before `publish` removes it.
pub struct Staging {
    parent: PathBuf,
    name: OsString,
    staging_path: PathBuf,
    published: bool,
}

impl Staging {
    /// Creates the staging directory, after removing stale ones for the same destination.
    pub fn new(destination: &Path) -> Result<Self, LayerError> {
        let (Some(parent), Some(name)) = (destination.parent(), destination.file_name()) else {
            return Err(LayerError::Invalid(format!(
                "the destination {} has no name",
                destination.display()
            )));
        };
        if fs::symlink_metadata(destination).is_ok() {
            return Err(already_exists(destination));
        }
        let map_error =
            |operation: String| move |error: io::Error| LayerError::Write(operation, error);
        fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(parent)
            .map_err(map_error(format!("creating {}", parent.display())))?;
        spread_layers(parent);
        let mut active = active();
        remove_stale(parent, name, &active).map_err(map_error(
            "removing the leftovers of an earlier unpack".into(),
        ))?;
        let mut staging_name = name.to_owned();
        staging_name.push(format!(
            "{STAGING_INFIX}{}-{}",
            std::process::id(),
            NEXT_SUFFIX.fetch_add(1, Ordering::Relaxed)
        ));
        let staging_path = parent.join(staging_name);
        fs::DirBuilder::new()
            .mode(0o755)
            .create(&staging_path)
            .map_err(map_error(format!("creating {}", staging_path.display())))?;
        active.insert(staging_path.clone());
        Ok(Self {
            parent: parent.to_owned(),
            name: name.to_owned(),
            staging_path,
            published: false,
        })
    }

    pub fn open(&self) -> Result<OwnedFd, LayerError> {
        sys::open_directory(&self.staging_path).map_err(|error| {
            LayerError::Write(format!("opening {}", self.staging_path.display()), error)
        })
    }

    /// Syncs the contents to disk and renames the directory to its destination.
    pub fn publish(mut self) -> Result<(), Failure> {
        let parent = sys::open_directory(&self.parent).context("")?;
        let staging_path = sys::open_directory(&self.staging_path).context("")?;
        rustix::fs::syncfs(staging_path).context("")?;
        let from = self
            .staging_path
            .file_name()
            .expect("the staging path has a file name")
            .as_bytes();
        if let Err(error) = sys::rename_new(parent.as_fd(), from, self.name.as_bytes()) {
            return Err(match error.raw_os_error() {
                Some(libc::EEXIST) => Failure::new(
                    FailureCode::AlreadyExists,
                    "",
                    format!("{} was created concurrently", Escaped(self.name.as_bytes())),
                ),
                _ => Failure::io("", &error),
            });
        }
        active().remove(&self.staging_path);
        self.published = true;
        fs::File::from(parent).sync_all().map_err(|error| {
            // The rename may not be durable, so remove the layer on drop rather than let callers
            // rely on it.
            self.staging_path = self.parent.join(&self.name);
            self.published = false;
            Failure::io("", &error)
        })
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        if self.published {
            return;
        }
        if let Err(error) = fs::remove_dir_all(&self.staging_path) {
            eprintln!(
                "shoal-core: layers: cannot remove {}: {error}; the next unpack of this layer will retry",
                self.staging_path.display()
            );
        }
        active().remove(&self.staging_path);
    }
}

/// Asks ext4 to place each layer in its own block groups. Otherwise, concurrent unpacks contend for
/// the same bitmaps, and without a journal, every file creation scans the recently deleted inodes.
/// This is only a hint, so errors are ignored.
fn spread_layers(parent: &Path) {
    drop(sys::open_directory(parent).and_then(|parent| sys::spread_children(parent.as_fd())));
}

fn active() -> MutexGuard<'static, BTreeSet<PathBuf>> {
    ACTIVE.lock().unwrap_or_else(PoisonError::into_inner)
}

pub fn already_exists(destination: &Path) -> LayerError {
    LayerError::Failure(Failure::new(
        FailureCode::AlreadyExists,
        "",
        format!("{} already exists", destination.display()),
    ))
}

fn remove_stale(parent: &Path, name: &OsStr, active: &BTreeSet<PathBuf>) -> io::Result<()> {
    let mut prefix = name.as_bytes().to_vec();
    prefix.extend_from_slice(STAGING_INFIX.as_bytes());
    for entry in fs::read_dir(parent)? {
        let path = entry?.path();
        if path
            .file_name()
            .is_some_and(|name| name.as_bytes().starts_with(&prefix))
            && !active.contains(&path)
        {
            fs::remove_dir_all(&path)?;
        }
    }
    Ok(())
}
