//! Resolves the executable in `args[0]`. Failures use Docker's error messages and exit codes.

use rustix::io::Errno;
use shoal_protocol::{Failure, FailureCode, describe};
use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt;

/// The search path that is used if the environment has no PATH.
const PATH_DEFAULT: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// The exit codes that shells and Docker use for a command that is not found or not executable.
pub const EXIT_NOT_FOUND: i32 = 127;
pub const EXIT_NOT_RUNNABLE: i32 = 126;

/// A failure to start a container process: the error that `start` returns, and the container's exit
/// code.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StartError {
    pub failure: Failure,
    pub exit_code: i32,
}

/// Converts a failure that occurred before the command was executed.
impl From<Failure> for StartError {
    fn from(failure: Failure) -> Self {
        Self {
            failure,
            exit_code: 1,
        }
    }
}

/// Resolves the executable in the current root, using the PATH in `env`.
pub fn find(name: &str, env: &[String]) -> Result<String, StartError> {
    if name.contains('/') {
        check_executable(name).map_err(|error| start_error(name, &error))?;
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
        match check_executable(&candidate) {
            Ok(()) => return Ok(candidate),
            Err(error) => denied |= error.kind() == io::ErrorKind::PermissionDenied,
        }
    }
    if denied && !name.is_empty() {
        return Err(start_error(name, &Errno::ACCESS.into()));
    }
    Err(StartError {
        failure: failure(name, "executable file not found in $PATH", libc::ENOENT),
        exit_code: EXIT_NOT_FOUND,
    })
}

/// Converts an error from execve or from a missing file to a `StartError`.
pub fn start_error(name: &str, error: &io::Error) -> StartError {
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

/// The prefix of the error for an executable that exists but that the kernel refuses to run.
pub const EXEC_ERROR_PREFIX: &str = "exec ";

/// Builds the error, in runc's wording, for a failed execve(2) of a file that exists. For example,
/// its interpreter may be missing.
pub(crate) fn exec_error(name: &str, error: &io::Error) -> StartError {
    let mut result = start_error(name, error);
    let quoted = format!("exec: {name:?}: ");
    result.failure.message = result.failure.message.replacen(&quoted, "", 1);
    result.failure.operation = format!("{EXEC_ERROR_PREFIX}{}", name.escape_debug());
    result
}

fn failure(name: &str, text: &str, errno: i32) -> Failure {
    Failure {
        code: FailureCode::Invalid,
        errno: Some(errno),
        message: format!("exec: {name:?}: {text}"),
        operation: format!("starting process {name:?}"),
    }
}

fn check_executable(path: &str) -> io::Result<()> {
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
