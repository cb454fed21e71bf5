//! The `start` command: lets the waiting init process of a created container continue.

use crate::args::ParsedArgs;
use crate::container::{Container, status_name};
use crate::context::Context;
use crate::error::CliError;
use crate::store::START_SOCKET;
use shoal_protocol::WithContext;
use shoal_protocol::oci::Status;
use shoal_runtime::channel::{Agent, Listener};
use shoal_runtime::lookup::StartError;
use shoal_runtime::sys::process;
use shoal_runtime::{create, hooks};
use shoal_seccomp::Program;
use std::os::fd::AsFd;

pub fn run(context: &Context<'_>, parsed: &ParsedArgs) -> Result<u8, CliError> {
    let container = Container::find_locked(context, &parsed.operands[0])?;
    match container.status() {
        Status::Created => {}
        Status::Stopped => return Err("cannot start a container that has stopped".into()),
        Status::Running => return Err("cannot start an already running container".into()),
        status => {
            return Err(format!(
                "cannot start a container in the {} state",
                status_name(status)
            )
            .into());
        }
    }
    release_init(&container)?;
    poststart(&container)?;
    Ok(0)
}

/// Tells init to execute the container's command. If the seccomp filter uses notifications, its
/// listener is passed to the seccomp agent.
fn release_init(container: &Container) -> Result<(), CliError> {
    let saved_config = match container.record.filtered {
        true => Some(container.state_dir.read_for_exec(true)?),
        false => None,
    };
    let seccomp = saved_config.as_ref().and_then(|(spec, filter)| {
        let notifies = filter.as_ref().is_some_and(Program::notifies);
        spec.linux.seccomp.as_ref().filter(|_| notifies)
    });
    let state = container.record.state(Status::Created);
    let init = container
        .running_init()
        .map_err(|_| CliError::new("cannot start a container that has stopped"))?;
    let pidfd = process::pidfd(init.pid).context("opening a pidfd for the container's init")?;
    let listener = seccomp.map(|seccomp| Listener {
        pid: init.pid,
        pidfd: pidfd.as_fd(),
        agent: Agent {
            seccomp,
            state: &state,
        },
    });
    create::start_by_socket(container.state_dir.dir(), START_SOCKET, listener.as_ref())
        .map_err(to_start_error)
}

/// Converts a start failure to a CLI error. As in runc, the exit code is the generic failure code.
pub fn to_start_error(start_error: StartError) -> CliError {
    CliError::new(format!(
        "unable to start container process: {}",
        start_error.failure
    ))
}

/// Runs the poststart hooks. If a hook fails, the container is killed (runtime.md "Lifecycle", step
/// 9).
pub fn poststart(container: &Container) -> Result<(), CliError> {
    let state = container.record.state(Status::Running);
    let Err(failure) = hooks::run("poststart", &container.record.poststart, &state) else {
        return Ok(());
    };
    if let Ok((_, pidfd)) = container.open_init_pidfd() {
        // Ignore errors, because init may have exited already.
        drop(process::signal_pidfd(pidfd.as_fd(), libc::SIGKILL));
    }
    Err(failure.into())
}
