//! `kill`: a signal to a container's first process, or to every process of it.

use super::ids;
use crate::args::Parsed;
use crate::container::Container;
use crate::context::Context;
use crate::error::CliError;
use shoal_protocol::Doing;
use shoal_runtime::signals;
use shoal_runtime::sys::{self, process};
use std::os::fd::AsFd;

pub fn run(context: &Context<'_>, parsed: &Parsed) -> Result<u8, CliError> {
    let (mut targets, mut word) = (parsed.clone(), "SIGTERM".to_owned());
    if targets.operands.len() > 1 {
        word = targets.operands.remove(1);
    }
    let signal = number(&word)?;
    for id in ids(context, &targets)? {
        let container = Container::find(context, &id)?;
        one(&container, signal, parsed.on("all"))?;
    }
    Ok(0)
}

/// A signal by name or number; 0 asks whether init is there.
fn number(word: &str) -> Result<i32, CliError> {
    if word == "0" {
        return Ok(0);
    }
    signals::number(word).ok_or_else(|| CliError::new(format!("unknown signal {word:?}")))
}

fn one(container: &Container, signal: i32, all: bool) -> Result<(), CliError> {
    let kill = signal == libc::SIGKILL;
    let shared = !container.record.own_pid_namespace;
    let pinned = match container.pin_init() {
        Ok((_, pinned)) => pinned,
        // Without a pid namespace of its own, a container's processes outlive its first.
        Err(_) if all || (kill && shared && has_processes(container)) => {
            return everyone(container, signal);
        }
        Err(stop) => return Err(stop),
    };
    if all || (kill && shared) {
        everyone(container, signal)?;
    }
    match process::signal_pidfd(pinned.as_fd(), signal) {
        Err(error) if sys::is(&error, libc::ESRCH) => {
            if all || (kill && shared) {
                return Ok(());
            }
            return Err("container not running".into());
        }
        other => other.doing(format_args!(
            "signalling container {:?}",
            container.record.id
        ))?,
    }
    if kill { Ok(container.thaw()?) } else { Ok(()) }
}

fn has_processes(container: &Container) -> bool {
    container
        .group()
        .is_some_and(|(driver, path)| !driver.pids(path).is_empty())
}

fn everyone(container: &Container, signal: i32) -> Result<(), CliError> {
    if let Some((driver, path)) = container.group() {
        driver.kill_all(path, signal)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
