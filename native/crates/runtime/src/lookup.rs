//! Finding the program that `args[0]` names, with Docker's words and exit codes when it cannot be run.

use rustix::io::Errno;
use shoal_protocol::{Failure, FailureCode, describe};
use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt;

/// Where a name without a slash is looked for when the environment has no PATH.
const PATH_DEFAULT: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// Exit codes of a program that was not found, or found and not runnable, as shells and docker have them.
pub const EXIT_NOT_FOUND: i32 = 127;
pub const EXIT_NOT_RUNNABLE: i32 = 126;

/// A program that could not be started: the failure of `start` and the code with which the container ends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StartError {
    pub failure: Failure,
    pub exit_code: i32,
}

/// A failure before there is a program.
impl From<Failure> for StartError {
    fn from(failure: Failure) -> Self {
        Self {
            failure,
            exit_code: 1,
        }
    }
}

/// The path to execute, looked up in the current root by the PATH of `env`.
pub fn find(name: &str, env: &[String]) -> Result<String, StartError> {
    if name.contains('/') {
        runnable(name).map_err(|error| unstartable(name, &error))?;
        return Ok(name.to_owned());
    }
    let path = env
        .iter()
        .rev()
        .find_map(|entry| entry.strip_prefix("PATH="))
        .unwrap_or(PATH_DEFAULT);
    let mut denied = false;
    for dir in path.split(':') {
        let candidate = format!("{}/{name}", if dir.is_empty() { "." } else { dir });
        match runnable(&candidate) {
            Ok(()) => return Ok(candidate),
            Err(error) => denied |= error.kind() == io::ErrorKind::PermissionDenied,
        }
    }
    if denied && !name.is_empty() {
        return Err(unstartable(name, &Errno::ACCESS.into()));
    }
    Err(StartError {
        failure: failure(name, "executable file not found in $PATH", libc::ENOENT),
        exit_code: EXIT_NOT_FOUND,
    })
}

/// Meaning of a failed execve or a missing file for the caller.
pub fn unstartable(name: &str, error: &io::Error) -> StartError {
    let errno = error.raw_os_error().unwrap_or(libc::EIO);
    let (text, exit_code) = match errno {
        libc::ENOENT | libc::ENOTDIR => ("no such file or directory".into(), EXIT_NOT_FOUND),
        libc::EPERM => ("permission denied".into(), EXIT_NOT_RUNNABLE),
        _ => (describe(error).to_lowercase(), EXIT_NOT_RUNNABLE),
    };
    StartError {
        failure: failure(name, &text, errno),
        exit_code,
    }
}

/// How the failure of a program begins that is there and that the kernel refuses.
pub const REFUSED: &str = "exec ";

/// Meaning of a failed execve(2) of a file that is there (its interpreter may be missing), in runc's words.
pub(crate) fn refused(name: &str, error: &io::Error) -> StartError {
    let mut failed = unstartable(name, error);
    let quoted = format!("exec: {name:?}: ");
    failed.failure.message = failed.failure.message.replacen(&quoted, "", 1);
    failed.failure.doing = format!("{REFUSED}{}", name.escape_debug());
    failed
}

fn failure(name: &str, text: &str, errno: i32) -> Failure {
    Failure {
        code: FailureCode::Invalid,
        errno: Some(errno),
        message: format!("exec: {name:?}: {text}"),
        doing: format!("starting process {name:?}"),
    }
}

fn runnable(path: &str) -> io::Result<()> {
    let meta = fs::metadata(path)?;
    if meta.is_dir() {
        return Err(io::Error::from_raw_os_error(libc::EISDIR));
    }
    if meta.permissions().mode() & 0o111 == 0 {
        return Err(io::Error::from_raw_os_error(libc::EACCES));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
