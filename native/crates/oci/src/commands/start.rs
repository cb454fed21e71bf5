//! `start`: releases the waiting init of a created container.

use crate::args::Parsed;
use crate::container::{Container, status_word};
use crate::context::Context;
use crate::error::CliError;
use crate::store::START_SOCKET;
use shoal_protocol::Doing;
use shoal_protocol::oci::Status;
use shoal_runtime::channel::{Agent, Listener};
use shoal_runtime::lookup::StartError;
use shoal_runtime::sys::process;
use shoal_runtime::{create, hooks};
use shoal_seccomp::Program;
use std::os::fd::AsFd;

pub fn run(context: &Context<'_>, parsed: &Parsed) -> Result<u8, CliError> {
    let container = Container::find_locked(context, &parsed.operands[0])?;
    match container.status() {
        Status::Created => {}
        Status::Stopped => return Err("cannot start a container that has stopped".into()),
        Status::Running => return Err("cannot start an already running container".into()),
        status => {
            return Err(format!(
                "cannot start a container in the {} state",
                status_word(status)
            )
            .into());
        }
    }
    release(&container)?;
    poststart(&container)?;
    Ok(0)
}

/// Lets init become the program. A filter that notifies needs its agent told.
fn release(container: &Container) -> Result<(), CliError> {
    let kept = match container.record.filtered {
        true => Some(container.state_dir.for_exec(true)?),
        false => None,
    };
    let seccomp = kept.as_ref().and_then(|(spec, filter)| {
        let notifies = filter.as_ref().is_some_and(Program::notifies);
        spec.linux.seccomp.as_ref().filter(|_| notifies)
    });
    let state = container.record.state(Status::Created);
    let init = container
        .living_init()
        .map_err(|_| CliError::new("cannot start a container that has stopped"))?;
    let pidfd = process::pidfd(init.pid).doing("reaching the container's init")?;
    let listener = seccomp.map(|seccomp| Listener {
        pid: init.pid,
        pidfd: pidfd.as_fd(),
        agent: Agent {
            seccomp,
            state: &state,
        },
    });
    create::start_by_socket(container.state_dir.dir(), START_SOCKET, listener.as_ref())
        .map_err(unstartable)
}

/// A program that could not be started: the message for the user; the exit code stays an ordinary failure's, as runc's does.
pub fn unstartable(failed: StartError) -> CliError {
    CliError::new(format!(
        "unable to start container process: {}",
        failed.failure
    ))
}

/// Runs the poststart hooks; one that fails ends the container (runtime.md "Lifecycle", step 9).
pub fn poststart(container: &Container) -> Result<(), CliError> {
    let state = container.record.state(Status::Running);
    let Err(failure) = hooks::run("poststart", &container.record.poststart, &state) else {
        return Ok(());
    };
    if let Ok((_, pinned)) = container.pin_init() {
        // It may have ended by itself.
        drop(process::signal_pidfd(pinned.as_fd(), libc::SIGKILL));
    }
    Err(failure.into())
}
