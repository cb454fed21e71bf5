//! The core's state directory. It holds the journals of creations in progress, the state files of
//! containers, and the leftovers of deleted containers.

use crate::records::{self, ExitRecord, PrewarmRecord};
use crate::{bundle, cleanup};
use shoal_protocol::calls::Create;
use shoal_protocol::{Failure, WithContext};
use shoal_runtime::cgroup::Driver;
use shoal_runtime::root;
use shoal_runtime::sys::file;
use std::fs;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// How long a rollback waits for a monitor that is still creating the container.
const LOCK_TIMEOUT_MS: u64 = 35_000;

/// The state directory, EXEC_ROOT/core.
pub struct Store {
    pub root: PathBuf,
    /// The lock that prevents a second core from using the directory.
    _lock: OwnedFd,
    deletions: AtomicU64,
}

/// How long to wait for the lock after a core was killed. A child that it had just forked holds the
/// lock until it calls exec.
const ROOT_LOCK_TIMEOUT: Duration = Duration::from_secs(1);

impl Store {
    /// Locks the directory for this process, and creates it with mode 0700 if necessary.
    pub fn open(root: &Path) -> Result<Self, Failure> {
        let operation = format!("locking the core's directory {}", root.display());
        let mut builder = fs::DirBuilder::new();
        std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
        builder.recursive(true).create(root).context(&operation)?;
        let lock = file::open_dir(root).context(&operation)?;
        if !file::try_lock(lock.as_fd(), ROOT_LOCK_TIMEOUT).context(&operation)? {
            return Err(Failure::conflict(
                operation,
                "another shoal-core is using it; stop that process or choose another --root",
            ));
        }
        Ok(Self {
            root: root.to_path_buf(),
            _lock: lock,
            deletions: AtomicU64::new(0),
        })
    }

    /// Returns the directory of a container's state files.
    pub fn container(&self, id: &str) -> PathBuf {
        self.root.join(id)
    }

    /// Returns the journal directory of a container that is being created.
    pub fn creating(&self, id: &str) -> PathBuf {
        self.root.join(format!("{}{id}", records::CREATING))
    }

    /// Creates and locks a container's journal directory, and writes the journal. Leftovers of an
    /// earlier attempt are rolled back first.
    pub fn begin(
        &self,
        driver: &dyn Driver,
        create: &Create,
        journal: &[u8],
    ) -> Result<OwnedFd, Failure> {
        let path = self.creating(&create.container_id);
        let operation = format!("creating the journal directory {}", path.display());
        if path.exists() {
            self.roll_back(driver, &path)?;
        }
        fs::create_dir(&path).context(&operation)?;
        let dir = file::open_dir(path).context(&operation)?;
        if !file::try_lock(dir.as_fd(), Duration::ZERO).context(&operation)? {
            return Err(Failure::conflict(
                &operation,
                "another process holds its lock",
            ));
        }
        file::write_at(dir.as_fd(), records::CREATE_FILE, journal).context(&operation)?;
        Ok(dir)
    }

    /// Rolls back an uncommitted creation. Waits for its lock, then removes its processes, cgroups
    /// and files.
    pub fn roll_back(&self, driver: &dyn Driver, path: &Path) -> Result<(), Failure> {
        let operation = format!("rolling back {}", path.display());
        let dir = match file::open_dir(path) {
            // The creation has already been committed or rolled back.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            other => other.context(&operation)?,
        };
        if !file::try_lock(dir.as_fd(), Duration::from_millis(LOCK_TIMEOUT_MS))
            .context(&operation)?
        {
            return Err(Failure::conflict(
                &operation,
                format!("a monitor has held its lock for {LOCK_TIMEOUT_MS} ms; kill the monitor"),
            ));
        }
        // If the monitor committed while we waited, the directory has been renamed and must be
        // kept.
        if !path.exists() {
            return Ok(());
        }
        if let Some(prewarmed) = read::<PrewarmRecord>(path, records::PARKED_FILE) {
            driver.remove(&prewarmed.cgroup)?;
            if let Some(root) = prewarmed.root {
                cleanup::remove(Path::new(&root.directory)).context(&operation)?;
            }
        }
        // The journal is written first, so without a readable one there is nothing else to remove.
        if let Some(create) = read::<Create>(path, records::CREATE_FILE) {
            bundle::remove(&self.root, &create.container_id)?;
            driver.remove(&create.spec.linux.cgroups_path)?;
            cleanup::remove(&root::disposable_dir(&create.rootfs)).context(&operation)?;
        }
        cleanup::remove(path).context(operation)
    }

