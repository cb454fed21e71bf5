//! `exec`: an exec process in a container.

use crate::args::Parsed;
use crate::bundle;
use crate::cloned_binary;
use crate::container::Container;
use crate::context::Context;
use crate::create::{Outputs, check_process};
use crate::error::CliError;
use crate::foreground::ForegroundWait;
use crate::terminal::Terminal;
use shoal_protocol::Failure;
use shoal_protocol::oci::{self, Process, Spec, Status};
use shoal_runtime::cgroup::{Disabled, SubCgroup};
use shoal_runtime::exec::{self, ExecOptions};
use shoal_runtime::sys::process;
use shoal_runtime::{caps, plan, scheduling, user};
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

/// runc's exit code when the process could not be started.
const EXIT_FAILED: u8 = 255;

pub fn run(context: &Context<'_>, parsed: &Parsed) -> Result<u8, CliError> {
    cloned_binary::ensure(context)?;
    exec(context, parsed).map_err(|stop| CliError {
        message: format!("exec failed: {}", stop.message),
        exit_code: EXIT_FAILED,
        bare: false,
    })
}

fn exec(context: &Context<'_>, parsed: &Parsed) -> Result<u8, CliError> {
    let log = context.log;
    let detach = parsed.on("detach");
    let outputs = Outputs::read(parsed)?;
    let container = Container::find(context, &parsed.operands[0])?;
    let (init, pidfd) = container
        .pin_init()
        .map_err(|_| CliError::new("cannot exec in a stopped container"))?;
    if !parsed.on("ignore-paused") && container.is_frozen() {
        return Err("cannot exec in a paused container (use --ignore-paused to override)".into());
    }
    let (spec, seccomp) = container.state_dir.for_exec(container.record.filtered)?;
    let mut wanted = match parsed.given("process") {
        Some(file) => oci::parse::<Process>("--process", &bundle::read_given(Path::new(file))?)?,
        None => from_flags(parsed, &spec, || exec::root_of(init.pid))?,
    };
    for warning in caps::warnings(&wanted.capabilities) {
        log.warning(&warning);
    }
    check_process(&wanted)?;
    outputs.check_terminal(wanted.terminal, detach)?;
    let asked = parsed.number("preserve-fds")?.unwrap_or(0);
    let preserve_fds = context.pass_descriptors(asked, &mut wanted.env)?;
    let below = parsed
        .all("cgroup")
        .map(SubCgroup::parse)
        .collect::<Result<Vec<_>, _>>()?;
    let (driver, cgroup) = container.group().unwrap_or((&Disabled, ""));
    log.debug(|| format!("nsexec container setup: entering {}", container.record.id));
    if let Some(affinity) = &wanted.exec_cpu_affinity {
        let mask = scheduling::cpu_mask("initial", &affinity.initial)?;
        log.debug(|| format!("nsexec container setup: affinity: {mask}"));
    }
    let (stdio, console) = outputs.stdio(wanted.terminal)?;
    let watch = (!detach).then(ForegroundWait::begin).transpose()?;
    if let Some(resctrl) = &container.record.resctrl {
        // Children of this process start in its own group.
        resctrl.join(i32::try_from(std::process::id()).unwrap_or(0))?;
    }
    let joined = exec::exec(&ExecOptions {
        pid: init.pid,
        pidfd: pidfd.as_fd(),
        spec: &spec,
        process: &wanted,
        driver,
        cgroup,
        below: &below,
        stdio: &stdio,
        preserve_fds,
        seccomp: seccomp.as_ref(),
        container_id: &container.record.id,
        state: Some(&container.record.state(Status::Running)),
        no_new_keyring: false,
        keep_groups: plan::keeps_groups(&spec),
    })
    .map_err(super::start::unstartable)?;
    log.debug(|| {
        format!(
            "child process in init(): process {} is in the container",
            joined.pid
        )
    });
    log.debug(|| {
        format!(
            "setns_init: about to exec {:?} as process {}",
            wanted.args, joined.pid
        )
    });
    // Our copy of the socket's other end would keep a reader from seeing its end.
    drop(stdio);
    let finish = || -> Result<u8, CliError> {
        outputs.announce(joined.pid, joined.pidfd.as_fd())?;
        let Some(watch) = &watch else {
            return Ok(0);
        };
        let mut terminal = console
            .map(|console| Terminal::receive(console.as_fd()))
            .transpose()?;
        Ok(watch.wait(joined.pid, joined.pidfd.as_fd(), terminal.as_mut())?)
    };
    finish().inspect_err(|_| {
        // It may have ended by itself; nobody is left to use it.
        drop(process::signal_pidfd(joined.pidfd.as_fd(), libc::SIGKILL));
    })
}

/// The container's own process with what the flags change of it. `root` is asked for where a user is given by name.
fn from_flags(
    parsed: &Parsed,
    spec: &Spec,
    root: impl Fn() -> Result<OwnedFd, Failure>,
) -> Result<Process, CliError> {
    let mut process = spec.process.clone();
    if parsed.operands.len() < 2 {
        return Err("exec args cannot be empty".into());
    }
    process.args = parsed.operands[1..].to_vec();
    process.terminal = parsed.on("tty");
    for (flag, field) in [
        ("cwd", &mut process.cwd),
        ("apparmor", &mut process.apparmor_profile),
        ("process-label", &mut process.selinux_label),
    ] {
        if let Some(value) = parsed.given(flag) {
            value.clone_into(field);
        }
    }
    process.env.extend(parsed.all("env").map(str::to_owned));
    if let Some(set) = parsed.text("no-new-privs") {
        process.no_new_privileges = set == "true";
    }
    let sets = &mut process.capabilities;
    for name in parsed.all("cap") {
        for set in [&mut sets.bounding, &mut sets.effective, &mut sets.permitted] {
            set.push(name.to_owned());
        }
        // Ambient ones must be inheritable, which --cap does not make them.
        if !sets.inheritable.is_empty() {
            sets.ambient.push(name.to_owned());
        }
    }
    if let Some(user) = parsed.given("user") {
        let ids = user::ids(user);
        if let Ok((uid, gid)) = ids {
            process.user.uid = uid;
            if let Some(gid) = gid {
                process.user.gid = gid;
            }
        } else {
            // No name is nobody, and not root.
            if user.starts_with(':') {
                ids?;
            }
            let found = user::look_up(root()?.as_fd(), user)?;
            (process.user.uid, process.user.gid) = (found.uid, found.gid);
            process.user.additional_gids = found.additional_gids;
        }
    }
    for gid in parsed.all("additional-gids") {
        for one in gid.split(',') {
            process.user.additional_gids.push(group_of(one)?);
        }
    }
    Ok(process)
}

/// One id, as strictly read as the user's.
fn group_of(text: &str) -> Result<u32, CliError> {
    user::ids(text)
        .ok()
        .filter(|_| !text.contains(':'))
        .map(|(gid, _)| gid)
        .ok_or_else(|| {
            CliError::new(format!(
                "invalid value {text:?} for --additional-gids: it is not a number of 0 to {}",
                user::ID_MAX
            ))
        })
}

#[cfg(test)]
mod tests;
