//! The final steps for both init and exec processes: switching user, dropping privileges and
//! executing the command.

use crate::caps::{self, Masks};
use crate::channel::{self, InitMessage};
use crate::hooks::PreparedHooks;
use crate::labels::Labels;
use crate::lookup::{self, StartError};
use crate::streams::{self, Stdio};
use crate::sys::{self, Kernel, file, process};
use crate::{environment, rlimits, scheduling};
use shoal_protocol::{Failure, WithContext, oci};
use shoal_seccomp::Program as Filter;
use std::ffi::CString;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd};

/// The umask that is used if the configuration sets none.
const UMASK_DEFAULT: u32 = 0o022;

/// The command that a process will execute, and its settings.
pub(crate) struct Program<'a> {
    pub process: &'a oci::Process,
    pub caps: Masks,
    pub personality: Option<&'a oci::Personality>,
    pub stdio: &'a Stdio,
    /// /dev/null, for a process that has no stdin.
    pub null: Option<&'a OwnedFd>,
    pub preserve_fds: u32,
    /// Whether the parent sets the rlimits, because a process in a user namespace cannot raise
    /// them.
    pub parent_sets_rlimits: bool,
    pub seccomp: Option<&'a Filter>,
    /// The channel to the parent, which forwards the seccomp listener.
    pub channel: BorrowedFd<'a>,
    pub labels: &'a Labels,
    /// The name of the session keyring, or `None` to keep the parent's keyring.
    pub keyring: Option<&'a str>,
    pub memory_policy: Option<&'a oci::MemoryPolicy>,
    /// Whether to keep the parent's supplementary groups instead of using the configured ones.
    pub keep_groups: bool,
    /// Whether the command runs below a `reaper`.
    pub has_reaper: bool,
}

/// A command that is ready to execute. All privileged setup is complete.
pub(crate) struct PreparedProgram<'a> {
    name: &'a str,
    path: CString,
    args: Vec<CString>,
    env: Vec<CString>,
}

/// The result of a function that ends in exec, and therefore returns only on failure.
pub(crate) type NoReturn = Result<std::convert::Infallible, StartError>;

/// Switches to the configured user, working directory and standard streams, and resolves the
/// executable.
pub(crate) fn prepare<'a>(program: &Program<'a>) -> Result<PreparedProgram<'a>, StartError> {
    let process = program.process;
    let Some(name) = process.args.first() else {
        return Err(Failure::invalid(
            "reading process.args",
            "the list is empty; specify the command to run",
        )
        .into());
    };
    switch_user(program)?;
    let path = lookup::find(name, &process.env)?;
    let env = environment::complete(&process.env, process.user.uid);
    let to_c_string =
        |to_c_string| sys::c_string(to_c_string).map_err(|error| lookup::start_error(name, &error));
    Ok(PreparedProgram {
        name,
        path: to_c_string(&path)?,
        args: process
            .args
            .iter()
            .map(to_c_string)
            .collect::<Result<_, _>>()?,
        env: env.iter().map(to_c_string).collect::<Result<_, _>>()?,
    })
}

/// Drops the remaining privileges and executes the command. `hooks` run just before exec, with the
/// container's user, capabilities and seccomp filter, because their executables come from the
/// container.
pub(crate) fn execute(
    program: &Program<'_>,
    ready: &PreparedProgram<'_>,
    hooks: Option<PreparedHooks<'_>>,
) -> NoReturn {
    clean_up(program)?;
    drop_privileges(program)?;
    hooks.map_or(Ok(()), PreparedHooks::run)?;
    if program.has_reaper {
        crate::reaper::fork();
    }
    let error = process::exec(&ready.path, &ready.args, &ready.env);
    Err(lookup::exec_error(ready.name, &error))
}

/// Performs the setup that needs privileges, and then switches to the configured user.
fn switch_user(program: &Program<'_>) -> Result<(), Failure> {
    let process = program.process;
    let user = &process.user;
    scheduling::apply(process, program.personality)?;
    if let Some(policy) = program.memory_policy {
        scheduling::apply_memory_policy(policy)?;
    }
    program.labels.apply(&Kernel)?;
    if let Some(name) = program.keyring {
        // Ignore errors. If the kernel has no keyring support or the quota is exhausted, there are
        // no keys of ours to inherit.
        drop(process::join_session_keyring(name));
    }
    if !program.parent_sets_rlimits {
        rlimits::apply_to(0, &process.rlimits)?;
    }
    streams::install(program.stdio, program.null)?;
    let terminal = matches!(program.stdio, Stdio::Terminal { .. });
    if user.uid != 0 {
        streams::set_owner(user.uid, user.gid, terminal)?;
    }
    let cwd = if process.cwd.is_empty() {
        "/"
    } else {
        &process.cwd
    };
    let operation = format!("entering working directory {cwd:?}");
    // Try as root first and as the user afterwards. Either may be the only one with access, for
    // example to a user's directory on a network filesystem.
    let entered = match rustix::process::chdir(cwd) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => false,
        other => {
            other.context(&operation)?;
            true
        }
    };
    caps::drop_bounding(&program.caps).context("dropping the bounding set")?;
    let groups = (!program.keep_groups).then_some(&user.additional_gids[..]);
    process::set_identity(user.uid, user.gid, groups)
        .context(format_args!("becoming user {}:{}", user.uid, user.gid))?;
    if !entered {
        rustix::process::chdir(cwd).context(&operation)?;
    }
    let dir = process::working_dir().context("reading the working directory")?;
    if !dir.starts_with(b"/") {
        return Err(Failure::invalid(
            operation,
            "it is outside the container's root; choose another directory",
        ));
    }
    process::set_umask(user.umask.unwrap_or(UMASK_DEFAULT));
    Ok(())
}

/// Closes the descriptors and resets the signal settings that were needed only for setup.
fn clean_up(program: &Program<'_>) -> Result<(), Failure> {
    streams::set_close_on_exec_for_others(program.preserve_fds)?;
    process::set_parent_death_signal(0).context("clearing the parent-death signal")?;
    process::reset_signals().context("resetting signals")
}

/// Drops privileges and loads the seccomp filter as late as possible, so that the filter has to
/// allow few of the runtime's system calls. With no_new_privs, the filter is loaded last. Otherwise
/// it is loaded while CAP_SYS_ADMIN is still held, and only capset(2) and prctl(2) follow.
fn drop_privileges(program: &Program<'_>) -> Result<(), Failure> {
    let filter = || {
        let Some(filter) = program.seccomp else {
            return Ok(());
        };
        match shoal_seccomp::load(filter).context("loading linux.seccomp")? {
            Some(listener) => send_listener(&listener, program.channel),
            None => Ok(()),
        }
    };
    let set_caps = || caps::set(&program.caps).context("setting capabilities");
    if program.process.no_new_privileges {
        set_caps()?;
        rustix::thread::set_no_new_privs(true).context("setting no_new_privs")?;
        return filter();
    }
    if program.seccomp.is_some() {
        caps::raise().context("setting capabilities")?;
        filter()?;
    }
    set_caps()
}

/// Lets the parent take the seccomp listener before exec closes it. The filter is already active,
/// so this uses only read(2) and write(2).
fn send_listener(listener: &OwnedFd, channel: BorrowedFd<'_>) -> Result<(), Failure> {
    let number = listener.as_raw_fd();
    let report = channel::encode(&InitMessage::Listening { number });
    let mut reply = [0u8; 8];
    let result = file::write(channel, &report).and_then(|()| file::read(channel, &mut reply));
    match result.context("sending the seccomp listener to the parent")? {
        0 => process::exit_now(1),
        _ => Ok(()),
    }
}
