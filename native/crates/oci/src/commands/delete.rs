//! `delete`: removes what a container that has ended still holds; with `--force` it ends it first.

use super::ids;
use crate::args::Parsed;
use crate::container::{Container, status_word};
use crate::context::Context;
use crate::error::CliError;
use crate::store::missing;
use shoal_protocol::oci::Status;
use shoal_protocol::{Doing, FailureCode};
use shoal_runtime::sys::process;
use shoal_runtime::{hooks, sys};
use std::os::fd::AsFd;

/// After how long a killed init is taken to be frozen.
const FROZEN_AFTER_MS: i32 = 500;
/// How long a killed init may take to be gone.
const KILL_TIMEOUT_MS: i32 = 10_000;

pub fn run(context: &Context<'_>, parsed: &Parsed) -> Result<u8, CliError> {
    let force = parsed.on("force");
    let mut last = Ok(0);
    for id in ids(context, parsed)? {
        if let Err(stop) = one(context, &id, force) {
            // The others are deleted all the same.
            if let Err(earlier) = std::mem::replace(&mut last, Err(stop)) {
                context.log.error(&earlier.message);
            }
        }
    }
    last
}

fn one(context: &Context<'_>, id: &str, force: bool) -> Result<(), CliError> {
    let container = match context.root.find(id) {
        Ok(_) => Container::find_locked(context, id),
        Err(failure) if failure.code == FailureCode::NotFound => {
            // A creator that was killed before it wrote the record leaves a directory; one that works on it holds the lock.
            if let Ok(state_dir) = context.root.reserve(id) {
                state_dir.remove()?;
            }
            Err(missing(id).into())
        }
        Err(failure) => return Err(failure.into()),
    };
    let container = match container {
        // Also one that another command has deleted while this one waited.
        Err(stop) if stop.message.ends_with("does not exist") && force => return Ok(()),
        other => other?,
    };
    match container.status() {
        Status::Stopped => {}
        // A creation whose process was killed is nobody's: there is no init to lose.
        Status::Creating => end(&container)?,
        _ if force => end(&container)?,
        status => {
            return Err(format!(
                "cannot delete container {id} that is not stopped: {}",
                status_word(status)
            )
            .into());
        }
    }
    remove(context, &container)
}

/// Kills init and waits until it is gone.
fn end(container: &Container) -> Result<(), CliError> {
    let Ok((_, pinned)) = container.pin_init() else {
        return Ok(());
    };
    let killing = format!("killing container {:?}", container.record.id);
    match process::signal_pidfd(pinned.as_fd(), libc::SIGKILL) {
        Err(error) if sys::is(&error, libc::ESRCH) => return Ok(()),
        other => other.doing(&killing)?,
    }
    container.thaw()?;
    if !process::readable(&pinned, FROZEN_AFTER_MS).doing(&killing)? {
        // Frozen in a group that is not the container's: in its own it goes on, and ends. It may have ended meanwhile.
        if let (Some((driver, path)), Some(init)) = (container.group(), &container.record.init) {
            drop(driver.attach(path, init.pid));
        }
        if !process::readable(&pinned, KILL_TIMEOUT_MS).doing(&killing)? {
            return Err("container init still running".into());
        }
    }
    Ok(())
}

/// Removes group and state of a container that has ended, and runs its poststop hooks.
pub fn remove(context: &Context<'_>, container: &Container) -> Result<(), CliError> {
    if let Some((driver, path)) = container.group() {
        driver.remove(path)?;
    }
    if let Some(scope) = container.scope()
        && let Err(failure) = scope.stop()
    {
        // Its processes and its group are gone, which is what ends a scope, too.
        context.log.warning(&failure.to_string());
    }
    if let Some(resctrl) = &container.record.resctrl {
        resctrl.remove()?;
    }
    container.state_dir.remove()?;
    let record = &container.record;
    // The container is gone already; a hook that fails changes nothing (runtime.md "Lifecycle", step 13).
    if let Err(failure) = hooks::run("poststop", &record.poststop, &record.state(Status::Stopped)) {
        context.log.warning(&failure.to_string());
    }
    Ok(())
}
