//! The last steps of every process in a container, its first or a later one: from a finished surrounding to the program itself.

use crate::caps::{self, Masks};
use crate::channel::{self, InitMessage};
use crate::hooks::Prepared;
use crate::labels::Labels;
use crate::lookup::{self, StartError};
use crate::streams::{self, Stdio};
use crate::sys::{self, Kernel, file, process};
use crate::{environment, rlimits, scheduling};
use shoal_protocol::{Doing, Failure, oci};
use shoal_seccomp::Program as Filter;
use std::ffi::CString;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd};

/// The file mode creation mask of a program whose configuration names none.
const UMASK_DEFAULT: u32 = 0o022;

/// The program that a process is to become.
pub(crate) struct Program<'a> {
    pub process: &'a oci::Process,
    pub caps: Masks,
    pub personality: Option<&'a oci::Personality>,
    pub stdio: &'a Stdio,
    /// A stdin for streams that have none.
    pub null: Option<&'a OwnedFd>,
    pub preserve_fds: u32,
    /// Limits are the parent's to set: in a user namespace nobody may raise them.
    pub limits_are_set: bool,
    pub seccomp: Option<&'a Filter>,
    /// The parent, which forwards the filter's listener.
    pub channel: BorrowedFd<'a>,
    pub labels: &'a Labels,
    /// The name of the session keyring; None to keep the parent's.
    pub keyring: Option<&'a str>,
    pub memory_policy: Option<&'a oci::MemoryPolicy>,
    /// Further groups are those of its parent, and not the configuration's.
    pub keep_groups: bool,
}

/// A program that is only to be executed: all that privilege is needed for has been done.
pub(crate) struct PreparedProgram<'a> {
    name: &'a str,
    path: CString,
    args: Vec<CString>,
    env: Vec<CString>,
}

/// The result of steps that end in exec: they return only with the reason why there is no program.
pub(crate) type NoReturn = Result<std::convert::Infallible, StartError>;

/// Becomes the program's user, in its directory and with its streams, and looks the program up.
pub(crate) fn prepare<'a>(program: &Program<'a>) -> Result<PreparedProgram<'a>, StartError> {
    let process = program.process;
    let Some(name) = process.args.first() else {
        return Err(Failure::invalid(
            "reading process.args",
            "it is empty; give the command to run",
        )
        .into());
    };
    assume(program)?;
    let path = lookup::find(name, &process.env)?;
    let env = environment::complete(&process.env, process.user.uid);
    let text = |text| sys::c_string(text).map_err(|error| lookup::start_error(name, &error));
    Ok(PreparedProgram {
        name,
        path: text(&path)?,
        args: process.args.iter().map(text).collect::<Result<_, _>>()?,
        env: env.iter().map(text).collect::<Result<_, _>>()?,
    })
}

/// Gives up what the program is not to have, and becomes it. `hooks` run last, with the program's own user, privilege and filter: they
/// are of the container's files.
pub(crate) fn execute(
    program: &Program<'_>,
    ready: &PreparedProgram<'_>,
    hooks: Option<Prepared<'_>>,
) -> NoReturn {
    release(program)?;
    confine(program)?;
    hooks.map_or(Ok(()), Prepared::run)?;
    let error = process::exec(&ready.path, &ready.args, &ready.env);
    Err(lookup::refused(ready.name, &error))
}

/// Becomes the user, with all that needs privilege done before.
fn assume(program: &Program<'_>) -> Result<(), Failure> {
    let process = program.process;
    let user = &process.user;
    scheduling::apply(process, program.personality)?;
    if let Some(policy) = program.memory_policy {
        scheduling::apply_memory_policy(policy)?;
    }
    program.labels.apply(&Kernel)?;
    if let Some(name) = program.keyring {
        // Not having keys in the kernel, or the quota used up, leaves nothing of ours to inherit.
        drop(process::join_session_keyring(name));
    }
    if !program.limits_are_set {
        rlimits::apply_to(0, &process.rlimits)?;
    }
    streams::put(program.stdio, program.null)?;
    let terminal = matches!(program.stdio, Stdio::Terminal { .. });
    if user.uid != 0 {
        streams::give(user.uid, user.gid, terminal)?;
    }
    let cwd = if process.cwd.is_empty() {
        "/"
    } else {
        &process.cwd
    };
    let entering = format!("entering working directory {cwd:?}");
    // Root may enter what the user may not, and the other way round (a user's own directory on a network file system).
    let entered = match rustix::process::chdir(cwd) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => false,
        other => {
            other.doing(&entering)?;
            true
        }
    };
    caps::drop_bounding(&program.caps).doing("dropping the bounding set")?;
    let groups = (!program.keep_groups).then_some(&user.additional_gids[..]);
    process::set_identity(user.uid, user.gid, groups)
        .doing(format_args!("becoming user {}:{}", user.uid, user.gid))?;
    if !entered {
        rustix::process::chdir(cwd).doing(&entering)?;
    }
    let dir = process::working_dir().doing("reading the working directory")?;
    if !dir.starts_with(b"/") {
        return Err(Failure::invalid(
            entering,
            "it is outside the container's root; choose another",
        ));
    }
    process::set_umask(user.umask.unwrap_or(UMASK_DEFAULT));
    Ok(())
}

/// Lets go of everything that was only for the way here.
fn release(program: &Program<'_>) -> Result<(), Failure> {
    streams::close_rest(program.preserve_fds)?;
    process::die_with_parent(0).doing("unbinding the process from its parent")?;
    process::reset_signals().doing("resetting signals")
}

/// Gives up privilege. A filter comes as late as it can, so that it need allow little of ours: after everything with no_new_privs, else while
/// CAP_SYS_ADMIN is still there, with only capset(2) and prctl(2) left to do.
fn confine(program: &Program<'_>) -> Result<(), Failure> {
    let filter = || {
        let Some(filter) = program.seccomp else {
            return Ok(());
        };
        match shoal_seccomp::load(filter).doing("loading linux.seccomp")? {
            Some(listener) => tell_of(&listener, program.channel),
            None => Ok(()),
        }
    };
    let set_caps = || caps::set(&program.caps).doing("setting capabilities");
    if program.process.no_new_privileges {
        set_caps()?;
        rustix::thread::set_no_new_privs(true).doing("setting no_new_privs")?;
        return filter();
    }
    if program.seccomp.is_some() {
        caps::raise().doing("setting capabilities")?;
        filter()?;
    }
    set_caps()
}

/// Lets the parent take the filter's listener, before exec closes it. Only read(2) and write(2) from here: the filter judges already.
fn tell_of(listener: &OwnedFd, channel: BorrowedFd<'_>) -> Result<(), Failure> {
    let number = listener.as_raw_fd();
    let report = channel::encode(&InitMessage::Listening { number });
    let mut answer = [0u8; 8];
    let told = file::write(channel, &report).and_then(|()| file::read(channel, &mut answer));
    match told.doing("telling of the filter's listener")? {
        0 => process::exit_now(1),
        _ => Ok(()),
    }
}
