//! The `check-paths` command tests whether the file systems of paths respond. It bypasses the
//! kernel's attribute cache, which outlives the process of a FUSE file system.

use rustix::fs::{AtFlags, CWD, StatxFlags, statx};
use serde_json::{Value, json};
use std::io;
use std::path::{Path, PathBuf};

#[derive(Debug, PartialEq, Eq)]
pub struct Options {
    /// Whether a final symlink is followed, and the path is reported without symlinks.
    resolves: bool,
    paths: Vec<PathBuf>,
}

/// Parses `resolve|nofollow PATH...`.
pub fn parse(args: &[String]) -> Option<Options> {
    let (mode, paths) = args.split_first()?;
    let resolves = match mode.as_str() {
        "resolve" => true,
        "nofollow" => false,
        _ => return None,
    };
    let paths = paths.iter().map(PathBuf::from).collect();
    Some(Options { resolves, paths })
}

/// Prints one line of JSON for each path. Each path has its own thread, so that a file system that
/// hangs does not delay the other reports.
pub fn run(options: &Options) {
    std::thread::scope(|scope| {
        for (index, path) in options.paths.iter().enumerate() {
            scope.spawn(move || println!("{}", report(index, path, options.resolves)));
        }
    });
}

fn report(index: usize, path: &Path, resolves: bool) -> Value {
    match check(path, resolves) {
        Ok(path) => json!({"index": index, "path": path.to_string_lossy()}),
        Err(error) => {
            let text = error.to_string();
            let reason = text.split(" (os error").next();
            json!({"index": index, "errno": error.raw_os_error(), "error": reason})
        }
    }
}

fn check(path: &Path, resolves: bool) -> io::Result<PathBuf> {
    let mut flags = AtFlags::STATX_FORCE_SYNC;
    flags.set(AtFlags::SYMLINK_NOFOLLOW, !resolves);
    statx(CWD, path, flags, StatxFlags::BASIC_STATS)?;
    if resolves {
        path.canonicalize()
    } else {
        Ok(path.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_final_symlink_is_followed_only_to_resolve_it() {
        let link = Path::new("/proc/self/root");
        assert_eq!(report(0, link, true), json!({"index": 0, "path": "/"}));
        assert_eq!(report(1, link, false), json!({"index": 1, "path": link}));
    }

    #[test]
    fn a_failure_has_its_number_and_its_reason() {
        assert_eq!(
            report(0, Path::new("/dev/null/x"), true),
            json!({"index": 0, "errno": libc::ENOTDIR, "error": "Not a directory"})
        );
    }
}
