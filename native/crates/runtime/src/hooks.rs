//! Hooks of a configuration (config.md "POSIX-platform Hooks"): programs run one after the other with the container's state on stdin.

use crate::sys::{check_no_nul, file, process as sys};
use shoal_protocol::{Doing, Failure, describe, oci};
use std::ffi::CStr;
use std::fs::File;
use std::io::{self, Read, Seek};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, Stdio};

pub use shoal_protocol::oci::State;

/// How much of a failed hook's output is told.
const OUTPUT_BYTES_MAX: u64 = 2048;

/// Refuses what cannot be run, naming the field: a relative path, a timeout that is not positive.
pub fn validate(hooks: &oci::Hooks) -> Result<(), Failure> {
    for (name, list) in [
        ("prestart", &hooks.prestart),
        ("createRuntime", &hooks.create_runtime),
        ("createContainer", &hooks.create_container),
        ("startContainer", &hooks.start_container),
        ("poststart", &hooks.poststart),
        ("poststop", &hooks.poststop),
    ] {
        for (index, hook) in list.iter().enumerate() {
            let refuse = |why| Failure::invalid(format!("reading hooks.{name}[{index}]"), why);
            check(hook).map_err(refuse)?;
        }
    }
    Ok(())
}

fn check(hook: &oci::Hook) -> Result<(), String> {
    let path = &hook.path;
    if !path.starts_with('/') {
        return Err(format!("path {path:?} is not absolute; begin it with /"));
    }
    if let Some(timeout @ ..=0) = hook.timeout {
        return Err(format!("timeout {timeout} is not greater than zero"));
    }
    check_no_nul(hook.args.iter().chain(&hook.env).chain([path]))
}

/// Runs `hooks` (all of kind `name`) in order, with `state` as JSON on stdin, until one fails; the failure says which and why.
/// The caller must have one thread, and no handler that takes children away.
pub fn run(name: &'static str, hooks: &[oci::Hook], state: &State) -> Result<(), Failure> {
    Prepared::new(name, hooks, state)?.run()
}

/// Hooks with everything open that they need, so that a filter which judges the rest need allow little more than a program's start.
pub(crate) struct Prepared<'a> {
    name: &'static str,
    hooks: Vec<(&'a oci::Hook, Files)>,
}

/// Files in memory, not pipes: a hook need not read its stdin, and one that leaves a daemon behind does not hold us.
struct Files {
    stdin: File,
    stdout: File,
    stderr: File,
    /// To read what it said.
    output: File,
}

impl<'a> Prepared<'a> {
    /// Opens what the hooks (all of kind `name`) need.
    pub(crate) fn new(
        name: &'static str,
        hooks: &'a [oci::Hook],
        state: &State,
    ) -> Result<Self, Failure> {
        let mut prepared = Vec::new();
        if !hooks.is_empty() {
            let json = serde_json::to_vec(state).expect("a state is plain data");
            for hook in hooks {
                let files = Files::new(&json).doing(format_args!("preparing {name} hooks"))?;
                prepared.push((hook, files));
            }
        }
        Ok(Self {
            name,
            hooks: prepared,
        })
    }

    /// Runs them, as `run`.
    pub(crate) fn run(self) -> Result<(), Failure> {
        for (index, (hook, files)) in self.hooks.into_iter().enumerate() {
            let doing = format!("error running {} hook #{index}", self.name);
            run_one(hook, files)
                .unwrap_or_else(|error| Err(describe(&error)))
                .map_err(|reason| {
                    // The words are runc's, which callers look for.
                    let message = format!("{}: {reason}", hook.path);
                    Failure::system(&doing, message)
                })?;
        }
        Ok(())
    }
}

impl Files {
    fn new(state: &[u8]) -> io::Result<Self> {
        let mut stdin = File::from(file::memory_file(c"hook-state", state)?);
        stdin.rewind()?;
        let output = File::from(file::memory_file(c"hook-output", &[])?);
        Ok(Self {
            stdin,
            stdout: output.try_clone()?,
            stderr: output.try_clone()?,
            output,
        })
    }
}

fn run_one(hook: &oci::Hook, files: Files) -> io::Result<Result<(), String>> {
    let mut output = files.output;
    let mut command = Command::new(&hook.path);
    if let Some((first, rest)) = hook.args.split_first() {
        command.arg0(first).args(rest);
    }
    // As with runc and crun, a hook that names no environment has its parent's.
    if !hook.env.is_empty() {
        command.env_clear();
    }
    for entry in &hook.env {
        let (key, value) = entry.split_once('=').unwrap_or((entry, ""));
        if !key.is_empty() {
            command.env(key, value);
        }
    }
    let mut child = command
        .stdin(Stdio::from(files.stdin))
        .stdout(Stdio::from(files.stdout))
        .stderr(Stdio::from(files.stderr))
        .spawn()?;
    let pid = i32::try_from(child.id()).expect("pids fit i32");
    let mut late = false;
    if let Some(seconds) = hook.timeout {
        let timeout_ms = i32::try_from(seconds.saturating_mul(1000)).unwrap_or(i32::MAX);
        late = !sys::readable(&sys::pidfd(pid)?, timeout_ms)?;
        if late {
            child.kill()?;
        }
    }
    let status = child.wait()?;
    if status.success() && !late {
        return Ok(Ok(()));
    }
    output.rewind()?;
    let mut bytes = Vec::new();
    output.take(OUTPUT_BYTES_MAX).read_to_end(&mut bytes)?;
    let said = String::from_utf8_lossy(&bytes).trim().replace('\n', "; ");
    let reason = match (late, status.code(), status.signal()) {
        (true, _, _) => format!(
            "it took longer than its timeout of {} s and was killed",
            hook.timeout.unwrap_or(0)
        ),
        (false, Some(code), _) => format!("exit status {code}"),
        (false, None, signal) => killed_by(signal.unwrap_or(0)),
    };
    Ok(Err(if said.is_empty() {
        reason
    } else {
        format!("{reason}: {said}")
    }))
}

/// The signal with its meaning in words, by which a filter's kill is known.
fn killed_by(signal: i32) -> String {
    // SAFETY: strsignal(3) gives a text of the C library's that lives as long as nobody asks again; there is one thread.
    let words = unsafe {
        let text = libc::strsignal(signal);
        if text.is_null() {
            String::new()
        } else {
            CStr::from_ptr(text).to_string_lossy().to_lowercase()
        }
    };
    format!("killed by signal {signal} ({words})")
}

#[cfg(test)]
mod tests;
