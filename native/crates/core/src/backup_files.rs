//! The `backup-files` command makes the system calls with which a backup captures a volume. The
//! host's coreutils cannot be used for this, because their implementations skip different calls.

mod clone;
mod walk;

use rustix::fs::{self, AtFlags, FileType, Stat, Timespec, Timestamps, UTIME_OMIT};
use rustix::mount::{MountFlags, mount_remount};
use rustix::time::{ClockId, clock_gettime};
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// The unit of `st_blocks`.
const BLOCK_BYTES: i128 = 512;

#[derive(Debug, PartialEq, Eq)]
pub enum Command {
    /// Updates the ctime of the files that have changed since a time in Unix seconds.
    MarkChanged(PathBuf, i64),
    /// Clones a tree into a directory that does not exist yet.
    Clone(PathBuf, PathBuf),
    /// Prints as JSON the disk usage of a tree, and a symbolic link whose target is not UTF-8.
    Inspect(PathBuf),
    /// Writes the changes of a directory's file system to its disk.
    Sync(PathBuf),
    /// Keeps a bind mount from following symbolic links. It is read-only if the flag is set.
    Confine(PathBuf, bool),
}

pub fn parse(args: &[String]) -> Option<Command> {
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    match args[..] {
        ["mark-changed", root, since] => {
            Some(Command::MarkChanged(root.into(), since.parse().ok()?))
        }
        ["clone", source, target] => Some(Command::Clone(source.into(), target.into())),
        ["inspect", root] => Some(Command::Inspect(root.into())),
        ["sync", root] => Some(Command::Sync(root.into())),
        ["confine", root, access @ ("ro" | "rw")] => {
            Some(Command::Confine(root.into(), access == "ro"))
        }
        _ => None,
    }
}

pub fn run(command: &Command) -> ExitCode {
    let outcome = match command {
        Command::MarkChanged(root, since) => mark_changed(root, *since),
        Command::Clone(source, target) => clone::clone_tree(source, target),
        Command::Inspect(root) => inspect(root),
        Command::Sync(root) => walk::open_root(root).and_then(|root| Ok(fs::syncfs(root)?)),
        Command::Confine(root, is_read_only) => confine(root, *is_read_only),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// mount(8) cannot do this before util-linux 2.38, which Ubuntu 22.04 and RHEL 9 do not have.
fn confine(root: &Path, is_read_only: bool) -> io::Result<()> {
    let mut flags =
        MountFlags::BIND | MountFlags::NOSYMFOLLOW | MountFlags::NODEV | MountFlags::NOEXEC;
    flags.set(MountFlags::RDONLY, is_read_only);
    Ok(mount_remount(root, flags, "")?)
}

/// Fails unless every such file has a new ctime afterwards.
fn mark_changed(root: &Path, since_seconds: i64) -> io::Result<()> {
    let start = clock_gettime(ClockId::RealtimeCoarse);
    walk::walk(root, &mut |entry| {
        if entry.kind != FileType::RegularFile || change_time(&entry.stat).tv_sec < since_seconds {
            return Ok(());
        }
        // Setting the atime to its current value changes nothing but the ctime.
        let mut times = file_times(&entry.stat);
        times.last_modification.tv_nsec = UTIME_OMIT;
        fs::utimensat(entry.parent, entry.name, &times, AtFlags::SYMLINK_NOFOLLOW)?;
        let marked = fs::statat(entry.parent, entry.name, AtFlags::SYMLINK_NOFOLLOW)?;
        if change_time(&marked) < start {
            return Err(io::Error::other("the file system did not update the ctime"));
        }
        Ok(())
    })
}

/// Containers may change the tree meanwhile, so entries that vanish are skipped.
fn inspect(root: &Path) -> io::Result<()> {
    let (mut disk_bytes, mut link) = (0, None);
    walk::walk(root, &mut |entry| {
        if entry.kind == FileType::RegularFile {
            // Blocks beyond the end of a file are not restored, and hard links share their blocks.
            let allocated = i128::from(entry.stat.st_blocks) * BLOCK_BYTES;
            disk_bytes +=
                allocated.min(entry.stat.st_size.into()) / i128::from(entry.stat.st_nlink).max(1);
        } else if entry.kind == FileType::Symlink
            && link.is_none()
            && let Ok(target) = fs::readlinkat(entry.parent, entry.name, Vec::new())
            && target.to_str().is_err()
        {
            link = Some(entry.path.display().to_string());
        }
        Ok(())
    })?;
    let disk_bytes = u64::try_from(disk_bytes).ok();
    let facts = serde_json::json!({"diskBytes": disk_bytes, "nonUtf8Link": link});
    println!("{facts}");
    Ok(())
}

fn change_time(stat: &Stat) -> Timespec {
    timespec(stat.st_ctime, stat.st_ctime_nsec)
}

fn file_times(stat: &Stat) -> Timestamps {
    Timestamps {
        last_access: timespec(stat.st_atime, stat.st_atime_nsec),
        last_modification: timespec(stat.st_mtime, stat.st_mtime_nsec),
    }
}

/// The type of the nanoseconds in `Stat` depends on the architecture.
fn timespec(tv_sec: i64, nanoseconds: impl TryInto<i64>) -> Timespec {
    let tv_nsec = nanoseconds.try_into().unwrap_or(0);
    Timespec { tv_sec, tv_nsec }
}
