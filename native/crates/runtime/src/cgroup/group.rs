//! Creates cgroup directories, lists their processes, and removes them recursively.

use super::files::Files;
use crate::sys::has_errno;
use shoal_protocol::{Failure, ignore_missing};
use std::io;
use std::path::{Path, PathBuf};

/// The number of attempts to create a cgroup, since another process may remove its parents
/// concurrently.
const CREATE_ATTEMPTS: u32 = 8;

/// How to handle a cgroup that already exists when its container is created.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Existing {
    /// Replace the stale cgroup, so that no limit of a previous container remains.
    #[default]
    Replace,
    /// Keep the cgroup and its settings, as runc does. Callers of the OCI command line may have
    /// configured it in advance.
    Keep,
    /// Use the cgroup as it is. systemd created it, and it already contains the container's init.
    Join,
}

/// The directories created for a container, tracked so that they can be removed if a later step
/// fails.
#[derive(Default)]
pub struct CreatedDirs {
    dirs: Vec<PathBuf>,
    existing: Existing,
}

impl CreatedDirs {
    /// Creates an empty list.
    pub fn new(existing: Existing) -> Self {
        Self {
            dirs: Vec::new(),
            existing,
        }
    }

    /// Removes the created directories, except for those that are now in use.
    pub fn undo(self, files: &dyn Files) {
        for dir in self.dirs.iter().rev() {
            // Ignore errors, because another container may be using a parent directory by now.
            drop(files.remove_dir(dir));
        }
    }
}

/// Returns the directory of the cgroup `path` under a mount point.
pub fn join(mount: &Path, path: &str) -> PathBuf {
    mount.join(path.trim_start_matches('/'))
}

/// Creates a cgroup and its parents. `Existing` determines how an existing cgroup is handled.
/// Except with `Existing::Join`, a cgroup that is frozen or has processes is rejected with the same
/// error as in runc.
pub fn create(
    files: &dyn Files,
    mount: &Path,
    path: &str,
    created: &mut CreatedDirs,
) -> Result<PathBuf, Failure> {
    let dir = join(mount, path);
    let mut attempt = 1;
    loop {
        match files.make_dir(&dir) {
            Ok(()) => {
                created.dirs.push(dir.clone());
                return Ok(dir);
            }
            Err(error) if attempt == CREATE_ATTEMPTS => return Err(create_failure(&dir, &error)),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                if created.existing == Existing::Join {
                    return Ok(dir);
                }
                check_unused(files, &dir)?;
                if created.existing == Existing::Keep {
                    return Ok(dir);
                }
                remove_stale(files, &dir)?;
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                create_parents(files, mount, path, created)?;
            }
            Err(error) => return Err(create_failure(&dir, &error)),
        }
        attempt += 1;
    }
}

fn create_parents(
    files: &dyn Files,
    mount: &Path,
    path: &str,
    created: &mut CreatedDirs,
) -> Result<(), Failure> {
    for dir in parents(mount, path) {
        match files.make_dir(&dir) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(error) => return Err(create_failure(&dir, &error)),
            Ok(()) => created.dirs.push(dir),
        }
    }
    Ok(())
}

/// Returns the directories between a mount point and a cgroup, from the top down, excluding both.
pub fn parents(mount: &Path, path: &str) -> Vec<PathBuf> {
    let parts: Vec<&str> = path.split('/').filter(|part| !part.is_empty()).collect();
    let ancestor = |depth| mount.join(parts[..depth].join("/"));
    (1..parts.len()).map(ancestor).collect()
}

fn create_operation(dir: &Path) -> String {
    format!(
        "unable to apply cgroup configuration: creating cgroup {}",
        dir.display()
    )
}

fn not_empty_failure(dir: &Path, count: usize) -> Failure {
    Failure::conflict(
        create_operation(dir),
        format!("container's cgroup is not empty: {count} process(es) found"),
    )
}

/// Fails if the cgroup is frozen or has processes.
fn check_unused(files: &dyn Files, dir: &Path) -> Result<(), Failure> {
    let read_file = |name: &str| files.text(dir, name);
    if matches!(read_file("freezer.state").trim(), "FROZEN" | "FREEZING")
        || read_file("cgroup.freeze").trim() == "1"
    {
        return Err(Failure::conflict(
            create_operation(dir),
            "container's cgroup unexpectedly frozen",
        ));
    }
    match read_file("cgroup.procs").lines().count() {
        0 => Ok(()),
        count => Err(not_empty_failure(dir, count)),
    }
}

/// Removes a stale cgroup.
fn remove_stale(files: &dyn Files, dir: &Path) -> Result<(), Failure> {
    match remove_tree(files, dir) {
        Err(error) if has_errno(&error, libc::EBUSY) => {
            Err(not_empty_failure(dir, pids(&[dir.to_path_buf()]).len()))
        }
        Err(error) => Err(Failure::io(create_operation(dir), &error)),
        Ok(()) => Ok(()),
    }
}

/// Builds the error for a cgroup that cannot be created, in the wording that callers of runc match.
fn create_failure(dir: &Path, error: &io::Error) -> Failure {
    let mut failure = Failure::io(create_operation(dir), error);
    if has_errno(error, libc::EACCES) {
        failure.message = "permission denied".into();
    }
    failure
}

/// Returns the PIDs in these cgroups and their descendants, as seen from the caller's PID
/// namespace.
pub fn pids(dirs: &[PathBuf]) -> Vec<i32> {
    let mut found = Vec::new();
    for dir in dirs {
        collect(dir, &mut found);
    }
    found.sort_unstable();
    found.dedup();
    found
}

fn collect(dir: &Path, found: &mut Vec<i32>) {
    let text = match std::fs::read_to_string(dir.join("cgroup.procs")) {
        // A threaded v2 cgroup lists only threads. Its processes are listed in the threaded domain
        // above it.
        Err(error) if has_errno(&error, libc::EOPNOTSUPP) => {
            std::fs::read_to_string(dir.join("cgroup.threads"))
        }
        other => other,
    };
    let Ok(text) = text else {
        return;
    };
    found.extend(
        text.lines()
            .filter_map(|line| line.parse::<i32>().ok())
            .filter(|pid| *pid > 0),
    );
    for child in subgroups(dir) {
        collect(&child, found);
    }
}

fn subgroups(dir: &Path) -> Vec<PathBuf> {
    let Ok(entries) = std::fs::read_dir(dir) else {
        return Vec::new();
    };
    entries
        .flatten()
        .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
        .map(|entry| entry.path())
        .collect()
}

/// Removes a cgroup and its descendants. Succeeds if it does not exist, and fails with EBUSY if it
/// has processes.
pub fn remove_tree(files: &dyn Files, dir: &Path) -> io::Result<()> {
    ignore_missing(match files.remove_dir(dir) {
        Err(error) if has_errno(&error, libc::EBUSY) => {
            for child in subgroups(dir) {
                remove_tree(files, &child)?;
            }
            files.remove_dir(dir)
        }
        other => other,
    })
}

#[cfg(test)]
mod tests;