    /// Releases a container's ID and its root `directory` immediately, by renaming them. Returns
    /// the paths that remain to be removed, with the journal last.
    pub fn retire(&self, id: &str, directory: &Path) -> Result<Vec<PathBuf>, Failure> {
        let number = loop {
            let number = self.deletions.fetch_add(1, Ordering::Relaxed);
            if !self.deletion_journal_path(number, id).exists()
                && !trash(directory, number).exists()
            {
                break number;
            }
        };
        let operation = format!("retiring container {id}");
        let journal = self.deletion_journal_path(number, id);
        fs::rename(self.container(id), &journal).context(&operation)?;
        let trash = trash(directory, number);
        match fs::rename(directory, &trash) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                // The directory cannot be renamed (for example, it is a mount point), so remove it
                // synchronously.
                cleanup::remove(directory)
                    // Undo the first step, so that the call can be repeated when the disk works.
                    .inspect_err(|_| drop(fs::rename(&journal, self.container(id))))
                    .context(&operation)?;
            }
            _ => {}
        }
        // Another container may now use `directory`, so mark the journal as retired to keep
        // recovery from removing it.
        fs::rename(
            journal.join(records::CREATE_FILE),
            journal.join(records::RETIRED_FILE),
        )
        .context(operation)?;
        Ok(vec![trash, journal])
    }

    fn deletion_journal_path(&self, number: u64, id: &str) -> PathBuf {
        self.root
            .join(format!("{}{number}-{id}", records::DELETING))
    }

    /// Lists the entries of the state directory.
    pub fn names(&self) -> Result<Vec<String>, Failure> {
        let operation = || format!("scanning {}", self.root.display());
        let entries = fs::read_dir(&self.root).map_err(|error| Failure::io(operation(), &error))?;
        Ok(entries
            .flatten()
            .filter_map(|entry| entry.file_name().into_string().ok())
            .collect())
    }
}

/// Returns the paths to remove for a `.deleting-N-ID` journal: the renamed root directory, the
/// journal, and the original root directory if the core died before renaming it.
pub fn leftover_paths(journal: &Path) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    let name = journal.file_name().unwrap_or_default().to_string_lossy();
    let number = name
        .strip_prefix(records::DELETING)
        .and_then(|rest| rest.split_once('-'))
        .and_then(|(number, _)| number.parse().ok());
    let create_record = read::<Create>(journal, records::CREATE_FILE);
    let retired_record = read::<Create>(journal, records::RETIRED_FILE);
    let is_root_renamed = create_record.is_none();
    if let (Some(number), Some(create)) = (number, create_record.or(retired_record)) {
        let directory = root::disposable_dir(&create.rootfs);
        let trash = trash(&directory, number);
        if !is_root_renamed && !trash.exists() {
            paths.push(directory);
        }
        paths.push(trash);
    }
    paths.push(journal.to_path_buf());
    paths
}

fn trash(directory: &Path, number: u64) -> PathBuf {
    let mut name = directory.as_os_str().to_owned();
    name.push(format!(".deleted-{number}"));
    name.into()
}

/// Reads a JSON state file. Returns `None` if it is missing or incomplete.
pub fn read<T: serde::de::DeserializeOwned>(dir: &Path, name: &str) -> Option<T> {
    serde_json::from_slice(&fs::read(dir.join(name)).ok()?).ok()
}

/// Reads a container's exit record.
pub fn read_exit(dir: &Path) -> Option<ExitRecord> {
    read(dir, records::EXIT_FILE)
}

/// Writes an exit record durably on behalf of a monitor that died.
pub fn write_exit(dir: &Path, record: &ExitRecord) -> io::Result<()> {
    let dir = file::open_dir(dir)?;
    file::write_durable_at(dir.as_fd(), records::EXIT_FILE, &records::encode(record))
}

#[cfg(test)]
mod tests;
