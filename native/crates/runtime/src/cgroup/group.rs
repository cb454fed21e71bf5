//! Directories of groups: making one fresh, what is in it, and removing it with everything made inside.

use super::files::Files;
use crate::sys::is;
use shoal_protocol::{Failure, ignore_missing};
use std::io;
use std::path::{Path, PathBuf};

/// How often the way to a group is made again when somebody removes it meanwhile.
const MAKE_ATTEMPTS: u32 = 8;

/// Treatment of a control group that exists before its container is created.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Existing {
    /// A leftover is replaced, so that no limit of a former container stays.
    #[default]
    Replace,
    /// Callers of the command line may have set up a group that they name: it keeps its settings, as with runc.
    Keep,
    /// systemd has made the group, and the container's init is in it.
    Join,
}

/// The directories that were made for a container, to be taken back when the rest cannot be done.
#[derive(Default)]
pub struct CreatedDirs {
    dirs: Vec<PathBuf>,
    existing: Existing,
}

impl CreatedDirs {
    /// Nothing yet.
    pub fn nothing(existing: Existing) -> Self {
        Self {
            dirs: Vec::new(),
            existing,
        }
    }

    /// Removes them again; one that is used by now stays.
    pub fn undo(self, files: &dyn Files) {
        for dir in self.dirs.iter().rev() {
            // Another container may have come into a parent by now: its directory is then not ours any more.
            drop(files.remove_dir(dir));
        }
    }
}

/// The directory of the group `path` below a mount.
pub fn join(mount: &Path, path: &str) -> PathBuf {
    mount.join(path.trim_start_matches('/'))
}

/// Makes the group, with its parents. One that is there is used as `Existing` says; unless it is joined,
/// one with processes, or frozen, belongs to somebody and is an error that says so (in runc's words).
pub fn make(
    files: &dyn Files,
    mount: &Path,
    path: &str,
    made: &mut CreatedDirs,
) -> Result<PathBuf, Failure> {
    let dir = join(mount, path);
    let mut attempt = 1;
    loop {
        match files.make_dir(&dir) {
            Ok(()) => {
                made.dirs.push(dir.clone());
                return Ok(dir);
            }
            Err(error) if attempt == MAKE_ATTEMPTS => return Err(unmade(&dir, &error)),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                if made.existing == Existing::Join {
                    return Ok(dir);
                }
                expect_free(files, &dir)?;
                if made.existing == Existing::Keep {
                    return Ok(dir);
                }
                vacate(files, &dir)?;
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                make_parents(files, mount, path, made)?;
            }
            Err(error) => return Err(unmade(&dir, &error)),
        }
        attempt += 1;
    }
}

fn make_parents(
    files: &dyn Files,
    mount: &Path,
    path: &str,
    made: &mut CreatedDirs,
) -> Result<(), Failure> {
    for dir in parents(mount, path) {
        match files.make_dir(&dir) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(error) => return Err(unmade(&dir, &error)),
            Ok(()) => made.dirs.push(dir),
        }
    }
    Ok(())
}

/// The groups between a mount and a group, from the top, without either.
pub fn parents(mount: &Path, path: &str) -> Vec<PathBuf> {
    let parts: Vec<&str> = path.split('/').filter(|part| !part.is_empty()).collect();
    let above = |depth| mount.join(parts[..depth].join("/"));
    (1..parts.len()).map(above).collect()
}

fn making(dir: &Path) -> String {
    format!(
        "unable to apply cgroup configuration: making cgroup {}",
        dir.display()
    )
}

fn occupied(dir: &Path, count: usize) -> Failure {
    Failure::conflict(
        making(dir),
        format!("container's cgroup is not empty: {count} process(es) found"),
    )
}

/// Refuses a group that somebody uses.
fn expect_free(files: &dyn Files, dir: &Path) -> Result<(), Failure> {
    let held = |name: &str| files.text(dir, name);
    if matches!(held("freezer.state").trim(), "FROZEN" | "FREEZING")
        || held("cgroup.freeze").trim() == "1"
    {
        return Err(Failure::conflict(
            making(dir),
            "container's cgroup unexpectedly frozen",
        ));
    }
    match held("cgroup.procs").lines().count() {
        0 => Ok(()),
        count => Err(occupied(dir, count)),
    }
}

/// Removes a leftover.
fn vacate(files: &dyn Files, dir: &Path) -> Result<(), Failure> {
    match remove_tree(files, dir) {
        Err(error) if is(&error, libc::EBUSY) => {
            Err(occupied(dir, pids(&[dir.to_path_buf()]).len()))
        }
        Err(error) => Err(Failure::io(making(dir), &error)),
        Ok(()) => Ok(()),
    }
}

/// A group that cannot be made, in words that runc's callers look for.
fn unmade(dir: &Path, error: &io::Error) -> Failure {
    let mut failure = Failure::io(making(dir), error);
    if is(error, libc::EACCES) {
        failure.message = "permission denied".into();
    }
    failure
}

/// Every process of the directories' groups and of those below, in the caller's pid namespace.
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
        // A threaded v2 group lists its processes in the threaded domain above, but its threads here.
        Err(error) if is(&error, libc::EOPNOTSUPP) => {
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
    for below in subgroups(dir) {
        collect(&below, found);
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

/// Removes a group and those made inside it; one that is gone already is fine, one with processes is EBUSY.
pub fn remove_tree(files: &dyn Files, dir: &Path) -> io::Result<()> {
    ignore_missing(match files.remove_dir(dir) {
        Err(error) if is(&error, libc::EBUSY) => {
            for below in subgroups(dir) {
                remove_tree(files, &below)?;
            }
            files.remove_dir(dir)
        }
        other => other,
    })
}

#[cfg(test)]
mod tests;
