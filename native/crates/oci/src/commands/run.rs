//! `create` and `run`: a container from a bundle.

use super::delete::remove;
use super::start::{poststart, unstartable};
use crate::args::Parsed;
use crate::cloned_binary;
use crate::container::Container;
use crate::context::Context;
use crate::create::{self, Request};
use crate::error::CliError;
use crate::foreground::ForegroundWait;
use crate::terminal::Terminal;
use shoal_protocol::Doing;
use shoal_protocol::oci::Status;
use shoal_runtime::channel::Agent;
use shoal_runtime::lookup::REFUSED;
use shoal_runtime::sys::process;
use std::os::fd::AsFd;

/// `create`: up to the waiting init.
pub fn create(context: &Context<'_>, parsed: &Parsed) -> Result<u8, CliError> {
    cloned_binary::ensure(context)?;
    let request = Request::read(parsed, true)?;
    create::make(context, &request).map_err(|stop| failed(context, "create", stop))?;
    Ok(0)
}

/// `run`: creates, starts, and unless detached waits and removes.
pub fn run(context: &Context<'_>, parsed: &Parsed) -> Result<u8, CliError> {
    cloned_binary::ensure(context)?;
    run_sealed(context, parsed).map_err(|stop| failed(context, "run", stop))
}

fn run_sealed(context: &Context<'_>, parsed: &Parsed) -> Result<u8, CliError> {
    let request = Request::read(parsed, false)?;
    let watch = if request.detach {
        None
    } else {
        if !parsed.on("no-subreaper") {
            process::become_subreaper().doing("becoming a subreaper")?;
        }
        Some(ForegroundWait::begin()?)
    };
    let made = create::make(context, &request)?;
    let (init, console, notifying) = (made.init, made.console, made.notifying);
    let container = Container::new(made.state_dir, made.record);
    let (pid, kept) = (init.pid, parsed.on("keep"));
    let go = || -> Result<u8, CliError> {
        let pidfd = init.pidfd.try_clone().doing("keeping init's descriptor")?;
        let mut terminal = console
            .map(|console| Terminal::receive(console.as_fd()))
            .transpose()?;
        let state = container.record.state(Status::Created);
        let agent = notifying.as_ref().map(|seccomp| Agent {
            seccomp,
            state: &state,
        });
        init.start_with(agent).map_err(|failed| {
            // runc's init has nobody left to tell but the program's standard error, where scripts look for this one line.
            if failed.failure.doing.starts_with(REFUSED) {
                return CliError::bare(failed.failure.to_string());
            }
            unstartable(failed)
        })?;
        context
            .log
            .debug(|| "init: closing the pipe to signal completion: the program runs".to_owned());
        container.state_dir.unlock();
        poststart(&container)?;
        match &watch {
            Some(watch) => Ok(watch.wait(pid, pidfd.as_fd(), terminal.as_mut())?),
            None => Ok(0),
        }
    };
    let gone = go();
    match &gone {
        Ok(_) if request.detach || kept => return gone,
        Ok(_) => {}
        Err(_) => {
            // By its descriptor's word: a child that has been waited for leaves a number that may be another's.
            if container.record.living_init().is_some() {
                drop(process::signal(pid, libc::SIGKILL));
            }
            drop(process::wait(pid, 0));
        }
    }
    container.state_dir.lock()?;
    // Another command may have deleted it meanwhile.
    if container.state_dir.exists() {
        remove(context, &container)?;
    }
    gone
}

fn failed(context: &Context<'_>, command: &str, stop: CliError) -> CliError {
    if stop.bare {
        return stop;
    }
    CliError {
        message: format!("{} {command} failed: {}", context.name, stop.message),
        ..stop
    }
}
