//! The `create` and `run` commands: create a container from a bundle.

use super::delete::remove;
use super::start::{poststart, to_start_error};
use crate::args::ParsedArgs;
use crate::cloned_binary;
use crate::container::Container;
use crate::context::Context;
use crate::create::{self, Request};
use crate::error::CliError;
use crate::foreground::ForegroundWait;
use crate::terminal::Terminal;
use shoal_protocol::WithContext;
use shoal_protocol::oci::Status;
use shoal_runtime::channel::Agent;
use shoal_runtime::lookup::EXEC_ERROR_PREFIX;
use shoal_runtime::sys::process;
use std::os::fd::AsFd;

/// Creates a container and leaves its init process waiting for `start`.
pub fn create(context: &Context<'_>, parsed: &ParsedArgs) -> Result<u8, CliError> {
    cloned_binary::ensure(context)?;
    let request = Request::read(parsed, true)?;
    create::create_container(context, &request)
        .map_err(|err| with_command_prefix(context, "create", err))?;
    Ok(0)
}

/// Creates and starts a container. Unless detached, also waits for it to exit and removes it.
pub fn run(context: &Context<'_>, parsed: &ParsedArgs) -> Result<u8, CliError> {
    cloned_binary::ensure(context)?;
    run_container(context, parsed).map_err(|err| with_command_prefix(context, "run", err))
}

fn run_container(context: &Context<'_>, parsed: &ParsedArgs) -> Result<u8, CliError> {
    let request = Request::read(parsed, false)?;
    let foreground = if request.detach {
        None
    } else {
        if !parsed.is_enabled("no-subreaper") {
            process::become_subreaper().context("becoming a subreaper")?;
        }
        Some(ForegroundWait::begin()?)
    };
    let created = create::create_container(context, &request)?;
    let (init, console, notify_config) = (created.init, created.console, created.notify_config);
    let container = Container::new(created.state_dir, created.record);
    let (pid, keep) = (init.pid, parsed.is_enabled("keep"));
    let start_and_wait = || -> Result<u8, CliError> {
        let pidfd = init
            .pidfd
            .try_clone()
            .context("duplicating the pidfd of init")?;
        let mut terminal = console
            .map(|console| Terminal::receive(console.as_fd()))
            .transpose()?;
        let state = container.record.state(Status::Created);
        let agent = notify_config.as_ref().map(|seccomp| Agent {
            seccomp,
            state: &state,
        });
        init.start_with(agent).map_err(|start_error| {
            // runc's init writes this error directly to the container's standard error, and scripts
            // match the exact line, so print it without a prefix.
            if start_error.failure.operation.starts_with(EXEC_ERROR_PREFIX) {
                return CliError::unprefixed(start_error.failure.to_string());
            }
            to_start_error(start_error)
        })?;
        context
            .log
            .debug(|| "init: closing the pipe to signal completion: the program runs".to_owned());
        container.state_dir.unlock();
        poststart(&container)?;
        match &foreground {
            Some(foreground) => Ok(foreground.wait(pid, pidfd.as_fd(), terminal.as_mut())?),
            None => Ok(0),
        }
    };
    let result = start_and_wait();
    match &result {
        Ok(_) if request.detach || keep => return result,
        Ok(_) => {}
        Err(_) => {
            // Check that init is still alive first. If it has already been reaped, its PID may have
            // been reused.
            if container.record.running_init().is_some() {
                drop(process::signal(pid, libc::SIGKILL));
            }
            drop(process::wait(pid, 0));
        }
    }
    container.state_dir.lock()?;
    // Another command may have deleted the container in the meantime.
    if container.state_dir.exists() {
        remove(context, &container)?;
    }
    result
}

fn with_command_prefix(context: &Context<'_>, command: &str, err: CliError) -> CliError {
    if err.unprefixed {
        return err;
    }
    CliError {
        message: format!("{} {command} failed: {}", context.name, err.message),
        ..err
    }
}
