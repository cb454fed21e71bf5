//! Runs OCI hooks (config.md "POSIX-platform Hooks") in sequence, with the container's state on
//! stdin.

use crate::sys::{check_no_nul, file, process as sys};
use shoal_protocol::{Failure, WithContext, describe, oci};
use std::ffi::CStr;
use std::fs::File;
use std::io::{self, Read, Seek};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, Stdio};

pub use shoal_protocol::oci::State;

/// The maximum amount of a failed hook's output to include in the error.
const OUTPUT_BYTES_MAX: u64 = 2048;

/// Rejects hooks that cannot run, such as those with a relative path or a non-positive timeout.
/// Errors name the field.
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
            let refuse =
                |reason| Failure::invalid(format!("reading hooks.{name}[{index}]"), reason);
            check(hook).map_err(refuse)?;
        }
    }
    Ok(())
}

fn check(hook: &oci::Hook) -> Result<(), String> {
    let path = &hook.path;
    if !path.starts_with('/') {
        return Err(format!(
            "path {path:?} is not absolute; it must start with /"
        ));
    }
    if let Some(timeout @ ..=0) = hook.timeout {
        return Err(format!("timeout {timeout} is not greater than zero"));
    }
    check_no_nul(hook.args.iter().chain(&hook.env).chain([path]))
}

/// Runs the hooks of type `name` in order, with `state` as JSON on stdin, and stops at the first
/// failure. The error identifies the hook and the cause. The caller must be single-threaded and
/// must not have a signal handler that reaps children.
pub fn run(name: &'static str, hooks: &[oci::Hook], state: &State) -> Result<(), Failure> {
    PreparedHooks::new(name, hooks, state)?.run()
}

/// Hooks whose files are already open, so that a seccomp filter has to allow little more than
/// starting a process.
pub(crate) struct PreparedHooks<'a> {
    name: &'static str,
    hooks: Vec<(&'a oci::Hook, HookStdio)>,
}

/// The standard streams of a hook. They are in-memory files instead of pipes, so that the runtime
/// is not blocked by a hook that ignores stdin or leaves a daemon running.
struct HookStdio {
    stdin: File,
    stdout: File,
    stderr: File,
    /// The handle for reading the hook's output.
    output: File,
}

impl<'a> PreparedHooks<'a> {
    /// Opens the files for the hooks of type `name`.
    pub(crate) fn new(
        name: &'static str,
        hooks: &'a [oci::Hook],
        state: &State,
    ) -> Result<Self, Failure> {
        let mut prepared = Vec::new();
        if !hooks.is_empty() {
            let json = serde_json::to_vec(state).expect("a state is plain data");
            for hook in hooks {
                let files =
                    HookStdio::new(&json).context(format_args!("preparing {name} hooks"))?;
                prepared.push((hook, files));
            }
        }
        Ok(Self {
            name,
            hooks: prepared,
        })
    }

    /// Runs the hooks in order and stops at the first failure.
    pub(crate) fn run(self) -> Result<(), Failure> {
        for (index, (hook, files)) in self.hooks.into_iter().enumerate() {
            let operation = format!("error running {} hook #{index}", self.name);
            run_one(hook, files)
                .unwrap_or_else(|error| Err(describe(&error)))
                .map_err(|reason| {
                    // The wording follows runc, because callers match it.
                    let message = format!("{}: {reason}", hook.path);
                    Failure::system(&operation, message)
                })?;
        }
        Ok(())
    }
}

impl HookStdio {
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

fn run_one(hook: &oci::Hook, files: HookStdio) -> io::Result<Result<(), String>> {
    let mut output = files.output;
    let mut command = Command::new(&hook.path);
    if let Some((first, rest)) = hook.args.split_first() {
        command.arg0(first).args(rest);
    }
    // As in runc and crun, a hook without a configured environment inherits the runtime's.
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
    let mut timed_out = false;
    if let Some(seconds) = hook.timeout {
        let timeout_ms = i32::try_from(seconds.saturating_mul(1000)).unwrap_or(i32::MAX);
        timed_out = !sys::readable(&sys::pidfd(pid)?, timeout_ms)?;
        if timed_out {
            child.kill()?;
        }
    }
    let status = child.wait()?;
    if status.success() && !timed_out {
        return Ok(Ok(()));
    }
    output.rewind()?;
    let mut bytes = Vec::new();
    output.take(OUTPUT_BYTES_MAX).read_to_end(&mut bytes)?;
    let output_text = String::from_utf8_lossy(&bytes).trim().replace('\n', "; ");
    let reason = match (timed_out, status.code(), status.signal()) {
        (true, _, _) => format!(
            "it took longer than its timeout of {} s and was killed",
            hook.timeout.unwrap_or(0)
        ),
        (false, Some(code), _) => format!("exit status {code}"),
        (false, None, signal) => describe_fatal_signal(signal.unwrap_or(0)),
    };
    Ok(Err(if output_text.is_empty() {
        reason
    } else {
        format!("{reason}: {output_text}")
    }))
}

/// Describes the signal that killed a hook. The description makes a seccomp kill recognizable.
fn describe_fatal_signal(signal: i32) -> String {
    // SAFETY: the string that strsignal(3) returns is valid until the next call, and this process
    // is single-threaded.
    let description = unsafe {
        let text = libc::strsignal(signal);
        if text.is_null() {
            String::new()
        } else {
            CStr::from_ptr(text).to_string_lossy().to_lowercase()
        }
    };
    format!("killed by signal {signal} ({description})")
}

#[cfg(test)]
mod tests;
