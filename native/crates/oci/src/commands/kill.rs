//! The `kill` command: sends a signal to a container's init process, or to all of its processes.

use super::ids;
use crate::args::ParsedArgs;
use crate::container::Container;
use crate::context::Context;
use crate::error::CliError;
use shoal_protocol::WithContext;
use shoal_runtime::signals;
use shoal_runtime::sys::{self, process};
use std::os::fd::AsFd;

pub fn run(context: &Context<'_>, parsed: &ParsedArgs) -> Result<u8, CliError> {
    let (mut targets, mut signal_name) = (parsed.clone(), "SIGTERM".to_owned());
    if targets.operands.len() > 1 {
        signal_name = targets.operands.remove(1);
    }
    let signal = parse_signal(&signal_name)?;
    for id in ids(context, &targets)? {
        let container = Container::find(context, &id)?;
        signal_container(&container, signal, parsed.is_enabled("all"))?;
    }
    Ok(0)
}

/// Parses a signal name or number. Signal 0 only checks whether init exists.
fn parse_signal(signal_name: &str) -> Result<i32, CliError> {
    if signal_name == "0" {
        return Ok(0);
    }
    signals::number(signal_name)
        .ok_or_else(|| CliError::new(format!("unknown signal {signal_name:?}")))
}

fn signal_container(container: &Container, signal: i32, all: bool) -> Result<(), CliError> {
    let is_sigkill = signal == libc::SIGKILL;
    let shares_pid_namespace = !container.record.own_pid_namespace;
    let pidfd = match container.open_init_pidfd() {
        Ok((_, pidfd)) => pidfd,
        // If the container has no PID namespace of its own, its processes can outlive init.
        Err(_) if all || (is_sigkill && shares_pid_namespace && has_processes(container)) => {
            return signal_all(container, signal);
        }
        Err(err) => return Err(err),
    };
    if all || (is_sigkill && shares_pid_namespace) {
        signal_all(container, signal)?;
    }
    match process::signal_pidfd(pidfd.as_fd(), signal) {
        Err(error) if sys::has_errno(&error, libc::ESRCH) => {
            if all || (is_sigkill && shares_pid_namespace) {
                return Ok(());
            }
            return Err("container not running".into());
        }
        other => other.context(format_args!(
            "signalling container {:?}",
            container.record.id
        ))?,
    }
    if is_sigkill {
        Ok(container.thaw()?)
    } else {
        Ok(())
    }
}

fn has_processes(container: &Container) -> bool {
    container
        .cgroup_location()
        .is_some_and(|(driver, path)| !driver.pids(path).is_empty())
}

fn signal_all(container: &Container, signal: i32) -> Result<(), CliError> {
    if let Some((driver, path)) = container.cgroup_location() {
        driver.kill_all(path, signal)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
