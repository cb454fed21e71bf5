//! The `delete` command: releases the resources of a stopped container. With `--force`, it kills a
//! running container first.

use super::ids;
use crate::args::ParsedArgs;
use crate::container::{Container, status_name};
use crate::context::Context;
use crate::error::CliError;
use crate::store::missing;
use shoal_protocol::oci::Status;
use shoal_protocol::{FailureCode, WithContext};
use shoal_runtime::sys::process;
use shoal_runtime::{hooks, sys};
use std::os::fd::AsFd;

/// If init has not exited this long after SIGKILL, it is assumed to be frozen.
const FROZEN_AFTER_MS: i32 = 500;
/// How long to wait for init to exit after SIGKILL.
const KILL_TIMEOUT_MS: i32 = 10_000;

pub fn run(context: &Context<'_>, parsed: &ParsedArgs) -> Result<u8, CliError> {
    let force = parsed.is_enabled("force");
    let mut result = Ok(0);
    for id in ids(context, parsed)? {
        if let Err(err) = delete_container(context, &id, force) {
            // Continue with the remaining containers. Return the last error and log the earlier
            // ones.
            if let Err(earlier) = std::mem::replace(&mut result, Err(err)) {
                context.log.error(&earlier.message);
            }
        }
    }
    result
}

fn delete_container(context: &Context<'_>, id: &str, force: bool) -> Result<(), CliError> {
    let container = match context.root.find(id) {
        Ok(_) => Container::find_locked(context, id),
        Err(failure) if failure.code == FailureCode::NotFound => {
            // A `create` that was killed before it wrote the record leaves a stale directory.
            // Remove it, unless a running `create` holds its lock.
            if let Ok(state_dir) = context.root.reserve(id) {
                state_dir.remove()?;
            }
            Err(missing(id).into())
        }
        Err(failure) => return Err(failure.into()),
    };
    let container = match container {
        // This includes a container that another command deleted while this one waited for the
        // lock.
        Err(err) if err.message.ends_with("does not exist") && force => return Ok(()),
        other => other?,
    };
    match container.status() {
        Status::Stopped => {}
        // The `create` command was killed, because it no longer holds the lock. The container
        // process never started, so init can be killed without `--force`.
        Status::Creating => kill_init(&container)?,
        _ if force => kill_init(&container)?,
        status => {
            return Err(format!(
                "cannot delete container {id} that is not stopped: {}",
                status_name(status)
            )
            .into());
        }
    }
    remove(context, &container)
}

/// Kills init and waits for it to exit.
fn kill_init(container: &Container) -> Result<(), CliError> {
    let Ok((_, pidfd)) = container.open_init_pidfd() else {
        return Ok(());
    };
    let operation = format!("killing container {:?}", container.record.id);
    match process::signal_pidfd(pidfd.as_fd(), libc::SIGKILL) {
        Err(error) if sys::has_errno(&error, libc::ESRCH) => return Ok(()),
        other => other.context(&operation)?,
    }
    container.thaw()?;
    if !process::readable(&pidfd, FROZEN_AFTER_MS).context(&operation)? {
        // Init may be frozen in another cgroup. Moving it back to the container's cgroup lets it
        // exit. Ignore errors, because it may have exited already.
        if let (Some((driver, path)), Some(init)) =
            (container.cgroup_location(), &container.record.init)
        {
            drop(driver.attach(path, init.pid));
        }
        if !process::readable(&pidfd, KILL_TIMEOUT_MS).context(&operation)? {
            return Err("container init still running".into());
        }
    }
    Ok(())
}

/// Removes the cgroup and state of a stopped container, and runs its poststop hooks.
pub fn remove(context: &Context<'_>, container: &Container) -> Result<(), CliError> {
    if let Some((driver, path)) = container.cgroup_location() {
        driver.remove(path)?;
    }
    if let Some(scope) = container.scope()
        && let Err(failure) = scope.stop()
    {
        // Only warn: the processes and the cgroup are gone, so systemd stops the scope anyway.
        context.log.warning(&failure.to_string());
    }
    if let Some(resctrl) = &container.record.resctrl {
        resctrl.remove()?;
    }
    container.state_dir.remove()?;
    let record = &container.record;
    // The container is already deleted, so a failed hook is only a warning (runtime.md "Lifecycle",
    // step 13).
    if let Err(failure) = hooks::run("poststop", &record.poststop, &record.state(Status::Stopped)) {
        context.log.warning(&failure.to_string());
    }
    Ok(())
}
